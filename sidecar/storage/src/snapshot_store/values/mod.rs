//! Value files: the keyspace's values on disk, shared by consecutive snapshots.
//!
//! Values are appended without a sync, because the WAL has them. They are synced before a snapshot refers to them. At start, the files that the
//! marked snapshot does not list are deleted, and replaying the WAL appends their values again.
//!
//! A file is deleted once nothing refers to it: no row of any view, no snapshot on disk, and no transfer.

mod appender;
mod cache;
mod file;
mod options;
mod pins;
mod prepare;
mod reads;
mod received;
mod repair;
mod scan;
mod scratch;
mod source;
#[cfg(test)]
mod tests;
mod victims;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use outrigger_core::values::{Extent, NO_FILE, Place, ValueFile, ValueFiles, ValueStore};
use outrigger_mutants::mutant;

use super::{SnapshotId, StoreError};
use crate::fs::FileSystem;
use appender::{Appender, Entry, Table};
use cache::ValueCache;
pub(super) use file::parse_id;
use file::{OpenFile, Shared};
pub use options::{MAX_INLINE_BYTES, ValueOptions};
use pins::Pins;
use reads::Reads;
pub(super) use received::ReceivedFiles;
pub use repair::Peers;
pub use scan::ValueScan;
pub(super) use scratch::Scratch;

/// How much is written before a sync is due. A WAL sync waits for what is queued on the same disk.
const SYNC_EVERY_BYTES: u64 = 8 << 20;

/// The value files that a snapshot refers to: the length that it needs of each, by ID.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ValueList(pub(super) BTreeMap<u64, u64>);

impl ValueList {
    /// Whether the snapshot may refer to this value.
    #[must_use]
    pub fn covers(&self, file: u64, extent: Extent) -> bool {
        file == NO_FILE || self.0.get(&file).is_some_and(|len| extent.end() <= *len)
    }
}

/// Figures for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ValueStats {
    /// The number of value files.
    pub files: usize,
    /// Their size.
    pub file_bytes: u64,
    /// The memory of the cache.
    pub cache_bytes: u64,
    /// Values that were read from a file, through the page cache or not.
    pub file_reads: u64,
    /// Values that could not be read, and were replaced by an intact copy.
    pub repairs: u64,
    /// The files with damage whose values the next snapshot moves out.
    pub damaged_files: usize,
    /// How many of this disk's files were found damaged.
    pub damage_events: u64,
}

/// The value files of one data directory. All methods may block.
#[derive(Debug)]
pub struct ValueLog {
    table: Table,
    new_values: Appender,
    /// Values that have outlived their neighbors are kept together, because they tend to live on.
    moved_values: Appender,
    /// The files of each snapshot that may be on the disk.
    pinned: Mutex<BTreeMap<SnapshotId, ValueFiles>>,
    pins: Mutex<Pins>,
    /// The file of the rows whose values a received snapshot did not contain.
    absent: Entry,
    /// Keeps the files of the snapshot that is being written until it pins them: a repair may move their last value meanwhile.
    prepared: Mutex<Option<(ValueList, Vec<Arc<ValueFile>>)>>,
    /// Has a further reference for each stream that may give up files.
    replacements: Arc<()>,
    restores: AtomicU64,
}

impl ValueStore for ValueLog {
    fn max_inline_bytes(&self) -> usize {
        self.options().max_inline_bytes
    }

    fn append(&self, value: &[u8]) -> Option<Place> {
        self.new_values.append(&self.table, value)
    }
}

impl ValueLog {
    /// Without options, the directory is only read.
    pub(super) fn new(fs: Arc<dyn FileSystem>, dir: PathBuf, options: Option<ValueOptions>) -> Self {
        let (is_writable, options) = (options.is_some(), options.unwrap_or_default());
        let table = Table::new(Shared {
            fs,
            dir,
            options,
            is_writable,
            cache: ValueCache::new(options.cache_bytes),
            unsynced_bytes: AtomicU64::new(0),
            file_reads: AtomicU64::new(0),
            reads: Reads::default(),
            links: OnceLock::new(),
            repairs: AtomicU64::new(0),
            damage_events: AtomicU64::new(0),
        });
        Self {
            absent: Entry::new(OpenFile::absent(&table.shared)),
            table,
            new_values: Appender::default(),
            moved_values: Appender::default(),
            pinned: Mutex::default(),
            pins: Mutex::default(),
            prepared: Mutex::default(),
            replacements: Arc::default(),
            restores: AtomicU64::new(0),
        }
    }

