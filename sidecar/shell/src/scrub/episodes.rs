//! Counts how often a disk was damaged anew, which tells a failing volume from one incident.
//!
//! Reads can take days to find all the damage of one incident. So an episode lasts until a pass that started after its first
//! finding is complete. Damage that is found later was not there during that pass.

use std::collections::VecDeque;
use std::time::Duration;

/// Older episodes are forgotten.
const WINDOW: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// A volume with this many episodes keeps failing.
const FAILING_EPISODES: usize = 3;
/// Beyond this number, the oldest episode is forgotten.
const MAX_EPISODES: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Episodes {
    starts: VecDeque<Duration>,
    /// The first pass whose completion ends the current episode.
    ends_with: Option<u64>,
}

impl Episodes {
    /// Records new damage.
    pub(super) fn found(&mut self, now: Duration, next_pass: u64) {
        if self.ends_with.is_none() {
            self.ends_with = Some(next_pass);
            self.starts.truncate(MAX_EPISODES - 1);
            self.starts.push_front(now);
        }
    }

    pub(super) fn completed(&mut self, pass: u64) {
        self.ends_with.take_if(|first| *first <= pass);
    }

    /// The start of the episode that has not ended.
    pub(super) fn open_since(&self) -> Option<Duration> {
        self.ends_with.and(self.starts.front().copied())
    }

    /// When the recent episodes became too many.
    pub(super) fn failing_since(&self, now: Duration) -> Option<Duration> {
        self.starts.get((self.recent(now) as usize).checked_sub(FAILING_EPISODES)?).copied()
    }

    pub(super) fn recent(&self, now: Duration) -> u32 {
        self.starts.iter().take_while(|start| now < **start + WINDOW).count() as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_a_new_episode_only_after_a_whole_pass() {
        let (mut episodes, day) = (Episodes::default(), Duration::from_secs(86_400));
        episodes.found(day, 2);
        episodes.completed(1);
        episodes.found(2 * day, 3);
        assert_eq!((episodes.recent(2 * day), episodes.open_since()), (1, Some(day)));
        episodes.completed(2);
        assert_eq!(episodes.open_since(), None);
        episodes.found(3 * day, 3);
        assert_eq!([3, 31, 33].map(|days| episodes.recent(days * day)), [2, 1, 0]);
        for (days, since) in [(4, None), (5, Some(4 * day)), (6, Some(4 * day))] {
            assert_eq!(episodes.failing_since(days * day), since);
            episodes.completed(3);
            episodes.found(days * day, 3);
        }
    }
}
