//! Messages of other members: raft's messages are validated and stepped; the node itself, not raft-rs, handles the proposals and
//! reads that followers forward.

use bytes::Bytes;
use outrigger_mutants::mutant;
use raft::Progress;
use raft::eraftpb::{Message, MessageType};

use super::addressee::Addressee;
use super::validate::Receiver;
use crate::effects::MessageClass;
use crate::error::Refusal;
use crate::node::Node;
use crate::node::election::divergence::Contradiction;
use crate::node::membership::peers::BootStanding;
use crate::node::membership::strangers::Speaker;
use crate::node::requests::admin::{Answer, Origin};
use crate::node::requests::proposals::{Attempt, Bounds, Forwarded, Refused};
use crate::roster::Route;
use crate::types::{Boot, Index, MemberId, ProposalId, Term};
use crate::wire::{
    self, AdminWire, ForwardRefusedWire, FromPeer, MembershipCommand, MembershipOp, Payload, PeerOp,
    RemovedWire, RouteWire,
};

/// Largest part of proposals that is handed over at once, in bytes; a single proposal may be larger.
///
/// A forward that is larger than a peer accepts would break the stream. A part that the log has no room for is refused alone.
const MAX_PART_BYTES: usize = 1 << 20;

/// The class for transport's queues: only a heartbeat without a read's context may be superseded by a newer one.
pub(in crate::node) fn class_of(message: &Message) -> MessageClass {
    let is_heartbeat =
        matches!(message.get_msg_type(), MessageType::MsgHeartbeat | MessageType::MsgHeartbeatResponse);
    if is_heartbeat && message.context.is_empty() { MessageClass::Heartbeat } else { MessageClass::Raft }
}

impl Node {
    pub(in crate::node) fn peer_message(&mut self, from: MemberId, bytes: &Bytes) {
        if self.members.membership().tombstones.contains(&from) {
            // The member is told only when its removal is durable on a majority, because it then moves its data aside for good.
            if self.is_leader() && self.is_settled() {
                self.send(from, PeerOp::Removed(RemovedWire { id: from.0 }));
            }
            return;
        }
        // Garbage from an admitted peer comes from a newer version or from a fault there; it is of no use.
        let Some((envelope, message)) = wire::decode_peer(bytes) else { return self.peers.refused_message() };
        let has_voters = !self.members.conf_state().voters.is_empty();
        let hears_a_leader = self.is_leader() || self.elections.hears_a_leader();
        if self.speaker(from).is_ignored(has_voters, hears_a_leader) {
            return self.peers.refused_message();
        }
        let standing = self.peers.standing(from, envelope.from);
        let routes = self.members.membership().routes.len();
        self.peers.forget_strangers(from, routes, self.members.conf_state());
        match standing {
            BootStanding::Current => {}
            BootStanding::Older => return self.tell_outdated(from),
            BootStanding::Unmet => return self.peers.refused_message(),
        }
        let addressee = Addressee::of(envelope.to_nonce, self.config.nonce);
        if !addressee.accepts(&message) {
            // Every restart can cause this, so it does not count as a refused message.
            return;
        }
        let is_for_this_boot = addressee == Addressee::ThisBoot;
        match message {
            FromPeer::Raft(message) => self.step(from, *message, is_for_this_boot),
            FromPeer::Core(op) => self.core_message(from, *op, is_for_this_boot),
        }
    }

    /// Tells a process that its member has a newer boot.
    ///
    /// The process runs on an old copy of the disk, or beside the newer process, and nothing else tells it.
    fn tell_outdated(&mut self, id: MemberId) {
        if let Some(newest) = self.peers.newest_boot(id).filter(|_| self.is_leader()) {
            self.send(id, PeerOp::NewerBoot(wire::NewerBootWire { count: newest.count }));
        }
    }

    fn speaker(&self, id: MemberId) -> Speaker {
        Speaker { is_known: self.members.is_known(id), leads: self.leader() == Some(id) }
    }

    pub(in crate::node) fn told_removed(&mut self, by: MemberId) {
        let (ticks, election_ticks) =
            (self.elections.leaderless_ticks(), u64::from(self.config.election_ticks));
        if self.speaker(by).is_believed(self.leader().is_some(), ticks, election_ticks) {
            self.become_removed();
        } else {
            self.peers.refused_message();
        }
    }

