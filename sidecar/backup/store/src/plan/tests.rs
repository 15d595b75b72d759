//! A store in memory, and the plans for stores that the model does not produce: those of older releases, and damaged ones.

mod edges;
mod replacements;

use std::collections::BTreeMap;

use outrigger_proto::ancestry::{Ancestry, cluster_id};

use super::*;
use crate::Stored;
use crate::archive::{Base, Segment, Sighting, Sightings};
use crate::catalog::Listing;
use crate::name::{self, Checksum, Mark};
use crate::record::Position;
use crate::succession::{Previous, Writer};

const HOME: &str = "shop/db";
/// The site of [`writer`].
const HERE: Mark<'static> = Mark { site: "a", is_confirmed: true };

/// Entry N has revision 10 N, and was seen at second N.
pub(crate) fn point(chain: u64, index: u64) -> Point {
    Point { chain, index, revision: index as i64 * 10, millis: index as i64 * 1000 }
}

pub(crate) fn folder(cluster: u64) -> String {
    format!("{HOME}/{}", cluster_id(cluster))
}

#[derive(Default)]
pub(crate) struct Files {
    /// The modification time of each key.
    pub(crate) modified: BTreeMap<String, i64>,
    pub(crate) sightings: Sightings,
    records: BTreeMap<String, Vec<u8>>,
}

impl Files {
    pub(crate) fn add(&mut self, key: String, modified: i64) -> String {
        self.modified.insert(key.clone(), modified);
        key
    }

    pub(crate) fn backup(
        &mut self,
        cluster: u64,
        taken: i64,
        index: Option<u64>,
        mark: Option<Mark<'_>>,
    ) -> String {
        let name = name::file(taken, "x", &mark.map_or("y".to_owned(), |mark| mark.after("y"))).unwrap();
        let key = self.add(format!("{}/scheduled/{name}", folder(cluster)), taken);
        if let Some(index) = index {
            self.add(Position { index, revision: point(0, index).revision }.key(&key), taken);
        }
        key
    }

    pub(crate) fn base_at(&mut self, cluster: u64, point: Point) -> String {
        self.add(Base::key(&folder(cluster), point, Checksum::default(), None, None), point.millis / 1000)
    }

    pub(crate) fn base(&mut self, cluster: u64, chain: u64, index: u64) {
        let key = Base::key(&folder(cluster), point(chain, index), Checksum::default(), None, Some(HERE));
        self.add(key, index as i64);
    }

    pub(crate) fn segment_at(
        &mut self,
        cluster: u64,
        after: u64,
        end: Point,
        sightings: Vec<Sighting>,
    ) -> String {
        let segment = Segment { end, after, term: self.sightings.len() as u64, ..Segment::default() };
        self.sightings.insert(segment, sightings);
        self.add(segment.key(&folder(cluster)), end.millis / 1000)
    }

    pub(crate) fn segment(&mut self, cluster: u64, chain: u64, after: u64, last: u64) {
        self.segment_at(cluster, after, point(chain, last), Vec::new());
    }

    /// Stores the writer's record, if it has one. Returns the catalog with it.
    pub(crate) fn record(&mut self, writer: &Writer, millis: i64) -> Catalog {
        let mut catalog = self.catalog();
        if let Some(record) = writer.record(&catalog, millis) {
            let (key, content) = record.file(&format!("{HOME}/{}", writer.cluster));
            self.records.insert(key.clone(), content);
            self.add(key, millis / 1000);
            catalog.add_record(&writer.cluster, record);
        }
        catalog
    }

    pub(crate) fn catalog(&self) -> Catalog {
        self.catalog_of(HOME)
    }

    fn catalog_of(&self, folder: &str) -> Catalog {
        let mut listing = Listing::default();
        for (key, modified) in self.modified.iter().filter(|(key, _)| key.starts_with(folder)) {
            listing.add(Stored { key: key.clone(), bytes: 1, modified: *modified });
        }
        for key in std::mem::take(&mut listing.record_keys) {
            listing.add_record(&key, Ok(self.records[&key].clone()));
        }
        listing.finish(folder)
    }

