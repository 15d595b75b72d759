//! One version of one key, packed into a single shared allocation.
//!
//! Key, metadata and value are not allocated separately, because their headers would add a quarter.
//! Rows are made by copying, never from a receive buffer, which they would keep alive.
//! The packed form is also the snapshot's form, so its layout is fixed:
//! `mod revision: i64 LE | sub: u32 LE | flags: u8 | varint key length | key`, and in a put
//! `| varint (mod - create) | varint version | varint lease (if flagged) | value`.
//!
//! A *stored* row has `value length: u32 LE | value CRC-32C: u32 LE` in place of the value, which is in a file. In a snapshot these are
//! followed by `file ID: u64 LE | offset: u32 LE`.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};
use triomphe::ThinArc;

use crate::values::{
    Access, CacheSlot, Extent, NO_FILE, NoCopy, Owner, Place, Unreadable, Value, ValueFile, ValueFiles,
    ValueId, ValueRef, ValueSource,
};

const FIXED_BYTES: usize = 13;
const TOMBSTONE: u8 = 1;
const LEASED: u8 = 2;
const STORED: u8 = 4;
/// The length and checksum of a stored value.
const DESCRIPTOR_BYTES: usize = 8;
/// The file ID and offset of a stored value.
pub(in crate::mvcc) const PLACE_BYTES: usize = 12;

/// A place in the order of all writes: the revision, and the write's number within it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Mark {
    pub(crate) revision: i64,
    pub(crate) sub: u32,
}

impl Mark {
    /// Before every write of the revision.
    pub(crate) const fn start_of(revision: i64) -> Self {
        Self { revision, sub: 0 }
    }
}

/// The metadata in a put's row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) create_revision: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
}

/// A version of a key, or a tombstone. Cloning shares it.
///
/// Only the place of a stored value can change, when the value is cached or copied to another file.
#[derive(Clone)]
pub(crate) struct Row(ThinArc<Mutex<Option<Place>>, u8>);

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
        self.self_contained() == other.self_contained()
    }
}

impl Eq for Row {}

impl Row {
    fn new(packed: &[u8], place: Option<Place>) -> Self {
        Self(ThinArc::from_header_and_slice(Mutex::new(place), packed))
    }

    /// Packs a put. `place` is where the value was stored, if it was.
    pub(crate) fn put(mark: Mark, key: &[u8], meta: Meta, value: &[u8], place: Option<Place>) -> Self {
        let age = to_unsigned(mark.revision.saturating_sub(meta.create_revision));
        let version = to_unsigned(meta.version);
        // A lease is any 64 bits, so it is carried as they are.
        let lease = meta.lease.cast_unsigned();
        let lease_bytes = if meta.lease == 0 { 0 } else { encoded_len_varint(lease) };
        let (stored, value_bytes) =
            if place.is_some() { (STORED, DESCRIPTOR_BYTES) } else { (0, value.len()) };
        let rest = encoded_len_varint(age) + encoded_len_varint(version) + lease_bytes + value_bytes;
        let mut out = Self::head(mark, stored | if meta.lease == 0 { 0 } else { LEASED }, key, rest);
        encode_varint(age, &mut out);
        encode_varint(version, &mut out);
        if meta.lease != 0 {
            encode_varint(lease, &mut out);
        }
        if place.is_some() {
            // A value comes with one request, which the API bounds far below 4 GiB.
            out.put_u32_le(u32::try_from(value.len()).unwrap_or(u32::MAX));
            out.put_u32_le(crc32c::crc32c(value));
        } else {
            out.put_slice(value);
        }
        Self::new(&out, place)
    }

    /// Packs a deletion.
    pub(crate) fn tombstone(mark: Mark, key: &[u8]) -> Self {
        Self::new(&Self::head(mark, TOMBSTONE, key, 0), None)
    }

