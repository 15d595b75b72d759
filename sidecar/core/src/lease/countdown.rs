//! The time that is left to each lease.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Grant, Lease, Leases, Lifetime};
use crate::types::{Index, LeaseId};

/// The ticks that are added to every TTL. The current tick may be almost over, and if it ends late, the next one is short.
const SPARE_TICKS: u64 = 2;

/// The time that is left to each lease, in ticks: only the leader knows it, and it is lost with its term.
///
/// A new leader gives every lease its full TTL and more, because it cannot know of the last keepalive. A lease may live longer
/// than granted, never shorter: a part of a tick counts as a whole one.
#[derive(Clone, Debug, Default)]
pub struct Countdown {
    tick: Duration,
    now: u64,
    leases: BTreeMap<LeaseId, Counted>,
    /// The leases that are not expiring, by their last tick.
    by_end: BTreeSet<(u64, LeaseId)>,
}

#[derive(Clone, Copy, Debug)]
struct Counted {
    granted_at: Index,
    ttl_seconds: i64,
    end: u64,
    /// Whether an entry that ends it is in the log.
    is_expiring: bool,
}

impl Countdown {
    /// Starts every lease at its full TTL and `extension` ticks, in which clients find their new leader.
    #[must_use]
    pub fn start(leases: &Leases, tick: Duration, extension: u64) -> Self {
        let mut countdown = Self { tick, now: extension, ..Self::default() };
        for lease in leases.iter() {
            countdown.granted(lease);
        }
        countdown.now = 0;
        countdown
    }

    /// Starts a new lease.
    pub fn granted(&mut self, lease: Lease) {
        let Lease { id, ttl_seconds, granted_at } = lease;
        let end = self.end_of(ttl_seconds);
        let counted = Counted { granted_at, ttl_seconds, end, is_expiring: false };
        if let Some(before) = self.leases.insert(id, counted) {
            self.by_end.remove(&(before.end, id));
        }
        self.by_end.insert((end, id));
    }

    /// Forgets a lease that has ended; a later grant of its id stays.
    pub fn ended(&mut self, grant: Grant) {
        if self.leases.get(&grant.id).is_some_and(|lease| lease.granted_at == grant.at)
            && let Some(lease) = self.leases.remove(&grant.id)
        {
            self.by_end.remove(&(lease.end, grant.id));
        }
    }

    /// Records that an entry ends this lease. It is no longer due, and cannot be renewed.
    pub fn expiring(&mut self, grant: Grant) {
        if let Some(lease) = self.leases.get_mut(&grant.id).filter(|lease| lease.granted_at == grant.at) {
            lease.is_expiring = true;
            self.by_end.remove(&(lease.end, grant.id));
        }
    }

    /// Whether an entry that ends this lease is in the log.
    #[must_use]
    pub fn is_expiring(&self, id: LeaseId) -> bool {
        self.leases.get(&id).is_some_and(|lease| lease.is_expiring)
    }

    /// Makes a lease due again after `delay`, if its entry was applied and did not end it.
    pub fn retry(&mut self, grant: Grant, delay: Duration) {
        let end = self.now + self.ticks_in(delay);
        let is_left = |lease: &&mut Counted| lease.granted_at == grant.at && lease.is_expiring;
        if let Some(lease) = self.leases.get_mut(&grant.id).filter(is_left) {
            (lease.end, lease.is_expiring) = (end, false);
            self.by_end.insert((end, grant.id));
        }
    }

    /// Gives a lease its full TTL again, unless it is expiring.
    pub fn renew(&mut self, id: LeaseId) {
        let Some(lease) = self.leases.get(&id).filter(|lease| !lease.is_expiring) else { return };
        let (before, end) = (lease.end, self.end_of(lease.ttl_seconds));
        if end != before {
            self.leases.insert(id, Counted { end, ..*lease });
            self.by_end.remove(&(before, id));
            self.by_end.insert((end, id));
        }
    }

    /// The time that a lease has; `None` if there is no such lease.
    #[must_use]
    pub fn lifetime(&self, id: LeaseId) -> Option<Lifetime> {
        let Counted { ttl_seconds, end, .. } = *self.leases.get(&id)?;
        // The current tick has begun, so it does not count either: a client is never told too much.
        let ticks = end.saturating_sub(self.now + SPARE_TICKS + 1);
        let left = u128::from(ticks) * self.tick.as_nanos() / Duration::from_secs(1).as_nanos();
        let left_seconds = i64::try_from(left).unwrap_or(i64::MAX).min(ttl_seconds);
        Some(Lifetime { ttl_seconds, left_seconds })
    }

