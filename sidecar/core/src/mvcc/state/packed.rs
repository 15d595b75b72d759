//! The bytes of a row, in a snapshot and in memory.
//!
//! A snapshot's layout is fixed: `mod revision: i64 LE | sub: u32 LE | flags: u8 | body`. The body is `varint key length | key`, and in a put
//! `| varint (mod - create) | varint version | varint lease (if flagged) | value`. A *stored* row, whose value is in a file, has the value's
//! descriptor in its place: `length: u32 LE | CRC-32C: u32 LE`. In a snapshot that is followed by `file ID: u64 LE | offset: u32 LE`.
//!
//! Memory has the same body, but saves nine bytes in most rows: the flags come first, and say whether the revision fits into four bytes and
//! `sub` into one, and whether a stored value's length fits into two.

use bytes::{Buf, BufMut};
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};

const TOMBSTONE: u8 = 1;
const LEASED: u8 = 2;
const STORED: u8 = 4;
/// Only in memory: the mark takes 5 bytes instead of 12.
const SHORT_MARK: u8 = 8;
/// Only in memory: the descriptor takes 6 bytes instead of 8.
const SHORT_DESCRIPTOR: u8 = 16;

/// The mark and the flags in a snapshot.
const HEAD_BYTES: usize = 13;
/// The descriptor in a snapshot.
const DESCRIPTOR_BYTES: usize = 8;
/// The file ID and offset of a stored value in a snapshot.
const PLACE_BYTES: usize = 12;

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

/// The length and checksum of a value.
#[derive(Clone, Copy, Debug)]
pub(in crate::mvcc) struct Descriptor {
    pub(super) len: u32,
    pub(super) crc: u32,
}

impl Descriptor {
    pub(super) fn of(value: &[u8]) -> Self {
        // A value comes with one request, which the API bounds far below 4 GiB.
        Self { len: u32::try_from(value.len()).unwrap_or(u32::MAX), crc: crc32c::crc32c(value) }
    }
}

/// What a put's row has of its value.
#[derive(Clone, Copy, Debug)]
pub(in crate::mvcc) enum Contents<'a> {
    Inline(&'a [u8]),
    Stored(Descriptor),
}

impl<'a> Contents<'a> {
    /// The length of the value, wherever it is.
    pub(in crate::mvcc) const fn len(self) -> usize {
        match self {
            Self::Inline(value) => value.len(),
            Self::Stored(descriptor) => descriptor.len as usize,
        }
    }

    /// The value if it is in memory, and otherwise nothing.
    pub(super) const fn inline(self) -> &'a [u8] {
        if let Self::Inline(value) = self { value } else { &[] }
    }
}

/// The fields of a row.
#[derive(Clone, Copy, Debug)]
pub(in crate::mvcc) struct Unpacked<'a> {
    pub(in crate::mvcc) mark: Mark,
    pub(in crate::mvcc) key: &'a [u8],
    pub(in crate::mvcc) meta: Meta,
    pub(in crate::mvcc) contents: Contents<'a>,
}

/// Packs a put for memory.
pub(super) fn put(mark: Mark, key: &[u8], meta: Meta, contents: Contents<'_>) -> Vec<u8> {
    let age = to_unsigned(mark.revision.saturating_sub(meta.create_revision));
    let version = to_unsigned(meta.version);
    // A lease is any 64 bits, so it is carried as they are.
    let lease = (meta.lease != 0).then_some(meta.lease.cast_unsigned());
    let numbers = || [age, version].into_iter().chain(lease);
    let value = contents.inline();
    let descriptor = if let Contents::Stored(descriptor) = contents { Some(descriptor) } else { None };
    let body_bytes = key_bytes(key) + numbers().map(encoded_len_varint).sum::<usize>() + value.len();
    pack(mark, if lease.is_some() { LEASED } else { 0 }, descriptor, body_bytes, |out| {
        put_key(out, key);
        numbers().for_each(|number| encode_varint(number, out));
        out.put_slice(value);
    })
}

/// Packs a deletion for memory.
pub(super) fn tombstone(mark: Mark, key: &[u8]) -> Vec<u8> {
    pack(mark, TOMBSTONE, None, key_bytes(key), |out| put_key(out, key))
}

fn key_bytes(key: &[u8]) -> usize {
    encoded_len_varint(key.len() as u64) + key.len()
}

