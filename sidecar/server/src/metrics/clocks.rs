//! The peers' wall clocks, as their ping responses report them.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, UNIX_EPOCH};

use outrigger_core::types::MemberId;
use outrigger_shell::cluster_time;

/// This machine's clock, in milliseconds since the Unix epoch.
#[must_use]
pub fn wall_clock_millis() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, millis)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Each peer's last reported time and when it arrived. It is advanced by the monotonic clock, so it still counts while the peer is down.
#[derive(Debug, Default)]
pub(super) struct Clocks(Mutex<BTreeMap<MemberId, (u64, Instant)>>);

impl Clocks {
    /// A time of 0 is ignored.
    pub(super) fn reported(&self, peer: MemberId, time_millis: u64) {
        if time_millis > 0 {
            self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(peer, (time_millis, Instant::now()));
        }
    }

    /// The median of the voters' clocks; 0 while too few are known.
    pub(super) fn median_millis(&self, own: MemberId, voters: &[MemberId]) -> u64 {
        let now = Instant::now();
        let peers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let clock = |voter: &MemberId| {
            if *voter == own {
                return Some(wall_clock_millis());
            }
            let (time_millis, arrived) = peers.get(voter)?;
            Some(time_millis.saturating_add(millis(now.saturating_duration_since(*arrived))))
        };
        cluster_time::median(voters.iter().filter_map(clock).collect(), voters.len()).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_whose_clock_is_ahead_uses_the_time_of_the_other_voters() {
        let (clocks, voters) = (Clocks::default(), [1, 2, 3].map(MemberId));
        clocks.reported(MemberId(2), 0);
        clocks.reported(MemberId(9), 1);
        assert_eq!(clocks.median_millis(MemberId(1), &voters), 0, "no other voter has reported a time");
        clocks.reported(MemberId(2), 1_000_000);
        clocks.reported(MemberId(3), 2_000_000);
        assert!((2_000_000..2_600_000).contains(&clocks.median_millis(MemberId(1), &voters)));
        let before = wall_clock_millis();
        assert!(clocks.median_millis(MemberId(1), &[MemberId(1)]) >= before, "a single voter uses its own");
    }
}