    fn archive(&mut self, cluster: u64, first: u64, last: u64) {
        self.base(cluster, 1, first);
        self.segment(cluster, 1, first, last);
    }

    fn chosen(&self, target: Option<Target>, clusters: &[u64]) -> Option<u64> {
        let clusters = Vec::from_iter(clusters.iter().copied().map(cluster_id));
        plan(&self.catalog(), target, &clusters).ok().map(|plan| number(plan.history))
    }
}

pub(crate) fn number(history: &History) -> u64 {
    u64::from_str_radix(history.id(), 16).unwrap()
}

/// A RaftCluster in the Kubernetes cluster `a` that has the first five entries of its parent.
fn writer(cluster: u64, from: &[u64]) -> Writer {
    let (cluster, from) = (cluster_id(cluster), from.iter().copied().map(cluster_id).collect());
    let ancestry = Some(Ancestry { cluster: cluster.clone(), from, index: 5, ..Ancestry::default() });
    at(Some("a"), Some("a"), Writer { cluster, ancestry, ..Writer::default() })
}

fn at(site: Option<&str>, kubernetes_id: Option<&str>, writer: Writer) -> Writer {
    Writer { site: site.map(str::to_owned), kubernetes_id: kubernetes_id.map(str::to_owned), ..writer }
}

/// The last known entry, and the cluster and the reach of each source.
fn end(catalog: &Catalog) -> (Option<u64>, Vec<(u64, u64)>) {
    let Step::End(end) = plan(catalog, None, &[]).unwrap().step else { panic!("no end") };
    (end.index, end.sources.iter().map(|source| (number(source.history), source.index)).collect())
}

#[test]
fn without_records_the_newest_cluster_is_chosen_only_if_all_evidence_agrees() {
    // The cluster of each backup in turn; a negative one is unconfirmed.
    for (backups, expected) in [
        (vec![1, 2], Some(2)),
        (vec![1, 2, 1], None),
        (vec![1, -2], None),
        (vec![1, -2, -3], None),
        (vec![1, -2, 1], Some(1)),
        (vec![1, -2, 3], Some(3)),
        (vec![1, -2, 2_i64], Some(2)),
    ] {
        let mut files = Files::default();
        for (taken, cluster) in (1..).zip(&backups) {
            files.backup(
                cluster.unsigned_abs(),
                taken,
                None,
                Some(Mark { site: "a", is_confirmed: *cluster > 0 }),
            );
        }
        assert_eq!(files.chosen(None, &[]), expected, "{backups:?}");
    }
    for (revision, expected) in [(1, None), (91, Some(2))] {
        let mut files = Files::default();
        files.archive(1, 2, 9);
        let base = Point { revision, ..point(1, 20) };
        files.add(Base::key(&folder(2), base, Checksum::default(), None, Some(HERE)), 20);
        assert_eq!(files.chosen(None, &[]), expected, "a successor at revision {revision}");
    }
}

#[test]
fn without_records_a_backup_is_read_and_must_fit_the_archives_times() {
    let mut files = Files::default();
    files.base(1, 10_000, 10);
    files.segment(1, 10_000, 10, 20);
    for (taken, index, expected) in
        [(15, 15, Some(20)), (30, 30, Some(30)), (30, 15, Some(20)), (5, 30, None), (9000, 15, None)]
    {
        let key = files.backup(1, taken, None, None);
        let mut catalog = files.catalog();
        assert!(matches!(plan(&catalog, None, &[]).unwrap().step, Step::Inspect(_)));
        catalog.set_position(&key, Position { index, revision: 1 });
        assert_eq!(plan(&catalog, None, &[]).ok().and_then(|_| end(&catalog).0), expected, "{taken} {index}");
        files.modified.remove(&key);
    }
}

