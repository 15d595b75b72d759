//! The stored values of a view, for the code that syncs, verifies and rewrites value files.

use super::snapshot::{rows_before, rows_since};
use super::state::row::Row;
use super::state::view::View;
use crate::values::{Extent, Place};

/// A value that is stored in a file.
#[derive(Clone, Copy, Debug)]
pub struct StoredValue<'a> {
    row: &'a Row,
    /// The ID of its file.
    pub file: u64,
    /// Its bytes in that file.
    pub extent: Extent,
}

impl StoredValue<'_> {
    /// Points every view to a copy of the value.
    pub fn move_to(self, place: Place) {
        self.row.move_to(place);
    }
}

impl View {
    /// The stored values that a snapshot of this view needs.
    pub fn stored_values(&self) -> impl Iterator<Item = StoredValue<'_>> + Send {
        rows_before(self).chain(rows_since(self)).filter_map(|row| {
            let (file, extent) = row.location()?;
            Some(StoredValue { row, file, extent })
        })
    }
}