fn put_key(out: &mut Vec<u8>, key: &[u8]) {
    encode_varint(key.len() as u64, out);
    out.put_slice(key);
}

fn pack(
    mark: Mark,
    flags: u8,
    descriptor: Option<Descriptor>,
    body_bytes: usize,
    put_body: impl FnOnce(&mut Vec<u8>),
) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEAD_BYTES + body_bytes + DESCRIPTOR_BYTES);
    let short_len = descriptor.and_then(|descriptor| u16::try_from(descriptor.len).ok());
    let flags = flags | descriptor.map_or(0, |_| STORED) | short_len.map_or(0, |_| SHORT_DESCRIPTOR);
    if let (Ok(revision), Ok(sub)) = (u32::try_from(mark.revision), u8::try_from(mark.sub)) {
        out.put_u8(flags | SHORT_MARK);
        out.put_u32_le(revision);
        out.put_u8(sub);
    } else {
        out.put_u8(flags);
        out.put_i64_le(mark.revision);
        out.put_u32_le(mark.sub);
    }
    put_body(&mut out);
    if let Some(Descriptor { len, crc }) = descriptor {
        match short_len {
            Some(len) => out.put_u16_le(len),
            None => out.put_u32_le(len),
        }
        out.put_u32_le(crc);
    }
    out
}

/// A row that was read from a snapshot.
pub(super) struct Parsed {
    /// Its form in memory.
    pub(super) packed: Vec<u8>,
    /// The file ID and the offset of a stored value.
    pub(super) place: Option<(u64, u32)>,
}

/// Reads a snapshot's row. Returns `None` if it is malformed.
pub(super) fn parse(bytes: &[u8]) -> Option<Parsed> {
    let (mut head, rest) = bytes.split_at_checked(HEAD_BYTES)?;
    let mark = Mark { revision: head.get_i64_le(), sub: head.get_u32_le() };
    let flags = head.get_u8();
    if flags != TOMBSTONE && flags & !(LEASED | STORED) != 0 {
        return None;
    }
    let is_stored = flags & STORED != 0;
    let tail_bytes = if is_stored { DESCRIPTOR_BYTES + PLACE_BYTES } else { 0 };
    let (body, mut tail) = rest.split_at(rest.len().checked_sub(tail_bytes)?);
    let descriptor = is_stored.then(|| Descriptor { len: tail.get_u32_le(), crc: tail.get_u32_le() });
    let place = is_stored.then(|| (tail.get_u64_le(), tail.get_u32_le()));
    is_valid(mark, flags, body)?.then(|| Parsed {
        packed: pack(mark, flags, descriptor, body.len(), |out| out.put_slice(body)),
        place,
    })
}

/// Whether a command could have written this row. Returns `None` if it is cut off.
fn is_valid(mark: Mark, flags: u8, body: &[u8]) -> Option<bool> {
    let (key, mut rest) = split_key(body)?;
    // Later writes count on from the mark and the version, so neither may be at its maximum.
    if key.is_empty() || mark.revision <= 1 || mark.sub == u32::MAX {
        return Some(false);
    }
    if flags == TOMBSTONE {
        return Some(rest.is_empty());
    }
    let age = decode_varint(&mut rest).ok()?;
    let version = decode_varint(&mut rest).ok()?;
    let is_lease_valid = flags & LEASED == 0 || decode_varint(&mut rest).ok()? != 0;
    Some(
        age < to_unsigned(mark.revision)
            && (1..i64::MAX.cast_unsigned()).contains(&version)
            && is_lease_valid
            && (flags & STORED == 0 || rest.is_empty()),
    )
}

/// The key at the start of a body, and what follows it.
#[inline]
fn split_key(mut body: &[u8]) -> Option<(&[u8], &[u8])> {
    let len = usize::try_from(take_varint(&mut body)?).ok()?;
    body.split_at_checked(len)
}

/// Nearly all of a row's numbers take one byte. A search compares many keys, so that case is inlined.
#[inline]
fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    match bytes.split_first() {
        Some((byte, rest)) if *byte < 0x80 => {
            *bytes = rest;
            Some((*byte).into())
        }
        _ => take_long_varint(bytes),
    }
}

#[inline(never)]
fn take_long_varint(bytes: &mut &[u8]) -> Option<u64> {
    decode_varint(bytes).ok()
}

