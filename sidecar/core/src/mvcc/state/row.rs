//! One version of one key, packed into a single shared allocation.
//!
//! Key, metadata and value are not allocated separately, because their headers would add a quarter.
//! Rows are made by copying, never from a receive buffer, which they would keep alive.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use triomphe::ThinArc;

pub(in crate::mvcc) use super::packed::Unpacked;
use super::packed::{self, Contents, Descriptor, Packed, Parsed};
pub(crate) use super::packed::{Mark, Meta};
use super::place_cell::PlaceCell;
use crate::values::{
    Access, CacheSlot, Extent, NoCopy, Owner, Place, Unreadable, Value, ValueFile, ValueFiles, ValueId,
    ValueRef, ValueSource,
};

/// A version of a key, or a tombstone. Cloning shares it.
///
/// Only the place of a stored value can change, when the value is cached or copied to another file.
#[derive(Clone)]
pub(crate) struct Row(ThinArc<PlaceCell, u8>);

impl AsRef<[u8]> for Row {
    fn as_ref(&self) -> &[u8] {
        &self.0.slice
    }
}

impl fmt::Debug for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Row").field(&self.as_ref()).finish()
    }
}

impl PartialEq for Row {
    fn eq(&self, other: &Self) -> bool {
        let written = |row: &Self| {
            let mut out = Vec::new();
            row.write_with_value(&mut out).map(|()| out)
        };
        written(self) == written(other)
    }
}

impl Eq for Row {}

impl Row {
    fn new(packed: &[u8], place: Option<Place>) -> Self {
        Self(ThinArc::from_header_and_slice(PlaceCell::new(place), packed))
    }

    /// Packs a put. `place` is where the value was stored, if it was.
    pub(crate) fn put(mark: Mark, key: &[u8], meta: Meta, value: &[u8], place: Option<Place>) -> Self {
        let contents =
            if place.is_some() { Contents::Stored(Descriptor::of(value)) } else { Contents::Inline(value) };
        Self::new(&packed::put(mark, key, meta, contents), place)
    }

    /// Packs a deletion.
    pub(crate) fn tombstone(mark: Mark, key: &[u8]) -> Self {
        Self::new(&packed::tombstone(mark, key), None)
    }

    /// Takes a row from a snapshot; `None` if it is malformed, or its value is in a file that is not in `files`.
    pub(crate) fn parse(bytes: &[u8], files: &ValueFiles) -> Option<Self> {
        let Parsed { packed, place } = packed::parse(bytes)?;
        let place = match place {
            Some((file, offset)) => Some(Place::new(Arc::clone(files.get(&file)?), offset)),
            None => None,
        };
        Some(Self::new(&packed, place))
    }

    /// Whether a snapshot with this row could be read back.
    pub(crate) fn is_valid(&self) -> bool {
        self.packed().is_valid()
    }

