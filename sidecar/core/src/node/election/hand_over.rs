//! How a leader hands over the leadership: when it drains, when it is stalled, when its disk is full, and when it is told to.

use std::cmp::Reverse;

use outrigger_mutants::mutant;

use crate::error::MembershipRefusal;
use crate::membership::Liveness;
use crate::node::Node;
use crate::node::requests::admin::{Answer, Stage};
use crate::roster::RosterRole;
use crate::types::MemberId;

impl Node {
    pub(in crate::node) fn drain(&mut self) {
        self.elections.drain();
        if self.is_leader() {
            self.offer_leadership();
        }
    }

    /// Offers the leadership if this leader is stalled or drains, or if its disk is full and another's is not.
    pub(in crate::node) fn hand_over_if_due(&mut self) {
        if self.should_step_aside() && !mutant!(StalledLeaderStays) {
            return self.step_aside();
        }
        // The members tell a new leader of their disks at once, and again at each election timeout.
        let knows_the_disks = self.elections.leading_ticks() > 2 * u64::from(self.config.election_ticks);
        let is_due = self.elections.is_draining() || (self.space.shortage().disk && knows_the_disks);
        if is_due && self.raw.raft.lead_transferee.is_none() {
            self.offer_leadership();
        }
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
        let offer = self.elections.next_offer(|not| successors.into_iter().find(|id| !not.contains(id)));
        if let Some(to) = offer {
            self.raw.transfer_leader(to.0);
        }
    }

    /// The voters that are alive, admitted and not draining, best first: not slow, with room on the disk, with the longest log.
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
            (report.slow, report.disk_full, Reverse((matched(id), *id)))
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
