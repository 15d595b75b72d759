//! The bounded queue to one peer, and the stream of frames that drains it.
//!
//! When it is full, or no stream is open, a message is dropped and the caller is told, so that raft probes instead of
//! believing that it was sent.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use outrigger_core::effects::MessageClass;
use outrigger_proto::v1::{ExchangeRequest, Frame, Hello, exchange_request};

/// Messages that may wait: at most a few hundred appends of raft, and forwarded requests.
const CAPACITY_MESSAGES: usize = 8192;
/// A frame takes messages until it holds this many bytes; its last message may exceed the limit.
pub const FRAME_BYTES: usize = 1 << 20;

/// What became of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pushed {
    /// It is in the queue, perhaps in place of an older heartbeat.
    Queued,
    /// Dropped: the queue is full, because the peer is slower than the messages.
    Full,
    /// Dropped: there is no stream to the peer.
    Closed,
}

/// What was queued when a stream ended, and never left this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dropped {
    /// How many messages.
    pub messages: usize,
    /// The attempts of the proposals among them.
    pub attempts: Vec<u64>,
}

/// The queue, which the driver fills and the stream's task drains.
#[derive(Debug)]
pub struct Outbox {
    capacity_bytes: usize,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// The shortest ping on the newest connection, which leaves out the time spent in queues.
    round_trip: Duration,
    items: VecDeque<(MessageClass, Bytes)>,
    bytes: usize,
    /// The number of the stream that drains the queue; an older stream ends when it sees a newer number.
    generation: u64,
    open: bool,
    /// Whether the peer has passed the handshake. Until then, messages are only queued.
    is_released: bool,
    waker: Option<Waker>,
}

impl Outbox {
    /// A closed queue for this many bytes, and one larger message.
    #[must_use]
    pub fn new(capacity_bytes: usize) -> Self {
        Self { capacity_bytes, inner: Mutex::default() }
    }

    /// The network's round trip time to the peer; zero until it is measured.
    pub fn round_trip(&self) -> Duration {
        self.lock().round_trip
    }

    /// Sets [`Outbox::round_trip`].
    pub fn set_round_trip(&self, time: Duration) {
        self.lock().round_trip = time;
    }

    /// Queues a message.
    pub fn push(&self, class: MessageClass, bytes: Bytes) -> Pushed {
        let mut inner = self.lock();
        if !inner.open {
            return Pushed::Closed;
        }
        if class == MessageClass::Heartbeat && inner.replace_heartbeat(&bytes) {
            return Pushed::Queued;
        }
        // A member with a larger `--max-request-bytes` may have proposed an entry that exceeds the whole capacity.
        let counted = if bytes.len() > self.capacity_bytes { 0 } else { bytes.len() };
        if inner.items.len() >= CAPACITY_MESSAGES || inner.bytes + counted > self.capacity_bytes {
            return Pushed::Full;
        }
        inner.bytes += bytes.len();
        inner.items.push_back((class, bytes));
        if let Some(waker) = inner.waker.take() {
            drop(inner);
            waker.wake();
        }
        Pushed::Queued
    }

    /// Opens the queue and returns the stream that drains it: the hello first, then frames after [`Outbox::release`].
    #[must_use]
    pub fn open(self: &Arc<Self>, hello: Hello) -> Frames {
        let mut inner = self.lock();
        inner.reset();
        inner.open = true;
        Frames { outbox: Arc::clone(self), generation: inner.generation, hello: Some(hello) }
    }

    /// Lets frames follow the hello, because the peer's own hello has been checked.
    pub fn release(&self) {
        let mut inner = self.lock();
        inner.is_released = true;
        if let Some(waker) = inner.waker.take() {
            drop(inner);
            waker.wake();
        }
    }

