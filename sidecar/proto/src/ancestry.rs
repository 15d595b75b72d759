//! Where a cluster's data came from (ADR 21). Cluster IDs are 16 hexadecimal digits.

use serde::{Deserialize, Serialize};

/// The key of the cluster's metadata that holds an [`Ancestry`] as JSON.
pub const METADATA_KEY: &str = "outrigger.dev/ancestry";
/// Only the most recent ancestors and retired clusters are kept.
const MAX_IDS: usize = 64;

/// What the bootstrapping member knew about the origin of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ancestry {
    /// The cluster that this describes. A stored key may describe another one, from whose backup it was copied.
    pub cluster: String,
    /// The clusters that the data came through, nearest first; empty for a cluster that started empty.
    ///
    /// A file that another program wrote has a [`file_id`] instead of a cluster ID.
    pub from: Vec<String>,
    /// The last entry of the nearest one that the data includes; 0 for another program's file.
    pub index: u64,
    /// The revision of that data.
    pub revision: i64,
    /// The clusters that recoveries have stopped permanently, most recent first.
    pub retired: Vec<String>,
}

impl Ancestry {
    /// Drops the oldest IDs, so that the size is bounded.
    #[must_use]
    pub fn truncated(mut self) -> Self {
        self.from.truncate(MAX_IDS);
        self.retired.truncate(MAX_IDS);
        self
    }
}

/// A cluster ID as text.
#[must_use]
pub fn cluster_id(id: u64) -> String {
    format!("{id:016x}")
}

/// Identifies a snapshot file that names no cluster, such as one of etcd.
#[must_use]
pub fn file_id(sha256: &[u8]) -> String {
    format!("file-{:016x}", u64::from_be_bytes(sha256.first_chunk().copied().unwrap_or_default()))
}
