//! A run as data: its size, its seed, and every fault with its time.
//!
//! A seed expands to a schedule, a failing run is shrunk to one, and a file replays one.

mod database;
mod pods;
mod validate;
mod values;

use serde::{Deserialize, Serialize};

pub use database::{Container, DatabaseFault, Impairment, Target};
pub use outrigger_storage::testing::ValueCall;
pub use pods::{ARBITER, Numbering};
pub use validate::{REPLICAS, SECONDS};
pub use values::ValueFault;

/// In a run with learners, this pod is the first learner, and only the pods before it can be voters.
pub const FIRST_LEARNER: u8 = 3;
/// The most learners of a run.
pub const MOST_LEARNERS: u8 = 4;

/// A whole run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schedule {
    /// The seed of all random draws: network, disks, clients and operator.
    pub seed: u64,
    /// `spec.replicas` at the beginning: one of [`REPLICAS`].
    pub replicas: u8,
    /// `spec.learners` at the beginning. A run that begins without learners never has any.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub learners: u8,
    /// `spec.arbiter`, which allows 2 and 4 replicas. The arbiter is pod [`ARBITER`], and later pods have the next higher number.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub arbiter: bool,
    /// The number of clients.
    pub clients: u8,
    /// Length of the safety phase in simulated seconds; healing and the liveness phase follow.
    pub seconds: u32,
    /// A planted bug by name; only in a build that has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mutant: Option<String>,
    /// The cluster begins with a snapshot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restores: bool,
    /// Beside each pod runs an application with a state machine of its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub apps: bool,
    /// Users write while their permissions change, and auth is enabled and disabled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auth: bool,
    /// Beside each pod runs a database with a primary and a synchronous standby.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub database: bool,
    /// In order of time.
    pub faults: Vec<Fault>,
}

const fn is_zero(count: &u8) -> bool {
    *count == 0
}

/// One fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// Simulated milliseconds after the start.
    pub at_ms: u64,
    /// What happens.
    pub kind: Kind,
}

/// What can happen.
///
/// Pods are named by ordinal; a fault on a missing pod does nothing. Durations are in simulated milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "a field says what its name says; units stand above")]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum Kind {
    /// `kill -9`; the pod comes back.
    Kill { pod: u8 },
    /// The machine loses its power: what was not synced is gone, torn, or there.
    PowerCut { pod: u8 },
    /// All machines lose their power at once.
    PowerCutAll,
    /// The process ends after `changes` more changes to its disk, wherever that is; with `power`, by a power cut.
    Fuse { pod: u8, changes: u32, power: bool },
    /// The process ends now, and the next one after `changes` changes to its disk: in opening it, in recovery, or later.
    FuseAtStart { pod: u8, changes: u32, power: bool },
    /// The power fails in the middle of each of the next `times` writes of the log.
    TornWrites { pod: u8, times: u8 },
    /// The volume and the pod are deleted; the pod comes back on an empty volume.
    Wipe { pod: u8 },
    /// SIGSTOP, or a frozen machine.
    Pause { pod: u8, ms: u32 },
    /// These pods on one side, all others on the other.
    Partition { side: Vec<u8>, ms: u32 },
    /// Nothing that `from` sends arrives at `to`.
    OneWay { from: u8, to: u8, ms: u32 },
    /// Of 1000 messages, `drop` are lost, `duplicate` are duplicated and `late` are late.
    Lossy { drop: u16, duplicate: u16, late: u16, ms: u32 },
    /// Every message takes up to `extra_ms` longer.
    SlowNetwork { extra_ms: u16, ms: u32 },
    /// Every sync takes up to `sync_ms` longer.
    SlowDisk { pod: u8, sync_ms: u16, ms: u32 },
    /// No WAL write completes.
    HungDisk { pod: u8, ms: u32 },
    /// The disk has no room for anything more.
    FullDisk { pod: u8, ms: u32 },
    /// The next sync fails.
    FailedSync { pod: u8 },
    /// The next read from any file but a value file fails, in this process or the next one.
    FailedRead { pod: u8 },
    /// A bit of the log, before its last frame, of a snapshot, or of the identity flips; then the process is killed.
    Rot { pod: u8 },
    /// A block of the log, before its last frame, holds what was written for another place, or nothing; then the process is killed.
    MisplacedWrite { pod: u8 },
    /// A person moves the leadership.
    Transfer { to: u8 },
    /// `kubectl scale`.
    Scale { replicas: u8 },
    /// `spec.learners` changes.
    ScaleLearners { learners: u8 },
    /// A snapshot is taken, however small the log is.
    Snapshot { pod: u8 },
    /// The clock runs at `per_mille` thousandths of its speed.
    ClockDrift { pod: u8, per_mille: u16, ms: u32 },
    /// The pod comes back under another address, maybe one that another pod had.
    Move { pod: u8 },
    /// A follower is told, wrongly, that its leader's process is gone.
    FalseAlarm { pod: u8 },
    /// The operator dies in the middle of what it does.
    OperatorCrash,
    /// A second operator does not know that it lost its lease.
    TwoOperators { ms: u32 },
    /// Each step of the operator takes up to `delay_ms` longer, so that it acts on old facts.
    SlowOperator { delay_ms: u32, ms: u32 },
    /// Somebody deletes the founding register.
    ForgetRegister,
    /// The pods' template changes: all of them are to be restarted in order.
    Roll,
    /// The applier stands still for a while.
    SlowApplier { pod: u8, ms: u32 },
    /// The state counts as having used up its quota.
    UsedUpQuota { pod: u8, ms: u32 },
    /// The keyspace grows until the member has no memory for more, and shrinks again.
    LowMemory { pod: u8, ms: u32 },
    /// A few stored values are damaged, and the process keeps running.
    ValueRot { pod: u8 },
    /// The next such call to a value file fails, in this process or a later one; with `power`, a power cut follows.
    FailedValueCall {
        pod: u8,
        #[serde(with = "ValueCallName")]
        call: ValueCall,
        power: bool,
    },
    /// Damage to value files.
    Values(ValueFault),
    /// An edit or a fault in a run with a database.
    Database(DatabaseFault),
}

