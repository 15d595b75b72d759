//! A few fixed seeds keep every invariant.

use outrigger_sim::generate::{Shape, schedule};
use outrigger_sim::runs::run;

/// Seed 3 has an arbiter.
#[test]
fn the_first_seeds_violate_nothing() {
    for seed in 1..=3 {
        let outcome = run(&schedule(seed, Shape { seconds: 150, replicas: None }), false);
        assert_eq!(outcome.violation, None, "seed {seed}");
        assert!(outcome.operations > 0, "seed {seed} did nothing");
    }
}

#[test]
fn a_seed_with_learners_violates_nothing() {
    let schedule = schedule(4, Shape { seconds: 100, replicas: None });
    assert_eq!((schedule.replicas, schedule.learners), (3, 2));
    let outcome = run(&schedule, false);
    assert_eq!(outcome.violation, None);
    for step in ["learner joined", "all learners lost", "leader left with only learners"] {
        assert!(outcome.coverage.of(step) > 0, "{step}");
    }
}

#[test]
fn a_seed_with_a_database_violates_nothing() {
    let outcome = run(&schedule(5, Shape { seconds: 150, replicas: None }), false);
    assert_eq!(outcome.violation, None);
    assert!(outcome.coverage.of("database promoted") > 0);
}
