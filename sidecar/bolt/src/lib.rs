//! The file format of bbolt, the store of etcd: a tree of pages, with buckets of sorted keys and their values.
//!
//! [`Writer`] makes a file in one pass over sorted pairs. [`Reader`] reads any such file, also a damaged or forged one: every number in it is
//! checked before it is followed, and nothing is read twice. Neither knows what the pairs mean.
//!
//! The format, from bbolt's own `internal/common`: pages 0 and 1 are *metas*, which name the root and the number of pages; the one with the
//! higher valid transaction id counts. A page begins with its id, its kind, its number of elements and how many pages it runs on for. A leaf's
//! elements are keys and values; in the root they are the names of buckets, and the value is the page where the bucket begins, or,
//! if that is 0, the bucket itself. A branch's elements are the first keys of other pages. Numbers are little-endian.

mod layout;
mod reader;
mod writer;

pub use reader::{Bucket, ReadAt, ReadError, Reader};
pub use writer::{WriteError, Writer};

/// Page size of the files that are written here, in bytes: that of nearly every etcd.
pub const PAGE_BYTES: usize = 4096;

/// Whether a file that begins with these bytes can be one of bbolt's; 32 are enough.
#[must_use]
pub fn begins_as_one(bytes: &[u8]) -> bool {
    bytes.get(layout::HEADER..).is_some_and(|meta| meta.starts_with(&layout::MAGIC.to_le_bytes()))
}

#[cfg(test)]
mod tests;
