//! One write of a key, with the pair that it replaced.

use std::sync::OnceLock;

use super::pair::{Fields, Pair};
use crate::mvcc::response::KeyValue;
use crate::mvcc::state::row::Row;
use crate::mvcc::state::view::View;
use crate::mvcc::stored::StoredValue;
use crate::types::Revision;
use crate::values::Unreadable;

/// The memory of an event besides its rows.
const EVENT_BYTES: usize = 96;
/// Up to this size, those who share an event share its encoding, too; a larger one is encoded from its rows each time.
const SMALL_BYTES: usize = 8 << 10;

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// It was written.
    Put,
    /// It was deleted.
    Delete,
}

/// A write of a key. Its rows are shared with the key space, so cloning is cheap.
///
/// A write is an event even where the same revision undoes it, as in etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    row: Row,
    before: Option<Row>,
    encoded: Encoded,
}

/// A part of an event that is encoded on its own, so that a value is read only for a watcher that wants it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventPart {
    /// The kind, and the pair after the event.
    Write,
    /// The pair before it.
    Previous,
}

/// The parts as the first of their readers has encoded them; no part of what the event is.
#[derive(Clone, Debug, Default)]
struct Encoded {
    write: OnceLock<Box<[u8]>>,
    previous: OnceLock<Box<[u8]>>,
}

impl Encoded {
    const fn of(&self, part: EventPart) -> &OnceLock<Box<[u8]>> {
        match part {
            EventPart::Write => &self.write,
            EventPart::Previous => &self.previous,
        }
    }
}

impl PartialEq for Encoded {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl Eq for Encoded {}

impl Event {
    /// The event of a row that the view holds.
    ///
    /// The pair before is missing if the revision before the event is compacted.
    pub(crate) fn of(view: &View, row: &Row) -> Self {
        let revision = row.mark().revision;
        let is_creation = row.meta().create_revision == revision;
        let is_readable = revision > view.compacted_revision().0;
        let before =
            if is_creation || !is_readable { None } else { view.row_at(row.key(), revision - 1).cloned() };
        Self { row: row.clone(), before, encoded: Encoded::default() }
    }

    /// The event's kind.
    #[must_use]
    pub fn kind(&self) -> EventKind {
        if self.row.is_tombstone() { EventKind::Delete } else { EventKind::Put }
    }

    /// The revision of the write.
    #[must_use]
    pub fn revision(&self) -> Revision {
        Revision(self.row.mark().revision)
    }

    /// The key that was written.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        self.row.key()
    }

    /// The pair after the event; for a deletion, only the key and the event's revision as the mod revision. May block.
    ///
    /// # Errors
    /// When a value is damaged, and no member supplies it.
    pub fn kv(&self) -> Result<KeyValue, Unreadable> {
        Pair::of(&self.row, Fields::All).to_key_value()
    }

    /// As [`Event::kv`], unless the value would have to be read from the disk.
    #[must_use]
    pub fn try_kv(&self) -> Option<KeyValue> {
        let pair = Pair::of(&self.row, Fields::All);
        pair.try_load().then(|| pair.to_key_value())?.ok()
    }

    /// The pair as it stood after the revision before; none for a creation. May block.
    ///
    /// # Errors
    /// When a value is damaged, and no member supplies it.
    pub fn prev_kv(&self) -> Result<Option<KeyValue>, Unreadable> {
        self.before.as_ref().map(|row| Pair::of(row, Fields::All).to_key_value()).transpose()
    }

    /// [`Event::kv`] and [`Event::prev_kv`], to be encoded.
    #[must_use]
    pub fn pairs(&self) -> (Pair<'_>, Option<Pair<'_>>) {
        let pair = |row| Pair::of(row, Fields::All);
        (pair(&self.row), self.before.as_ref().map(pair))
    }

    /// Whether a file has the value of the write, or of the pair before it.
    pub(crate) fn has_stored_value(&self) -> bool {
        self.row.is_stored() || self.before.as_ref().is_some_and(Row::is_stored)
    }

    /// The stored values of the write and of the pair before it.
    pub fn stored_values(&self) -> impl Iterator<Item = StoredValue<'_>> {
        std::iter::once(&self.row).chain(&self.before).filter_map(StoredValue::of)
    }

    /// The encoding that a reader of this event has shared, if one has.
    #[must_use]
    pub fn encoding(&self, part: EventPart) -> Option<&[u8]> {
        self.encoded.of(part).get().map(|bytes| &**bytes)
    }

    /// Keeps an encoding for the other readers. Only for a [small](Event::is_small) event.
    pub fn share_encoding(&self, part: EventPart, bytes: Box<[u8]>) -> &[u8] {
        self.encoded.of(part).get_or_init(|| bytes)
    }

    /// Whether the event is encoded as a whole.
    #[must_use]
    pub fn is_small(&self) -> bool {
        self.rows_bytes() <= SMALL_BYTES
    }

    /// The memory that the event holds, in bytes, with its encoding. Stored values count too, so that queues stay short in time as well.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let rows = self.rows_bytes();
        EVENT_BYTES + if self.is_small() { 2 * rows } else { rows }
    }

    fn rows_bytes(&self) -> usize {
        self.row.len() + self.before.as_ref().map_or(0, Row::len)
    }
}

/// The events on the range's keys from `start` (itself included) up to the view's revision, in order.
#[cfg(test)]
pub(crate) fn events_since<'a>(
    view: &'a View,
    start: Revision,
    range: &'a crate::mvcc::KeyRange,
) -> impl Iterator<Item = Event> + 'a {
    let span = crate::mvcc::Span::of(range);
    let rows = view.log_from(crate::mvcc::Mark::start_of(start.0));
    rows.filter(move |row| span.contains(row.key())).map(|row| Event::of(view, row))
}
