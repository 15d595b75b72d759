//! One value file: `snap/values-<ID>` (decimal, 20 digits).
//!
//! It has the magic `ORVALUES`, a CRC-32C of the next two fields, the format version 1 (`u32`), its ID (`u64`), and then values without any framing. The row that refers to a
//! value has its length and checksum. Bytes that no row refers to have no meaning.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use outrigger_core::values::Extent;
use outrigger_mutants::mutant;

use super::super::StoreError;
use super::cache::ValueCache;
use super::options::ValueOptions;
use super::repair::Repairs;
use crate::codec::Fields;
use crate::fs::{File, FileSystem, IoFailure, Naming, OpenMode};

const PREFIX: &str = "values-";
/// The extension of a file with a value that no member could supply.
const DAMAGED: &str = "damaged";
const MAGIC: &[u8; 8] = b"ORVALUES";
const VERSION: u32 = 1;
const VERSION_OFFSET: usize = 12;
const HEADER_BYTES: usize = 24;
/// Appended values are collected up to this size before they are written.
const BUFFER_BYTES: usize = 256 << 10;
/// A power loss may damage the whole page that is being written, so a page that a snapshot refers to is never written again.
const PAGE_BYTES: u64 = 4096;

/// What the value files of a data directory share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) dir: PathBuf,
    pub(super) options: ValueOptions,
    /// Whether the directory belongs to a running member. If not, it is only read.
    pub(super) is_writable: bool,
    pub(super) cache: ValueCache,
    pub(super) unsynced_bytes: AtomicU64,
    pub(super) file_reads: AtomicU64,
    pub(super) repairs: Repairs,
    /// Whether a missing or truncated file opens, because other members can supply its values.
    pub(super) opens_damaged: AtomicBool,
}

/// The ID in the name of a value file, damaged or not.
pub(in crate::snapshot_store) fn parse_id(name: &str) -> Option<u64> {
    name.strip_prefix(PREFIX)?.split('.').next()?.parse().ok()
}

fn path_of(shared: &Shared, id: u64) -> PathBuf {
    shared.dir.join(format!("{PREFIX}{id:020}"))
}

fn header(version: u32, id: u64) -> Vec<u8> {
    let fields = [&version.to_le_bytes()[..], &id.to_le_bytes()].concat();
    [&MAGIC[..], &crc32c::crc32c(&fields).to_le_bytes(), &fields].concat()
}

/// Checks a file's length and header, and returns the length.
fn check(file: &dyn File, path: &Path, id: u64, needed_bytes: u64) -> Result<u64, StoreError> {
    let damaged = |offset, reason| StoreError::DamagedValues { path: path.to_owned(), offset, reason };
    let len = file.len().naming("measure", path)?;
    if len < needed_bytes {
        return Err(damaged(len, "the file is truncated"));
    }
    let mut found = [0; HEADER_BYTES];
    file.read_at(&mut found, 0).naming("read", path)?;
    let version = Fields::new(&found[VERSION_OFFSET..]).u32().unwrap_or_default();
    if header(version, id) != found {
        return Err(damaged(0, "its header is invalid"));
    }
    if version != VERSION {
        return Err(StoreError::Version { path: path.to_owned(), version });
    }
    Ok(len)
}

/// The end of a file, which is only in memory. No value is partly in it.
#[derive(Debug, Default)]
struct Tail {
    start: u64,
    bytes: Vec<u8>,
}

/// An open value file. The caller serializes the methods that append or flush, so a reader never waits for a write.
#[derive(Debug)]
pub(super) struct OpenFile {
    pub(super) id: u64,
    path: PathBuf,
    /// `None` if the file is missing.
    file: Option<Arc<dyn File>>,
    pub(super) shared: Arc<Shared>,
    tail: RwLock<Tail>,
    /// Held during a sync: the kernel reports a failure to only one of two callers.
    synced: Mutex<u64>,
    /// No snapshot may need more. An earlier process may have left bytes after this that can be read, but were never synced.
    usable_bytes: u64,
    is_damaged: AtomicBool,
    /// The length that snapshots refer to. Later values are also in the WAL, or in a self-contained snapshot.
    listed_bytes: AtomicU64,
}

