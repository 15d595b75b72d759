//! When a replica is asked for a digest of its state.
//!
//! Members choose the same commands without talking to each other. Under load they take multiples of a power of two that follows the rate of commands:
//! if two members estimate different powers, the positions of the larger one are still common to both. When idle, all take the last command.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Under load, digests are between half of this and this apart, unless they are slow.
const INTERVAL: Duration = Duration::from_secs(3);
/// The interval of the slowest digests.
const MAX_INTERVAL: Duration = Duration::from_secs(1800);
/// The interval is this many times the duration of a digest. A third of it is a pause, so digests take less than a tenth of a replica's time.
const COST_FACTOR: u32 = 30;

/// The pace of one stream of a replica. All times are from one monotonic clock.
#[derive(Debug)]
pub struct DigestPace {
    interval: Duration,
    /// The cluster's last command at each tick of the past interval.
    ticks: VecDeque<(Duration, u64)>,
    stride: u64,
    /// The last command at which a digest was requested.
    asked: u64,
    /// While a digest is outstanding: when the replica last did something else.
    busy_since: Option<Duration>,
    last_cost: Duration,
    paused_until: Duration,
}

impl Default for DigestPace {
    fn default() -> Self {
        let ticks = VecDeque::new();
        Self {
            interval: INTERVAL,
            ticks,
            stride: 1,
            asked: 0,
            busy_since: None,
            last_cost: Duration::ZERO,
            paused_until: Duration::ZERO,
        }
    }
}

impl DigestPace {
    /// Called every second with the cluster's last command and the replica's position. Returns true to request a digest at that position.
    pub fn tick(&mut self, now: Duration, last: u64, position: u64) -> bool {
        let is_idle = self.ticks.back().is_some_and(|(_, before)| *before == last);
        self.ticks.push_back((now, last));
        while self.ticks.get(1).is_some_and(|(at, _)| *at + self.interval <= now) {
            self.ticks.pop_front();
        }
        let (since, first) = self.ticks.front().copied().unwrap_or((now, last));
        let elapsed = now.saturating_sub(since).max(Duration::from_secs(1));
        let commands =
            u128::from(last.saturating_sub(first)) * self.interval.as_millis() / elapsed.as_millis();
        self.stride = 1 << u64::try_from(commands).unwrap_or(u64::MAX).max(1).ilog2();
        is_idle && position == last && self.ask(now, last)
    }

    /// The command after which to request a digest, among those that are about to be sent.
    pub fn choose(&mut self, now: Duration, commands: &RangeInclusive<u64>) -> Option<u64> {
        let number = commands.end() - commands.end() % self.stride;
        (commands.contains(&number) && self.ask(now, number)).then_some(number)
    }

    fn ask(&mut self, now: Duration, number: u64) -> bool {
        let is_due = number > self.asked && self.busy_since.is_none() && now >= self.paused_until;
        if is_due {
            (self.asked, self.busy_since) = (number, Some(now));
        }
        is_due
    }

    /// The replica has answered commands, so the time until now was not spent on a digest.
    pub fn answered(&mut self, now: Duration) {
        if let Some(since) = &mut self.busy_since {
            *since = now;
        }
    }

    /// A digest has arrived. Returns the command at which it was requested, or `None` if none was.
    pub fn received(&mut self, now: Duration) -> Option<u64> {
        let cost = now.saturating_sub(self.busy_since.take()?);
        // One slow digest may only have waited for a save or for a CPU.
        let cost = cost.min(std::mem::replace(&mut self.last_cost, cost));
        self.interval = cost.saturating_mul(COST_FACTOR).clamp(INTERVAL, MAX_INTERVAL);
        self.paused_until = now + self.interval / 3;
        Some(self.asked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// The commands at which a replica is asked in two minutes at `rate` commands a second, if it connects at `start_ms`.
    fn positions(rate: u64, start_ms: u64, cost_ms: u64) -> Vec<u64> {
        let (mut pace, mut positions) = (DigestPace::default(), Vec::new());
        let (mut sent, mut done_at) = (start_ms * rate / 1000, None);
        for now in (start_ms..120_000).step_by(10) {
            let last = now * rate / 1000;
            if done_at.take_if(|at| *at <= now).is_some() {
                positions.extend(pace.received(ms(now)));
            }
            let is_asked = (last > sent && pace.choose(ms(now), &(sent + 1..=last)).is_some())
                | ((now - start_ms).is_multiple_of(1000) && pace.tick(ms(now), last, last));
            if is_asked {
                done_at = Some(now + cost_ms);
            }
            sent = last;
        }
        positions
    }

    #[test]
    fn members_have_a_common_position_every_few_seconds_at_any_rate() {
        for rate in [1, 2, 5, 43, 341, 342, 3000, 50_000] {
            let (one, other) = (positions(rate, 0, 10), positions(rate, 730, 50));
            let common: Vec<_> = one.iter().filter(|number| other.contains(number)).collect();
            assert!(common.len() >= 30 && one.len() <= 120, "{rate}: {common:?}");
            assert!(common.windows(2).all(|pair| pair[1] - pair[0] <= 5 * rate), "{rate}: {common:?}");
        }
    }

    #[test]
    fn a_slow_digest_takes_a_tenth_of_the_time_at_most_and_is_still_compared() {
        let (slow, fast) = (positions(3000, 0, 1000), positions(3000, 730, 10));
        assert!(slow.len() <= 12, "{slow:?}");
        assert!(slow.iter().filter(|number| fast.contains(number)).count() >= 3, "{slow:?}");
    }

    #[test]
    fn an_idle_replica_is_asked_once_after_it_has_caught_up() {
        let mut pace = DigestPace::default();
        assert!(!pace.tick(ms(0), 7, 7), "one tick does not show that it is idle");
        assert!(!pace.tick(ms(1000), 7, 6));
        assert!(pace.tick(ms(2000), 7, 7));
        assert_eq!(pace.choose(ms(9000), &(8..=8)), None, "one is outstanding");
        pace.answered(ms(9000));
        assert_eq!([pace.received(ms(9010)), pace.received(ms(9010))], [Some(7), None]);
        assert!(!pace.tick(ms(20_000), 7, 7));
        assert_eq!(pace.choose(ms(20_000), &(8..=9)), Some(9));
    }
}