/// How a schedule's file spells a [`ValueCall`].
#[derive(Serialize, Deserialize)]
#[serde(remote = "ValueCall", rename_all = "camelCase")]
enum ValueCallName {
    Create,
    Write,
    Sync,
    Read,
    Delete,
}

/// Stands in place of a pod for the whole cluster.
pub const WHOLE: u8 = u8::MAX;

impl Kind {
    /// Its name, for the coverage.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Kill { .. } => "kill",
            Self::PowerCut { .. } => "power cut",
            Self::PowerCutAll => "power cut of all",
            Self::Fuse { power: false, .. } => "kill at a write",
            Self::Fuse { power: true, .. } => "power cut at a write",
            Self::FuseAtStart { .. } => "end at a write of the start",
            Self::TornWrites { .. } => "torn writes",
            Self::Wipe { .. } => "wiped volume",
            Self::Pause { .. } => "pause",
            Self::Partition { .. } => "partition",
            Self::OneWay { .. } => "one-way loss",
            Self::Lossy { .. } => "lossy network",
            Self::SlowNetwork { .. } => "slow network",
            Self::SlowDisk { .. } => "slow disk",
            Self::HungDisk { .. } => "hung disk",
            Self::FullDisk { .. } => "full disk",
            Self::FailedSync { .. } => "failed sync",
            Self::FailedRead { .. } => "failed read",
            Self::Rot { .. } => "bit rot",
            Self::MisplacedWrite { .. } => "misplaced write",
            Self::Transfer { .. } => "transfer",
            Self::Scale { .. } => "scale",
            Self::ScaleLearners { .. } => "scale of learners",
            Self::Snapshot { .. } => "snapshot",
            Self::ClockDrift { .. } => "clock drift",
            Self::Move { .. } => "address change",
            Self::FalseAlarm { .. } => "false alarm",
            Self::OperatorCrash => "operator crash",
            Self::TwoOperators { .. } => "two operators",
            Self::SlowOperator { .. } => "slow operator",
            Self::ForgetRegister => "register forgotten",
            Self::Roll => "roll",
            Self::SlowApplier { .. } => "slow applier",
            Self::LowMemory { .. } => "low memory",
            Self::UsedUpQuota { .. } => "used-up quota",
            Self::ValueRot { .. } => "bit rot in a value",
            Self::FailedValueCall { .. } => "failed call to a value file",
            Self::Values(fault) => fault.name(),
            Self::Database(fault) => fault.name(),
        }
    }

    /// The pod that has to feel the fault before it counts; `None` if it counts at once.
    ///
    /// A slow disk that nothing is written to, or a loss of messages where none is sent, has tested nothing. [`WHOLE`] means that
    /// the fault belongs to no pod in particular.
    #[must_use]
    pub const fn felt_by(&self) -> Option<u8> {
        match self {
            Self::Fuse { pod, .. }
            | Self::FuseAtStart { pod, .. }
            | Self::TornWrites { pod, .. }
            | Self::SlowDisk { pod, .. }
            | Self::HungDisk { pod, .. }
            | Self::FullDisk { pod, .. }
            | Self::FailedSync { pod }
            | Self::FailedRead { pod }
            | Self::FailedValueCall { pod, .. }
            | Self::Values(ValueFault::HungReads { pod, .. })
            | Self::ClockDrift { pod, .. }
            | Self::SlowApplier { pod, .. }
            | Self::LowMemory { pod, .. }
            | Self::UsedUpQuota { pod, .. } => Some(*pod),
            Self::Partition { .. }
            | Self::OneWay { .. }
            | Self::Lossy { .. }
            | Self::SlowNetwork { .. }
            | Self::Transfer { .. }
            | Self::TwoOperators { .. }
            | Self::SlowOperator { .. } => Some(WHOLE),
            Self::Kill { .. }
            | Self::PowerCut { .. }
            | Self::PowerCutAll
            | Self::Wipe { .. }
            | Self::Pause { .. }
            | Self::Rot { .. }
            | Self::ValueRot { .. }
            | Self::MisplacedWrite { .. }
            | Self::Scale { .. }
            | Self::ScaleLearners { .. }
            | Self::Snapshot { .. }
            | Self::Move { .. }
            | Self::FalseAlarm { .. }
            | Self::OperatorCrash
            | Self::ForgetRegister
            | Self::Values(_)
            | Self::Database(_)
            | Self::Roll => None,
        }
    }

    /// All names but those of [`ValueFault`] and [`DatabaseFault`], to check that a set of runs has met each.
    pub const NAMES: [&'static str; 37] = [
        "kill",
        "power cut",
        "power cut of all",
        "kill at a write",
        "power cut at a write",
        "wiped volume",
        "pause",
        "partition",
        "one-way loss",
        "lossy network",
        "slow network",
        "slow disk",
        "full disk",
        "failed sync",
        "bit rot",
        "transfer",
        "scale",
        "snapshot",
        "clock drift",
        "address change",
        "false alarm",
        "operator crash",
        "two operators",
        "slow operator",
        "register forgotten",
        "roll",
        "slow applier",
        "end at a write of the start",
        "torn writes",
        "failed read",
        "misplaced write",
        "used-up quota",
        "hung disk",
        "scale of learners",
        "bit rot in a value",
        "failed call to a value file",
        "low memory",
    ];
}
