//! Brings a migrated keyspace up to date with etcd, before any client has written to it (ADR 23).
//!
//! A put would give a key a new revision and version. This command changes the keys as if etcd's snapshot had had them, so the copy stays
//! exact. It creates no revision and no event, which is why it is refused once the cluster has a history of its own.

use crate::mvcc::response::KeyValue;

/// The most keys in one command.
pub const MAX_AMENDED_KEYS: usize = 1 << 10;

/// Replaces or deletes keys from before the cluster's first revision. It needs feature level 4.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct Amend {
    /// The cluster's first revision, at which it must still be.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// The keys as etcd has them. One with version 0 is deleted.
    #[prost(message, repeated, tag = "2")]
    pub pairs: Vec<KeyValue>,
}
