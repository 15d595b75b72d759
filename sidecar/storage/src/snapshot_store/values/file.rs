//! One value file: `snap/values-<ID>` (decimal, 20 digits).
//!
//! It has the magic `ORVALUES`, a CRC-32C of the next two fields, the format version 1 (`u32`), its ID (`u64`), and then values without any framing. The row that refers to a
//! value has its length and checksum. Bytes that no row refers to have no meaning.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};

use outrigger_core::values::{Extent, NO_FILE};
use outrigger_mutants::mutant;
use rustix::io::Errno;

use super::super::StoreError;
use super::cache::ValueCache;
use super::options::ValueOptions;
use super::reads::Reads;
use super::repair::Links;
use crate::codec::Fields;
use crate::fail_point;
use crate::fs::{File, FileSystem, IoFailure, Naming, OpenMode, Uncached};

const PREFIX: &str = "values-";
/// The extension of a file that an older version found damaged. No file gets it any more, but a volume may have one.
const DAMAGED: &str = "damaged";
const MAGIC: &[u8; 8] = b"ORVALUES";
const VERSION: u32 = 1;
const VERSION_OFFSET: usize = 12;
const HEADER_BYTES: usize = 24;
/// Appended values are collected up to this size before they are written.
const BUFFER_BYTES: usize = 256 << 10;
/// A power loss may damage the whole page that is being written, so a page that a snapshot refers to is never written again.
const PAGE_BYTES: u64 = 4096;

type ReadAt = fn(&dyn File, &mut [u8], u64) -> io::Result<usize>;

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
    pub(super) reads: Reads,
    pub(super) links: OnceLock<Links>,
    pub(super) repairs: AtomicU64,
    pub(super) damage_events: AtomicU64,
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
    /// The file was deleted although readers of compacted versions still refer to it.
    is_revoked: AtomicBool,
    /// The file was emptied to make room for a received snapshot.
    is_given_up: AtomicBool,
    was_counted: AtomicBool,
    /// The length that snapshots refer to. Later values are also in the WAL, or in a self-contained snapshot.
    listed_bytes: AtomicU64,
}

impl OpenFile {
    /// A file of `len` bytes that takes no further values.
    fn closed(shared: &Arc<Shared>, id: u64, file: Option<Arc<dyn File>>, len: u64) -> Self {
        Self {
            id,
            path: path_of(shared, id),
            file,
            shared: Arc::clone(shared),
            tail: RwLock::new(Tail { start: len, bytes: Vec::new() }),
            synced: Mutex::new(len),
            usable_bytes: len,
            is_damaged: AtomicBool::new(false),
            is_revoked: AtomicBool::new(false),
            is_given_up: AtomicBool::new(false),
            was_counted: AtomicBool::new(false),
            listed_bytes: AtomicU64::new(0),
        }
    }

    /// Stands for the values that a received snapshot did not contain.
    pub(super) fn absent(shared: &Arc<Shared>) -> Self {
        Self { listed_bytes: AtomicU64::new(u64::MAX), ..Self::closed(shared, NO_FILE, None, 0) }
    }

    pub(super) fn create(shared: &Arc<Shared>, id: u64) -> Result<Self, IoFailure> {
        let path = path_of(shared, id);
        let file = shared.fs.create(&path).naming("create", &path)?;
        let tail = RwLock::new(Tail { start: 0, bytes: header(VERSION, id) });
        Ok(Self { tail, usable_bytes: u64::MAX, ..Self::closed(shared, id, Some(file), 0) })
    }

    /// Opens a file of which a snapshot needs the first `needed_bytes`. A missing, truncated or unreadable one opens as damaged.
    pub(super) fn open(shared: &Arc<Shared>, id: u64, needed_bytes: u64) -> Result<Self, StoreError> {
        let open = |path: &Path| match shared.fs.open(path, OpenMode::Read) {
            Err(error)
                if error.kind() == io::ErrorKind::NotFound
                    || Errno::from_io_error(&error) == Some(Errno::IO) =>
            {
                Ok(None)
            }
            opened => opened.naming("open", path).map(Some),
        };
        let path = path_of(shared, id);
        let mut file = open(&path)?;
        if file.is_none() {
            file = open(&path.with_extension(DAMAGED))?;
            if file.is_some() && shared.is_writable {
                let reason =
                    "a value failed its checksum or was missing, and the file was renamed to end in .damaged";
                return Err(StoreError::MissingValues { path, reason });
            }
        }
        let len = match file.as_ref().map(|file| check(&**file, &path, id, needed_bytes)) {
            Some(Ok(len)) => Some(len),
            Some(Err(error @ StoreError::Version { .. })) => return Err(error),
            Some(Err(_)) | None => None,
        };
        let this = Self {
            usable_bytes: needed_bytes,
            ..Self::closed(shared, id, file, len.unwrap_or(needed_bytes))
        };
        this.set_damaged(len.is_none());
        Ok(this)
    }

