//! The boundaries of the plan's rules, and the reasons that it gives.

use super::*;

/// The number of the chain that a restore of the target replays.
fn chain(files: &Files, target: Target) -> Result<u64, Refusal> {
    let catalog = files.catalog();
    let Step::Replay(Replay { chain, .. }) = plan(&catalog, Some(target), &[])?.step else {
        panic!("no replay")
    };
    Ok(chain.end().chain)
}

#[test]
fn the_reason_and_the_prediction_name_the_cause() {
    let mut files = Files::default();
    let predicts = |files: &Files, text: &str| {
        let problem = predict(&files.catalog(), &cluster_id(1)).unwrap();
        assert!(problem.contains(text), "{problem}");
    };
    predicts(&files, "it has no backup");
    files.segment(1, 1, 2, 4);
    predicts(&files, "the archive in shop/db");
    files.base(1, 1, 2);
    files.segment(1, 1, 5, 6);
    files.add(Position { index: 6, revision: 60 }.key(&format!("{}/requested/gone.db", folder(1))), 0);
    predicts(&files, "the one after log entry 4");
    files.segment(1, 2, 8, 9);
    predicts(&files, "after a gap");
    files.record(&writer(2, &[1]), 0);
    predicts(&files, "it selects shop/db/0000000000000002");
    assert!(plan(&files.catalog(), None, &[]).unwrap().reason.contains("it has replaced 0000000000000001"));
    let mut circular = writer(1, &[]);
    circular.ancestry.as_mut().unwrap().retired.push(cluster_id(2));
    files.record(&circular, 0);
    predicts(&files, "have replaced each other");
}

#[test]
fn only_a_history_without_an_ancestry_supersedes_an_older_source_by_its_time() {
    let mut files = Files::default();
    files.backup(1, 50, Some(5), None);
    let supersedes = |catalog: Catalog| {
        [49, 50, 51]
            .map(|taken| superseding(&catalog, Origin { id: "file", taken: Some(taken) }, &[]).is_some())
    };
    assert_eq!(supersedes(files.catalog()), [true, false, false]);
    assert_eq!(supersedes(files.record(&writer(1, &[]), 0)), [false; 3]);
}

#[test]
fn equal_positions_and_small_differences_in_time_are_no_contradiction() {
    for (taken, index, is_refused) in [
        (5, 20, false),
        (9000, 20, false),
        (9, 30, false),
        (8, 30, true),
        (3620, 15, false),
        (3621, 15, true),
    ] {
        let mut files = Files::default();
        files.base(1, 10_000, 10);
        files.segment(1, 10_000, 10, 20);
        files.backup(1, taken, Some(index), None);
        assert_eq!(files.chosen(None, &[]).is_none(), is_refused, "{taken} {index}");
    }
}

#[test]
fn a_time_selects_a_successor_only_after_its_predecessors_last_commit() {
    let mut files = Files::default();
    files.archive(1, 2, 9);
    files.record(&writer(2, &[1]), 7_000);
    files.archive(2, 20, 30);
    let chosen = |clusters| {
        [6, 8, 9, 10].map(|seconds| files.chosen(Some(Target::Time(seconds * 1000)), clusters).unwrap_or(0))
    };
    assert_eq!(chosen(&[]), [1, 0, 0, 2]);
    assert_eq!(chosen(&[2]), [1, 2, 2, 2]);
    assert_eq!(chosen(&[1]), [1; 4]);
    assert_eq!(chosen(&[1, 2]), [1, 2, 2, 2]);
}

#[test]
fn an_unrelated_cluster_is_no_predecessor() {
    let mut files = Files::default();
    files.archive(1, 2, 9);
    files.record(&writer(2, &[]), 20_000);
    files.archive(2, 20, 30);
    assert_eq!(files.chosen(Some(Target::Time(5_000)), &[2]), None);
}

#[test]
fn two_chains_may_share_a_time_only_if_they_share_an_entry() {
    let target = Target::Time(5_000);
    for (start, base_millis, expected) in
        [(8, 4_000, Ok(2)), (9, 4_000, Ok(2)), (9, 6_000, Ok(1)), (10, 4_000, Err(Refusal::Clock(target)))]
    {
        let mut files = Files::default();
        files.segment(1, 1, 2, 2);
        files.archive(1, 2, 9);
        files.segment_at(1, start, Point { millis: 3_000, ..point(2, start) }, Vec::new());
        files.base_at(1, Point { millis: base_millis, ..point(2, start) });
        files.segment(1, 2, start, 12);
        assert_eq!(chain(&files, target), expected, "{start} {base_millis}");
    }
}

#[test]
fn before_the_first_base_only_a_time_is_left_to_the_replay() {
    let mut files = Files::default();
    files.segment(1, 1, 1, 1);
    files.segment(1, 2, 3, 9);
    files.base(1, 2, 5);
    let too_early = Refusal::TooEarly(Target::Revision(40), point(2, 5));
    let targets = [Target::Time(4_000), Target::Revision(40), Target::Revision(60)];
    assert_eq!(targets.map(|target| chain(&files, target)), [Ok(2), Err(too_early), Ok(2)]);
}
