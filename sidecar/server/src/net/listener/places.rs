//! The places of a port, and which connection is closed for a new one when the port is full.
//!
//! A new connection never waits. A quarter of the places is reserved for connections without a complete request, so
//! that a new one has time to send its request while many others arrive. If there are more of them, the oldest of them
//! is closed; otherwise the connection whose last request is longest ago. A connection with an open stream, such as a
//! watch, is never closed for another one.
//!
//! With [`Protection::local_first`], local connections (the pod's own application) are closed last, and only for each
//! other. A few of them are admitted even over the limit. Addresses do not matter otherwise, because many clients share
//! one behind NAT or a service mesh.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Context;
use std::time::Duration;

use futures::task::AtomicWaker;
use tokio::sync::Notify;
use tokio::time::Instant;

/// One place in this many is reserved for connections without a complete request.
const RESERVE_DIVISOR: usize = 4;
/// The most local connections that are admitted over the limit.
pub(super) const LOCAL_PLACES: usize = 256;

/// Which connections are not replaced by a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protection {
    /// How long a connection keeps its place after a complete request.
    pub after_request: Duration,
    /// Whether connections to a loopback address are kept against all others.
    pub local_first: bool,
}

/// The places of one port.
#[derive(Debug)]
pub(super) struct Places {
    limit: usize,
    protection: Protection,
    /// Bytes of calls without an answer, and (`unread`) of answers that were not read.
    pub(super) calls: AtomicUsize,
    pub(super) unread: AtomicUsize,
    /// The limit of both together.
    pub(super) call_limit: usize,
    /// Notified when the unread bytes fall to half of that limit.
    pub(super) lowered: Notify,
    /// Until when, in the time of [`Places::now`], refused calls do not search for a slow reader again.
    pub(super) no_slow_reader_until: AtomicU64,
    started: Instant,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
pub(super) struct Taken {
    next: u64,
    /// Connections to a loopback address, if `local_first` is set.
    local: Group,
    remote: Group,
    /// Whether the log already says that the port is full.
    is_told: bool,
}

/// Connections by age: the first is the oldest.
#[derive(Debug, Default)]
struct Group {
    /// Connections without a complete request.
    opening: BTreeMap<u64, Arc<State>>,
    /// Connections that have sent a complete request and have no stream, by [`State::idle_key`].
    idle: BTreeMap<(u64, u64), Arc<State>>,
    /// Connections with an open stream.
    streaming: BTreeMap<u64, Arc<State>>,
}

/// The state that a connection shares with its port.
pub(super) struct State {
    pub(super) places: Arc<Places>,
    id: u64,
    is_local: bool,
    /// Bytes of answers that this connection's client has not read.
    pub(super) unread: AtomicUsize,
    /// Since when there are unread bytes, in the time of [`Places::now`].
    pub(super) unread_since: AtomicU64,
    must_close: AtomicBool,
    waker: AtomicWaker,
    /// Milliseconds from the port's start, plus one; 0 before the first complete request.
    last_request: AtomicU64,
    /// What `last_request` was when the connection was put into [`Group::idle`]; changed only under the lock.
    idle_since: AtomicU64,
    open_streams: AtomicUsize,
}

/// A connection's place, which is free again when this is dropped.
#[derive(Debug)]
pub(super) struct Place(Requests);

/// Counts a connection's requests and what they hold.
#[derive(Clone, Debug)]
pub struct Requests(pub(super) Arc<State>);

/// An open stream. Its connection is not replaced until this is dropped.
#[derive(Debug)]
pub struct OpenStream(Requests);

/// The result of asking for a place.
#[derive(Debug)]
pub(super) struct Admission {
    /// `None` if the connection is turned away.
    pub(super) place: Option<Place>,
    /// There was no free place.
    pub(super) was_full: bool,
    /// The port has just become full; this is reported again only after half of its places were free.
    pub(super) has_become_full: bool,
}

impl std::fmt::Debug for State {
    /// Omits the places, because they hold this state.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("State").field("id", &self.id).finish_non_exhaustive()
    }
}

impl State {
    fn idle_key(&self) -> (u64, u64) {
        (self.idle_since.load(Ordering::Relaxed), self.id)
    }

    /// Moves the connection to where it now belongs in its group, unless it was replaced.
    fn regroup(&self) {
        let mut taken = self.places.taken();
        let group = taken.group(self.is_local);
        if let Some(state) = group.remove(self) {
            group.insert(state);
        }
    }

    pub(super) fn must_close(&self) -> bool {
        self.must_close.load(Ordering::Acquire)
    }

    pub(super) fn close(&self) {
        self.must_close.store(true, Ordering::Release);
        self.waker.wake();
    }
}

impl Taken {
    /// All connections, each with whether it is in the group `local`.
    pub(super) fn connections(&self) -> impl Iterator<Item = (&Arc<State>, bool)> {
        [&self.local, &self.remote]
            .into_iter()
            .flat_map(|group| {
                group.opening.values().chain(group.idle.values()).chain(group.streaming.values())
            })
            .map(|state| (state, state.is_local))
    }

    fn group(&mut self, is_local: bool) -> &mut Group {
        if is_local { &mut self.local } else { &mut self.remote }
    }
}

impl Group {
    fn len(&self) -> usize {
        self.opening.len() + self.idle.len() + self.streaming.len()
    }

    fn insert(&mut self, state: Arc<State>) {
        let last_request = state.last_request.load(Ordering::Relaxed);
        if state.open_streams.load(Ordering::Relaxed) > 0 {
            self.streaming.insert(state.id, state);
        } else if last_request == 0 {
            self.opening.insert(state.id, state);
        } else {
            state.idle_since.store(last_request, Ordering::Relaxed);
            self.idle.insert(state.idle_key(), state);
        }
    }

