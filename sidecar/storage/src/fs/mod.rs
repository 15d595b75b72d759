//! The disk as this crate uses it: traits for the file system, an open file and a lock, and an error that names the
//! operation and the path.
//!
//! A simulated disk implements the same traits. At a crash it may lose whatever these methods do *not* promise to keep:
//! bytes written since [`File::sync_data`], and names changed since [`FileSystem::sync_dir`].

mod direct;
mod real;
mod uncached;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use real::RealFs;
pub(crate) use uncached::Uncached;

/// An open file.
///
/// All methods take `&self`, because the reader of old entries and the writer share a file.
pub trait File: Send + Sync + fmt::Debug {
    /// Reads at `offset` until `buffer` is full or the file ends; returns the bytes read.
    ///
    /// # Errors
    /// When the disk fails.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// As [`File::read_at`], but from the disk itself: the page cache hides damage until a page is evicted.
    ///
    /// # Errors
    /// When the disk fails.
    fn read_uncached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read_at(buffer, offset)
    }

    /// Fills all of `buffer` from the page cache. Returns false instead of waiting for the disk, and on any error.
    fn try_read_at(&self, _buffer: &mut [u8], _offset: u64) -> bool {
        false
    }

    /// Writes all of `bytes` at `offset`, extending the file when needed; not durable before a sync.
    ///
    /// # Errors
    /// When the disk fails; how much was written is then unknown.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// `fdatasync`: what was written, and the metadata needed to read it back, are on the disk.
    ///
    /// # Errors
    /// After an error the file's state is unknown: the kernel may have marked the lost pages clean.
    fn sync_data(&self) -> io::Result<()>;

    /// `fsync`: as [`File::sync_data`], and all metadata.
    ///
    /// # Errors
    /// As [`File::sync_data`].
    fn sync_all(&self) -> io::Result<()>;

    /// The file's length in bytes.
    ///
    /// # Errors
    /// When the disk fails.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file holds no byte.
    ///
    /// # Errors
    /// When the disk fails.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Allocates space for `len` bytes and makes the file that long; new bytes read as zeros.
    ///
    /// # Errors
    /// [`io::ErrorKind::StorageFull`] when there is not that much room.
    fn allocate(&self, len: u64) -> io::Result<()>;

    /// Cuts or extends the file to `len` bytes.
    ///
    /// # Errors
    /// When the disk fails.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Writes the file's cached pages to the disk and drops them, so that the next read returns what the *disk* holds.
    ///
    /// A process that was killed between a write and its sync leaves frames that read as valid but are not durable. One
    /// that was killed after a failed sync leaves pages that are marked clean and read as valid, but are not on the
    /// disk.
    ///
    /// # Errors
    /// As [`File::sync_data`].
    fn settle(&self) -> io::Result<()>;
}

/// A held lock; dropping it releases the lock.
pub trait Lock: Send + Sync + fmt::Debug {}

/// How to open an existing file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// For reading only: nothing about the file changes.
    Read,
    /// For reading and writing.
    ReadWrite,
}

/// One name in a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// The name, without the directory; names that are not UTF-8 are never listed.
    pub name: String,
    /// Whether it is a directory itself.
    pub is_dir: bool,
}

/// A file system.
///
/// Names become durable by [`FileSystem::sync_dir`] on the directory that holds them, contents by the file's own sync.
pub trait FileSystem: Send + Sync + fmt::Debug + 'static {
    /// Creates a file for reading and writing; an existing file is truncated.
    ///
    /// # Errors
    /// When the disk fails.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>>;

    /// Opens an existing file.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] when there is none, or when the disk fails.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;

    /// Whether the path names anything.
    ///
    /// # Errors
    /// When the disk fails.
    fn exists(&self, path: &Path) -> io::Result<bool>;

    /// The names in a directory, sorted; empty when the directory does not exist.
    ///
    /// # Errors
    /// When the disk fails.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;

    /// Creates a directory and its parents; fine if it exists.
    ///
    /// # Errors
    /// When the disk fails.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Renames a file or a directory; an existing file at `to` is replaced atomically.
    ///
    /// # Errors
    /// When the disk fails.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Deletes a file.
    ///
    /// # Errors
    /// When the disk fails.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Deletes an empty directory.
    ///
    /// # Errors
    /// When the disk fails.
    fn remove_dir(&self, dir: &Path) -> io::Result<()>;

    /// Makes the names in a directory durable as they are now.
    ///
    /// # Errors
    /// When the disk fails.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Takes an exclusive lock on the file, creating it when needed, without waiting; `None` when another process
    /// (or another opener in this one) holds it.
    ///
    /// # Errors
    /// When the disk fails; a lock that is already held is not an error.
    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Lock>>>;
}

