//! The node's part when its applier waits for a value (ADR 15).
//!
//! If a peer has applied the entry but cannot supply the value, its snapshot replaces the applied state. Unlike a snapshot that raft installs, it
//! leaves the log, the term and the vote alone, so the member keeps every entry that it has acknowledged.

use outrigger_mutants::mutant;

use crate::applier::{ApplyItem, ApplyTask};
use crate::effects::SendSnapshot;
use crate::error::Refusal;
use crate::event::ValueWait;
use crate::node::Node;
use crate::snapshot::SnapshotHeader;
use crate::types::{Index, MemberId};
use crate::wire::{self, PeerOp, StateWantedWire};

/// See the module.
#[derive(Debug, Default)]
pub(in crate::node) struct Waits {
    wait: Option<ValueWait>,
    replacement: Option<Replacement>,
}

/// A received snapshot that replaces the applied state.
#[derive(Debug)]
struct Replacement {
    header: SnapshotHeader,
    /// It goes to the applier only once the log has all its entries committed: the state must never be ahead of the log.
    is_handed: bool,
}

impl Waits {
    /// The entry at which the applier waits.
    pub(in crate::node) fn index(&self) -> Option<Index> {
        self.wait.as_ref().map(|wait| wait.index)
    }
}

impl Node {
    /// Tells a new node that the WAL replay stopped after `applied`, and that entries of this size wait in the applier.
    pub fn blocked_in_replay(&mut self, applied: Index, bytes: u64) {
        self.applying.blocked_in_replay(applied, bytes);
    }

    pub(in crate::node) fn applier_waits(&mut self, wait: ValueWait) {
        // An install may have overtaken the report.
        if self.raw.store().snapshot_header().is_some_and(|header| header.index >= wait.index) {
            return;
        }
        if let Some(source) =
            wait.source.filter(|_| self.waits.replacement.is_none() && !mutant!(StateNotReplaced))
        {
            self.send(source, PeerOp::StateWanted(StateWantedWire { index: wait.index.0 }));
        }
        self.waits.wait = Some(wait);
    }

    /// Whether the leader's applier waits too. Its log then grows by no more than its own backlog, and ends with the decision that both need.
    pub(in crate::node) fn waits_with_leader(&self) -> bool {
        self.waits
            .wait
            .as_ref()
            .zip(self.leader())
            .is_some_and(|(wait, leader)| wait.waiting_peers.contains(&leader))
    }

    /// Sends a snapshot that includes the entry, or takes one for the peer's next request.
    pub(in crate::node) fn state_wanted(&mut self, to: MemberId, index: Index) {
        let is_sending = self.space.snapshot_receivers().any(|receiver| receiver == to);
        if index == Index(0)
            || index > self.applying.applied()
            || is_sending
            || !self.members.conf_state().contains(to)
        {
            return;
        }
        let Some(header) = self.raw.store().snapshot_header().filter(|header| header.index >= index).cloned()
        else {
            return self.raw.store().want_snapshot();
        };
        self.space.stream_begins(to, header.index);
        // A transfer ends with a message, and this one asks for nothing.
        let message =
            wire::encode_core(&self.envelope(to), PeerOp::StateWanted(StateWantedWire { index: 0 }));
        self.out.send_snapshots.push(SendSnapshot { to, header, message });
    }

    pub(in crate::node) fn snapshot_received(&mut self, header: SnapshotHeader) {
        if self.waits.replacement.is_none() && self.waits.index().is_some_and(|index| index <= header.index) {
            self.waits.replacement = Some(Replacement { header: header.clone(), is_handed: false });
            self.hand_over_replacement(&mut Vec::new());
        }
        self.space.file_received(header);
    }

    /// Drops the entries that the replacement includes, and hands it over after the last of them.
    pub(in crate::node) fn hand_over_replacement(&mut self, items: &mut Vec<ApplyItem>) {
        let Some(Replacement { header, is_handed: is_handed @ false }) = &mut self.waits.replacement else {
            return;
        };
        items.retain(|item| item.index > header.index);
        self.applying.release(header.index);
        if self.applying.handed() >= header.index {
            *is_handed = true;
            self.out.apply.push(ApplyTask::Install { epoch: self.applying.epoch(), header: header.clone() });
        }
    }

    pub(in crate::node) fn end_wait(&mut self, applied: Index) {
        self.waits.wait.take_if(|wait| wait.index <= applied);
        let Some(Replacement { header, .. }) =
            self.waits.replacement.take_if(|it| it.header.index <= applied)
        else {
            return;
        };
        // The results and the lease changes of the skipped entries are unknown.
        self.give_up_proposals(&Refusal::OutcomeUnknown);
        if self.is_leader() {
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, raft::INVALID_ID);
            self.leader_may_have_changed();
        }
        self.space.installed();
        self.mark_snapshot(header);
    }
}
