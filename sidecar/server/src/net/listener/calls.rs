//! The calls of a port, counted and limited from their beginning until the client has read the answer.
//!
//! A client decides how much it asks for and when it reads. HTTP/2 lets it leave every answer unread, and each unread
//! answer stays in memory. So all calls together may hold [`Limits::call_bytes`](super::Limits); over the limit, a new
//! call is refused. When unread answers hold half of the limit, all but tiny answers wait until clients have read. A
//! connection that had unread bytes during all of [`PATIENCE`] is then closed, the one with the most first. A client
//! that reads in time keeps its connection, however much it asks for.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::places::{Places, Requests, State, milliseconds};

/// How long a connection may leave something unread while memory is short.
const PATIENCE: Duration = Duration::from_secs(1);

/// The memory of a call beside its answer's bytes: the stream with its headers, and the task that serves it.
const CALL_BYTES: usize = 8 << 10;
/// The memory of a stream's message beside its bytes: its frame in the connection's send queue.
const MESSAGE_BYTES: usize = 512;
/// After a search for a slow reader that found none, how long refused calls do not start another: it visits all connections.
const SEARCH_PAUSE: Duration = Duration::from_millis(50);

/// A call that is not answered yet.
#[derive(Debug)]
pub struct Call {
    connection: Requests,
    bytes: AtomicUsize,
}

/// The bytes of an answer, which count as unread until this is dropped.
#[derive(Debug)]
pub struct Unread {
    state: Arc<State>,
    bytes: usize,
}

/// How much a port's clients have left unread.
#[derive(Clone, Debug)]
pub struct Load(pub(super) Arc<Places>);

impl Load {
    #[cfg(test)]
    pub(crate) fn without_port() -> Self {
        let limits = super::Limits::default();
        Self(Places::new(limits.connections, limits.protection, limits.call_bytes))
    }

    /// Whether unread answers hold more than half of the limit.
    #[must_use]
    pub fn is_high(&self) -> bool {
        self.0.has_much_unread()
    }

    /// Waits until unread answers hold at most half of the limit, and closes connections that do not read.
    pub async fn lowered(&self) {
        loop {
            // Created before the check, so that no notification after the check is lost.
            let next = self.0.lowered.notified();
            if !self.is_high() {
                // Wakes the next waiter only now, because each one may raise the load again.
                self.0.lowered.notify_one();
                return;
            }
            if tokio::time::timeout(PATIENCE, next).await.is_err() {
                self.0.close_slowest_reader(self.0.call_limit / 2);
            }
        }
    }

