//! Limits how often a message is logged, so that a client or an application cannot fill the log.

use std::time::{Duration, Instant};

/// Admits a number of log lines per [`LogThrottle::INTERVAL`], and counts the others.
#[derive(Clone, Copy, Debug)]
pub struct LogThrottle {
    lines_per_interval: u32,
    /// When the first line of the current interval was admitted.
    since: Option<Instant>,
    lines: u32,
    suppressed: u64,
}

impl LogThrottle {
    /// The time after which lines are admitted again.
    pub const INTERVAL: Duration = Duration::from_secs(10);

    /// A throttle that has admitted nothing yet.
    #[must_use]
    pub const fn new(lines_per_interval: u32) -> Self {
        Self { lines_per_interval, since: None, lines: 0, suppressed: 0 }
    }

    /// For the progress of work that starts now: one line per interval, and none for work that takes less.
    #[must_use]
    pub fn for_progress() -> Self {
        Self { since: Some(Instant::now()), lines: 1, ..Self::new(1) }
    }

    /// If a line may be logged now, returns how many were suppressed since the last one.
    pub fn admit(&mut self, now: Instant) -> Option<u64> {
        if self.since.is_none_or(|since| now >= since + Self::INTERVAL) {
            (self.since, self.lines) = (Some(now), 0);
        }
        if self.lines == self.lines_per_interval {
            self.suppressed += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_logged_in_a_few_lines_and_the_next_line_counts_the_rest() {
        let (mut throttle, start) = (LogThrottle::new(10), Instant::now());
        assert_eq!((0..1000).filter_map(|_| throttle.admit(start)).count(), 10);
        assert_eq!(throttle.admit(start + LogThrottle::INTERVAL), Some(990));
        assert_eq!(throttle.admit(start + LogThrottle::INTERVAL), Some(0));
    }
}
