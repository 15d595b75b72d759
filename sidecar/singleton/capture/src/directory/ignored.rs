//! Ignored files belong to the run that has written them. A cache is outdated once another run has changed the data, so they are removed then.

use std::fs::{self, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use super::{Directory, create_draft, mark, publish_draft};
use crate::error::DirectoryError;

/// The cluster and the token of the last run here that has stored all its changes.
const FINISHED: &str = "finished";
/// What the owner needs to remove a directory's contents.
const OPEN_MODE: u32 = 0o700;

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
        let mut has_changed = false;
        if !self.scope.ignore.is_empty() {
            self.remove_below(Path::new(""), false, &mut has_changed)?;
        }
        Ok(has_changed)
    }

    fn finished_line(&self, token: i64) -> String {
        format!("{} {token}\n", self.known().latest.map_or(0, |latest| latest.cluster))
    }

    fn remove_below(
        &self,
        parent: &Path,
        is_ignored: bool,
        has_changed: &mut bool,
    ) -> Result<(), DirectoryError> {
        let (scope, directory) = (&self.scope, self.scope.root.join(parent));
        let list = || -> io::Result<Vec<_>> {
            let mut children = Vec::new();
            for child in Self::on_file(&directory, Path::read_dir)? {
                let child = child?;
                let path = parent.join(child.file_name());
                let look_up = |_| Self::status_of(&scope.root.join(&path)).map(|found| found.file_type());
                let is_directory = child.file_type().or_else(look_up)?.is_dir();
                // Whether a journal is ignored depends on its database, so nothing is removed before all are known.
                let is_ignored = is_ignored || scope.ignores(&path, is_directory);
                if (is_directory || is_ignored) && !scope.is_reserved(&path) {
                    children.push((path, is_directory, is_ignored));
                }
            }
            Ok(children)
        };
        for (path, is_directory, is_ignored) in
            opening(&directory, list).map_err(DirectoryError::io(&directory))?
        {
            if is_directory {
                self.remove_below(&path, is_ignored, has_changed)?;
            }
            if is_ignored && !scope.is_pinned(&path) && !scope.has_reserved_below(&path) {
                let path = scope.root.join(path);
                let remove =
                    |path: &Path| if is_directory { fs::remove_dir(path) } else { fs::remove_file(path) };
                *has_changed = true;
                opening(&directory, || Self::on_name(&path, remove)).map_err(DirectoryError::io(&path))?;
            }
        }
        Ok(())
    }
}

/// Repeats a call that the directory's mode has denied. A stored directory gets its mode back when the stored files are placed.
pub(super) fn opening<T>(directory: &Path, mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    match call() {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let mode = Permissions::from_mode(Directory::status_of(directory)?.mode() | OPEN_MODE);
            Directory::on_file(directory, |path| fs::set_permissions(path, mode.clone()))
                .map_err(|_| error)?;
            call()
        }
        result => result,
    }
}
