//! Refusals (answer the caller, say what to do instead) and fatal errors (the process ends).

use std::borrow::Cow;

use crate::level::Level;
use crate::types::{ClusterId, Index, MemberId, Term};

/// Why a proposal, a read or a request was not done. Only [`Refusal::OutcomeUnknown`] and
/// [`Refusal::Timeout`] leave open whether it was.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// No leader is known.
    #[error("no leader")]
    NoLeader,
    /// The leader refused because it is stepping down or has just changed; nothing was proposed.
    #[error("leader changed")]
    LeaderChanged,
    /// A bound is reached: try again later.
    #[error("too many requests")]
    TooManyRequests,
    /// The state has reached its quota, or disks are full: only commands that do not grow the state are accepted.
    #[error("no space: delete keys and compact, or raise --quota-bytes or the volume")]
    NoSpace,
    /// The state fills the memory limit of this member: only commands that do not grow the state are accepted.
    #[error("no space: member {:016x} is low on memory: raise its memory limit, or delete keys in batches and compact", .0.0)]
    NoMemory(MemberId),
    /// The command is larger than the limit.
    #[error("request is too large: {size_bytes} bytes, at most {limit_bytes}")]
    TooLarge {
        /// The command's size.
        size_bytes: usize,
        /// The limit.
        limit_bytes: usize,
    },
    /// The deadline passed; the outcome is unknown.
    #[error("request timed out")]
    Timeout,
    /// A snapshot was installed or the leadership was lost while the request was pending: it may or may not be applied.
    #[error("the outcome is unknown")]
    OutcomeUnknown,
    /// The cluster is not formed yet: no client is served.
    #[error("the cluster is not formed yet")]
    NotFormed,
    /// The cluster's data is from an older version, and no leader has raised its feature level yet: no client is served.
    #[error(
        "the cluster has feature level {level}, and this version serves from level {} on: a leader raises it once a majority of the voters \
         runs this version",
        Level::OLDEST
    )]
    BelowOldestLevel {
        /// The cluster's level.
        level: Level,
    },
    /// The member is stopping, or was removed.
    #[error("server stopped")]
    Stopped,
    /// The command needs a feature level that the cluster does not have yet.
    #[error(
        "the request needs feature level {needed}, and the cluster has level {level}{}", rises_when(.older)
    )]
    LevelTooLow {
        /// The level that the command needs.
        needed: Level,
        /// The cluster's level.
        level: Level,
        /// The members that do not understand it, with their versions; empty while it is only a matter of time.
        older: String,
    },
    /// The membership rules do not allow the request.
    #[error(transparent)]
    Membership(#[from] MembershipRefusal),
}

impl Refusal {
    /// Refuses every client while the cluster's level is one at which this build does not serve.
    pub(crate) fn below_oldest(level: Level) -> Option<Self> {
        (level < Level::OLDEST).then_some(Self::BelowOldestLevel { level })
    }
}

/// What a higher feature level waits for: newer versions of some members, or, if there are none, only time.
fn rises_when(older: &str) -> String {
    if older.is_empty() {
        ": all members understand it, and it is there once none of them has restarted for --raise-level-after (10 minutes by default); the \
         leader's `outrigger status` says when"
            .to_owned()
    } else {
        format!(", until all its members have run a newer version for a while; older ones are: {older}")
    }
}

