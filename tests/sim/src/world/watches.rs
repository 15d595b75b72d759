//! A member's watches: the hub that ships, between what the applier publishes and the streams of simulated clients.
//!
//! The sidecar runs the hub on a thread of its own. Here its work is done in turns, some of them in the middle of the applier's
//! work: while a batch is applied, and between its publication and the hand-over.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use outrigger_core::mvcc::View;
use outrigger_core::types::{Index, Revision};
use outrigger_core::values::Unreadable;
use outrigger_core::watch::{Changes, Create, Limits, Response, StreamId};
use outrigger_shell::change_queue::ChangeQueue;
use outrigger_shell::publishing::Audience;
use outrigger_shell::watch_loop::{self, Outlet, WatchLoop};

use super::end::Ending;
use super::event::{At, Happening, Input};
use super::process::{Life, Process};
use super::{MS, World};
use crate::observation::{EventPairs, Observation, Watched};
use crate::random::Random;

const PURPOSE: u64 = 0x3a7c;
/// What waits for the hub at the most, by seed: as in the sidecar, or so little that changes are dropped.
const FEED_BYTES: [usize; 3] = [2 << 10, 8 << 10, 16 << 20];
/// Writes that a slice of the log has, by seed: few, so that much happens between two slices.
const SLICE_ROWS: [usize; 3] = [2, 8, 1_000];
/// The events that wait for a client and for all clients: little, because states are small here.
const QUEUE_BYTES: usize = 6 << 10;
const QUEUES_BYTES: usize = 9 << 10;
/// What is handed to a connection before its client has taken anything.
const ROOM_BYTES: usize = 2 << 10;
/// A turn begins within this time after there is work, and now and then later, as on a busy machine.
const TURN_AFTER: u64 = 2 * MS;
pub(super) const TURN_LATE_AFTER: u64 = 400 * MS;
/// The longest pause between two slices of the log, by seed: a scan takes about a second then.
const READ_AGAIN_AFTER: [u64; 3] = [20 * MS, 80 * MS, 400 * MS];

/// A response on its way to a client.
#[derive(Debug)]
pub(super) struct Sent {
    pub(super) response: Response,
    /// An error ends the stream.
    pub(super) pairs: Result<Vec<EventPairs>, Unreadable>,
    /// The revision that the member had published when it sent the response.
    pub(super) published: Revision,
}

/// A connection for the responses of a stream; it is gone once one end is dropped.
#[derive(Debug, Default)]
pub(super) struct Connection {
    sent: RefCell<VecDeque<Sent>>,
    bytes: Cell<usize>,
    is_awaited: Cell<bool>,
}

impl Connection {
    /// The next response.
    pub(super) fn take(&self) -> Option<Sent> {
        let taken = self.sent.borrow_mut().pop_front()?;
        self.bytes.set(self.bytes.get() - size_bytes(&taken.response));
        Some(taken)
    }

    /// Whether the member has to be told that there is room again.
    pub(super) fn has_room_again(&self) -> bool {
        self.bytes.get() < ROOM_BYTES && self.is_awaited.take()
    }
}

fn size_bytes(response: &Response) -> usize {
    if let Response::Events(events) = response { events.size_bytes } else { 0 }
}

/// A request of a client, or what its connection reports.
#[derive(Debug)]
pub(super) enum Request {
    Open(StreamId, Rc<Connection>),
    Create(StreamId, Create),
    Cancel(StreamId, i64),
    AskProgress(StreamId),
    /// The stream's interval for progress notifications has passed.
    NotifyProgress(StreamId),
    HasRoom(StreamId),
    Ended(StreamId),
}

/// What is published at this member, in numbers.
#[derive(Clone, Debug, Default)]
struct Published {
    is_watched: Cell<bool>,
    newest: Rc<Cell<i64>>,
}

impl watch_loop::Published for Published {
    fn set_watched(&self, is_watched: bool) {
        self.is_watched.set(is_watched);
    }

    fn newest(&self) -> Revision {
        Revision(self.newest.get())
    }
}

/// The member's end of a connection.
#[derive(Debug)]
struct Outgoing {
    connection: Rc<Connection>,
    newest: Rc<Cell<i64>>,
}

impl Outlet for Outgoing {
    fn send(&self, next: &mut dyn FnMut() -> Option<Response>) {
        while self.connection.bytes.get() < ROOM_BYTES {
            let Some(response) = next() else { return };
            self.connection.bytes.set(self.connection.bytes.get() + size_bytes(&response));
            let (pairs, published) = (EventPairs::of(&response), Revision(self.newest.get()));
            self.connection.sent.borrow_mut().push_back(Sent { response, pairs, published });
        }
        self.connection.is_awaited.set(true);
    }

    // A simulated client never ends its requests.
    fn complete(self) {}
}

#[derive(Debug)]
pub(super) struct Watching {
    watches: WatchLoop<Outgoing>,
    published: Published,
    changes: ChangeQueue,
    requests: VecDeque<Request>,
    is_turn_due: bool,
    read_again_after: u64,
    random: Random,
    /// For the coverage.
    met: Vec<&'static str>,
}

impl Watching {
    pub(super) fn new(seed: u64, at: At, published: Revision) -> Self {
        let which = (seed % 3) as usize;
        let limits = Limits {
            queue_bytes: QUEUE_BYTES,
            queues_bytes: QUEUES_BYTES,
            slice_rows: SLICE_ROWS.get(which).copied().unwrap_or(1),
            ..Limits::default()
        };
        Self {
            watches: WatchLoop::new(limits),
            published: Published { newest: Rc::new(Cell::new(published.0)), ..Published::default() },
            changes: ChangeQueue::new(FEED_BYTES.get(which).copied().unwrap_or(0)),
            requests: VecDeque::new(),
            is_turn_due: false,
            read_again_after: READ_AGAIN_AFTER.get(which).copied().unwrap_or(MS),
            random: Random::new(seed, PURPOSE ^ u64::from(at.incarnation) << 16),
            met: Vec::new(),
        }
    }

