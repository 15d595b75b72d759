//! Decides which revision to compact without being asked: what is older than a time, or more than a number of revisions back.
//!
//! Once four fifths of the quota or of a member's usable memory are used, it compacts earlier, because history must not be what refuses writes.

use std::collections::VecDeque;
use std::time::Duration;

use crate::memory_pressure::Pressure;

/// Samples in the time that history is kept: what is read may be at most a tenth older than that.
const SAMPLES: usize = 10;
/// Between two samples where a number of revisions is kept.
const EVERY: Duration = Duration::from_secs(10);
/// Percentage of the quota or the memory from which history goes early.
const NEARLY_FULL: u64 = 80;
/// By how much of it, in percent, the state must have grown since history went early, before it does again.
const GROWN: u64 = 5;
/// From here on it goes each time, because otherwise writes are refused next.
const FULL: u64 = 95;

/// How much history is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    /// What was written in this time.
    Age(Duration),
    /// So many revisions.
    Revisions(i64),
}

impl Retention {
    /// The time between two samples.
    #[must_use]
    pub fn interval(self) -> Duration {
        match self {
            Self::Age(age) => age / u32::try_from(SAMPLES).unwrap_or(u32::MAX),
            Self::Revisions(_) => EVERY,
        }
    }
}

/// The state as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct State {
    /// The newest revision.
    pub revision: i64,
    /// The oldest that can be read.
    pub compacted: i64,
    /// Keys, values and history, in bytes.
    pub size_bytes: u64,
    /// What they may grow to.
    pub quota_bytes: u64,
    /// The highest memory pressure of any member.
    pub memory: Pressure,
}

/// What a member remembers. All take samples, so that a new leader knows the past; only the leader compacts.
#[derive(Debug)]
pub struct AutoCompaction {
    retention: Retention,
    samples: VecDeque<i64>,
    /// The newest revision at the last look.
    last: Option<i64>,
    quota: Trigger,
    memory: Trigger,
}

/// Decides when the use of one resource calls for an early compaction.
#[derive(Debug)]
struct Trigger {
    /// The use after history went early; `None` while there was enough room.
    pressed_at: Option<u64>,
}

impl Trigger {
    const NEW: Self = Self { pressed_at: None };

    fn is_due(&mut self, used: u64, capacity: u64) -> bool {
        let percent = |percent: u64| capacity / 100 * percent;
        if used < percent(NEARLY_FULL - GROWN) {
            self.pressed_at = None;
        }
        // Compaction frees memory in steps: the smallest use since then is what it left.
        self.pressed_at = self.pressed_at.map(|left| left.min(used));
        let due_from =
            self.pressed_at.map_or(percent(NEARLY_FULL), |left| left.saturating_add(percent(GROWN)));
        used >= due_from.min(percent(FULL))
    }
}

impl AutoCompaction {
    /// A member that has seen nothing yet.
    #[must_use]
    pub const fn new(retention: Retention) -> Self {
        Self { retention, samples: VecDeque::new(), last: None, quota: Trigger::NEW, memory: Trigger::NEW }
    }

    /// The revision to compact now, if there is one; to be asked once each [`Retention::interval`].
    pub fn sample(&mut self, state: State) -> Option<i64> {
        let due = match self.retention {
            Retention::Age(_) => {
                self.samples.push_back(state.revision);
                if self.samples.len() <= SAMPLES { None } else { self.samples.pop_front() }
            }
            Retention::Revisions(kept) => Some(state.revision.saturating_sub(kept)),
        };
        due.filter(|revision| *revision > state.compacted)
    }

    /// The revision to compact early, because the quota or the memory is nearly used; a leader asks several times a second.
    ///
    /// It is the newest one of the call before, so that watchers who follow closely lose nothing. Where live keys alone take that much,
    /// little is gained, and history is left alone until the state has grown again, or is about to be full.
    pub fn press(&mut self, state: State) -> Option<i64> {
        let before = self.last.replace(state.revision);
        let memory = state.memory.percent().into();
        let is_quota_low = self.quota.is_due(state.size_bytes, state.quota_bytes);
        let is_memory_low = self.memory.is_due(memory, Pressure::FULL.percent().into());
        let due = before.filter(|revision| (is_quota_low || is_memory_low) && *revision > state.compacted)?;
        (self.quota.pressed_at, self.memory.pressed_at) = (Some(state.size_bytes), Some(memory));
        Some(due)
    }

