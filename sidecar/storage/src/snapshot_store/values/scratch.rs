//! Temporary value files for reading the data directory of a stopped member.
//!
//! The values of a snapshot that came from a leader, and those in the WAL, are in no file that a row could refer to. Without this they would
//! all be held in memory.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use outrigger_core::values::{Place, ValueStore};

use super::{ValueLog, ValueOptions};
use crate::fs::FileSystem;

/// The values that stay in memory before the first file is created.
const IN_MEMORY_BYTES: u64 = 16 << 20;
/// Far above the IDs of the member's own files.
const IDS_ABOVE: u64 = 1 << 62;

/// Each file is unlinked at once, so it disappears with its last value, however the process ends.
#[derive(Debug)]
pub(in crate::snapshot_store) struct Scratch {
    log: ValueLog,
    offered_bytes: AtomicU64,
    /// The ID of the newest file.
    unlinked: AtomicU64,
}

impl Scratch {
    pub(in crate::snapshot_store) fn new(fs: Arc<dyn FileSystem>, dir: PathBuf) -> Self {
        let options = ValueOptions { file_bytes: 1 << 30, ..ValueOptions::default() };
        let log = ValueLog::new(fs, dir, Some(options));
        log.table.skip_ids(IDS_ABOVE);
        Self { log, offered_bytes: AtomicU64::new(0), unlinked: AtomicU64::new(0) }
    }

    /// Makes it accept the first values too.
    pub(in crate::snapshot_store) fn without_memory(self) -> Self {
        Self { offered_bytes: AtomicU64::new(IN_MEMORY_BYTES), ..self }
    }
}

impl ValueStore for Scratch {
    fn max_inline_bytes(&self) -> usize {
        self.log.max_inline_bytes()
    }

    fn append(&self, value: &[u8]) -> Option<Place> {
        if self.offered_bytes.fetch_add(value.len() as u64, Ordering::Relaxed) < IN_MEMORY_BYTES {
            return None;
        }
        let place = self.log.append_syncing(value)?;
        if self.unlinked.swap(place.file.id, Ordering::Relaxed) != place.file.id
            && let Some(entry) = self.log.table.entries().get(&place.file.id)
        {
            // If this fails, the member's next start deletes the file, because no snapshot lists it.
            drop(entry.file.delete());
        }
        Some(place)
    }
}
