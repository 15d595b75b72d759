//! Who may write a Lease, decided by this process' own clock alone.
//!
//! The times in a Lease are from its writer's clock, which may be wrong, so they are never compared with the local clock. A holder counts
//! as alive for the Lease's duration after a *change* was seen, as in client-go's leader election. Pure: the caller reads, writes and
//! passes in the time.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use tokio::time::Instant;

/// How long a Lease is held after its last change: the default of Kubernetes' own components.
pub(crate) const LASTS: Duration = Duration::from_secs(15);
/// The longest duration that is granted to a Lease, so that its writer cannot decide how long everybody waits.
const LASTS_AT_MOST: Duration = Duration::from_secs(60);

/// A Lease as it was last read, and since when it has not changed.
#[derive(Clone, Debug)]
pub(crate) struct Sighting {
    lease: Option<Lease>,
    since: Instant,
}

/// What to do about a Lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Move {
    /// There is none: create it.
    Create,
    /// Its holder is gone, or gave it back: take it.
    Take,
    /// This process holds it: renew it.
    Renew,
    /// Somebody else has it.
    Wait,
}

impl Sighting {
    /// Starts with the first read.
    pub(crate) fn new(lease: Option<Lease>, now: Instant) -> Self {
        Self { lease, since: now }
    }

    /// Notes another read; the time begins anew only if the Lease's spec or uid has changed.
    pub(crate) fn note(&mut self, lease: Option<Lease>, now: Instant) {
        let says =
            |lease: &Option<Lease>| lease.as_ref().map(|it| (it.metadata.uid.clone(), it.spec.clone()));
        if says(&self.lease) != says(&lease) {
            self.since = now;
        }
        self.lease = lease;
    }

    pub(crate) fn lease(&self) -> Option<&Lease> {
        self.lease.as_ref()
    }

    /// The holder that the Lease names, alive or not.
    pub(crate) fn holder(&self) -> Option<&str> {
        let holder = self.lease.as_ref()?.spec.as_ref()?.holder_identity.as_deref();
        holder.filter(|holder| !holder.is_empty())
    }

    /// How long the Lease has not changed, or has been absent.
    pub(crate) fn unchanged_for(&self, now: Instant) -> Duration {
        now.duration_since(self.since)
    }

    /// Whether the Lease has a holder and has changed within its duration.
    pub(crate) fn is_held(&self, now: Instant) -> bool {
        self.holder().is_some() && self.unchanged_for(now) < self.lasts()
    }

    fn lasts(&self) -> Duration {
        let asked = self.lease.as_ref().and_then(|lease| lease.spec.as_ref()?.lease_duration_seconds);
        let asked = asked.and_then(|seconds| u64::try_from(seconds).ok()).map_or(LASTS, Duration::from_secs);
        asked.clamp(LASTS, LASTS_AT_MOST)
    }

    /// What the process `identity` must do about the Lease.
    pub(crate) fn next(&self, identity: &str, now: Instant) -> Move {
        match self.holder() {
            _ if self.lease.is_none() => Move::Create,
            Some(holder) if holder == identity => Move::Renew,
            Some(_) if self.is_held(now) => Move::Wait,
            Some(_) | None => Move::Take,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lease(holder: Option<&str>, renewed: &str) -> Option<Lease> {
        let spec = json!({"holderIdentity": holder, "renewTime": renewed, "leaseDurationSeconds": 15});
        Some(serde_json::from_value(json!({"metadata": {"uid": "u"}, "spec": spec})).unwrap())
    }

    const PAST: &str = "1970-01-01T00:00:00.000000Z";
    const FUTURE: &str = "2999-01-01T00:00:00.000000Z";

    #[test]
    fn a_holder_counts_as_alive_from_when_a_change_was_seen_whatever_its_clock_says() {
        let begin = Instant::now();
        let at = |seconds| begin + Duration::from_secs(seconds);
        for written in [PAST, FUTURE] {
            let mut seen = Sighting::new(lease(Some("ghost"), written), begin);
            assert_eq!(seen.next("a", at(14)), Move::Wait, "{written}");
            seen.note(lease(Some("ghost"), written), at(14));
            assert_eq!(seen.next("a", at(15)), Move::Take, "{written}: it says what it said before");
        }
        let mut seen = Sighting::new(lease(Some("b"), PAST), begin);
        seen.note(lease(Some("b"), FUTURE), at(14));
        assert_eq!(seen.next("a", at(28)), Move::Wait, "it was renewed");
        assert_eq!(seen.next("a", at(29)), Move::Take);
    }

    #[test]
    fn a_lease_that_is_gone_or_was_given_back_is_free_at_once() {
        let now = Instant::now();
        let mut seen = Sighting::new(lease(Some("ghost"), FUTURE), now);
        seen.note(None, now);
        assert_eq!(seen.next("a", now), Move::Create);
        for holder in [None, Some("")] {
            seen.note(lease(holder, FUTURE), now);
            assert_eq!(seen.next("a", now), Move::Take);
        }
    }

    #[test]
    fn a_process_that_comes_back_under_its_name_need_not_wait() {
        let now = Instant::now();
        assert_eq!(Sighting::new(lease(Some("a"), PAST), now).next("a", now), Move::Renew);
    }

    #[test]
    fn nobody_asks_for_more_than_a_minute() {
        let begin = Instant::now();
        let mut greedy = lease(Some("ghost"), PAST);
        if let Some(spec) = greedy.as_mut().and_then(|lease| lease.spec.as_mut()) {
            spec.lease_duration_seconds = Some(i32::MAX);
        }
        let seen = Sighting::new(greedy, begin);
        assert!(seen.is_held(begin + Duration::from_secs(59)));
        assert!(!seen.is_held(begin + Duration::from_secs(60)));
    }
}