/// A call to the disk that failed: what was tried, and where.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {}", path.display())]
pub struct IoFailure {
    /// A verb: what was tried.
    pub operation: &'static str,
    /// On which file or directory.
    pub path: PathBuf,
    /// What the disk answered.
    #[source]
    pub source: io::Error,
}

impl IoFailure {
    /// Whether the process lacked memory or file descriptors, which says nothing about the file.
    #[must_use]
    pub fn is_exhaustion(&self) -> bool {
        use rustix::io::Errno;
        matches!(Errno::from_io_error(&self.source), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
    }

    /// Whether the disk was full (`ENOSPC` or a quota).
    #[must_use]
    pub fn is_no_space(&self) -> bool {
        matches!(self.source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }
}

/// Adds the operation and the path to an [`io::Error`].
pub(crate) trait Naming<T> {
    fn naming(self, operation: &'static str, path: &Path) -> Result<T, IoFailure>;
}

impl<T> Naming<T> for io::Result<T> {
    fn naming(self, operation: &'static str, path: &Path) -> Result<T, IoFailure> {
        self.map_err(|source| IoFailure { operation, path: path.to_path_buf(), source })
    }
}

/// Replaces a small file so that a crash leaves the old one or the new one, never a mixture.
///
/// The order is: write a temporary file, sync it, rename it, sync the directory.
pub(crate) fn replace_file(fs: &dyn FileSystem, path: &Path, bytes: &[u8]) -> Result<(), IoFailure> {
    let temporary = path.with_extension("tmp");
    let file = fs.create(&temporary).naming("create", &temporary)?;
    file.write_at(bytes, 0).naming("write", &temporary)?;
    file.sync_all().naming("sync", &temporary)?;
    fs.rename(&temporary, path).naming("rename into place", path)?;
    sync_parent(fs, path)
}

/// Makes the name of `path` durable.
pub(crate) fn sync_parent(fs: &dyn FileSystem, path: &Path) -> Result<(), IoFailure> {
    match path.parent() {
        // The parent of a path with one component is the working directory.
        Some(parent) if parent.as_os_str().is_empty() => {
            fs.sync_dir(Path::new(".")).naming("sync the directory", path)
        }
        Some(parent) => fs.sync_dir(parent).naming("sync the directory", parent),
        None => Ok(()),
    }
}

/// Reads a whole small file; `None` if it does not exist.
///
/// A file longer than `limit` is cut there, and then fails the caller's checksum.
pub(crate) fn read_file(fs: &dyn FileSystem, path: &Path, limit: u64) -> Result<Option<Vec<u8>>, IoFailure> {
    let file = match fs.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(IoFailure { operation: "open", path: path.to_path_buf(), source }),
    };
    let len = file.len().naming("measure", path)?.min(limit);
    let mut bytes = vec![0; len as usize];
    let read = file.read_at(&mut bytes, 0).naming("read", path)?;
    bytes.truncate(read);
    Ok(Some(bytes))
}

/// Deletes a directory and its contents; this is not durable before the parent's sync.
pub(crate) fn remove_tree(fs: &dyn FileSystem, dir: &Path) -> Result<(), IoFailure> {
    for entry in fs.list(dir).naming("list", dir)? {
        let path = dir.join(&entry.name);
        if entry.is_dir {
            remove_tree(fs, &path)?;
        } else {
            fs.remove_file(&path).naming("delete", &path)?;
        }
    }
    fs.remove_dir(dir).naming("delete", dir)
}
