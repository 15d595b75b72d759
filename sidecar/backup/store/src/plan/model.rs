//! Random lives of a store. The writers use the real records and retention, and the model knows what each file holds and which cluster is production.
//!
//! `HISTORIES=n` runs more seeds, and `OUTRIGGER_SEED=n` sets the first. docs/internals/testing.md lists the premises.

mod checks;

use std::collections::BTreeMap;

use outrigger_proto::ancestry::{Ancestry, cluster_id};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::tests::{Files, folder};
use crate::archive::{Point, Sighting};
use crate::name::Mark;
use crate::record::Position;
use crate::retention::{Keep, Retention};
use crate::succession::Writer;

const STEPS: usize = 40;
const DAY_MILLIS: i64 = 86_400_000;
const KEEP: Keep = Keep { last: 2, days: 0, since: None };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Backup { is_complete: bool },
    Base,
    Segment { after: u64 },
}

/// What a file really holds.
#[derive(Clone, Copy, Debug)]
struct Content {
    cluster: usize,
    chain: u64,
    index: u64,
    kind: Kind,
}

#[derive(Clone, Copy)]
struct Archiver {
    chain: u64,
    cursor: u64,
    in_sync: i64,
    skew: i64,
    is_paused: bool,
}

#[derive(Default)]
struct Cluster {
    writer: Writer,
    first_revision: i64,
    /// The true time of each entry, from index 0 on.
    commits: Vec<i64>,
    /// The chain and index of the entries that an archiver saw at once.
    seen_live: Vec<(u64, u64)>,
    archivers: Vec<Archiver>,
    /// The true time of its first record in the present store.
    stored_since: Option<i64>,
    is_drill: bool,
    /// Nobody has said whether production replaces it, so its files excuse a refusal.
    is_unresolved: bool,
    /// It was replaced while another cluster was unresolved, so nobody ever said which of them ran at its times.
    was_contested: bool,
    /// Nothing gives another cluster the right to delete its files.
    is_protected: bool,
}

impl Cluster {
    fn index(&self) -> u64 {
        self.commits.len() as u64 - 1
    }

    fn point(&self, chain: u64, millis: i64) -> Point {
        Point { chain, index: self.index(), revision: self.first_revision + self.index() as i64, millis }
    }
}

struct World {
    random: StdRng,
    now: i64,
    has_wrong_clocks: bool,
    files: Files,
    contents: BTreeMap<String, Content>,
    /// A cluster's ID is its place here.
    clusters: Vec<Cluster>,
    production: usize,
    drill: Option<usize>,
    /// The seed and the steps, for a failure's message.
    trace: String,
    met: BTreeMap<&'static str, u64>,
}

impl World {
    fn skew(&mut self) -> i64 {
        let hours = [0, 0, -50, -2, 1, 50][self.random.random_range(0..6)];
        i64::from(self.has_wrong_clocks) * hours * 3_600_000
    }

    fn found(&mut self, source: Option<(usize, u64)>, site: Option<String>) -> usize {
        let id = self.clusters.len();
        let mut ancestry = Ancestry { cluster: cluster_id(id as u64), ..Ancestry::default() };
        if let Some((parent, index)) = source {
            ancestry.revision = self.clusters[parent].first_revision + index as i64;
            let parent = self.clusters[parent].writer.ancestry.clone().unwrap();
            (ancestry.from, ancestry.index) = ([vec![parent.cluster], parent.from].concat(), index);
        }
        let (cluster, kubernetes_id) = (ancestry.cluster.clone(), Some("production".to_owned()));
        let writer = Writer { cluster, ancestry: Some(ancestry), site, kubernetes_id, ..Writer::default() };
        let first_revision = source.map_or(1, |_| self.now * 1000);
        self.clusters.push(Cluster {
            writer,
            first_revision,
            commits: vec![self.now; 2],
            ..Cluster::default()
        });
        id
    }

    /// Stores the record, and returns whether the cluster's files are confirmed.
    fn record(&mut self, id: usize, writer: &Writer, skew: i64) -> bool {
        let writer = Writer { confirmed_index: Some(self.clusters[id].index()), ..writer.clone() };
        self.clusters[id].stored_since.get_or_insert(self.now);
        writer.original(&self.files.record(&writer, self.now + skew)).is_none()
    }

    fn stored(&mut self, key: String, cluster: usize, point: Point, kind: Kind) {
        let key = self.files.add(key, self.now / 1000);
        self.contents.insert(key, Content { cluster, chain: point.chain, index: point.index, kind });
    }

    fn last_segment(&self, id: usize) -> Option<(u64, u64)> {
        self.contents_of(id)
            .filter(|it| matches!(it.kind, Kind::Segment { .. }))
            .map(|it| (it.chain, it.index))
            .max()
    }

