//! Decides which values go to a file, and moves those that are in memory although they belong in one.
//!
//! Such values were written while the disk was full. They are moved in short steps, like the sweep after a compaction.

use std::sync::Arc;

use crate::mvcc::state::row::Row;
use crate::mvcc::state::scan::Scan;
use crate::mvcc::state::view::View;
use crate::values::{Place, ValueStore};

/// The bytes of a value that count as one more row of a step's budget.
const BYTES_PER_ROW: usize = 1 << 10;

/// See the module.
#[derive(Debug, Default)]
pub(in crate::mvcc) struct Spill {
    store: Option<Arc<dyn ValueStore>>,
    /// The last append failed.
    is_disk_full: bool,
    next: Option<Scan>,
}

impl Spill {
    /// For an empty keyspace.
    pub(in crate::mvcc) fn new(store: Option<Arc<dyn ValueStore>>) -> Self {
        Self { store, is_disk_full: false, next: None }
    }

    /// Stores the value, unless it stays in memory.
    pub(in crate::mvcc) fn place(&mut self, value: &[u8]) -> Option<Place> {
        let store = self.store.as_ref()?;
        if value.len() <= store.max_inline_bytes() {
            return None;
        }
        let place = store.append(value);
        if self.is_disk_full && place.is_some() {
            self.next = Some(Scan::default());
        }
        self.is_disk_full = place.is_none();
        place
    }

    /// The same version with its value in a file, unless it is there already or stays in memory.
    pub(in crate::mvcc) fn stored(&mut self, row: &Row) -> Option<Row> {
        let value = row.inline_value()?;
        let place = self.place(value)?;
        Some(Row::put(row.mark(), row.key(), row.meta(), value, Some(place)))
    }

    /// Whether [`Spill::step`] has more to do.
    pub(in crate::mvcc) const fn has_work(&self) -> bool {
        self.next.is_some() && !self.is_disk_full
    }

    /// Looks at about `budget` rows.
    pub(in crate::mvcc) fn step(&mut self, view: &mut View, mut budget: usize) {
        while budget > 0 && self.has_work() {
            let row = self.next.as_mut().and_then(|scan| scan.step(view)).cloned();
            self.next.take_if(|scan| scan.is_over());
            budget -= 1;
            if let Some(stored) = row.and_then(|row| self.stored(&row)) {
                budget = budget.saturating_sub(stored.len() / BYTES_PER_ROW);
                view.substitute(stored);
            }
        }
    }
}