    /// Whether something was published that the hub has not heard of.
    pub(super) fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    fn has_work(&mut self) -> bool {
        !self.requests.is_empty() || !self.changes.is_empty() || self.watches.hub().is_behind()
    }

    /// One turn of the thread, which takes what is ready in any order.
    fn work(&mut self, view: &View) {
        let first = self.random.below(3);
        for step in first..first + 3 {
            match step % 3 {
                0 => {
                    while let Some(request) = self.requests.pop_front() {
                        if let Request::Create(_, Create { range, start, .. }) = &request
                            && (Revision(1)..view.compacted_revision()).contains(start)
                            && view.is_unchanged_in_compacted(range, *start)
                        {
                            self.met.push("quiet watch started below a compaction");
                        }
                        self.answer(request);
                        self.watches.deliver(&self.published);
                    }
                }
                1 => {
                    while let Some(changes) = self.changes.take() {
                        self.watches.hub().distribute(changes);
                        self.watches.deliver(&self.published);
                    }
                }
                _ if self.watches.hub().is_behind() => {
                    self.watches.hub().catch_up(view);
                    self.watches.deliver(&self.published);
                }
                _ => {}
            }
        }
        if self.watches.hub().is_held_up() {
            self.met.push("watcher held up by its client");
        }
    }

    fn answer(&mut self, request: Request) {
        match request {
            Request::Open(stream, connection) => {
                let newest = Rc::clone(&self.published.newest);
                self.watches.open(stream, Outgoing { connection, newest });
            }
            Request::Create(stream, request) => self.watches.create(stream, request, &self.published),
            Request::Cancel(stream, id) => self.watches.hub().cancel(stream, id),
            Request::AskProgress(stream) => self.watches.hub().request_progress(stream),
            Request::NotifyProgress(stream) => self.watches.hub().notify_progress(stream),
            Request::HasRoom(stream) => self.watches.has_room(stream),
            Request::Ended(stream) => self.watches.close(stream),
        }
    }

    /// The thread may work at any moment of the applier's work.
    fn may_work(&mut self, view: &View) {
        if self.has_work() && self.random.chance(200) {
            self.work(view);
        }
    }
}

/// Whoever reads what a member's applier publishes.
pub(super) struct Readers<'a> {
    pub(super) view: &'a mut View,
    pub(super) view_index: &'a mut Index,
    pub(super) watching: &'a mut Watching,
}

impl Readers<'_> {
    /// Notes what an install meets.
    pub(super) fn install(&mut self) {
        let hub = self.watching.watches.hub();
        if hub.is_behind() || hub.is_held_up() {
            self.watching.met.push("snapshot installed under watchers that are behind");
        }
    }
}

impl Audience for Readers<'_> {
    fn is_watched(&self) -> bool {
        self.watching.published.is_watched.get()
    }

    fn publish(&mut self, applied: Index, view: View) {
        self.watching.may_work(self.view);
        if view.compacted_revision() > self.view.compacted_revision()
            && self.watching.watches.hub().is_behind()
        {
            self.watching.met.push("compaction during a scan");
        }
        self.watching.published.newest.set(view.revision().0);
        (*self.view, *self.view_index) = (view, applied);
        self.watching.may_work(self.view);
    }

    fn hand_over(&mut self, changes: Changes) {
        if self.watching.changes.push(changes) {
            self.watching.met.push("changes dropped before the watches took them");
        }
        self.watching.may_work(self.view);
    }
}

impl World {
    /// Requests reach a member.
    pub(super) fn take_watch_requests(&mut self, process: &mut Process, requests: Vec<Request>) -> Ending {
        if let Life::Member(running) = &mut process.life {
            running.watching.requests.extend(requests);
            self.wake_watches(process);
        }
        Ending::GoesOn
    }

    /// Makes a turn of the watches' thread due if there is work for it.
    pub(super) fn wake_watches(&mut self, process: &mut Process) {
        let Life::Member(running) = &mut process.life else { return };
        let watching = &mut running.watching;
        if watching.is_turn_due || !watching.has_work() {
            return;
        }
        watching.is_turn_due = true;
        let is_reading = watching.requests.is_empty() && watching.changes.is_empty();
        let longest = match () {
            // A probe could not tell this delay from the one that it looks for.
            () if watching.random.chance(50) && !self.probes.is_active() => TURN_LATE_AFTER,
            // Nothing else keeps a member busy at the end of a run.
            () if is_reading && !self.watchers.is_calm() => watching.read_again_after,
            () => TURN_AFTER,
        };
        let delay = watching.random.within(20, longest);
        self.after(delay, Happening::Process(process.at, Input::WatchTurn));
    }

    pub(super) fn watch_turn(&mut self, process: &mut Process) -> Ending {
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        let watching = &mut running.watching;
        watching.is_turn_due = false;
        watching.work(&running.view);
        for met in std::mem::take(&mut watching.met) {
            self.coverage.note(met);
        }
        let (queued_bytes, limit_bytes) = (watching.watches.hub().queued_bytes(), QUEUES_BYTES);
        if queued_bytes > 0 {
            self.observe(
                running.cluster,
                &Observation::Watched(Watched::Queued { member: running.own.id, queued_bytes, limit_bytes }),
            );
        }
        self.wake_watches(process);
        Ending::GoesOn
    }
}
