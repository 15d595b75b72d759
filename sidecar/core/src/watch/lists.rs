//! Which watchers are given which of many events.
//!
//! The work is events times watched *ranges*, not times watchers, and watchers with equal events share one list: ten thousand
//! watchers of a prefix would else need ten thousand copies of a large deletion.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::hub::Watcher;
use super::index::Index;
use super::{Event, Unsent, WatcherNumber};

/// Events for watchers, shared by all that are given the same ones.
#[derive(Clone, Debug)]
pub(super) struct List {
    pub(super) events: Arc<[Event]>,
    pub(super) bytes: usize,
}

impl FromIterator<Event> for List {
    fn from_iter<T: IntoIterator<Item = Event>>(events: T) -> Self {
        let events: Arc<[Event]> = events.into_iter().collect();
        let bytes = events.iter().map(Event::size_bytes).sum();
        Self { events, bytes }
    }
}

/// Watchers of one range that want the same events.
struct Alike<'a> {
    /// Any one of them.
    example: &'a Watcher,
    all: Vec<WatcherNumber>,
    /// The name of their events so far in [`Names`].
    name: usize,
}

/// Lists that share their beginnings: each is named, and known by its last event and the name of the list before it.
struct Names {
    ends: Vec<(usize, usize)>,
    longer: BTreeMap<(usize, usize), usize>,
}

impl Names {
    /// Only the empty list, 0.
    fn new() -> Self {
        Self { ends: vec![(0, 0)], longer: BTreeMap::new() }
    }

    /// The list `name` with the event at `at` behind it.
    fn longer(&mut self, name: usize, at: usize) -> usize {
        *self.longer.entry((name, at)).or_insert_with(|| {
            self.ends.push((name, at));
            self.ends.len() - 1
        })
    }

    fn list(&self, mut name: usize, events: &[Event]) -> List {
        let mut backwards = Vec::new();
        while let Some((before, at)) = self.ends.get(name).filter(|_| name > 0) {
            backwards.extend(events.get(*at).cloned());
            name = *before;
        }
        backwards.into_iter().rev().collect()
    }
}

/// The events that the indexed watchers want, in order; nobody is given an empty list.
pub(super) fn of(
    events: &[Event],
    index: &Index,
    watchers: &BTreeMap<WatcherNumber, Watcher>,
    unsent: &Unsent,
) -> BTreeMap<WatcherNumber, List> {
    let Some(first) = events.first() else { return BTreeMap::new() };
    let mut names = Names::new();
    // A range is known by its first watcher.
    let mut ranges: BTreeMap<WatcherNumber, Vec<Alike<'_>>> = BTreeMap::new();
    for (at, event) in events.iter().enumerate() {
        for range in index.find(event.key()) {
            let Some(id) = range.first() else { continue };
            for alike in ranges.entry(*id).or_insert_with(|| divide(range, watchers, first)) {
                if alike.example.wants(event) {
                    alike.name = names.longer(alike.name, at);
                }
            }
        }
    }
    let mut made: BTreeMap<usize, List> = BTreeMap::new();
    let mut given = BTreeMap::new();
    for alike in ranges.into_values().flatten().filter(|alike| alike.name > 0) {
        let list = made.entry(alike.name).or_insert_with(|| names.list(alike.name, events));
        given.extend(alike.all.into_iter().map(|number| (number, list.clone())));
    }
    made.values().for_each(|list| unsent.note(&list.events));
    given
}

/// Divides the watchers of one range by what they want of events from `first` on.
fn divide<'a>(
    range: &BTreeSet<WatcherNumber>,
    watchers: &'a BTreeMap<WatcherNumber, Watcher>,
    first: &Event,
) -> Vec<Alike<'a>> {
    let mut divided: BTreeMap<_, Alike<'a>> = BTreeMap::new();
    for (number, watcher) in range.iter().filter_map(|number| Some((*number, watchers.get(number)?))) {
        let request = &watcher.request;
        let wants = (request.without_puts, request.without_deletes, watcher.next.max(first.revision()));
        let alike = Alike { example: watcher, all: Vec::new(), name: 0 };
        divided.entry(wants).or_insert(alike).all.push(number);
    }
    divided.into_values().collect()
}
