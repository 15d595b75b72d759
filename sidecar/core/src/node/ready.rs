//! Turns a Ready of raft-rs into effects: writes for the disk, messages, and tasks for the applier.
//!
//! The order protects acknowledged entries (Raft thesis §10.2.1; raft-rs `Ready::messages`, `persisted_messages`). A leader may
//! send messages before its own disk has the entries, once its term is durable. [`super::progress::durability`] holds all other messages,
//! except the heartbeat responses of a follower with a slow disk.

use bytes::Bytes;
use outrigger_mutants::mutant;
use raft::{SnapshotStatus, eraftpb};

use super::Node;
use super::config::MAX_APPEND_BYTES;
use super::progress::committed;
use super::progress::durability::{Held, Then};
use super::replication::peer::class_of;
use super::replication::split_appends;
use super::requests::reads;
use crate::admin::AdminReply;
use crate::applier::{ApplyItem, ApplyKind, ApplyTask};
use crate::effects::{Outgoing, SendSnapshot};
use crate::error::{Fatal, MembershipRefusal, Refusal};
use crate::event::Delivery;
use crate::log::{Batch, Entry, SnapshotKind, SnapshotMark};
use crate::membership::{Membership, decide, level};
use crate::node::progress::committed::Change;
use crate::raft_types;
use crate::snapshot::SnapshotHeader;
use crate::types::{FetchId, Index, MemberId};
use crate::wire::{self, MembershipCommand, MembershipOp};

impl Node {
    pub(super) fn take_ready(&mut self) -> Result<(), Fatal> {
        if !self.raw.has_ready() {
            return Ok(());
        }
        let mut ready = self.raw.ready();
        let number = ready.number();
        let read_states = ready.take_read_states();
        let snapshot = (!ready.snapshot().is_empty()).then(|| ready.snapshot().clone());
        let entries: Vec<Entry> = ready.take_entries().into_iter().map(raft_types::entry_from_raft).collect();
        if let Some(state) = ready.hs() {
            self.durability.hard_state_changed(raft_types::hard_state_from_raft(state));
        }
        let mut at_once = ready.take_messages();
        let mut after = ready.take_persisted_messages();
        let committed = ready.take_committed_entries();

        let installed = snapshot.map(|snapshot| self.install(&snapshot)).transpose()?;
        // `Storage` must have the entries before raft-rs is told that they are stored.
        self.raw.mut_store().append(&entries);
        self.raw.advance_append_async(ready);

        let is_written = self.write_ready(entries, installed);
        if self.responds_to_heartbeats_early() {
            let is_response = |message: &mut eraftpb::Message| {
                message.get_msg_type() == eraftpb::MessageType::MsgHeartbeatResponse
            };
            at_once.extend(after.extract_if(.., is_response));
        }
        let mut held = self.outgoing(after);
        let at_once = self.outgoing(at_once);
        if self.durability.is_term_durable(self.term()) {
            self.out.messages.extend(at_once);
        } else {
            // A sole voter becomes leader inside `campaign()`. Its messages wait until the term is durable, because after a crash
            // it could use the same term again.
            held.extend(at_once);
        }
        if mutant!(EarlyAcknowledgement) || (!is_written && mutant!(EarlyMessages)) {
            self.out.messages.append(&mut held);
        }
        let then = installed.map_or(Then::Nothing, Then::AdvanceTo);
        self.durability.hold(Held { ready: number, messages: held, then }, is_written);
        self.release_durable();
        for state in read_states {
            if let Some(number) = reads::number_of(&state.request_ctx) {
                self.reads.confirm(|batch| batch == number);
            }
        }
        self.hand_over(committed)?;
        self.leader_may_have_changed();
        Ok(())
    }

    /// Writes a batch if the Ready has anything that must be durable; a commit index alone is part of the next batch.
    fn write_ready(&mut self, entries: Vec<Entry>, installed: Option<Index>) -> bool {
        let has_new_vote = self.durability.has_new_vote() && !mutant!(VoteNotDurable);
        if entries.is_empty() && installed.is_none() && !has_new_vote {
            return false;
        }
        let mark = installed.and_then(|_| self.raw.store().snapshot_header()).map(|header| SnapshotMark {
            kind: SnapshotKind::Installed,
            index: header.index,
            term: header.term,
        });
        self.stalls.wal_queued(entries.iter().map(|entry| entry.weight() as u64).sum());
        self.write(Batch { mark, entries, ..Batch::default() });
        true
    }

