//! The batches that were given to the disk, which of them are durable, and the messages that wait for them.
//!
//! A message that depends on this member's disk is held until *all* batches up to its own are durable: a Ready with nothing to
//! persist can acknowledge an entry of the Ready before, which is still in flight.

use std::collections::VecDeque;

use crate::effects::Outgoing;
use crate::log::{Batch, ConfState, HardState};
use crate::types::{BatchNumber, Index, Term};

/// What follows once a batch is durable, besides sending.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::node) enum Then {
    #[default]
    Nothing,
    /// A leader's snapshot is installed up to this index: raft-rs may be told that it is applied.
    AdvanceTo(Index),
    /// The mark of this member's own snapshot is durable: the log below the snapshot may be released.
    ReleaseLog,
}

/// The messages and the action that wait for a batch.
#[derive(Debug, Default)]
pub(in crate::node) struct Held {
    /// The number of the batch's Ready in raft-rs; 0 if the batch belongs to none.
    pub(in crate::node) ready: u64,
    pub(in crate::node) messages: Vec<Outgoing>,
    pub(in crate::node) then: Then,
}

#[derive(Debug)]
struct Waiting {
    batch: BatchNumber,
    /// The hard state in the batch, if it has one.
    hard_state: Option<HardState>,
    held: Held,
}

/// See the module.
#[derive(Debug)]
pub(in crate::node) struct Durability {
    issued: BatchNumber,
    durable: BatchNumber,
    waiting: VecDeque<Waiting>,
    /// The newest hard state of raft-rs, the newest that was given to the disk, and the newest that is durable.
    newest: HardState,
    written: HardState,
    durable_state: HardState,
    /// The indexes of applied configurations whose commit is not durable yet.
    configurations: VecDeque<Index>,
    durable_configuration: Index,
}

impl Durability {
    /// The state after a start, when everything was read from the disk.
    pub(in crate::node) fn new(state: HardState, configuration: Index) -> Self {
        Self {
            issued: BatchNumber::default(),
            durable: BatchNumber::default(),
            waiting: VecDeque::new(),
            newest: state,
            written: state,
            durable_state: state,
            configurations: VecDeque::new(),
            durable_configuration: configuration,
        }
    }

    pub(in crate::node) fn hard_state_changed(&mut self, state: HardState) {
        self.newest = state;
    }

    /// Whether there is a term or a vote that was not given to the disk yet.
    ///
    /// A commit index alone is no reason to write: it is part of the next batch.
    pub(in crate::node) fn has_new_vote(&self) -> bool {
        self.newest.term != self.written.term || self.newest.vote != self.written.vote
    }

    /// Whether this term is durable, so that a crash cannot make this member use it a second time.
    pub(in crate::node) fn is_term_durable(&self, term: Term) -> bool {
        self.durable_state.term == term
    }

    /// Adds `batch` to the one batch of this flush, with the newest hard state and configuration.
    pub(in crate::node) fn write(
        &mut self,
        flush: &mut Option<Batch>,
        mut batch: Batch,
        conf_state: &ConfState,
    ) {
        if self.newest != self.written {
            batch.hard_state = Some(self.newest);
            self.written = self.newest;
        }
        if let Some(index) = self.configurations.back().filter(|index| **index <= self.newest.commit) {
            batch.conf_state = Some((*index, conf_state.clone()));
        }
        match flush {
            Some(first) => {
                first.mark = batch.mark.or(first.mark);
                first.entries.append(&mut batch.entries);
                first.conf_state = batch.conf_state.or(first.conf_state.take());
                first.hard_state = batch.hard_state.or(first.hard_state);
            }
            None => {
                self.issued = BatchNumber(self.issued.0 + 1);
                batch.number = self.issued;
                *flush = Some(batch);
            }
        }
    }

    /// Holds messages until the newest batch is durable; `is_written` says that the batch was written for them, with the newest
    /// hard state.
    pub(in crate::node) fn hold(&mut self, held: Held, is_written: bool) {
        let hard_state = is_written.then_some(self.newest);
        self.waiting.push_back(Waiting { batch: self.issued, hard_state, held });
    }

    /// This batch and all before it are durable.
    pub(in crate::node) fn persisted(&mut self, batch: BatchNumber) {
        self.durable = self.durable.max(batch);
    }

    /// Whether a batch is not durable yet.
    pub(in crate::node) fn is_writing(&self) -> bool {
        self.issued > self.durable
    }

    /// The next held messages whose batch is durable, in order.
    pub(in crate::node) fn next_durable(&mut self) -> Option<Held> {
        if self.waiting.front().is_some_and(|first| first.batch <= self.durable) {
            let Waiting { hard_state, held, .. } = self.waiting.pop_front()?;
            self.durable_state = hard_state.unwrap_or(self.durable_state);
            return Some(held);
        }
        while let Some(index) =
            self.configurations.front().filter(|index| **index <= self.durable_state.commit)
        {
            self.durable_configuration = *index;
            self.configurations.pop_front();
        }
        None
    }

