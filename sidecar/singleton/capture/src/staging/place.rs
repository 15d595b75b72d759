//! Brings a directory to a verified state, by difference. What is equal keeps its inode, and ignored files and other volumes stay.
//!
//! It goes from the root down and replaces whatever is no directory before it descends, so it never follows a link.

use std::collections::HashMap;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};

use outrigger_files::{CHUNK_BYTES, Entry, Kind, Loaded, Name, ROOT};
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_OMIT, utimensat};

use super::Staging;
use crate::error::DirectoryError;
use crate::scope::Scope;

const NANOS: i64 = 1_000_000_000;

pub(super) struct Placement<'a> {
    pub(super) scope: &'a Scope,
    pub(super) staging: &'a Staging,
    pub(super) loaded: &'a Loaded,
    /// Where the files go that would otherwise be removed.
    pub(super) aside: Option<PathBuf>,
}

impl Placement<'_> {
    pub(super) fn carry_out(&self) -> Result<(), DirectoryError> {
        let root = &self.scope.root;
        self.remove_others(Path::new(""), Some(ROOT)).map_err(DirectoryError::io(root))?;
        let paths = self.loaded.names.walk(ROOT);
        let entries =
            paths.iter().filter_map(|(path, file)| Some((path, self.loaded.tree.entries().get(file)?)));
        let entries = entries.filter(|(path, entry)| !self.is_replaced_by_volume(path, entry));
        let mut placed = HashMap::new();
        for (path, entry) in entries.clone() {
            let first = placed.get(&entry.file).copied();
            self.place(path, entry, first).map_err(DirectoryError::io(&root.join(path)))?;
            if entry.names.len() > 1 {
                placed.entry(entry.file).or_insert(path.as_path());
            }
        }
        // A directory's mode could forbid writing to it, so its contents come first.
        for (path, entry) in entries.rev() {
            let path = root.join(path);
            describe(&path, entry).map_err(DirectoryError::io(&path))?;
        }
        Ok(())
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

    /// `first` is another name of the same file, which is in place.
    fn place(&self, relative: &Path, entry: &Entry, first: Option<&Path>) -> io::Result<()> {
        if self.scope.is_reserved(relative) {
            return Err(io::Error::other(
                "it is stored, but another volume is mounted there: mount that elsewhere, or drop the stored file with a pattern of ignore",
            ));
        }
        let path = self.scope.root.join(relative);
        let existing = path.symlink_metadata().ok();
        let staged = self.staging.path(entry.file);
        let target = Path::new(std::ffi::OsStr::from_bytes(&entry.target));
        let is_equal = existing.as_ref().is_some_and(|existing| match entry.kind() {
            Kind::Directory => existing.is_dir(),
            // Links that are not stored must not tie it to another file.
            Kind::File | Kind::Link if existing.nlink() > 1 || first.is_some() => false,
            Kind::File => {
                existing.is_file() && existing.len() == entry.size && has_same_bytes(&path, &staged)
            }
            Kind::Link => path.read_link().is_ok_and(|found| found == target),
        });
        if !is_equal {
            if let Some(existing) = &existing {
                self.discard(relative, existing)?;
            }
            match (first, entry.kind()) {
                (Some(first), _) => fs::hard_link(self.scope.root.join(first), &path)?,
                (None, Kind::Directory) => fs::create_dir(&path)?,
                (None, Kind::File) => fs::rename(&staged, &path)?,
                (None, Kind::Link) => symlink(target, &path)?,
            }
        }
        if is_equal && entry.kind() == Kind::Directory {
            self.remove_others(relative, Some(entry.file))
        } else {
            Ok(())
        }
    }

    /// Removes what a directory has beyond the stored one, which is `None` if there is none.
    fn remove_others(&self, relative: &Path, stored: Option<u64>) -> io::Result<()> {
        let directory = self.scope.root.join(relative);
        // A program can make a directory read-only. If it is another user's, the removal reports that.
        if stored != Some(ROOT) {
            fs::set_permissions(&directory, Permissions::from_mode(0o700)).unwrap_or_default();
        }
        let mut others = Vec::new();
        for child in fs::read_dir(&directory)? {
            let child = child?;
            let (path, metadata) = (relative.join(child.file_name()), child.metadata()?);
            let name = stored.map(|parent| Name { parent, name: child.file_name().as_bytes().to_vec() });
            let is_stored = name.is_some_and(|name| self.loaded.names.get(&name).is_some());
            if !is_stored && !self.scope.excludes(&path, metadata.is_dir()) {
                others.push((path, metadata));
            }
        }
        for (path, metadata) in others {
            if metadata.is_dir() {
                self.remove_others(&path, None)?;
                let full_path = self.scope.root.join(&path);
                // It stays if it has ignored files or another volume.
                match fs::remove_dir(&full_path) {
                    Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
                        fs::set_permissions(&full_path, metadata.permissions()).unwrap_or_default();
                    }
                    removed => removed?,
                }
            } else {
                self.discard(&path, &metadata)?;
            }
        }
        Ok(())
    }

    fn discard(&self, relative: &Path, metadata: &Metadata) -> io::Result<()> {
        let path = self.scope.root.join(relative);
        if let Some(aside) = &self.aside {
            let kept = aside.join(relative);
            fs::create_dir_all(kept.parent().unwrap_or(aside))?;
            fs::rename(path, kept)
        } else if metadata.is_dir() {
            self.remove_others(relative, None)?;
            if self.scope.has_reserved_below(relative) {
                return Err(io::Error::other(
                    "it is stored as a file, but another volume is mounted below it",
                ));
            }
            fs::remove_dir_all(path)
        } else {
            fs::remove_file(path)
        }
    }
}

/// The files have the same length.
fn has_same_bytes(path: &Path, staged: &Path) -> bool {
    let compare = || -> io::Result<bool> {
        let (mut one, mut other) =
            (BufReader::with_capacity(CHUNK_BYTES as usize, File::open(path)?), File::open(staged)?);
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

/// Sets the time and the mode, and the owner if this process may, as `tar` does.
fn describe(path: &Path, entry: &Entry) -> io::Result<()> {
    let dated = entry.modified_nanos.map_or(Ok(()), |nanos| {
        let last_modification =
            Timespec { tv_sec: nanos.div_euclid(NANOS), tv_nsec: nanos.rem_euclid(NANOS) };
        let times =
            Timestamps { last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT }, last_modification };
        Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
    });
    let mode = match entry.kind() {
        Kind::Link => None,
        Kind::Directory => Some(entry.mode),
        // Whoever can write the keys must not be able to create a setuid program.
        Kind::File => Some(entry.mode & 0o777),
    };
    let changed =
        dated.and(mode.map_or(Ok(()), |mode| fs::set_permissions(path, Permissions::from_mode(mode))));
    lchown(path, Some(entry.user), Some(entry.group)).unwrap_or_default();
    // What another user owns, such as the parent of a mount point, is left as it is.
    changed.or_else(|error| if error.kind() == io::ErrorKind::PermissionDenied { Ok(()) } else { Err(error) })
}