    fn write(&mut self, batch: Batch) {
        self.durability.write(&mut self.out.persist, batch, self.members.conf_state());
    }

    /// Tells raft-rs what is durable, and sends the messages that waited for it.
    pub(super) fn release_durable(&mut self) {
        let mut newest = None;
        while let Some(Held { ready, messages, then }) = self.durability.next_durable() {
            self.out.messages.extend(messages);
            if ready > 0 {
                newest = Some(ready);
            }
            match then {
                Then::Nothing => {}
                Then::AdvanceTo(index) => {
                    self.raw.on_persist_ready(ready);
                    newest = None;
                    // raft-rs panics on an applied index that is not persisted, so this comes after the call above.
                    self.raw.advance_apply_to(index.0);
                    // The log before an installed snapshot may be all that a full disk has room for.
                    self.truncate();
                }
                Then::ReleaseLog => self.truncate(),
            }
        }
        if let Some(number) = newest {
            self.raw.on_persist_ready(number);
        }
    }

    pub(super) fn write_commit(&mut self) {
        if self.durability.must_write_commit() {
            self.write(Batch::default());
            self.durability.hold(Held::default(), true);
        }
    }

    fn outgoing(&mut self, mut messages: Vec<eraftpb::Message>) -> Vec<Outgoing> {
        self.voters_first(&mut messages);
        let mut outgoing = Vec::with_capacity(messages.len());
        let split = |message| split_appends::split(message, MAX_APPEND_BYTES as usize);
        for message in messages.into_iter().flat_map(split) {
            let to = MemberId(message.to);
            let bytes = wire::encode_raft(&self.envelope(to), &message);
            if message.get_msg_type() == eraftpb::MessageType::MsgSnapshot {
                self.send_snapshot(to, &message, bytes);
            } else {
                outgoing.push(Outgoing { to, class: class_of(&message), bytes });
            }
        }
        outgoing
    }

    /// Sends the file that the message announces, not simply the newest one.
    ///
    /// A newer snapshot may have been taken since the message was made, and the receiver accepts a message only with its own
    /// file.
    fn send_snapshot(&mut self, to: MemberId, message: &eraftpb::Message, bytes: Bytes) {
        if self.must_wait_for_snapshot(to) {
            // raft-rs tries again after the next heartbeat response.
            return self.raw.report_snapshot(to.0, SnapshotStatus::Failure);
        }
        let data = message.snapshot.as_ref().map_or(&[][..], |snapshot| &snapshot.data);
        match SnapshotHeader::decode(data) {
            Ok(header) => {
                self.space.stream_begins(to, header.index);
                self.out.send_snapshots.push(SendSnapshot { to, header, message: bytes });
            }
            // This member wrote the header, so it decodes; if it ever does not, raft-rs must be told, or it waits for the stream
            // for ever.
            Err(_) => self.raw.report_snapshot(to.0, SnapshotStatus::Failure),
        }
    }

    /// Installs a leader's snapshot, which replaces the whole state; its file is already durable, and its mark is part of this
    /// batch.
    fn install(&mut self, snapshot: &eraftpb::Snapshot) -> Result<Index, Fatal> {
        let index = Index(snapshot.get_metadata().index);
        let bad = |reason| Fatal::UndecodableEntry { index, reason };
        let header = SnapshotHeader::decode(&snapshot.data).map_err(|error| bad(error.reason))?;
        let membership =
            Membership::decode(&header.membership).ok_or_else(|| bad("the snapshot's membership"))?;
        level::check(&membership, self.config.understands, index)?;
        self.durability.configuration_applied(membership.configuration_index);
        self.members.install(membership, header.conf_state.clone());
        self.raw.mut_store().install(header.clone());
        self.space.installed();
        self.waits = <_>::default();
        let epoch = self.applying.install(index, header.term);
        self.out.apply.push(ApplyTask::Install { epoch, header });
        // Nothing tells whether the snapshot includes the pending proposals.
        self.give_up_proposals(&Refusal::OutcomeUnknown);
        Ok(index)
    }

