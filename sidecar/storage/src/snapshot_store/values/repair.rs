//! Replaces a value that cannot be read by another member's copy (ADR 14).

use std::fmt::Debug;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use outrigger_core::mvcc::StoredValue;
use outrigger_core::types::MemberId;
use outrigger_core::values::{NoCopy, ValueId, ValueRef};

use super::super::StoreError;
use super::ValueLog;

/// The other members of the cluster.
pub trait Peers: Send + Sync + Debug {
    /// Fetches a value whose read failed with `cause`, and verifies it. Blocks.
    ///
    /// # Errors
    /// When no member returned bytes that match `id`.
    fn fetch(&self, id: &ValueId, cause: &StoreError) -> Result<Bytes, NoCopy>;

    /// Whether one member has an intact copy, or `None` if it cannot tell. Blocks.
    fn has_copy(&self, member: MemberId, id: &ValueId) -> Option<bool>;
}

/// Weak, because both refer to the files that refer to this.
#[derive(Debug)]
pub(super) struct Links {
    pub(super) peers: Weak<dyn Peers>,
    pub(super) log: Weak<ValueLog>,
}

impl ValueLog {
    pub(in crate::snapshot_store) fn repair_from(self: &Arc<Self>, peers: Weak<dyn Peers>) {
        self.table.shared.links.get_or_init(|| Links { peers, log: Arc::downgrade(self) });
    }

    pub(in crate::snapshot_store) fn peers(&self) -> Option<Arc<dyn Peers>> {
        self.table.shared.links.get()?.peers.upgrade()
    }

    /// Points the row to a new copy in another file. Returns false if the disk is full or hangs.
    pub fn repair(&self, file: u64, value: ValueRef<'_>, bytes: &[u8]) -> bool {
        if self.are_reads_hung() {
            return false;
        }
        self.close(file);
        let Some(place) = self.moved_values.append(&self.table, bytes) else { return false };
        value.owner.move_to(place);
        self.table.shared.repairs.fetch_add(1, Ordering::Relaxed);
        true
    }

    /// Ends the member if this value is damaged, and a restart would rebuild it from the WAL or the snapshot.
    pub fn rebuild_if_possible(&self, value: StoredValue<'_>) {
        let entry = self.table.entries().get(&value.file).cloned();
        if let Some(entry) = entry
            && let Err(cause) = entry.file.read_checked(value.extent)
        {
            entry.file.rebuild_if_possible(value.extent, &cause);
        }
    }

    /// Notes whether the state that was just restored has rows without values.
    pub fn restored(&self) {
        self.restores.fetch_add(1, Ordering::Relaxed);
        self.absent.file.set_damaged(self.has_absent_values());
    }

    /// Whether any view may have rows without values. Does not access the disk.
    #[must_use]
    pub fn has_absent_values(&self) -> bool {
        Arc::strong_count(&self.absent.handle) > 1
    }

    /// Whether a read has exceeded its timeout, and has not ended yet.
    #[must_use]
    pub fn are_reads_hung(&self) -> bool {
        self.table.shared.reads.are_hung()
    }
}
