//! What was written, revision by revision, from the writers' own record: the events that watchers should see.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use outrigger_tests::history::Revision;
use outrigger_tests::journal::{Change, shortened};

use super::record::{Event, Kind, Pair};

/// The whole history of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Truth {
    /// The events of each revision, in the order of their request. All have the pair before them.
    revisions: BTreeMap<Revision, Vec<Event>>,
    state: BTreeMap<String, Pair>,
    /// The revisions that the store was compacted at.
    pub compactions: BTreeSet<Revision>,
}

impl Truth {
    /// The history in which these changes were made, each at its revision.
    #[must_use]
    pub fn replayed(changes: &BTreeMap<Revision, Vec<Change>>, compactions: BTreeSet<Revision>) -> Self {
        let mut truth = Self { compactions, ..Self::default() };
        for (revision, changes) in changes {
            let events = changes.iter().flat_map(|change| truth.apply(change, revision.0)).collect();
            truth.revisions.insert(*revision, events);
        }
        truth
    }

    fn apply(&mut self, change: &Change, revision: i64) -> Vec<Event> {
        match change {
            Change::Put { key, value } => {
                let before = self.state.get(key).cloned();
                let (create_revision, version) =
                    before.as_ref().map_or((revision, 1), |pair| (pair.create_revision, pair.version + 1));
                let (key, value) = (key.clone(), value.clone());
                let pair = Pair { key, value, create_revision, mod_revision: revision, version, lease: 0 };
                self.state.insert(pair.key.clone(), pair.clone());
                vec![Event { kind: Kind::Put, pair, before }]
            }
            Change::Delete { from, end } => {
                let range = self.state.range(from.clone()..end.clone());
                let keys: Vec<String> = range.map(|(key, _)| key.clone()).collect();
                let deletion = |key: String| {
                    let before = self.state.remove(&key);
                    let value = shortened(b"");
                    let pair =
                        Pair { key, value, create_revision: 0, mod_revision: revision, version: 0, lease: 0 };
                    Event { kind: Kind::Delete, pair, before }
                };
                keys.into_iter().map(deletion).collect()
            }
        }
    }

    /// The pairs that are there at the end.
    #[must_use]
    pub const fn state(&self) -> &BTreeMap<String, Pair> {
        &self.state
    }

    /// The events of a revision.
    #[must_use]
    pub fn at(&self, revision: Revision) -> &[Event] {
        self.revisions.get(&revision).map_or(&[], Vec::as_slice)
    }

    /// The events of the revisions behind one and before another one.
    pub fn between(&self, after: Revision, before: Revision) -> impl Iterator<Item = &Event> {
        let range = (Bound::Excluded(after), Bound::Excluded(before));
        let is_empty = before.0 <= after.0 + 1;
        let found = (!is_empty).then(|| self.revisions.range(range));
        found.into_iter().flatten().flat_map(|(_, events)| events)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &str, value: &str) -> Change {
        Change::Put { key: key.to_owned(), value: value.to_owned() }
    }

    #[test]
    fn changes_are_replayed_as_the_store_counts_them() {
        let changes = BTreeMap::from([
            (Revision(2), vec![put("b", "1"), put("a", "2")]),
            (Revision(3), vec![put("a", "3")]),
            (Revision(4), vec![Change::Delete { from: "a".into(), end: "c".into() }, put("c", "4")]),
            (Revision(5), vec![put("a", "5")]),
        ]);
        let truth = Truth::replayed(&changes, BTreeSet::new());
        let told = |revision| {
            let events = truth.at(Revision(revision)).iter();
            let pairs = events.map(|event| {
                let Pair { key, create_revision, mod_revision, version, .. } = &event.pair;
                let before = event.before.as_ref().map_or(0, |before| before.mod_revision);
                (event.kind, key.as_str(), *create_revision, *mod_revision, *version, before)
            });
            pairs.collect::<Vec<_>>()
        };
        assert_eq!(told(2), [(Kind::Put, "b", 2, 2, 1, 0), (Kind::Put, "a", 2, 2, 1, 0)]);
        assert_eq!(told(3), [(Kind::Put, "a", 2, 3, 2, 2)]);
        let deleted = [(Kind::Delete, "a", 0, 4, 0, 3), (Kind::Delete, "b", 0, 4, 0, 2)];
        assert_eq!(told(4)[..2], deleted);
        assert_eq!(told(5), [(Kind::Put, "a", 5, 5, 1, 0)], "a key that was deleted begins anew");
        assert_eq!(truth.state().keys().collect::<Vec<_>>(), ["a", "c"]);
        let between = |after, before| truth.between(Revision(after), Revision(before)).count();
        assert_eq!((between(2, 5), between(2, 3), between(4, 4), between(5, 2)), (4, 0, 0, 0));
    }
}
