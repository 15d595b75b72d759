//! What a snapshot that is being received may take from a full disk.

use super::SnapshotStore;
use crate::fs::IoFailure;

/// How much of the reserve is given up at a time while the disk is full.
const RESERVE_PART_BYTES: u64 = 16 << 20;

/// Frees space for a snapshot on a full disk. The member may need it to go on at all.
#[derive(Clone, Copy)]
pub(super) struct Room<'a> {
    pub(super) store: &'a SnapshotStore,
    pub(super) may_give_up_values: bool,
}

impl Room<'_> {
    /// Repeats a write that finds the disk full, while the reserve or the old state has space to give. The install frees the next reserve.
    pub(super) fn retry<T>(self, mut write: impl FnMut() -> Result<T, IoFailure>) -> Result<T, IoFailure> {
        loop {
            match write() {
                Err(failure) if failure.is_no_space() && self.free()? => {}
                written => return written,
            }
        }
    }

    fn free(self) -> Result<bool, IoFailure> {
        Ok(self.store.give_back(RESERVE_PART_BYTES)?
            || (self.may_give_up_values && self.store.values.give_up_a_file()?))
    }
}
