//! Compares plans and retention with what the model knows.

use std::collections::BTreeSet;

use rand::RngExt as _;
use rand::seq::IteratorRandom as _;

use super::{DAY_MILLIS, KEEP, Kind, World};
use crate::archive::{Chain, Located, Target};
use crate::catalog::Catalog;
use crate::plan::tests::number;
use crate::plan::{Input, Plan, Refusal, Replay, Step, plan, predict};
use crate::record::Position;

/// How many different outcomes [`World::meet`] is given.
pub(super) const OUTCOMES: usize = 9;

/// Whether the files that a replay would read lead to the target.
fn replays(chain: &Chain, target: Target) -> bool {
    chain.bases_for(target).first().is_some_and(|base| {
        let route = chain.route(base.point.index, target, &BTreeSet::new());
        target.is_reached_at(route.last().map_or(base.point, |last| last.end))
    })
}

impl World {
    fn meet(&mut self, outcome: &'static str) {
        *self.met.entry(outcome).or_default() += 1;
    }

    /// The chain and index of each entry that follows from a base and an unbroken run of segments.
    fn replayable(&self, id: usize) -> BTreeSet<(u64, u64)> {
        let (mut archived, mut reached) = (BTreeSet::new(), BTreeSet::new());
        for content in self.contents_of(id) {
            match content.kind {
                Kind::Segment { after } => {
                    archived.extend((after + 1..=content.index).map(|at| (content.chain, at)))
                }
                Kind::Base => drop(reached.insert((content.chain, content.index))),
                Kind::Backup { .. } => {}
            }
        }
        for (chain, index) in archived {
            if reached.contains(&(chain, index - 1)) {
                reached.insert((chain, index));
            }
        }
        reached
    }

    /// The indexes of the complete backups, highest first.
    fn backups(&self, id: usize) -> Vec<u64> {
        let complete = self.contents_of(id).filter(|it| it.kind == Kind::Backup { is_complete: true });
        let mut indexes = Vec::from_iter(complete.map(|it| it.index));
        indexes.sort_unstable_by(|one, other| other.cmp(one));
        indexes
    }

    pub(super) fn restorable(&self, id: usize) -> BTreeSet<u64> {
        self.replayable(id).into_iter().map(|(_, index)| index).chain(self.backups(id)).collect()
    }

    fn may_be_ambiguous(&self) -> bool {
        self.clusters.iter().any(|it| it.is_unresolved && it.stored_since.is_some())
    }

    /// Deletes the files that the retention of a cluster has chosen.
    pub(super) fn check_deletion(&mut self, writer: usize, keys: &[String]) {
        let promised = |world: &Self| {
            let mut points = BTreeSet::new();
            for (id, cluster) in
                world.clusters.iter().enumerate().filter(|(id, it)| *id == writer || !it.is_drill)
            {
                let replayable = world.replayable(id).into_iter().map(|(_, index)| (id, index));
                points.extend(
                    replayable.filter(|(_, at)| cluster.commits[*at as usize] > world.now - DAY_MILLIS),
                );
            }
            (
                points,
                Vec::from_iter(world.backups(writer).into_iter().take(KEEP.last)),
                world.restorable(writer).pop_last(),
            )
        };
        let before = promised(self);
        for key in keys {
            let subject = Position::subject(key);
            self.files.modified.retain(|other, _| other != key && !other.contains(&subject));
            let owner = self.contents.remove(key).unwrap().cluster;
            let is_allowed =
                owner == writer || (writer == self.production && !self.clusters[owner].is_protected);
            assert!(is_allowed, "{writer} has deleted {key}; {}", self.trace);
            self.meet(if owner == writer { "own file deleted" } else { "replaced file deleted" });
        }
        assert_eq!(promised(self), before, "{}", self.trace);
    }

    pub(super) fn check(&mut self) {
        let mut catalog = self.files.catalog();
        for history in &catalog.histories {
            let windows = history.chains.iter().flat_map(Chain::windows);
            let listed =
                windows.flat_map(|(from, to)| (from.index..=to.index).map(move |at| (from.chain, at)));
            assert_eq!(
                BTreeSet::from_iter(listed),
                self.replayable(number(history) as usize),
                "{}",
                self.trace
            );
        }
        for id in 0..self.clusters.len() {
            if let Some((chain, index)) = self.replayable(id).into_iter().choose(&mut self.random) {
                self.check_revision(&catalog, id, index);
                self.check_time(&catalog, id, chain, index);
            }
        }
        while let Ok(Plan { step: Step::Inspect(backup), .. }) = plan(&catalog, None, &[]) {
            let key = backup.file.key.clone();
            catalog.set_position(&key, Position { index: self.contents[&key].index, revision: 0 });
        }
        self.check_latest(&catalog);
    }

