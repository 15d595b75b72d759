//! What waits for a stream's client, in order.

use std::collections::{BTreeMap, VecDeque};

use outrigger_mutants::mutant;

use super::{Event, Events, Response, WatcherNumber};
use crate::types::Revision;

/// A response that waits.
#[derive(Debug)]
struct Waiting {
    response: Response,
    /// The watcher whose events these are.
    watcher: Option<WatcherNumber>,
    /// What it counts in the queue's bytes.
    bytes: usize,
}

/// The responses of one stream that its client has not taken.
#[derive(Debug, Default)]
pub(super) struct Queue {
    waiting: VecDeque<Waiting>,
    /// The number of responses with events.
    with_events: usize,
    /// What the events hold, without the first response that has any: it can always wait here.
    bytes: usize,
}

/// What [`Queue::withdraw`] took out of a queue.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Withdrawn {
    /// For each response with events: its watcher, and the first event's revision.
    pub(super) events: Vec<(WatcherNumber, Revision)>,
    /// Whether a response about the progress of all watchers was among them.
    pub(super) progress: bool,
}

impl Queue {
    /// What the events hold that can be withdrawn.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Adds events of a watcher, unless more than `limit_bytes` would wait.
    ///
    /// If no others wait, there is always room. Events that the response before shares count once. Returns whether the events were
    /// added.
    pub(super) fn push_events(&mut self, watcher: WatcherNumber, events: Events, limit_bytes: usize) -> bool {
        let response = Response::Events(events);
        let last = self.waiting.back().map(|waiting| &waiting.response);
        let bytes = if self.with_events == 0 { 0 } else { response.size_bytes_after(last) };
        if bytes > 0 && self.bytes + bytes > limit_bytes {
            return false;
        }
        self.with_events += 1;
        self.bytes += bytes;
        self.waiting.push_back(Waiting { response, watcher: Some(watcher), bytes });
        true
    }

    /// Adds any other response.
    ///
    /// Progress that follows progress of the same watchers replaces it.
    pub(super) fn push(&mut self, response: Response) {
        if let (Response::Progress { id, .. }, Some(last)) = (&response, self.waiting.back_mut())
            && matches!(&last.response, Response::Progress { id: earlier, .. } if earlier == id)
        {
            last.response = response;
            return;
        }
        let waiting = Waiting { response, watcher: None, bytes: 0 };
        if mutant!(ProgressOvertakes) && matches!(waiting.response, Response::Progress { .. }) {
            return self.waiting.push_front(waiting);
        }
        self.waiting.push_back(waiting);
    }

    /// Takes the first response.
    pub(super) fn pop(&mut self) -> Option<Response> {
        let first = self.waiting.pop_front()?;
        self.taken(&first);
        if first.watcher.is_some()
            && let Some(next) = self.waiting.iter_mut().find(|waiting| waiting.watcher.is_some())
        {
            self.bytes -= std::mem::take(&mut next.bytes);
        }
        Some(first.response)
    }

    /// Takes the newest events out, until at most `bytes` of them are left.
    ///
    /// Progress behind a withdrawn event is withdrawn, too: the client would resume after it and miss the event. For the same
    /// reason, a cancel response behind it gets a lower revision.
    pub(super) fn withdraw(&mut self, bytes: usize) -> Withdrawn {
        let (mut left, mut first) = (self.bytes, self.waiting.len());
        for (at, waiting) in self.waiting.iter().enumerate().rev() {
            if left <= bytes {
                break;
            }
            if waiting.bytes > 0 {
                (left, first) = (left - waiting.bytes, at);
            }
        }
        let mut withdrawn = Withdrawn::default();
        // By watcher id, the first revision that was withdrawn.
        let mut missing = BTreeMap::new();
        for mut waiting in self.waiting.split_off(first) {
            match &mut waiting.response {
                Response::Events(Events { id, events, .. }) => {
                    let first = events.first().map(Event::revision);
                    withdrawn.events.extend(waiting.watcher.zip(first));
                    missing.entry(*id).or_insert(first);
                }
                Response::Progress { id, .. } => withdrawn.progress |= id.is_none(),
                Response::Canceled { id, revision } => {
                    if let Some(first) = missing.remove(id).flatten() {
                        *revision = Revision(first.0 - 1);
                    }
                    self.waiting.push_back(waiting);
                    continue;
                }
                Response::Created { .. } | Response::Refused { .. } | Response::Compacted { .. } => {
                    self.waiting.push_back(waiting);
                    continue;
                }
            }
            self.taken(&waiting);
        }
        withdrawn
    }

    /// Counts a response no longer.
    fn taken(&mut self, waiting: &Waiting) {
        self.with_events -= usize::from(waiting.watcher.is_some());
        self.bytes -= waiting.bytes;
    }
}
