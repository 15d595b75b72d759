//! Removes chosen files from a directory on which no program runs. It follows no symbolic link, and enters no other volume.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use super::Directory;
use crate::error::DirectoryError;
use crate::scope::Scope;

/// What the owner needs to remove a directory's contents.
const OPEN_MODE: u32 = 0o700;

/// Takes a relative path and whether it is a directory, and says whether it goes, with all that is below it.
pub(super) type Choice<'a> = &'a mut dyn FnMut(&Path, bool) -> bool;

/// Returns whether it has removed anything.
pub(super) fn sweep(scope: &Scope, is_chosen: Choice<'_>) -> Result<bool, DirectoryError> {
    sweep_below(scope, Path::new(""), false, is_chosen)
}

fn sweep_below(
    scope: &Scope,
    parent: &Path,
    goes: bool,
    is_chosen: Choice<'_>,
) -> Result<bool, DirectoryError> {
    let directory = scope.root.join(parent);
    let children = match opening(&directory, || children(scope, parent)) {
        // It is another user's, so no program has written there.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !goes => return Ok(false),
        listed => listed.map_err(DirectoryError::io(&directory))?,
    };
    // Whether a journal is ignored depends on its database, so nothing is removed before all are chosen.
    let chosen =
        Vec::from_iter(children.iter().map(|(path, is_directory)| goes || is_chosen(path, *is_directory)));
    let mut has_removed = false;
    for ((path, is_directory), goes) in children.into_iter().zip(chosen) {
        has_removed |= is_directory && sweep_below(scope, &path, goes, is_chosen)?;
        if goes && !scope.is_pinned(&path) && !scope.has_reserved_below(&path) {
            let path = scope.root.join(path);
            let remove =
                |path: &Path| if is_directory { fs::remove_dir(path) } else { fs::remove_file(path) };
            opening(&directory, || Directory::on_name(&path, remove)).map_err(DirectoryError::io(&path))?;
            has_removed = true;
        }
    }
    Ok(has_removed)
}

/// Each with whether it is a directory.
fn children(scope: &Scope, parent: &Path) -> io::Result<Vec<(PathBuf, bool)>> {
    let mut children = Vec::new();
    for child in Directory::on_file(&scope.root.join(parent), Path::read_dir)? {
        let child = child?;
        let path = parent.join(child.file_name());
        let look_up = |_| Directory::status_of(&scope.root.join(&path)).map(|found| found.file_type());
        let is_directory = child.file_type().or_else(look_up)?.is_dir();
        children.extend((!scope.is_reserved(&path)).then_some((path, is_directory)));
    }
    Ok(children)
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
