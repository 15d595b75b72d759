//! A node's status: one consistent set of facts for the API, the metrics and readiness.

use crate::error::Refusal;
use crate::level::Level;
use crate::log::ConfState;
use crate::memory_pressure::Pressure;
use crate::roster::{RosterEntry, Route};
use crate::types::{ClusterId, Index, MemberId, Term};

/// A member's role in raft.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Follows, or knows no leader.
    #[default]
    Follower,
    /// Asks for votes, or for pre-votes.
    Candidate,
    /// Leads.
    Leader,
    /// Never votes.
    Learner,
}

/// A member as this node knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Id, name, address, version.
    pub route: Route,
    /// Whether it votes, in either half of the configuration.
    pub voter: bool,
    /// Whether it is a learner, now or after the joint configuration is left.
    pub learner: bool,
    /// Whether it has said that it is an arbiter, or the log says so.
    pub arbiter: bool,
    /// The replication progress; only the leader knows it.
    pub progress: Option<ProgressStatus>,
}

/// The health of a member's replica of the application. The numbers are sent to peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ::prost::Enumeration)]
#[repr(i32)]
pub enum ReplicaHealth {
    /// The member has no application, or has not reported.
    Unknown = 0,
    /// The replica has been absent, hung or crashing for too long, so its member should not lead.
    Down = 1,
    /// It has just started or stopped, or is busy.
    Unsteady = 2,
    /// It is up to date and responds.
    Live = 3,
}

/// What a member tells its leader about its replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaReport {
    /// Whether it can do the leader's work.
    pub health: ReplicaHealth,
    /// The highest application version that it supports; `None` while it is not connected.
    pub version: Option<u32>,
}

/// What a leader knows of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProgressStatus {
    /// Highest index known to be in its log.
    pub matched: Index,
    /// Highest commit index known to it.
    pub committed: Index,
    /// Ticks since the member was last heard; `None` if it was never heard in this leader's term.
    pub last_contact_ticks: Option<u64>,
    /// The newest configuration index that the member reported as applied and durably committed.
    pub configuration_index: Index,
    /// Whether the member reported that its disk has no room for the log's reserve.
    pub disk_full: bool,
    /// Whether the member reported that it never campaigns again.
    pub draining: bool,
    /// Its replica, if the member has reported recently.
    pub replica: ReplicaReport,
}

/// The facts that callers act on at once; a changed glance is worth a new status.
///
/// It is cheap enough to compare after every flush.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Glance {
    /// The member's role in raft.
    pub role: Role,
    /// The term.
    pub term: Term,
    /// Who leads, if known.
    pub leader: Option<MemberId>,
    /// Whether clients are served.
    pub formed: bool,
    /// Index of the last applied membership entry.
    pub configuration_index: Index,
    /// The highest configuration index whose commit is durable on this disk.
    pub durable_configuration_index: Index,
    /// The counter of [`crate::node::Node::routes`].
    pub routes: u64,
    /// Whether it never campaigns again.
    pub draining: bool,
}

/// What a member is short of.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shortage {
    /// The disk has no room for the reserve that log and snapshot need.
    pub disk: bool,
    /// The state has reached its quota.
    pub quota: bool,
    /// The reserve is used up, too: the log has only the rest of its last segment.
    pub log: bool,
    /// How much a log that is short of room may still have on its way to the disk. With 0, the rest is for terms and votes.
    pub log_allowance_bytes: u64,
    /// How close the state is to what the memory limit holds.
    pub memory: Pressure,
}

/// Which components have recently made no progress for an election timeout, and at least a second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stall {
    /// A WAL write did not complete.
    pub wal: bool,
    /// Committed entries were not applied.
    pub applier: bool,
    /// A read of a value file is overdue.
    pub reads: bool,
    /// Clients should use another member: reads hang, a healthy quorum exists, or there was no progress for 30 timeouts.
    pub is_unhealthy: bool,
}

