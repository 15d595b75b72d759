//! Asks for a password that the command line does not give.

use std::io;

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use super::args::client::ClientArgs;
use super::error::CliError;
use super::output::note;

/// Reads the password from standard input if there is a user without one.
///
/// # Errors
/// `Usage` if no password is entered.
pub(super) fn complete(args: &mut ClientArgs) -> Result<(), CliError> {
    let Some((user, None)) = args.credentials() else { return Ok(()) };
    let line = read_hidden(user).map_err(|error| {
        CliError::Usage(format!("cannot read the password of {user:?} from standard input: {error}; pass one line of UTF-8, or set ETCDCTL_PASSWORD"))
    })?;
    let password = password_in(&line);
    if password.is_empty() {
        return Err(CliError::Usage(format!(
            "--user {user:?} has no password: enter one, or pass --user NAME:PASSWORD, --password or ETCDCTL_PASSWORD"
        )));
    }
    args.password = Some(password.to_owned());
    Ok(())
}

/// The line without a byte order mark and its line ending. Spaces belong to the password.
fn password_in(line: &str) -> &str {
    line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n'])
}

/// Reads a line; from a terminal, with a prompt and without echo.
fn read_hidden(user: &str) -> io::Result<String> {
    let (stdin, mut line) = (io::stdin(), String::new());
    let Ok(terminal) = tcgetattr(&stdin) else { return stdin.read_line(&mut line).map(|_| line) };
    let mut hidden = terminal.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&stdin, OptionalActions::Now, &hidden)?;
    note(&format!("password of {user}:"));
    let read = stdin.read_line(&mut line);
    tcsetattr(&stdin, OptionalActions::Now, &terminal)?;
    read.map(|_| line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_file_may_be_saved_on_windows() {
        for line in [" pw ", " pw \n", "\u{feff} pw \r\n"] {
            assert_eq!(password_in(line), " pw ");
        }
    }
}
