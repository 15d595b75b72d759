//! What was committed and what watchers asked for: which events each of them has to get.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use outrigger_core::mvcc::{Event, EventKind};
use outrigger_core::watch::Create;

use crate::observation::{Observation, Watched};

#[derive(Debug, Default)]
pub(super) struct Written {
    /// The first revision that is known; those before it are not judged.
    first: i64,
    revisions: Vec<Arc<[Event]>>,
    asked: BTreeMap<u64, Create>,
}

impl Written {
    /// Takes note of a commit or of a request.
    pub(super) fn note(&mut self, seen: &Observation) {
        if let Observation::Watched(Watched::Written { revision, events }) = seen {
            if events.is_empty() {
                (self.first, self.revisions) = (revision.0 + 1, Vec::new());
            } else {
                self.revisions.push(Arc::clone(events));
            }
        } else if let Observation::Watched(Watched::Asked { watcher, request, .. }) = seen {
            self.asked.insert(*watcher, request.clone());
        }
    }

    /// The revision after the newest.
    pub(super) fn end(&self) -> i64 {
        self.first + self.revisions.len() as i64
    }

    /// The writes of a revision; `None` if it is before all that are known.
    pub(super) fn of(&self, revision: i64) -> Option<&[Event]> {
        let at = usize::try_from(revision - self.first).ok()?;
        Some(self.revisions.get(at).map_or(&[], |events| events))
    }

    /// The first revision that the watcher reports, if it was just created with this newest revision.
    pub(super) fn start(&self, watcher: u64, newest: i64) -> i64 {
        let asked = self.asked.get(&watcher).map_or(0, |request| request.start.0);
        if asked == 0 { newest + 1 } else { asked }
    }

    /// The events that a watcher has to get of these revisions.
    pub(super) fn wanted(&self, watcher: u64, revisions: Range<i64>) -> impl Iterator<Item = &Event> {
        let known = revisions.start.max(self.first)..revisions.end.min(self.end());
        let events = known.filter_map(|revision| self.of(revision)).flatten();
        events.filter(move |event| self.asked.get(&watcher).is_some_and(|request| wants(request, event)))
    }

    /// Whether these revisions are all known, and none wrote a key of the watcher's range. Filters do not count.
    pub(super) fn is_quiet(&self, watcher: u64, mut revisions: Range<i64>) -> bool {
        let Some(request) = self.asked.get(&watcher) else { return false };
        let is_outside = |events: &[Event]| !events.iter().any(|event| is_inside(request, event));
        revisions.all(|revision| self.of(revision).is_some_and(is_outside))
    }
}

fn is_inside(request: &Create, event: &Event) -> bool {
    let (key, first) = (event.key(), &request.range.key[..]);
    match &request.range.end[..] {
        [] => key == first,
        [0] => key >= first,
        end => key >= first && key < end,
    }
}

/// Whether the request is for events like this one, whatever its revision.
fn wants(request: &Create, event: &Event) -> bool {
    let is_left_out = match event.kind() {
        EventKind::Put => request.without_puts,
        EventKind::Delete => request.without_deletes,
    };
    is_inside(request, event) && !is_left_out
}