    fn head(mark: Mark, flags: u8, key: &[u8], rest: usize) -> Vec<u8> {
        let key_len = key.len() as u64;
        let mut out = Vec::with_capacity(FIXED_BYTES + encoded_len_varint(key_len) + key.len() + rest);
        out.put_i64_le(mark.revision);
        out.put_u32_le(mark.sub);
        out.put_u8(flags);
        encode_varint(key_len, &mut out);
        out.put_slice(key);
        out
    }

    /// Takes a packed row from a snapshot; `None` if it is malformed, or its value is in a file that is not in `files`.
    pub(crate) fn parse(bytes: &[u8], files: &ValueFiles) -> Option<Self> {
        let flags = *bytes.get(FIXED_BYTES - 1)?;
        let row = if flags & STORED == 0 {
            Self::new(bytes, None)
        } else {
            let (packed, mut place) = bytes.split_at_checked(bytes.len().checked_sub(PLACE_BYTES)?)?;
            let file = Arc::clone(files.get(&place.get_u64_le())?);
            Self::new(packed, Some(Place::new(file, place.get_u32_le())))
        };
        let (key, mut rest) = row.split()?;
        let is_sound = match flags {
            TOMBSTONE => rest.is_empty(),
            _ if flags & !(LEASED | STORED) == 0 => {
                let age = decode_varint(&mut rest).ok()?;
                let version = decode_varint(&mut rest).ok()?;
                let lease_is_sound = flags & LEASED == 0 || decode_varint(&mut rest).ok()? != 0;
                if flags & STORED != 0 && rest.len() != DESCRIPTOR_BYTES {
                    return None;
                }
                let revision = to_unsigned(row.mark().revision);
                age < revision && version > 0 && version < i64::MAX.cast_unsigned() && lease_is_sound
            }
            _ => false,
        };
        let Mark { revision, sub } = row.mark();
        // Later writes count on from the mark and the version, so neither may be at its maximum.
        (!key.is_empty() && revision > 1 && sub < u32::MAX && is_sound).then_some(row)
    }

    /// The key, and what follows it.
    #[inline]
    fn split(&self) -> Option<(&[u8], &[u8])> {
        let mut rest = self.as_ref().get(FIXED_BYTES..)?;
        // Nearly all keys are below 128 bytes, so their length takes one byte; a search compares many keys, so this case is fast.
        let len = match rest.split_first() {
            Some((len, after)) if *len < 0x80 => {
                rest = after;
                usize::from(*len)
            }
            _ => usize::try_from(decode_varint(&mut rest).ok()?).ok()?,
        };
        rest.split_at_checked(len)
    }

    /// The row's place in the order of writes.
    pub(crate) fn mark(&self) -> Mark {
        let mut fixed = self.as_ref();
        assert!(fixed.len() >= FIXED_BYTES, "a row is only made with its fixed part");
        Mark { revision: fixed.get_i64_le(), sub: fixed.get_u32_le() }
    }

    /// The key.
    pub(crate) fn key(&self) -> &[u8] {
        self.split().map_or(&[], |(key, _)| key)
    }

    fn flags(&self) -> u8 {
        self.as_ref().get(FIXED_BYTES - 1).copied().unwrap_or(TOMBSTONE)
    }

    /// Whether the row is a deletion.
    pub(crate) fn is_tombstone(&self) -> bool {
        self.flags() & TOMBSTONE != 0
    }

    /// Whether the value is in a file.
    pub(crate) fn is_stored(&self) -> bool {
        self.flags() & STORED != 0
    }

    /// The metadata; all zero in a tombstone.
    pub(crate) fn meta(&self) -> Meta {
        self.unpack().1
    }

    /// The key, the metadata, and the value or its descriptor.
    fn unpack(&self) -> (&[u8], Meta, &[u8]) {
        let none = Meta { create_revision: 0, version: 0, lease: 0 };
        let Some((key, mut rest)) = self.split() else { return (&[], none, &[]) };
        let flags = self.flags();
        if flags & TOMBSTONE != 0 {
            return (key, none, &[]);
        }
        let mut varint = || decode_varint(&mut rest).unwrap_or_default();
        let age = to_signed(varint());
        let version = to_signed(varint());
        let lease = if flags & LEASED != 0 { varint().cast_signed() } else { 0 };
        let create_revision = self.mark().revision.saturating_sub(age);
        (key, Meta { create_revision, version, lease }, rest)
    }

