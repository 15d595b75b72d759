//! Generates the CLI reference from the clap definitions.

use anyhow::Result;
use clap::{Arg, Command, CommandFactory as _};

use crate::generated;

#[test]
fn the_cli_reference_is_current() -> Result<()> {
    let mut text = String::new();
    for mut program in [
        outrigger_sidecar::cli::Cli::command(),
        outrigger_operator::plugin::Args::command(),
        outrigger_local::args::Args::command(),
        outrigger_operator::args::Args::command(),
    ] {
        program.build();
        text += &section(program.get_name(), &program, None);
    }
    generated::check("docs/reference/cli.md", &text)
}

fn section(name: &str, command: &Command, parent: Option<&Command>) -> String {
    let is_inherited = |arg: &Arg| {
        let mut of_parent = parent.into_iter().flat_map(Command::get_arguments);
        arg.is_global_set() && of_parent.any(|other| other.get_id() == arg.get_id())
    };
    let is_listed = |arg: &&Arg| !arg.is_hide_set() && arg.get_id() != "help" && !is_inherited(arg);
    let rows: Vec<_> = command.get_arguments().filter(is_listed).map(row).collect();
    let level = if parent.is_some() { "###" } else { "##" };
    let about = command.get_long_about().or(command.get_about()).cloned().unwrap_or_default();
    let mut text = format!("{level} {name}\n\n{about}\n\n");
    text += &generated::table(["Argument", "Description"], &rows);
    if let Some(notes) = command.get_after_help() {
        text += &format!("```text\n{}\n```\n\n", notes.to_string().trim_end());
    }
    for child in command.get_subcommands().filter(|child| !child.is_hide_set() && child.get_name() != "help")
    {
        text += &section(&format!("{name} {}", child.get_name()), child, Some(command));
    }
    text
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
