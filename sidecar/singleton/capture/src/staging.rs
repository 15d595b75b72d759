//! Collects the contents of a stored state in files that are named by their numbers.
//!
//! Nothing else is touched until the state has been verified, and no stored name is used as a path before that.

mod place;

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use outrigger_files::{Kind, Loaded, Patch, ROOT};
use outrigger_settings::files::Ignore;

use self::place::Placement;
use crate::contents::{Part, Source};
use crate::error::DirectoryError;
use crate::scope::{OWN, Scope};
use crate::sqlite;

/// Takes the patches of a loader. Dropping it removes what is left of them.
#[derive(Debug)]
pub struct Staging {
    directory: PathBuf,
    current: Option<(u64, File)>,
}

impl Staging {
    /// Prepares to write into this directory.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn within(root: &Path) -> Result<Self, DirectoryError> {
        let directory = root.join(OWN).join("tmp");
        // A crash can leave files there.
        fs::remove_dir_all(&directory).unwrap_or_default();
        let created = fs::create_dir_all(root.join(OWN))
            .and_then(|()| DirBuilder::new().mode(0o700).create(&directory));
        created.map_err(DirectoryError::io(&directory))?;
        Ok(Self { directory, current: None })
    }

    /// Applies a patch.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn apply(&mut self, patch: &Patch) -> Result<(), DirectoryError> {
        let mut write = || {
            let file = self.open(patch.file)?;
            file.write_all_at(&patch.data, patch.offset)?;
            let zeros = patch.offset + patch.data.len() as u64..patch.offset + patch.length;
            let end = if zeros.is_empty() { 0 } else { zeros.end.min(file.metadata()?.len()) };
            file.write_all_at(&vec![0; end.saturating_sub(zeros.start) as usize], zeros.start)
        };
        write().map_err(DirectoryError::io(&self.directory))
    }

    /// Turns the directory, which was empty, into an export of the state. Each database becomes one file.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn export(mut self, root: &Path, loaded: &Loaded) -> Result<(), DirectoryError> {
        let scope = Scope::new(root, Ignore::default()).map_err(DirectoryError::io(root))?;
        self.complete(loaded)?;
        self.place(&scope, loaded, None)?;
        drop(self);
        fs::remove_dir(root.join(OWN)).map_err(DirectoryError::io(root))?;
        let paths: Vec<PathBuf> = loaded.names.walk(ROOT).into_iter().map(|(path, _)| path).collect();
        sqlite::recover_all(root, &paths)
    }

    /// Brings a directory to the completed state. The files that differ go to `aside`, if it is given.
    pub(crate) fn place(
        &self,
        scope: &Scope,
        loaded: &Loaded,
        aside: Option<PathBuf>,
    ) -> Result<(), DirectoryError> {
        Placement { scope, staging: self, loaded, aside }.carry_out()
    }

    /// Gives each file its length.
    pub(crate) fn complete(&mut self, loaded: &Loaded) -> Result<(), DirectoryError> {
        for entry in loaded.tree.entries().values().filter(|entry| entry.kind() == Kind::File) {
            let resized = self.open(entry.file).and_then(|file| file.set_len(entry.size));
            resized.map_err(DirectoryError::io(&self.directory))?;
        }
        self.current = None;
        Ok(())
    }

    /// Gives the tree the hashes of the contents.
    pub(crate) fn teach(&self, loaded: &mut Loaded) -> Result<(), DirectoryError> {
        let files = loaded.tree.entries().values().filter(|entry| entry.size > 0);
        let files: Vec<(u64, u64)> = files.map(|entry| (entry.file, entry.size)).collect();
        let mut buffer = Vec::new();
        for (file, size) in files {
            let learn = |part: Part<'_>| {
                if let Part::Data(piece) = part {
                    loaded.tree.learn(&piece);
                }
                Ok(())
            };
            File::open(self.path(file))
                .and_then(|handle| {
                    Source { handle: &handle, file, size }.read(&(0..size), &mut buffer, learn)
                })
                .map_err(DirectoryError::io(&self.directory))?;
        }
        Ok(())
    }

    fn path(&self, file: u64) -> PathBuf {
        self.directory.join(file.to_string())
    }

    fn open(&mut self, number: u64) -> io::Result<&File> {
        let file = match self.current.take().filter(|(current, _)| *current == number) {
            Some((_, file)) => file,
            None => OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(false)
                .mode(0o600)
                .open(self.path(number))?,
        };
        Ok(&self.current.insert((number, file)).1)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.directory).unwrap_or_default();
    }
}