    fn hand_over(&mut self, committed: Vec<eraftpb::Entry>) -> Result<(), Fatal> {
        let Some(last) = committed.last().map(|entry| entry.index) else { return Ok(()) };
        let mut items = Vec::with_capacity(committed.len());
        let mut bytes = 0;
        for entry in committed {
            let entry = raft_types::entry_from_raft(entry);
            bytes += entry.weight() as u64;
            let (index, term) = (entry.index, entry.term);
            let kind = match committed::decode(&entry)? {
                Change::Empty => ApplyKind::Empty,
                Change::Command { id, command } => {
                    ApplyKind::Command { id, command, is_awaited: self.is_awaited(id) }
                }
                Change::Expiry(grants) => ApplyKind::Expiry(grants),
                Change::Membership(command) => {
                    let verdict = self.members.apply(index, command.op.as_ref());
                    level::check(self.members.membership(), self.config.understands, index)?;
                    self.membership_applied(index, command, verdict);
                    self.membership_kind()
                }
                Change::Configuration { change, command } => {
                    self.reconfigure(index, &change, command)?;
                    self.membership_kind()
                }
            };
            let answers = self.admin.passed(index, matches!(kind, ApplyKind::Empty));
            self.answer_admin(answers);
            items.push(ApplyItem { index, term, kind });
            self.applying.hand(index, term);
        }
        self.raw.advance_apply_to(last);
        self.applying.task(bytes);
        self.hand_over_replacement(&mut items);
        self.raw.mut_store().evict(self.applying.handed(), self.config.buffers.cache_bytes);
        let unneeded = self.applying.handed().min(self.replicated_everywhere());
        self.raw.mut_store().evict_unneeded(unneeded);
        self.out.apply.push(ApplyTask::Entries { epoch: self.applying.epoch(), items });
        let countdown = self.begin_countdown();
        self.out.apply.extend(countdown);
        Ok(())
    }

    fn membership_kind(&self) -> ApplyKind {
        let (membership, conf_state) = self.members.shared();
        ApplyKind::Membership { membership, conf_state }
    }

    /// Answers the request behind a membership entry, with the verdict of its apply.
    fn membership_applied(
        &mut self,
        index: Index,
        command: MembershipCommand,
        verdict: Result<(), MembershipRefusal>,
    ) {
        if self.members.membership().configuration_index == index {
            self.durability.configuration_applied(index);
        }
        if command.origin == self.config.own.id.0 {
            let reply = match &command.op {
                Some(MembershipOp::Admit(_)) => AdminReply::Configuration { index },
                Some(MembershipOp::Learner(_)) => decide::joined(self.members.membership()),
                Some(
                    MembershipOp::Form(_)
                    | MembershipOp::Raise(_)
                    | MembershipOp::Announce(_)
                    | MembershipOp::Arbiter(_)
                    | MembershipOp::Metadata(_),
                )
                | None => AdminReply::Done,
            };
            let answer = self.admin.finish(command.request, verdict.map(|()| reply).map_err(Refusal::from));
            self.answer_admin(answer);
        }
    }

    fn reconfigure(
        &mut self,
        index: Index,
        change: &eraftpb::ConfChangeV2,
        command: MembershipCommand,
    ) -> Result<(), Fatal> {
        let learner = committed::learner_of(command.clone());
        let membership = self.members.membership();
        let verdict = learner.as_ref().map_or(Ok(()), |route| membership.check_learner(route));
        if verdict.is_ok() {
            let unfit = |source| Fatal::UnfitChange { index, source };
            let after = self.raw.apply_conf_change(change).map_err(unfit)?;
            let after = raft_types::conf_state_from_raft(&after);
            for newcomer in self.members.reconfigured(index, after, learner) {
                self.peers.expected(newcomer, self.elections.now());
            }
            if self.is_leader() && !self.members.conf_state().contains(self.config.own.id) {
                // raft-rs panics in a leader that is no member, so it steps down; the other members elect a new leader.
                let term = self.raw.raft.term;
                self.raw.raft.become_follower(term, raft::INVALID_ID);
            }
        }
        self.membership_applied(index, command, verdict);
        Ok(())
    }

    pub(super) fn fetched(&mut self, fetch: FetchId, entries: Vec<Entry>) {
        let contexts = self.raw.mut_store().fetched(fetch, entries);
        for context in contexts {
            self.raw.on_entries_fetched(context);
        }
        self.raw.mut_store().forget_fetched();
    }