    /// The length and checksum of a stored value.
    fn descriptor(&self) -> Option<(u32, u32)> {
        let mut descriptor = self.as_ref().last_chunk::<DESCRIPTOR_BYTES>()?.as_slice();
        self.is_stored().then(|| (descriptor.get_u32_le(), descriptor.get_u32_le()))
    }

    fn place(&self) -> MutexGuard<'_, Option<Place>> {
        self.0.header.header.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `with` on the place of a stored value, while the value cannot move.
    fn with_place<T>(&self, with: impl FnOnce(&Place) -> T) -> Option<(T, Extent)> {
        let (len, crc) = self.descriptor()?;
        self.place().as_ref().map(|place| (with(place), Extent { offset: place.offset, len, crc }))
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
        if slot != before.slot
            && let Some(place) = self.place().as_mut()
        {
            place.slot = slot;
        }
        Some(value)
    }

    /// The value, unless it is stored.
    pub(crate) fn inline_value(&self) -> Option<&[u8]> {
        (!self.is_stored()).then(|| self.unpack().2)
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
            None => Ok(Value::Inline(self.unpack().2)),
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
            None => Some(Value::Inline(self.unpack().2)),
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
            None => Cow::Borrowed(self.unpack().2),
        })
    }

    /// The length of the value.
    pub(crate) fn value_len(&self) -> usize {
        self.descriptor().map_or_else(|| self.unpack().2.len(), |(len, _)| len as usize)
    }

    /// The bytes of the row that are in a file.
    pub(crate) fn stored_len(&self) -> usize {
        self.descriptor().map_or(0, |(len, _)| len as usize)
    }

    /// The packed row with its value in it. May block.
    pub(crate) fn self_contained(&self) -> Result<Cow<'_, [u8]>, Unreadable> {
        Ok(if self.is_stored() {
            Cow::Owned(self.packed_with(&self.value_once()?))
        } else {
            Cow::Borrowed(self.as_ref())
        })
    }

    /// A stored row as a snapshot has it when the sender could not read the value.
    pub(crate) fn without_value(&self) -> Vec<u8> {
        [self.as_ref(), &NO_FILE.to_le_bytes(), &0_u32.to_le_bytes()].concat()
    }

    /// Another version of the key, which shares this row's stored value without reading it.
    pub(crate) fn sharing_value(&self, mark: Mark, meta: Meta) -> Self {
        let mut packed = Self::put(mark, self.key(), meta, self.unpack().2, None).as_ref().to_vec();
        if let Some(flags) = packed.get_mut(FIXED_BYTES - 1) {
            *flags |= self.flags() & STORED;
        }
        Self::new(&packed, self.place().clone())
    }

    /// The length and checksum of the value, wherever it is.
    pub(crate) fn fingerprint(&self) -> (u32, u32) {
        self.descriptor().unwrap_or_else(|| {
            let value = self.unpack().2;
            (u32::try_from(value.len()).unwrap_or(u32::MAX), crc32c::crc32c(value))
        })
    }

    /// A stored row with this value in place of its descriptor.
    fn packed_with(&self, value: &[u8]) -> Vec<u8> {
        let head = self.as_ref().split_last_chunk::<DESCRIPTOR_BYTES>().map_or(&[][..], |(head, _)| head);
        let mut packed = [head, value].concat();
        if let Some(flags) = packed.get_mut(FIXED_BYTES - 1) {
            *flags &= !STORED;
        }
        packed
    }

    /// The length of [`Row::self_contained`].
    pub(crate) fn len(&self) -> usize {
        let packed = self.as_ref().len();
        self.descriptor().map_or(packed, |(len, _)| packed - DESCRIPTOR_BYTES + len as usize)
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
        *self.place() = Some(place);
    }
}

fn to_unsigned(value: i64) -> u64 {
    u64::try_from(value).unwrap_or_default()
}

fn to_signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
