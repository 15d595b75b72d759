//! The time, seed and skip flag of each command, which every application must see alike, also on a replay.

use outrigger_core::app_log::{Applied, Stamp};

use crate::world::{MS, World};

/// Each pod's clock is this much ahead of that of the pod before it, so that proposed times go back and forth.
const SKEW_MILLIS: u64 = 700;

/// What the first application was given with a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Context {
    stamp: Stamp,
    skipped: bool,
}

impl World {
    /// The stamp with which a pod proposes a command.
    pub(super) fn stamp(&mut self, pod: u8, call: u64) -> Stamp {
        let time_millis = self.now / MS + u64::from(pod) * SKEW_MILLIS;
        let stamp = Stamp { time_millis, seed: self.apps.random.id() };
        self.apps.proposed_stamps.insert(call, stamp);
        stamp
    }

    /// Compares a command's context with what was proposed, or with what another application was given.
    pub(super) fn check_context(&mut self, place: usize, applied: &Applied) {
        let (number, given) = (applied.at.number, Context { stamp: applied.stamp, skipped: applied.skipped });
        if let Some(first) = self.apps.contexts.get(place) {
            if *first != given {
                let what = format!("command {number} has {given:?} here and {first:?} elsewhere");
                self.broken("all applications see one context", what);
            }
            return;
        }
        let proposed = self.apps.proposed_stamps.get(&applied.caller.call).copied().unwrap_or_default();
        let before = self.apps.contexts.last().map_or(0, |before| before.stamp.time_millis);
        if proposed.seed != 0 && proposed.time_millis < before {
            self.coverage.note("command proposed with an earlier time");
        }
        if given.skipped {
            self.coverage.note("command skipped");
        }
        if given.stamp != (Stamp { time_millis: proposed.time_millis.max(before), ..proposed }) {
            let what = format!("command {number} has {given:?} after time {before}; proposed: {proposed:?}");
            self.broken("a command has its seed, and its time never decreases", what);
        }
        self.apps.contexts.push(given);
    }
}
