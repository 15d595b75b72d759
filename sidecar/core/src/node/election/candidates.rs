//! Ranks the candidates of an election, so that votes do not split.
//!
//! A split vote costs another election timeout. These rules only decide who asks for pre-votes, and when. Raft's safety does not depend
//! on them, and after the first round the randomized timeout takes over.

use std::cmp::Reverse;

use raft::StateRole;
use raft::eraftpb::Message;

use super::elections::{election_timeout, rank};
use crate::level::Level;
use crate::node::Node;
use crate::types::MemberId;
use crate::wire::{ArbiterWire, MembershipOp};

/// Ticks between the timeouts of two ranks. Members' ticks are not aligned, so a single tick might be no time at all.
const RANK_TICKS: usize = 2;

impl Node {
    /// Whether a member is an arbiter. It says so to all others at each election timeout, and the log has it too.
    pub(in crate::node) fn is_arbiter(&self, id: MemberId) -> bool {
        self.report_of(id).arbiter || (id != self.config.own.id && self.membership().arbiters.contains(&id))
    }

    /// On the leader, records in the log what a member has just said about itself, so that it is known while that member is down.
    pub(in crate::node) fn record_arbiter(&mut self, id: MemberId, is_arbiter: bool) {
        let membership = self.membership();
        let is_news = membership.routes.contains_key(&id) && membership.arbiters.contains(&id) != is_arbiter;
        if is_news && membership.level >= Level::OLDEST && self.is_leader() {
            self.propose_own(MembershipOp::Arbiter(ArbiterWire { id: id.0, is_arbiter }));
        }
    }

    pub(in crate::node) fn rank(&self) -> usize {
        rank(self.config.own.id, self.leader(), &self.members.conf_state().voters, |id| self.is_arbiter(id))
    }

    /// The ticks without a message from a leader after which this member campaigns.
    pub(in crate::node) fn campaign_timeout(&self) -> usize {
        let election_ticks = self.config.election_ticks;
        if self.leader().is_some() && !self.is_leader() {
            // One more tick lets the other voters' leases expire. Until then they ignore pre-votes.
            let ranked = election_ticks as usize + 1 + RANK_TICKS * self.rank();
            return ranked.min(2 * election_ticks as usize - 1);
        }
        // raft-rs draws its timeout from the thread's randomness, which core must not use. The nonce of this boot and the
        // term give a timeout that differs between members, and is the same in every replay.
        election_timeout(election_ticks, self.config.nonce ^ self.config.own.id.0, self.term())
    }

    /// Responds to a rival that noticed the leader's end before this member. raft-rs ignored its request, and the next would come several syncs later.
    pub(in crate::node) fn answer_early_pre_vote(&mut self) {
        if let Some(request) = self.elections.take_early_pre_vote() {
            self.meet_rival(MemberId(request.from), &request);
            self.step_raft(request);
            self.leader_may_have_changed();
        }
    }

    /// Handles a rival's pre-vote request, before raft-rs responds to it.
    ///
    /// Two pre-candidates would grant each other's requests and then both vote for themselves, so the lesser one withdraws. A rival
    /// with an older log cannot get this member's vote, so this member campaigns without waiting for its turn.
    pub(in crate::node) fn meet_rival(&mut self, rival: MemberId, request: &Message) {
        let raft = &self.raw.raft;
        if request.term != raft.term + 1 {
            return;
        }
        let own_log = (raft.raft_log.last_term(), raft.raft_log.last_index());
        let rivals_log = (request.log_term, request.index);
        let is_pre_candidate = raft.state == StateRole::PreCandidate;
        let lost_its_leader =
            self.leader().is_some() && raft.election_elapsed >= self.config.election_ticks as usize;
        if self.leader().is_some() && !lost_its_leader {
            self.elections.keep_early_pre_vote(request.clone());
        }
        let precedence = |id: MemberId| Reverse((self.is_arbiter(id), id));
        if (rivals_log, precedence(rival)) > (own_log, precedence(self.config.own.id)) {
            if is_pre_candidate && self.elections.may_withdraw() {
                self.raw.raft.become_follower(self.term().0, raft::INVALID_ID);
            }
        } else if rivals_log < own_log && (is_pre_candidate || lost_its_leader) && self.is_candidate() {
            self.elections.note_campaign();
            let _campaigned = self.raw.campaign();
        }
    }
}
