//! Leases at the node: `lease_calls` has what this member's clients ask, `lessor` what the leader knows.

use outrigger_mutants::mutant;

use super::lease_calls::{MAX_BATCH, Outcome};
use super::lessor::{Answered, Asked};
use crate::applier::ApplyTask;
use crate::effects::Reply;
use crate::error::Refusal;
use crate::lease::LeaseRequest;
use crate::membership::{Liveness, metadata};
use crate::node::Node;
use crate::node::membership::peers::is_quorum;
use crate::node::requests::reads;
use crate::types::{Index, LeaseCallId, LeaseId, MemberId};
use crate::wire::{
    self, LeaseRequestWire, LeaseRequestsWire, LeaseState, LifetimeWire, LifetimesWire, PeerOp,
    QueuedKeepalivesWire,
};

impl Node {
    pub(in crate::node) fn lease_call(
        &mut self,
        id: LeaseCallId,
        request: LeaseRequest,
        deadline_ticks: u32,
    ) {
        let deadline = self.elections.deadline(deadline_ticks);
        let taken_in = match self.unserved() {
            Some(refusal) => Err(refusal),
            None => self.lease_calls.insert(id, request, deadline),
        };
        if let Err(refusal) = taken_in {
            self.tell_lease_callers([(id, Err(refusal))]);
        }
    }

    pub(in crate::node) fn tell_lease_callers(
        &mut self,
        answers: impl IntoIterator<Item = (LeaseCallId, Outcome)>,
    ) {
        self.out.replies.extend(answers.into_iter().map(|(id, outcome)| Reply::Lease { id, outcome }));
    }

    pub(in crate::node) fn tick_leases(&mut self, now: u64) {
        let answers = self.lease_calls.tick(now, u64::from(self.config.election_ticks));
        self.tell_lease_callers(answers);
        self.report_queued_keepalives();
        // A leader that receives nothing gets no renewals either, but may still be able to replicate an expiry.
        // One whose applier hangs responds to no client, and a client may wait for that before it renews its other leases.
        let is_working = self.is_leader() && self.hears_a_quorum() && !self.stalls.is_applier_waiting();
        let is_migrating = metadata::is_migrating(&self.membership().metadata, self.config.cluster);
        if (is_working && !is_migrating) || (self.is_leader() && mutant!(StuckRenewalsIgnored)) {
            self.lessor.tick();
        }
    }

    fn report_queued_keepalives(&mut self) {
        let Some(leader) = self.leader() else { return };
        for ids in self.lease_calls.report_queue().chunks(MAX_BATCH) {
            let queued = QueuedKeepalivesWire { ids: ids.iter().map(|id| id.0).collect() };
            if self.is_leader() {
                self.keepalives_queued(leader, &queued);
            } else {
                self.send(leader, PeerOp::QueuedKeepalives(queued));
            }
        }
    }

    pub(in crate::node) fn keepalives_queued(&mut self, from: MemberId, queued: &QueuedKeepalivesWire) {
        self.lessor.queued(from, queued.ids.iter().copied().map(LeaseId));
    }

    /// Whether a quorum has responded within half an election timeout.
    fn hears_a_quorum(&self) -> bool {
        let Liveness { silent_ticks, election_ticks, .. } = self.liveness();
        let is_heard = |id| silent_ticks.get(&id).is_some_and(|ticks| *ticks <= election_ticks.div_ceil(2));
        is_quorum(self.members.conf_state(), is_heard)
    }

    /// Handles a change of leader or term.
    pub(in crate::node) fn leases_have_other_leader(&mut self) {
        self.lease_calls.leader_changed();
        self.lessor.observe(self.is_leader().then(|| self.term()));
    }

    /// The task that reads the leases, when the leader's first own entry has just been handed to the applier.
    pub(in crate::node) fn begin_countdown(&mut self) -> Option<ApplyTask> {
        let term = self.term();
        let is_due = self.is_leader() && self.applying.handed_term() == term && self.lessor.begins(term);
        let (tick, extension) = (self.config.tick, u64::from(self.config.election_ticks));
        is_due.then_some(ApplyTask::ReadLeases { term, tick, extension })
    }

    /// Sends the clients' calls to the leader; as the leader, answers all members' calls.
    pub(in crate::node) fn pump_leases(&mut self) {
        let Some(leader) = self.leader() else { return };
        if let Some((number, requests)) = self.lease_calls.issue(self.elections.now()) {
            if self.is_leader() {
                self.lessor.asked(Asked { from: leader, number, requests });
            } else {
                let requests = requests.iter().map(LeaseRequestWire::from).collect();
                let batch = LeaseRequestsWire { batch: number, requests };
                self.send(leader, PeerOp::Leases(batch));
            }
        }
        if !self.is_leader() {
            return;
        }
        if self.lessor.wants_read() && self.reads.insert(reads::Origin::Lessor).is_ok() {
            self.lessor.read_begins();
        }
        for Answered { to, number, states } in self.lessor.answers(self.applying.applied()) {
            if to == self.config.own.id {
                let answers = self.lease_calls.answered(number, Ok(states));
                self.tell_lease_callers(answers);
            } else {
                let lifetimes = states.into_iter().map(LifetimeWire::from).collect();
                self.send(to, PeerOp::Lifetimes(LifetimesWire { batch: number, lifetimes, refusal: None }));
            }
        }
    }

    /// As the leader, proposes the end of the leases whose time is over.
    pub(in crate::node) fn end_due_leases(&mut self) {
        if !self.is_leader() || self.raw.raft.lead_transferee.is_some() || self.space.shortage().log {
            return;
        }
        loop {
            let due = self.lessor.due();
            // A refusal by raft-rs means that too much is uncommitted; the leases stay due.
            if due.is_empty() || self.raw.propose(Vec::new(), wire::encode_expiry(self.term(), &due)).is_err()
            {
                return;
            }
            self.lessor.proposed(Index(self.raw.raft.raft_log.last_index()), due);
        }
    }

    /// A follower's batch. Whoever does not lead says so, so that the follower asks the next leader at once.
    pub(in crate::node) fn leases_asked(&mut self, from: MemberId, asked: LeaseRequestsWire) {
        let LeaseRequestsWire { batch, requests } = asked;
        if self.is_leader() && requests.len() <= MAX_BATCH {
            let requests = requests.iter().map(LeaseRequest::from).collect();
            self.lessor.asked(Asked { from, number: batch, requests });
        } else {
            let refusal = Some(wire::refusal_to_wire(&Refusal::LeaderChanged));
            self.send(from, PeerOp::Lifetimes(LifetimesWire { batch, lifetimes: Vec::new(), refusal }));
        }
    }

    pub(in crate::node) fn lifetimes_told(&mut self, from: MemberId, told: LifetimesWire) {
        if self.leader() != Some(from) {
            return;
        }
        let LifetimesWire { batch, lifetimes, refusal } = told;
        let outcome = match refusal {
            Some(refusal) => Err(wire::refusal_from_wire(&refusal)),
            None => Ok(lifetimes.into_iter().map(LeaseState::from).collect()),
        };
        if !self.awaits_next_leader(&outcome) {
            let answers = self.lease_calls.answered(batch, outcome);
            self.tell_lease_callers(answers);
        }
    }
}
