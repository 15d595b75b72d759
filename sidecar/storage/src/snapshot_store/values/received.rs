//! The value files of a snapshot that is being received, and the room for them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::super::{SnapshotId, StoreError};
use super::appender::MAX_FILE_BYTES;
use super::file::OpenFile;
use super::{ValueList, ValueLog};
use crate::fs::IoFailure;

/// They join the other files only with their snapshot. Until then no row refers to them, so they would be deleted as unused.
#[derive(Debug, Default)]
pub(in crate::snapshot_store) struct ReceivedFiles(Vec<OpenFile>);

impl ReceivedFiles {
    /// Returns the value's file and offset. After an error, the call can be repeated.
    pub(in crate::snapshot_store) fn append(
        &mut self,
        log: &ValueLog,
        value: &[u8],
    ) -> Result<(u64, u32), IoFailure> {
        let mut file_bytes = log.options().file_bytes.min(MAX_FILE_BYTES);
        loop {
            if let Some(file) = self.0.last() {
                if let Some(offset) = file.append(value, file_bytes)? {
                    return Ok((file.id, offset));
                }
                file.close()?;
            }
            self.0.push(OpenFile::create(&log.table.shared, log.table.next_id())?);
            file_bytes = MAX_FILE_BYTES;
        }
    }

    /// The most files that the values of a transfer of this length can take.
    pub(in crate::snapshot_store) fn most(log: &ValueLog, transfer_bytes: u64) -> u64 {
        transfer_bytes / (log.options().file_bytes.min(MAX_FILE_BYTES) / 2).max(1) + 2
    }

    pub(in crate::snapshot_store) fn sync(&self) {
        for file in &self.0 {
            file.sync();
        }
    }

    /// Makes all values durable, and lists at least one file. After an error, the call can be repeated.
    pub(in crate::snapshot_store) fn close(&mut self, log: &ValueLog) -> Result<ValueList, IoFailure> {
        if self.0.is_empty() {
            self.append(log, &[])?;
        }
        self.0.last().map_or(Ok(()), OpenFile::close)?;
        Ok(ValueList(self.0.iter().map(|file| (file.id, file.sync())).collect()))
    }

    /// Keeps the closed files until their snapshot is purged.
    pub(in crate::snapshot_store) fn pin(
        &mut self,
        log: &ValueLog,
        id: SnapshotId,
        list: &ValueList,
    ) -> Result<(), StoreError> {
        let _in_use: Vec<_> = self.0.drain(..).map(|file| log.table.add(file)).collect();
        log.pin(id, list).map(drop)
    }

    pub(in crate::snapshot_store) fn delete(self) -> Result<(), IoFailure> {
        self.0.iter().try_for_each(OpenFile::delete)
    }
}

impl ValueLog {
    /// Whether a snapshot of this length is received straight into value files. A smaller one is worth keeping across a restart.
    pub(in crate::snapshot_store) fn unpacks(&self, transfer_bytes: u64) -> bool {
        transfer_bytes > self.options().quota_bytes / 32
    }

    /// Empties the oldest file that a snapshot lists in full, and returns whether there was one. Its values then count as damaged.
    pub(in crate::snapshot_store) fn give_up_a_file(&self) -> Result<bool, IoFailure> {
        let open = [self.new_values.file_id(), self.moved_values.file_id()];
        let files = self.table.files();
        let oldest = files.iter().find(|file| !open.contains(&Some(file.id)) && file.can_be_given_up());
        oldest.map_or(Ok(false), |file| file.give_up().map(|()| true))
    }

    /// While the result lives, [`Self::is_being_replaced`] holds.
    pub(in crate::snapshot_store) fn replacement(&self) -> Arc<()> {
        Arc::clone(&self.replacements)
    }

    /// Whether a snapshot is arriving that may need the room of these files. A repair would only take that room again.
    #[must_use]
    pub fn is_being_replaced(&self) -> bool {
        Arc::strong_count(&self.replacements) > 1
    }

    /// How many states were restored from a snapshot. When it changes, earlier views are obsolete.
    #[must_use]
    pub fn restores(&self) -> u64 {
        self.restores.load(Ordering::Relaxed)
    }
}
