//! Errors and names as people read them, in logs and on terminals, and text files as they save them.

mod file;
mod number;
mod password;
mod progress;
mod table;
mod throttle;

pub use file::{PathError, read_text};
pub use number::{at_least, lease_hex};
pub use password::read_password;
pub use progress::Progress;
pub use table::{table, table_with_gap};
pub use throttle::LogThrottle;

/// A number of seconds as `kubectl` writes an age.
#[must_use]
pub fn age(seconds: i64) -> String {
    match seconds {
        ..120 => format!("{}s", seconds.max(0)),
        120..7_200 => format!("{}m", seconds / 60),
        7_200..172_800 => format!("{}h", seconds / 3_600),
        172_800.. => format!("{}d", seconds / 86_400),
    }
}

/// The error and its causes in one line, from the outside in. A cause that repeats what is there already is left out: some libraries
/// print their cause's text within their own.
#[must_use]
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.ends_with(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}

/// Escapes characters that could move a terminal's cursor, change its colours or reverse the direction of the text.
///
/// Names and errors may come from outside and hold such characters.
#[must_use]
pub fn printable(text: &str) -> String {
    let is_harmful = |letter: char| {
        letter.is_control()
            || matches!(letter, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    let escaped = text.chars().map(|letter| match letter {
        letter if is_harmful(letter) => letter.escape_default().to_string(),
        letter => letter.to_string(),
    });
    escaped.collect()
}

#[cfg(test)]
mod tests {
    use std::fmt;

    use super::*;

    #[derive(Debug)]
    struct Failure(&'static str, Option<Box<Failure>>);

    impl fmt::Display for Failure {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(self.0)
        }
    }

    impl std::error::Error for Failure {
        fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
            self.1.as_deref().map(|cause| cause as &dyn std::error::Error)
        }
    }

    #[test]
    fn causes_follow_and_none_is_said_twice() {
        let cause = |text| Some(Box::new(Failure(text, None)));
        assert_eq!(error_chain(&Failure("reading x", cause("no such file"))), "reading x: no such file");
        assert_eq!(error_chain(&Failure("reading x: gone", cause("gone"))), "reading x: gone");
    }

    #[test]
    fn ages_are_short() {
        for (seconds, wanted) in [(-1, "0s"), (119, "119s"), (120, "2m"), (7_200, "2h"), (172_800, "2d")] {
            assert_eq!(age(seconds), wanted);
        }
    }

    #[test]
    fn a_name_cannot_steer_a_terminal() {
        assert_eq!(printable("a\x1b[2J\n\u{202e}b é"), "a\\u{1b}[2J\\n\\u{202e}b é");
    }
}
