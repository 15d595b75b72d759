//! The node: owns raft-rs's `RawNode`, and the parts that decide.
//!
//! [`Node::handle`] only changes state; [`Node::flush`] turns all events since the last flush into at most one Ready's worth of
//! effects.
//!
//! Each folder has one role. Its state types know nothing of `RawNode` and return decisions; its `impl Node` blocks give them the facts
//! from raft-rs and carry out those decisions. `lead` drives ticks and membership changes, and `ready` turns a Ready into effects.

mod buffers;
mod config;
mod election;
mod lead;
mod lease;
mod membership;
pub(crate) mod progress;
mod ready;
mod replication;
mod requests;
mod status;
#[cfg(test)]
mod tests;

use outrigger_mutants::mutant;
use raft::{RawNode, StateRole};

pub use buffers::Buffers;
pub use config::NodeConfig;
pub(crate) use config::Start;
use election::elections::Elections;
use lease::lease_calls::LeaseCalls;
use lease::lessor::Lessor;
use membership::members::Members;
use membership::peers::{self, Peers};
use progress::applying::Applying;
use progress::durability::Durability;
use progress::full_followers::FullFollowers;
use progress::space::Space;
use progress::stalls::Stalls;
use progress::value_wait::Waits;
pub use replication::addressee::Addressee;
pub use replication::announcements::{Announced, Announcer, Following, Leading, LogIndexes, Position};
use replication::rounds::Rounds;
use requests::admin::{Admin, Answer, Origin};
use requests::intake::Intake;
use requests::proposals::Proposals;
use requests::reads::{self, Reads};

use crate::admin::AdminRequest;
use crate::applier::Applied;
use crate::effects::{Effects, Reply};
use crate::error::{Fatal, Refusal};
use crate::event::Event;
use crate::log::ConfState;
use crate::log_view::LogView;
use crate::membership::{Liveness, Membership, level};
use crate::mvcc::DeclareLoss;
use crate::roster::Route;
use crate::status::{Glance, NodeStatus, ReplicaReport, Shortage};
use crate::types::{Boot, Index, MemberId, ProposalId, ReadId, Term};
use crate::wire::{self, Envelope};

/// How long a member may be silent before writes must do without it, in election timeouts: a restart takes less.
const ABSENT_AFTER_TIMEOUTS: u64 = 30;
/// A member is silent once it has missed this many heartbeats.
const SILENT_AFTER_TICKS: u64 = 3;
/// How much may be written without a silent member, if that takes the reserve of a full disk: an eighth of a default segment.
const MAX_MISSED_BYTES: u64 = 8 << 20;

/// The consensus node. See the module.
pub struct Node {
    raw: RawNode<LogView>,
    config: NodeConfig,
    members: Members,
    durability: Durability,
    elections: Elections,
    peers: Peers,
    applying: Applying,
    space: Space,
    full_followers: FullFollowers,
    stalls: Stalls,
    waits: Waits,
    replica: ReplicaReport,
    proposals: Proposals,
    rounds: Rounds,
    announcer: Announcer,
    announced: Announced,
    reads: Reads,
    lease_calls: LeaseCalls,
    lessor: Lessor,
    admin: Admin,
    out: Effects,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("own", &self.config.own).finish_non_exhaustive()
    }
}

impl Node {
    pub(crate) fn start(config: NodeConfig, start: Start) -> Result<Self, Fatal> {
        let Start { log, hard_state, applied, membership, conf_state } = start;
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let mut raw = RawNode::new(&config.raft(applied), log, &logger)?;
        if raw.raft.promotable() && raw.raft.prs().is_singleton() {
            // A sole voter campaigns at once: no other member could lead.
            raw.campaign()?;
        }
        let mut this = Self {
            raw,
            durability: Durability::new(hard_state, membership.configuration_index),
            members: Members::new(config.own.id, membership, conf_state),
            elections: Elections::new(config.election_ticks, hard_state.term),
            peers: Peers::default(),
            applying: Applying::new(applied, config.buffers.backlog_bytes),
            space: Space::default(),
            full_followers: FullFollowers::default(),
            stalls: Stalls::new(config.stall_ticks(), config.buffers.backlog_bytes),
            proposals: Proposals::new(config.max_pending, config.buffers.pending_bytes),
            reads: Reads::new(config.max_pending, config.nonce),
            lease_calls: LeaseCalls::new(config.max_pending, config.nonce),
            rounds: Rounds::default(),
            announcer: Announcer::default(),
            announced: Announced::default(),
            waits: Waits::default(),
            replica: ReplicaReport::default(),
            lessor: Lessor::default(),
            admin: Admin::new(config.nonce),
            config,
            out: Effects::default(),
        };
        this.campaign_soon();
        Ok(this)
    }

