//! How a leader hands over the leadership: when it drains, when it is stalled, when its disk is full, when its replica is down, when it is an arbiter, and when it is told to.

use std::cmp::Reverse;

use outrigger_mutants::mutant;

use crate::error::MembershipRefusal;
use crate::membership::Liveness;
use crate::node::Node;
use crate::node::requests::admin::{Answer, Stage};
use crate::roster::RosterRole;
use crate::status::{ReplicaHealth, ReplicaReport};
use crate::types::MemberId;

impl Node {
    pub(in crate::node) fn drain(&mut self) {
        self.elections.drain();
        if self.is_leader() {
            self.offer_leadership();
        }
    }

    /// Offers the leadership if this leader is stalled, drains or is an arbiter, or if another voter has the disk space or the live replica that it lacks.
    pub(in crate::node) fn hand_over_if_due(&mut self) {
        if self.should_step_aside() && !mutant!(StalledLeaderStays) {
            return self.step_aside();
        }
        if self.raw.raft.lead_transferee.is_some() {
            return;
        }
        // The members report to a new leader at once, and again at each election timeout.
        let has_reports = self.elections.leading_ticks() > 2 * u64::from(self.config.election_ticks);
        if self.elections.is_draining() || (self.space.shortage().disk && has_reports) {
            self.offer_leadership();
        } else if self.replica.health == ReplicaHealth::Down
            && has_reports
            && !mutant!(LeaderWithoutReplicaStays)
        {
            self.offer_to_better(Self::has_live_replica);
        } else if self.config.is_arbiter && !mutant!(ArbiterKeepsLeadership) {
            // A transfer stops proposals until its target has caught up.
            self.offer_to_better(|node, id| !node.is_arbiter(id) && node.is_caught_up(id));
            self.elections.shorten_rest();
        }
    }

    /// Offers the leadership to a voter that `is_better`, and which has no reason to hand it back.
    fn offer_to_better(&mut self, is_better: fn(&Self, MemberId) -> bool) {
        let mut successors = self.successors();
        successors.retain(|id| {
            is_better(self, *id) && self.is_healthy_peer(*id) && !self.peers.report(*id).disk_full
        });
        if !successors.is_empty() {
            self.offer_to(successors);
        }
    }

    /// A member's replica; unknown if two of its reports are missing.
    pub(in crate::node) fn replica_of(&self, id: MemberId) -> ReplicaReport {
        let since = self.elections.now().saturating_sub(3 * u64::from(self.config.election_ticks));
        let is_recent = id == self.config.own.id || self.peers.has_reported_since(id, since);
        if is_recent { self.report_of(id).replica } else { ReplicaReport::default() }
    }

    fn has_live_replica(&self, id: MemberId) -> bool {
        self.replica_of(id).health == ReplicaHealth::Live
    }

    /// Transfers the leadership of a stalled leader to a healthy voter, trying them in turn.
    fn step_aside(&mut self) {
        let mut successors = self.successors();
        successors.retain(|id| self.is_healthy_peer(*id));
        if self.raw.raft.lead_transferee.is_none()
            && let Some(to) = self.elections.next_stall_transfer(&successors)
        {
            self.raw.transfer_leader(to.0);
        }
    }

    fn offer_leadership(&mut self) {
        let mut successors = self.successors();
        if !self.elections.is_draining() {
            successors.retain(|id| !self.peers.report(*id).disk_full && !self.peers.report(*id).slow);
            if successors.is_empty() {
                return;
            }
        }
        self.offer_to(successors);
    }

    fn offer_to(&mut self, successors: Vec<MemberId>) {
        let offer = self.elections.next_offer(|not| successors.into_iter().find(|id| !not.contains(id)));
        if let Some(to) = offer {
            self.raw.transfer_leader(to.0);
        }
    }

    /// The voters that are alive, admitted and not draining, best first: not slow, with room on the disk, no arbiter, with a live replica, with the longest log.
    pub(in crate::node) fn successors(&self) -> Vec<MemberId> {
        let (liveness, membership) = (self.liveness(), self.members.membership());
        let is_admitted = |id| membership.role_of(id) == Some(RosterRole::Voter);
        let is_fit = |id: &MemberId| {
            let may_lead = *id != self.config.own.id && !self.peers.report(*id).draining;
            may_lead && liveness.is_alive(*id) && is_admitted(*id)
        };
        let matched = |id: &MemberId| self.raw.raft.prs().get(id.0).map_or(0, |progress| progress.matched);
        let mut successors: Vec<MemberId> =
            self.members.conf_state().voters.iter().copied().filter(is_fit).collect();
        successors.sort_by_key(|id| {
            let report = self.peers.report(*id);
            (
                report.slow,
                report.disk_full,
                report.arbiter,
                !self.has_live_replica(*id),
                Reverse((matched(id), *id)),
            )
        });
        successors
    }

    pub(in crate::node) fn transfer(
        &mut self,
        tag: u64,
        to: Option<MemberId>,
        liveness: &Liveness,
    ) -> Option<Answer> {
        let to = to.or_else(|| self.successors().first().copied());
        let Some(to) = to.filter(|to| liveness.is_alive(*to)) else {
            return self.admin.finish(tag, Err(MembershipRefusal::NoTransferee.into()));
        };
        if self.peers.report(to).draining {
            let name = self.members.membership().name_of(to).unwrap_or_default().to_owned();
            return self.admin.finish(tag, Err(MembershipRefusal::TransfereeDrains { name }.into()));
        }
        self.raw.transfer_leader(to.0);
        self.admin.advance(tag, Stage::Transferring);
        None
    }
}
