//! Reduces the wrapper's histogram of recent waits to `status.singleton.files.latency`. Pure.

use outrigger_settings::files::{WAIT_BOUNDS_MICROS, Waits};

use crate::crd::singleton_files::LatencyStatus;

/// Durations that are closer than this are not worth a write of the status.
const NOTICEABLE_MICROS: i64 = 500;
/// The same for the share of the output that has waited, in percentage points.
const NOTICEABLE_PERCENT: u32 = 20;

/// `None` if there was no output.
pub(super) fn of(waits: &Waits) -> Option<LatencyStatus> {
    let counts = waits.counts.map(u128::from);
    let all: u128 = counts.iter().sum();
    if all == 0 {
        return None;
    }
    let [at_once, ..] = counts;
    let waited = all - at_once;
    let mut covered = 0;
    let p99 = counts.into_iter().zip(WAIT_BOUNDS_MICROS).find_map(|(count, bound)| {
        covered += count;
        (covered * 100 >= all * 99).then_some(bound.cast_signed())
    });
    Some(LatencyStatus {
        waited_percent: i32::try_from((waited * 100).div_ceil(all)).unwrap_or(100),
        mean_microseconds: i64::try_from(u128::from(waits.sum_micros) / waited.max(1)).unwrap_or(i64::MAX),
        p99_microseconds: p99,
    })
}

/// Whether the difference alone is worth a write of the status.
///
/// An idle program still responds to its probes. Their waits differ a little each time, which must not cause writes without end.
pub(super) fn differs(shown: Option<LatencyStatus>, measured: Option<LatencyStatus>) -> bool {
    let (Some(shown), Some(measured)) = (shown, measured) else { return shown != measured };
    let is_far = |one: i64, other: i64, factor: i64| {
        one.max(other) > one.min(other).saturating_mul(factor).saturating_add(NOTICEABLE_MICROS)
    };
    let p99 = |latency: LatencyStatus| latency.p99_microseconds.unwrap_or(i64::MAX);
    (shown.waited_percent == 0) != (measured.waited_percent == 0)
        || shown.waited_percent.abs_diff(measured.waited_percent) >= NOTICEABLE_PERCENT
        || is_far(shown.mean_microseconds, measured.mean_microseconds, 2)
        // Up to 250 ms, the bounds of neighboring buckets are less than this factor apart.
        || is_far(p99(shown), p99(measured), 3)
}

pub(super) fn in_words(latency: LatencyStatus) -> String {
    let LatencyStatus { waited_percent, mean_microseconds, p99_microseconds } = latency;
    if waited_percent == 0 {
        return "none of the output waits".to_owned();
    }
    let millis = |micros: i64| format!("{}.{} ms", micros / 1000, micros % 1000 / 100);
    let p99 = p99_microseconds.map_or("over 30 s".to_owned(), |bound| format!("at most {}", millis(bound)));
    format!(
        "{waited_percent} % of the output waits, for {} on average, and the 99th percentile is {p99}",
        millis(mean_microseconds)
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// The latency of so many outputs with each wait in microseconds.
    fn after(outputs: &[(usize, u64)]) -> Option<LatencyStatus> {
        let mut waits = Waits::default();
        for &(count, micros) in outputs {
            (0..count).for_each(|_| waits.add(Duration::from_micros(micros)));
        }
        of(&waits)
    }

    #[test]
    fn the_mean_is_of_the_output_that_waited_and_the_percentile_of_all() {
        let words = |outputs: &[(usize, u64)]| in_words(after(outputs).unwrap());
        assert_eq!(after(&[]), None);
        assert_eq!(words(&[(7, 0)]), "none of the output waits");
        assert_eq!(
            words(&[(60, 0), (39, 2_000), (1, 42_000)]),
            "40 % of the output waits, for 3.0 ms on average, and the 99th percentile is at most 2.5 ms"
        );
        assert_eq!(
            words(&[(999, 0), (1, 700)]),
            "1 % of the output waits, for 0.7 ms on average, and the 99th percentile is at most 0.0 ms"
        );
        assert!(words(&[(1, 31_000_000)]).ends_with("the 99th percentile is over 30 s"));
    }

    #[test]
    fn only_a_clear_difference_is_worth_a_write() {
        let shown = after(&[(3, 0), (3, 2_400)]);
        for (measured, expected) in [
            (after(&[(3, 0), (4, 2_900)]), false),
            (after(&[(6, 2_400)]), true),
            (after(&[(3, 0), (3, 9_000)]), true),
            (after(&[(50, 0), (48, 1_000), (2, 40_000)]), true),
            (after(&[(6, 0)]), true),
            (None, true),
        ] {
            assert_eq!([differs(shown, measured), differs(measured, shown)], [expected; 2], "{measured:?}");
        }
        assert!(!differs(None, None));
    }
}