/// A row's bytes in memory, as this module has packed them.
#[derive(Clone, Copy)]
pub(super) struct Packed<'a>(pub(super) &'a [u8]);

impl<'a> Packed<'a> {
    #[inline]
    fn has(self, flag: u8) -> bool {
        self.0.first().is_some_and(|flags| flags & flag != 0)
    }

    pub(super) fn is_tombstone(self) -> bool {
        self.has(TOMBSTONE)
    }

    pub(super) fn is_stored(self) -> bool {
        self.has(STORED)
    }

    #[inline]
    pub(super) fn mark(self) -> Mark {
        let mut fields = self.0.get(1..).unwrap_or_default();
        if self.has(SHORT_MARK) {
            Mark { revision: fields.get_u32_le().into(), sub: fields.get_u8().into() }
        } else {
            Mark { revision: fields.get_i64_le(), sub: fields.get_u32_le() }
        }
    }

    #[inline]
    fn after_mark(self) -> &'a [u8] {
        self.0.get(if self.has(SHORT_MARK) { 6 } else { HEAD_BYTES }..).unwrap_or_default()
    }

    /// The body, without the descriptor of a stored value.
    #[inline]
    fn body(self) -> &'a [u8] {
        let descriptor_bytes = match (self.has(STORED), self.has(SHORT_DESCRIPTOR)) {
            (false, _) => 0,
            (true, true) => 6,
            (true, false) => DESCRIPTOR_BYTES,
        };
        let rest = self.after_mark();
        rest.get(..rest.len().saturating_sub(descriptor_bytes)).unwrap_or_default()
    }

    #[inline]
    pub(super) fn key(self) -> &'a [u8] {
        split_key(self.after_mark()).map_or(&[], |(key, _)| key)
    }

    /// All fields in one pass, because a range needs them for each of its rows. A tombstone has zeros and an empty value.
    #[inline]
    pub(super) fn unpack(self) -> Unpacked<'a> {
        let mark = self.mark();
        let (key, mut rest) = split_key(self.after_mark()).unwrap_or_default();
        if self.is_tombstone() {
            let meta = Meta { create_revision: 0, version: 0, lease: 0 };
            return Unpacked { mark, key, meta, contents: Contents::Inline(&[]) };
        }
        let mut varint = || take_varint(&mut rest).unwrap_or_default();
        let age = to_signed(varint());
        let version = to_signed(varint());
        let lease = if self.has(LEASED) { varint().cast_signed() } else { 0 };
        let meta = Meta { create_revision: mark.revision.saturating_sub(age), version, lease };
        Unpacked {
            mark,
            key,
            meta,
            contents: self.descriptor().map_or(Contents::Inline(rest), Contents::Stored),
        }
    }

    /// Whether [`parse`] would accept the row.
    pub(super) fn is_valid(self) -> bool {
        let flags = self.0.first().map_or(0, |flags| flags & (TOMBSTONE | LEASED | STORED));
        is_valid(self.mark(), flags, self.body()) == Some(true)
    }

    /// The descriptor of a stored value.
    #[inline]
    pub(super) fn descriptor(self) -> Option<Descriptor> {
        let &[.., l0, l1, l2, l3, c0, c1, c2, c3] = self.0 else { return None };
        let len = if self.has(SHORT_DESCRIPTOR) { [l2, l3, 0, 0] } else { [l0, l1, l2, l3] };
        let crc = u32::from_le_bytes([c0, c1, c2, c3]);
        self.has(STORED).then_some(Descriptor { len: u32::from_le_bytes(len), crc })
    }

    /// The length in a snapshot, without a stored value or what stands for it.
    pub(super) fn snapshot_len(self) -> usize {
        HEAD_BYTES + self.body().len()
    }

    /// The length of [`Packed::write_referring`].
    pub(super) fn referring_len(self) -> usize {
        self.snapshot_len() + DESCRIPTOR_BYTES + PLACE_BYTES
    }

    /// Appends the snapshot's form of a row that contains its value. `stored_value` is empty unless the value is stored.
    pub(super) fn write_with_value(self, out: &mut Vec<u8>, stored_value: &[u8]) {
        self.write_up_to_descriptor(out, TOMBSTONE | LEASED);
        out.put_slice(stored_value);
    }

    /// Appends the snapshot's form of a stored row.
    pub(super) fn write_referring(self, out: &mut Vec<u8>, file: u64, offset: u32) {
        self.write_up_to_descriptor(out, LEASED | STORED);
        if let Some(Descriptor { len, crc }) = self.descriptor() {
            out.put_u32_le(len);
            out.put_u32_le(crc);
        }
        out.put_u64_le(file);
        out.put_u32_le(offset);
    }

    fn write_up_to_descriptor(self, out: &mut Vec<u8>, kept_flags: u8) {
        let Mark { revision, sub } = self.mark();
        out.put_i64_le(revision);
        out.put_u32_le(sub);
        out.put_u8(self.0.first().map_or(0, |flags| flags & kept_flags));
        out.put_slice(self.body());
    }
}

