//! The body of a watch's answer: responses as long as there are any, in pieces, and a status at the end.
//!
//! The transport keeps what its client does not read. Therefore it is given at most [`UNWRITTEN_PIECES`] at a time, and one small one
//! while the pieces of all streams hold much. So clients that do not read delay nobody. Some of the client's own requests are read
//! for each piece that it takes, so its unread answers do not pile up either.
//!
//! The body is polled on the consensus thread. A piece whose first value must be read from the disk is encoded on another one.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use http_body::Frame;
use outrigger_core::error::Refusal;
use outrigger_core::values::{Access, NoCopy, Unreadable};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;
use tonic::Status;
use tonic::codegen::http::HeaderMap;

use super::Ended;
use super::guard::{Guard, Verdict};
use super::message::{self, Header, Message};
use super::parts::Pause;
use crate::api::etcd::errors::ClientError;
use crate::api::etcd::limits::PortLimits;
use crate::handle::inbox::NodeHandle;
use crate::handle::watch::Responses;

/// How much is encoded at once, and at most one small response more.
const PIECE_BYTES: usize = 16 << 10;
/// Pieces that the transport may hold.
const UNWRITTEN_PIECES: u32 = 2;
/// The size of a piece while the transport holds more than its limit for all clients.
const SMALL_PIECE_BYTES: usize = 2 << 10;

type Encoded = Result<(Message, Piece), Unreadable>;

pub(super) struct WatchBody {
    node: Arc<NodeHandle>,
    responses: Responses,
    guard: Arc<Guard>,
    header: Header,
    /// A response that is encoded piece by piece.
    message: Option<Message>,
    /// Has that response instead, while another thread encodes its next piece.
    reading: Option<BoxFuture<'static, Result<Encoded, ClientError>>>,
    /// Reads some of the client's requests each time it is polled, and resolves when the stream must end.
    ended: Ended,
    /// Whether a piece was given to the transport since the requests were read.
    is_request_due: bool,
    limits: Arc<PortLimits>,
    places: PollSemaphore,
    is_over: bool,
}

/// A piece, which the transport drops once it is written.
struct Piece {
    bytes: BytesMut,
    limits: Arc<PortLimits>,
    _place: OwnedSemaphorePermit,
}

