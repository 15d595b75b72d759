//! What a cluster records about its migration from etcd (ADR 23).

use serde::{Deserialize, Serialize};

/// The key of the cluster's metadata that holds a [`Record`] as JSON.
pub const METADATA_KEY: &str = "outrigger.dev/migration";

/// The problem of a copy that no run has checked to the end.
pub const UNFINISHED: &str = "the migration is unfinished, so this cluster may lack etcd's latest changes, and its leases do not expire";
/// Ends every problem of a copy whose clients have not been told to switch.
pub const LEASES_HELD: &str = "its leases do not expire";
/// What a person does about a [`Record::problem`].
pub const REMEDY: &str = "run `migrate` again, which names the changes and the remedy, or keep the cluster as it is with `migrate --accept`";

/// Written with the cluster's first snapshot, so that an interrupted migration can be continued, and a finished one checked again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The cluster that this describes. A restore copies the key into another one.
    pub cluster: String,
    /// etcd's cluster ID.
    pub source: String,
    /// The revision of etcd that the copy has reached.
    pub revision: i64,
    /// etcd's auth revision before the snapshot. A stored record may have 0 for etcd 3.4.
    pub auth_revision: u64,
    /// The revision at which this cluster has the same keys.
    pub first_revision: i64,
    /// Whether clients were told to switch, or a person has accepted the copy. From then on, nothing is copied.
    pub verified: bool,
    /// Whether all keys were compared and found equal.
    #[serde(default)]
    pub compared: bool,
    /// etcd's hash of its history up to `revision`. It is removed before the copy is changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<History>,
    /// Whether etcd had authentication enabled, which its auth revision does not show.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth_enabled: Option<bool>,
    /// etcd's leases when its clients had stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leases: Option<Leases>,
    /// Whether the copy was made while etcd's clients ran. A client that writes to it before the switch has then seen old data.
    #[serde(default)]
    pub prepared: bool,
    /// The sum of the copy's lease IDs after the last catch-up. Another sum means that a client has granted or revoked a lease here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_sum: Option<i64>,
    /// Where etcd stood when the last check failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_at: Option<Checked>,
    /// A person has accepted etcd's changes up to this revision, so later checks start after it.
    #[serde(default)]
    pub accepted_revision: i64,
    /// Why the cluster may differ from etcd; empty if nothing is known against it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub problem: String,
}

/// A response of etcd's `HashKV`. A restored etcd keeps its cluster ID and reuses revisions, but it has another hash for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The last revision that the hash covers.
    pub revision: i64,
    /// The revision up to which etcd had compacted. The hash depends on it.
    pub compact_revision: i64,
    /// The hash.
    pub hash: u32,
}

/// The state of etcd up to which a check has reported its changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checked {
    /// Its revision.
    pub revision: i64,
    /// Its auth revision.
    pub auth_revision: u64,
    /// Whether authentication was enabled.
    pub auth_enabled: bool,
}

impl Record {
    /// The last revision of etcd that needs no check.
    #[must_use]
    pub fn settled_revision(&self) -> i64 {
        self.revision.max(self.accepted_revision)
    }

    /// The record after a person has accepted the copy, with the changes that the last check has reported.
    #[must_use]
    pub fn accepted(mut self) -> Self {
        if let Some(Checked { revision, auth_revision, auth_enabled }) = self.failed_at.take() {
            self.accepted_revision = revision;
            self.auth_revision = auth_revision;
            self.auth_enabled = Some(auth_enabled);
            self.leases = None;
        }
        Self { verified: true, problem: String::new(), ..self }
    }
}

/// The time that etcd's leases had left. Granting, renewing or revoking a lease changes no revision, but it changes this.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leases {
    /// etcd's Raft term. A new leader renews every lease itself.
    pub term: u64,
    /// When the first request was sent, in milliseconds since the Unix epoch.
    pub from_millis: i64,
    /// When the last response arrived.
    pub until_millis: i64,
    /// The whole seconds that were left, by lease ID.
    pub seconds_left: std::collections::BTreeMap<i64, i64>,
    /// Whether the leases with the least time left are omitted, because a metadata value has at most 64 KiB.
    pub is_partial: bool,
}
