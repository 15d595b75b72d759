//! Ignored files belong to the run that has written them. A cache is outdated once another run has changed the data, so they are removed then.

use std::fs;
use std::io::Write as _;

use super::sweep::sweep;
use super::{Directory, create_draft, mark, publish_draft};
use crate::error::DirectoryError;

/// The cluster and the token of the last run here that has stored all its changes.
const FINISHED: &str = "finished";

impl Directory {
    /// Records that the run with this token has ended with all its changes stored. If that fails, its ignored files are not kept.
    pub fn note_finished(&self, token: i64) {
        let (root, line) = (&self.scope.root, self.finished_line(token));
        let written = create_draft(root, FINISHED, 0o666).and_then(|mut it| it.write_all(line.as_bytes()));
        drop(written.and_then(|()| publish_draft(root, FINISHED)));
    }

    /// Whether that is recorded.
    #[must_use]
    pub fn has_finished(&self, token: i64) -> bool {
        Self::on_file(&mark(&self.scope.root, FINISHED), |path| fs::read_to_string(path))
            .is_ok_and(|line| line == self.finished_line(token))
    }

    /// Removes all ignored files, except those of other volumes. Returns whether it has changed anything.
    ///
    /// # Errors
    /// If one of them stays.
    pub fn remove_ignored(&self) -> Result<bool, DirectoryError> {
        let scope = &self.scope;
        Ok(!scope.ignore.is_empty()
            && sweep(scope, &mut |path, is_directory| scope.ignores(path, is_directory))?)
    }

    fn finished_line(&self, token: i64) -> String {
        format!("{} {token}\n", self.known().latest.map_or(0, |latest| latest.cluster))
    }
}
