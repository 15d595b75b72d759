//! The time that a member puts on the commands that it proposes.
//!
//! The log's time never decreases, so one timestamp far in the future would stop it until then. A member therefore uses the median of the voters'
//! clocks instead of its own.

/// The lower median of the known clocks of `voters` voters, in their unit; `None` if only one of several is known.
///
/// With an even number the earlier clock wins: a time that lags can catch up, but one that is ahead cannot be corrected.
#[must_use]
pub fn median(mut clocks: Vec<u64>, voters: usize) -> Option<u64> {
    if clocks.len() < voters.min(2) {
        return None;
    }
    clocks.sort_unstable();
    clocks.get(clocks.len().checked_sub(1)? / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_clock_that_is_ahead_never_sets_the_time_of_several_voters() {
        const AHEAD: u64 = 9_000;
        for (clocks, voters, expected) in [
            (vec![AHEAD, 100, 101], 3, Some(101)),
            (vec![0, 101, 100], 3, Some(100)),
            (vec![AHEAD, 100], 3, Some(100)),
            (vec![AHEAD], 3, None),
            (vec![AHEAD, AHEAD, 100, 101, 102], 5, Some(102)),
            (vec![100], 1, Some(100)),
            (vec![], 0, None),
        ] {
            assert_eq!(median(clocks.clone(), voters), expected, "{clocks:?} of {voters}");
        }
    }
}
