//! A segment: `OUTRLOG`, the format number, and a [`Segment`] in protobuf encoding.

use std::io::{self, Write};

use bytes::Bytes;
use outrigger_core::log::{Entry, EntryKind};
use outrigger_core::types::{Index, Term};
use prost::Message;
use prost::encoding::{WireType, decode_varint, encode_key, encode_varint};

use super::{ArchiveError, FORMAT, body};

const MAGIC: &[u8] = b"OUTRLOG";
/// The format of a segment with [`Batch::later_decisions`]. A reader that ignored them could restore a wrong state.
const FORMAT_WITH_DECISIONS: u8 = 2;

/// Identifies an entry. Index and term are not enough after all volumes were rolled back.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Link {
    /// Its index.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// Its term.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The CRC-32C of its data and context.
    #[prost(fixed32, tag = "3")]
    pub checksum: u32,
}

impl Link {
    pub(super) fn to(entry: &Entry) -> Self {
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&entry.data), &entry.context);
        Self { index: entry.index.0, term: entry.term.0, checksum }
    }
}

/// The entries that the archiver received at once. Times are Unix times in milliseconds.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Batch {
    /// The entry before them.
    #[prost(message, required, tag = "1")]
    pub after: Link,
    /// For each entry: its term, its kind and the lengths of its data and context as varints, then the data and the context.
    #[prost(bytes = "bytes", tag = "2")]
    pub entries: Bytes,
    /// When they were received.
    #[prost(int64, tag = "3")]
    pub seen_millis: i64,
    /// When the archiver last had every commit, before it received them.
    #[prost(int64, tag = "4")]
    pub in_sync_millis: i64,
    /// The cluster's revision after them, or 0 if it is unknown.
    #[prost(int64, tag = "5")]
    pub revision: i64,
    /// The commands of later entries that decide one of them, in log order. The archive may end before those entries.
    #[prost(bytes = "bytes", repeated, tag = "6")]
    pub later_decisions: Vec<Bytes>,
}

impl Batch {
    /// Appends it to a file that begins with [`Segment::head`], without copying its entries.
    ///
    /// # Errors
    /// Those of the writer.
    pub fn append_to(&self, file: &mut impl Write) -> io::Result<()> {
        // `Segment::batches` and `Batch::entries` both have tag 2.
        let start_field = |length: usize, out: &mut Vec<u8>| {
            encode_key(2, WireType::LengthDelimited, out);
            encode_varint(length as u64, out);
        };
        // Protobuf allows any order of fields, so the entries come last.
        let (mut head, mut fields) =
            (Vec::new(), Self { entries: Bytes::new(), ..self.clone() }.encode_to_vec());
        start_field(self.entries.len(), &mut fields);
        start_field(fields.len() + self.entries.len(), &mut head);
        [head.as_slice(), &fields, &self.entries].into_iter().try_for_each(|part| file.write_all(part))
    }

    pub(super) fn unpack(&self) -> Result<Vec<Entry>, ArchiveError> {
        let (mut rest, mut entries, mut index) = (self.entries.clone(), Vec::new(), self.after.index);
        while !rest.is_empty() {
            index = index.saturating_add(1);
            entries.push(
                take(&mut rest, Index(index)).ok_or(ArchiveError::Damaged("an entry does not decode"))?,
            );
        }
        Ok(entries)
    }
}

pub(super) fn pack(entries: &[Entry]) -> Bytes {
    let mut packed = Vec::with_capacity(entries.iter().map(Entry::weight).sum());
    for Entry { term, kind, data, context, .. } in entries {
        let kind = match kind {
            EntryKind::Normal => 0,
            EntryKind::ConfChange => 1,
            EntryKind::ConfChangeV2 => 2,
        };
        for number in [term.0, kind, data.len() as u64, context.len() as u64] {
            encode_varint(number, &mut packed);
        }
        packed.extend_from_slice(data);
        packed.extend_from_slice(context);
    }
    packed.into()
}

fn take(rest: &mut Bytes, index: Index) -> Option<Entry> {
    let [term, kind, data, context] = std::array::from_fn(|_| decode_varint(rest).ok());
    let kind = match kind? {
        0 => EntryKind::Normal,
        1 => EntryKind::ConfChange,
        2 => EntryKind::ConfChangeV2,
        _ => return None,
    };
    let mut bytes = |length: u64| (length <= rest.len() as u64).then(|| rest.split_to(length as usize));
    Some(Entry { index, term: Term(term?), kind, data: bytes(data?)?, context: bytes(context?)? })
}

/// The content of a segment file.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Segment {
    /// The cluster ID.
    #[prost(fixed64, tag = "1")]
    pub cluster: u64,
    /// In log order.
    #[prost(message, repeated, tag = "2")]
    pub batches: Vec<Batch>,
}

impl Segment {
    /// The start of a file to which `first` and further batches are appended. Only the first batch may have later decisions.
    #[must_use]
    pub fn head(cluster: u64, first: Option<&Batch>) -> Vec<u8> {
        let has_decisions = first.is_some_and(|batch| !batch.later_decisions.is_empty());
        let mut file = [MAGIC, &[if has_decisions { FORMAT_WITH_DECISIONS } else { FORMAT }]].concat();
        Self { cluster, batches: Vec::new() }.encode_raw(&mut file);
        file
    }

    /// Decodes a file.
    ///
    /// # Errors
    /// When it is damaged, or has a newer format.
    pub fn from_file(file: &Bytes) -> Result<Self, ArchiveError> {
        Self::decode(file.slice_ref(body(file, MAGIC, FORMAT_WITH_DECISIONS)?))
            .map_err(|_| ArchiveError::Damaged("it does not decode"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Format 2: cluster 7, and one batch with two bytes of entries and the decision `d`.
    const FORMAT_2: &[u8] =
        b"OUTRLOG\x02\x09\x07\0\0\0\0\0\0\0\x12\x0d\x0a\x04\x08\x09\x10\x02\x32\x01d\x12\x02ab";

    fn file(batch: &Batch) -> Vec<u8> {
        let mut file = Segment::head(7, Some(batch));
        batch.append_to(&mut file).unwrap();
        file
    }

    #[test]
    fn only_a_segment_with_later_decisions_has_format_2() {
        let plain = Batch {
            after: Link { index: 9, term: 2, checksum: 0 },
            entries: "ab".into(),
            ..Batch::default()
        };
        assert!(file(&plain).starts_with(b"OUTRLOG\x01"));
        let batch = Batch { later_decisions: vec!["d".into()], ..plain };
        assert_eq!(file(&batch), FORMAT_2);
        assert_eq!(
            Segment::from_file(&FORMAT_2.into()).unwrap(),
            Segment { cluster: 7, batches: vec![batch] }
        );
        assert!(matches!(Segment::from_file(&"OUTRLOG\x03".into()), Err(ArchiveError::Format(3))));
    }
}