#[test]
fn a_rollback_of_the_volumes_discards_the_files_that_are_ahead() {
    for has_records in [false, true] {
        let mut files = Files::default();
        files.archive(1, 2, 50);
        files.backup(1, 40, has_records.then_some(40), None);
        if has_records {
            files.record(&Writer { confirmed_index: Some(10), ..writer(1, &[]) }, 0);
        }
        files.base_at(1, Point { millis: 60_000, ..point(60_000, 10) });
        assert_eq!(end(&files.catalog()), (Some(10), vec![(1, 10)]));
    }
}

#[test]
fn a_partial_restore_of_a_history_without_a_base_ends_where_it_began() {
    let mut files = Files::default();
    files.archive(1, 2, 9);
    files.backup(1, 8, Some(8), None);
    files.record(&writer(2, &[1]), 0);
    assert_eq!(end(&files.catalog()), (None, vec![(1, 5)]));
    files.segment(2, 1, 1, 3);
    assert_eq!(end(&files.catalog()), (Some(3), vec![(1, 5)]));
}

#[test]
fn a_point_selects_the_cluster_that_ran_then() {
    let mut files = Files::default();
    assert_eq!(plan(&files.catalog(), Some(Target::Time(1)), &[]).unwrap_err(), Refusal::NoBase);
    files.archive(1, 2, 9);
    files.record(&writer(2, &[1]), 20_000);
    files.archive(2, 20, 30);
    let chosen = |files: &Files, clusters: &[u64]| {
        [1, 5, 15, 22, 25, 40]
            .map(|seconds| files.chosen(Some(Target::Time(seconds * 1000)), clusters).unwrap_or(0))
    };
    assert_eq!(chosen(&files, &[]), [0, 1, 1, 2, 2, 2]);
    files.record(&Writer { site: Some("b".to_owned()), ..writer(3, &[2, 1]) }, 24_000);
    files.archive(3, 24, 50);
    assert_eq!(chosen(&files, &[]), [0, 1, 1, 2, 0, 0]);
    assert_eq!(chosen(&files, &[2]), [0, 1, 1, 2, 2, 2]);
    assert_eq!(chosen(&files, &[3]), [0, 1, 1, 2, 3, 3]);
}

#[test]
fn several_names_and_a_damaged_record_are_ambiguous() {
    let mut files = Files::default();
    let key = files.backup(1, 1, Some(1), Some(HERE));
    files.record(&writer(2, &[1]), 0);
    assert_eq!(current(&files.catalog_of("shop")).map(number), Ok(2));
    files.add(key.replace(HOME, "shop/db/old"), 9);
    assert!(current(&files.catalog_of("shop")).unwrap_err().to_string().contains("shop/db, shop/db/old"));
    assert_eq!(files.chosen(None, &[]), Some(2));
    files.records.values_mut().for_each(Vec::clear);
    assert!(current(&files.catalog()).unwrap_err().to_string().contains("it is damaged"));
    assert_eq!(current(&files.catalog_of(&folder(2))).map(number), Ok(2));
}

#[test]
fn a_source_that_was_restored_before_is_superseded_until_that_history_is_discarded() {
    let mut files = Files::default();
    files.record(&writer(2, &[1]), 0);
    let catalog = files.record(&writer(3, &[2, 1]), 0);
    let newer = |id, discarded| {
        superseding(&catalog, Origin { id: &cluster_id(id), taken: None }, &[cluster_id(discarded)])
            .map(number)
    };
    assert_eq!([newer(1, 0), newer(2, 0), newer(1, 2)], [Some(3); 3]);
    assert_eq!([newer(3, 0), newer(9, 0), newer(1, 3)], [None; 3]);
}

