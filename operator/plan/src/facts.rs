//! The snapshot of a cluster's state from which the plan and the status are made.
//!
//! This is plain data. The caller gathers it, from an API server's objects or from processes on this machine, and measures the ages.

mod archive;
mod integrity;
mod previous;
mod queries;
mod restore;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use self::archive::Archive;
pub use self::integrity::{Integrity, Scrub};
pub use self::previous::{Previous, Survivor, backup_founder};
pub use self::restore::{Restore, Staged, Staging};
pub use crate::application::{Application, Divergence, NextVersion, Side, StateMachine};
pub use crate::exclusions::Exclusions;
use crate::founding::Founding;
use crate::ids::{ClusterId, ClusterName, ConfigurationIndex, Index, MemberId, PerPool, PodId, Term};
pub use crate::pools::{PoolFacts, RosterRole};
use crate::recovery::Recovery;
use crate::rollout::Rollout;
pub use crate::volumes::Volumes;

/// Everything that a decision is made from.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The resource's name.
    pub name: ClusterName,
    /// The StatefulSets. The other fields cover the pods of all of them.
    pub pools: PerPool<PoolFacts>,
    /// `spec.paused`: nothing may be changed.
    pub paused: bool,
    /// `spec.hibernated`: no pods are wanted for now; the volumes and the roster stay.
    pub hibernated: bool,
    /// The snapshot file that a new cluster begins with; a cluster that exists ignores it.
    pub restore: Option<Restore>,
    /// Whether damaged or unreachable volumes are replaced automatically, and after how long.
    pub repair: Repair,
    /// Whether outdated pods are restarted automatically.
    pub restart_outdated: bool,
    /// Whether this cluster may restart outdated pods now; only a limited number of clusters do so at once.
    pub may_roll: bool,
    /// What else a rolling update depends on.
    pub rollout: Rollout,
    /// The founding register, as read for this snapshot.
    pub founding: Founding,
    /// The requested, current or last recovery.
    pub recovery: Recovery,
    /// The pods that exist; a wanted pod without an entry counts as silent.
    pub pods: BTreeMap<PodId, Pod>,
    /// Cluster ids that are written on volumes, whether or not a pod uses them.
    pub volume_clusters: BTreeMap<PodId, ClusterId>,
    /// Volumes marked `keep`, which may hold the only copy of acknowledged writes: only a person replaces them.
    pub kept: BTreeSet<PodId>,
    /// Volumes of running pods whose deletion was asked for: each vanishes when its pod stops.
    pub terminating: BTreeSet<PodId>,
    /// The application's volumes, and the storage class of the sidecars'.
    pub volumes: Volumes,
    /// A fresh random id, used if this decision permits a founding and dropped otherwise.
    pub fresh_cluster: ClusterId,
    /// The revision at which a restore or recovery starts now, from the caller's clock; 0 if the clock is unusable.
    pub revision_floor: i64,
}

/// Whether damaged or unreachable volumes are replaced automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// After the member was unhealthy for this long.
    After(Duration),
    /// Never.
    ByHand,
}

/// One pod (or process).
#[derive(Clone, Debug)]
pub struct Pod {
    /// What its member said.
    pub answer: Answer,
    /// It runs with another configuration than the spec asks for.
    pub outdated: bool,
    /// How long it has not been healthy; zero while it is.
    pub unhealthy_for: Duration,
    /// How long the leader has matched no new entry of this member although entries are missing; zero otherwise.
    pub stuck_for: Duration,
    /// Whether the member's readiness probe succeeds: a silent member that serves is alive, and only the operator cannot reach it.
    pub serves: bool,
    /// Whether all containers are ready, those beside the sidecar included.
    pub containers_ready: bool,
    /// The lost node that the pod is on, or that alone has its volume: such a pod can neither be stopped in order nor start elsewhere.
    pub lost_node: Option<String>,
}

impl Pod {
    /// Its report, if it answered.
    #[must_use]
    pub fn report(&self) -> Option<&Report> {
        match &self.answer {
            Answer::Report(report) => Some(report),
            Answer::Silent(_) => None,
        }
    }
}

/// What a member said.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Nothing in time, or nothing that can be believed; the text says which.
    Silent(String),
    /// Its report.
    Report(Box<Report>),
}

/// Where a process stands between an empty disk and a serving member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberPhase {
    /// An empty disk that waits to be founded or to find a cluster.
    Empty,
    /// It asked to join.
    Joining,
    /// It runs a raft node.
    Member,
    /// It was removed from the cluster and waits.
    Removed,
    /// It halted on its disk, and neither votes nor serves.
    Faulted,
}

/// The kind of fault that a member halted on; only [`FaultKind::Damaged`] proves that the disk is of no use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FaultKind {
    /// The sidecar does not say, or names a kind that is not known here.
    #[default]
    Unknown,
    /// A checksum fails, or files are missing: no version can read it.
    Damaged,
    /// The identity on the disk is missing or damaged, or it is another member's.
    Identity,
    /// An older copy of the volume was put back.
    RolledBack,
    /// An elected leader contradicts entries that are committed here: this may be the only copy of acknowledged writes.
    Diverged,
    /// The data is whole but cannot be decoded: a newer version wrote it, or there is a bug.
    Undecodable,
}

impl FaultKind {
    /// All kinds.
    pub const ALL: [Self; 6] =
        [Self::Unknown, Self::Damaged, Self::Identity, Self::RolledBack, Self::Diverged, Self::Undecodable];
}