    /// Checks what a restart would open. A deleted file stays readable until then.
    pub(super) fn check_by_name(&self) -> Result<(), StoreError> {
        let written = self.tail.read().unwrap_or_else(PoisonError::into_inner).start;
        let file = self.shared.fs.open(&self.path, OpenMode::Read).naming("open", &self.path)?;
        if written == 0 { Ok(()) } else { check(&Uncached(file), &self.path, self.id, written).map(drop) }
    }

    /// Whether a read has failed since the file's values were last moved out.
    pub(super) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    pub(super) fn set_damaged(&self, is_damaged: bool) {
        self.is_damaged.store(is_damaged, Ordering::Relaxed);
        if is_damaged && self.id != NO_FILE && !self.was_counted.swap(true, Ordering::Relaxed) {
            self.shared.damage_events.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn is_revoked(&self) -> bool {
        self.is_revoked.load(Ordering::SeqCst)
    }

    /// Frees the file's space, which a deletion alone does not while the file is open.
    pub(super) fn revoke(&self) -> Result<(), IoFailure> {
        self.is_revoked.store(true, Ordering::SeqCst);
        let truncated = self.truncate();
        self.delete()?;
        truncated
    }

    /// A file with values that only the WAL also has must stay, because a failed read of those ends the member.
    pub(super) fn can_be_given_up(&self) -> bool {
        !self.is_given_up.load(Ordering::Relaxed)
            && self.listed_bytes.load(Ordering::Relaxed) >= self.len().min(self.usable_bytes)
    }

    /// Frees the file's space. Its values are repaired like damaged ones if they are needed after all, but the disk is not to blame.
    pub(super) fn give_up(&self) -> Result<(), IoFailure> {
        for flag in [&self.was_counted, &self.is_given_up, &self.is_damaged] {
            flag.store(true, Ordering::Relaxed);
        }
        self.truncate()
    }

    fn truncate(&self) -> Result<(), IoFailure> {
        self.shared
            .fs
            .open(&self.path, OpenMode::ReadWrite)
            .and_then(|file| file.set_len(0))
            .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
            .naming("truncate", &self.path)
    }

    /// Whether a failed read shows damage, which is then noted.
    pub(super) fn note_failure(&self, error: &StoreError) -> bool {
        let is_damage = !error.is_timeout() && !self.is_revoked();
        if is_damage {
            self.set_damaged(true);
        }
        is_damage
    }

    /// The next snapshot would release the WAL or the snapshot that has the only intact copy, so the member restarts first.
    pub(super) fn rebuild_if_possible(&self, extent: Extent, cause: &StoreError) {
        if self.note_failure(cause) && !self.is_listed(extent) {
            (self.shared.options.fail)(cause);
        }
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
        let cached = self.shared.options.read_timeout.and_then(|_| self.try_read_unchecked(extent));
        cached.map_or_else(|| self.read_disk(extent, |file, bytes, offset| file.read_at(bytes, offset)), Ok)
    }

    pub(super) fn read_disk(&self, extent: Extent, read_at: ReadAt) -> Result<Vec<u8>, StoreError> {
        if let Some(bytes) = self.read_tail(extent) {
            return Ok(bytes);
        }
        let Some(file) = self.file.clone() else { return Ok(Vec::new()) };
        self.shared.file_reads.fetch_add(1, Ordering::Relaxed);
        let mut bytes = vec![0; extent.len as usize];
        let read = move || {
            fail_point::before_value_read()?;
            let count = read_at(&*file, &mut bytes, extent.offset.into())?;
            bytes.truncate(count);
            Ok(bytes)
        };
        let read = match self.shared.options.read_timeout {
            Some(timeout) => self.shared.reads.run(timeout, read),
            None => read(),
        };
        Ok(read.naming("read", &self.path)?)
    }

    /// As [`OpenFile::read_unchecked`], unless that would block or fail.
    pub(super) fn try_read_unchecked(&self, extent: Extent) -> Option<Vec<u8>> {
        self.read_tail(extent).or_else(|| {
            let mut bytes = vec![0; extent.len as usize];
            self.file
                .as_ref()
                .filter(|_| !fail_point::are_values_cold())?
                .try_read_at(&mut bytes, extent.offset.into())
                .then(|| {
                    self.shared.file_reads.fetch_add(1, Ordering::Relaxed);
                    bytes
                })
        })
    }

    /// Reads a value past the cache.
    pub(super) fn read_checked(&self, extent: Extent) -> Result<Vec<u8>, StoreError> {
        self.checked(self.read_unchecked(extent)?, extent)
    }

    pub(super) fn checked(&self, value: Vec<u8>, extent: Extent) -> Result<Vec<u8>, StoreError> {
        if is_intact(&value, extent) { Ok(value) } else { Err(self.damaged(extent)) }
    }

    pub(super) fn damaged(&self, extent: Extent) -> StoreError {
        let reason = if self.file.is_some() { "a value failed its checksum" } else { "the file is missing" };
        StoreError::DamagedValues { path: self.path.clone(), offset: extent.offset.into(), reason }
    }
}

pub(super) fn is_intact(value: &[u8], extent: Extent) -> bool {
    mutant!(ValueChecksumIgnored)
        || (value.len() == extent.len as usize && crc32c::crc32c(value) == extent.crc)
}