impl Piece {
    fn new(bytes: BytesMut, limits: Arc<PortLimits>, place: OwnedSemaphorePermit) -> Self {
        limits.unread_watch_bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        Self { bytes, limits, _place: place }
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        self.limits.unread_watch_bytes.fetch_sub(self.bytes.len(), Ordering::Relaxed);
    }
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl WatchBody {
    pub(super) fn new(
        node: Arc<NodeHandle>,
        responses: Responses,
        guard: Arc<Guard>,
        ended: Ended,
        limits: Arc<PortLimits>,
    ) -> Self {
        let places = PollSemaphore::new(Arc::new(Semaphore::new(UNWRITTEN_PIECES as usize)));
        let header = Header::new(node.status());
        Self {
            node,
            responses,
            guard,
            header,
            message: None,
            reading: None,
            ended,
            is_request_due: false,
            limits,
            places,
            is_over: false,
        }
    }

    /// Encodes what waits for the client, up to a piece of `limit` bytes. Returns why a message is unfinished.
    ///
    /// # Errors
    /// The status that ends the stream.
    fn encode(
        &mut self,
        out: &mut BytesMut,
        limit: usize,
        cx: &mut Context<'_>,
    ) -> Result<Option<Pause>, Status> {
        self.header.update(self.node.status());
        loop {
            if let Some(message) = &mut self.message
                && let Err(pause) = message.encode(out, limit, &self.limits.held_values, Access::NonBlocking)
            {
                return Ok(Some(pause));
            }
            self.message = None;
            if out.len() >= limit {
                return Ok(None);
            }
            match self.responses.poll_next(cx) {
                Poll::Ready(Some(response)) => {
                    let (response, cancel_reason) = match self.guard.review(response) {
                        Verdict::Send(response) => (response, None),
                        Verdict::Explain(response, reason) => (response, Some(reason)),
                        Verdict::Skip => continue,
                        Verdict::End(status) => return Err(status),
                    };
                    self.message = message::encode(response, cancel_reason, &mut self.header, out);
                }
                Poll::Ready(None) if self.responses.is_complete() => return Err(Status::ok("")),
                // Clients go on with another member.
                Poll::Ready(None) => return Err(ClientError::from(Refusal::Stopped).into()),
                Poll::Pending => return Ok(None),
            }
        }
    }

    /// Starts encoding the next piece of the message on a thread that may block.
    fn start_reading(&mut self, limit: usize, place: OwnedSemaphorePermit) {
        let Some(mut message) = self.message.take() else { return };
        let limits = Arc::clone(&self.limits);
        self.reading = Some(Box::pin(self.limits.event_readers.spawn(move || {
            let mut out = BytesMut::new();
            match message.encode(&mut out, limit, &limits.held_values, Access::Blocking) {
                Err(Pause::Failed(error)) => Err(error),
                // The next poll finds out whether the message is finished.
                Ok(()) | Err(Pause::Full | Pause::Measuring | Pause::Cold) => {
                    Ok((message, Piece::new(out, limits, place)))
                }
            }
        })));
    }

    fn poll_reading(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(reading) = &mut self.reading else { return Poll::Ready(None) };
        let read = ready!(reading.as_mut().poll(cx));
        self.reading = None;
        Poll::Ready(Some(Ok(match read {
            Ok(Err(error)) => self.end(&unreadable(error)),
            Ok(Ok((message, piece))) => {
                (self.message, self.is_request_due) = (Some(message), true);
                Frame::data(Bytes::from_owner(piece))
            }
            Err(error) => self.end(&error.into()),
        })))
    }

    fn end(&mut self, status: &Status) -> Frame<Bytes> {
        self.is_over = true;
        let mut trailers = HeaderMap::new();
        // It fails only for a text that no header can hold, after it has set the code.
        drop(status.add_header(&mut trailers));
        Frame::trailers(trailers)
    }
}

/// After `UNAVAILABLE` a client resumes its watchers, and those that are behind a compaction are then canceled one by one.
fn unreadable(error: Unreadable) -> Status {
    match error.cause {
        NoCopy::Compacted => Status::unavailable(format!("etcdserver: {error}")),
        NoCopy::Lost | NoCopy::NotNow => ClientError::from(error).into(),
    }
}

impl http_body::Body for WatchBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if this.is_over {
            return Poll::Ready(None);
        }
        if this.reading.is_some() {
            return this.poll_reading(cx);
        }
        let is_much =
            this.limits.unread_watch_bytes.load(Ordering::Relaxed) >= this.limits.max_unread_watch_bytes;
        let (limit, places) = if is_much { (SMALL_PIECE_BYTES, UNWRITTEN_PIECES) } else { (PIECE_BYTES, 1) };
        // The semaphore is never closed.
        let Some(place) = ready!(this.places.poll_acquire_many(cx, places)) else { return Poll::Ready(None) };
        let has_listened = std::mem::take(&mut this.is_request_due);
        if has_listened && let Poll::Ready(status) = this.ended.as_mut().poll(cx) {
            return Poll::Ready(Some(Ok(this.end(&status))));
        }
        let mut out = BytesMut::new();
        let encoded = this.encode(&mut out, limit, cx);
        if !out.is_empty() {
            this.is_request_due = true;
            let piece = Piece::new(out, Arc::clone(&this.limits), place);
            return Poll::Ready(Some(Ok(Frame::data(Bytes::from_owner(piece)))));
        }
        let status = match encoded {
            Ok(Some(Pause::Cold)) => {
                this.start_reading(limit, place);
                return this.poll_reading(cx);
            }
            Ok(Some(Pause::Measuring | Pause::Full)) => {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            Ok(Some(Pause::Failed(error))) => unreadable(error),
            Ok(None) if has_listened => return Poll::Pending,
            Ok(None) => ready!(this.ended.as_mut().poll(cx)),
            Err(status) => status,
        };
        Poll::Ready(Some(Ok(this.end(&status))))
    }
}
