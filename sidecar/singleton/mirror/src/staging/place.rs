//! Brings a directory to a verified state, by difference. What is equal keeps its inode, and ignored files and other volumes stay.
//!
//! It goes from the root down and replaces whatever is no directory before it descends, so it never follows a link.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use outrigger_capture::{Directory, DirectoryError, Scope, inode_of};
use outrigger_files::{CHUNK_BYTES, Entry, Kind, Loaded, Name, ROOT};

use super::{Staging, calls};
use crate::witness::{Own, Witness};

/// What the owner needs to change a directory's contents.
pub(super) const OPEN_MODE: u32 = 0o700;
/// How often the files are looked at again whose status may have been changed by another process.
const MAX_DESCRIPTIONS: u32 = 2;

pub(crate) struct Placement<'a> {
    pub(super) scope: &'a Scope,
    pub(super) staging: &'a Staging,
    pub(super) loaded: &'a Loaded,
    /// It hears of every change. An export has none.
    pub(super) witness: Option<&'a mut Witness>,
    /// Where the files go that would otherwise be removed.
    pub(crate) aside: Option<PathBuf>,
    /// The directories whose mode or time must be set after their contents.
    pub(super) undescribed: BTreeMap<PathBuf, u64>,
    /// An archive takes the extended attributes from the entries, so its directory needs none.
    pub(super) sets_attributes: bool,
}

impl<'a> Placement<'a> {
    pub(crate) const fn new(
        scope: &'a Scope,
        staging: &'a Staging,
        loaded: &'a Loaded,
        witness: Option<&'a mut Witness>,
    ) -> Self {
        Self {
            scope,
            staging,
            loaded,
            witness,
            aside: None,
            undescribed: BTreeMap::new(),
            sets_attributes: true,
        }
    }

    /// Assumes nothing about the directory. The staging has all files.
    pub(crate) fn place_all(mut self) -> Result<(), DirectoryError> {
        let (root, loaded) = (&self.scope.root, self.loaded);
        self.watch(Path::new(""), ROOT);
        self.remove_others(Path::new(""), Some(ROOT)).map_err(DirectoryError::io(root))?;
        for (path, file) in loaded.names.walk() {
            while let Some(last) = self.undescribed.last_entry().filter(|last| !path.starts_with(last.key()))
            {
                let (complete, directory) = last.remove_entry();
                self.describe_again(&complete, directory)?;
            }
            let Some(entry) = loaded.tree.entries().get(&file) else { continue };
            if self.is_replaced_by_volume(&path, &entry) {
                self.note_inexact();
            } else {
                self.place(&path, &entry).map_err(DirectoryError::io(&root.join(path)))?;
            }
        }
        self.finish()
    }

    pub(super) fn finish(mut self) -> Result<(), DirectoryError> {
        for (relative, file) in std::mem::take(&mut self.undescribed).into_iter().rev() {
            self.describe_again(&relative, file)?;
        }
        self.describe_root().map_err(DirectoryError::io(&self.scope.root))?;
        // Setting what is right already causes no event. The bound is for a file system that rounds times.
        for left in (0..=MAX_DESCRIPTIONS).rev() {
            let Some(witness) = &mut self.witness else { return Ok(()) };
            witness.hear(&self.loaded.names);
            let described = std::mem::take(&mut witness.described);
            if described.is_empty() || witness.doubt.is_some() || left == 0 {
                return Ok(());
            }
            for file in described.keys() {
                self.loaded
                    .names
                    .path(file)
                    .map_or(Ok(()), |relative| self.describe_again(&relative, file))?;
            }
        }
        Ok(())
    }

    fn describe_again(&mut self, relative: &Path, file: u64) -> Result<(), DirectoryError> {
        let Some(entry) = self.loaded.tree.entries().get(&file) else { return Ok(()) };
        let path = self.scope.root.join(relative);
        let described = Directory::status_of(&path).and_then(|found| self.describe(relative, &entry, &found));
        described.map_err(DirectoryError::io(&path))
    }

