//! How far the applier is, and how much waits for it.
//!
//! Entries that wait for the applier are in memory, so their size is bounded. Beyond the bound, appends are dropped like lost
//! messages. raft sends them again after the next heartbeat, so a follower whose applier is behind slows its leader down, and
//! still hears heartbeats.

use std::collections::VecDeque;

use raft::eraftpb::Entry;

use crate::types::{Index, InstallEpoch, Term};

/// Committed entries that may wait for the applier before this member refuses its own clients' proposals.
pub(in crate::node) const MAX_BACKLOG_ENTRIES: u64 = 16 * 1024;

/// See the module.
#[derive(Debug)]
pub(in crate::node) struct Applying {
    epoch: InstallEpoch,
    /// The last entry that was handed to the applier, and its term.
    handed: Index,
    handed_term: Term,
    /// The newest term of which an entry was handed over, and the first such entry; `None` once that entry is applied.
    term_start: Option<(Term, Index)>,
    applied: Index,
    /// The tasks that wait for the applier: the last index of each, and its bytes.
    tasks: VecDeque<(Index, u64)>,
    waiting_bytes: u64,
    /// Bytes of the appends that were accepted since the last flush, before any of them is handed over.
    taken_in_bytes: u64,
    /// Bytes that may wait for the applier before appends and proposals are refused.
    limit_bytes: u64,
}

impl Applying {
    /// The state after a start: everything up to `applied` is applied.
    pub(in crate::node) fn new(applied: Index, limit_bytes: u64) -> Self {
        Self {
            epoch: InstallEpoch::default(),
            handed: applied,
            handed_term: Term::default(),
            term_start: None,
            applied,
            tasks: VecDeque::new(),
            waiting_bytes: 0,
            taken_in_bytes: 0,
            limit_bytes,
        }
    }

    pub(in crate::node) fn epoch(&self) -> InstallEpoch {
        self.epoch
    }

    pub(in crate::node) fn handed(&self) -> Index {
        self.handed
    }

    /// The term of the last entry that was handed to the applier.
    pub(in crate::node) fn handed_term(&self) -> Term {
        self.handed_term
    }

    /// The index that the published view has reached.
    pub(in crate::node) fn applied(&self) -> Index {
        self.applied
    }

    /// Adds an entry to the next task.
    pub(in crate::node) fn hand(&mut self, index: Index, term: Term) {
        if term > self.handed_term {
            self.handed_term = term;
            self.term_start = Some((term, index));
        }
        self.handed = index;
    }

    /// Records the hand-over of a task of this size, with all entries since the last task.
    pub(in crate::node) fn task(&mut self, bytes: u64) {
        self.tasks.push_back((self.handed, bytes));
        self.waiting_bytes += bytes;
    }

    /// A snapshot replaces everything that was handed over before it.
    pub(in crate::node) fn install(&mut self, index: Index, term: Term) -> InstallEpoch {
        self.epoch = InstallEpoch(self.epoch.0 + 1);
        (self.handed, self.handed_term, self.term_start) = (index, term, None);
        self.tasks.clear();
        self.waiting_bytes = 0;
        self.epoch
    }

    /// Records that the applier has reached this index; gives the newest term if its first entry is applied now.
    pub(in crate::node) fn reached(&mut self, index: Index) -> Option<Term> {
        self.applied = self.applied.max(index);
        self.release(index);
        self.term_start.take_if(|(_, start)| *start <= index).map(|(term, _)| term)
    }

    /// Stops counting the tasks up to this index.
    pub(in crate::node) fn release(&mut self, index: Index) {
        while let Some((_, bytes)) = self.tasks.front().filter(|(last, _)| *last <= index) {
            self.waiting_bytes -= bytes;
            self.tasks.pop_front();
        }
    }

    /// Records at the start that the applier stopped at `applied`, and keeps entries of this size.
    pub(in crate::node) fn blocked_in_replay(&mut self, applied: Index, bytes: u64) {
        self.applied = applied;
        self.task(bytes);
    }

    /// Whether the entries that wait for the applier, with those just accepted, exceed the limit.
    pub(in crate::node) fn is_behind(&self) -> bool {
        self.waiting_bytes + self.taken_in_bytes > self.limit_bytes
    }

    /// Whether more entries than [`MAX_BACKLOG_ENTRIES`] wait.
    pub(in crate::node) fn is_far_behind(&self) -> bool {
        self.handed.0.saturating_sub(self.applied.0) > MAX_BACKLOG_ENTRIES
    }

    /// Counts the entries of an append that was accepted.
    pub(in crate::node) fn taken_in(&mut self, entries: &[Entry]) {
        self.taken_in_bytes += entries.iter().map(|entry| entry.data.len() as u64).sum::<u64>();
    }

    #[cfg(test)]
    pub(in crate::node) fn set_limit(&mut self, bytes: u64) {
        self.limit_bytes = bytes;
    }

    pub(in crate::node) fn flushed(&mut self) {
        self.taken_in_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT_BYTES: u64 = 64 << 20;

    fn task(applying: &mut Applying, last: u64, bytes: u64) {
        applying.hand(Index(last), Term(1));
        applying.task(bytes);
    }

    #[test]
    fn the_backlog_is_what_was_handed_over_and_not_applied() {
        let mut applying = Applying::new(Index(0), LIMIT_BYTES);
        task(&mut applying, 3, LIMIT_BYTES);
        assert!(!applying.is_behind());
        task(&mut applying, 5, 1);
        assert!(applying.is_behind());
        applying.reached(Index(2));
        assert!(applying.is_behind(), "a task counts until its last entry is applied");
        applying.reached(Index(4));
        assert!(!applying.is_behind());
        applying.reached(Index(5));
        assert_eq!((applying.waiting_bytes, applying.tasks.len()), (0, 0));
    }

    #[test]
    fn appends_of_one_turn_count_before_any_of_them_is_committed() {
        let mut applying = Applying::new(Index(0), LIMIT_BYTES);
        let entry = Entry { data: vec![0; 1 << 20], ..Entry::default() };
        let taken = (0..300).take_while(|_| {
            let has_room = !applying.is_behind();
            applying.taken_in(std::slice::from_ref(&entry));
            has_room
        });
        assert_eq!(taken.count(), 65);
        applying.flushed();
        assert!(!applying.is_behind());
    }

    #[test]
    fn a_term_is_told_once_when_its_first_entry_is_applied() {
        let mut applying = Applying::new(Index(4), LIMIT_BYTES);
        for (index, term) in [(5, 2), (6, 2), (7, 3), (8, 3)] {
            applying.hand(Index(index), Term(term));
        }
        let told: Vec<_> = (5..=8).map(|index| applying.reached(Index(index))).collect();
        assert_eq!(told, [None, None, Some(Term(3)), None]);
    }

    #[test]
    fn an_installed_snapshot_leaves_nothing_waiting() {
        let mut applying = Applying::new(Index(0), LIMIT_BYTES);
        task(&mut applying, 3, 2 * LIMIT_BYTES);
        assert_eq!(applying.install(Index(9), Term(2)), InstallEpoch(1));
        assert!(!applying.is_behind());
        assert_eq!((applying.handed(), applying.applied()), (Index(9), Index(0)));
    }
}
