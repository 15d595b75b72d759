//! The watches of a running node: one thread runs the hub of `outrigger_core::watch` for all streams.
//!
//! The applier leaves its changes in the [`crate::handle::publication::Feed`]; the thread gives them to the hub, and the hub's responses to the streams. A
//! stream takes its responses as fast as its client reads them. All streams end with the node.

mod pace;
mod stream;
mod worker;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;

use outrigger_core::error::Refusal;
use outrigger_core::watch::{Counts, Create, StreamId};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

pub use stream::{Requests, Responses};

use crate::handle::publication::Publication;
use stream::{HandedOver, Outgoing};
use worker::Worker;

/// Requests that wait for the thread; more wait in their connections.
const MAX_REQUESTS: usize = 1024;

/// A request of a stream.
#[derive(Debug)]
enum Request {
    Create(StreamId, Create),
    Cancel(StreamId, i64),
    AskProgress(StreamId),
    NotifyProgress(StreamId),
    /// The client asks for nothing more.
    Finish(StreamId),
}

/// What a stream's end for responses says. Sending it never waits.
#[derive(Debug)]
enum Signal {
    /// A client has opened the stream.
    Opened(StreamId, Outgoing),
    /// The client has taken what it was sent.
    HasRoom(StreamId),
    /// The client has gone.
    Ended(StreamId),
}

/// The owner's handle to the thread.
#[derive(Debug)]
pub struct WatchThread {
    stop: CancellationToken,
    thread: JoinHandle<()>,
}

/// Opens streams of watches; cheap to clone.
#[derive(Clone, Debug)]
pub struct Watches {
    requests: mpsc::Sender<Request>,
    signals: mpsc::UnboundedSender<Signal>,
    handed_over: HandedOver,
    ample_until_bytes: usize,
    last_stream: Arc<AtomicU64>,
}

/// Where the watches' thread records what it does.
pub trait Recorder: std::fmt::Debug + Send + 'static {
    /// Records what has changed since `before`, which is of the same hub.
    fn record(&self, before: &Counts, now: &Counts);
}

impl WatchThread {
    /// Starts the thread over what the applier publishes.
    ///
    /// # Errors
    /// When the system cannot start a thread.
    pub fn start(published: Arc<Publication>, metrics: impl Recorder) -> std::io::Result<(Self, Watches)> {
        let (requests, asked) = mpsc::channel(MAX_REQUESTS);
        // At most three signals wait for each stream.
        let (signals, signalled) = mpsc::unbounded_channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let stop = CancellationToken::new();
        let ample_until_bytes = published.watch_buffers().handed_over_bytes;
        let worker = Worker::new(published, Box::new(metrics), asked, signalled);
        let stopped = stop.clone().cancelled_owned();
        let thread = std::thread::Builder::new().name("watch".to_string()).spawn(move || {
            runtime.block_on(worker.run(stopped));
        })?;
        let watches = Watches {
            requests,
            signals,
            handed_over: Arc::default(),
            ample_until_bytes,
            last_stream: Arc::default(),
        };
        Ok((Self { stop, thread }, watches))
    }

    /// Ends all streams, and joins the thread.
    pub fn stop(self) {
        self.stop.cancel();
        drop(self.thread.join());
    }
}

impl Watches {
    /// Opens a stream, without waiting for the thread: HTTP/2 closes a connection on which the first requests of about a thousand
    /// streams stay unread.
    ///
    /// # Errors
    /// `Stopped` when the node has ended.
    pub async fn open(&self) -> Result<(Requests, Responses), Refusal> {
        let stream = StreamId(self.last_stream.fetch_add(1, Ordering::Relaxed));
        let (outgoing, responses) = stream::channel(
            stream,
            self.signals.clone(),
            Arc::clone(&self.handed_over),
            self.ample_until_bytes,
        );
        self.signals.send(Signal::Opened(stream, outgoing)).map_err(|_| Refusal::Stopped)?;
        Ok((Requests::new(stream, self.requests.clone()), responses))
    }
}