    fn remove(&mut self, state: &State) -> Option<Arc<State>> {
        let removed = self.opening.remove(&state.id).or_else(|| self.streaming.remove(&state.id));
        removed.or_else(|| self.idle.remove(&state.idle_key()))
    }

    /// Removes the connection to close first; `None` if each has a stream, or a request after `idle_since`.
    fn evict(&mut self, reserve: usize, idle_since: u64) -> Option<Arc<State>> {
        let idle = if self.opening.len() > reserve { None } else { self.evict_idle(idle_since) };
        idle.or_else(|| self.opening.pop_first().map(|(_, state)| state))
    }

    /// Removes the connection whose last request is longest ago, if that was no later than `idle_since`.
    ///
    /// Requests do not take the lock, so the order is corrected here, and only as far as needed.
    fn evict_idle(&mut self, idle_since: u64) -> Option<Arc<State>> {
        loop {
            let first = self.idle.first_entry().filter(|first| first.key().0 <= idle_since)?;
            let ((sorted_at, _), state) = first.remove_entry();
            if state.last_request.load(Ordering::Relaxed) == sorted_at {
                return Some(state);
            }
            self.insert(state);
        }
    }
}

impl Places {
    pub(super) fn new(limit: usize, protection: Protection, call_limit: usize) -> Arc<Self> {
        Arc::new(Self {
            limit,
            protection,
            calls: AtomicUsize::new(0),
            unread: AtomicUsize::new(0),
            call_limit,
            lowered: Notify::new(),
            no_slow_reader_until: AtomicU64::new(0),
            started: Instant::now(),
            taken: Mutex::default(),
        })
    }

    pub(super) fn taken(&self) -> MutexGuard<'_, Taken> {
        // A panic leaves no change half done, so a poisoned lock can be used.
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Milliseconds since the port was opened, plus one.
    pub(super) fn now(&self) -> u64 {
        milliseconds(self.started.elapsed()).saturating_add(1)
    }

    /// Gives a connection a free place, or else that of another connection.
    pub(super) fn admit(self: &Arc<Self>, is_to_loopback: bool) -> Admission {
        let is_local = self.protection.local_first && is_to_loopback;
        let mut taken = self.taken();
        let count = taken.local.len() + taken.remote.len();
        let is_full = count >= self.limit;
        let has_become_full = is_full && !taken.is_told;
        taken.is_told = is_full || (taken.is_told && count > self.limit / 2);
        let is_extra = is_local && taken.local.len() < self.limit.div_ceil(RESERVE_DIVISOR).min(LOCAL_PLACES);
        let replaced = if is_full && !is_extra { self.replace(&mut taken, is_local) } else { None };
        if is_full && !is_extra && replaced.is_none() {
            return Admission { place: None, was_full: true, has_become_full };
        }
        let id = taken.next;
        taken.next += 1;
        let state = Arc::new(State {
            places: Arc::clone(self),
            id,
            is_local,
            unread: AtomicUsize::new(0),
            unread_since: AtomicU64::new(0),
            must_close: AtomicBool::new(false),
            waker: AtomicWaker::new(),
            last_request: AtomicU64::new(0),
            idle_since: AtomicU64::new(0),
            open_streams: AtomicUsize::new(0),
        });
        taken.group(is_local).insert(Arc::clone(&state));
        drop(taken);
        // A waker runs foreign code, which must not run under the lock.
        if let Some(replaced) = replaced {
            replaced.close();
        }
        Admission { place: Some(Place(Requests(state))), was_full: is_full, has_become_full }
    }

    /// Removes the connection that must make room, if there is one.
    fn replace(&self, taken: &mut Taken, for_local: bool) -> Option<Arc<State>> {
        let (now, reserve) = (self.now(), self.limit / RESERVE_DIVISOR);
        let idle_since = now.saturating_sub(milliseconds(self.protection.after_request));
        let remote = taken.remote.evict(reserve, idle_since);
        if remote.is_some() || !for_local {
            return remote;
        }
        taken.remote.evict_idle(now).or_else(|| taken.local.evict(reserve, now))
    }
}

pub(super) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Place {
    pub(super) fn requests(&self) -> &Requests {
        &self.0
    }

    /// Whether the connection has to end: another one has taken its place, or it was closed.
    pub(super) fn must_close(&self) -> bool {
        self.0.0.must_close()
    }

    /// As [`Place::must_close`]; if it need not close yet, the task is woken when it must.
    pub(super) fn poll_must_close(&self, cx: &Context<'_>) -> bool {
        self.0.0.waker.register(cx.waker());
        self.must_close()
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let Requests(state) = &self.0;
        state.places.taken().group(state.is_local).remove(state);
    }
}

impl Requests {
    /// The connection's number at its port.
    #[must_use]
    pub fn connection(&self) -> u64 {
        self.0.id
    }

    /// Notes that a request has arrived completely.
    pub fn note(&self) {
        let Self(state) = self;
        if state.last_request.swap(state.places.now(), Ordering::Relaxed) == 0 {
            state.regroup();
        }
    }

    /// Notes a stream that may be silent for a long time, such as a watch.
    #[must_use]
    pub fn open_stream(&self) -> OpenStream {
        if self.0.open_streams.fetch_add(1, Ordering::Relaxed) == 0 {
            self.0.regroup();
        }
        OpenStream(self.clone())
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        let Requests(state) = &self.0;
        if state.open_streams.fetch_sub(1, Ordering::Relaxed) == 1 {
            state.last_request.store(state.places.now(), Ordering::Relaxed);
            state.regroup();
        }
    }
}

#[cfg(test)]
mod tests;
