//! Measures how long a replica's next command has been waiting, on this member's monotonic clock.

use std::collections::VecDeque;
use std::time::Duration;

const MAX_MARKS: usize = 1024;

/// When the log was first seen to end at each of some unapplied commands, oldest first.
#[derive(Debug, Default)]
pub struct LagMeter(VecDeque<(u64, Duration)>);

impl LagMeter {
    /// Returns the lag of a replica that has applied the commands up to `position`.
    pub fn observe(&mut self, now: Duration, position: u64, last: u64) -> Duration {
        let Self(marks) = self;
        marks.retain(|(number, _)| (position + 1..=last).contains(number));
        if marks.len() >= MAX_MARKS {
            // Thinning evenly by time keeps the error near 1 % of the lag.
            let step = marks.front().map_or(Duration::ZERO, |(_, first)| now.saturating_sub(*first)) / 256;
            let mut next = Duration::ZERO;
            marks.retain(|(_, seen)| {
                let is_kept = *seen >= next;
                if is_kept {
                    next = *seen + step;
                }
                is_kept
            });
        }
        if marks.back().map_or(position, |(number, _)| *number) < last {
            marks.push_back((last, now));
        }
        marks.front().map_or(Duration::ZERO, |(_, seen)| now.saturating_sub(*seen))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_at_half_speed_lags_by_half_of_the_time_until_it_catches_up() {
        let mut meter = LagMeter::default();
        for second in 2..5000 {
            let lag = meter.observe(Duration::from_secs(second), second / 2, second).as_secs();
            assert!(lag.abs_diff(second / 2) <= 1 + second / 100, "{lag} s at {second} s");
            assert!(meter.0.len() <= MAX_MARKS);
        }
        assert_eq!(meter.observe(Duration::from_secs(5000), 5000, 5000), Duration::ZERO);
    }
}