impl std::fmt::Display for FaultKind {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::Unknown => "UNKNOWN",
            Self::Damaged => "DAMAGED",
            Self::Identity => "IDENTITY",
            Self::RolledBack => "ROLLED_BACK",
            Self::Diverged => "DIVERGED",
            Self::Undecodable => "UNDECODABLE",
        })
    }
}

/// What a member is in raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftRole {
    /// None: it runs no raft node.
    None,
    /// It follows.
    Follower,
    /// It asks for votes.
    Candidate,
    /// It leads, as far as it knows.
    Leader,
    /// It does not vote.
    Learner,
}

/// A set of names that may be members.
pub type Roster = BTreeMap<String, RosterRole>;

/// A configuration, as applied by the member that reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Configuration {
    /// The voters; of a joint configuration, the incoming half.
    pub voters: BTreeSet<MemberId>,
    /// The learners.
    pub learners: BTreeSet<MemberId>,
    /// The outgoing half of a joint configuration; empty otherwise.
    pub voters_outgoing: BTreeSet<MemberId>,
    /// Voters of the outgoing half that become learners.
    pub learners_next: BTreeSet<MemberId>,
}

impl Configuration {
    /// Whether two majorities are needed at present.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.voters_outgoing.is_empty() || !self.learners_next.is_empty()
    }

    /// Whether an id is in any of these sets.
    #[must_use]
    pub fn names(&self, id: MemberId) -> bool {
        self.voters.contains(&id)
            || self.learners.contains(&id)
            || self.voters_outgoing.contains(&id)
            || self.learners_next.contains(&id)
    }
}

/// One member, as another one knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its id.
    pub id: MemberId,
    /// Its pod's name.
    pub name: String,
    /// Its address, `host:port`.
    pub address: String,
    /// How it follows its leader; only the leader's report has this.
    pub progress: Option<Progress>,
}

/// How a member follows, as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The last entry up to which its log is known to match the leader's; 0 if none was matched in the leader's term.
    pub matched: Index,
    /// Entries that `matched` is behind the leader's commit.
    pub lag: u64,
    /// How long ago the leader heard from it; absent if never in its term.
    pub last_contact: Option<Duration>,
    /// The leader heard from it within an election timeout.
    pub active: bool,
}

/// A member's whole report.
#[derive(Clone, Debug)]
pub struct Report {
    /// Its phase.
    pub phase: MemberPhase,
    /// The cluster that is written on its disk.
    pub cluster: Option<ClusterId>,
    /// The member that is written on its disk.
    pub member: MemberId,
    /// The address that it goes by, `host:port`.
    pub address: String,
    /// The version of its sidecar.
    pub version: String,
    /// What it is in raft.
    pub role: RaftRole,
    /// Its term.
    pub term: Term,
    /// Whom it believes to lead.
    pub leader: Option<MemberId>,
    /// The last entry that it knows to be committed.
    pub commit: Index,
    /// The last entry that it has applied.
    pub applied: Index,
    /// It applied the entry after which clients are served.
    pub formed: bool,
    /// The cluster's feature level; 0 if its version does not say.
    pub level: u32,
    /// The last membership entry that it applied.
    pub configuration_index: ConfigurationIndex,
    /// The highest membership entry whose commit it has persisted.
    pub durable_configuration_index: ConfigurationIndex,
    /// The configuration that it applied.
    pub configuration: Configuration,
    /// The members that it knows.
    pub peers: Vec<Peer>,
    /// The names that may be members.
    pub roster: Roster,
    /// Clusters that its disk has forgotten for ever.
    pub abandoned: BTreeSet<ClusterId>,
    /// It was told never to campaign again in this run.
    pub draining: bool,
    /// Why it refuses writes that grow the state, and the remedy; empty if it accepts them.
    pub writes_refused: String,
    /// Whether its disk has no room for what log and snapshot need.
    pub disk_full: bool,
    /// The damage on its disk; `None` without a node, or if its version does not say.
    pub integrity: Option<Integrity>,
    /// The size of its keys with their history, and what it may grow to (0 if its version does not say), in bytes.
    pub space: (u64, u64),
    /// The memory that its keyspace takes; 0 if its version does not say.
    pub keyspace_memory_bytes: u64,
    /// How the application beside it does; `None` if it feeds none.
    pub application: Option<StateMachine>,
    /// How that application differs from those of the voters; `None` if it does not.
    pub divergence: Option<Divergence>,
    /// The operation of the application that fails, with its error, or why its version is refused; empty if there is none.
    pub application_failure: String,
    /// What it waits for, in its own words.
    pub waiting_for: String,
    /// What it halted on.
    pub fault: String,
    /// The kind of that fault; `Unknown` if it did not halt.
    pub fault_kind: FaultKind,
    /// Why it cannot use the client port's certificate files; empty if it can, or has no TLS.
    pub tls_problem: String,
    /// The snapshot file that waits on its empty disk.
    pub staged: Option<Staged>,
    /// Why the cluster may differ from the etcd that it was migrated from; empty if nothing is known against it.
    pub migration_problem: String,
    /// What an archiver has recently reported to it.
    pub archive: Option<Archive>,
    /// How many keys it excluded, if this process bootstrapped the cluster with exclusions.
    pub excluded_keys: Option<u64>,
    /// What its volume holds of the cluster that was retired last; `None` until it has read that.
    pub previous: Option<Previous>,
}

impl Report {
    /// The state of the member's replica; `None` without `spec.application`.
    #[must_use]
    pub fn replica(&self) -> Option<Application> {
        self.application.as_ref().map(|machine| machine.state)
    }

    /// Whether the member has a replica that [is live](Application::is_live).
    #[must_use]
    pub fn has_live_replica(&self) -> bool {
        self.replica().is_some_and(Application::is_live)
    }
}