    /// The compaction that was due did not happen: it is due again.
    pub fn failed(&mut self) {
        (self.quota, self.memory) = (Trigger::NEW, Trigger::NEW);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(revision: i64, compacted: i64, size_bytes: u64) -> State {
        State { revision, compacted, size_bytes, quota_bytes: 1000, memory: Pressure::NONE }
    }

    #[test]
    fn what_is_older_than_the_time_is_compacted_and_a_new_leader_waits_for_all_of_it() {
        let retention = Retention::Age(Duration::from_secs(3600));
        assert_eq!(retention.interval(), Duration::from_secs(360));
        let mut leader = AutoCompaction::new(retention);
        let due: Vec<_> = (1..=12).map(|hour| leader.sample(state(hour * 10, 1, 0))).collect();
        assert_eq!(due[..10], [None; 10]);
        assert_eq!(due[10..], [Some(10), Some(20)]);
        assert_eq!(leader.sample(state(130, 30, 0)), None, "somebody else has compacted as much");
    }

    #[test]
    fn nothing_is_compacted_twice_while_nobody_writes() {
        let mut leader = AutoCompaction::new(Retention::Age(Duration::from_secs(60)));
        let mut compacted = 1;
        for _ in 0..30 {
            if let Some(due) = leader.sample(state(7, compacted, 0)) {
                assert_eq!((due, compacted), (7, 1));
                compacted = due;
            }
        }
        assert_eq!(compacted, 7);
    }

    #[test]
    fn so_many_revisions_are_kept() {
        let mut leader = AutoCompaction::new(Retention::Revisions(100));
        assert_eq!(leader.sample(state(90, 0, 0)), None);
        assert_eq!(leader.sample(state(250, 0, 0)), Some(150));
        assert_eq!(leader.sample(state(251, 150, 0)), Some(151));
    }

    #[test]
    fn history_goes_early_when_the_quota_is_nearly_used_and_only_as_far_as_the_call_before() {
        let mut leader = AutoCompaction::new(Retention::Revisions(1_000_000));
        assert_eq!(leader.press(state(10, 0, 799)), None);
        assert_eq!(leader.press(state(20, 0, 810)), Some(10));
        // The compaction has not freed anything yet, then it has, and the state grows again.
        assert_eq!(leader.press(state(21, 10, 812)), None);
        assert_eq!(leader.press(state(22, 10, 300)), None);
        assert_eq!(leader.press(state(90, 10, 805)), Some(22));
    }

    #[test]
    fn large_live_keys_do_not_take_the_history_all_the_time_until_writes_would_be_refused() {
        let mut leader = AutoCompaction::new(Retention::Revisions(1_000_000));
        let (mut compacted, mut at) = (0, Vec::new());
        // Keys are added up to the quota; nothing of it is history.
        for revision in 1..=150 {
            let size = 800 + u64::try_from(revision).unwrap();
            if let Some(due) = leader.press(state(revision, compacted, size)) {
                compacted = due;
                at.push(size);
            }
        }
        assert_eq!(at, [802, 852, 902, 950], "the first look knows no revision that is safe");
        // Overwritten keys fill the rest with history: it goes each time.
        assert_eq!(leader.press(state(160, compacted, 990)), Some(150));
        assert_eq!(leader.press(state(170, 150, 1000)), Some(160));
        assert_eq!(leader.press(state(170, 160, 1000)), Some(170));
        assert_eq!(leader.press(state(170, 170, 1000)), None, "there is no history left");
    }

    #[test]
    fn keys_just_below_the_mark_do_not_take_the_history_with_each_write() {
        let mut leader = AutoCompaction::new(Retention::Revisions(1_000_000));
        let (mut compacted, mut compactions, mut history) = (0, 0, 0);
        for revision in 1..=500 {
            history += 1;
            if let Some(due) = leader.press(state(revision, compacted, 795 + history)) {
                (compacted, compactions, history) = (due, compactions + 1, 0);
            }
        }
        assert!((8..=10).contains(&compactions), "{compactions} for 500 writes");
    }

    #[test]
    fn memory_pressure_compacts_early_far_below_the_quota() {
        let mut leader = AutoCompaction::new(Retention::Revisions(1_000_000));
        let due = [(1, 0), (2, 79), (3, 80), (4, 84), (5, 85), (6, 0), (7, 80)].map(|(revision, percent)| {
            leader.press(State { memory: Pressure::from_percent(percent), ..state(revision, 0, 10) })
        });
        assert_eq!(due, [None, None, Some(2), None, Some(4), None, Some(6)]);
    }

    #[test]
    fn a_compaction_that_did_not_happen_is_due_again() {
        let mut leader = AutoCompaction::new(Retention::Revisions(1_000_000));
        leader.press(state(10, 0, 500));
        assert_eq!(leader.press(state(20, 0, 810)), Some(10));
        leader.failed();
        assert_eq!(leader.press(state(21, 0, 811)), Some(20));
    }
}
