//! Completion for `kubectl outrigger`.
//!
//! kubectl completes a plugin in every shell by running `kubectl_complete-outrigger` with the words so far. That prints one
//! candidate per line, then a directive.

use clap::{Arg, Command, CommandFactory as _, ValueHint};

use super::args::Args;

/// The content of `kubectl_complete-outrigger`.
pub(super) const SCRIPT: &str = "#!/bin/sh\nexec kubectl-outrigger __complete -- \"$@\"";

/// Cobra's directives: whether the shell offers file names if there is no candidate.
const FILES: &str = ":0";
const NO_FILES: &str = ":4";

/// The response to kubectl. The last of `words` is the one to complete, and may be empty.
pub(super) fn respond(words: &[String]) -> String {
    let (partial, before) = words.split_last().map_or(("", words), |(last, before)| (last.as_str(), before));
    let mut root = Args::command();
    root.build();
    let (mut command, mut awaits_value) = (&root, None::<&Arg>);
    for word in before {
        if awaits_value.take().is_none() {
            awaits_value = flag(command, word).filter(|flag| flag.get_action().takes_values());
            command = command.find_subcommand(word).unwrap_or(command);
        }
    }
    let mut lines: Vec<String> = match awaits_value {
        Some(flag) => flag.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect(),
        None if partial.starts_with('-') => {
            command.get_arguments().filter_map(Arg::get_long).map(|long| format!("--{long}")).collect()
        }
        None => {
            let visible = command.get_subcommands().filter(|child| !child.is_hide_set());
            visible.map(|child| child.get_name().to_owned()).collect()
        }
    };
    lines.retain(|candidate| candidate.starts_with(partial));
    let is_path = awaits_value.is_some_and(|flag| flag.get_value_hint() == ValueHint::AnyPath);
    lines.push(if is_path { FILES } else { NO_FILES }.to_owned());
    lines.join("\n")
}

fn flag<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|flag| {
        flag.get_long().is_some_and(|long| word == format!("--{long}"))
            || flag.get_short().is_some_and(|short| word == format!("-{short}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subcommands_flags_values_and_files_are_offered() {
        for (typed, expected) in [
            ("re", "report recover :4"),
            ("__", ":4"),
            ("app s", "show skip save :4"),
            ("-n app st", "status :4"),
            ("status orders --n", "--no-exec --namespace :4"),
            ("status orders --watch -o ", "table json :4"),
            ("upload orders -f ", ":0"),
        ] {
            let words: Vec<String> = typed.split(' ').map(str::to_owned).collect();
            assert_eq!(respond(&words).replace('\n', " "), expected, "{typed}");
        }
    }
}
