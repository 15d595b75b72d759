//! Shell completion scripts.

use clap::Command;
pub use clap_complete::Shell;

/// The script that completes `command` in `shell`.
#[must_use]
pub fn script(shell: Shell, mut command: Command) -> String {
    let (name, mut bytes) = (command.get_name().to_owned(), Vec::new());
    clap_complete::generate(shell, &mut command, &name, &mut bytes);
    // For bash, clap_complete 4.6 spells a hyphen in the program's name in two ways, so that no subcommand would match.
    String::from_utf8_lossy(&bytes).replace(&name.replace('-', "__subcmd__"), &name.replace('-', "__"))
}
