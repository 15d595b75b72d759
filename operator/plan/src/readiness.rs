//! Whether the application is active/standby, which means that only one of its pods is ready at a time.
//!
//! During a rolling update, a standby and a pod with a broken template look the same. So the answer comes from the spec, or from what was
//! observed while all pods had the same template.

use std::time::Duration;

use crate::facts::Facts;
use crate::ids::{PodId, Pool};
use crate::replicas;

/// How long exactly one pod must be ready before the application counts as active/standby.
pub const ACTIVE_STANDBY_AFTER: Duration = Duration::from_secs(60);

/// The next value of `status.observedActiveStandby`.
///
/// `Some(false)` is final: once all pods have been ready together, a single ready pod means an outage.
#[must_use]
pub fn observed_active_standby(facts: &Facts) -> Option<bool> {
    let previous = facts.rollout.observed_active_standby;
    match ready_pods(facts) {
        _ if previous == Some(false) => previous,
        Some(ready) if ready == facts.pods_in(Pool::Main).count() => Some(false),
        Some(1) if facts.rollout.one_ready_for >= ACTIVE_STANDBY_AFTER => Some(true),
        Some(2..) => None,
        Some(_) | None => previous,
    }
}

/// Whether the application is active/standby, by the spec or else by observation; `None` if neither says.
#[must_use]
pub fn active_standby(facts: &Facts) -> Option<bool> {
    facts.rollout.active_standby.or_else(|| observed_active_standby(facts))
}

/// Whether the application looks active/standby, but has not done so for long enough.
#[must_use]
pub fn is_undecided(facts: &Facts) -> bool {
    active_standby(facts).is_none() && ready_pods(facts) == Some(1)
}

/// Whether the application works in a pod: it is ready, or it is running and may be a standby. Its replica counts too, and so does a
/// singleton's wrapper that could not take over.
#[must_use]
pub fn works(facts: &Facts, pod: PodId) -> bool {
    let may_be_standby = || active_standby(facts) == Some(true) && !facts.rollout.down.contains_key(&pod);
    facts.pods.get(&pod).is_some_and(|fact| fact.containers_ready || may_be_standby())
        && !replicas::is_unready(facts, pod)
        && !facts.rollout.singleton.as_ref().is_some_and(|singleton| singleton.stays_out(pod))
}

/// The pods with the current template in which the application does not work.
#[must_use]
pub fn failing_updated_pods(facts: &Facts) -> Vec<String> {
    let failing = facts.pods_in(Pool::Main).filter(|(pod, fact)| !fact.outdated && !works(facts, *pod));
    facts.names(failing.map(|(pod, _)| pod))
}

/// The number of ready pods, or `None` while anything but the application's own choice could explain it.
fn ready_pods(facts: &Facts) -> Option<usize> {
    let (set, pods) = (facts.pools[Pool::Main], || facts.pods_in(Pool::Main));
    // A scale-down that waits for ready pods needs the observation too.
    let is_steady = pods().count() > 1
        && pods().count() == usize::from(set.replicas.max(set.pods_wanted))
        && !set.mixed_templates
        && pods().all(|(pod, fact)| fact.serves && !facts.rollout.down.contains_key(&pod));
    is_steady.then(|| pods().filter(|(_, fact)| fact.containers_ready).count())
}

/// Tracks since when exactly one pod has been ready.
#[derive(Debug, Default)]
pub struct OneReady(Option<Duration>);

impl OneReady {
    /// Writes the duration into the facts. `now` is on a monotonic clock.
    pub fn note(&mut self, facts: &mut Facts, now: Duration) {
        self.0 = (ready_pods(facts) == Some(1)).then(|| self.0.unwrap_or(now));
        facts.rollout.one_ready_for = self.0.map_or(Duration::ZERO, |since| now.saturating_sub(since));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decide::fixture::*;
    use crate::rollout::Down;

    type Change = fn(&mut Facts);

    /// The observation after reconciles that saw these pods ready, 30 seconds apart.
    fn observed(readings: &[&[u8]], change: Change) -> Option<bool> {
        let (mut tracker, mut observed, mut now) = (OneReady::default(), None, Duration::ZERO);
        for ready in readings {
            let mut facts = healthy(3);
            only_ready(&mut facts, ready);
            facts.rollout.observed_active_standby = observed;
            change(&mut facts);
            tracker.note(&mut facts, now);
            observed = observed_active_standby(&facts);
            now += ACTIVE_STANDBY_AFTER / 2;
        }
        observed
    }

    #[test]
    fn active_standby_needs_one_ready_pod_for_a_minute_and_never_all_of_them() {
        let rows: [(&[&[u8]], Option<bool>); 7] = [
            (&[&[0], &[0]], None),
            (&[&[0], &[0], &[0]], Some(true)),
            (&[&[0], &[0], &[], &[0]], None),
            (&[&[0], &[0], &[0], &[], &[1]], Some(true)),
            (&[&[0], &[0], &[0], &[0, 1]], None),
            (&[&[0], &[0], &[0], &[0, 1, 2]], Some(false)),
            (&[&[0, 1, 2], &[0], &[0], &[0], &[0]], Some(false)),
        ];
        for (readings, expected) in rows {
            assert_eq!(observed(readings, |_| {}), expected, "{readings:?}");
        }
    }

    #[test]
    fn nothing_is_observed_while_there_is_another_explanation() {
        let rows: [(&str, Change); 4] = [
            ("a rolling update", |facts| facts.pools[Pool::Main].mixed_templates = true),
            ("a crash", |facts| facts.rollout.down = [(PodId::main(1), Down::Crashing)].into()),
            ("a sidecar that is not ready", |facts| silence(facts, 1)),
            ("a scale-up", |facts| facts.pools[Pool::Main].replicas = 5),
        ];
        for (what, change) in rows {
            assert_eq!(observed(&[&[0], &[0], &[0], &[0]], change), None, "{what}");
        }
    }
}