/// Why a membership request was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipRefusal {
    /// A change is under way; ask again when it is done.
    #[error("a configuration change is in progress: wait until it is applied, then retry")]
    ConfChangeInProgress,
    /// The compare-and-set failed.
    #[error(
        "stale configuration index {expected}: it is {actual} now; read the status again before retrying"
    )]
    StaleConfiguration {
        /// What the caller expected.
        expected: Index,
        /// The present configuration index.
        actual: Index,
    },
    /// The request names another cluster.
    #[error("cluster id mismatch: this is cluster {actual:016x}, the request names {given:016x}", actual = .actual.0, given = .given.0)]
    WrongCluster {
        /// This cluster.
        actual: ClusterId,
        /// The cluster that the request names.
        given: ClusterId,
    },
    /// The name is not in the roster.
    #[error("{name} is not admitted: add it to the desired membership (scale the RaftCluster up) first")]
    NotAdmitted {
        /// The joiner's name.
        name: String,
    },
    /// The name is held by a member that is alive.
    #[error("{name} is held by member {id:016x}, which is alive: stop that process first", id = .id.0)]
    AlreadyExists {
        /// The name.
        name: String,
        /// The member that holds the name.
        id: MemberId,
    },
    /// The name's holder has not been silent for long enough to be replaced, or the leader is too new to know.
    #[error("{name} is held by member {id:016x}, which may still be running: retry later", id = .id.0)]
    HolderUndecided {
        /// The name.
        name: String,
        /// The member that holds the name.
        id: MemberId,
    },
    /// The id belongs to a removed member, and is never accepted again.
    #[error("member {id:016x} was removed: its data directory must be moved aside and a new id taken", id = .0.0)]
    Tombstoned(MemberId),
    /// No such member.
    #[error("member not found")]
    MemberNotFound,
    /// Removal by id would also remove the other member of that name: its replacement, or the member that it replaces.
    #[error(
        "{name} is held by member {other:016x} beside {id:016x}: the one that is down is removed automatically once the other has \
         caught up; pass {name} to remove both",
        other = .other.0, id = .id.0
    )]
    NameHeldTwice {
        /// The name.
        name: String,
        /// The member to remove.
        id: MemberId,
        /// The other member of that name.
        other: MemberId,
    },
    /// The change would leave fewer live voters than a quorum.
    #[error(
        "refused: {live} of {voters} voters would be alive, {quorum} are needed; bring back first: {silent}"
    )]
    QuorumAtRisk {
        /// Live voters after the change.
        live: usize,
        /// All voters after the change.
        voters: usize,
        /// The quorum of those.
        quorum: usize,
        /// The names of those that are silent.
        silent: String,
    },
    /// The roster has no voter or too many, or a bad or repeated name.
    #[error("the desired membership is invalid: {reason}")]
    InvalidRoster {
        /// What is wrong.
        reason: Cow<'static, str>,
    },
    /// The initial configuration is not complete or still joint.
    #[error("the initial configuration is not complete yet: {joined} of {expected} voters are in it")]
    NotReadyToForm {
        /// Voters in the configuration.
        joined: usize,
        /// Voters in the roster.
        expected: usize,
    },
    /// The joiner's build is older than what stands in the log.
    #[error(
        "{name} runs a version that understands feature level {understood}, and the cluster has level {level}: give it the image of the \
         other members"
    )]
    TooOld {
        /// The joiner's name.
        name: String,
        /// The level that it understands.
        understood: Level,
        /// The cluster's level.
        level: Level,
    },
    /// Already formed: cannot be abandoned.
    #[error("the cluster is formed: it cannot be abandoned")]
    AlreadyFormed,
    /// Nobody can take the leadership over.
    #[error(
        "no voter can take the leadership: each one is unreachable, too far behind, or draining; a learner never leads"
    )]
    NoTransferee,
    /// The requested voter is draining, and will not take the leadership.
    #[error("{name} is draining and cannot become the leader until it is restarted: name another voter")]
    TransfereeDrains {
        /// The voter.
        name: String,
    },
    /// A key or value of the cluster metadata is out of bounds.
    #[error("cluster metadata refused: {reason}")]
    InvalidMetadata {
        /// What is wrong.
        reason: Cow<'static, str>,
    },
}

/// The process must end: going on could lose data.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    /// raft-rs refused what it must accept.
    #[error("raft failed")]
    Raft(#[from] raft::Error),
    /// A committed entry does not decode: another version wrote it, or memory is corrupt.
    #[error("committed entry {index} does not decode: {reason}")]
    UndecodableEntry {
        /// The entry's index.
        index: Index,
        /// What did not fit.
        reason: &'static str,
    },
    /// The cluster's feature level was raised above what this build understands.
    #[error(
        "entry {index} raised the cluster's feature level to {level}, and this version understands {understood}: run the newer version that \
         this member had, or that of the other members"
    )]
    LevelTooHigh {
        /// The entry's index, or the snapshot's.
        index: Index,
        /// The cluster's level.
        level: Level,
        /// The highest level that this build understands.
        understood: Level,
    },
    /// A committed conf change does not fit the present configuration; a correct leader never proposes one.
    #[error("committed entry {index} is an invalid configuration change")]
    UnfitChange {
        /// The entry's index.
        index: Index,
        /// raft-rs's error.
        #[source]
        source: raft::Error,
    },
    /// The leader's log contradicts an entry that is committed here.
    #[error(
        "entry {index} is committed here in term {held}, and leader {leader:016x} has another there, of term {told}: one of the two \
         lost acknowledged data. This member neither votes nor serves; inspect its WAL (outrigger wal dump) before its volume is \
         replaced, because it may hold the only copy",
        leader = .leader.0
    )]
    Diverged {
        /// The leader.
        leader: MemberId,
        /// The first entry that differs.
        index: Index,
        /// The entry's term in this member's log.
        held: Term,
        /// The entry's term in the leader's log.
        told: Term,
    },
    /// The leader has heard from another boot of this member, which this disk does not know.
    #[error(
        "leader {leader:016x} has heard from start {known} of this member, and this is start {own}: an older copy of the volume was \
         restored, or a copy of it runs elsewhere. Votes and acknowledged writes of that copy are missing here, so this member \
         neither votes nor serves: stop the other one, and give this member an empty volume",
        leader = .leader.0
    )]
    RolledBack {
        /// The leader.
        leader: MemberId,
        /// The other boot's count.
        known: u64,
        /// This boot's count.
        own: u64,
    },
}

impl Fatal {
    /// Whether the error comes from log data that a leader sent.
    ///
    /// Raft trusts the leader, so a faulty leader can end a node in this way. Any other bad message of a peer must be refused
    /// before it does harm.
    #[must_use]
    pub const fn is_of_committed_data(&self) -> bool {
        match self {
            Self::UndecodableEntry { .. }
            | Self::LevelTooHigh { .. }
            | Self::UnfitChange { .. }
            | Self::Diverged { .. } => true,
            Self::Raft(_) | Self::RolledBack { .. } => false,
        }
    }
}