    /// The settings.
    #[must_use]
    pub fn options(&self) -> &ValueOptions {
        &self.table.shared.options
    }

    /// Appends no more to this file.
    fn close(&self, file: u64) {
        self.new_values.close(&self.table, file);
        self.moved_values.close(&self.table, file);
    }

    fn pinned(&self) -> MutexGuard<'_, BTreeMap<SnapshotId, ValueFiles>> {
        self.pinned.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens the listed files, and keeps them until the snapshot is purged.
    ///
    /// A snapshot that is written again keeps the files of both versions, because a crash may leave either.
    pub(super) fn pin(&self, snapshot: SnapshotId, list: &ValueList) -> Result<ValueFiles, StoreError> {
        let mut files = ValueFiles::new();
        for (id, len) in &list.0 {
            let purged = || StoreError::NotFound { path: self.table.shared.dir.join(snapshot.file_name()) };
            let entry = self.table.open(*id, *len)?.ok_or_else(purged)?;
            entry.file.set_listed(*len);
            files.insert(*id, entry.handle);
        }
        if !files.is_empty() && !mutant!(ValueFilesNotPinned) {
            self.pinned().entry(snapshot).or_default().extend(files.clone());
        }
        self.prepared
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take_if(|(prepared, _)| prepared == list);
        files.insert(NO_FILE, Arc::clone(&self.absent.handle));
        Ok(files)
    }

    /// The files of a self-contained snapshot, whose rows may lack values.
    pub(super) fn only_absent(&self) -> ValueFiles {
        ValueFiles::from_iter([(NO_FILE, Arc::clone(&self.absent.handle))])
    }

    /// Releases the files that only an earlier version of this snapshot listed. The new version must be durable.
    pub(super) fn unpin_replaced(&self, snapshot: SnapshotId, list: &ValueList) {
        if let Some(files) = self.pinned().get_mut(&snapshot) {
            files.retain(|id, _| list.0.contains_key(id));
        }
    }

    /// Releases the files of the snapshots before this one, whose mark is durable.
    pub(super) fn unpin_before(&self, newest: SnapshotId) {
        self.pinned().retain(|id, _| *id >= newest);
    }

    /// Deletes the files that nothing refers to, and returns their number.
    ///
    /// # Errors
    /// When the disk fails. The next start deletes what is left.
    pub fn reclaim(&self) -> Result<usize, StoreError> {
        let unused = self.table.remove(|entry| Arc::strong_count(&entry.handle) == 1);
        let failures: Vec<_> = unused.iter().filter_map(|file| file.delete().err()).collect();
        failures.into_iter().try_for_each(Err)?;
        Ok(unused.len())
    }

    /// The size of the files that no snapshot lists. The WAL or a self-contained snapshot has their values too.
    #[must_use]
    pub fn unlisted_bytes(&self) -> u64 {
        let (files, pinned) = (self.table.files(), self.pinned());
        let is_listed = |id| pinned.values().any(|listed| listed.contains_key(&id));
        files.iter().filter(|file| !is_listed(file.id)).map(|file| file.len()).sum()
    }

    /// Whether so much was written that [`ValueLog::sync`] should run now. Does not block.
    #[must_use]
    pub fn is_sync_due(&self) -> bool {
        self.table.shared.unsynced_bytes.load(Ordering::Relaxed) >= SYNC_EVERY_BYTES
    }

    /// Syncs what was written, so that the next snapshot has little left to sync.
    pub fn sync(&self) {
        self.table.shared.unsynced_bytes.store(0, Ordering::Relaxed);
        for file in self.table.files() {
            file.sync();
        }
    }

    /// As [`ValueStore::append`], where no other thread syncs. Dirty pages count toward a container's memory limit.
    pub fn append_syncing(&self, value: &[u8]) -> Option<Place> {
        if self.is_sync_due() {
            self.sync();
        }
        self.append(value)
    }

    /// Figures for metrics. Does not access the disk.
    #[must_use]
    pub fn stats(&self) -> ValueStats {
        let (entries, shared) = (self.table.entries(), &self.table.shared);
        ValueStats {
            files: entries.len(),
            file_bytes: entries.values().map(|entry| entry.file.len()).sum(),
            cache_bytes: shared.cache.bytes(),
            file_reads: shared.file_reads.load(Ordering::Relaxed),
            repairs: shared.repairs.load(Ordering::Relaxed),
            damage_events: shared.damage_events.load(Ordering::Relaxed),
            damaged_files: entries.values().filter(|entry| entry.file.is_damaged()).count()
                + usize::from(self.absent.file.is_damaged() && self.has_absent_values()),
        }
    }
}