    /// Whether another volume is mounted at this path or above it, and the entry can be dropped without a loss.
    ///
    /// A container runtime leaves an empty file or directory in a volume wherever it has mounted another one, and an import stores those.
    fn is_replaced_by_volume(&self, relative: &Path, entry: &Entry) -> bool {
        let is_ignored =
            |path: &Path| !path.as_os_str().is_empty() && self.scope.ignores(path, path != relative);
        self.scope.is_reserved(relative)
            && (entry.kind() == Kind::Directory
                || (entry.kind() == Kind::File && entry.size == 0 && self.scope.is_mount_point(relative))
                || relative.ancestors().any(is_ignored))
    }

    /// Makes one path what its entry says. Its directory is in place.
    pub(super) fn place(&mut self, relative: &Path, entry: &Entry) -> io::Result<()> {
        if self.scope.is_reserved(relative) {
            return Err(io::Error::other(
                "it is stored, but another volume is mounted there: mount that elsewhere, or drop the stored file with a pattern of ignore",
            ));
        }
        if self.scope.ignores(relative, entry.kind() == Kind::Directory) {
            self.note_inexact();
        }
        let path = self.scope.root.join(relative);
        let existing = Directory::status_of(&path).ok();
        if entry.kind() == Kind::Directory {
            return self.place_directory(relative, entry, existing);
        }
        let staged_path = self.staging.path(entry.file);
        let staged = staged_path.symlink_metadata()?;
        let is_equal = |existing: &Metadata| match entry.kind() {
            _ if inode_of(existing) == inode_of(&staged) => true,
            // A database's journal is useless without the database, so all files are set aside together.
            _ if self.aside.is_some() => false,
            _ if self.staging.held.contains(&inode_of(existing)) || calls::is_foreign(existing) => false,
            // Links that are not stored must not tie it to another file.
            _ if existing.nlink() > 1 || entry.names.len() > 1 => false,
            Kind::File => {
                existing.is_file() && existing.len() == entry.size && has_same_bytes(&path, &staged_path)
            }
            Kind::Fifo => existing.file_type().is_fifo(),
            Kind::Link | Kind::Directory => Directory::on_name(&path, Path::read_link)
                .is_ok_and(|it| it.as_os_str().as_bytes() == entry.target),
        };
        let placed = if let Some(equal) = existing.clone().filter(is_equal) {
            equal
        } else {
            existing.map_or(Ok(()), |existing| self.discard(relative, existing.is_dir()))?;
            if staged.nlink() == 1 && entry.names.len() == 1 {
                calls::move_into_place(&staged_path, &path)?;
            } else {
                calls::link_into_place(&staged_path, &path)?;
            }
            self.did(relative, Own::Name);
            staged
        };
        self.witness.iter_mut().for_each(|witness| witness.adopt(entry, &placed));
        self.describe(relative, entry, &placed)
    }

    fn place_directory(
        &mut self,
        relative: &Path,
        entry: &Entry,
        existing: Option<Metadata>,
    ) -> io::Result<()> {
        let path = self.scope.root.join(relative);
        if !existing.as_ref().is_some_and(Metadata::is_dir) {
            existing.map_or(Ok(()), |_| self.discard(relative, false))?;
            Directory::on_name(&path, |path| fs::create_dir(path))?;
            self.did(relative, Own::Name);
        }
        self.open_up(relative);
        self.watch(relative, entry.file);
        self.remove_others(relative, Some(entry.file))?;
        // Placing its contents changes its time, and its mode could forbid that.
        self.undescribed.insert(relative.to_owned(), entry.file);
        if entry.mode & OPEN_MODE != OPEN_MODE {
            return Ok(());
        }
        self.describe(relative, &entry.clone().with_time(None), &Directory::status_of(&path)?)
    }

    /// A program can make a directory read-only. Returns its former mode if it has. If it is another user's, the next change reports that.
    pub(super) fn open_up(&mut self, relative: &Path) -> Option<u32> {
        let path = self.scope.root.join(relative);
        let is_closed = |found: &Metadata| found.is_dir() && found.mode() & OPEN_MODE != OPEN_MODE;
        let found = Directory::status_of(&path)
            .ok()
            .filter(|found| relative.file_name().is_some() && is_closed(found))?;
        calls::set_mode(&path, found.mode() | OPEN_MODE).ok()?;
        self.did(relative, Own::Status);
        Some(found.mode())
    }

