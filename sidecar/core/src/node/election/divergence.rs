//! A leader that contradicts what is committed on this member.
//!
//! An elected leader has every committed entry (Raft thesis §3.6.3, leader completeness). So an append that names another term
//! for a committed entry proves a fault: either a majority of the disks lost acknowledged entries and elected one of its members,
//! or this disk has entries that were never committed. This member must then stop serving its state, because it is not the
//! cluster's. It must not overwrite the state either: it may be the only copy of what the others lost.
//!
//! One such message is refused and counted, like every malformed one. The node ends with [`Fatal::Diverged`] only if the leader
//! repeats it, and no fitting append comes in between.

use raft::eraftpb::Message;

use crate::error::Fatal;
use crate::types::{Index, MemberId, Term};

/// How long a leader must contradict this member, in election timeouts, and how often at least.
const PATIENCE_TIMEOUTS: u64 = 2;
const MIN_TIMES: u64 = 3;

/// A committed entry for which an append names another term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) struct Contradiction {
    index: Index,
    held: Term,
    told: Term,
}

impl Contradiction {
    /// The first contradiction in an append; `held` gives the term of an entry in this member's log, if the entry is still there.
    pub(in crate::node) fn find(
        append: &Message,
        committed: Index,
        held: impl Fn(Index) -> Option<Term>,
    ) -> Option<Self> {
        let entries = append.entries.iter().map(|entry| (entry.index, entry.term));
        std::iter::once((append.index, append.log_term))
            .chain(entries)
            .map(|(index, told)| (Index(index), Term(told)))
            .filter(|(index, _)| (Index(1)..=committed).contains(index))
            .filter_map(|(index, told)| Some(Self { index, held: held(index)?, told }))
            .find(|found| found.held != found.told)
    }
}

/// The latest contradiction with its leader, the time of the first one and their number.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct Suspicion {
    leader: MemberId,
    found: Contradiction,
    since: u64,
    times: u64,
}

impl Suspicion {
    /// Counts a contradiction, in the earlier suspicion if there is one.
    pub(in crate::node) fn again(
        before: Option<Self>,
        leader: MemberId,
        found: Contradiction,
        now: u64,
    ) -> Self {
        let (since, times) = before.map_or((now, 0), |before| (before.since, before.times));
        Self { leader, found, since, times: times + 1 }
    }

    /// Ends the node if the leader had enough time to send an append that fits.
    pub(in crate::node) fn judge(self, now: u64, election_ticks: u64) -> Result<(), Fatal> {
        let Self { leader, found: Contradiction { index, held, told }, since, times } = self;
        if times < MIN_TIMES || now < since + PATIENCE_TIMEOUTS * election_ticks {
            return Ok(());
        }
        Err(Fatal::Diverged { leader, index, held, told })
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::Entry;

    use super::*;

    /// A log whose entries 3..=9 have term 2, of which those up to 7 are committed.
    fn found(append: &Message) -> Option<Contradiction> {
        let held = |index| (Index(3)..=Index(9)).contains(&index).then_some(Term(2));
        Contradiction::find(append, Index(7), held)
    }

    fn append(index: u64, log_term: u64, terms: &[u64]) -> Message {
        let entry = |(at, term): (u64, &u64)| Entry { index: at, term: *term, ..Entry::default() };
        let entries = (index + 1..).zip(terms).map(entry).collect();
        Message { index, log_term, entries, ..Message::default() }
    }

    #[test]
    fn only_another_term_for_a_committed_entry_that_is_still_held_contradicts() {
        for (append, at) in [
            (append(5, 2, &[2, 2, 3]), None),
            (append(5, 1, &[]), Some(5)),
            (append(5, 2, &[2, 3]), Some(7)),
            (append(8, 3, &[3]), None),
            (append(1, 1, &[1]), None),
            (append(0, 0, &[]), None),
        ] {
            assert_eq!(found(&append).map(|found| found.index.0), at, "{append:?}");
        }
    }

    #[test]
    fn the_verdict_needs_repetition_and_time() {
        let found = found(&append(5, 1, &[])).unwrap();
        let told = |times: u64| {
            (0..times)
                .fold(None, |before, _| Some(Suspicion::again(before, MemberId(1), found, 100)))
                .unwrap()
        };
        assert!(told(2).judge(1_000, 10).is_ok());
        assert!(told(3).judge(119, 10).is_ok());
        let Err(Fatal::Diverged { index, held, told, .. }) = told(3).judge(120, 10) else {
            panic!("no verdict")
        };
        assert_eq!((index, held, told), (Index(5), Term(2), Term(1)));
    }

    #[test]
    fn the_latest_of_several_leaders_is_named() {
        let found = found(&append(5, 1, &[])).unwrap();
        let told = [1, 1, 3]
            .into_iter()
            .fold(None, |before, leader| Some(Suspicion::again(before, MemberId(leader), found, 100)));
        let verdict = told.unwrap().judge(120, 10);
        assert!(matches!(verdict, Err(Fatal::Diverged { leader: MemberId(3), .. })), "{verdict:?}");
    }
}
