//! Decides in which order the scenarios run, and which of them overlap.
//!
//! Shared scenarios run first, the longest first. The others follow one at a time, in the order of the table.

use std::cmp::Reverse;
use std::num::NonZeroUsize;

use crate::scenarios::Scenario;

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
}
