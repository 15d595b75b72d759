//! The work of ticks, leadership and requests: campaigns, and the leader's changes of the membership.

use outrigger_mutants::mutant;
use prost::Message as _;
use raft::StateRole;
use raft::eraftpb::{self, ConfChangeV2};

use super::membership::peers::{Audience, Report};
use super::replication::announcements::Announcer;
use super::requests::admin::{Answer, Stage};
use super::{Node, SILENT_AFTER_TICKS};
use crate::admin::AdminRequest;
use crate::configuration;
use crate::error::Refusal;
use crate::membership::decide::{self, Decision, DecisionFacts};
use crate::membership::reconcile::{self, Facts, Step};
use crate::membership::{Liveness, level};
use crate::types::{Index, MemberId, Term};
use crate::wire::{self, MembershipCommand, MembershipOp, PeerOp, RaiseWire, RouteWire};

/// A member counts as caught up if it lacks at most this many entries: with 256 clients, some proposals are always in flight.
const CAUGHT_UP_ENTRIES: u64 = 1024;

impl Node {
    pub(super) fn tick(&mut self) {
        self.elections.tick();
        let now = self.elections.now();
        for (id, refusal) in self.proposals.tick(now) {
            self.reply_proposal(id, refusal);
        }
        let verdicts = self.reads.tick(now, u64::from(self.config.election_ticks));
        self.tell_readers(verdicts);
        let is_transfer_given_up = self.is_leader() && self.raw.raft.lead_transferee.is_none();
        self.tick_leases(now);
        let answers = self.admin.tick(now, is_transfer_given_up);
        self.answer_admin(answers);
        if self.members.is_removed() {
            return;
        }
        self.tick_stalls();
        self.tick_raft();
        self.leader_may_have_changed();
        self.tick_full_followers();
        if self.is_leader() {
            let heard = self.peers.silent_ticks(now).filter(|(_, ticks)| *ticks < SILENT_AFTER_TICKS);
            self.space.heard(heard.map(|(id, _)| id), self.members.conf_state());
            self.resize_append_windows();
            self.withdraw_if_stuck();
            self.note_caught_up();
            if !self.is_change_pending() {
                self.raise_to_oldest_level();
            }
            self.hand_over_if_due();
            self.reconcile();
        } else {
            self.elections.forget_offers();
            self.report();
        }
        self.announce();
    }

    fn tick_raft(&mut self) {
        let election_ticks = self.config.election_ticks;
        if self.is_leader() || (self.may_campaign() && !self.abstains()) {
            let timeout = self.campaign_timeout();
            if self.raw.raft.randomized_election_timeout() != timeout {
                self.raw.raft.set_randomized_election_timeout(timeout);
            }
            let was_leader = self.is_leader();
            self.raw.tick();
            // raft-rs starts its timeout anew when it campaigns.
            if !was_leader && self.raw.raft.election_elapsed == 0 {
                self.elections.note_campaign();
            }
        } else {
            // The lease still expires, so that this member votes for others; it only never asks for votes itself.
            self.raw.raft.election_elapsed += 1;
        }
        if !self.is_leader() && self.raw.raft.election_elapsed >= 2 * election_ticks as usize {
            // raft-rs forgets a silent leader only when it campaigns. A member that does not campaign must forget the leader,
            // too.
            self.raw.raft.leader_id = raft::INVALID_ID;
        }
    }

    /// Whether raft-rs can campaign without a panic.
    ///
    /// A sole voter becomes leader at once, and raft-rs panics if it has unpersisted entries. While an installed snapshot is not
    /// durable, raft-rs would look for conf changes below the log's start.
    pub(super) fn may_campaign(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        let is_persisted = log.persisted == log.last_index() || !self.raw.raft.prs().is_singleton();
        is_persisted && !self.durability.is_installing()
    }

