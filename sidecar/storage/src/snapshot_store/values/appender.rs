//! The open value files of a data directory, and appending to them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use outrigger_core::values::{Place, ValueFile};

use super::super::StoreError;
use super::file::{OpenFile, Shared};
use crate::fs::IoFailure;

/// Offsets have 32 bits, and the last value may start just below this.
pub(super) const MAX_FILE_BYTES: u64 = 1 << 30;

/// A value file as the keyspace and as this crate see it.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// Its count of references says whether the file is in use.
    pub(super) handle: Arc<ValueFile>,
    pub(super) file: Arc<OpenFile>,
}

impl Entry {
    pub(super) fn new(file: OpenFile) -> Self {
        let file = Arc::new(file);
        Self { handle: Arc::new(ValueFile { id: file.id, source: Arc::clone(&file) as _ }), file }
    }
}

/// All open value files.
#[derive(Debug)]
pub(super) struct Table {
    pub(super) shared: Arc<Shared>,
    entries: Mutex<BTreeMap<u64, Entry>>,
    last_id: AtomicU64,
    /// The highest ID of a file that was removed.
    last_removed: AtomicU64,
}

impl Table {
    pub(super) fn new(shared: Shared) -> Self {
        let (last_id, last_removed) = Default::default();
        Self { shared: Arc::new(shared), entries: Mutex::default(), last_id, last_removed }
    }

    pub(super) fn entries(&self) -> MutexGuard<'_, BTreeMap<u64, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives new files IDs above this one.
    pub(super) fn skip_ids(&self, id: u64) {
        self.last_id.fetch_max(id, Ordering::Relaxed);
    }

    pub(super) fn next_id(&self) -> u64 {
        self.last_id.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// The files, without keeping them in use.
    pub(super) fn files(&self) -> Vec<Arc<OpenFile>> {
        self.entries().values().map(|entry| Arc::clone(&entry.file)).collect()
    }

    pub(super) fn add(&self, file: OpenFile) -> Entry {
        self.last_id.fetch_max(file.id, Ordering::Relaxed);
        self.entries().entry(file.id).or_insert(Entry::new(file)).clone()
    }

    /// Removes these files, and returns them for the caller to delete.
    pub(super) fn remove(&self, is_to_go: impl Fn(&Entry) -> bool) -> Vec<Arc<OpenFile>> {
        let mut removed = Vec::new();
        self.entries().retain(|id, entry| {
            let goes = is_to_go(entry);
            if goes {
                self.last_removed.fetch_max(*id, Ordering::Relaxed);
                removed.push(Arc::clone(&entry.file));
            }
            !goes
        });
        removed
    }

    /// The file, opened if need be, or `None` if it was removed.
    ///
    /// A member opens the files of its snapshot before it removes any, and creates all others. Opened again, a removed file would count as damaged.
    pub(super) fn open(&self, id: u64, needed_bytes: u64) -> Result<Option<Entry>, StoreError> {
        let known = self.entries().get(&id).cloned();
        if known.is_some() || id <= self.last_removed.load(Ordering::Relaxed) {
            return Ok(known);
        }
        Ok(Some(self.add(OpenFile::open(&self.shared, id, needed_bytes)?)))
    }

    /// Returns `None` if the disk or the process has no room for it now. Any other error ends the member.
    fn unless_full<T>(&self, result: Result<T, IoFailure>) -> Option<T> {
        use rustix::io::Errno;
        match result {
            Ok(done) => Some(done),
            Err(failure) if failure.is_no_space() => None,
            Err(failure)
                if matches!(Errno::from_io_error(&failure.source), Some(Errno::MFILE | Errno::NFILE)) =>
            {
                None
            }
            Err(failure) => (self.shared.options.fail)(&failure.into()),
        }
    }
}

/// Appends to one file after the other. A file of an earlier process is never continued.
#[derive(Debug, Default)]
pub(super) struct Appender(Mutex<Option<Entry>>);

impl Appender {
    fn current(&self) -> MutexGuard<'_, Option<Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn file_id(&self) -> Option<u64> {
        self.current().as_ref().map(|entry| entry.file.id)
    }

    /// Returns `None` if the disk is full.
    pub(super) fn append(&self, table: &Table, value: &[u8]) -> Option<Place> {
        let file_bytes = table.shared.options.file_bytes.min(MAX_FILE_BYTES);
        let mut current = self.current();
        if let Some(Entry { handle, file }) = &*current {
            if let Some(offset) = table.unless_full(file.append(value, file_bytes))? {
                return Some(Place::new(Arc::clone(handle), offset));
            }
            table.unless_full(file.close())?;
            *current = None;
        }
        let id = table.next_id();
        let entry = current.insert(table.add(table.unless_full(OpenFile::create(&table.shared, id))?));
        let offset = table.unless_full(entry.file.append(value, MAX_FILE_BYTES))??;
        Some(Place::new(Arc::clone(&entry.handle), offset))
    }

    /// Writes all values so that a snapshot can refer to them. Returns false if the disk is full.
    pub(super) fn finish_page(&self, table: &Table) -> bool {
        self.current().as_ref().is_none_or(|entry| {
            entry.file.pad();
            table.unless_full(entry.file.flush()).is_some()
        })
    }

    /// Appends no more to this file, unless the disk is too full for its last values.
    pub(super) fn close(&self, table: &Table, id: u64) {
        self.current()
            .take_if(|entry| entry.file.id == id && table.unless_full(entry.file.close()).is_some());
    }
}
