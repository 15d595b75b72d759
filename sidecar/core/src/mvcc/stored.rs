//! The stored values of a view, for the code that syncs, verifies, repairs and rewrites value files.

use bytes::Bytes;

use super::state::row::{Mark, Row};
use super::state::view::View;
use crate::values::{Extent, NoCopy, Owner, ValueId, ValueRef};

/// The rows that stood at the compacted revision and were written before it; there is one for each key, so their order does not
/// matter.
pub(super) fn rows_before(view: &View) -> impl Iterator<Item = &Row> + Send + '_ {
    let ended = view.superseded().filter(|old| old.end.revision > view.compacted);
    let living = view.current.iter().map(|current| &current.row);
    ended.map(|old| &old.row).chain(living).filter(|row| row.mark().revision < view.compacted)
}

pub(super) fn rows_since(view: &View) -> impl Iterator<Item = &Row> + Send + '_ {
    view.log_from(Mark::start_of(view.compacted))
}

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

    /// Whether its file has known damage.
    #[must_use]
    pub fn is_suspect(self) -> bool {
        self.row.is_suspect()
    }

    /// Reads this member's copy past the cache. May block.
    ///
    /// # Errors
    /// As [`crate::values::ValueSource::read_local`].
    pub fn read_local(self) -> Result<Bytes, NoCopy> {
        local_copy(self.row)
    }

    /// Checks that this member or another can supply the value. May block.
    ///
    /// # Errors
    /// As [`crate::values::ValueSource::read`].
    pub fn check(self) -> Result<(), NoCopy> {
        self.row.value_once().map(drop).map_err(|error| error.cause)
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

    /// The stored value with this ID, if it is the current one of its key.
    #[must_use]
    pub fn live_value(&self, id: &ValueId) -> Option<StoredValue<'_>> {
        self.row(&id.key).filter(|row| row.mark().revision == id.revision).and_then(StoredValue::of)
    }

    /// This member's copy of a value, from the disk or else the cache. A copy may outlive its compaction for a moment. May block.
    ///
    /// # Errors
    /// [`NoCopy::NotNow`] also if the view is older than the value.
    pub fn copy_of(&self, id: &ValueId) -> Result<Bytes, NoCopy> {
        if id.revision > self.revision {
            return Err(NoCopy::NotNow);
        }
        // A value that its own revision replaced is only in the log.
        let logged =
            self.log_from(Mark::start_of(id.revision)).take_while(|row| row.mark().revision == id.revision);
        let mut rows = self.row_at(&id.key, id.revision).into_iter().chain(logged);
        let row = rows.find(|row| row.key() == id.key && row.id() == *id).ok_or(NoCopy::Compacted)?;
        let is_compacted = || {
            id.revision < self.compacted
                && self.row_at(&id.key, self.compacted).is_none_or(|row| row.id() != *id)
        };
        // The cache may hold the last intact copy.
        let cached =
            || row.try_value().filter(|value| id.matches(value)).map(|value| Bytes::copy_from_slice(&value));
        local_copy(row)
            .or_else(|cause| cached().ok_or(cause))
            .map_err(|cause| if is_compacted() { NoCopy::Compacted } else { cause })
    }
}

fn local_copy(row: &Row) -> Result<Bytes, NoCopy> {
    match row.file() {
        Some((file, stored)) => file.source.read_local(stored.extent),
        None => Ok(Bytes::copy_from_slice(row.inline_value().unwrap_or_default())),
    }
}
