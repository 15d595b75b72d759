//! Streams, their watchers, and where each watcher reads.
//!
//! A watcher's position is the first revision that it was not given yet. Watchers that have everything (`Place::Synced`) are
//! given new writes as they come; for them, the position follows the hub's and is not stored. All others read the log
//! (`super::catch_up`).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use outrigger_mutants::mutant;

use super::index::Index;
use super::queue::Queue;
use super::sweep::Sweep;
use super::{Counts, Create, Event, EventKind, Limits, Refusal, Response, StreamId, Unsent, WatcherNumber};
use crate::mvcc::{KeyRange, Span};
use crate::types::Revision;

/// Where a watcher gets its next events from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// From the applier's changes; it has everything before them that it wants.
    Synced,
    /// From the log, with the present sweep.
    Sweeping,
    /// From the log, with the next sweep.
    Waiting,
    /// From nowhere until its client has read some of what waits for it.
    Held,
    /// It was canceled by a compaction. Its id stays taken until the client cancels it, as in etcd.
    Ended,
}

impl Place {
    pub(super) fn is_behind(self) -> bool {
        match self {
            Self::Sweeping | Self::Waiting | Self::Held => true,
            Self::Synced | Self::Ended => false,
        }
    }
}

#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) stream: StreamId,
    pub(super) request: Create,
    pub(super) place: Place,
    /// It wants no event below this revision. For one in the index of the synced or of the sweep, the position may be higher.
    pub(super) next: Revision,
    /// Progress is reported from this revision on.
    pub(super) reports_from: Revision,
    /// Whether it was given events since progress was last reported to it.
    pub(super) was_given_events: bool,
}

impl Watcher {
    /// Whether the watcher, whose range has the event's key, reports the event.
    pub(super) fn wants(&self, event: &Event) -> bool {
        let is_left_out = match event.kind() {
            EventKind::Put => self.request.without_puts,
            EventKind::Delete => self.request.without_deletes,
        };
        event.revision() >= self.next && !is_left_out
    }
}

#[derive(Debug, Default)]
pub(super) struct Stream {
    pub(super) queue: Queue,
    pub(super) watchers: BTreeMap<i64, WatcherNumber>,
    next_id: i64,
    /// How many of the watchers are behind.
    pub(super) behind: usize,
    /// How many of the watchers may still report something.
    alive: usize,
    /// Whether the client asks for nothing more.
    is_finished: bool,
    /// Watchers in [`Place::Held`], and former ones.
    held: Vec<WatcherNumber>,
    /// The queue's bytes at which the held watchers go on.
    resumes_at_bytes: usize,
    is_ready: bool,
}

/// All watchers of a member: see the module `watch`.
#[derive(Debug, Default)]
pub struct Hub {
    pub(super) limits: Limits,
    /// The synced watchers were given every event up to this revision.
    pub(super) distributed: Revision,
    pub(super) watchers: BTreeMap<WatcherNumber, Watcher>,
    pub(super) streams: BTreeMap<StreamId, Stream>,
    pub(super) synced: Index,
    pub(super) sweep: Sweep,
    /// The watchers in [`Place::Waiting`].
    pub(super) waiting: BTreeSet<WatcherNumber>,
    /// The streams whose clients have asked for progress, and the revision before which there is surely no answer.
    pub(super) asking: BTreeMap<StreamId, Revision>,
    /// The events in all queues that can be withdrawn.
    pub(super) queued_bytes: usize,
    /// What cannot be read from the other fields.
    pub(super) counts: Counts,
    pub(super) unsent: Unsent,
    ranges_bytes: usize,
    last_number: u64,
    ready: Vec<StreamId>,
}

impl Hub {
    /// A hub without streams.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Records in `unsent` the events that it gives to streams from now on.
    pub fn track(&mut self, unsent: Unsent) {
        self.unsent = unsent;
    }

    /// Begins a stream.
    pub fn open(&mut self, stream: StreamId) {
        self.streams.insert(stream, Stream::default());
    }

    /// Ends a stream and its watchers.
    pub fn close(&mut self, stream: StreamId) {
        let Some(closed) = self.streams.remove(&stream) else { return };
        self.queued_bytes -= closed.queue.bytes();
        self.asking.remove(&stream);
        for number in closed.watchers.into_values() {
            self.forget(number);
        }
    }

