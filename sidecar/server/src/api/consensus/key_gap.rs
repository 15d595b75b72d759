//! Tracks the commands whose idempotency keys this member lacks, and decides how long an unknown key is refused.

use std::ops::Range;
use std::time::Duration;

/// Without this limit, a cluster that restarts with a voter down would accept no new key, although it has a quorum.
pub(super) const MAX_KEY_WAIT: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct KeyGap {
    /// No key is missing up to this command.
    complete: u64,
    /// The replica has answered every command after `start`, up to and including `end`.
    answered: Range<u64>,
    /// The keys up to this command must be known.
    needed: u64,
    is_fetching: bool,
    is_waiting: bool,
    has_asked_all: bool,
}

impl KeyGap {
    /// Starts over for another cluster. A running fetch continues.
    pub(super) fn reset(&mut self) {
        *self = Self { is_fetching: self.is_fetching, ..Self::default() };
    }

    /// Returns whether the caller must start a fetch, which lasts until [`Self::next_round`] returns `None`.
    pub(super) fn need(&mut self, number: u64) -> bool {
        if number <= self.complete {
            return false;
        }
        (self.needed, self.is_waiting) = (self.needed.max(number), true);
        self.has_asked_all = false;
        !std::mem::replace(&mut self.is_fetching, true)
    }

    pub(super) fn answered(&mut self, number: u64) {
        let before = number.saturating_sub(1);
        if before > self.answered.end {
            self.answered.start = before;
        }
        self.answered.end = self.answered.end.max(number);
        self.cover(if before <= self.complete { number } else { 0 });
    }

    /// Records that no key is missing up to this command.
    pub(super) fn cover(&mut self, number: u64) {
        self.complete = self.complete.max(number);
        if self.complete >= self.answered.start {
            self.complete = self.complete.max(self.answered.end);
        }
    }

    /// The value of `RememberedKeysResponse.complete_up_to`.
    pub(super) const fn complete_up_to(&self) -> u64 {
        if self.complete >= self.answered.start { self.complete } else { 0 }
    }

    pub(super) const fn is_open(&self) -> bool {
        self.complete < self.needed
    }

    /// Whether the first round of requests is still running, which takes milliseconds unless a voter is frozen.
    pub(super) const fn is_asking(&self) -> bool {
        !self.has_asked_all && self.is_open()
    }

    pub(super) const fn refuses_unknown_keys(&self) -> bool {
        self.is_waiting && self.is_open()
    }

    /// Returns the command up to which the voters must be asked for keys.
    pub(super) fn next_round(&mut self) -> Option<u64> {
        self.is_fetching = self.is_open();
        self.is_fetching.then_some(self.needed)
    }

    /// Ends a round in which some voter did not respond, or its replica was behind. Returns whether this ends the wait.
    pub(super) fn round_failed(&mut self, needed: u64, waited: Duration) -> bool {
        self.has_asked_all = true;
        let is_over = self.refuses_unknown_keys() && needed == self.needed && waited >= MAX_KEY_WAIT;
        self.is_waiting &= !is_over;
        is_over
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn the_wait_for_a_voter_ends_but_the_fetch_does_not() {
        let mut gap = KeyGap::default();
        assert!(gap.need(9) && gap.next_round() == Some(9));
        assert!(!gap.round_failed(9, MAX_KEY_WAIT / 2) && gap.refuses_unknown_keys());
        assert!(!gap.need(12), "one fetch at a time");
        assert!(!gap.round_failed(9, MAX_KEY_WAIT), "that round began before the newer gap");
        assert!(gap.round_failed(12, MAX_KEY_WAIT) && !gap.refuses_unknown_keys());
        assert_eq!(gap.next_round(), Some(12));
        gap.cover(12);
        assert!(gap.next_round().is_none() && gap.need(13));
    }

    #[test]
    fn a_replay_or_a_voter_closes_the_gap() {
        for is_replayed in [true, false] {
            let mut gap = KeyGap::default();
            gap.need(3);
            gap.answered(4);
            gap.cover(2);
            assert!(gap.refuses_unknown_keys() && gap.complete_up_to() == 0);
            if is_replayed {
                gap.answered(3);
            } else {
                gap.cover(3);
            }
            assert!(!gap.refuses_unknown_keys() && gap.complete_up_to() == 4);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        /// The replica answers runs of commands from any position, as after restarts and loaded states.
        #[test]
        fn an_unseen_command_never_counts_as_complete(
            steps in prop::collection::vec((0..40_u64, 0..12_u64, prop::bool::weighted(0.2)), 1..12),
        ) {
            let (mut gap, mut seen) = (KeyGap::default(), BTreeSet::new());
            for (position, count, is_fetched) in steps {
                if is_fetched {
                    gap.cover(position);
                    seen.extend(1..=position);
                } else {
                    gap.need(position);
                    (position + 1..=position + count).for_each(|number| gap.answered(number));
                    seen.extend(position + 1..=position + count);
                }
                let has_all = |last| (1..=last).all(|number| seen.contains(&number));
                prop_assert!(has_all(gap.complete_up_to()));
                prop_assert!(has_all(position) || gap.refuses_unknown_keys());
            }
        }
    }
}