    /// Records the boot that made a handshake; a leader starts over with a peer that has restarted.
    pub(in crate::node) fn meet(&mut self, peer: MemberId, boot: Boot) {
        let has_restarted = self.peers.meets(peer, boot);
        if has_restarted && self.is_leader() {
            self.announcer.restarted(peer);
            let next = self.raw.raft.raft_log.last_index() + 1;
            let window = self.append_window(peer);
            if let Some(progress) = self.raw.raft.mut_prs().get_mut(peer.0) {
                let fresh = Progress {
                    commit_group_id: progress.commit_group_id,
                    // The peer has just made a handshake.
                    recent_active: true,
                    ..Progress::new(next, window)
                };
                *progress = fresh;
            }
            // These messages were not sent yet, and rely on what the earlier boot had; a heartbeat's commit index is an example.
            self.raw.raft.msgs.retain(|message| message.to != peer.0);
        }
        let routes = self.members.membership().routes.len();
        self.peers.forget_strangers(peer, routes, self.members.conf_state());
    }

    /// Steps a raft message; `is_for_this_boot` says that the sender addressed this boot, not an earlier one.
    fn step(&mut self, from: MemberId, mut message: Message, is_for_this_boot: bool) {
        let last = self.raw.raft.raft_log.last_index();
        let kind = message.get_msg_type();
        if kind == MessageType::MsgHeartbeat && (!is_for_this_boot || message.commit > last) {
            // The commit index refers to an earlier boot. This boot's log may be shorter, on which raft-rs panics, or have other
            // entries there. The heartbeat still shows that the leader lives, and the answer tells the leader of this boot.
            message.commit = 0;
        }
        let is_answer = matches!(kind, MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse);
        if is_answer && message.commit > last {
            // The follower has committed more than the leader has: it lies, or the leader's disk lost entries. The leader must
            // still send it appends, because only they show the follower the contradiction (`divergence`).
            self.peers.refused_message();
            message.commit = 0;
        }
        if !self.receiver(kind).accepts(from, &message) {
            return self.peers.refused_message();
        }
        let is_of_leader =
            matches!(kind, MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot);
        if is_of_leader && message.term >= self.raw.raft.term {
            self.elections.leader_spoke();
        }
        self.peers.heard(from, self.elections.now());
        if kind == MessageType::MsgHeartbeat && self.drops_heartbeat() {
            return;
        }
        if kind == MessageType::MsgAppend && !self.takes_in(from, &message) {
            return;
        }
        if kind == MessageType::MsgRequestPreVote && !mutant!(VoteUnchecked) {
            self.meet_rival(from, &message);
        }
        if matches!(kind, MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
            && mutant!(VoteUnchecked)
        {
            // With this planted bug, raft-rs finds every candidate's log to be up to date.
            message.index = message.index.max(last);
            message.log_term = message.log_term.max(self.raw.raft.raft_log.last_term());
        }
        if kind == MessageType::MsgAppend
            && message.index <= last
            && mutant!(AppendUnchecked)
            && let Ok(held) = self.raw.raft.raft_log.term(message.index)
        {
            // With this planted bug, raft-rs finds that the entry before the append matches.
            message.log_term = held;
        }
        self.step_raft(message);
        self.leader_may_have_changed();
    }

    fn receiver(&self, kind: MessageType) -> Receiver<'_> {
        Receiver {
            cluster: self.config.cluster,
            own: self.config.own.id,
            term: self.term(),
            leader: self.leader(),
            last: Index(self.raw.raft.raft_log.last_index()),
            may_take_over: kind == MessageType::MsgTimeoutNow
                && !self.elections.is_draining()
                && !self.should_step_aside()
                && self.may_campaign(),
            received: self.space.received(),
        }
    }

    /// Whether an append is stepped; otherwise it counts as lost, and the leader sends it again.
    fn takes_in(&mut self, from: MemberId, append: &Message) -> bool {
        if append.term >= self.raw.raft.term {
            let log = &self.raw.raft.raft_log;
            // Term 0: the entry is below the log's start.
            let held = |index: Index| log.term(index.0).ok().filter(|term| *term > 0).map(Term);
            let found = Contradiction::find(append, Index(log.committed), held);
            if self.elections.contradicted(from, found) {
                self.peers.refused_message();
                return false;
            }
        }
        // raft-rs rejects an append beyond the log's end, which takes no room and tells the leader whether to send a snapshot.
        let is_rejected = self.space.shortage().log && append.index > self.raw.raft.raft_log.last_index();
        if !append.entries.is_empty() && !is_rejected {
            let lengths = append.entries.iter().map(|entry| entry.data.len());
            let is_behind = self.applying.is_behind() && !self.waits_with_leader();
            if is_behind || self.stalls.is_wal_queue_full() || !self.space.log_takes(lengths) {
                return false;
            }
            self.applying.taken_in(&append.entries);
        }
        true
    }

