//! The fast paths of a leader and one follower that are a quorum together: a request on the follower takes one round trip (ADR 17).
//!
//! `announcements` has the rules. This file gives them the state of raft-rs, and carries out their decisions.

use raft::StateRole;

use super::announcements::{Following, Leading, LogIndexes, Position};
use crate::node::Node;
use crate::types::{Index, MemberId, Term};
use crate::wire::{PeerOp, PositionWire, WithdrawnWire};

impl From<Position> for PositionWire {
    fn from(position: Position) -> Self {
        Self { term: position.term.0, index: position.index.0 }
    }
}

fn position(wire: PositionWire) -> Position {
    Position { term: Term(wire.term), index: Index(wire.index) }
}

impl Node {
    pub(in crate::node) fn leading(&self) -> Option<Leading> {
        self.is_leader().then(|| Leading {
            own: self.config.own.id,
            term: self.term(),
            log: self.log_indexes(),
            has_own_commit: self.raw.raft.commit_to_current_term(),
            is_changing: self.members.conf_state().is_joint() || self.raw.raft.has_pending_conf(),
            is_transferring: self.raw.raft.lead_transferee.is_some(),
        })
    }

    fn following(&self) -> Option<Following> {
        let is_follower = self.raw.raft.state == StateRole::Follower;
        is_follower.then(|| Following { leader: self.leader(), term: self.term(), log: self.log_indexes() })
    }

    fn log_indexes(&self) -> LogIndexes {
        let log = &self.raw.raft.raft_log;
        LogIndexes { commit: self.commit(), persisted: Index(log.persisted), last: Index(log.last_index()) }
    }

    /// On the leader, the highest index that any member may have acknowledged.
    pub(in crate::node) fn floor(&self) -> Index {
        self.leading().map_or(self.commit(), |leader| self.announcer.floor(&leader))
    }

    /// Tells the followers that wait for uncommitted entries how far this leader has persisted them.
    pub(in crate::node) fn announce_persisted(&mut self) {
        let Some(leader) = self.leading() else { return };
        for (to, persisted) in self.announcer.announce(&leader) {
            self.send(to, PeerOp::Persisted(persisted.into()));
        }
    }

    pub(in crate::node) fn leader_persisted(&mut self, from: MemberId, announced: PositionWire) {
        if let Some(follower) = self.following() {
            self.announced.hear(&follower, from, position(announced));
        }
    }

    /// Commits the entries that both this follower and its leader have persisted in the current term.
    pub(in crate::node) fn commit_announced(&mut self) {
        let Some(follower) = self.following() else { return };
        if let Some(index) = self.announced.commit_index(&follower, |index| self.log_term(index)) {
            self.raw.raft.raft_log.commit_to(index.0);
        }
    }

    /// Withdraws announcements that keep reads waiting for the followers' disks.
    pub(in crate::node) fn withdraw_if_stuck(&mut self) {
        let Some(leader) = self.leading() else { return };
        for (to, through) in self.announcer.tick(&leader) {
            self.send(to, PeerOp::Withdraw(through.into()));
        }
    }

    pub(in crate::node) fn leader_withdraws(&mut self, from: MemberId, through: PositionWire) {
        let Some(follower) = self.following() else { return };
        if let Some(persisted) = self.announced.withdraw(&follower, from, position(through)) {
            self.send(from, PeerOp::Withdrawn(WithdrawnWire { through, persisted: persisted.0 }));
            self.reads.ask_again_beyond(self.commit());
        }
    }

    pub(in crate::node) fn follower_withdrew(&mut self, from: MemberId, response: WithdrawnWire) {
        if let Some(leader) = self.leading() {
            self.announcer.withdrawn(&leader, from, position(response.through), Index(response.persisted));
        }
    }
}