    /// The stream's client asks for nothing more.
    pub fn finish(&mut self, stream: StreamId) {
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.is_finished = true;
        }
    }

    /// Whether nothing more can come on the stream: its client asks for nothing, no watcher is left, and no response waits.
    #[must_use]
    pub fn is_over(&self, stream: StreamId) -> bool {
        let stream = self.streams.get(&stream);
        stream.is_some_and(|stream| stream.is_finished && stream.alive == 0 && stream.queue.is_empty())
    }

    /// Whether there are watchers, for which changes must be kept.
    #[must_use]
    pub fn is_watched(&self) -> bool {
        !self.watchers.is_empty()
    }

    /// The events that wait for all clients besides the first response of each, in bytes.
    #[must_use]
    pub const fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    /// Whether a watcher waits until its client has read some of what waits for it.
    #[must_use]
    pub fn is_held_up(&self) -> bool {
        self.streams.values().any(|stream| !stream.held.is_empty())
    }

    /// Creates a watcher; the answer is the stream's next response that is not about another watcher.
    ///
    /// `newest` is the revision that is published. Changes must be kept since before it was read.
    pub fn create(&mut self, stream: StreamId, request: Create, newest: Revision) {
        if self.watchers.is_empty() {
            // Nobody misses what was written while nobody watched.
            self.distributed = self.distributed.max(newest);
        }
        let id = match self.admit(stream, &request) {
            Ok(id) => id,
            Err(refusal) => return self.respond(stream, Response::Refused { revision: newest, refusal }),
        };
        let range = detached(&request.range);
        let (next, reports_from) = match request.start {
            Revision(0) if mutant!(StartsAfterGivenOut) => (Revision(self.distributed.0 + 1), newest),
            Revision(0) => (Revision(newest.0 + 1), newest),
            start => (start, start),
        };
        let request = Create { range, id, ..request };
        self.last_number += 1;
        let number = WatcherNumber(self.last_number);
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.watchers.insert(id, number);
        }
        self.ranges_bytes += range_bytes(&request.range);
        let place = Place::Ended;
        let was_given_events = false;
        self.watchers
            .insert(number, Watcher { stream, request, place, next, reports_from, was_given_events });
        self.respond(stream, Response::Created { id, revision: newest });
        self.resume(number, next);
    }

    /// The id for a new watcher.
    fn admit(&mut self, stream: StreamId, request: &Create) -> Result<i64, Refusal> {
        let range = &request.range;
        if request.start < Revision(0) {
            return Err(Refusal::Compacted);
        }
        if matches!(Span::of(range), Span::Between(start, end) if end <= start) {
            return Err(Refusal::EmptyRange);
        }
        let limits = self.limits;
        let is_full = self.watchers.len() >= limits.watchers
            || self.ranges_bytes + range_bytes(range) > limits.ranges_bytes;
        let known = self.streams.get_mut(&stream).ok_or(Refusal::TooManyWatchers)?;
        if request.id != 0 && known.watchers.contains_key(&request.id) {
            return Err(Refusal::DuplicateId);
        }
        if is_full || known.watchers.len() >= limits.watchers_a_stream {
            return Err(Refusal::TooManyWatchers);
        }
        if request.id != 0 {
            return Ok(request.id);
        }
        while known.watchers.contains_key(&known.next_id) {
            known.next_id += 1;
        }
        known.next_id += 1;
        Ok(known.next_id - 1)
    }

    /// Ends a watcher; an unknown one is ignored, as in etcd.
    pub fn cancel(&mut self, stream: StreamId, id: i64) {
        let known = self.streams.get_mut(&stream).and_then(|stream| stream.watchers.remove(&id));
        let Some(number) = known else { return };
        let served = self.watchers.get(&number).filter(|_| !mutant!(CancelHeaderAhead));
        let revision = served.map_or(self.distributed, |watcher| self.served_upto(watcher));
        self.forget(number);
        self.respond(stream, Response::Canceled { id, revision });
        self.report_progress();
    }

    /// The revision up to which the watcher's events were queued.
    fn served_upto(&self, watcher: &Watcher) -> Revision {
        match watcher.place {
            Place::Synced | Place::Ended => self.distributed,
            Place::Sweeping => self.sweep.upto.max(Revision(watcher.next.0 - 1)),
            Place::Waiting | Place::Held => Revision(watcher.next.0 - 1),
        }
    }

    /// The stream's next response.
    pub fn take(&mut self, stream: StreamId) -> Option<Response> {
        let response = self.with_queue(stream, Queue::pop)??;
        if let Response::Events(events) = &response {
            self.counts.sent_events += events.events.len() as u64;
        }
        let known = self.streams.get_mut(&stream)?;
        if !known.held.is_empty() && known.queue.bytes() <= known.resumes_at_bytes {
            for number in std::mem::take(&mut known.held) {
                let held = self.watchers.get(&number).filter(|watcher| watcher.place == Place::Held);
                if let Some(next) = held.map(|watcher| watcher.next) {
                    self.resume(number, next);
                }
            }
        }
        self.report_progress();
        Some(response)
    }

    /// The streams that were given responses since the last call.
    pub fn take_ready(&mut self) -> Vec<StreamId> {
        let ready = std::mem::take(&mut self.ready);
        for stream in &ready {
            if let Some(stream) = self.streams.get_mut(stream) {
                stream.is_ready = false;
            }
        }
        ready
    }

    /// Adds a response that has no events.
    pub(super) fn respond(&mut self, stream: StreamId, response: Response) {
        self.with_queue(stream, |queue| queue.push(response));
        self.announce(stream);
    }

    /// Says that the stream has something new, and makes room if there is too much in all.
    pub(super) fn announce(&mut self, stream: StreamId) {
        let Some(known) = self.streams.get_mut(&stream) else { return };
        if !std::mem::replace(&mut known.is_ready, true) {
            self.ready.push(stream);
        }
        if self.queued_bytes > self.limits.queues_bytes {
            self.make_room();
        }
    }

    /// Changes a stream's queue, and counts what waits in all queues.
    pub(super) fn with_queue<T>(
        &mut self,
        stream: StreamId,
        change: impl FnOnce(&mut Queue) -> T,
    ) -> Option<T> {
        let queue = &mut self.streams.get_mut(&stream)?.queue;
        self.queued_bytes -= queue.bytes();
        let changed = change(queue);
        self.queued_bytes += queue.bytes();
        Some(changed)
    }

    /// Lets a watcher go on from `next`, wherever it finds that revision first.
    pub(super) fn resume(&mut self, number: WatcherNumber, next: Revision) {
        let place = if next > self.distributed {
            Place::Synced
        } else if self.sweep.will_reach(next) {
            Place::Sweeping
        } else {
            Place::Waiting
        };
        self.move_to(number, place, next);
    }

    /// Stops a watcher from `next` on, until the client has read half of what waits for it.
    pub(super) fn hold(&mut self, number: WatcherNumber, next: Revision) {
        let Some(watcher) = self.watchers.get(&number) else { return };
        let next = if mutant!(OverflowForgotten) { Revision(self.distributed.0 + 1) } else { next };
        let next = match watcher.place {
            Place::Held | Place::Waiting => next.min(watcher.next),
            Place::Synced | Place::Sweeping => next,
            // A client that hears of the compaction reads the keys anew.
            Place::Ended => return,
        };
        if let Some(stream) = self.streams.get_mut(&watcher.stream) {
            stream.resumes_at_bytes = stream.queue.bytes() / 2;
            if watcher.place != Place::Held {
                stream.held.push(number);
            }
        }
        self.move_to(number, Place::Held, next);
    }

    /// The only place where a watcher's place changes.
    pub(super) fn move_to(&mut self, number: WatcherNumber, place: Place, next: Revision) {
        let Some(watcher) = self.watchers.get_mut(&number) else { return };
        let former = std::mem::replace(&mut watcher.place, place);
        watcher.next = next;
        let range = &watcher.request.range;
        match former {
            Place::Synced => self.synced.remove(range, number),
            Place::Sweeping => self.sweep.remove(range, number),
            Place::Waiting => {
                self.waiting.remove(&number);
            }
            Place::Held | Place::Ended => {}
        }
        match place {
            Place::Synced => self.synced.insert(range, number),
            Place::Sweeping => self.sweep.insert(range, number),
            Place::Waiting => {
                self.waiting.insert(number);
            }
            Place::Held | Place::Ended => {}
        }
        self.counts.behind += usize::from(place.is_behind());
        self.counts.behind -= usize::from(former.is_behind());
        if let Some(unanswered_before) = self.asking.get_mut(&watcher.stream) {
            *unanswered_before = Revision(0);
        }
        if let Some(stream) = self.streams.get_mut(&watcher.stream) {
            stream.behind += usize::from(place.is_behind());
            stream.behind -= usize::from(former.is_behind());
            stream.alive += usize::from(place != Place::Ended);
            stream.alive -= usize::from(former != Place::Ended);
        }
    }

    fn forget(&mut self, number: WatcherNumber) {
        self.move_to(number, Place::Ended, Revision(0));
        if let Some(watcher) = self.watchers.remove(&number) {
            self.ranges_bytes -= range_bytes(&watcher.request.range);
        }
    }
}

fn range_bytes(range: &KeyRange) -> usize {
    range.key.len() + range.end.len()
}

/// The range in memory of its own: the request's would keep the receive buffer alive.
fn detached(range: &KeyRange) -> KeyRange {
    KeyRange { key: Bytes::copy_from_slice(&range.key), end: Bytes::copy_from_slice(&range.end) }
}