    /// Compares raft-rs's leader and term with the known ones; after a change, ends or restarts what waits for the leader.
    pub(super) fn leader_may_have_changed(&mut self) {
        let leader = self.leader();
        if !self.elections.observe(leader, self.term()) {
            return;
        }
        if self.is_leader() {
            self.peers.lead();
            self.announcer = Announcer::default();
            self.resize_append_windows();
            self.raise_to_oldest_level();
            // The unapplied tail of the log may have a change; raft-rs assumes the same.
            self.members.change_proposed(Index(self.raw.raft.raft_log.last_index()));
        }
        self.proposals.retry_deferred();
        self.reads.ask_again_beyond(self.commit());
        let verdicts = self.reads.leader_changed();
        self.tell_readers(verdicts);
        self.leases_have_other_leader();
        let answers = self.admin.leader_changed(leader, self.is_leader());
        self.answer_admin(answers);
    }

    fn note_caught_up(&mut self) {
        for learner in &self.members.conf_state().learners {
            self.peers.learner_is_close(*learner, self.is_caught_up(*learner), self.elections.now());
        }
    }

    /// On the leader, whether a member lacks only entries that may be in flight.
    pub(super) fn is_caught_up(&self, id: MemberId) -> bool {
        let matched = self.raw.raft.prs().get(id.0).map_or(0, |progress| progress.matched);
        matched > 0 && matched + CAUGHT_UP_ENTRIES >= self.raw.raft.raft_log.last_index()
    }

    /// Whether a majority of the voters has the newest configuration applied and its commit durable.
    pub(super) fn is_settled(&self) -> bool {
        let wanted = self.members.membership().configuration_index;
        let voters = &self.members.conf_state().voters;
        voters.iter().filter(|id| self.report_of(**id).configuration >= wanted).count() > voters.len() / 2
    }

    /// The newest report of a member, or of this member itself.
    pub(super) fn report_of(&self, id: MemberId) -> Report {
        if id != self.config.own.id {
            return self.peers.report(id);
        }
        Report {
            configuration: self.durability.durable_configuration(),
            disk_full: self.space.shortage().disk,
            draining: self.elections.is_draining(),
            slow: self.stalls.is_slow(),
            memory: self.space.shortage().memory,
            replica: self.replica,
            arbiter: self.config.is_arbiter,
        }
    }

    /// Reports to the leader after each change of this member's state, and at intervals, because messages get lost.
    pub(super) fn report(&mut self) {
        let (leader, now) = (self.leader(), self.elections.now());
        let report = self.report_of(self.config.own.id);
        match self.peers.report_due(leader, report, now, u64::from(self.config.election_ticks)) {
            Some(Audience::Leader(leader)) => self.report_to(leader),
            Some(Audience::Everyone) => {
                self.members.routes().into_iter().for_each(|route| self.report_to(route.id));
            }
            None => {}
        }
    }

    pub(super) fn report_to(&mut self, to: MemberId) {
        let report = self.report_of(self.config.own.id).into();
        self.send(to, PeerOp::Report(report));
    }

    /// Announces this member's address until the log's address map has it.
    fn announce(&mut self) {
        // A leader sends no report to itself.
        if self.elections.now().is_multiple_of(u64::from(self.config.election_ticks)) {
            self.record_arbiter(self.config.own.id, self.config.is_arbiter);
        }
        let own = &self.config.own;
        let known = self.members.membership().routes.get(&own.id);
        let is_known = known.is_none_or(|known| known == own || known.address_version > own.address_version);
        let election_ticks = u64::from(self.config.election_ticks);
        if is_known || !self.peers.announcement_due(self.elections.now(), election_ticks) {
            return;
        }
        let route = RouteWire::from(own);
        match self.leader() {
            Some(leader) if leader == own.id => self.propose_announce(route),
            Some(leader) => self.send(leader, PeerOp::Announce(route)),
            None => {}
        }
    }

