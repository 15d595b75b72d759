//! How often the log is read for watchers that are behind, while there are writes.
//!
//! Reading costs the writes: it takes processor time, here and at the clients, and each read keeps a view alive, of which the applier
//! copies what it changes. So there are pauses, as long as the watchers still come nearer to the newest write.

use std::time::Duration;

/// With a slice of 1000 writes between two of them, 50,000 events a second.
const LONGEST: Duration = Duration::from_millis(20);
const SHORTEST: Duration = Duration::from_millis(1);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Pace {
    pause: Duration,
}

impl Pace {
    /// The pause after a slice of `read` revisions, if `written` new ones have come since the slice before it.
    pub(super) fn after(&mut self, read: i64, written: i64) -> Duration {
        self.pause = if written == 0 {
            Duration::ZERO
        } else if read < 2 * written {
            self.pause / 2
        } else {
            (self.pause * 2).clamp(SHORTEST, LONGEST)
        };
        self.pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLICE: i64 = 1000;

    #[test]
    fn without_writes_the_log_is_read_without_pauses() {
        let mut pace = Pace::default();
        pace.after(SLICE, 10);
        assert_eq!(pace.after(SLICE, 0), Duration::ZERO);
    }

    /// A slice takes a millisecond.
    #[test]
    fn the_watchers_gain_on_the_writes_at_every_rate_that_reading_can_keep() {
        for (writes_a_ms, catches_up_within_ms) in [(1, 11_000), (50, 210_000), (400, 200_000)] {
            let (mut pace, mut lag, mut passed_ms) = (Pace::default(), 500_000_i64, 0);
            let mut written = writes_a_ms;
            while lag > SLICE {
                lag = lag + written - SLICE;
                let pause = pace.after(SLICE, written);
                let step_ms = 1 + pause.as_millis() as i64;
                passed_ms += step_ms;
                written = writes_a_ms * step_ms;
                assert!(passed_ms < catches_up_within_ms, "{lag} behind at {writes_a_ms} writes a ms");
            }
        }
    }
}
