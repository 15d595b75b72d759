//! An HDR histogram of latencies, whose quantiles are accurate to 1%.

use std::time::Duration;

/// About 18 minutes; longer durations are clamped.
const MAX_NANOS: u64 = 1 << 40;

/// Counts of durations by size.
#[derive(Clone, Debug)]
pub struct Histogram(hdrhistogram::Histogram<u64>);

impl Default for Histogram {
    #[expect(clippy::expect_used, reason = "the bounds are constants")]
    fn default() -> Self {
        Self(hdrhistogram::Histogram::new_with_max(MAX_NANOS, 2).expect("valid bounds"))
    }
}

impl Histogram {
    /// Counts one duration.
    pub fn record(&mut self, duration: Duration) {
        self.0.saturating_record(u64::try_from(duration.as_nanos()).unwrap_or(MAX_NANOS));
    }

    /// Adds another's counts.
    pub fn add(&mut self, other: &Self) {
        self.0 += &other.0;
    }

    /// How many durations were counted.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.0.len()
    }

    /// The duration that `per_thousand` of 1000 do not exceed, as the upper end of its bucket; zero when empty.
    #[must_use]
    pub fn quantile(&self, per_thousand: u64) -> Duration {
        Duration::from_nanos(self.0.value_at_quantile(per_thousand as f64 / 1000.0))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn quantiles_of_a_known_series_are_near_the_truth() {
        let mut histogram = Histogram::default();
        for micros in 1..=1000 {
            histogram.record(Duration::from_micros(micros));
        }
        for (per_thousand, micros) in [(500, 500.0), (990, 990.0), (1000, 1000.0)] {
            let got = histogram.quantile(per_thousand).as_secs_f64() * 1e6;
            assert!((got / micros - 1.0).abs() < 0.04, "{per_thousand}: {got} for {micros}");
        }
    }

    #[test]
    fn an_empty_histogram_has_a_zero_quantile() {
        assert_eq!(Histogram::default().quantile(990), Duration::ZERO);
    }

    proptest! {
        #[test]
        fn a_value_is_rounded_up_by_at_most_one_percent(nanos in 0..MAX_NANOS) {
            let (mut histogram, value) = (Histogram::default(), Duration::from_nanos(nanos));
            histogram.record(value);
            prop_assert!((value..=value + value / 100).contains(&histogram.quantile(500)));
        }

        #[test]
        fn adding_is_as_if_all_had_been_recorded_in_one(
            left in prop::collection::vec(0_u64..1 << 30, 0..50),
            right in prop::collection::vec(0_u64..1 << 30, 0..50),
        ) {
            let fill = |values: &[u64]| {
                let mut histogram = Histogram::default();
                values.iter().for_each(|nanos| histogram.record(Duration::from_nanos(*nanos)));
                histogram
            };
            let mut sum = fill(&left);
            sum.add(&fill(&right));
            let whole = fill(&[left, right].concat());
            prop_assert_eq!(sum.total(), whole.total());
            prop_assert_eq!(sum.0, whole.0);
        }
    }
}