    /// Takes an event in; nothing leaves the node before [`Node::flush`].
    pub fn handle(&mut self, event: Event) {
        match event {
            Event::Tick => self.tick(),
            Event::Peer { from, bytes } => self.peer_message(from, &bytes),
            Event::Propose { id, command, deadline_ticks } => self.propose(id, &command, deadline_ticks),
            Event::Read { id, deadline_ticks } => self.read(id, deadline_ticks),
            Event::Admin { id, request, deadline_ticks } => {
                self.admin_request(Origin::Local(id), request, deadline_ticks);
            }
            Event::Lease { id, request, deadline_ticks } => self.lease_call(id, request, deadline_ticks),
            Event::LeasesRead { term, index, countdown } => self.lessor.read(term, index, countdown),
            Event::Persisted { batch } => {
                self.stalls.wal_progressed();
                self.durability.persisted(batch);
                self.release_durable();
            }
            Event::Applied(applied) => self.applied(applied),
            // Asking the peers for a value takes CPU time, but is no progress.
            Event::ApplierBusy if self.waits.index().is_some() => {}
            Event::ApplierWaits(wait) => self.applier_waits(wait),
            Event::ApplierBusy => self.stalls.applier_progressed(),
            Event::Fetched { fetch, entries } => self.fetched(fetch, entries),
            Event::SnapshotTaken { header, size_bytes } => self.snapshot_taken(header, size_bytes),
            Event::SnapshotReceived { header } => self.snapshot_received(header),
            Event::SnapshotSent { to, delivery } => self.snapshot_sent(to, delivery),
            Event::Unreachable { peer } => self.raw.report_unreachable(peer.0),
            Event::ProposalsNotSent { attempt } => self.proposals.not_sent(attempt),
            Event::LeaderGone { term } => self.leader_gone(term),
            Event::CampaignDue { term } => self.campaign_due(term),
            Event::ToldRemoved { by } => self.told_removed(by),
            Event::Handshake { route, boot } => self.handshake(route, boot),
            Event::RouteFound(route) => self.route_found(route),
            Event::OwnAddress(route) => self.config.own = route,
            Event::RoundTrip(time) => self.reads.set_round_trip(time),
            Event::Drain => self.drain(),
            Event::Shortage(shortage) => self.shortage(shortage),
            Event::Replica(replica) => self.replica = replica,
            Event::SnapshotDue => self.space.snapshot_due(),
            Event::Damage(damage) => self.space.set_damage(damage),
        }
    }

    /// Turns all that was handled since the last call into at most one Ready's worth of work.
    ///
    /// # Errors
    /// [`Fatal`]: the process must end and rebuild from its disk.
    pub fn flush(&mut self) -> Result<Effects, Fatal> {
        if !self.members.is_removed() {
            self.elections.judge_disk(self.config.boot)?;
            self.pump_proposals();
            self.pump_leases();
            self.end_due_leases();
            self.pump_reads();
            self.pump_admin();
            self.broadcast_commit();
            self.announce_persisted();
            self.commit_announced();
            self.take_ready()?;
            self.release_reads();
            // An index that came with the Ready answers calls, and lets the next ones begin.
            self.pump_leases();
            self.start_snapshot();
            self.write_commit();
            if !self.durability.is_writing() && self.raw.raft.raft_log.unstable_entries().is_empty() {
                self.space.log_written();
            }
        }
        self.out.fetch.extend(self.raw.store().take_fetches());
        self.applying.flushed();
        self.out.removed = self.members.is_removed();
        // An index that came with this Ready lets the next reads ask for theirs.
        let has_reads = self.can_ask_for_reads() && self.reads.has_next();
        self.out.more = !self.out.removed && (self.raw.has_ready() || has_reads);
        Ok(std::mem::take(&mut self.out))
    }

