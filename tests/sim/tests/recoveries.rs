//! Recoveries under the same name never let two clusters serve, and never start an empty one.
//!
//! `RECOVERY_SEEDS=FIRST..LAST` runs other seeds. A single seed prints its log if it fails.

use outrigger_sim::world::World;

const SEEDS: (u64, u64) = (1, 16);

#[test]
fn recoveries_violate_nothing() {
    let chosen = std::env::var("RECOVERY_SEEDS").ok().map(|seeds| {
        let (first, last) = seeds.split_once("..").expect("RECOVERY_SEEDS is FIRST..LAST");
        (first.parse().unwrap(), last.parse().unwrap())
    });
    let (first, last) = chosen.unwrap_or(SEEDS);
    let outcomes: Vec<_> =
        (first..=last).map(|seed| (seed, World::run_recovery(seed, first == last))).collect();
    let failures: Vec<String> = outcomes
        .iter()
        .filter_map(|(seed, outcome)| {
            let log = outcome.log.as_deref().unwrap_or_default();
            Some(format!("{log}RECOVERY_SEEDS={seed}..{seed}: {:?}", outcome.violation.as_ref()?))
        })
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    for case in ["recovered from a member", "rolled back", "old cluster kept", "pod force-deleted"] {
        let is_met = outcomes.iter().any(|(_, outcome)| outcome.coverage.of(case) > 0);
        assert!(is_met || chosen.is_some(), "no seed met: {case}");
    }
}