/// One consistent set of facts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeStatus {
    /// This cluster.
    pub cluster: ClusterId,
    /// This member.
    pub member: MemberId,
    /// This member's role in raft.
    pub role: Role,
    /// The term.
    pub term: Term,
    /// Who leads, if known.
    pub leader: Option<MemberId>,
    /// Commit index.
    pub commit: Index,
    /// On the leader, the highest index that a follower may have committed before it.
    pub floor: Index,
    /// Index of the published view.
    pub applied: Index,
    /// Last index of the log.
    pub last: Index,
    /// The term of the log's last entry.
    pub last_term: Term,
    /// First index of the log.
    pub first: Index,
    /// Index of the newest snapshot.
    pub snapshot: Index,
    /// Whether the `Formed` entry is applied.
    pub formed: bool,
    /// The cluster's feature level.
    pub level: Level,
    /// Ticks until this member, as the leader, raises the level, if no member restarts; `None` if all understand no higher one.
    pub next_level_in_ticks: Option<u64>,
    /// Index of the last applied membership entry.
    pub configuration_index: Index,
    /// The highest configuration index whose commit is durable on this disk.
    pub durable_configuration_index: Index,
    /// The configuration.
    pub conf_state: ConfState,
    /// Every member in the address map.
    pub members: Vec<MemberStatus>,
    /// Admitted names.
    pub roster: Vec<RosterEntry>,
    /// Ids of removed members, which are never accepted again.
    pub tombstones: Vec<MemberId>,
    /// The members that the log records as arbiters. They feed no replica, also if they have restarted since.
    pub arbiters: Vec<MemberId>,
    /// The cluster's metadata: JSON values by key.
    pub metadata: std::collections::BTreeMap<String, bytes::Bytes>,
    /// Ticks since a leader was last known; 0 while there is one.
    pub leaderless_ticks: u64,
    /// Campaigns that the node began since its start; those that raft-rs begins at an election timeout are not counted.
    pub campaigns: u64,
    /// Leader changes seen since start.
    pub leader_changes: u64,
    /// Peers' messages since start that were garbage, or that no member of this version sends: dropped unread.
    pub refused_messages: u64,
    /// Proposals that await their result.
    pub pending_proposals: usize,
    /// Reads that await their index.
    pub pending_reads: usize,
    /// Whether this member leads and a majority has the newest configuration durable: then removed members may be told.
    pub removal_settled: bool,
    /// Whether it never campaigns again.
    pub draining: bool,
    /// What this member is short of.
    pub shortage: Shortage,
    /// Whether the WAL or the applier is stalled.
    pub stall: Stall,
    /// The entry at which the applier waits for a damaged value.
    pub awaited_value: Option<Index>,
    /// Whether it leads, and no majority can write without a disk that is full: what grows the state is refused.
    pub needs_full_disk: bool,
    /// The member with the highest memory pressure, if any has some. Only a leader knows of other members.
    pub memory_pressure: Option<(MemberId, Pressure)>,
    /// Whether this member was removed.
    pub removed: bool,
}

impl NodeStatus {
    /// Why no client is served, if the cluster is not formed or its feature level is too low.
    #[must_use]
    pub fn unserved(&self) -> Option<Refusal> {
        if self.formed { Refusal::below_oldest(self.level) } else { Some(Refusal::NotFormed) }
    }

    /// Whether the roster admits this name as a learner that is never promoted.
    #[must_use]
    pub fn is_permanent_learner(&self, name: &str) -> bool {
        self.roster.iter().any(|entry| entry.name == name && entry.role.is_learner())
    }

    /// How many entries a member lacks that may have been acknowledged, if its log matches this leader's up to `matched`.
    #[must_use]
    pub fn lag(&self, matched: Index) -> u64 {
        self.commit.max(self.floor).0.saturating_sub(matched.0)
    }

    /// Voters needed for a decision in the larger half of the configuration.
    #[must_use]
    pub fn quorum(&self) -> usize {
        self.conf_state.voters.len().max(self.conf_state.voters_outgoing.len()) / 2 + 1
    }
}
