//! Decides which scenarios a shard runs, in which order, and which of them overlap.
//!
//! Shared scenarios run first, the longest first. The others follow one at a time, in the order of the table.

use std::cmp::Reverse;
use std::num::NonZeroUsize;

use anyhow::{Context, Result, ensure};

use crate::scenarios::{Isolation, Scenario};

/// One of several parts of a run that take about equally long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shard {
    /// From 0.
    index: usize,
    count: usize,
}

impl Shard {
    /// Parses `I/N`, where I counts from 1.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let numbers = text.split_once('/').and_then(|(i, n)| Some((i.parse().ok()?, n.parse().ok()?)));
        let (number, count): (usize, usize) = numbers.context("expected I/N, such as 2/4")?;
        ensure!((1..=count).contains(&number), "expected I/N with I from 1 to N");
        Ok(Self { index: number - 1, count })
    }

    /// This shard's part of `chosen`, in the same order.
    pub(crate) fn select<'a>(self, chosen: &[&'a Scenario]) -> Vec<&'a Scenario> {
        let in_every_shard = |scenario: &Scenario| matches!(scenario.isolation, Isolation::EveryShard(_));
        let mut divided: Vec<&Scenario> = chosen.iter().copied().filter(|one| !in_every_shard(one)).collect();
        divided.sort_by_key(|scenario| Reverse(cost(scenario)));
        let mut loads = vec![0; self.count.min(divided.len())];
        let mut own = Vec::new();
        for scenario in divided {
            if let Some((index, load)) = loads.iter_mut().enumerate().min_by_key(|(_, load)| **load) {
                *load += cost(scenario);
                own.extend((index == self.index).then_some(scenario.name));
            }
        }
        chosen.iter().copied().filter(|one| in_every_shard(one) || own.contains(&one.name)).collect()
    }
}

/// The seconds that a scenario adds to a run. It ignores `--jobs`, so that the shards always hold the same scenarios.
fn cost(scenario: &Scenario) -> u64 {
    if scenario.is_shared() { scenario.seconds / 2 } else { scenario.seconds }
}

/// The order in which scenarios start.
pub(crate) fn order(mut chosen: Vec<&Scenario>) -> Vec<&Scenario> {
    chosen.sort_by_key(|scenario| Reverse(scenario.is_shared().then_some(scenario.seconds)));
    chosen
}

/// Whether `next` may start while `running` run.
pub(crate) fn may_start(next: &Scenario, running: &[&Scenario], jobs: NonZeroUsize) -> bool {
    let all_are_shared = next.is_shared() && running.iter().all(|scenario| scenario.is_shared());
    running.is_empty() || (all_are_shared && running.len() < jobs.get())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenarios::ALL;

    fn named(names: &str) -> Vec<&'static Scenario> {
        names.split_whitespace().map(|name| ALL.iter().find(|one| one.name == name).unwrap()).collect()
    }

    fn names(scenarios: &[&Scenario]) -> Vec<&'static str> {
        scenarios.iter().map(|scenario| scenario.name).collect()
    }

    fn shards(count: usize) -> Vec<Vec<&'static Scenario>> {
        let all: Vec<&Scenario> = ALL.iter().collect();
        (0..count).map(|index| Shard { index, count }.select(&all)).collect()
    }

    #[test]
    fn only_shared_scenarios_overlap_and_at_most_jobs_of_them() {
        for (next, running, jobs, expected) in [
            ("story", "", 1, true),
            ("story", "secure", 1, false),
            ("story", "secure network", 3, true),
            ("story", "secure network chart", 3, false),
            ("story", "roll", 3, false),
            ("roll", "", 3, true),
            ("roll", "story", 3, false),
            ("roll", "replace", 3, false),
            ("rest", "story", 3, false),
        ] {
            let found = may_start(named(next)[0], &named(running), NonZeroUsize::new(jobs).unwrap());
            assert_eq!(found, expected, "{next} beside {running:?} with {jobs} jobs");
        }
    }

    #[test]
    fn long_shared_scenarios_start_first_and_the_others_keep_their_order() {
        let gate = order(named("story replace backup roll secure network rest"));
        assert_eq!(names(&gate), ["network", "secure", "story", "replace", "backup", "roll", "rest"]);
    }

    #[test]
    fn each_scenario_is_in_one_shard_and_the_audit_in_all() {
        for count in [1, 2, 4, 7, 100] {
            let run = names(&shards(count).concat());
            for scenario in ALL {
                let times = run.iter().filter(|name| **name == scenario.name).count();
                assert_eq!(times, if scenario.name == "rest" { count } else { 1 }, "{}", scenario.name);
            }
        }
    }

    #[test]
    fn shards_take_about_equally_long() {
        let loads: Vec<u64> = shards(4).iter().map(|shard| shard.iter().copied().map(cost).sum()).collect();
        let spread = loads.iter().max().unwrap() - loads.iter().min().unwrap();
        assert!(spread <= 60, "{loads:?}");
    }

    #[test]
    fn a_shard_is_numbered_from_one_to_the_count() {
        assert_eq!(Shard::parse("1/4").unwrap(), Shard { index: 0, count: 4 });
        assert_eq!(Shard::parse("4/4").unwrap(), Shard { index: 3, count: 4 });
        for text in ["0/4", "5/4", "1/0", "1", "a/4", "1/4/2", ""] {
            assert!(Shard::parse(text).is_err(), "{text:?}");
        }
    }
}