fn to_unsigned(value: i64) -> u64 {
    u64::try_from(value).unwrap_or_default()
}

fn to_signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn mark() -> impl Strategy<Value = Mark> {
        let revision = select(vec![2, 300, (1 << 32) - 1, 1 << 32, i64::MAX]);
        (revision, select(vec![0, 255, 256, u32::MAX - 1])).prop_map(|(revision, sub)| Mark { revision, sub })
    }

    /// The start of a put in a snapshot, written from the module's description.
    fn described(mark: Mark, flags: u8, key: &[u8], lease: i64) -> Vec<u8> {
        let flags = flags | if lease == 0 { 0 } else { 2 };
        let mut bytes = [&mark.revision.to_le_bytes()[..], &mark.sub.to_le_bytes(), &[flags]].concat();
        encode_varint(key.len() as u64, &mut bytes);
        bytes.extend(key);
        encode_varint(mark.revision as u64 - 2, &mut bytes);
        bytes.push(7);
        if lease != 0 {
            encode_varint(lease as u64, &mut bytes);
        }
        bytes
    }

    proptest! {
        #[test]
        fn a_row_of_any_width_reads_back_and_keeps_the_snapshot_layout(
            mark in mark(),
            key_len in select(vec![1, 127, 128]),
            lease in select(vec![0, 1, -1]),
            value_len in select(vec![0, 65, 65_535, 65_536]),
        ) {
            let key = vec![b'k'; key_len];
            let value = vec![b'v'; value_len];
            let meta = Meta { create_revision: 2, version: 7, lease };
            let descriptor = Descriptor::of(&value);
            let inline = put(mark, &key, meta, Contents::Inline(&value));
            let stored = put(mark, &key, meta, Contents::Stored(descriptor));
            let whole = [described(mark, 0, &key, lease), value.clone()].concat();
            for (row, kept, apart) in [(Packed(&inline), &value[..], &[][..]), (Packed(&stored), &[], &value)] {
                let read = row.unpack();
                prop_assert_eq!((read.mark, read.key, read.meta), (mark, &key[..], meta));
                prop_assert!(read.contents.inline() == kept && read.contents.len() == value_len);
                let mut written = Vec::new();
                row.write_with_value(&mut written, apart);
                prop_assert!(written == whole && row.snapshot_len() + apart.len() == whole.len());
            }
            prop_assert!(parse(&whole).unwrap().packed == inline);

            let mut expected = described(mark, 4, &key, lease);
            expected.extend([descriptor.len.to_le_bytes(), descriptor.crc.to_le_bytes()].concat());
            expected.extend([&9_u64.to_le_bytes()[..], &24_u32.to_le_bytes()].concat());
            let mut written = Vec::new();
            Packed(&stored).write_referring(&mut written, 9, 24);
            prop_assert_eq!((&written, Packed(&stored).referring_len()), (&expected, expected.len()));
            let parsed = parse(&expected).unwrap();
            prop_assert_eq!((parsed.packed, parsed.place), (stored, Some((9, 24))));
        }
    }

    #[test]
    fn a_snapshot_cannot_set_the_flags_of_memory() {
        for flag in [SHORT_MARK, SHORT_DESCRIPTOR] {
            assert!(parse(&described(Mark::start_of(2), flag, b"k", 0)).is_none());
        }
    }

    #[test]
    fn a_new_key_of_16_bytes_with_a_stored_value_takes_at_most_32() {
        let meta = Meta { create_revision: 1 << 30, version: 1, lease: 0 };
        let contents = Contents::Stored(Descriptor::of(&[0; 4096]));
        assert!(put(Mark::start_of(1 << 30), &[b'k'; 16], meta, contents).len() <= 32);
    }
}