    fn check_latest(&mut self, catalog: &Catalog) {
        let Some(id) = self.stored_production() else {
            return;
        };
        let is_backed_up = |id: usize| predict(catalog, &self.clusters[id].writer.cluster).is_none();
        assert!(id == 0 || !is_backed_up(id - 1), "BackedUp for another cluster; {}", self.trace);
        let is_backed_up = is_backed_up(id);
        let end = match plan(catalog, None, &[]) {
            Err(Refusal::Ambiguous { .. }) if self.may_be_ambiguous() && !is_backed_up => {
                return self.meet("latest ambiguous");
            }
            Ok(Plan { history, step: Step::End(end), .. }) if number(history) == id as u64 => end,
            other => panic!("expected cluster {id}, got {:?}; {}", other.map(|plan| plan.reason), self.trace),
        };
        let acknowledged = self.contents_of(id).filter(|it| it.kind != Kind::Backup { is_complete: false });
        let best =
            end.sources.first().filter(|best| number(best.history) == id as u64).map(|best| best.index);
        assert!(end.index >= acknowledged.map(|it| it.index).max(), "the end is too early; {}", self.trace);
        assert!(end.index <= self.contents_of(id).map(|it| it.index).max(), "{}", self.trace);
        assert!(best >= self.restorable(id).pop_last(), "a source is ignored; {}", self.trace);
        for source in &end.sources {
            let (mut child, mut inherited) = (id, u64::MAX);
            while child as u64 != number(source.history) {
                let ancestry = self.clusters[child].writer.ancestry.as_ref().unwrap();
                (child, inherited) = (usize::from_str_radix(&ancestry.from[0], 16).unwrap(), ancestry.index);
            }
            let is_right = match source.input {
                Input::Backup(backup) => self.contents[&backup.file.key].index == source.index,
                Input::Archive(chain) => replays(chain, Target::Index(source.index)),
            };
            assert!(
                is_right && source.index <= inherited,
                "entry {} of {child}; {}",
                source.index,
                self.trace
            );
        }
        assert_eq!(
            is_backed_up,
            best.is_some() && best == end.index && end.lost_log.is_none(),
            "{}",
            self.trace
        );
        self.meet(if is_backed_up { "latest restored" } else { "latest incomplete" });
    }

    /// The last production cluster that the store knows of.
    fn stored_production(&self) -> Option<usize> {
        self.clusters.iter().rposition(|it| !it.is_drill && it.stored_since.is_some())
    }

    /// Whether a restore must find the points of this cluster although the user does not name it.
    fn needs_no_name(&self, id: usize) -> bool {
        let first_ancestor = |id: usize| {
            let ancestry = self.clusters[id].writer.ancestry.as_ref().unwrap();
            ancestry.from.last().unwrap_or(&ancestry.cluster)
        };
        self.stored_production().is_some_and(|production| {
            // Without a file that names a revision, a cluster may have had any.
            let has_point = |later: usize| {
                self.clusters[later].is_drill
                    || self.contents_of(later).any(|it| it.kind != Kind::Backup { is_complete: false })
            };
            !self.may_be_ambiguous()
                && first_ancestor(id) == first_ancestor(production)
                && id <= production
                && (id..=production).all(has_point)
        })
    }

    fn check_revision(&mut self, catalog: &Catalog, id: usize, index: u64) {
        let first = self.clusters[id].first_revision;
        let is_shared = self.clusters.iter().filter(|it| it.first_revision == first).count() > 1;
        let target = Target::Revision(first + index as i64);
        let chosen = |named: &[String]| match plan(catalog, Some(target), named) {
            Ok(Plan { history, step: Step::Replay(Replay { chain, .. }), .. }) if replays(chain, target) => {
                Some(number(history) as usize)
            }
            Ok(_) | Err(_) => None,
        };
        let named = chosen(&[self.clusters[id].writer.cluster.clone()]);
        assert_eq!(named, Some(id), "entry {index}; {}", self.trace);
        let is_production = self.stored_production() == Some(id);
        let is_right = match chosen(&[]) {
            Some(found) => found == id || (is_shared && !is_production),
            None => (is_shared && !is_production) || !self.needs_no_name(id),
        };
        assert!(
            is_right,
            "entry {index} of {id}: {:?}; {}",
            plan(catalog, Some(target), &[]).map(|it| it.reason),
            self.trace
        );
        self.meet("revision restored");
    }

    /// Asks for the time of an entry, or for a later one.
    fn check_time(&mut self, catalog: &Catalog, id: usize, chain: u64, index: u64) {
        let delay = [0, 0, 500, 15_000, 45_000, DAY_MILLIS / 4][self.random.random_range(0..6)];
        let millis = self.clusters[id].commits[index as usize] + delay;
        let then = self.clusters.iter().rposition(|it| !it.is_drill && it.commits[0] <= millis).unwrap();
        if self.has_wrong_clocks || self.clusters[then].stored_since.is_none_or(|since| since > millis) {
            return;
        }
        let has_drills = self.clusters.iter().any(|it| it.is_drill && it.stored_since.is_some());
        let found = match plan(catalog, Some(Target::Time(millis)), &[]) {
            Err(Refusal::Ambiguous { .. })
                if has_drills || self.clusters[then].was_contested || self.may_be_ambiguous() =>
            {
                return self.meet("time ambiguous");
            }
            Ok(Plan { history, step: Step::Replay(Replay { chain, .. }), .. }) => match chain
                .locate(millis, &self.files.sightings)
            {
                Located::At { index, doubt: None } if replays(chain, Target::Index(index)) => {
                    Some((number(history) as usize, index))
                }
                Located::At { .. } | Located::TooEarly => None,
                other @ (Located::Unread(_) | Located::Contradictory) => panic!("{other:?}; {}", self.trace),
            },
            Err(Refusal::TooEarly(..) | Refusal::NoBase | Refusal::Unarchived(_)) => None,
            other => panic!("{:?}; {}", other.map(|plan| plan.reason), self.trace),
        };
        let cluster = &self.clusters[then];
        let last_at =
            |millis| (then, cluster.commits.iter().rposition(|at| *at <= millis).unwrap_or(0) as u64);
        let is_due = id == then
            && delay == 0
            && self.needs_no_name(id)
            && cluster.seen_live.contains(&(chain, index))
            && self.replayable(id).contains(&(chain, index - 1));
        let allowed = last_at(millis - if is_due { 0 } else { 100 })..=last_at(millis);
        assert!(
            found.map_or(!is_due, |found| allowed.contains(&found)),
            "{found:?}, not {allowed:?}; {}",
            self.trace
        );
        self.meet(if found.is_some() { "time restored" } else { "time refused" });
    }
}
