//! The edits and faults of a run with a database.

use serde::{Deserialize, Serialize};

/// What happens to the database or to its spec. Durations are in simulated milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "a field says what its name says; units stand above")]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum DatabaseFault {
    /// A container gets a new image, in the last template that worked. The sidecar's is updated in place.
    Edit { container: Container, broken: bool },
    /// The spec returns to the last template that worked.
    Revert,
    /// `spec.storage.storageClassName` changes to the other one of two classes.
    StorageClass,
    /// `spec.hibernated` is true for a while.
    Hibernate { ms: u32 },
    /// A person moves the primary to this pod, if it is streaming.
    Switchover { to: u8 },
    /// A container is killed, and does not start for a while.
    Crash { target: Target, container: Container, ms: u32 },
    /// A disk or network fault.
    Impair { target: Target, how: Impairment, ms: u32 },
}

/// A disk or network fault of a pod. The disk is that of its member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum Impairment {
    /// It is cut off from the other pods, the clients and the operator.
    Partition,
    /// It receives nothing from the other pods.
    NothingArrives,
    /// No other pod receives anything from it.
    NothingLeaves,
    /// The pod `to` receives nothing from it.
    OneWay { to: u8 },
    /// Messages between all members take up to `extra_ms` longer.
    SlowNetwork { extra_ms: u16 },
    /// Of 1000 messages between all members, `drop` are lost and as many are late.
    LossyNetwork { drop: u16 },
    /// Every sync takes up to `sync_ms` longer.
    SlowDisk { sync_ms: u16 },
    /// No WAL write completes.
    HungDisk,
    /// The disk has no free space.
    FullDisk,
    /// Its node loses power, which ends both containers.
    PowerLoss,
}

/// A container of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Container {
    /// Patroni and PostgreSQL.
    Database,
    /// The member.
    Sidecar,
}

/// The pod that a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Target {
    /// The pod that was promoted last.
    Primary,
    /// The synchronous standby.
    Standby,
    /// The pod whose member leads.
    RaftLeader,
    /// A pod by its ordinal.
    Pod(u8),
}

impl DatabaseFault {
    /// All names, to check that a set of runs has met each.
    pub const NAMES: [&'static str; 10] = [
        "new template",
        "broken template",
        "revert",
        "storage class",
        "hibernation",
        "switchover",
        "container crash",
        "network fault beside a database",
        "disk fault beside a database",
        "power loss of a database",
    ];

    /// Its name, for the coverage.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Edit { broken: false, .. } => "new template",
            Self::Edit { broken: true, .. } => "broken template",
            Self::Revert => "revert",
            Self::StorageClass => "storage class",
            Self::Hibernate { .. } => "hibernation",
            Self::Switchover { .. } => "switchover",
            Self::Crash { .. } => "container crash",
            Self::Impair { how, .. } => match how {
                Impairment::Partition
                | Impairment::NothingArrives
                | Impairment::NothingLeaves
                | Impairment::OneWay { .. }
                | Impairment::SlowNetwork { .. }
                | Impairment::LossyNetwork { .. } => "network fault beside a database",
                Impairment::SlowDisk { .. } | Impairment::HungDisk | Impairment::FullDisk => {
                    "disk fault beside a database"
                }
                Impairment::PowerLoss => "power loss of a database",
            },
        }
    }
}