    fn contents_of(&self, id: usize) -> impl Iterator<Item = &Content> {
        self.contents.values().filter(move |content| content.cluster == id)
    }

    fn start_archiver(&mut self, id: usize, has_gap: bool) {
        let (skew, last) = (self.skew(), self.last_segment(id));
        self.record(id, &self.clusters[id].writer.clone(), skew);
        let (chain, cursor) = last.filter(|_| !has_gap).unwrap_or_else(|| {
            let chain = ((self.now + skew) as u64).max(last.map_or(0, |(chain, _)| chain + 1));
            let start = self.clusters[id].point(chain, self.now + skew);
            let key = self.files.segment_at(id as u64, start.index, start, Vec::new());
            self.stored(key, id, start, Kind::Segment { after: start.index });
            (chain, start.index)
        });
        let cluster = &mut self.clusters[id];
        cluster.archivers.retain(|other| other.chain == chain);
        let in_sync = cluster.commits[cursor as usize];
        cluster.archivers.push(Archiver { chain, cursor, in_sync, skew, is_paused: false });
        self.write(id, 0);
    }

    /// Commits entries, and lets the archivers upload those and any that they have missed.
    fn write(&mut self, id: usize, count: u64) {
        let (before, began) = (self.clusters[id].index(), self.now);
        for _ in 0..count {
            self.now += 1000;
            self.clusters[id].commits.push(self.now);
        }
        for at in 0..self.clusters[id].archivers.len() {
            let cluster = &mut self.clusters[id];
            let Archiver { chain, cursor, in_sync, skew, is_paused } = cluster.archivers[at];
            if is_paused || cursor == cluster.index() {
                continue;
            }
            let seen = |after, last, in_sync, seen| Sighting {
                after,
                last,
                seen_millis: seen + skew,
                in_sync_millis: in_sync + skew,
                is_behind: false,
            };
            let mut sightings =
                Vec::from_iter((cursor < before).then(|| seen(cursor, before, in_sync, began)));
            for index in before + 1..=cluster.index() {
                let time = cluster.commits[index as usize];
                sightings.push(seen(index - 1, index, time - 100, time));
                cluster.seen_live.push((chain, index));
            }
            let end = cluster.point(chain, self.now + skew);
            cluster.archivers[at] = Archiver { chain, cursor: end.index, in_sync: self.now, skew, is_paused };
            let key = self.files.segment_at(id as u64, cursor, end, sightings);
            self.stored(key, id, end, Kind::Segment { after: cursor });
        }
    }

    /// A backup Job, of whose four uploads the store accepts this many.
    fn save(&mut self, id: usize, takes_over: bool, uploads: u8) {
        self.now += 1000;
        let (skew, writer) = (self.skew(), Writer { takes_over, ..self.clusters[id].writer.clone() });
        let is_confirmed = self.record(id, &writer, skew);
        let (point, mut written) = (self.clusters[id].point(0, self.now + skew), None);
        if uploads >= 2 {
            let mark = writer.site.as_deref().map(|site| Mark { site, is_confirmed });
            let key = self.files.backup(id as u64, point.millis / 1000, None, mark);
            self.stored(key.clone(), id, point, Kind::Backup { is_complete: uploads >= 3 });
            written = (uploads >= 3).then_some(key);
        }
        if let Some(key) = &written {
            self.files.add(Position { index: point.index, revision: point.revision }.key(key), 0);
        }
        if let Some((chain, _)) = self.last_segment(id).filter(|_| uploads >= 4) {
            let key = self.files.base_at(id as u64, Point { chain, ..point });
            self.stored(key, id, Point { chain, ..point }, Kind::Base);
        }
        let catalog = self.files.catalog();
        let replaced = if written.is_some() { writer.prunable(&catalog) } else { Vec::new() };
        let own = catalog.history(&writer.cluster).unwrap();
        let retention =
            Retention { own, replaced: &replaced, written: written.as_deref(), now: point.millis / 1000 };
        let (expired, backups) = (retention.archive(1), retention.backups(KEEP));
        let backups = backups.iter().map(|backup| backup.file.key.clone()).collect();
        self.check_deletion(id, &[expired.bases, expired.segments, backups].concat());
    }

    fn delete_folder(&mut self, id: usize) {
        self.files.modified.retain(|key, _| !key.starts_with(&folder(id as u64)));
        self.contents.retain(|_, content| content.cluster != id);
        (self.clusters[id].stored_since, self.clusters[id].archivers) = (None, Vec::new());
    }

    fn any_point(&mut self) -> Option<(usize, u64)> {
        let points =
            (0..self.clusters.len()).flat_map(|id| self.restorable(id).into_iter().map(move |at| (id, at)));
        Vec::from_iter(points).into_iter().choose(&mut self.random)
    }