impl OpenFile {
    pub(super) fn create(shared: &Arc<Shared>, id: u64) -> Result<Self, IoFailure> {
        let path = path_of(shared, id);
        let file = shared.fs.create(&path).naming("create", &path)?;
        let tail = RwLock::new(Tail { start: 0, bytes: header(VERSION, id) });
        Ok(Self {
            id,
            path,
            file: Some(file),
            shared: Arc::clone(shared),
            tail,
            synced: Mutex::new(0),
            usable_bytes: u64::MAX,
            is_damaged: AtomicBool::new(false),
            listed_bytes: AtomicU64::new(0),
        })
    }

    /// Opens a file of which a snapshot needs the first `needed_bytes`.
    pub(super) fn open(shared: &Arc<Shared>, id: u64, needed_bytes: u64) -> Result<Self, StoreError> {
        let path = path_of(shared, id);
        let file = match shared.fs.open(&path, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened.naming("open", &path)?),
        };
        if file.is_none() && shared.fs.exists(&path.with_extension(DAMAGED)).naming("look for", &path)? {
            let reason =
                "a value failed its checksum or was missing, and the file was renamed to end in .damaged";
            return Err(StoreError::MissingValues { path, reason });
        }
        let checked = match &file {
            Some(file) => check(&**file, &path, id, needed_bytes),
            None => Err(StoreError::MissingValues { path: path.clone(), reason: "it is missing" }),
        };
        let (len, is_damaged) = match checked {
            Ok(len) => (len, false),
            Err(error @ StoreError::Version { .. }) => return Err(error),
            Err(_) if shared.opens_damaged.load(Ordering::Relaxed) => (needed_bytes, true),
            Err(error) => return Err(error),
        };
        Ok(Self {
            id,
            path,
            file,
            shared: Arc::clone(shared),
            tail: RwLock::new(Tail { start: len, bytes: Vec::new() }),
            synced: Mutex::new(len),
            usable_bytes: needed_bytes,
            is_damaged: AtomicBool::new(is_damaged),
            listed_bytes: AtomicU64::new(0),
        })
    }

    /// Whether a read has failed since the file's values were last moved out.
    pub(super) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    pub(super) fn set_damaged(&self, is_damaged: bool) {
        self.is_damaged.store(is_damaged, Ordering::Relaxed);
    }

    pub(super) fn set_listed(&self, len: u64) {
        self.listed_bytes.fetch_max(len, Ordering::Relaxed);
    }

    /// Whether a snapshot refers to this value, so that a restart cannot rebuild it.
    pub(super) fn is_listed(&self, extent: Extent) -> bool {
        extent.end() <= self.listed_bytes.load(Ordering::Relaxed)
    }

    fn file(&self) -> io::Result<&dyn File> {
        self.file.as_deref().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// The length, including what is not written yet.
    pub(super) fn len(&self) -> u64 {
        let tail = self.tail.read().unwrap_or_else(PoisonError::into_inner);
        tail.start + tail.bytes.len() as u64
    }

    /// Appends a value and returns its offset, or `None` if the file has no room for it.
    pub(super) fn append(&self, value: &[u8], file_bytes: u64) -> Result<Option<u32>, IoFailure> {
        loop {
            let mut tail = self.tail.write().unwrap_or_else(PoisonError::into_inner);
            let end = tail.start + tail.bytes.len() as u64;
            let Some(offset) = u32::try_from(end).ok().filter(|_| end < file_bytes) else { return Ok(None) };
            if tail.bytes.is_empty() || tail.bytes.len() + value.len() <= BUFFER_BYTES {
                tail.bytes.extend_from_slice(value);
                return Ok(Some(offset));
            }
            drop(tail);
            self.flush()?;
        }
    }

    /// Fills the last page, so that later values start on a new one.
    pub(super) fn pad(&self) {
        let mut tail = self.tail.write().unwrap_or_else(PoisonError::into_inner);
        let end = (tail.start + tail.bytes.len() as u64).next_multiple_of(PAGE_BYTES);
        let len = (end - tail.start) as usize;
        tail.bytes.resize(len, 0);
    }

    /// Writes the tail. After an error it stays in memory, and can still be read.
    pub(super) fn flush(&self) -> Result<(), IoFailure> {
        let tail = self.tail.read().unwrap_or_else(PoisonError::into_inner);
        let count = tail.bytes.len() as u64;
        if count == 0 {
            return Ok(());
        }
        self.file().and_then(|file| file.write_at(&tail.bytes, tail.start)).naming("write", &self.path)?;
        drop(tail);
        let mut tail = self.tail.write().unwrap_or_else(PoisonError::into_inner);
        tail.start += count;
        tail.bytes.clear();
        tail.bytes.shrink_to(BUFFER_BYTES);
        self.shared.unsynced_bytes.fetch_add(count, Ordering::Relaxed);
        Ok(())
    }

    /// Writes the tail for the last time, and frees its buffer.
    pub(super) fn close(&self) -> Result<(), IoFailure> {
        self.pad();
        self.flush()?;
        self.tail.write().unwrap_or_else(PoisonError::into_inner).bytes = Vec::new();
        Ok(())
    }

    /// Syncs what was written, and returns the length that a snapshot may refer to.
    pub(super) fn sync(&self) -> u64 {
        let mut synced = self.synced.lock().unwrap_or_else(PoisonError::into_inner);
        let written = self.tail.read().unwrap_or_else(PoisonError::into_inner).start;
        if written > *synced && !mutant!(ValuesNotSynced) {
            // Even for a lack of space: the kernel may have dropped the pages, and with them the only copy.
            if let Err(failure) = self.file().and_then(File::sync_data).naming("sync", &self.path) {
                (self.shared.options.fail)(&failure.into());
            }
            *synced = written;
        }
        self.usable_bytes.min(written - written % PAGE_BYTES)
    }

    pub(super) fn delete(&self) -> Result<(), IoFailure> {
        match self.shared.fs.remove_file(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.naming("delete", &self.path),
        }
    }

    fn read_tail(&self, extent: Extent) -> Option<Vec<u8>> {
        let tail = self.tail.read().unwrap_or_else(PoisonError::into_inner);
        let from = usize::try_from(u64::from(extent.offset).checked_sub(tail.start)?).ok()?;
        tail.bytes.get(from..)?.get(..extent.len as usize).map(<[u8]>::to_vec)
    }

    /// Reads bytes without verifying them. They are fewer if the file ends early.
    pub(super) fn read_unchecked(&self, extent: Extent) -> Result<Vec<u8>, StoreError> {
        if let Some(bytes) = self.read_tail(extent) {
            return Ok(bytes);
        }
        let Some(file) = &self.file else { return Ok(Vec::new()) };
        self.shared.file_reads.fetch_add(1, Ordering::Relaxed);
        let mut bytes = vec![0; extent.len as usize];
        let count = file.read_at(&mut bytes, extent.offset.into()).naming("read", &self.path)?;
        bytes.truncate(count);
        Ok(bytes)
    }

    /// As [`OpenFile::read_unchecked`], unless that would block or fail.
    pub(super) fn try_read_unchecked(&self, extent: Extent) -> Option<Vec<u8>> {
        self.read_tail(extent).or_else(|| {
            let mut bytes = vec![0; extent.len as usize];
            self.file.as_ref()?.try_read_at(&mut bytes, extent.offset.into()).then(|| {
                self.shared.file_reads.fetch_add(1, Ordering::Relaxed);
                bytes
            })
        })
    }

    /// Reads a value past the cache.
    pub(super) fn read_checked(&self, extent: Extent) -> Result<Vec<u8>, StoreError> {
        let value = self.read_unchecked(extent)?;
        if is_intact(&value, extent) { Ok(value) } else { Err(self.damaged(extent)) }
    }

    pub(super) fn damaged(&self, extent: Extent) -> StoreError {
        let reason = if self.file.is_some() { "a value failed its checksum" } else { "the file is missing" };
        StoreError::DamagedValues { path: self.path.clone(), offset: extent.offset.into(), reason }
    }

    /// Ends the member for a value that no member can supply. After a failed checksum, the file is renamed. The next start then faults the
    /// member if its snapshot needs the file, and otherwise rebuilds the values from the WAL.
    pub(super) fn fail(&self, error: &StoreError) -> ! {
        if self.shared.is_writable && matches!(error, StoreError::DamagedValues { .. }) {
            let (fs, renamed) = (&self.shared.fs, self.path.with_extension(DAMAGED));
            // If this fails too, the next read of the value finds the damage again.
            drop(if self.file.is_some() {
                fs.rename(&self.path, &renamed)
            } else {
                fs.create(&renamed).map(drop)
            });
        }
        (self.shared.options.fail)(error)
    }
}

pub(super) fn is_intact(value: &[u8], extent: Extent) -> bool {
    mutant!(ValueChecksumIgnored)
        || (value.len() == extent.len as usize && crc32c::crc32c(value) == extent.crc)
}
