//! The command that records which values no member has (ADR 15).

use bytes::Bytes;

use crate::values::ValueId;

/// One version of a key.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct KeyVersion {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The revision that wrote it.
    #[prost(int64, tag = "2")]
    pub revision: i64,
}

impl From<ValueId> for KeyVersion {
    fn from(id: ValueId) -> Self {
        Self { key: id.key, revision: id.revision }
    }
}

/// Declares values lost or found, and may decide an earlier entry that waits for one.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct DeclareLoss {
    /// Values that no member has. A version that is no longer current is ignored.
    #[prost(message, repeated, tag = "1")]
    pub lost: Vec<KeyVersion>,
    /// Lost values of which an intact copy has turned up.
    #[prost(message, repeated, tag = "2")]
    pub found: Vec<KeyVersion>,
    /// The index of the entry that this decides, or 0. Only the first decision for an entry counts.
    #[prost(uint64, tag = "3")]
    pub entry: u64,
    /// Whether that entry is applied with checksums in place of values. Otherwise it fails.
    #[prost(bool, tag = "4")]
    pub by_checksum: bool,
}
