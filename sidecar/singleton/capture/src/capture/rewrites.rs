//! Finds the files that are being rewritten in place: emptied, and not closed since.
//!
//! A crash at that moment would leave half of such a file, so a cut prefers a later moment.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use outrigger_files::{InodeChanges, NameChanges, Tree};

use crate::sqlite;

/// What the current cut has learnt about a file.
#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    is_emptied: bool,
    /// It is another file than the stored one, or one that is emptied without being closed.
    is_exempt: bool,
    has_calls: bool,
    is_open: bool,
    was_closed: bool,
}

#[derive(Debug, Default)]
pub(super) struct Rewrites {
    seen: HashMap<u64, Seen>,
    /// A cut has waited for these in vain. None waits again before they have been closed.
    kept_open: HashSet<u64>,
}

impl Rewrites {
    pub(super) fn note(&mut self, file: u64, names: NameChanges, changes: &InodeChanges, tree: &Tree) {
        let is_only_listed =
            names.is_open.is_none() && !names.is_unknown && !changes.has_calls() && !changes.was_empty;
        if (is_only_listed || tree.entries().get(&file).is_none_or(|entry| entry.size == 0))
            && !self.seen.contains_key(&file)
        {
            return;
        }
        let seen = self.seen.entry(file).or_default();
        seen.is_emptied |= changes.was_empty;
        seen.is_exempt |= names.is_unknown;
        seen.has_calls = changes.has_calls();
        seen.is_open = names.is_open.unwrap_or(seen.is_open);
        if names.is_open == Some(false) {
            seen.was_closed = true;
            self.kept_open.remove(&file);
        }
    }

    /// Opening a file with `O_TRUNC` is no reported call.
    pub(super) fn note_size(&mut self, file: u64, path: &Path, has_shrunk: bool) {
        if let Some(seen) = self.seen.get_mut(&file) {
            seen.is_emptied |= has_shrunk && !seen.has_calls;
            seen.is_exempt |= sqlite::database_of(path).is_some();
        }
    }

    pub(super) fn unfinished(&self) -> impl Iterator<Item = u64> {
        let files = self.seen.iter().filter(|(_, seen)| seen.is_emptied && seen.is_open && !seen.is_exempt);
        files.map(|(file, _)| *file).filter(|file| !self.kept_open.contains(file))
    }

    pub(super) fn end_cut(&mut self, tree: &Tree) {
        let never_closed =
            self.unfinished().filter(|file| self.seen.get(file).is_some_and(|seen| !seen.was_closed));
        let never_closed: Vec<u64> = never_closed.collect();
        self.kept_open.extend(never_closed);
        self.kept_open.retain(|file| tree.entries().contains_key(file));
        self.seen.clear();
    }
}
