//! The log entry of an automatic compaction. Snapshots store its summary in the same encoding.

use bytes::Bytes;

/// Drops history below a revision like [`crate::mvcc::Compact`], and keeps a summary of it.
///
/// The proposer computes the summary, so applying takes constant time and members need not agree on how it is computed.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct AutoCompact {
    /// The oldest revision that can be read afterwards.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// Covers the writes below `revision`, and replaces the previous summary.
    #[prost(message, required, tag = "2")]
    pub summary: HistorySummary,
}

/// For every key, an upper bound on the revisions of its compacted puts and deletes.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct HistorySummary {
    /// The first revision that is covered.
    #[prost(int64, tag = "1")]
    pub since: i64,
    /// Sorted by key. No key before the first one was put.
    #[prost(message, repeated, tag = "2")]
    pub puts: Vec<SummaryEntry>,
    /// Like `puts`, for deletes.
    #[prost(message, repeated, tag = "3")]
    pub deletes: Vec<SummaryEntry>,
}

/// A key, and the gap between it and the key of the next entry.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct SummaryEntry {
    /// A key of 256 bytes also stands for all longer keys that start with it.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The revision of the key's last write.
    #[prost(int64, tag = "2")]
    pub revision: i64,
    /// No key in the gap was written after this revision; 0 if none was written.
    #[prost(int64, tag = "3")]
    pub gap_revision: i64,
}