    /// Ends the stream and drops the queued messages, which would be stale by the time that a new stream is open.
    pub fn close(&self) -> Dropped {
        let mut inner = self.lock();
        let attempts = inner.items.iter().filter_map(|(class, _)| match class {
            MessageClass::Proposals(attempt) => Some(*attempt),
            MessageClass::Heartbeat | MessageClass::Raft | MessageClass::Forward => None,
        });
        let dropped = Dropped { attempts: attempts.collect(), messages: inner.items.len() };
        inner.reset();
        dropped
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn poll_frame(&self, generation: u64, context: &Context<'_>) -> Poll<Option<Vec<Bytes>>> {
        let mut inner = self.lock();
        if inner.generation != generation {
            return Poll::Ready(None);
        }
        if inner.items.is_empty() || !inner.is_released {
            inner.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        let mut messages = Vec::with_capacity(inner.items.len());
        let mut size = 0;
        while size < FRAME_BYTES
            && let Some((_, bytes)) = inner.items.pop_front()
        {
            size += bytes.len();
            messages.push(bytes);
        }
        inner.bytes -= size;
        Poll::Ready(Some(messages))
    }
}

impl Inner {
    /// Keeps only the newest heartbeat: it carries the newest commit index and ReadIndex context, and a response to that
    /// context confirms the older reads too.
    fn replace_heartbeat(&mut self, newer: &Bytes) -> bool {
        let Some((_, older)) = self.items.iter_mut().find(|(class, _)| *class == MessageClass::Heartbeat)
        else {
            return false;
        };
        self.bytes = self.bytes - older.len() + newer.len();
        *older = newer.clone();
        true
    }

    fn reset(&mut self) {
        self.items.clear();
        self.bytes = 0;
        self.generation += 1;
        self.open = false;
        self.is_released = false;
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// The request stream of one `Exchange`, which ends when the outbox is closed or opened again.
#[derive(Debug)]
pub struct Frames {
    outbox: Arc<Outbox>,
    generation: u64,
    hello: Option<Hello>,
}

impl futures::Stream for Frames {
    type Item = ExchangeRequest;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(hello) = self.hello.take() {
            let kind = Some(exchange_request::Kind::Hello(hello));
            return Poll::Ready(Some(ExchangeRequest { kind }));
        }
        self.outbox.poll_frame(self.generation, context).map(|messages| {
            let kind = Some(exchange_request::Kind::Frame(Frame { messages: messages? }));
            Some(ExchangeRequest { kind })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt, StreamExt};

    const CAPACITY_BYTES: usize = 4 << 20;

    fn next(frames: &mut Frames) -> Option<Option<Vec<Bytes>>> {
        frames.next().now_or_never().map(|item| {
            item.map(|request| match request.kind {
                Some(exchange_request::Kind::Frame(frame)) => frame.messages,
                Some(exchange_request::Kind::Hello(_)) | None => Vec::new(),
            })
        })
    }

    #[test]
    fn nothing_follows_the_hello_until_the_peer_has_passed_the_handshake() {
        let (outbox, _earlier) = opened();
        let mut frames = outbox.open(Hello::default());
        assert_eq!(outbox.push(MessageClass::Raft, "entries".into()), Pushed::Queued);
        assert_eq!([next(&mut frames), next(&mut frames)], [Some(Some(Vec::new())), None]);
        outbox.release();
        assert_eq!(next(&mut frames), Some(Some(vec!["entries".into()])));
    }

    fn opened() -> (Arc<Outbox>, Frames) {
        let outbox = Arc::new(Outbox::new(CAPACITY_BYTES));
        let mut frames = outbox.open(Hello::default());
        outbox.release();
        assert_eq!(next(&mut frames), Some(Some(Vec::new())), "the hello comes first");
        (outbox, frames)
    }

    #[test]
    fn all_that_waits_leaves_in_one_frame_in_order() {
        let (outbox, mut frames) = opened();
        assert_eq!(next(&mut frames), None, "an empty queue waits");
        for text in ["a", "b", "c"] {
            assert_eq!(outbox.push(MessageClass::Raft, Bytes::from_static(text.as_bytes())), Pushed::Queued);
        }
        assert_eq!(next(&mut frames), Some(Some(vec!["a".into(), "b".into(), "c".into()])));
        assert_eq!(next(&mut frames), None);
    }

    #[test]
    fn only_the_newest_heartbeat_is_kept() {
        let (outbox, mut frames) = opened();
        for (class, text) in [
            (MessageClass::Heartbeat, "old"),
            (MessageClass::Raft, "append"),
            (MessageClass::Heartbeat, "newer"),
            (MessageClass::Heartbeat, "newest"),
        ] {
            assert_eq!(outbox.push(class, Bytes::from_static(text.as_bytes())), Pushed::Queued);
        }
        assert_eq!(next(&mut frames), Some(Some(vec!["newest".into(), "append".into()])));
    }

    #[test]
    fn a_frame_is_bounded_and_the_rest_follows() {
        let (outbox, mut frames) = opened();
        let big = Bytes::from(vec![7; FRAME_BYTES]);
        outbox.push(MessageClass::Raft, big.clone());
        outbox.push(MessageClass::Raft, Bytes::from_static(b"x"));
        assert_eq!(next(&mut frames), Some(Some(vec![big])));
        assert_eq!(next(&mut frames), Some(Some(vec!["x".into()])));
    }

    #[test]
    fn a_full_queue_refuses_by_count_and_by_bytes() {
        let (outbox, _frames) = opened();
        for _ in 0..CAPACITY_MESSAGES {
            assert_eq!(outbox.push(MessageClass::Forward, Bytes::from_static(b"f")), Pushed::Queued);
        }
        assert_eq!(outbox.push(MessageClass::Raft, Bytes::from_static(b"r")), Pushed::Full);

        let (outbox, _frames) = opened();
        assert_eq!(outbox.push(MessageClass::Raft, vec![0; CAPACITY_BYTES].into()), Pushed::Queued);
        assert_eq!(outbox.push(MessageClass::Raft, Bytes::from_static(b"r")), Pushed::Full);
    }

    #[test]
    fn one_message_may_exceed_the_capacity() {
        let (outbox, mut frames) = opened();
        let huge = Bytes::from(vec![0; CAPACITY_BYTES + 1]);
        outbox.push(MessageClass::Heartbeat, Bytes::from_static(b"h"));
        assert_eq!(outbox.push(MessageClass::Raft, huge.clone()), Pushed::Queued);
        assert_eq!(outbox.push(MessageClass::Raft, huge.clone()), Pushed::Full);
        assert!(next(&mut frames).is_some());
        assert_eq!(outbox.push(MessageClass::Raft, huge), Pushed::Queued);
    }

    #[test]
    fn without_a_stream_nothing_is_kept() {
        let outbox = Arc::new(Outbox::new(CAPACITY_BYTES));
        assert_eq!(outbox.push(MessageClass::Raft, Bytes::from_static(b"r")), Pushed::Closed);
        let mut first = outbox.open(Hello::default());
        outbox.release();
        next(&mut first);
        outbox.push(MessageClass::Proposals(6), Bytes::from_static(b"left"));
        assert!(next(&mut first).is_some());
        outbox.push(MessageClass::Raft, Bytes::from_static(b"stale"));
        outbox.push(MessageClass::Proposals(7), Bytes::from_static(b"stale"));
        assert_eq!(outbox.close(), Dropped { messages: 2, attempts: vec![7] });
        assert_eq!(next(&mut first), Some(None), "a closed stream ends");
        let mut second = outbox.open(Hello::default());
        outbox.release();
        next(&mut second);
        assert_eq!(next(&mut second), None, "what was queued for the old stream is gone");
    }
}
