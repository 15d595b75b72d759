//! Bounds the disk space that readers keep after a compaction.
//!
//! A slow watcher, range, backup or transfer refers to rows that the keyspace has dropped. Beyond the limit their files are deleted anyway. Such a
//! reader then gets its value from the current state or from another member, or fails because the version was compacted.

use std::collections::BTreeSet;
use std::sync::{MutexGuard, PoisonError};

use outrigger_core::mvcc::StoredValue;
use outrigger_core::values::ValueFiles;

use super::super::StoreError;
use super::ValueLog;

/// Which files the keyspace no longer needs.
#[derive(Debug, Default)]
pub(super) struct Pins {
    /// The files that were closed when the view of the last snapshot was taken.
    sealed: BTreeSet<u64>,
    /// The closed files of which that snapshot needed no value.
    emptied: BTreeSet<u64>,
    /// The files that are both. Any other may have values that are newer than the snapshot.
    dead: BTreeSet<u64>,
}

impl Pins {
    pub(super) fn note_emptied(&mut self, emptied: BTreeSet<u64>) {
        self.dead = &emptied & &self.sealed;
        self.emptied = emptied;
    }
}

impl ValueLog {
    pub(super) fn pins(&self) -> MutexGuard<'_, Pins> {
        self.pins.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Must be called by the applier when it takes the view of a snapshot.
    pub fn seal(&self) {
        let mut closed: BTreeSet<u64> = self.table.entries().keys().copied().collect();
        for id in [self.new_values.file_id(), self.moved_values.file_id()].into_iter().flatten() {
            closed.remove(&id);
        }
        self.pins().sealed = closed;
    }

    /// Notes that the next state needs these files. A snapshot of the old state found no value of its own in them.
    pub fn keep_for_restore(&self, files: &ValueFiles) {
        self.pins().emptied.retain(|id| !files.contains_key(id));
    }

    /// The files that a snapshot has emptied, and that none on the disk lists.
    #[must_use]
    pub fn kept_by_readers(&self) -> BTreeSet<u64> {
        let mut files = self.pins().emptied.clone();
        files.retain(|id| self.table.entries().contains_key(id));
        let pinned = self.pinned();
        files.retain(|id| !pinned.values().any(|listed| listed.contains_key(id)));
        files
    }

    /// The size of all files but those that only readers keep.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        let kept = self.kept_by_readers();
        self.table.files().iter().filter(|file| !kept.contains(&file.id)).map(|file| file.len()).sum()
    }

    /// Moves a reader's value to another file, unless it is damaged or the disk is full.
    pub fn move_value(&self, value: StoredValue<'_>) {
        if let Some(place) =
            value.read_local().ok().and_then(|bytes| self.moved_values.append(&self.table, &bytes))
        {
            value.reference().owner.move_to(place);
        }
    }

    /// Deletes the oldest files that only readers keep, until the others fit into the limit. Returns their number.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn revoke_beyond(&self, limit_bytes: u64) -> Result<usize, StoreError> {
        let kept = self.kept_by_readers();
        let dead = &kept & &self.pins().dead;
        let (mut bytes, mut count) = (0, 0);
        for file in self.table.files().iter().rev().filter(|file| dead.contains(&file.id)) {
            bytes += file.len();
            if bytes > limit_bytes {
                self.table.remove(|entry| entry.file.id == file.id);
                file.revoke()?;
                count += 1;
            }
        }
        Ok(count)
    }
}
