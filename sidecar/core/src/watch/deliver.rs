//! Giving events to watchers, and what happens where a client does not read them.
//!
//! Every queue has room for one response, however large. Beyond it, a queue and all queues together are bounded. Events that find
//! no room are not queued; the watcher reads them from the log once its client has read half of what waits. Where all queues
//! together are full, the largest lose their newest events in the same way, so streams that nobody reads do not slow down others.

use std::sync::Arc;

use outrigger_mutants::mutant;

use super::hub::{Hub, Place};
use super::index::Index;
use super::lists::{self, List};
use super::{Changes, Event, Events, WatcherNumber};
use crate::types::Revision;

impl Hub {
    /// Gives the applier's changes to the watchers that have everything before them.
    ///
    /// Changes that were given before are ignored. Where some are missing in between, the watchers read them from the log.
    pub fn distribute(&mut self, changes: Changes) {
        if changes.after > self.distributed {
            self.skip_to(changes.after);
        }
        for events in changes.events.chunk_by(|one, next| one.revision() == next.revision()) {
            let Some(revision) = events.first().map(Event::revision).filter(|at| *at > self.distributed)
            else {
                continue;
            };
            // Before its events, because a watcher that finds no room now reads them from the log.
            self.distributed = revision;
            self.deliver(events, Place::Synced, revision);
        }
        self.distributed = self.distributed.max(changes.upto);
        self.report_progress();
    }

    /// Goes on at `upto` without the events before it: the watchers that lack them read the log.
    fn skip_to(&mut self, upto: Revision) {
        let first_missed = Revision(self.distributed.0 + 1);
        self.distributed = upto;
        if mutant!(PassedOverForgotten) {
            return;
        }
        if mutant!(InstallResetsWatchers) {
            let behind = self.watchers.iter().filter(|(_, watcher)| watcher.place.is_behind());
            for number in behind.map(|(number, _)| *number).collect::<Vec<_>>() {
                self.resume(number, Revision(upto.0 + 1));
            }
        }
        let synced = self.watchers.iter().filter(|(_, watcher)| watcher.place == Place::Synced);
        let positions = synced.map(|(number, watcher)| (*number, watcher.next.max(first_missed)));
        let missing: Vec<_> = positions.filter(|(_, next)| *next <= upto).collect();
        for (number, next) in missing {
            self.resume(number, next);
        }
    }

    /// Gives events to those watchers in `place` that want them; they then have everything up to `upto`.
    pub(super) fn deliver(&mut self, events: &[Event], place: Place, upto: Revision) {
        if let [event] = events {
            let list = List::from_iter([event.clone()]);
            let found: Vec<_> = self.index(place).find(event.key()).into_iter().flatten().copied().collect();
            if !found.is_empty() {
                self.unsent.note(&list.events);
            }
            for number in found {
                self.give(number, &list, place, upto);
            }
            return;
        }
        for (number, list) in lists::of(events, self.index(place), &self.watchers, &self.unsent) {
            self.give(number, &list, place, upto);
        }
    }

    fn index(&self, place: Place) -> &Index {
        if place == Place::Synced { &self.synced } else { self.sweep.index() }
    }

    /// Queues the events for a watcher, which wants either all of them or none.
    fn give(&mut self, number: WatcherNumber, list: &List, place: Place, upto: Revision) {
        let Some(watcher) = self.watchers.get_mut(&number) else { return };
        // Room for another watcher may have been made at the cost of this one.
        if watcher.place != place || !list.events.first().is_some_and(|event| watcher.wants(event)) {
            return;
        }
        let request = &watcher.request;
        let events = Events {
            id: request.id,
            revision: upto,
            events: Arc::clone(&list.events),
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            size_bytes: list.bytes,
        };
        let stream = watcher.stream;
        watcher.was_given_events = true;
        let limit = self.limits.queue_bytes;
        let is_queued = self.with_queue(stream, |queue| queue.push_events(number, events, limit));
        if is_queued == Some(true) {
            self.announce(stream);
        } else if let Some(first) = list.events.first() {
            self.hold(number, first.revision());
        }
    }

    /// Withdraws events from the largest queues, until all together are half full.
    pub(super) fn make_room(&mut self) {
        let share = self.limits.queues_bytes / (2 * self.streams.len().max(1));
        let large = self.streams.iter().filter(|(_, stream)| stream.queue.bytes() > share);
        let large: Vec<_> = large.map(|(id, _)| *id).collect();
        let mut events = Vec::new();
        for stream in large {
            let Some(withdrawn) = self.with_queue(stream, |queue| queue.withdraw(share)) else { continue };
            events.extend(withdrawn.events);
            if withdrawn.progress {
                self.asking.insert(stream, Revision(0));
            }
        }
        for (number, first) in events {
            self.hold(number, first);
        }
    }
}
