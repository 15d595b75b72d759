//! Tables and lines, as `kubectl` would show them.

use std::fmt::{Display, Write as _};
use std::io::{self, Write};

use outrigger_text::printable;

use crate::crd::MemberRole;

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

/// Adds a column before the last one, unless it has no value in any row.
pub fn add_column<'a>(
    header: &mut Vec<&'a str>,
    rows: &mut [Vec<String>],
    title: &'a str,
    values: impl Iterator<Item = Option<impl Display>>,
) {
    let values: Vec<_> = values.collect();
    if values.iter().all(Option::is_none) {
        return;
    }
    let place = header.len().saturating_sub(1);
    header.insert(place, title);
    for (row, value) in rows.iter_mut().zip(values) {
        row.insert(place, value.map_or_else(|| "-".to_owned(), |value| value.to_string()));
    }
}

#[cfg(test)]
mod tests {
    use outrigger_text::table;

    use super::*;
    use crate::crd::ApplicationState;

    #[test]
    fn applications_have_a_column_only_where_there_are_some() {
        let row = |name: &str| vec![name.to_owned(), "well".to_owned()];
        let shown = |applications: [Option<ApplicationState>; 2]| {
            let (mut header, mut rows) = (vec!["MEMBER", "MESSAGE"], vec![row("a"), row("b")]);
            add_column(&mut header, &mut rows, "APP", applications.into_iter());
            table(&header, &rows)
        };
        assert_eq!(shown([None, None]), "MEMBER   MESSAGE\na        well\nb        well\n");
        assert_eq!(
            shown([Some(ApplicationState::Live), None]),
            "MEMBER   APP    MESSAGE\na        Live   well\nb        -      well\n"
        );
    }
}
