use super::*;
use crate::Stored;
use crate::name::{self, Checksum, Mark};

/// Entry N has revision 10 N, and was seen at second N.
fn point(chain: u64, index: u64) -> Point {
    Point { chain, index, revision: index as i64 * 10, millis: index as i64 * 1000 }
}

fn marked(cluster: &str, chain: u64, index: u64, mark: Option<Mark<'_>>) -> Stored {
    Stored {
        key: Base::key(cluster, point(chain, index), Checksum::new(&[7; 32]), mark),
        bytes: 1,
        modified: index as i64,
    }
}

fn base(cluster: &str, chain: u64, index: u64) -> Stored {
    marked(cluster, chain, index, None)
}

fn segment(cluster: &str, chain: u64, after: u64, last: u64) -> Stored {
    Stored {
        key: Segment { end: point(chain, last), after, ..Segment::default() }.key(cluster),
        bytes: 1,
        modified: 0,
    }
}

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
    let file = marked("log/base/log/1", 3, 9, mark);
    assert_eq!(Base::parse(&file).unwrap().point, point(3, 9));
    assert_eq!((Mark::of(&file.key), Checksum::of(&file.key)), (mark, Some(Checksum::new(&[7; 32]))));
    assert_eq!((name::taken(&key), name::taken(&file.key)), (None, None));
}

#[test]
fn overlaps_join_a_window_and_a_missing_segment_splits_it() {
    let segments = [(0, 5), (3, 9), (4, 6), (12, 20)].map(|(after, last)| segment("a", 1, after, last));
    let catalog: Catalog = segments.into_iter().chain([2, 7, 15].map(|index| base("a", 1, index))).collect();
    let chain = &catalog.chains[0];
    assert_eq!(chain.windows(), [(point(1, 2), point(1, 9)), (point(1, 15), point(1, 20))]);
    let nearest = |revision| chain.bases_for(Target::Revision(revision))[0].point.index;
    assert_eq!([20, 70, 71, 150].map(nearest), [2, 2, 7, 15]);
}

#[test]
fn a_point_selects_the_cluster_that_ran_then() {
    let mut files =
        vec![base("old", 1, 2), segment("old", 1, 0, 9), base("new", 2, 20), segment("new", 2, 20, 30)];
    let chosen = |files: &[Stored], millis| {
        Catalog::from_iter(files.to_vec())
            .chain_for(Target::Time(millis), &[])
            .map(|chain| chain.cluster.clone())
    };
    assert_eq!(
        [5_000, 15_000, 25_000, 99_000].map(|millis| chosen(&files, millis).unwrap()),
        ["old", "old", "new", "new"]
    );
    assert_eq!(chosen(&files, 1_999), Err(Unreachable::TooEarly(Target::Time(1_999), point(1, 2))));
    assert_eq!(chosen(&[], 1), Err(Unreachable::NoBase));
    files.extend([
        marked("drill", 3, 24, Some(Mark { site: "x", is_confirmed: false })),
        segment("drill", 3, 24, 50),
    ]);
    for millis in [25_000, 40_000] {
        assert_eq!(
            Catalog::from_iter(files.clone())
                .chain_for(Target::Time(millis), &["new".to_owned()])
                .unwrap()
                .cluster,
            "new"
        );
        assert_eq!(chosen(&files, millis), Err(Unreachable::Ambiguous("new".to_owned(), "drill".to_owned())));
    }
}

#[test]
fn retention_keeps_the_base_that_the_window_starts_from() {
    let mut bases = [10, 20, 30].map(|index| Base::parse(&base("a", 1, index)).unwrap());
    let needed = |bases: &[Base], since| oldest_needed(bases, since).map(|point| point.index);
    assert_eq!([9, 10, 29, 1000].map(|since| needed(&bases, since)), [None, Some(10), Some(20), Some(30)]);
    (bases[2].point.millis, bases[2].file.modified) = (0, 0);
    assert_eq!(needed(&bases, 15), Some(10), "a base that was written under a wrong clock replaces nothing");
}
