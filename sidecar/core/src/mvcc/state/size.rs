//! The size of a view's rows.

use super::row::Row;

/// What a row counts against the quota besides its bytes.
const ROW_OVERHEAD_BYTES: u64 = 80;
/// The memory of a row besides its bytes: the allocation's header and rounding, and its entries in the trees.
const ROW_MEMORY_BYTES: u64 = 64;
/// What a row takes in addition once it is in a key's history.
const PAST_ROW_MEMORY_BYTES: u64 = 24;
/// The memory of a key's history without its rows.
const HISTORY_MEMORY_BYTES: u64 = 120;

pub(in crate::mvcc) fn cost_bytes(row: &Row) -> u64 {
    row.len() as u64 + ROW_OVERHEAD_BYTES
}

#[derive(Clone, Copy, Debug, Default)]
pub(in crate::mvcc) struct Size {
    rows: u64,
    /// The sum of [`cost_bytes`].
    pub(in crate::mvcc) bytes: u64,
    /// The part of it that is in value files.
    pub(in crate::mvcc) stored_bytes: u64,
}

impl Size {
    pub(in crate::mvcc) fn add(&mut self, row: &Row) {
        self.rows += 1;
        self.bytes += cost_bytes(row);
        self.stored_bytes += row.stored_len() as u64;
    }

    pub(in crate::mvcc) fn remove(&mut self, row: &Row) {
        self.rows = self.rows.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(cost_bytes(row));
        self.stored_bytes = self.stored_bytes.saturating_sub(row.stored_len() as u64);
    }

    /// The estimated memory of the rows, of which `living` are current, and the others belong to `histories` keys.
    pub(in crate::mvcc) const fn memory_bytes(&self, living: usize, histories: usize) -> u64 {
        let row_bytes = (self.bytes - self.stored_bytes).saturating_sub(self.rows * ROW_OVERHEAD_BYTES);
        row_bytes
            + self.rows * ROW_MEMORY_BYTES
            + self.rows.saturating_sub(living as u64) * PAST_ROW_MEMORY_BYTES
            + histories as u64 * HISTORY_MEMORY_BYTES
    }
}
