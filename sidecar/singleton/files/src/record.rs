//! The value of a chunk's or of the log's key: the length of a [`Record`] in four little-endian bytes, and that record in Protocol
//! Buffers, compressed as one LZ4 block.

use prost::{Enumeration, Message};
use serde::{Deserialize, Serialize};

use crate::attributes::Attributes;

/// The number of the directory itself, which has no entry, but a [`Root`](crate::Root).
pub const ROOT: u64 = 0;
/// No writer produces a larger record, so a damaged length cannot exhaust the memory.
const MAX_RECORD_BYTES: usize = 2 << 20;

/// The type of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration, Serialize, Deserialize)]
#[repr(i32)]
pub enum Kind {
    /// A regular file.
    File = 0,
    /// A directory.
    Directory = 1,
    /// A symbolic link.
    Link = 2,
    /// A named pipe. It needs format 3.
    Fifo = 3,
}

/// A name in a directory. Since it is no path, renaming a directory changes only that directory's entry.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message, Serialize, Deserialize)]
pub struct Name {
    /// The directory's number.
    #[prost(uint64, tag = "1")]
    pub parent: u64,
    /// One component of a path.
    #[prost(bytes = "vec", tag = "2")]
    pub name: Vec<u8>,
}

/// What is stored about a file of any kind beside its contents.
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct Entry {
    /// Its number.
    #[prost(uint64, tag = "1")]
    pub file: u64,
    /// Its type.
    #[prost(enumeration = "Kind", tag = "2")]
    pub kind: i32,
    /// A file with hard links has several.
    #[prost(message, repeated, tag = "3")]
    pub names: Vec<Name>,
    /// The permission bits, with the set-ID bits and the sticky bit.
    #[prost(uint32, tag = "4")]
    pub mode: u32,
    /// The owner.
    #[prost(uint32, tag = "5")]
    pub user: u32,
    /// The group.
    #[prost(uint32, tag = "6")]
    pub group: u32,
    /// The [time](Self::time) of a regular file.
    #[prost(sfixed64, optional, tag = "7")]
    pub modified_nanos: Option<i64>,
    /// The length of a file.
    #[prost(uint64, tag = "8")]
    pub size: u64,
    /// The target of a link.
    #[prost(bytes = "vec", tag = "9")]
    pub target: Vec<u8>,
    /// The time of any other kind. Version 0.5.0 skips this field. With the other one, it would fail at another user's directory.
    #[prost(sfixed64, optional, tag = "10")]
    pub other_modified_nanos: Option<i64>,
    /// Its extended attributes. A version before 0.6.0 has not read them, so the file then keeps those that it has.
    #[prost(message, optional, tag = "11")]
    pub attributes: Option<Attributes>,
}

impl Entry {
    /// The time of its last change in nanoseconds since 1970, unless it is not known.
    #[must_use]
    pub fn time(&self) -> Option<i64> {
        self.modified_nanos.or(self.other_modified_nanos)
    }

    /// The same entry with this [time](Self::time).
    #[must_use]
    pub fn with_time(self, nanos: Option<i64>) -> Self {
        let (modified_nanos, other_modified_nanos) =
            if self.kind() == Kind::File { (nanos, None) } else { (None, nanos) };
        Self { modified_nanos, other_modified_nanos, ..self }
    }

    /// Whether a reader of format 2 would lose or misread more than a time.
    pub(crate) fn needs_format_3(&self) -> bool {
        let is_lost = match self.kind() {
            Kind::File => self.mode > 0o777,
            Kind::Fifo => true,
            Kind::Directory | Kind::Link => false,
        };
        is_lost || self.attributes.as_ref().is_some_and(|attributes| !attributes.is_empty())
    }
}

/// New bytes within one chunk.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Patch {
    /// The file's number.
    #[prost(uint64, tag = "1")]
    pub file: u64,
    /// The first byte.
    #[prost(uint64, tag = "2")]
    pub offset: u64,
    /// How many bytes are replaced. Those beyond `data` become zeros.
    #[prost(uint64, tag = "3")]
    pub length: u64,
    /// The bytes.
    #[prost(bytes = "vec", tag = "4")]
    pub data: Vec<u8>,
}

/// Operations on numbered files. None depends on what it replaces, and those of one record do not overlap.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Record {
    #[prost(message, repeated, tag = "1")]
    pub(crate) entries: Vec<Entry>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) patches: Vec<Patch>,
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) removed: Vec<u64>,
}

impl Record {
    pub(crate) fn pack(&self) -> Vec<u8> {
        lz4_flex::block::compress_prepend_size(&self.encode_to_vec())
    }

    pub(crate) fn unpack(value: &[u8]) -> Option<Self> {
        let (length, block) = value.split_first_chunk()?;
        let length = Some(u32::from_le_bytes(*length) as usize).filter(|bytes| *bytes <= MAX_RECORD_BYTES)?;
        let mut encoded = vec![0; length];
        lz4_flex::block::decompress_into(block, &mut encoded).ok().filter(|filled| *filled == length)?;
        Self::decode(encoded.as_slice()).ok()
    }
}
