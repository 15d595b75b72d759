use super::*;
use crate::Stored;
use crate::name::{self, Checksum, Mark};
use crate::plan::tests::{Files, point};

#[test]
fn names_round_trip_and_are_not_taken_for_backups() {
    let segment = Segment {
        end: point(3, 9),
        after: 4,
        term: 2,
        entry_checksum: 77,
        has_decisions: true,
        checksum: Checksum::new(&[1; 32]),
    };
    let key = segment.key("log/base/log/1");
    assert_eq!(Segment::parse(&key), Some(segment));
    assert_eq!(Segment::parse(&format!("{key}.copy")), None);
    assert!(point(3, 9).offset("log/base/log/1") < key && key < point(3, 10).offset("log/base/log/1"));
    let mark = Some(Mark { site: "a-b", is_confirmed: false });
    let base = Base::key("log/base/log/1", point(3, 9), Checksum::new(&[7; 32]), Some("ab"), mark);
    let file = Stored { key: base, bytes: 1, modified: 0 };
    assert_eq!(Base::parse(&file).unwrap().recipients(), Some("ab"));
    assert_eq!(Base::parse(&file).unwrap().point, point(3, 9));
    assert_eq!((Mark::of(&file.key), Checksum::of(&file.key)), (mark, Some(Checksum::new(&[7; 32]))));
    assert_eq!((name::taken(&key), name::taken(&file.key)), (None, None));
}

#[test]
fn overlaps_join_a_window_and_a_missing_segment_splits_it() {
    let mut files = Files::default();
    [(0, 5), (3, 9), (4, 6), (12, 20)].into_iter().for_each(|(after, last)| files.segment(1, 1, after, last));
    [2, 7, 15].into_iter().for_each(|index| files.base(1, 1, index));
    let chain = &files.catalog().histories[0].chains[0];
    let route = |target, unusable: &[Segment]| {
        Vec::from_iter(
            chain.route(2, target, &unusable.iter().copied().collect()).iter().map(|it| it.end.index),
        )
    };
    assert_eq!(route(Target::Index(20), &[]), [5, 9]);
    assert_eq!(route(Target::Revision(50), &[]), [5]);
    assert_eq!(route(Target::Index(20), &chain.segments[1..2]), [5, 6]);
    assert_eq!(chain.windows(), [(point(1, 2), point(1, 9)), (point(1, 15), point(1, 20))]);
    let nearest = |revision| chain.bases_for(Target::Revision(revision))[0].point.index;
    assert_eq!([20, 70, 71, 150].map(nearest), [2, 2, 7, 15]);
}

/// Entries that were seen together, with the times in seconds.
fn seen(after: u64, last: u64, in_sync: i64, seen: i64) -> Sighting {
    Sighting { after, last, seen_millis: seen * 1000, in_sync_millis: in_sync * 1000, is_behind: false }
}

/// The results for some times in a chain with a segment for each sighting, and with bases at an index and a time.
fn located(sightings: &[Sighting], bases: &[(u64, i64)], times: &[i64]) -> String {
    let mut files = Files::default();
    for sighting in sightings {
        let end = Point { millis: sighting.seen_millis, ..point(1, sighting.last) };
        files.segment_at(1, sighting.after, end, vec![*sighting]);
    }
    for (index, seconds) in bases {
        files.base_at(1, Point { millis: seconds * 1000, ..point(1, *index) });
    }
    let chain = &files.catalog().histories[0].chains[0];
    let result = |seconds: &i64| match chain.locate(seconds * 1000, &files.sightings) {
        Located::At { index, doubt: None } => index.to_string(),
        Located::At { index, doubt: Some(_) } => format!("{index}?"),
        other @ (Located::Unread(_) | Located::TooEarly | Located::Contradictory) => format!("{other:?}"),
    };
    Vec::from_iter(times.iter().map(result)).join(" ")
}