#[test]
fn retention_does_not_act_on_an_inferred_replacement() {
    let mut files = Files::default();
    for cluster in [1, 2] {
        files.backup(cluster, cluster as i64, None, Some(Mark { site: "a", is_confirmed: true }));
    }
    let restored = writer(3, &[2]);
    assert_eq!(Vec::from_iter(restored.prunable(&files.record(&restored, 0)).into_iter().map(number)), [2]);
    files.modified.retain(|key, _| !key.starts_with(&folder(2)));
    assert_eq!(files.chosen(None, &[]), Some(3));
}

#[test]
fn a_revision_that_the_current_cluster_may_have_had_is_never_taken_from_another() {
    let mut files = Files::default();
    let entry = |index: u64| Point { revision: index as i64, ..point(1, index) };
    for (cluster, first, last) in [(1, 2, 21), (2, 11, 15)] {
        files.record(&Writer { takes_over: true, ..writer(cluster, &[]) }, 0);
        files.base_at(cluster, entry(first));
        files.segment_at(cluster, first, entry(last), Vec::new());
    }
    let chosen =
        |clusters| [5, 12, 18].map(|revision| files.chosen(Some(Target::Revision(revision)), clusters));
    assert_eq!(chosen(&[]), [None, Some(2), Some(2)]);
    assert_eq!(chosen(&[1]), [Some(1); 3]);
    assert_eq!(chosen(&[7]), [None; 3]);

    let mut moved = Writer { site: Some("b".to_owned()), ..writer(3, &[1]) };
    moved.ancestry.as_mut().unwrap().revision = 20;
    files.record(&moved, 0);
    assert_eq!(
        files.chosen(Some(Target::Revision(12)), &[]),
        None,
        "another current cluster has inherited it"
    );
}

#[test]
fn a_revision_of_a_cluster_without_an_archive_selects_no_other_cluster() {
    for (from, revision) in [(&[][..], 30), (&[1], 200)] {
        let mut files = Files::default();
        files.record(&writer(1, &[]), 0);
        files.archive(1, 2, 9);
        files.record(&writer(2, from), 20_000);
        files.backup(2, 20, Some(20), None);
        assert_eq!(files.chosen(Some(Target::Revision(revision)), &[]), None, "{from:?}");
    }
}

#[test]
fn a_deleted_newest_backup_is_missed_unless_a_rollback_of_the_volumes_discarded_it() {
    for is_discarded in [false, true] {
        let mut files = Files::default();
        let [oldest, _, same, newest] =
            [(1, 3), (2, 5), (3, 5), (4, 9)].map(|(taken, index)| files.backup(1, taken, Some(index), None));
        files.record(&Writer { confirmed_index: is_discarded.then_some(6), ..writer(1, &[]) }, 0);
        files.modified.retain(|key, _| ![&oldest, &same, &newest].contains(&key));
        assert_eq!(end(&files.catalog()), (Some(if is_discarded { 5 } else { 9 }), vec![(1, 5)]));
        let problem = predict(&files.catalog(), &cluster_id(1));
        assert_eq!(
            problem.map(|it| it.contains("at revision 90, is missing")),
            (!is_discarded).then_some(true)
        );
    }
}

#[test]
fn the_archivers_last_upload_does_not_revive_a_replaced_cluster() {
    let mut files = Files::default();
    files.archive(1, 2, 9);
    files.record(&writer(2, &[1]), 20_000);
    files.segment(1, 1, 9, 10);
    assert_eq!(files.chosen(None, &[]), None);
    let archiver =
        Writer { previous: Some(Previous { cluster: cluster_id(1), index: 10 }), ..writer(2, &[1]) };
    assert_eq!(archiver.record(&files.record(&archiver, 20_000), 0), None);
    assert_eq!(files.chosen(None, &[]), Some(2));
    files.segment(1, 1, 10, 11);
    files.record(&archiver, 20_000);
    assert_eq!(files.chosen(None, &[]), None, "another archiver has seen it alive");
}
