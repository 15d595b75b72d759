//! Generates the CLI reference from the clap definitions.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use clap::{Arg, Command, CommandFactory as _};

use crate::generated;

/// The start of the `--help` heading of the flags that all backup commands share.
const STORE_HEADING: &str = "Backup store";

#[test]
fn the_cli_reference_is_current() -> Result<()> {
    let mut text = String::new();
    let mut stores = BTreeSet::new();
    for mut program in [
        outrigger_cli::Cli::command(),
        outrigger_plugin::Args::command(),
        outrigger_local::args::Args::command(),
        outrigger_operator::args::Args::command(),
    ] {
        program.build();
        text += &section(program.get_name(), &program, None, &mut stores);
    }
    let store = stores.pop_first().with_context(|| format!("no flag has the heading {STORE_HEADING:?}"))?;
    ensure!(
        stores.is_empty(),
        "the backup commands differ in their store flags or notes:\n{store}\n{stores:#?}"
    );
    generated::check_sections("docs/reference/cli.md", &[&text, &store])
}

/// Renders a command and its subcommands. A backup command adds its store flags and notes to `stores`, which the page shows once.
fn section(name: &str, command: &Command, parent: Option<&Command>, stores: &mut BTreeSet<String>) -> String {
    let is_inherited = |arg: &Arg| {
        let mut of_parent = parent.into_iter().flat_map(Command::get_arguments);
        arg.is_global_set() && of_parent.any(|other| other.get_id() == arg.get_id())
    };
    let is_listed = |arg: &&Arg| !arg.is_hide_set() && arg.get_id() != "help" && !is_inherited(arg);
    let is_store =
        |arg: &&Arg| arg.get_help_heading().is_some_and(|heading| heading.starts_with(STORE_HEADING));
    let (store, own): (Vec<&Arg>, Vec<&Arg>) = command.get_arguments().filter(is_listed).partition(is_store);
    let level = if parent.is_some() { "###" } else { "##" };
    let about = command.get_long_about().or(command.get_about()).cloned().unwrap_or_default();
    let mut text = format!("{level} {name}\n\n{about}\n\n");
    text += &table(&own);
    if store.is_empty() {
        text += &notes(command);
    } else {
        text += "It also takes the [store flags](#store-flags).\n\n";
        stores.insert(table(&store) + &notes(command));
    }
    for child in command.get_subcommands().filter(|child| !child.is_hide_set() && child.get_name() != "help")
    {
        text += &section(&format!("{name} {}", child.get_name()), child, Some(command), stores);
    }
    text
}

fn table(args: &[&Arg]) -> String {
    let rows: Vec<_> = args.iter().copied().map(row).collect();
    generated::table(["Argument", "Description"], &rows)
}

fn notes(command: &Command) -> String {
    let block = |notes: String| format!("```text\n{}\n```\n\n", notes.trim_end());
    command.get_after_help().map(ToString::to_string).map(block).unwrap_or_default()
}

fn row(arg: &Arg) -> [String; 2] {
    let mut help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    if arg.is_required_set() {
        help += " [required]";
    }
    if arg.get_action().takes_values() {
        let values: Vec<_> =
            arg.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect();
        if !values.is_empty() {
            help += &format!(" [values: {}]", values.join(", "));
        }
        for default in arg.get_default_values() {
            help += &format!(" [default: {}]", default.display());
        }
    }
    for alias in arg.get_visible_aliases().unwrap_or_default() {
        help += &format!(" [alias: --{alias}]");
    }
    if let Some(variable) = arg.get_env() {
        help += &format!(" [env: {}]", variable.display());
    }
    let short = arg.get_long().and(arg.get_short()).map(|short| format!("-{short}, ")).unwrap_or_default();
    [format!("`{short}{arg}`"), help]
}
