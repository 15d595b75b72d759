//! The configuration of a node, and how raft-rs is set up from it.

use std::time::Duration;

use outrigger_mutants::mutant;
use raft::ReadOnlyOption;

use super::buffers::Buffers;
use crate::level::Level;
use crate::log::{ConfState, HardState};
use crate::log_view::LogView;
use crate::membership::Membership;
use crate::roster::Route;
use crate::types::{Boot, ClusterId, Index};

/// Largest append message, in bytes of entries.
pub(super) const MAX_APPEND_BYTES: u64 = 1 << 20;
/// Largest number of unanswered appends to one peer.
pub(super) const MAX_INFLIGHT_APPENDS: usize = 256;
/// Largest sum of committed entries in one Ready, in bytes: what one flush hands to the applier.
const MAX_COMMITTED_BYTES: u64 = 8 << 20;

/// The configuration of a node, fixed at its start.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The cluster.
    pub cluster: ClusterId,
    /// This member: id, name, address, address version, software version.
    pub own: Route,
    /// Drawn anew at each start, never 0: requests of an earlier boot must not be taken for this one's.
    pub nonce: u64,
    /// Counted durably, one more at each start: orders the boots for the peers.
    pub boot: u64,
    /// Ticks of silence until an election; one tick is one heartbeat interval.
    pub election_ticks: u32,
    /// The length of a tick.
    pub tick: Duration,
    /// The most pending proposals, and the most pending reads, before `TooManyRequests`.
    pub max_pending: usize,
    /// Largest command of this member's own clients, in bytes.
    pub max_command_bytes: usize,
    /// Largest command that another member may hand over, whose own limit may be higher.
    pub max_forwarded_bytes: usize,
    /// A snapshot is taken when the entries since the last one weigh more than max(this, the last one's size).
    pub snapshot_every_bytes: u64,
    /// The highest feature level that this member understands: [`Level::UNDERSTOOD`], or less in a simulated roll.
    pub understands: Level,
    /// How long all members must have understood a higher feature level before the leader raises the cluster's, in ticks.
    pub raise_level_after_ticks: u64,
    /// Entries kept below a snapshot for followers that are slightly late, in bytes.
    pub trailing_bytes: usize,
    /// The most entries that are kept for the receiver of a snapshot, in bytes.
    pub max_pinned_bytes: u64,
    /// How many bytes of entries may be in memory.
    pub buffers: Buffers,
    /// Whether this member has no application beside it, and so leads only while no other voter can.
    pub is_arbiter: bool,
}

/// The state that recovery hands to the node.
#[derive(Debug)]
pub(crate) struct Start {
    pub(crate) log: LogView,
    pub(crate) hard_state: HardState,
    pub(crate) applied: Index,
    pub(crate) membership: Membership,
    pub(crate) conf_state: ConfState,
}

impl NodeConfig {
    /// This boot, by which the peers tell the process from earlier ones.
    pub(super) const fn own_boot(&self) -> Boot {
        Boot { count: self.boot, nonce: self.nonce }
    }

    /// The stall timeout: one election timeout, and at least a second, because healthy disks pause for less.
    pub(super) fn stall_ticks(&self) -> u64 {
        let second = Duration::from_secs(1).as_nanos().div_ceil(self.tick.as_nanos().max(1));
        u64::from(self.election_ticks).max(second as u64)
    }

    pub(super) fn raft(&self, applied: Index) -> raft::Config {
        raft::Config {
            id: self.own.id.0,
            election_tick: self.election_ticks as usize,
            heartbeat_tick: 1,
            applied: applied.0,
            max_size_per_msg: MAX_APPEND_BYTES,
            max_inflight_msgs: MAX_INFLIGHT_APPENDS,
            check_quorum: !mutant!(QuorumUnchecked),
            pre_vote: true,
            read_only_option: ReadOnlyOption::Safe,
            // The node broadcasts a new commit index itself, once a flush, unless entries carry it anyway.
            skip_bcast_commit: true,
            batch_append: true,
            max_uncommitted_size: self.buffers.uncommitted_bytes,
            max_committed_size_per_ready: MAX_COMMITTED_BYTES.min(self.buffers.backlog_bytes / 2),
            ..raft::Config::default()
        }
    }
}