    /// Removes what a directory has beyond the stored one, which is `None` if there is none.
    fn remove_others(&mut self, relative: &Path, stored: Option<u64>) -> io::Result<()> {
        let root = &self.scope.root;
        for child in Directory::on_file(&root.join(relative), Path::read_dir)? {
            let child = child?;
            let path = relative.join(child.file_name());
            // Some file systems list no types, and only the owner may be able to look one up.
            let look_up = |_| Directory::status_of(&root.join(&path)).map(|found| found.file_type());
            let is_directory = child.file_type().or_else(look_up)?.is_dir();
            let name = stored.map(|parent| Name { parent, name: child.file_name().as_bytes().to_vec() });
            if name.is_some_and(|name| self.loaded.names.get(&name).is_some())
                || self.scope.excludes(&path, is_directory)
            {
                continue;
            }
            if is_directory {
                self.remove_directory(&path)?;
            } else if self.scope.is_pinned(&path) {
                self.note_inexact();
            } else {
                self.discard(&path, false)?;
            }
        }
        Ok(())
    }

    /// It stays if it has ignored files or another volume, or is mounted elsewhere.
    pub(super) fn remove_directory(&mut self, relative: &Path) -> io::Result<()> {
        let (path, mode) = (self.scope.root.join(relative), self.open_up(relative));
        self.remove_others(relative, None)?;
        let removed = if self.scope.is_pinned(relative) {
            Err(io::ErrorKind::DirectoryNotEmpty.into())
        } else {
            Directory::on_name(&path, |path| fs::remove_dir(path))
        };
        match removed {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
                self.note_inexact();
                if mode.is_some_and(|mode| calls::set_mode(&path, mode).is_ok()) {
                    self.did(relative, Own::Status);
                }
            }
            removed => removed.map(|()| self.did(relative, Own::Name))?,
        }
        Ok(())
    }

    pub(super) fn discard(&mut self, relative: &Path, is_directory: bool) -> io::Result<()> {
        if self.scope.is_pinned(relative) {
            return Err(io::Error::other(
                "a mount needs it, but something else is stored there: mount only subPaths that are directories, and none over stored files",
            ));
        }
        let path = self.scope.root.join(relative);
        if let Some(aside) = &self.aside {
            calls::move_aside(&self.scope.root, relative, aside)?;
        } else if is_directory {
            self.open_up(relative);
            self.remove_others(relative, None)?;
            if self.scope.has_reserved_below(relative) {
                return Err(io::Error::other(
                    "it is stored as a file, but another volume is mounted below it",
                ));
            }
            Directory::remove_all(&path)?;
        } else {
            Directory::on_name(&path, |path| fs::remove_file(path))?;
        }
        self.did(relative, Own::Name);
        Ok(())
    }

    pub(super) fn did(&mut self, relative: &Path, change: Own) {
        self.witness.iter_mut().for_each(|witness| witness.expect(relative, change, &self.loaded.names));
    }

    pub(super) fn note_inexact(&mut self) {
        self.witness.iter_mut().for_each(|witness| witness.is_exact = false);
    }

    fn watch(&mut self, relative: &Path, file: u64) {
        self.witness.iter_mut().for_each(|witness| witness.watch(relative, file));
    }
}

/// The files have the same length.
fn has_same_bytes(path: &Path, staged: &Path) -> bool {
    let compare = || -> io::Result<bool> {
        let (mut one, mut other) = (
            BufReader::with_capacity(
                CHUNK_BYTES as usize,
                Directory::on_file(path, |path| File::open(path))?,
            ),
            File::open(staged)?,
        );
        let mut buffer = Vec::new();
        loop {
            let bytes = one.fill_buf()?;
            buffer.resize(bytes.len(), 0);
            other.read_exact(&mut buffer)?;
            if bytes.is_empty() || bytes != buffer {
                return Ok(bytes.is_empty());
            }
            one.consume(buffer.len());
        }
    };
    compare().unwrap_or(false)
}