    /// One tick passes.
    pub fn tick(&mut self) {
        self.now += 1;
    }

    /// The leases whose time is over, the longest overdue first.
    pub fn due(&self) -> impl Iterator<Item = Grant> + '_ {
        let due = self.by_end.iter().take_while(|(end, _)| *end <= self.now);
        due.filter_map(|(_, id)| Some(Grant { id: *id, at: self.leases.get(id)?.granted_at }))
    }

    /// How many leases there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.leases.len()
    }

    /// Whether there is no lease.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    /// The last tick of a lease that begins now.
    fn end_of(&self, ttl_seconds: i64) -> u64 {
        let ttl = Duration::from_secs(u64::try_from(ttl_seconds).unwrap_or_default());
        self.now.saturating_add(self.ticks_in(ttl)).saturating_add(SPARE_TICKS)
    }

    fn ticks_in(&self, time: Duration) -> u64 {
        u64::try_from(time.as_nanos().div_ceil(self.tick.as_nanos().max(1))).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(100);

    fn lease(id: i64, ttl_seconds: i64, granted_at: u64) -> Lease {
        Lease { id: LeaseId(id), ttl_seconds, granted_at: Index(granted_at) }
    }

    fn due_after(countdown: &mut Countdown, ticks: u64) -> Vec<i64> {
        (0..ticks).for_each(|_| countdown.tick());
        countdown.due().map(|grant| grant.id.0).collect()
    }

    #[test]
    fn a_lease_is_due_when_its_time_is_over_and_not_before() {
        let mut countdown = Countdown { tick: TICK, ..Countdown::default() };
        countdown.granted(lease(1, 2, 5));
        countdown.granted(lease(2, 1, 6));
        assert!(due_after(&mut countdown, 11).is_empty(), "the first two ticks may have been short");
        assert_eq!(due_after(&mut countdown, 1), [2]);
        countdown.renew(LeaseId(2));
        assert_eq!(countdown.lifetime(LeaseId(2)), Some(Lifetime { ttl_seconds: 1, left_seconds: 0 }));
        assert_eq!(due_after(&mut countdown, 11), [1]);
        assert_eq!(due_after(&mut countdown, 1), [1, 2], "what is due stays due, the longest first");
        assert_eq!(countdown.lifetime(LeaseId(1)), Some(Lifetime { ttl_seconds: 2, left_seconds: 0 }));
    }

    #[test]
    fn a_new_leader_gives_every_lease_its_full_time_and_the_extension() {
        let mut leases = Leases::default();
        leases.grant(lease(1, 1, 5));
        let mut countdown = Countdown::start(&leases, TICK, 7);
        assert_eq!(countdown.lifetime(LeaseId(1)), Some(Lifetime { ttl_seconds: 1, left_seconds: 1 }));
        assert!(due_after(&mut countdown, 18).is_empty());
        assert_eq!(due_after(&mut countdown, 1), [1]);
    }

    #[test]
    fn the_end_of_an_earlier_grant_does_not_end_the_lease() {
        let mut countdown = Countdown { tick: TICK, ..Countdown::default() };
        countdown.granted(lease(1, 1, 5));
        countdown.granted(lease(1, 1, 9));
        countdown.ended(Grant { id: LeaseId(1), at: Index(5) });
        assert_eq!(countdown.len(), 1);
        assert_eq!(due_after(&mut countdown, 12), [1]);
        countdown.ended(Grant { id: LeaseId(1), at: Index(9) });
        countdown.renew(LeaseId(1));
        assert!(countdown.is_empty() && countdown.due().next().is_none());
    }

    #[test]
    fn a_ttl_is_exact_whether_or_not_the_heartbeat_interval_divides_a_second() {
        for (tick_ms, ticks) in [(100, 600), (300, 200), (700, 86), (2_000, 30)] {
            let mut countdown = Countdown { tick: Duration::from_millis(tick_ms), ..Countdown::default() };
            countdown.granted(lease(1, 60, 5));
            assert!(due_after(&mut countdown, ticks + SPARE_TICKS - 1).is_empty(), "{tick_ms} ms");
            assert_eq!(due_after(&mut countdown, 1), [1], "{tick_ms} ms");
        }
    }
}
