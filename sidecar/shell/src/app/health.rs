//! Decides when a replica has been down for long enough to move the leadership, and live for long enough to attract it.

use std::time::Duration;

use outrigger_core::status::ReplicaHealth;

/// A shorter restart or pause does not move the leadership.
const DOWN_AFTER: Duration = Duration::from_secs(5);
/// A replica that crashes sooner after each start never counts as live.
const STEADY_AFTER: Duration = Duration::from_secs(2);
/// A replica that owes a response for this long may hang on the same command as the leader's.
const BUSY_AFTER: Duration = Duration::from_secs(1);

/// One member's observations of its replica.
#[derive(Debug, Default)]
pub struct HealthMeter {
    up_since: Option<Duration>,
    /// When the replica was last steadily up, or else first observed.
    steady_at: Option<Duration>,
}

impl HealthMeter {
    /// `silent_for` is how long the replica has owed a response; `None` unless it is connected and up to date. `now` is monotonic.
    pub fn observe(&mut self, now: Duration, silent_for: Option<Duration>) -> ReplicaHealth {
        self.up_since = silent_for.and(self.up_since.or(Some(now)));
        let is_steady = self.up_since.is_some_and(|since| now >= since + STEADY_AFTER);
        if is_steady {
            self.steady_at = Some(now);
        }
        let unsteady_for = now.saturating_sub(*self.steady_at.get_or_insert(now));
        match silent_for.unwrap_or(unsteady_for) {
            time if time >= DOWN_AFTER => ReplicaHealth::Down,
            time if is_steady && time < BUSY_AFTER => ReplicaHealth::Live,
            _ => ReplicaHealth::Unsteady,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is a second: `-` for an absent replica, or the seconds for which it has been silent.
    fn health(seconds: &str) -> String {
        let mut meter = HealthMeter::default();
        let observe = |(now, seen): (u64, char)| {
            let silent_for = seen.to_digit(10).map(|seconds| Duration::from_secs(seconds.into()));
            format!("{:?}", meter.observe(Duration::from_secs(now), silent_for)).remove(0)
        };
        (0..).zip(seconds.chars()).map(observe).collect()
    }

    #[test]
    fn a_replica_is_down_after_five_seconds_of_absence_silence_or_crashes() {
        assert_eq!(health("000-----000"), "UULUUUUDUUL");
        assert_eq!(health("000----000"), "UULUUUUUUL");
        assert_eq!(health("000123450"), "UULUUUUDL");
        assert_eq!(health("000-00-00-00-"), "UULUUUUUUDUUD");
    }
}
