//! The problems and warnings of one step of a migration, in bounded memory.

use bytes::Bytes;

use crate::error::MigrateError;

/// How many problems, and how many warnings, are printed.
const MAX_LISTED: usize = 20;
const MAX_KEY_BYTES: usize = 512;
/// How many keys of a lease are named.
const NAMED_KEYS: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Findings {
    problems: Vec<String>,
    warnings: Vec<String>,
}

impl Findings {
    pub(super) fn problem(&mut self, text: String) {
        add(&mut self.problems, text);
    }

    pub(super) fn warn(&mut self, text: String) {
        add(&mut self.warnings, text);
    }

    /// Whether further problems would not be printed.
    pub(super) const fn is_full(&self) -> bool {
        self.problems.len() > MAX_LISTED
    }

    /// If not all problems are printed, says which command lists the changed keys.
    pub(super) fn list_all_with(&mut self, command: String) {
        if let Some(last) = self.problems.get_mut(MAX_LISTED) {
            *last = format!("and more: on etcd, `{command}` lists all changed keys");
        }
    }

    pub(super) const fn has_problem(&self) -> bool {
        !self.problems.is_empty()
    }

    /// Prints the warnings, and fails if there is a problem.
    pub(super) fn conclude(self, note: fn(&str), headline: &str, remedy: &str) -> Result<(), MigrateError> {
        self.warnings.iter().for_each(|text| note(&format!("warning: {text}")));
        self.into_result(headline, remedy)
    }

    /// Fails if there is a problem.
    pub(super) fn into_result(self, headline: &str, remedy: &str) -> Result<(), MigrateError> {
        if self.problems.is_empty() {
            return Ok(());
        }
        Err(MigrateError::Problems {
            headline: headline.to_owned(),
            problems: self.problems,
            remedy: remedy.to_owned(),
        })
    }
}

fn add(list: &mut Vec<String>, text: String) {
    if list.len() <= MAX_LISTED && !list.contains(&text) {
        list.push(if list.len() < MAX_LISTED { text } else { "and more".to_owned() });
    }
}

/// The first few of these keys.
pub(super) fn named(keys: &[Bytes]) -> String {
    let mut named = Vec::from_iter(keys.iter().take(NAMED_KEYS).map(|key| quoted(key)));
    named.extend((keys.len() > NAMED_KEYS).then(|| "more".to_owned()));
    named.join(", ")
}

pub(super) fn quoted(key: &[u8]) -> String {
    let (shown, rest) = key.split_at(key.len().min(MAX_KEY_BYTES));
    let text = str::from_utf8(shown)
        .map_or_else(|_| format!("\"{}\"", shown.escape_ascii()), |text| format!("{text:?}"));
    if rest.is_empty() { text } else { text + "…" }
}