    /// As [`Load::lowered`], for a single producer that all clients depend on.
    ///
    /// They must read a quarter of the unread bytes within `PATIENCE`, so that one slow reader cannot set the pace.
    pub async fn drained(&self) {
        if !self.is_high() {
            return;
        }
        let (goal, started) = (self.0.call_limit / 8 * 3, tokio::time::Instant::now());
        while self.0.unread.load(Ordering::Relaxed) > goal {
            if started.elapsed() >= PATIENCE {
                self.0.close_slowest_reader(goal);
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

impl Requests {
    /// Counts a call that begins on this connection; `None` if there are too many.
    #[must_use]
    pub fn begin(&self) -> Option<Call> {
        self.hold(CALL_BYTES)
    }

    /// As [`Requests::begin`], for this many bytes.
    #[must_use]
    pub fn hold(&self, bytes: usize) -> Option<Call> {
        let call = Call { connection: self.clone(), bytes: AtomicUsize::new(0) };
        call.grow(bytes).then_some(call)
    }

    /// Counts an answer on this connection as unread.
    #[must_use]
    pub fn answered(&self, bytes: usize) -> Unread {
        self.unread(CALL_BYTES + bytes)
    }

    /// Counts a message as unread, on a stream whose own memory is bounded elsewhere.
    #[must_use]
    pub fn sent(&self, bytes: usize) -> Unread {
        self.unread(MESSAGE_BYTES + bytes)
    }

    fn unread(&self, bytes: usize) -> Unread {
        let Self(state) = self;
        if state.unread.fetch_add(bytes, Ordering::Relaxed) == 0 {
            state.unread_since.store(state.places.now(), Ordering::Relaxed);
        }
        state.places.unread.fetch_add(bytes, Ordering::Relaxed);
        Unread { state: Arc::clone(state), bytes }
    }

    /// How much all clients of this connection's port have left unread.
    #[must_use]
    pub fn load(&self) -> Load {
        Load(Arc::clone(&self.0.places))
    }

    /// Closes the connection, even with calls in flight.
    pub fn close(&self) {
        self.0.close();
    }
}

impl Call {
    /// The connection of the call.
    #[must_use]
    pub const fn connection(&self) -> &Requests {
        &self.connection
    }

    /// Counts more bytes until the call ends; false if there is no room for them.
    #[must_use]
    pub fn grow(&self, bytes: usize) -> bool {
        let places = &self.connection.0.places;
        let calls = places.calls.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if calls + places.unread.load(Ordering::Relaxed) <= places.call_limit {
            self.bytes.fetch_add(bytes, Ordering::Relaxed);
            return true;
        }
        places.calls.fetch_sub(bytes, Ordering::Relaxed);
        if places.has_much_unread() && places.now() >= places.no_slow_reader_until.load(Ordering::Relaxed) {
            places.close_slowest_reader(places.call_limit / 2);
        }
        false
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.connection.0.places.calls.fetch_sub(*self.bytes.get_mut(), Ordering::Relaxed);
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        self.state.unread.fetch_sub(self.bytes, Ordering::Relaxed);
        let places = &self.state.places;
        let before = places.unread.fetch_sub(self.bytes, Ordering::Relaxed);
        let half = places.call_limit / 2;
        if before > half && before - self.bytes <= half {
            places.lowered.notify_one();
        }
    }
}

impl Places {
    fn has_much_unread(&self) -> bool {
        self.unread.load(Ordering::Relaxed) > self.call_limit / 2
    }

    /// Closes the connection with the most unread bytes among those that did not read in time.
    ///
    /// One from this machine is closed only if there is no other. Nothing is closed if the open connections have at
    /// most `allowed_bytes` together.
    fn close_slowest_reader(&self, allowed_bytes: usize) {
        let unread = |state: &Arc<State>| state.unread.load(Ordering::Relaxed);
        let latest = self.now().saturating_sub(milliseconds(PATIENCE));
        let is_slow =
            |state: &Arc<State>| unread(state) > 0 && state.unread_since.load(Ordering::Relaxed) <= latest;
        let slowest = {
            let taken = self.taken();
            let open = || taken.connections().filter(|(state, _)| !state.must_close());
            let is_over = open().map(|(state, _)| unread(state)).sum::<usize>() > allowed_bytes;
            let slow = open().filter(|(state, _)| is_over && is_slow(state));
            slow.max_by_key(|(state, is_local)| (!is_local, unread(state)))
                .map(|(state, _)| Arc::clone(state))
        };
        // A waker runs foreign code, which must not run under the lock.
        if let Some(state) = slowest {
            tracing::info!(
                unread_bytes = unread(&state),
                "a client does not read its responses: closing its connection to make room"
            );
            state.close();
        } else {
            self.no_slow_reader_until.store(self.now() + milliseconds(SEARCH_PAUSE), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::places::{Place, Protection};
    use super::*;

    /// Places with room for a hundred empty calls.
    fn places() -> Arc<Places> {
        let protection = Protection { after_request: Duration::ZERO, local_first: false };
        Places::new(8, protection, 100 * CALL_BYTES)
    }

    fn place(places: &Arc<Places>) -> Place {
        places.admit(false).place.unwrap()
    }

    /// Empty answers.
    fn unread(place: &Place, count: usize) -> Vec<Unread> {
        (0..count).map(|_| place.requests().answered(0)).collect()
    }

    #[test]
    fn a_call_too_many_is_refused_and_all_is_given_back() {
        let places = places();
        let busy = place(&places);
        let begin = |count| -> Vec<Call> { (0..count).filter_map(|_| busy.requests().begin()).collect() };
        let calls = begin(101);
        assert_eq!(calls.len(), 100);
        drop(calls);
        let held = unread(&busy, 60);
        assert_eq!(begin(50).len(), 40);
        assert!(busy.requests().hold(41 * CALL_BYTES).is_none());
        assert!(!busy.must_close(), "it had no time to read");
        drop(held);
        assert_eq!(places.calls.load(Ordering::Relaxed) + places.unread.load(Ordering::Relaxed), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn the_one_with_most_unread_goes_of_those_who_had_time_to_read() {
        let places = places();
        let (slow, slower, reads) = (place(&places), place(&places), place(&places));
        let held = [unread(&slow, 20), unread(&slower, 40)];
        tokio::time::sleep(PATIENCE).await;
        let _much = unread(&reads, 45);
        let closed = || [&slow, &slower, &reads].map(|place| place.must_close());
        places.close_slowest_reader(places.call_limit / 2);
        assert_eq!(closed(), [false, true, false]);
        places.close_slowest_reader(places.call_limit / 2);
        assert_eq!(closed(), [true, true, false], "65 are more than half");
        // Closed connections still hold their bytes for a moment, for which no other connection is closed.
        places.close_slowest_reader(places.call_limit / 2);
        assert_eq!(closed(), [true, true, false]);
        drop(held);
    }

    #[tokio::test(start_paused = true)]
    async fn who_asks_for_more_waits_for_those_who_read_and_closes_those_who_do_not() {
        let places = places();
        let load = Load(Arc::clone(&places));
        load.lowered().await;
        let slow = place(&places);
        let held = unread(&slow, 60);
        let waits = tokio::spawn({
            let load = load.clone();
            async move { load.lowered().await }
        });
        tokio::task::yield_now().await;
        assert!(!waits.is_finished());
        drop(held);
        waits.await.unwrap();
        assert!(!slow.must_close(), "it has read");
        let held = unread(&slow, 60);
        let waits = tokio::spawn(async move { load.lowered().await });
        tokio::time::sleep(PATIENCE * 2).await;
        assert!(slow.must_close() && !waits.is_finished());
        drop(held);
        waits.await.unwrap();
    }
}
