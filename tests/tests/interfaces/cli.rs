//! Commands, flags, their defaults and environment variables, read from each binary's help; and the keys of the configuration file.
//!
//! A renamed flag keeps its old name as a `visible_alias`, because the help does not show hidden aliases.

use std::fs;

use anyhow::{Result, ensure};

use crate::defaults::flag_defaults;
use crate::product::{Items, Product, recorded};

const PROGRAMS: [&str; 4] = ["outrigger", "outrigger-operator", "outrigger-local", "kubectl-outrigger"];

#[tokio::test]
async fn commands_flags_defaults_and_variables_are_kept() -> Result<()> {
    let product = Product::selected()?;
    let mut pending: Items = PROGRAMS.map(str::to_owned).into();
    // Forwarded and hidden commands are not listed in the help of their parent.
    pending.extend(recorded("cli")?.into_iter().map(|(_, item)| item).filter(|item| !item.contains(':')));
    let (mut items, mut defaults) = (Items::new(), Items::new());
    while let Some(command) = pending.pop_first() {
        let Ok(help) = product.stdout(&format!("{command} -h")).await else { continue };
        let mut position = 0;
        for (heading, entry) in entries(&help) {
            let name = entry.split(' ').next().unwrap_or_default();
            if heading == "Commands:" && name != "help" {
                pending.insert(format!("{command} {name}"));
            } else if heading == "Arguments:" {
                position += 1;
                let argument = format!("{command}: argument {position}");
                defaults.extend(flag_defaults(&argument, &entry));
                items.insert(argument);
            } else {
                items.extend(flag_items(&entry).iter().map(|item| format!("{command}: {item}")));
                for flag in
                    flag_names(&entry).iter().filter(|name| name.starts_with("--") && **name != "--version")
                {
                    defaults.extend(flag_defaults(&format!("{command}: {flag}"), &entry));
                }
            }
        }
        items.insert(command);
    }
    product.check("cli", &items)?;
    product.check("cli-defaults", &defaults)
}

#[tokio::test]
async fn every_program_prints_its_version_and_commit() -> Result<()> {
    let product = Product::current()?;
    for program in PROGRAMS {
        let printed = product.stdout(&format!("{program} --version")).await?;
        let commit = printed.split_once(concat!(" ", env!("CARGO_PKG_VERSION"), " (")).map(|(_, rest)| rest);
        let commit = commit.and_then(|rest| rest.strip_suffix(")\n")).unwrap_or_default();
        ensure!(!commit.is_empty(), "{program} prints {printed}");
        if product.src.join(".git").exists() {
            let mut git = std::process::Command::new("git");
            git.args(["cat-file", "-e", &format!("{commit}^{{commit}}")]).current_dir(&product.src);
            ensure!(git.status()?.success(), "{program} prints {printed}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn configuration_file_keys_are_kept() -> Result<()> {
    let (product, file) = (Product::selected()?, tempfile::NamedTempFile::new()?);
    // The invalid address keeps the member from starting. A known key with a null value leaves the error unchanged.
    let line = format!("outrigger run --listen-client=invalid --config {}", file.path().display());
    let baseline = product.run(&line).await?;
    let accepts = async |key: &str| {
        fs::write(file.path(), format!("{key}: null"))?;
        anyhow::Ok(product.run(&line).await? == baseline)
    };
    ensure!(!accepts("no-such-key").await?, "the probe does not detect unknown keys");
    let mut items = Items::new();
    for (_, entry) in entries(&product.stdout("outrigger run -h").await?) {
        for key in flag_names(&entry).iter().filter_map(|name| name.strip_prefix("--")) {
            if accepts(key).await? {
                items.insert(key.to_owned());
            }
        }
    }
    product.check("config", &items)
}

/// The heading and the unwrapped text of each entry in clap's help.
fn entries(help: &str) -> Vec<(&str, String)> {
    let (mut heading, mut entries) = ("", Vec::<(&str, String)>::new());
    for line in help.lines() {
        let text = line.trim_start();
        match (line.len() - text.len(), entries.last_mut()) {
            (0, _) => heading = line,
            (7.., Some((_, entry))) => entry.extend([" ", text]),
            _ => entries.push((heading, text.to_owned())),
        }
    }
    entries
}

/// The elements of `[LABEL: a, b]`.
fn annotation<'a>(entry: &'a str, label: &str) -> Vec<&'a str> {
    let list = entry.split_once(&format!("[{label}: ")).and_then(|(_, rest)| rest.split([']', '=']).next());
    list.map(|list| list.split(", ").collect()).unwrap_or_default()
}

/// The short name, long name and aliases of a flag.
fn flag_names(entry: &str) -> Vec<&str> {
    let words = entry.split(' ').take_while(|word| word.starts_with('-'));
    let names = words.filter_map(|word| word.split([',', '[', '=']).next());
    let names = names.filter(|name| !matches!(*name, "-h" | "--help"));
    names.chain(annotation(entry, "alias")).chain(annotation(entry, "aliases")).collect()
}

fn flag_items(entry: &str) -> Vec<String> {
    let takes_value =
        entry.split(' ').find(|word| !word.starts_with('-')).is_some_and(|word| word.starts_with('<'));
    let mut items: Vec<_> = annotation(entry, "env").iter().map(|name| format!("${name}")).collect();
    for name in flag_names(entry) {
        items.push(if takes_value { format!("{name} VALUE") } else { name.to_owned() });
        if name.starts_with("--") {
            items.extend(annotation(entry, "possible values").iter().map(|value| format!("{name}={value}")));
        }
    }
    items
}
