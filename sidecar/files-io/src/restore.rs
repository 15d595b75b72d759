//! Writes a stored state into an empty directory.
//!
//! Paths are data, and a link could lead a later write out of the directory. So links are created last, after the loader has verified
//! that every path's parent is a directory.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use outrigger_files::{Entry, Item, Kind, Loaded};
use outrigger_settings::files::Ignore;

use crate::error::DirectoryError;
use crate::scope::Scope;

/// Takes the items of a loader.
#[derive(Debug)]
pub struct Restore {
    scope: Scope,
    current: Option<Open>,
    /// The links, and the directories, whose modes could forbid writing to them.
    deferred: Vec<(PathBuf, Entry)>,
}

#[derive(Debug)]
struct Open {
    path: PathBuf,
    entry: Entry,
    file: File,
}

impl Restore {
    pub(crate) const fn within(scope: Scope) -> Self {
        Self { scope, current: None, deferred: Vec::new() }
    }

    /// Writes into a directory that the caller has just created.
    ///
    /// # Errors
    /// If it does not exist.
    pub fn into_new(root: &Path) -> Result<Self, DirectoryError> {
        Scope::new(root, Ignore::default()).map(Self::within).map_err(DirectoryError::io(root))
    }

    /// Writes an item.
    ///
    /// # Errors
    /// If the disk fails, or another volume is mounted at its path.
    pub fn write(&mut self, item: Item) -> Result<(), DirectoryError> {
        let (relative, entry) = match item {
            Item::Entry(relative, entry) => (relative, entry),
            Item::Block(offset, content) => {
                let write = |open: &Open| {
                    open.file.write_all_at(&content, offset).map_err(DirectoryError::io(&open.path))
                };
                return self.current.as_ref().map_or(Ok(()), write);
            }
        };
        self.close()?;
        let path = self.scope.root.join(&relative);
        let failed = DirectoryError::io(&path);
        if self.scope.is_reserved(&relative) {
            return Err(failed(io::Error::other("it is stored, but another volume is mounted there")));
        }
        let directory = if entry.kind == Kind::Directory { &path } else { path.parent().unwrap_or(&path) };
        fs::create_dir_all(directory).map_err(&failed)?;
        if entry.kind == Kind::File {
            let file =
                OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path).map_err(&failed)?;
            self.current = Some(Open { path: path.clone(), entry, file });
        } else {
            self.deferred.push((path.clone(), entry));
        }
        Ok(())
    }

    /// Completes the directory. The argument proves that the state was verified.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn finish(mut self, _: &Loaded) -> Result<(), DirectoryError> {
        self.close()?;
        // Children come before their parents.
        self.deferred.sort_by(|(left, _), (right, _)| right.cmp(left));
        for (path, entry) in &self.deferred {
            let linked = if let Kind::Link(target) = &entry.kind { symlink(target, path) } else { Ok(()) };
            linked.and_then(|()| describe(path, entry)).map_err(DirectoryError::io(path))?;
        }
        Ok(())
    }

    fn close(&mut self) -> Result<(), DirectoryError> {
        let Some(Open { path, entry, file }) = self.current.take() else { return Ok(()) };
        let since_1970 =
            u64::try_from(entry.modified_nanos).ok().filter(|nanos| *nanos > 0).map(Duration::from_nanos);
        let dated = || since_1970.map_or(Ok(()), |since| file.set_modified(SystemTime::UNIX_EPOCH + since));
        file.set_len(entry.size)
            .and_then(|()| dated())
            .and_then(|()| describe(&path, &entry))
            .map_err(DirectoryError::io(&path))
    }
}

/// Sets the mode, and the owner if this process may, as `tar` does.
fn describe(path: &Path, entry: &Entry) -> io::Result<()> {
    let mode = match entry.kind {
        Kind::Link(_) => None,
        Kind::Directory => Some(entry.mode),
        // Whoever can write the keys must not be able to create a setuid program.
        Kind::File => Some(entry.mode & 0o777),
    };
    // The parent of a mount point can be another user's, and is then left as it is.
    let changed = mode.map_or(Ok(()), |mode| fs::set_permissions(path, Permissions::from_mode(mode)));
    lchown(path, Some(entry.user), Some(entry.group)).unwrap_or_default();
    changed.or_else(|error| if error.kind() == io::ErrorKind::PermissionDenied { Ok(()) } else { Err(error) })
}
