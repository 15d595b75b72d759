//! The program's directory. Every run begins by emptying it, so it must be certain that this destroys nobody's only copy.
//!
//! The subdirectory `.outrigger` records which stored files the directory has held, and has the temporary files.

use std::fs::{self, File};
use std::path::Path;

use outrigger_files::Tree;
use outrigger_settings::files::Ignore;

use crate::capture::Capture;
use crate::error::{CaptureError, DirectoryError};
use crate::restore::Restore;
use crate::scope::{OWN, Scope};
use crate::stage::Stage;

const ORIGIN: &str = ".outrigger/origin";
const SCRATCH: &str = ".outrigger/tmp";

/// A directory that this process alone may empty.
#[derive(Debug)]
pub struct Directory {
    scope: Scope,
    /// It holds the lock.
    _own: File,
}

impl Directory {
    /// Creates the directory if necessary. Unless it `is_disposable`, as an emptyDir is, it must be empty or of an earlier run.
    ///
    /// # Errors
    /// If it must not be emptied, or cannot be written.
    pub fn claim(root: &Path, ignore: Ignore, is_disposable: bool) -> Result<Self, DirectoryError> {
        let failed = DirectoryError::io(root);
        if root.exists() && !root.is_dir() {
            return Err(DirectoryError::NotDirectory(root.to_owned()));
        }
        fs::create_dir_all(root).map_err(&failed)?;
        let scope = Scope::new(root, ignore).map_err(&failed)?;
        let mut children = fs::read_dir(root).map_err(&failed)?.filter_map(Result::ok);
        let has_files = children.any(|child| !scope.is_reserved(Path::new(&child.file_name())));
        if has_files && !is_disposable && !root.join(ORIGIN).exists() {
            return Err(DirectoryError::Foreign(root.to_owned()));
        }
        fs::create_dir_all(root.join(OWN)).map_err(&failed)?;
        let own = File::open(root.join(OWN)).map_err(&failed)?;
        own.try_lock().map_err(|_| DirectoryError::InUse(root.to_owned()))?;
        // A crash can leave a copy of a database there.
        fs::remove_dir_all(root.join(SCRATCH)).unwrap_or_default();
        Ok(Self { scope, _own: own })
    }

    /// Fails if the directory has held other files than those with this origin. `None` means that nothing is stored.
    ///
    /// # Errors
    /// See above.
    pub fn check_origin(&self, origin: Option<u64>) -> Result<(), DirectoryError> {
        match fs::read_to_string(self.scope.root.join(ORIGIN)) {
            Ok(text) if text.trim().parse().ok() != origin || origin.is_none() => {
                Err(DirectoryError::OtherOrigin(self.scope.root.clone()))
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Records whose files the directory has.
    ///
    /// # Errors
    /// If that cannot be written.
    pub fn record_origin(&self, origin: u64) -> Result<(), DirectoryError> {
        let path = self.scope.root.join(ORIGIN);
        let write = || {
            fs::create_dir_all(self.scope.root.join(OWN))?;
            let draft = path.with_extension("partial");
            fs::write(&draft, format!("{origin}\n"))?;
            File::open(&draft)?.sync_all()?;
            fs::rename(draft, &path)
        };
        if path.exists() { Ok(()) } else { write().map_err(DirectoryError::io(&path)) }
    }

    /// Empties the directory, for the stored files with this origin.
    ///
    /// # Errors
    /// If it has held other files, or cannot be written.
    pub fn restore(&self, origin: u64) -> Result<Restore, DirectoryError> {
        self.check_origin(Some(origin))?;
        self.record_origin(origin)?;
        self.scope.empty(Path::new(""))?;
        Ok(Restore::within(self.scope.clone()))
    }

    /// Follows the directory. If the tree has a cut, the directory must have just been restored from it.
    ///
    /// # Errors
    /// If it cannot be watched.
    pub fn capture(&self, tree: Tree) -> Result<Capture, CaptureError> {
        let is_restored = tree.head().cut > 0;
        Capture::new(self.scope.clone(), Stage::new(tree, self.scope.root.join(SCRATCH)), is_restored)
    }
}