    /// Whether this member may ask for votes now.
    pub(super) fn is_candidate(&self) -> bool {
        let may = self.raw.raft.promotable() && !self.abstains() && self.may_campaign();
        may && !self.is_leader() && !self.members.is_removed()
    }

    pub(super) fn leader_gone(&mut self, term: Term) {
        let follows = self.raw.raft.state == StateRole::Follower && self.leader().is_some();
        if self.members.is_removed() || term != self.term() || !follows {
            return;
        }
        // The lease is dropped even if this member cannot campaign, because its vote is needed.
        self.raw.raft.election_elapsed = self.config.election_ticks as usize;
        self.campaign_soon();
        self.answer_early_pre_vote();
    }

    /// Asks the driver for a call after a delay, to campaign then.
    ///
    /// This also happens after a start, when no leader is known, so that a cluster that starts together need not wait for an
    /// election timeout. It does not disturb a live leader: members that hear the leader refuse the pre-vote.
    pub(super) fn campaign_soon(&mut self) {
        if self.is_candidate() {
            self.out.campaign_after = Some(self.elections.prepare_campaign(self.rank()));
        }
    }

    pub(super) fn campaign_due(&mut self, term: Term) {
        let is_candidate = self.is_candidate();
        if !self.elections.is_campaign_due(term, is_candidate) {
            return;
        }
        // The pre-vote needs a majority that has dropped the lease, too, so one bad link never deposes a live leader.
        let _campaigned = self.raw.campaign();
        self.leader_may_have_changed();
        if !self.is_leader() {
            let voters = self.members.conf_state().voters.len();
            self.out.campaign_after = self.elections.next_try(term, voters).or(self.out.campaign_after);
        }
    }

    pub(super) fn become_removed(&mut self) {
        self.members.remove_own();
        self.give_up_proposals(&Refusal::OutcomeUnknown);
        let verdicts = self.reads.stopped();
        self.tell_readers(verdicts);
        let answers = self.lease_calls.stopped();
        self.tell_lease_callers(answers);
        let answers = self.admin.stop();
        self.answer_admin(answers);
    }

    pub(super) fn liveness(&self) -> Liveness {
        // A member never hears itself, but it is alive.
        let own = (self.config.own.id, 0);
        Liveness {
            silent_ticks: self.peers.silent_ticks(self.elections.now()).chain([own]).collect(),
            leading_ticks: if self.is_leader() { self.elections.leading_ticks() } else { 0 },
            election_ticks: u64::from(self.config.election_ticks),
        }
    }

    fn is_change_pending(&self) -> bool {
        let is_pending =
            self.members.is_change_pending(self.applying.handed()) || self.raw.raft.has_pending_conf();
        is_pending && !mutant!(ChangeNotAwaited)
    }

    /// Takes the leader's next step towards the roster.
    fn reconcile(&mut self) {
        // Before the cluster is formed, a learner counts as caught up after one tick.
        let is_formed = self.members.membership().formed;
        let patience = if is_formed { u64::from(self.config.election_ticks) } else { 1 };
        let (liveness, now) = (self.liveness(), self.elections.now());
        let next_level = level::next(self.members.membership(), self.members.conf_state(), &liveness);
        // After a rollback, the membership has this member's earlier level until it has announced its present one.
        let next_level = next_level.filter(|level| *level <= self.config.own.level);
        let next_level = self.peers.agreed_level(next_level, now, self.config.raise_level_after_ticks);
        let facts = Facts {
            membership: self.members.membership(),
            conf_state: self.members.conf_state(),
            liveness: &liveness,
            own: self.config.own.id,
            change_pending: self.is_change_pending(),
            settled: self.is_settled(),
            caught_up: &self.peers.caught_up(now, patience),
            next_level,
            awaits_value: self.waits.index().is_some(),
        };
        let change = match reconcile::next_step(&facts) {
            Some(Step::Leave) => ConfChangeV2::default(),
            Some(Step::Joint { add, remove }) => configuration::joint_change(add, remove),
            Some(Step::RemoveLearner(id)) => configuration::single_change(configuration::remove(id)),
            Some(Step::Raise(level)) => {
                return self.propose_own(MembershipOp::Raise(RaiseWire { level: level.0 }));
            }
            Some(Step::HandOver) => {
                if self.raw.raft.lead_transferee.is_none()
                    && let Some(to) = self.successors().first()
                {
                    self.raw.transfer_leader(to.0);
                }
                return;
            }
            None => return,
        };
        let context = MembershipCommand { origin: 0, request: 0, op: None };
        if self.propose_change(&context, &change).is_ok() {
            self.members.change_proposed(Index(self.raw.raft.raft_log.last_index()));
        }
    }