    fn core_message(&mut self, from: MemberId, op: PeerOp, is_for_this_boot: bool) {
        match op {
            PeerOp::Forward(wire::ForwardWire { term, entries, attempt: number, wants_persisted }) => {
                // raft-rs panics on a proposal without entries.
                if !entries.is_empty() && self.peers.is_new_forward(from, number) {
                    self.forwarded(Forwarded {
                        from,
                        attempt: Attempt { term: Term(term), number },
                        entries,
                        wants_persisted,
                    });
                }
            }
            PeerOp::ForwardRefused(ForwardRefusedWire { sequences, refusal, term, nonce, attempt }) => {
                let attempt = Attempt { term: Term(term), number: attempt };
                let refused = Refused { nonce, attempt, sequences: &sequences };
                self.proposals_refused(refused, &wire::refusal_from_wire(&refusal));
            }
            PeerOp::Read(request) => self.forwarded_read(from, request),
            PeerOp::ReadResult(result) => self.read_result(from, result),
            PeerOp::Persisted(position) => self.leader_persisted(from, position),
            PeerOp::Withdraw(through) => self.leader_withdraws(from, through),
            PeerOp::Withdrawn(response) => self.follower_withdrew(from, response),
            PeerOp::StateWanted(wanted) => self.state_wanted(from, Index(wanted.index)),
            PeerOp::Leases(asked) => self.leases_asked(from, asked),
            PeerOp::QueuedKeepalives(queued) => self.keepalives_queued(from, &queued),
            PeerOp::Lifetimes(told) => self.lifetimes_told(from, told),
            PeerOp::Admin(wire) => self.admin_forwarded(from, wire),
            PeerOp::AdminResult(wire) => {
                let answer = self.admin.leader_answered(wire.request, wire::admin_result_from_wire(wire));
                self.answer_admin(answer);
            }
            PeerOp::Report(report) => {
                self.record_arbiter(from, report.arbiter);
                self.reported(from, report.into());
            }
            PeerOp::Removed(RemovedWire { id }) => {
                if MemberId(id) == self.config.own.id {
                    self.told_removed(from);
                }
            }
            PeerOp::Announce(route) => {
                if route.id == from.0 && self.is_leader() {
                    self.propose_announce(route);
                }
            }
            PeerOp::NewerBoot(wire::NewerBootWire { count }) => {
                // If the leader addresses this boot, it answers a late message of an earlier boot, and is ignored.
                let is_of_leader = self.leader() == Some(from) && !self.is_leader();
                if is_of_leader && !is_for_this_boot && count >= self.config.boot {
                    self.elections.outdated(from, count);
                }
            }
        }
    }

    pub(in crate::node) fn propose_announce(&mut self, route: RouteWire) {
        let known = self.members.membership().routes.get(&MemberId(route.id));
        if known.is_some_and(|known| Route::from(route.clone()) != *known) {
            self.propose_own(MembershipOp::Announce(route));
        }
    }

    /// Proposes an entry for which nobody waits. It is dropped during a transfer, and proposed again later.
    pub(in crate::node) fn propose_own(&mut self, op: MembershipOp) {
        let command = MembershipCommand { origin: 0, request: 0, op: Some(op) };
        let _proposed = self.raw.propose(Vec::new(), wire::encode_membership(&command));
    }

    fn forwarded(&mut self, forwarded: Forwarded) {
        let limit_bytes = self.config.max_forwarded_bytes + wire::COMMAND_HEADER;
        if let Some(data) = forwarded.entries.iter().find(|data| data.len() > limit_bytes) {
            let refusal = Refusal::TooLarge { size_bytes: data.len(), limit_bytes };
            return self.refuse_forwarded(&forwarded, &refusal);
        }
        if !self.proposals.has_room_for(&forwarded) {
            return self.refuse_forwarded(&forwarded, &Refusal::TooManyRequests);
        }
        let (admitted, refused) = self.intake().divide(forwarded.entries);
        for (refusal, entries) in refused {
            self.refuse_forwarded(&Forwarded { entries, ..forwarded }, &refusal);
        }
        self.proposals.forwarded(Forwarded { entries: admitted, ..forwarded });
    }

