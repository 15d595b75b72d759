//! Limits how many clusters restart outdated pods at once: an upgrade of the operator makes the pods of all clusters outdated together.
//!
//! The slots are only in memory: after a restart of the operator the clusters queue again, and a half-finished rollout is as safe as
//! before.

use std::collections::HashMap;
use std::num::NonZeroU16;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// A rollout that has made no progress for this long no longer takes a slot from others; its own status reports why.
const HELD_UP: Duration = Duration::from_secs(600);

/// The clusters that roll.
#[derive(Debug)]
pub(crate) struct RolloutSlots {
    at_once: NonZeroU16,
    rolling: Mutex<HashMap<(String, String), Rolling>>,
}

/// The progress of one cluster's rollout.
#[derive(Clone, Copy, Debug)]
struct Rolling {
    /// Pods that are still to be restarted.
    outdated: usize,
    /// When that last changed.
    since: Duration,
}

impl RolloutSlots {
    /// Lets at most `at_once` clusters roll at the same time.
    pub(crate) fn new(at_once: NonZeroU16) -> Self {
        Self { at_once, rolling: Mutex::default() }
    }

    /// Whether a cluster with this many outdated pods may restart one; it keeps its slot until it leaves.
    ///
    /// `now` is on a monotonic clock.
    pub(crate) fn may_roll(&self, cluster: (&str, &str), outdated: usize, now: Duration) -> bool {
        let key = (cluster.0.to_owned(), cluster.1.to_owned());
        let mut rolling = self.rolling.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(held) = rolling.get_mut(&key) {
            if held.outdated != outdated {
                *held = Rolling { outdated, since: now };
            }
            return true;
        }
        let coming_forward = rolling.values().filter(|held| now.saturating_sub(held.since) < HELD_UP).count();
        let may = outdated > 0 && coming_forward < usize::from(self.at_once.get());
        if may {
            rolling.insert(key, Rolling { outdated, since: now });
        }
        may
    }

    /// Frees a cluster's slot: its rollout is over, or nothing may be restarted any more.
    pub(crate) fn leave(&self, (namespace, name): (&str, &str)) {
        let mut rolling = self.rolling.lock().unwrap_or_else(PoisonError::into_inner);
        rolling.remove(&(namespace.to_owned(), name.to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn so_many_roll_at_once_and_the_next_when_one_is_done() {
        let rolls = RolloutSlots::new(NonZeroU16::new(2).unwrap());
        assert!(rolls.may_roll(("shop", "a"), 3, at(0)));
        assert!(rolls.may_roll(("shop", "b"), 3, at(0)));
        assert!(!rolls.may_roll(("billing", "a"), 3, at(0)), "another namespace's cluster is another one");
        assert!(rolls.may_roll(("shop", "a"), 1, at(5)), "it has its turn until it leaves");
        assert!(rolls.may_roll(("shop", "a"), 0, at(6)), "its last pod is still coming up");
        rolls.leave(("shop", "a"));
        assert!(rolls.may_roll(("billing", "a"), 3, at(7)));
        assert!(!rolls.may_roll(("shop", "c"), 0, at(7)));
    }

    #[test]
    fn a_roll_that_is_held_up_keeps_nobody_waiting_for_ever() {
        let rolls = RolloutSlots::new(NonZeroU16::MIN);
        assert!(rolls.may_roll(("shop", "broken"), 3, at(0)));
        assert!(rolls.may_roll(("shop", "broken"), 2, at(100)));
        assert!(!rolls.may_roll(("shop", "next"), 3, at(699)), "it came forward less than ten minutes ago");
        assert!(rolls.may_roll(("shop", "next"), 3, at(700)));
        assert!(rolls.may_roll(("shop", "broken"), 2, at(701)), "it goes on where it was");
        assert!(!rolls.may_roll(("shop", "third"), 3, at(702)), "one of them does come forward");
    }
}