    fn propose_change(&mut self, context: &MembershipCommand, change: &ConfChangeV2) -> raft::Result<()> {
        let mut message = eraftpb::Message { from: self.config.own.id.0, ..Default::default() };
        message.set_msg_type(eraftpb::MessageType::MsgPropose);
        // Always version 2: `as_v1` would drop the transition.
        let mut entry = eraftpb::Entry {
            data: change.encode_to_vec(),
            context: context.encode_to_vec(),
            ..eraftpb::Entry::default()
        };
        entry.set_entry_type(eraftpb::EntryType::EntryConfChangeV2);
        message.entries = vec![entry];
        if mutant!(ChangeNotAwaited) {
            // raft-rs is a second guard: while a change is in flight, it turns another one into an empty entry.
            self.raw.raft.pending_conf_index = 0;
        }
        self.raw.raft.step(message)
    }

    /// Handles the queued requests: a leader decides on them, any other member sends them to the leader.
    pub(super) fn pump_admin(&mut self) {
        let Some(leader) = self.leader() else { return };
        for (tag, request, deadline) in self.admin.queued() {
            if self.is_leader() {
                let answer = self.decide(tag, &request);
                self.answer_admin(answer);
            } else {
                let left = deadline.saturating_sub(self.elections.now());
                let wire = wire::admin_to_wire(tag, &request, u32::try_from(left).unwrap_or(u32::MAX));
                self.admin.advance(tag, Stage::Forwarded);
                self.send(leader, PeerOp::Admin(wire));
            }
        }
    }

    fn decide(&mut self, tag: u64, request: &AdminRequest) -> Option<Answer> {
        let liveness = self.liveness();
        let standing = DecisionFacts {
            membership: self.members.membership(),
            conf_state: self.members.conf_state(),
            liveness: &liveness,
            own: self.config.own.id,
            change_pending: self.is_change_pending(),
            settled: self.is_settled(),
        };
        let context = |op| MembershipCommand { origin: self.config.own.id.0, request: tag, op: Some(op) };
        let (proposed, changes) = match decide::decide(&standing, request) {
            Err(refusal) => return self.admin.finish(tag, Err(refusal.into())),
            Ok(Decision::Done(reply)) => return self.admin.finish(tag, Ok(reply)),
            Ok(Decision::Transfer(to)) => return self.transfer(tag, to, &liveness),
            Ok(Decision::Propose(op)) => {
                let changes = matches!(op, MembershipOp::Admit(_) | MembershipOp::Form(_));
                (self.raw.propose(Vec::new(), wire::encode_membership(&context(op))), changes)
            }
            Ok(Decision::AddLearner(route)) => {
                let change = configuration::single_change(configuration::add_learner(route.id));
                let context = context(MembershipOp::Learner(RouteWire::from(&route)));
                (self.propose_change(&context, &change), true)
            }
        };
        if proposed.is_err() {
            return self.admin.finish(tag, Err(Refusal::LeaderChanged));
        }
        let index = Index(self.raw.raft.raft_log.last_index());
        if changes {
            self.members.change_proposed(index);
        }
        self.admin.advance(tag, Stage::Proposed(index));
        None
    }
}