    fn refuse_forwarded(&mut self, forwarded: &Forwarded, refusal: &Refusal) {
        let ids: Vec<ProposalId> =
            forwarded.entries.iter().filter_map(|data| id_of(forwarded.from, data)).collect();
        // All proposals of a forward are of one boot, whose nonce is in their ids.
        let Some(nonce) = ids.first().map(|id| id.nonce) else { return };
        let refused = ForwardRefusedWire {
            sequences: ids.iter().map(|id| id.sequence).collect(),
            refusal: wire::refusal_to_wire(refusal),
            term: forwarded.attempt.term.0,
            nonce,
            attempt: forwarded.attempt.number,
        };
        self.send(forwarded.from, PeerOp::ForwardRefused(refused));
    }

    fn admin_forwarded(&mut self, from: MemberId, wire: AdminWire) {
        let (origin, deadline_ticks) = (Origin::Remote { from, request: wire.request }, wire.deadline_ticks);
        if self.admin.has(origin) {
            return;
        }
        match wire::admin_from_wire(wire).filter(|_| self.is_leader()) {
            Some(request) => self.admin_request(origin, request, deadline_ticks),
            None => self.answer_admin([Answer { origin, outcome: Err(Refusal::LeaderChanged) }]),
        }
    }

    /// Hands the queued proposals to the leader: into the log as one message with many entries, or to the peer that leads.
    pub(in crate::node) fn pump_proposals(&mut self) {
        if !self.proposals.has_queued() {
            return;
        }
        let term = self.term();
        for forwarded in self.proposals.take_forwarded() {
            let is_own = |data| id_of(forwarded.from, data).is_some();
            let is_fit =
                self.is_leader() && forwarded.attempt.term == term && forwarded.entries.iter().all(is_own);
            let appended = if is_fit { self.append(&forwarded.entries) } else { Err(Refusal::LeaderChanged) };
            if let Err(refusal) = appended {
                self.refuse_forwarded(&forwarded, &refusal);
            } else if let Some(leader) = self.leading().filter(|_| forwarded.wants_persisted) {
                self.announcer.appended(&leader, self.members.conf_state(), forwarded.from);
            }
        }
        let Some(leader) = self.leader() else { return };
        let window_bytes = if self.is_leader() { usize::MAX } else { self.config.buffers.forwarded_bytes };
        let bounds = Bounds { part_bytes: MAX_PART_BYTES, window_bytes };
        while let Some((attempt, entries)) = self.proposals.take_queued(term, bounds) {
            if !self.is_leader() {
                let attempt = attempt.number;
                let part = PeerOp::Forward(wire::ForwardWire {
                    term: term.0,
                    entries,
                    attempt,
                    wants_persisted: true,
                });
                self.send_as(MessageClass::Proposals(attempt), leader, part);
            } else if let Err(refusal) = self.append(&entries) {
                let id = self.config.own.id;
                let ids: Vec<ProposalId> = entries.iter().filter_map(|data| id_of(id, data)).collect();
                let sequences: Vec<u64> = ids.iter().map(|id| id.sequence).collect();
                let nonce = ids.first().map_or(0, |id| id.nonce);
                self.proposals_refused(Refused { nonce, attempt, sequences: &sequences }, &refusal);
            }
        }
    }

    fn append(&mut self, entries: &[Bytes]) -> Result<(), Refusal> {
        if !self.space.log_takes(entries.iter().map(Bytes::len)) {
            let is_used_up = self.space.shortage().log_allowance_bytes == 0;
            return Err(if is_used_up { Refusal::NoSpace } else { Refusal::TooManyRequests });
        }
        let mut message = Message { from: self.config.own.id.0, ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        message.entries = entries
            .iter()
            .map(|data| raft::eraftpb::Entry { data: data.to_vec(), ..raft::eraftpb::Entry::default() })
            .collect();
        match self.raw.raft.step(message) {
            Ok(()) => {
                self.peers.tell_commit(Index(self.raw.raft.raft_log.committed));
                Ok(())
            }
            Err(_) if self.raw.raft.lead_transferee.is_some() => Err(Refusal::LeaderChanged),
            Err(_) => Err(Refusal::TooManyRequests),
        }
    }
}

/// The id of a forwarded proposal, if it is a command of that member.
fn id_of(member: MemberId, data: &Bytes) -> Option<ProposalId> {
    let Some(Payload::Command { id, .. }) = wire::decode_payload(data) else { return None };
    (id.member == member).then_some(id)
}