    pub(super) fn snapshot_taken(&mut self, header: SnapshotHeader, size_bytes: u64) {
        self.space.snapshot_taken(size_bytes);
        self.mark_snapshot(header);
    }

    /// Makes a durable snapshot file the start of the log.
    pub(super) fn mark_snapshot(&mut self, header: SnapshotHeader) {
        let (index, term) = (header.index, header.term);
        let newest = self.raw.store().snapshot_header().map(|newest| newest.index);
        // The second mark of a rewritten snapshot moves the WAL off a damaged segment, and has the reserve measured again.
        if newest > Some(index) || (newest == Some(index) && !self.space.may_rewrite()) {
            return;
        }
        let store = self.raw.mut_store();
        self.space.log_grew(std::mem::take(&mut store.bytes_since_snapshot));
        store.set_snapshot(header);
        let mark = Some(SnapshotMark { kind: SnapshotKind::Taken, index, term });
        self.write(Batch { mark, ..Batch::default() });
        self.durability.hold(Held { then: Then::ReleaseLog, ..Held::default() }, true);
    }

    /// Releases the log that is no longer kept.
    ///
    /// While the mark of the newest snapshot is on its way to the disk, this waits: the log is released only below a durable
    /// snapshot, and the mark's batch releases it.
    pub(super) fn release_log(&mut self) {
        if !self.durability.is_marking() {
            self.truncate();
        }
    }

    /// Releases the log below the newest snapshot, whose mark is durable.
    fn truncate(&mut self) {
        let Some(snapshot) = self.raw.store().snapshot_header().map(|header| header.index) else { return };
        let raft = &self.raw.raft;
        self.space.follow_receivers(snapshot, |member| {
            let progress = raft.prs().get(member.0).filter(|_| raft.state == raft::StateRole::Leader)?;
            Some(Index(progress.matched))
        });
        let (pinned, trailing_bytes) =
            self.space.kept_log(snapshot, self.config.trailing_bytes, self.config.max_pinned_bytes);
        let trailing = self
            .raw
            .store()
            .trailing(snapshot, trailing_bytes)
            .max(self.released_for_full_followers(snapshot));
        let below = if mutant!(ReleasedTooFar) {
            self.applying.applied()
        } else {
            trailing.min(pinned).max(self.space.damaged_through()).min(snapshot)
        };
        self.raw.mut_store().truncate_to(below);
        self.out.release_log_below = Some(self.raw.store().first());
    }

    pub(super) fn start_snapshot(&mut self) {
        let is_wanted = self.raw.store().take_snapshot_wanted();
        // Entries that were not handed over, such as those behind a hung WAL, would cause the same snapshot again and again.
        let store = self.raw.store();
        let reachable =
            if self.waits.index().is_some() { self.applying.applied() } else { self.applying.handed() };
        let has_news = store.snapshot_header().is_none_or(|newest| newest.index < reachable);
        // The count omits the entries that were appended while the last snapshot was written.
        let log_bytes = if has_news { store.bytes_since_snapshot.max(1) } else { 0 };
        // An applier that waits for a value would write the same snapshot each time that a new member asks for a later one.
        let is_futile = !has_news && self.waits.index().is_some() && !self.space.is_snapshot_missing();
        let is_wanted = is_wanted && !is_futile;
        if self.applying.handed() > Index(0)
            && self.space.starts_snapshot(is_wanted, log_bytes, self.config.snapshot_every_bytes)
        {
            self.out.apply.push(ApplyTask::TakeSnapshot);
        }
    }

    pub(super) fn snapshot_sent(&mut self, to: MemberId, delivery: Delivery) {
        let index = self.space.stream_ends(to, delivery == Delivery::Delivered);
        let newest = self.raw.store().snapshot_header().map(|header| header.index);
        if delivery == Delivery::NoFile && index == newest {
            // If an older file is gone, the newer snapshot is sent next; only a missing newest file needs a new snapshot.
            self.raw.store().want_snapshot();
            self.space.snapshot_missing();
        }
        if delivery == Delivery::NoRoom {
            self.snapshot_did_not_fit(to);
        }
        let status = match delivery {
            Delivery::Delivered => SnapshotStatus::Finish,
            Delivery::Broken | Delivery::NoRoom | Delivery::NoFile => SnapshotStatus::Failure,
        };
        self.raw.report_snapshot(to.0, status);
    }
}
