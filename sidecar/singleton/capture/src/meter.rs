//! Collects the wrapper's [`Metrics`], across its runs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use outrigger_settings::files::{Cause, Metrics, Waits};
use parking_lot::Mutex;

/// The recent waits are those of one to two such periods.
const PERIOD: Duration = Duration::from_secs(30);

/// Its clones count together.
#[derive(Clone, Debug, Default)]
pub struct Meter(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    metrics: Metrics,
    /// The waits before the previous period, and before this one.
    marks: [Waits; 2],
    period_began: Option<Instant>,
}

impl Meter {
    /// The counters, and the recent waits.
    #[must_use]
    pub fn read(&self) -> Metrics {
        let mut counts = self.0.lock();
        counts.advance(Instant::now());
        let [earlier, _] = &counts.marks;
        Metrics { recent_waits: counts.metrics.waits.since(earlier), ..counts.metrics.clone() }
    }

    /// A cut with this many changed bytes is stored.
    pub fn note_cut(&self, bytes: u64) {
        let metrics = &mut self.0.lock().metrics;
        metrics.cuts += 1;
        metrics.cut_bytes += bytes;
    }

    pub(crate) fn note_wait(&self, wait: Duration) {
        let mut counts = self.0.lock();
        counts.advance(Instant::now());
        counts.metrics.waits.add(wait);
    }

    pub(crate) fn note_comparison(&self, cause: Cause, bytes: u64) {
        let mut counts = self.0.lock();
        let comparisons = counts.metrics.comparisons.entry(cause.name().to_owned()).or_default();
        comparisons.count += 1;
        comparisons.bytes += bytes;
    }

    pub(crate) fn note_pause(&self) {
        self.0.lock().metrics.pauses += 1;
    }
}

impl Counts {
    fn advance(&mut self, now: Instant) {
        let age = now.saturating_duration_since(*self.period_began.get_or_insert(now));
        if age >= PERIOD {
            let ([_, previous], waits) = (std::mem::take(&mut self.marks), &self.metrics.waits);
            self.marks = [if age >= 2 * PERIOD { waits.clone() } else { previous }, waits.clone()];
            self.period_began = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_stops_being_recent_after_two_periods_however_often_that_is_asked() {
        for steps in [&[1, 2][..], &[2]] {
            let (meter, began) = (Meter::default(), Instant::now() + Duration::from_secs(1));
            meter.note_wait(Duration::from_millis(3));
            for periods in steps {
                assert_eq!(meter.read().recent_waits.sum_micros, 3000);
                meter.0.lock().advance(began + PERIOD * *periods);
            }
            assert_eq!((meter.read().recent_waits, meter.read().waits.sum_micros), (Waits::default(), 3000));
        }
    }
}
