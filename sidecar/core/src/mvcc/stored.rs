//! The stored values of a view, for the code that syncs, verifies, repairs and rewrites value files.

use std::sync::Arc;

use bytes::Bytes;

use super::snapshot::{rows_before, rows_since};
use super::state::row::{Mark, Row};
use super::state::view::View;
use crate::values::{Copies, Extent, Owner, ValueId, ValueRef};

/// A value that is stored in a file.
#[derive(Clone, Copy, Debug)]
pub struct StoredValue<'a> {
    row: &'a Row,
    /// The ID of its file.
    pub file: u64,
    /// Its bytes in that file.
    pub extent: Extent,
}

impl<'a> StoredValue<'a> {
    pub(super) fn of(row: &'a Row) -> Option<Self> {
        let (file, extent) = row.location()?;
        Some(Self { row, file, extent })
    }

    /// What another member needs to find its copy.
    #[must_use]
    pub fn id(self) -> ValueId {
        self.row.id()
    }

    /// What reads and moves it.
    #[must_use]
    pub const fn reference(self) -> ValueRef<'a> {
        ValueRef { extent: self.extent, owner: self.row }
    }
}

impl View {
    /// The stored values that a snapshot of this view needs.
    pub fn stored_values(&self) -> impl Iterator<Item = StoredValue<'_>> + Send {
        rows_before(self).chain(rows_since(self)).filter_map(StoredValue::of)
    }
}

impl Copies for View {
    fn last_revision(&self) -> i64 {
        self.revision
    }

    fn copy_of(&self, id: &ValueId) -> Option<Bytes> {
        // A value that its own revision replaced is only in the log.
        let logged =
            self.log_from(Mark::start_of(id.revision)).take_while(|row| row.mark().revision == id.revision);
        let rows = self.row_at(&id.key, id.revision.min(self.revision)).into_iter().chain(logged);
        rows.filter(|row| row.mark().revision == id.revision && row.key() == id.key).find_map(|row| {
            let value = match row.file() {
                Some((file, stored)) => file.source.read_if_intact(stored.extent)?,
                None => Bytes::copy_from_slice(&row.value()),
            };
            id.matches(&value).then_some(value)
        })
    }

    fn has_compacted(&self, id: &ValueId) -> bool {
        id.revision < self.compacted && self.row_at(&id.key, self.compacted).is_none_or(|row| row.id() != *id)
    }

    fn share(&self) -> Arc<dyn Copies> {
        Arc::new(self.clone())
    }
}
