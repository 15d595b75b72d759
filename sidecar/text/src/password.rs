//! Reads a password from standard input.

use std::io::{self, Write as _};

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

/// Reads a user's password; from a terminal, with a prompt and without echo.
///
/// # Errors
/// What is wrong with the input, and the remedy.
pub fn read_password(user: &str) -> Result<String, String> {
    let line = read_hidden(user).map_err(|error| {
        format!("cannot read the password of {user:?} from standard input: {error}; pass one line of UTF-8, or set ETCDCTL_PASSWORD")
    })?;
    match password_in(&line) {
        "" => Err(format!(
            "--user {user:?} has no password: enter one, or pass --user NAME:PASSWORD, --password or ETCDCTL_PASSWORD"
        )),
        password => Ok(password.to_owned()),
    }
}

/// The line without a byte order mark and its line ending. Spaces belong to the password.
fn password_in(line: &str) -> &str {
    line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n'])
}

fn read_hidden(user: &str) -> io::Result<String> {
    let (stdin, mut line) = (io::stdin(), String::new());
    let Ok(terminal) = tcgetattr(&stdin) else { return stdin.read_line(&mut line).map(|_| line) };
    let mut hidden = terminal.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&stdin, OptionalActions::Now, &hidden)?;
    writeln!(io::stderr(), "password of {}:", crate::printable(user)).ok();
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
