//! Tables, lines and ages, as `kubectl` would show them.

use std::fmt::Write as _;
use std::io::{self, Write};

use outrigger_text::printable;

use crate::crd::{ApplicationState, MemberRole};

/// Clears a terminal and goes to its first column and row.
pub const CLEAR: &str = "\x1b[2J\x1b[H";

/// Writes one line.
///
/// # Errors
/// The writer's errors.
pub fn line(out: &mut dyn Write, text: &str) -> io::Result<()> {
    writeln!(out, "{text}")
}

/// Adds a line `NAME: VALUE`, with all values in one column.
pub fn line_of(text: &mut String, name: &str, value: &str) {
    // Writing to a string cannot fail.
    writeln!(text, "{:<11}{}", format!("{name}:"), printable(value)).ok();
}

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

/// A role as it is shown in a table.
#[must_use]
pub fn role(role: MemberRole) -> String {
    match role {
        MemberRole::None | MemberRole::Unknown => "-".to_owned(),
        MemberRole::Leader | MemberRole::Follower | MemberRole::Candidate | MemberRole::Learner => {
            format!("{role:?}")
        }
    }
}

/// Adds a column before the last one that says how each member's application does, if there is any.
pub fn add_applications(
    header: &mut Vec<&str>,
    rows: &mut [Vec<String>],
    applications: impl Iterator<Item = Option<ApplicationState>>,
) {
    let applications: Vec<_> = applications.collect();
    if applications.iter().all(Option::is_none) {
        return;
    }
    let place = header.len().saturating_sub(1);
    header.insert(place, "APP");
    for (row, application) in rows.iter_mut().zip(applications) {
        row.insert(
            place,
            application.map_or_else(|| "-".to_owned(), |application| format!("{application:?}")),
        );
    }
}

#[cfg(test)]
mod tests {
    use outrigger_text::table;

    use super::*;

    #[test]
    fn ages_are_short() {
        for (seconds, wanted) in [(-1, "0s"), (119, "119s"), (120, "2m"), (7_200, "2h"), (172_800, "2d")] {
            assert_eq!(age(seconds), wanted);
        }
    }

    #[test]
    fn applications_have_a_column_only_where_there_are_some() {
        let row = |name: &str| vec![name.to_owned(), "well".to_owned()];
        let shown = |applications: [Option<ApplicationState>; 2]| {
            let (mut header, mut rows) = (vec!["MEMBER", "MESSAGE"], vec![row("a"), row("b")]);
            add_applications(&mut header, &mut rows, applications.into_iter());
            table(&header, &rows)
        };
        assert_eq!(shown([None, None]), "MEMBER   MESSAGE\na        well\nb        well\n");
        assert_eq!(
            shown([Some(ApplicationState::Live), None]),
            "MEMBER   APP    MESSAGE\na        Live   well\nb        -      well\n"
        );
    }
}
