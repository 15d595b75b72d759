//! The value of a chunk's or of the log's key: the length of a [`Record`] in four little-endian bytes, and that record in Protocol
//! Buffers, compressed as one LZ4 block.

use prost::{Enumeration, Message};
use serde::{Deserialize, Serialize};

/// The number of the directory itself, which has no entry.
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

/// What is stored about a file, directory or link beside its contents.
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
    /// The permission bits.
    #[prost(uint32, tag = "4")]
    pub mode: u32,
    /// The owner.
    #[prost(uint32, tag = "5")]
    pub user: u32,
    /// The group.
    #[prost(uint32, tag = "6")]
    pub group: u32,
    /// The time of a file's last change in nanoseconds since 1970, unless it is not kept.
    #[prost(sfixed64, optional, tag = "7")]
    pub modified_nanos: Option<i64>,
    /// The length of a file.
    #[prost(uint64, tag = "8")]
    pub size: u64,
    /// The target of a link.
    #[prost(bytes = "vec", tag = "9")]
    pub target: Vec<u8>,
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
