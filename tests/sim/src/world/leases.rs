//! Leases: what members tell clients of them, what the committed log does to them, and the clock that they are judged by.

use std::time::Duration;

use outrigger_core::error::Refusal;
use outrigger_core::lease::{LeaseChange, Lifetime};
use outrigger_core::types::{ClusterId, Revision};

use super::calls::What;
use super::clients::refused;
use super::{MS, SECOND, TICK, Time, World};
use crate::history::Outcome;
use crate::observation::{Leased, Observation};

/// When clients have stopped, the last lease ends within this time: the longest that is granted, a new leader's extension, and a
/// second for the entry.
const END_WITHIN: Time = 15 * SECOND;

/// A pod's current tick.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clock {
    /// Its rate. A drift that begins or ends changes only the next tick.
    per_mille: u64,
    /// How late it ends.
    late: Time,
}

impl World {
    /// The time until the pod's next tick. Some ticks are late, and the following one is then short, as in the sidecar's driver.
    pub(super) fn tick_of(&mut self, pod: u8) -> Time {
        let Some(((until, drift), before)) = self.pod(pod).map(|there| (there.drift, there.clock)) else {
            return TICK;
        };
        let per_mille = if until > self.now { drift.max(1) } else { 1_000 };
        if until > self.now {
            self.feel("clock drift", pod);
        }
        let late = if per_mille == 1_000 && self.chance.chance(20) { self.chance.within(0, TICK) } else { 0 };
        if let Some(there) = self.pod_mut(pod) {
            there.clock = Clock { per_mille, late };
        }
        let caught_up = if per_mille == 1_000 { before.late } else { 0 };
        TICK * 1_000 / per_mille + late - caught_up
    }

    /// Lets time pass until `end`.
    ///
    /// Leases are judged by the fastest of all clocks: a leader whose clock is fast ends them early, and cannot know it.
    pub(super) fn pass(&mut self, end: Time) {
        let fast = self.pods.iter().filter(|pod| pod.process.is_some()).map(|pod| pod.clock.per_mille);
        let per_mille = fast.max().unwrap_or(1_000).max(1_000);
        self.fastest += (end.saturating_sub(self.now) * per_mille).div_ceil(1_000);
        self.now = self.now.max(end);
    }

    /// The time by the fastest of all clocks.
    pub(super) fn by_the_fastest_clock(&self) -> Duration {
        Duration::from_micros(self.fastest)
    }

    /// A member answers whether a lease was kept alive.
    pub(super) fn lease_answered(
        &mut self,
        (pod, cluster): (u8, ClusterId),
        (client, number): (usize, u64),
        outcome: Result<Option<Lifetime>, Refusal>,
    ) {
        let Some((What::KeepAlive(id), asked)) = self.asked(client, number) else { return };
        let outcome = match outcome {
            Ok(lifetime) => {
                let lives = lifetime.is_some();
                self.coverage.note(if lives { "lease kept alive" } else { "lease not there" });
                self.observe(cluster, &Observation::Leased(Leased::Told { id, lives, asked }));
                Outcome::Read { stored: None, revision: Revision(0) }
            }
            Err(refusal) => refused(&refusal),
        };
        self.answer(pod, client, number, outcome);
    }

    /// Tells the invariants what a committed entry does to leases.
    pub(super) fn see_leases(&mut self, cluster: ClusterId, changes: &[LeaseChange]) {
        let at = self.by_the_fastest_clock();
        for change in changes {
            self.see_bounded_lease(change);
            let seen = match change {
                LeaseChange::Granted(lease) => {
                    let ttl = Duration::from_secs(lease.ttl_seconds.unsigned_abs());
                    Leased::Granted { id: lease.id, ttl, at }
                }
                LeaseChange::Revoked(grant) => Leased::Ended { id: grant.id, is_expired: false, at },
                LeaseChange::Expired(grant) => {
                    self.coverage.note("lease expired");
                    Leased::Ended { id: grant.id, is_expired: true, at }
                }
            };
            self.observe(cluster, &Observation::Leased(seen));
        }
    }

    /// Waits until no member has a lease, now that no client calls.
    pub(super) fn check_leases(&mut self) {
        let end = self.now + END_WITHIN;
        while self.violation.is_none() {
            let running = self.pods.iter().filter_map(|pod| pod.process.as_ref()?.running());
            let left: Vec<usize> = running.map(|running| running.view.leases().len()).collect();
            if left.iter().all(|count| *count == 0) {
                return;
            }
            if self.now >= end {
                let what =
                    format!("members have {left:?} leases {} s after the last call", END_WITHIN / SECOND);
                self.broken("leases end", what);
            }
            self.run_until(self.now + 100 * MS);
        }
    }
}