    /// An entry that changed the configuration is applied.
    pub(in crate::node) fn configuration_applied(&mut self, index: Index) {
        self.configurations.push_back(index);
    }

    /// The newest applied configuration whose commit is durable here.
    pub(in crate::node) fn durable_configuration(&self) -> Index {
        self.durable_configuration
    }

    /// Whether a batch must be written only to make the commit of a configuration durable.
    ///
    /// Without other traffic, no batch would follow. Irreversible steps, such as telling a member that it was removed, must wait
    /// until a crash cannot forget the commit.
    pub(in crate::node) fn must_write_commit(&self) -> bool {
        let is_due = self.configurations.back().is_some_and(|index| *index > self.written.commit);
        is_due && self.newest != self.written
    }

    /// Whether a leader's snapshot is on its way to the disk.
    pub(in crate::node) fn is_installing(&self) -> bool {
        self.waiting.iter().any(|waiting| matches!(waiting.held.then, Then::AdvanceTo(_)))
    }

    /// Whether the mark of any snapshot is on its way to the disk.
    pub(in crate::node) fn is_marking(&self) -> bool {
        self.waiting.iter().any(|waiting| waiting.held.then != Then::Nothing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::MemberId;

    fn state(term: u64, vote: u64, commit: u64) -> HardState {
        HardState { term: Term(term), vote: MemberId(vote), commit: Index(commit) }
    }

    fn durability() -> Durability {
        Durability::new(state(1, 0, 1), Index(1))
    }

    fn ready(ready: u64) -> Held {
        Held { ready, ..Held::default() }
    }

    #[test]
    fn what_has_nothing_to_persist_waits_for_the_batch_before_it() {
        let mut durability = durability();
        let mut flush = None;
        durability.write(&mut flush, Batch::default(), &ConfState::default());
        durability.hold(ready(1), true);
        durability.hold(ready(2), false);
        assert!(durability.next_durable().is_none());
        durability.persisted(flush.unwrap().number);
        let released: Vec<u64> =
            std::iter::from_fn(|| durability.next_durable()).map(|held| held.ready).collect();
        assert_eq!(released, [1, 2]);
    }

    #[test]
    fn a_term_and_a_vote_need_a_batch_and_a_commit_index_does_not() {
        for (next, needs) in [(state(1, 0, 9), false), (state(2, 0, 1), true), (state(1, 3, 1), true)] {
            let mut durability = durability();
            durability.hard_state_changed(next);
            assert_eq!(durability.has_new_vote(), needs, "{next:?}");
        }
    }

    #[test]
    fn a_term_is_durable_only_once_its_batch_is() {
        let mut durability = durability();
        durability.hard_state_changed(state(2, 1, 1));
        let mut flush = None;
        durability.write(&mut flush, Batch::default(), &ConfState::default());
        durability.hold(ready(1), true);
        assert!(!durability.is_term_durable(Term(2)));
        durability.persisted(BatchNumber(1));
        durability.next_durable();
        assert!(durability.is_term_durable(Term(2)));
    }

    #[test]
    fn two_reasons_to_write_in_one_flush_make_one_batch() {
        let mut durability = durability();
        let mut flush = None;
        durability.hard_state_changed(state(2, 1, 1));
        durability.write(&mut flush, Batch::default(), &ConfState::default());
        durability.write(&mut flush, Batch::default(), &ConfState::default());
        let batch = flush.unwrap();
        assert_eq!((batch.number, batch.hard_state), (BatchNumber(1), Some(state(2, 1, 1))));
    }

    #[test]
    fn the_commit_of_a_configuration_is_written_by_itself_when_nothing_else_is() {
        let mut durability = durability();
        durability.hard_state_changed(state(1, 0, 5));
        assert!(!durability.must_write_commit(), "no configuration depends on it");
        durability.configuration_applied(Index(5));
        assert!(durability.must_write_commit());
        let mut flush = None;
        durability.write(&mut flush, Batch::default(), &ConfState::default());
        durability.hold(Held::default(), true);
        assert!(!durability.must_write_commit());
        assert_eq!(flush.unwrap().conf_state.unwrap().0, Index(5));
        while durability.next_durable().is_some() {}
        assert_eq!(durability.durable_configuration(), Index(1));
        durability.persisted(BatchNumber(1));
        while durability.next_durable().is_some() {}
        assert_eq!(durability.durable_configuration(), Index(5));
    }

    #[test]
    fn the_marks_of_snapshots_are_known_until_they_are_durable() {
        for (then, is_installing, is_marking) in [
            (Then::Nothing, false, false),
            (Then::AdvanceTo(Index(4)), true, true),
            (Then::ReleaseLog, false, true),
        ] {
            let mut durability = durability();
            durability.write(&mut None, Batch::default(), &ConfState::default());
            durability.hold(Held { then, ..Held::default() }, true);
            assert_eq!((durability.is_installing(), durability.is_marking()), (is_installing, is_marking));
            durability.persisted(BatchNumber(1));
            durability.next_durable();
            assert!(!durability.is_installing() && !durability.is_marking());
        }
    }
}
