//! The two ends of a stream: its client's requests, and the responses that wait for the client.
//!
//! The thread hands a stream many small responses at once, or one large one, up to its room. All others stay in the hub, which bounds
//! and withdraws them. A stream has [`ROOM_BYTES`], and more while all streams together hold little: each time that a client has
//! taken its share, the thread and the client's task have to wake each other.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use outrigger_core::watch::{Create, Response, StreamId};
use outrigger_shell::watch_loop::Outlet;
use tokio::sync::mpsc;

use super::{Request, Signal};

/// How much is handed to a stream before its client has taken anything.
const ROOM_BYTES: usize = 4 << 10;
/// The same while all streams together hold little.
const AMPLE_ROOM_BYTES: usize = 512 << 10;

/// What was handed to all streams and is not encoded yet, in bytes.
pub(super) type HandedOver = Arc<AtomicUsize>;

/// What was handed to a stream and is not encoded yet.
#[derive(Debug)]
struct Untaken {
    bytes: AtomicUsize,
    all: HandedOver,
    /// The stream has ample room while `all` is below this.
    ample_until_bytes: usize,
    /// Whether the thread waits for room.
    is_awaited: AtomicBool,
    /// Whether nothing more can come, although the node goes on.
    is_complete: AtomicBool,
}

impl Untaken {
    fn room(&self) -> usize {
        let is_ample = self.all.load(Ordering::SeqCst) < self.ample_until_bytes;
        if is_ample { AMPLE_ROOM_BYTES } else { ROOM_BYTES }
    }
}

impl Drop for Untaken {
    fn drop(&mut self) {
        self.all.fetch_sub(*self.bytes.get_mut(), Ordering::SeqCst);
    }
}

/// Makes the thread's and the client's end of a stream's responses.
pub(super) fn channel(
    stream: StreamId,
    signals: mpsc::UnboundedSender<Signal>,
    all: HandedOver,
    ample_until_bytes: usize,
) -> (Outgoing, Responses) {
    let (sender, batches) = mpsc::unbounded_channel();
    let (bytes, is_awaited, is_complete) = Default::default();
    let untaken = Arc::new(Untaken { bytes, all, ample_until_bytes, is_awaited, is_complete });
    let outgoing = Outgoing { batches: sender, untaken: Arc::clone(&untaken) };
    let batch = Vec::new().into_iter();
    (outgoing, Responses { stream, batches, batch, batch_bytes: 0, untaken, signals })
}

/// Responses, and the memory that they hold.
#[derive(Debug, Default)]
struct Batch {
    responses: Vec<Response>,
    bytes: usize,
}

/// The thread's end of a stream.
#[derive(Debug)]
pub(super) struct Outgoing {
    batches: mpsc::UnboundedSender<Batch>,
    untaken: Arc<Untaken>,
}

impl Outgoing {
    /// How much may be sent, if anything; if not, [`Signal::HasRoom`] follows.
    fn room(&self) -> Option<usize> {
        let left = || self.untaken.room().checked_sub(self.untaken.bytes.load(Ordering::SeqCst));
        let room = || left().filter(|left| *left > 0);
        room().or_else(|| {
            self.untaken.is_awaited.store(true, Ordering::SeqCst);
            // Asked again, because the client may have taken all of it before the flag was set.
            room()
        })
    }
}

impl Outlet for Outgoing {
    fn send(&self, next: &mut dyn FnMut() -> Option<Response>) {
        while let Some(room) = self.room() {
            let mut batch = Batch::default();
            while batch.bytes < room
                && let Some(response) = next()
            {
                batch.bytes += response.size_bytes_after(batch.responses.last());
                batch.responses.push(response);
            }
            if batch.responses.is_empty() {
                return;
            }
            self.untaken.bytes.fetch_add(batch.bytes, Ordering::SeqCst);
            self.untaken.all.fetch_add(batch.bytes, Ordering::SeqCst);
            // The client may have gone; then a signal follows.
            drop(self.batches.send(batch));
        }
    }

    fn complete(self) {
        self.untaken.is_complete.store(true, Ordering::SeqCst);
    }
}

/// The responses of a stream, for its client. Dropping this ends the stream.
#[derive(Debug)]
pub struct Responses {
    stream: StreamId,
    batches: mpsc::UnboundedReceiver<Batch>,
    /// The rest of the batch that came last.
    batch: std::vec::IntoIter<Response>,
    untaken: Arc<Untaken>,
    /// What that batch held when it came.
    batch_bytes: usize,
    signals: mpsc::UnboundedSender<Signal>,
}

impl Responses {
    /// The next response, or `None` once the stream is complete or the node has ended.
    ///
    /// A batch counts as taken when this is called after its last response.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Response>> {
        if let Some(response) = self.batch.next() {
            return Poll::Ready(Some(response));
        }
        self.make_room();
        let Some(batch) = ready!(self.batches.poll_recv(cx)) else { return Poll::Ready(None) };
        self.batch_bytes = batch.bytes;
        self.batch = batch.responses.into_iter();
        Poll::Ready(self.batch.next())
    }

    /// Subtracts the batch that was taken, and tells the thread if it waits for that.
    fn make_room(&mut self) {
        let taken = std::mem::take(&mut self.batch_bytes);
        if taken == 0 {
            return;
        }
        self.untaken.all.fetch_sub(taken, Ordering::SeqCst);
        let left = self.untaken.bytes.fetch_sub(taken, Ordering::SeqCst) - taken;
        // Only at half of the room, so that each signal brings many responses.
        if left <= self.untaken.room() / 2 && self.untaken.is_awaited.swap(false, Ordering::SeqCst) {
            // The thread may have ended.
            drop(self.signals.send(Signal::HasRoom(self.stream)));
        }
    }

    /// Whether the stream ended because its client has no watcher left and asks for nothing more.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.untaken.is_complete.load(Ordering::SeqCst)
    }
}

impl Drop for Responses {
    fn drop(&mut self) {
        drop(self.signals.send(Signal::Ended(self.stream)));
    }
}

/// The requests of a stream's client.
///
/// Each waits while the thread has too many. If the node has ended, it is ignored: the responses end then.
#[derive(Debug)]
pub struct Requests {
    stream: StreamId,
    requests: mpsc::Sender<Request>,
}

impl Requests {
    pub(super) fn new(stream: StreamId, requests: mpsc::Sender<Request>) -> Self {
        Self { stream, requests }
    }

    /// Asks for a watcher.
    pub async fn create(&self, request: Create) {
        self.send(Request::Create(self.stream, request)).await;
    }

    /// Ends a watcher.
    pub async fn cancel(&self, id: i64) {
        self.send(Request::Cancel(self.stream, id)).await;
    }

    /// Asks how far all watchers are.
    pub async fn request_progress(&self) {
        self.send(Request::AskProgress(self.stream)).await;
    }

    /// Lets the watchers that want it hear how far they are.
    pub async fn notify_progress(&self) {
        self.send(Request::NotifyProgress(self.stream)).await;
    }

    /// Lets the stream end once no watcher is left, because the client asks for nothing more.
    pub async fn finish(&self) {
        self.send(Request::Finish(self.stream)).await;
    }

    async fn send(&self, request: Request) {
        drop(self.requests.send(request).await);
    }
}