    #[inline]
    fn packed(&self) -> Packed<'_> {
        Packed(self.as_ref())
    }

    /// The row's place in the order of writes.
    #[inline]
    pub(crate) fn mark(&self) -> Mark {
        self.packed().mark()
    }

    /// The key.
    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        self.packed().key()
    }

    /// Whether the row is a deletion.
    pub(crate) fn is_tombstone(&self) -> bool {
        self.packed().is_tombstone()
    }

    /// Whether the value is in a file.
    pub(crate) fn is_stored(&self) -> bool {
        self.packed().is_stored()
    }

    /// All fields.
    #[inline]
    pub(in crate::mvcc) fn unpack(&self) -> Unpacked<'_> {
        self.packed().unpack()
    }

    /// The metadata; all zero in a tombstone.
    pub(crate) fn meta(&self) -> Meta {
        self.unpack().meta
    }

    /// The value if it is in memory, and otherwise nothing.
    fn own_value(&self) -> &[u8] {
        self.unpack().contents.inline()
    }

    fn place(&self) -> &PlaceCell {
        &self.0.header.header
    }

    /// Calls `with` on the place of a stored value, while the value cannot move.
    fn with_place<T>(&self, with: impl FnOnce(&Place) -> T) -> Option<(T, Extent)> {
        let Descriptor { len, crc } = self.packed().descriptor()?;
        self.place().with(|place| {
            place.as_ref().map(|place| (with(place), Extent { offset: place.offset, len, crc }))
        })
    }

    /// The file ID and the extent of a stored value.
    pub(crate) fn location(&self) -> Option<(u64, Extent)> {
        self.with_place(|place| place.file.id)
    }

    /// A stored value and its file.
    pub(crate) fn file(&self) -> Option<(Arc<ValueFile>, ValueRef<'_>)> {
        let (file, extent) = self.with_place(|place| Arc::clone(&place.file))?;
        Some((file, ValueRef { extent, owner: self }))
    }

    /// Calls `read` for a stored value, and remembers the cache slot that it leaves.
    fn read_cached<T>(
        &self,
        read: impl FnOnce(&dyn ValueSource, ValueRef<'_>, &mut CacheSlot) -> T,
    ) -> Option<T> {
        let (before, extent) = self.with_place(Place::clone)?;
        let mut slot = before.slot;
        let value = read(&*before.file.source, ValueRef { extent, owner: self }, &mut slot);
        if slot != before.slot {
            self.place().with(|place| place.iter_mut().for_each(|place| place.slot = slot));
        }
        Some(value)
    }

    /// The value, unless it is stored.
    pub(crate) fn inline_value(&self) -> Option<&[u8]> {
        (!self.is_stored()).then(|| self.own_value())
    }

    pub(crate) fn unreadable(&self, cause: NoCopy) -> Unreadable {
        Unreadable { id: Box::new(self.id()), cause }
    }

    /// Whether the value is in a file with known damage.
    pub(crate) fn is_suspect(&self) -> bool {
        self.with_place(|place| place.file.source.is_suspect()).is_some_and(|(is_suspect, _)| is_suspect)
    }

    /// The value; empty in a tombstone. May block.
    pub(crate) fn value(&self) -> Result<Value<'_>, Unreadable> {
        match self.read_cached(|source, value, slot| source.read(value, slot)) {
            Some(read) => read.map(Value::Read).map_err(|cause| self.unreadable(cause)),
            None => Ok(Value::Inline(self.own_value())),
        }
    }

    /// As [`Row::value`], without asking other members.
    pub(crate) fn local_value(&self) -> Result<Value<'_>, NoCopy> {
        self.try_value().map_or_else(
            || {
                let (file, value) = self.file().ok_or(NoCopy::NotNow)?;
                file.source.read_local(value.extent).map(Value::Read)
            },
            Ok,
        )
    }

    /// The value, unless that would block.
    pub(crate) fn try_value(&self) -> Option<Value<'_>> {
        match self.read_cached(|source, value, slot| source.try_read(value.extent, slot)) {
            Some(value) => value.map(Value::Read),
            None => Some(Value::Inline(self.own_value())),
        }
    }

    /// The value, unless `access` does not allow the read.
    pub(crate) fn value_with(&self, access: Access) -> Result<Option<Value<'_>>, Unreadable> {
        match access {
            Access::Blocking => self.value().map(Some),
            Access::NonBlocking => Ok(self.try_value()),
        }
    }

    /// The value, for a pass over all rows. May block.
    pub(crate) fn value_once(&self) -> Result<Cow<'_, [u8]>, Unreadable> {
        Ok(match self.file() {
            Some((file, value)) => {
                Cow::Owned(file.source.read_once(value).map_err(|cause| self.unreadable(cause))?.into())
            }
            None => Cow::Borrowed(self.own_value()),
        })
    }

    /// The length of the value.
    pub(crate) fn value_len(&self) -> usize {
        self.unpack().contents.len()
    }

    /// The bytes of the row that are in a file.
    pub(crate) fn stored_len(&self) -> usize {
        self.packed().descriptor().map_or(0, |descriptor| descriptor.len as usize)
    }

    /// Appends the row as a snapshot has it, with its value. May block.
    pub(crate) fn write_with_value(&self, out: &mut Vec<u8>) -> Result<(), Unreadable> {
        let stored_value = if self.is_stored() { self.value_once()? } else { Cow::default() };
        self.packed().write_with_value(out, &stored_value);
        Ok(())
    }

    /// The length of [`Row::write_with_value`]. The quota counts it, so it is the same in every release.
    pub(crate) fn len(&self) -> usize {
        self.packed().snapshot_len() + self.stored_len()
    }

    /// Appends a stored row as a snapshot has it when it refers to the value's file.
    pub(crate) fn write_referring(&self, out: &mut Vec<u8>, file: u64, offset: u32) {
        self.packed().write_referring(out, file, offset);
    }

    /// As [`Row::write_referring`], for a put whose value is in memory here.
    pub(crate) fn write_as_stored(&self, out: &mut Vec<u8>, file: u64, offset: u32) {
        let Unpacked { mark, key, meta, contents } = self.unpack();
        let stored = packed::put(mark, key, meta, Contents::Stored(Descriptor::of(contents.inline())));
        Packed(&stored).write_referring(out, file, offset);
    }

    /// The length of [`Row::write_referring`].
    pub(crate) fn referring_len(&self) -> usize {
        self.packed().referring_len()
    }

    /// Another version of the key, which shares this row's stored value without reading it.
    pub(crate) fn sharing_value(&self, mark: Mark, meta: Meta) -> Self {
        let Unpacked { key, contents, .. } = self.unpack();
        Self::new(&packed::put(mark, key, meta, contents), self.place().with(|place| place.clone()))
    }

    /// The length and checksum of the value, wherever it is.
    pub(crate) fn fingerprint(&self) -> (u32, u32) {
        let Descriptor { len, crc } =
            self.packed().descriptor().unwrap_or_else(|| Descriptor::of(self.own_value()));
        (len, crc)
    }

    /// How the row's key compares with another key.
    pub(crate) fn order_key(&self, key: &[u8]) -> Ordering {
        self.key().cmp(key)
    }
}

impl Owner for Row {
    fn id(&self) -> ValueId {
        let (len, crc) = self.fingerprint();
        ValueId { key: Bytes::copy_from_slice(self.key()), revision: self.mark().revision, len, crc }
    }

    fn move_to(&self, place: Place) {
        self.place().with(|old| *old = Some(place));
    }
}
