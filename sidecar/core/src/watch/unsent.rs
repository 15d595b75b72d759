//! The events with stored values that clients have not read yet, wherever they wait.
//!
//! Such an event keeps its value's whole file on the disk, even after a compaction. This lets the member move the value instead.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use super::Event;

/// Lists that were sent are forgotten after at least this many new events.
const MIN_EVENTS_BETWEEN_PRUNES: usize = 1024;

/// Clones share the events, and keep none of them alive.
#[derive(Clone, Debug, Default)]
pub struct Unsent(Arc<Mutex<Lists>>);

#[derive(Debug, Default)]
struct Lists {
    all: Vec<Weak<[Event]>>,
    events_since_prune: usize,
}

impl Lists {
    fn prune(&mut self) {
        self.all.retain(|list| list.strong_count() > 0);
        self.events_since_prune = 0;
    }
}

impl Unsent {
    fn state(&self) -> MutexGuard<'_, Lists> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note(&self, events: &Arc<[Event]>) {
        if !events.iter().any(Event::has_stored_value) {
            return;
        }
        let mut lists = self.state();
        if lists.events_since_prune >= MIN_EVENTS_BETWEEN_PRUNES.max(lists.all.len() / 2) {
            lists.prune();
        }
        lists.events_since_prune += events.len();
        lists.all.push(Arc::downgrade(events));
    }

    /// Frees the memory of the lists that were sent.
    pub fn prune(&self) {
        self.state().prune();
    }

    /// The lists that some stream still has to send.
    #[must_use]
    pub fn lists(&self) -> Vec<Arc<[Event]>> {
        self.state().all.iter().filter_map(Weak::upgrade).collect()
    }
}
