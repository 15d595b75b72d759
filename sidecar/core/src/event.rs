//! The events that a node handles: its only input.

use std::time::Duration;

use bytes::Bytes;

use crate::admin::AdminRequest;
use crate::applier::Applied;
use crate::lease::{Countdown, LeaseRequest};
use crate::log::Entry;
use crate::roster::Route;
use crate::types::{
    AdminId, BatchNumber, Boot, FetchId, Index, LeaseCallId, MemberId, ProposalId, ReadId, Term,
};

/// An input of the node.
#[derive(Clone, Debug)]
pub enum Event {
    /// One heartbeat interval went by.
    Tick,
    /// A peer's message arrived; `from` was verified in the handshake.
    Peer {
        /// The sender.
        from: MemberId,
        /// The sender's [`crate::effects::Outgoing::bytes`].
        bytes: Bytes,
    },
    /// A client proposes a command; `id.sequence` grows within a boot.
    Propose {
        /// The proposal's id.
        id: ProposalId,
        /// The state machine's command.
        command: Bytes,
        /// Ticks until the proposal is answered with [`crate::error::Refusal::Timeout`].
        deadline_ticks: u32,
    },
    /// A client wants a linearizable read.
    Read {
        /// The read's id.
        id: ReadId,
        /// Ticks until the read is answered with a timeout.
        deadline_ticks: u32,
    },
    /// A client renews a lease, or asks for its time.
    Lease {
        /// The call's id.
        id: LeaseCallId,
        /// What the client wants.
        request: LeaseRequest,
        /// Ticks until the call is answered with a timeout.
        deadline_ticks: u32,
    },
    /// A membership or metadata request.
    Admin {
        /// The request's id.
        id: AdminId,
        /// The request.
        request: AdminRequest,
        /// Ticks until the request is answered with a timeout.
        deadline_ticks: u32,
    },
    /// This batch and all batches before it are durable.
    Persisted {
        /// The newest durable batch.
        batch: BatchNumber,
    },
    /// The applier has finished a task and published its view.
    Applied(Applied),
    /// The applier has no result yet, but is working on its task: it is not stalled.
    ApplierBusy,
    /// The applier cannot continue without a value. It repeats this while it waits.
    ApplierWaits(ValueWait),
    /// The answer to [`crate::applier::ApplyTask::ReadLeases`].
    LeasesRead {
        /// The task's term.
        term: Term,
        /// The last entry whose changes the countdown has.
        index: Index,
        /// The leases with their time.
        countdown: Countdown,
    },
    /// The answer to a [`crate::effects::Fetch`].
    Fetched {
        /// The fetch's id.
        fetch: FetchId,
        /// The entries from the start of the range: possibly fewer than requested, and none if the log has released them.
        entries: Vec<Entry>,
    },
    /// The file of a snapshot of this member's state is durable; the log does not have its mark yet.
    SnapshotTaken {
        /// The file's header.
        header: crate::snapshot::SnapshotHeader,
        /// The file's length: the next snapshot is taken when the log outgrows it.
        size_bytes: u64,
    },
    /// The file of a leader's snapshot is durable on this disk; the message that announces it follows as `Peer`.
    SnapshotReceived {
        /// The file's header.
        header: crate::snapshot::SnapshotHeader,
    },
    /// The stream of a snapshot to a peer ended; without this report, raft-rs never sends the peer another one.
    SnapshotSent {
        /// The peer.
        to: MemberId,
        /// How the stream ended.
        delivery: Delivery,
    },
    /// Messages to the peer could not be sent.
    Unreachable {
        /// The peer.
        peer: MemberId,
    },
    /// Proposals that were forwarded in this attempt never left this member, so they may be handed over again.
    ProposalsNotSent {
        /// The attempt's number, as in [`crate::effects::MessageClass::Proposals`].
        attempt: u64,
    },
    /// The leader's process is gone: its stream broke and the reconnect was refused or met another boot.
    LeaderGone {
        /// The term of that leader.
        term: Term,
    },
    /// The delay that [`crate::effects::Effects::campaign_after`] asked for is over.
    CampaignDue {
        /// The term in which the delay was requested.
        term: Term,
    },
    /// A peer refused this member's handshake, because it was removed.
    ToldRemoved {
        /// The peer that refused.
        by: MemberId,
    },
    /// A verified handshake told a peer's name and address, and which boot of it speaks.
    ///
    /// It comes before all messages of that boot: a peer's restart is believed from its handshake alone.
    Handshake {
        /// The peer.
        route: Route,
        /// The peer's process.
        boot: Boot,
    },
    /// The disk or DNS told where a peer may be, to which no handshake was made yet.
    RouteFound(Route),
    /// This member's own address has changed.
    OwnAddress(Route),
    /// The network's round trip time to the farthest voter. It affects only the size of read batches.
    RoundTrip(Duration),
    /// Never campaign again, and hand over the leadership if this member has it.
    Drain,
    /// What this member is short of now.
    Shortage(crate::status::Shortage),
    /// The state of this member's replica of the application now.
    Replica(crate::status::ReplicaReport),
    /// Take a snapshot soon, however small the log is: on a full disk, only the log release that follows frees space.
    SnapshotDue,
    /// What is damaged on this member's disk now, if anything. With damage, a due snapshot is taken even without a new entry.
    Damage(Option<Damage>),
}

/// Damaged files that a new snapshot replaces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Damage {
    /// The last entry up to the end of the damaged WAL segments, or 0. No entry up to it is kept below a snapshot.
    pub wal_through: Index,
}

/// What a waiting applier has found out from its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueWait {
    /// The entry that needs the value.
    pub index: Index,
    /// A peer that has applied the entry, and whose state is to replace this member's.
    pub source: Option<MemberId>,
    /// The peers whose appliers wait too.
    pub waiting_peers: Vec<MemberId>,
}

/// How a snapshot's stream ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The snapshot is durable at the peer.
    Delivered,
    /// The snapshot did not arrive.
    Broken,
    /// The peer's disk has no room for it.
    NoRoom,
    /// The file is gone or cannot be read: another snapshot must be sent.
    NoFile,
}