    /// Replaces production by a restore of any point, in one of four ways.
    fn replace(&mut self, how: &str) {
        let source = self.any_point().filter(|_| how != "recreate");
        let old = self.clusters[self.production].writer.clone();
        self.clusters[self.production].was_contested = self.clusters.iter().any(|it| it.is_unresolved);
        let is_new_line = how == "move" || source.is_none();
        let is_mixed = source.is_some_and(|(id, _)| self.clusters[id].is_unresolved);
        let is_in_place = how == "roll back" && source.is_some();
        for cluster in &mut self.clusters {
            cluster.is_unresolved |= is_new_line || is_mixed;
            cluster.is_protected = is_new_line || (cluster.is_protected && !is_mixed);
        }
        self.production =
            self.found(source, if how == "move" { Some(self.now.to_string()) } else { old.site });
        if is_in_place {
            let ancestry = self.clusters[self.production].writer.ancestry.as_mut().unwrap();
            ancestry.retired = [vec![old.cluster], old.ancestry.unwrap().retired].concat();
        }
        if self.random.random_bool(0.6) {
            self.start_archiver(self.production, false);
        }
    }

    fn start_drill(&mut self) {
        let Some(source) = self.any_point() else { return };
        let production = self.clusters[self.production].writer.clone();
        let site = if self.random.random_bool(0.5) { production.site } else { Some(self.now.to_string()) };
        let id = self.found(Some(source), site);
        let drill = &mut self.clusters[id];
        (drill.is_drill, drill.is_unresolved, drill.is_protected) = (true, true, true);
        drill.writer.kubernetes_id = self.random.random_bool(0.7).then(|| self.now.to_string());
        // A recovery of PVCs that were copied from production retires production's ID.
        let retired = self.random.random_bool(0.3).then_some(production.cluster);
        drill.writer.ancestry.as_mut().unwrap().retired.extend(retired);
        self.start_archiver(id, false);
        self.drill = Some(id);
    }

    fn step(&mut self) {
        self.now += if self.random.random_bool(0.15) { DAY_MILLIS / 2 } else { 30_000 };
        let id = self.drill.filter(|_| self.random.random_bool(0.3)).unwrap_or(self.production);
        let (step, small) = (self.random.random_range(0..40), self.random.random_range(1..4));
        self.trace += &format!(" {step}@{id}");
        match step {
            0..=10 => self.write(id, small.into()),
            11..=18 => self.save(id, false, 4),
            19..=21 => self.save(id, false, small),
            22..=25 => self.start_archiver(id, step == 25),
            26 => drop(self.clusters[id].archivers.pop()),
            27 | 28 => self.clusters[id].archivers.iter_mut().take(1).for_each(|it| it.is_paused ^= true),
            29 | 30 => self.replace("roll back"),
            31 | 32 => self.replace("reinstall"),
            33 => self.replace(if small == 1 { "recreate" } else { "move" }),
            34 => self.start_drill(),
            35 | 36 => {
                for cluster in &mut self.clusters {
                    (cluster.is_unresolved, cluster.is_protected) = (cluster.is_drill, false);
                }
                self.save(self.production, true, 3);
            }
            37 => self.drill.take().into_iter().for_each(|drill| self.delete_folder(drill)),
            38 => self
                .files
                .modified
                .values_mut()
                .for_each(|it| *it = self.now / 1000 - self.random.random_range(0..20)),
            _ if small == 1 => (0..self.clusters.len()).for_each(|id| self.delete_folder(id)),
            _ => {
                let segments = self.contents.iter().filter(|(_, it)| matches!(it.kind, Kind::Segment { .. }));
                let Some((key, lost)) = segments.choose(&mut self.random).map(|(key, it)| (key.clone(), *it))
                else {
                    return;
                };
                self.contents.remove(&key);
                self.files.modified.remove(&key);
                self.clusters[lost.cluster].seen_live.clear();
            }
        }
    }
}

#[test]
fn a_restore_equals_the_model_or_is_refused_for_a_reason() {
    let setting = |name, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let (first, count, mut met) = (setting("OUTRIGGER_SEED", 1), setting("HISTORIES", 40), BTreeMap::new());
    for seed in first..first + count {
        let mut world = World {
            random: StdRng::seed_from_u64(seed),
            now: 20_000 * DAY_MILLIS,
            has_wrong_clocks: seed % 2 == 0,
            files: Files::default(),
            contents: BTreeMap::new(),
            clusters: Vec::new(),
            production: 0,
            drill: None,
            trace: format!("OUTRIGGER_SEED={seed}:"),
            met,
        };
        world.found(None, Some("first".to_owned()));
        world.start_archiver(0, false);
        for _ in 0..STEPS {
            world.step();
            world.check();
        }
        met = world.met;
    }
    assert!(count < 40 || met.len() == checks::OUTCOMES, "the seeds have met only {met:?}");
}
