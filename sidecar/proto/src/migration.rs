//! What a cluster records about its migration from etcd (ADR 23).

use serde::{Deserialize, Serialize};

/// The key of the cluster's metadata that holds a [`Record`] as JSON.
pub const METADATA_KEY: &str = "outrigger.dev/migration";

/// Written with the cluster's first snapshot, so that an interrupted migration can be verified later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The cluster that this describes. A restore copies the key into another one.
    pub cluster: String,
    /// etcd's cluster ID.
    pub source: String,
    /// The revision of etcd's snapshot.
    pub revision: i64,
    /// etcd's auth revision before the snapshot, or 0.
    pub auth_revision: u64,
    /// The revision at which this cluster has the same keys.
    pub first_revision: i64,
    /// Whether both were compared and found equal.
    pub verified: bool,
}