    /// The replicated membership as it is applied.
    #[must_use]
    pub fn membership(&self) -> &Membership {
        self.members.membership()
    }

    /// The configuration, as it is applied.
    #[must_use]
    pub fn conf_state(&self) -> &ConfState {
        self.members.conf_state()
    }

    /// The routes by which peers are dialled, and a counter that grows with each change of them.
    #[must_use]
    pub fn routes(&self) -> (u64, Vec<Route>) {
        (self.members.version(), self.members.routes())
    }

    /// The facts whose change is worth a new status between two ticks; O(1).
    #[must_use]
    pub fn glance(&self) -> Glance {
        status::glance(self)
    }

    /// One consistent set of facts; O(members).
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        status::status(self)
    }

    /// The first index of the log, the snapshot's, the published, the committed and the last index, in this order and in O(1).
    #[must_use]
    pub fn indexes(&self) -> (Index, Index, Index, Index, Index) {
        status::indexes(self)
    }

    /// Ticks since a leader was last known; 0 while there is one.
    #[must_use]
    pub fn leaderless_ticks(&self) -> u64 {
        self.elections.leaderless_ticks()
    }

    /// The term of an entry of this member's log, or of the entry that its snapshot ends with; `None` for any other index.
    #[must_use]
    pub fn log_term(&self, index: Index) -> Option<Term> {
        self.raw.raft.raft_log.term(index.0).ok().filter(|term| *term > 0).map(Term)
    }

    fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    fn leader(&self) -> Option<MemberId> {
        (self.raw.raft.leader_id != 0).then_some(MemberId(self.raw.raft.leader_id))
    }

    fn term(&self) -> Term {
        Term(self.raw.raft.term)
    }

    fn commit(&self) -> Index {
        Index(self.raw.raft.raft_log.committed)
    }

    fn envelope(&self, to: MemberId) -> Envelope {
        Envelope { from: self.config.own_boot(), to_nonce: self.peers.nonce(to) }
    }

    fn handshake(&mut self, route: Route, boot: Boot) {
        if route.id != self.config.own.id {
            self.meet(route.id, boot);
        }
        self.route_found(route);
    }

    fn route_found(&mut self, route: Route) {
        if route.id != self.config.own.id {
            // A peer that met this boot must also hear of it from this node, because a leader starts over with a restarted
            // follower.
            self.report_to(route.id);
            self.members.greeted(route);
        }
    }

    fn shortage(&mut self, shortage: Shortage) {
        let has_risen = shortage.memory > self.space.shortage().memory;
        let has_filled = self.space.short_of(shortage);
        if has_filled {
            // The log that was kept for late followers is released at once: the next snapshot may take long.
            self.release_log();
        }
        if (has_risen || has_filled) && !self.is_leader() {
            // Until the next tick, fast writers could use up the remaining memory or the reserve.
            self.report();
        }
    }

    fn intake(&self) -> Intake {
        let shortage = self.space.shortage();
        // A member whose own disk is full leaves it to the leader, which knows whether the others can do without it.
        let has_room = !self.is_leader() || self.has_room();
        Intake {
            is_behind: self.applying.is_behind(),
            is_log_full: shortage.log && shortage.log_allowance_bytes == 0 && self.is_leader(),
            is_short: shortage.quota || shortage.log || !has_room,
            low_on_memory: self
                .memory_pressure()
                .filter(|(_, pressure)| pressure.is_full())
                .map(|(id, _)| id),
        }
    }

    /// Whether a majority can grow its state without a disk that is full.
    fn has_room(&self) -> bool {
        let conf_state = self.members.conf_state();
        let is_full = |id: &MemberId| self.report_of(*id).disk_full;
        // This is asked for each command, and mostly no disk is full.
        if !conf_state.voters.iter().chain(&conf_state.voters_outgoing).any(is_full) {
            return true;
        }
        let Liveness { silent_ticks, leading_ticks, election_ticks } = self.liveness();
        // A silent member may only be restarting. The full disk's reserve stands in for it, but must last for the deletes.
        let is_there = |id| {
            let silent = silent_ticks.get(&id).copied().unwrap_or(leading_ticks);
            silent < SILENT_AFTER_TICKS
                || (silent < ABSENT_AFTER_TIMEOUTS * election_ticks
                    && self.space.missed_bytes(id) <= MAX_MISSED_BYTES)
        };
        peers::is_quorum(conf_state, |id| !is_full(&id) && is_there(id))
    }

    fn propose(&mut self, id: ProposalId, command: &[u8], deadline_ticks: u32) {
        let (size_bytes, limit_bytes) = (command.len(), self.config.max_command_bytes);
        let refusal = if size_bytes > limit_bytes {
            Refusal::TooLarge { size_bytes, limit_bytes }
        } else if let Some(refusal) = self
            .unserved()
            .or_else(|| self.intake().refuses(command))
            .or_else(|| level::refuses(self.members.membership(), self.config.understands, command))
        {
            refusal
        } else if self.applying.is_far_behind() && DeclareLoss::of(command).is_none() {
            Refusal::TooManyRequests
        } else {
            let deadline = self.elections.deadline(deadline_ticks);
            match self.proposals.insert(id, wire::encode_command(id, command), deadline) {
                Ok(()) => return,
                Err(refusal) => refusal,
            }
        };
        self.reply_proposal(id, refusal);
    }

    fn read(&mut self, id: ReadId, deadline_ticks: u32) {
        let deadline = self.elections.deadline(deadline_ticks);
        let outcome = match self.unserved() {
            Some(refusal) => Err(refusal),
            None => self.reads.insert(reads::Origin::Local { id, deadline }),
        };
        if let Err(refusal) = outcome {
            self.out.replies.push(Reply::Read { id, outcome: Err(refusal) });
        }
    }

    /// The reason why clients are not served at all, if there is one; they are answered at once, without waiting for the timeout.
    ///
    /// The lack of a leader is no such reason: it mostly lasts milliseconds, and etcd clients do not repeat a refused write.
    /// Requests wait for the next leader, within the bounds for pending requests and until their deadline.
    fn unserved(&self) -> Option<Refusal> {
        if self.members.is_removed() {
            Some(Refusal::Stopped)
        } else if !self.members.membership().formed && !mutant!(ServedBeforeFormed) {
            Some(Refusal::NotFormed)
        } else {
            Refusal::below_oldest(self.members.membership().level)
        }
    }

    /// Whether the answer to a committed proposal has a caller at this member.
    fn is_awaited(&self, id: ProposalId) -> bool {
        let id = self.proposals.confused(id);
        id.member == self.config.own.id && self.proposals.is_pending(id)
    }

    fn applied(&mut self, applied: Applied) {
        let Applied { epoch, index, results, leases } = applied;
        if self.waits.index().is_none_or(|awaited| index >= awaited) {
            self.stalls.applier_progressed();
        }
        if epoch != self.applying.epoch() {
            return;
        }
        let newest_term = self.applying.reached(index);
        for (id, output) in results {
            let id = self.proposals.confused(id);
            if id.member == self.config.own.id && self.proposals.answered(id) {
                self.out.replies.push(Reply::Proposal { id, outcome: Ok(output) });
            }
        }
        self.end_wait(index);
        if let Some(term) = newest_term {
            self.proposals.term_applied(term);
        }
        self.lessor.applied(index, leases);
        let verdicts = self.reads.applied(self.applying.applied());
        self.tell_readers(verdicts);
    }

    fn admin_request(&mut self, origin: Origin, request: AdminRequest, deadline_ticks: u32) {
        let taken_in = if self.members.is_removed() {
            Err(Refusal::Stopped)
        } else if self.leader().is_none() {
            Err(Refusal::NoLeader)
        } else if let Some(refusal) = self.intake().refuses_request(&request) {
            Err(refusal)
        } else {
            self.admin.insert(origin, request, self.elections.deadline(deadline_ticks))
        };
        if let Err(refusal) = taken_in {
            self.answer_admin([Answer { origin, outcome: Err(refusal) }]);
        }
    }
}