#[test]
fn the_earliest_sighting_dates_an_entry() {
    let (paused, live) =
        (seen(1, 4, 100, 190), [seen(1, 2, 119, 120), seen(2, 3, 139, 140), seen(3, 4, 159, 160)]);
    let times = [99, 100, 110, 120, 150, 190, 191];
    assert_eq!(located(&[&[paused], &live[..]].concat(), &[(1, 100)], &times), "TooEarly 1 1 2 3 4 4?");
    assert_eq!(located(&[paused], &[(1, 100)], &times), "TooEarly 1 1? 1? 1? 4 4?");
}

#[test]
fn a_later_base_proves_an_idle_time_and_dates_an_outage() {
    assert_eq!(located(&[seen(1, 2, 119, 120)], &[(1, 100), (2, 500)], &[300, 500, 501]), "2 2 2?");
    assert_eq!(located(&[seen(1, 9, 100, 900)], &[(1, 100), (5, 500)], &[499, 500, 501, 502]), "1? 5 5? 5?");
}

#[test]
fn a_time_in_any_pause_is_refused_unless_an_empty_segment_shows_it_idle() {
    let times = [100, 101, 107];
    assert_eq!(located(&[seen(1, 2, 100, 108)], &[(1, 100)], &times), "1 1? 1?");
    assert_eq!(located(&[seen(1, 2, 100, 102)], &[(1, 100)], &times), "1 1? 2?");
    assert_eq!(
        located(&[seen(1, 1, 0, 100), seen(1, 1, 0, 107), seen(1, 2, 100, 120)], &[(1, 100)], &times),
        "1 1 1"
    );
}

#[test]
fn a_time_is_refused_as_soon_as_commits_of_more_than_the_last_tenth_of_a_second_may_be_missing() {
    let mut files = Files::default();
    files.base(1, 1, 1);
    let sighting = Sighting { seen_millis: 5_150, ..seen(1, 2, 5, 0) };
    files.segment_at(1, 1, Point { millis: 5_150, ..point(1, 2) }, vec![sighting]);
    let chain = &files.catalog().histories[0].chains[0];
    let pause = Some(Doubt::Paused(Unseen { from: 5_000, to: 5_150 }));
    for (millis, index, doubt) in
        [(5_100, 1, None), (5_101, 1, pause.clone()), (5_149, 1, pause), (5_150, 2, None)]
    {
        assert_eq!(chain.locate(millis, &files.sightings), Located::At { index, doubt }, "{millis}");
    }
}

#[test]
fn a_jobs_clock_does_not_override_the_archivers() {
    let log = [seen(1, 1, 0, 100), seen(1, 2, 119, 120), seen(2, 3, 139, 140)];
    assert_eq!(located(&log, &[(1, 10), (3, 50)], &[20, 60, 130]), "Contradictory Contradictory 2");
    assert_eq!(located(&log, &[(1, 1000), (3, 1040)], &[60, 130]), "TooEarly 2");
}

#[test]
fn a_time_that_a_clock_has_shown_twice_is_refused() {
    let log = [seen(1, 2, 119, 120), seen(2, 3, 299, 300), seen(3, 4, 199, 200), seen(4, 5, 399, 400)];
    assert_eq!(located(&log, &[(1, 100)], &[150, 195, 250, 350]), "2 Contradictory Contradictory 4");
}

#[test]
fn a_restart_while_catching_up_does_not_hide_the_outage() {
    let log = [Sighting { is_behind: true, ..seen(1, 5, 100, 900) }, seen(5, 9, 900, 905)];
    assert_eq!(located(&log, &[(1, 100)], &[902, 905]), "5? 9");
}

#[test]
fn a_time_in_the_first_segment_after_a_missing_one_has_that_segments_earlier_commits() {
    let mut files = Files::default();
    files.segment(1, 1, 1, 1);
    files.base(1, 1, 4);
    files.segment_at(1, 4, point(1, 7), vec![seen(4, 5, 5, 5), seen(5, 6, 6, 6), seen(6, 7, 7, 7)]);
    let located = files.catalog().histories[0].chains[0].locate(6_000, &files.sightings);
    assert_eq!(located, Located::At { index: 6, doubt: None });
}
