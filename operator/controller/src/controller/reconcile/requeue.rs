//! How soon a cluster is looked at again, so that many clusters do not overload the API server.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use super::pass::{AFTER_A_STEP, AT_REST};

/// The wait after the first failure.
pub(crate) const FIRST_BACKOFF: Duration = Duration::from_millis(500);
/// The longest wait after repeated failures.
pub(crate) const LONGEST_BACKOFF: Duration = Duration::from_secs(60);

/// How many passes run at the same time, over all namespaces.
pub(crate) const CONCURRENCY: u16 = 16;
/// The longest wait because passes are slow: they may be fast again long before.
const LONGEST_FOR_OTHERS: Duration = Duration::from_secs(120);

/// How soon a cluster is looked at again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requeue {
    /// It waits for something that no watch reports.
    Waiting,
    /// It is as it should be, or only a person can change anything.
    AtRest,
}

/// How many clusters there are of each [`Requeue`], and how long passes take.
#[derive(Debug, Default)]
pub(crate) struct Passes {
    waiting: AtomicUsize,
    at_rest: AtomicUsize,
    /// The mean time of the latest passes, in microseconds.
    mean_us: AtomicU64,
}

impl Passes {
    fn of(&self, requeue: Requeue) -> &AtomicUsize {
        match requeue {
            Requeue::Waiting => &self.waiting,
            Requeue::AtRest => &self.at_rest,
        }
    }

    pub(crate) fn forget(&self, requeue: &mut Option<Requeue>) {
        if let Some(requeue) = requeue.take() {
            self.of(requeue).fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Notes how long a pass took; returns the mean of the latest ones.
    pub(crate) fn took(&self, pass: Duration) -> Duration {
        let pass = u64::try_from(pass.as_micros()).unwrap_or(u64::MAX);
        // Two passes that end together may lose one of their times, which does not matter to a mean.
        let mean = self.mean_us.load(Ordering::Relaxed);
        let mean = mean - mean / 8 + pass / 8;
        self.mean_us.store(mean, Ordering::Relaxed);
        Duration::from_micros(mean)
    }

    /// Notes how soon a cluster is looked at again; returns how many clusters now have the same [`Requeue`].
    ///
    /// Clusters that take steps are not counted; they finish soon.
    pub(crate) fn note(&self, requeue: &mut Option<Requeue>, again: Duration) -> usize {
        self.forget(requeue);
        if again <= AFTER_A_STEP {
            return 0;
        }
        let now = if again < AT_REST { Requeue::Waiting } else { Requeue::AtRest };
        *requeue = Some(now);
        self.of(now).fetch_add(1, Ordering::Relaxed) + 1
    }
}

/// The wait until a cluster's next pass, long enough that all `clusters` of one [`Requeue`] together need at most 20 passes a second, and
/// a quarter of the passes that can run, of which each takes `pass` on average.
///
/// Passes are repeated because no watch reports what members know. A change of objects or pods starts a pass at once, and finds room: where
/// more passes are due than can run, they do not run in order, and a cluster can wait for its first one for minutes.
pub(crate) fn paced(again: Duration, clusters: usize, pass: Duration) -> Duration {
    const PASSES_A_SECOND: u32 = 20;
    const PASSES_AT_ONCE: u32 = CONCURRENCY as u32 / 4;
    let clusters = u32::try_from(clusters).unwrap_or(u32::MAX);
    let all = Duration::from_secs(1).saturating_mul(clusters) / PASSES_A_SECOND;
    let busy = (pass.saturating_mul(clusters) / PASSES_AT_ONCE).min(LONGEST_FOR_OTHERS);
    again.max(all).max(busy)
}

/// The wait after a failure; it doubles each time.
pub(crate) fn backoff(failures: u32) -> Duration {
    FIRST_BACKOFF.saturating_mul(1 << failures.min(10)).min(LONGEST_BACKOFF)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_clusters_that_wait_are_asked_less_often_and_hold_up_no_others() {
        let seconds = Duration::from_secs;
        let (passes, quick) = (Passes::default(), Duration::from_millis(10));
        let mut requeues = vec![None; 500];
        let mut last = 0;
        for requeue in &mut requeues {
            last = passes.note(requeue, seconds(5));
        }
        assert_eq!(paced(seconds(5), last, quick), seconds(25));
        let mut one = None;
        assert_eq!(paced(seconds(1), passes.note(&mut one, seconds(1)), quick), seconds(1), "it alone waits");
        assert_eq!(paced(seconds(1), 500, quick), seconds(25));
        for _ in 0..3 {
            assert_eq!(passes.note(&mut one, seconds(1)), 1, "it is counted once");
        }
        assert_eq!(paced(AFTER_A_STEP, passes.note(&mut one, AFTER_A_STEP), quick), AFTER_A_STEP);
        assert_eq!(passes.note(&mut one, seconds(5)), 501);
        requeues.iter_mut().for_each(|requeue| passes.forget(requeue));
        assert_eq!(paced(seconds(5), passes.note(&mut one, seconds(5)), quick), seconds(5));
    }

    #[test]
    fn slow_passes_leave_room_for_clusters_that_are_new() {
        let (ms, seconds) = (Duration::from_millis, Duration::from_secs);
        // 16 passes at once that take 900 ms each are 18 a second: 500 clusters every 25 s would need all of them and more.
        assert_eq!(paced(seconds(5), 500, ms(900)), ms(112_500));
        assert_eq!(paced(seconds(5), 500, seconds(60)), seconds(120));
        assert_eq!(paced(seconds(5), 3, seconds(4)), seconds(5), "few clusters are not held up");
        let passes = Passes::default();
        let mean = (0..40).map(|_| passes.took(ms(800))).last().unwrap();
        assert!(mean > ms(750) && mean <= ms(800), "{mean:?}");
    }

    #[test]
    fn failures_are_met_later_and_later_and_never_too_late() {
        let waits: Vec<u128> = (0..9).map(|failures| backoff(failures).as_millis()).collect();
        assert_eq!(waits, [500, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000]);
        assert_eq!(backoff(u32::MAX), LONGEST_BACKOFF);
    }
}
