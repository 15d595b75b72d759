//! The body of a watch's answer: responses as long as there are any, in pieces, and a status at the end.
//!
//! The transport keeps what its client does not read. Therefore it is given at most [`UNWRITTEN_PIECES`] at a time, and one small one
//! while the pieces of all streams hold much. So clients that do not read delay nobody. Some of the client's own requests are read
//! for each piece that it takes, so its unread answers do not pile up either.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http_body::Frame;
use outrigger_core::error::Refusal;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;
use tonic::Status;
use tonic::codegen::http::HeaderMap;

use super::Ended;
use super::guard::{Guard, Verdict};
use super::message::{self, Header, Message};
use crate::api::etcd::errors::ClientError;
use crate::handle::inbox::NodeHandle;
use crate::handle::watch::Responses;

/// How much is encoded at once, and at most one small response more.
const PIECE_BYTES: usize = 16 << 10;
/// Pieces that the transport may hold.
const UNWRITTEN_PIECES: u32 = 2;
/// The size of a piece while the transport holds more than its limit for all clients.
const SMALL_PIECE_BYTES: usize = 2 << 10;

/// What the transport holds for the clients of all watches.
#[derive(Debug)]
pub(super) struct Unwritten {
    bytes: AtomicUsize,
    limit_bytes: usize,
}

impl Unwritten {
    pub(super) fn new(limit_bytes: usize) -> Arc<Self> {
        Arc::new(Self { bytes: AtomicUsize::new(0), limit_bytes })
    }
}

pub(super) struct WatchBody {
    node: Arc<NodeHandle>,
    responses: Responses,
    guard: Arc<Guard>,
    header: Header,
    /// A large response that is being encoded.
    message: Option<Message>,
    /// Reads some of the client's requests each time it is polled, and resolves when the stream must end.
    ended: Ended,
    /// Whether a piece was given to the transport since the requests were read.
    is_request_due: bool,
    unwritten: Arc<Unwritten>,
    places: PollSemaphore,
    is_over: bool,
}

/// A piece, which the transport drops once it is written.
struct Piece {
    bytes: BytesMut,
    unwritten: Arc<Unwritten>,
    _place: OwnedSemaphorePermit,
}

impl Piece {
    fn new(bytes: BytesMut, unwritten: Arc<Unwritten>, place: OwnedSemaphorePermit) -> Self {
        unwritten.bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        Self { bytes, unwritten, _place: place }
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        self.unwritten.bytes.fetch_sub(self.bytes.len(), Ordering::Relaxed);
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
        unwritten: Arc<Unwritten>,
    ) -> Self {
        let places = PollSemaphore::new(Arc::new(Semaphore::new(UNWRITTEN_PIECES as usize)));
        let header = Header::new(node.status());
        Self {
            node,
            responses,
            guard,
            header,
            message: None,
            ended,
            is_request_due: false,
            unwritten,
            places,
            is_over: false,
        }
    }

    /// Encodes what waits for the client, up to a piece of `limit` bytes.
    ///
    /// # Errors
    /// The status that ends the stream.
    fn encode(&mut self, out: &mut BytesMut, limit: usize, cx: &mut Context<'_>) -> Result<(), Status> {
        self.header.update(self.node.status());
        loop {
            if let Some(message) = &mut self.message
                && !message.encode(out, limit)
            {
                return Ok(());
            }
            self.message = None;
            if out.len() >= limit {
                return Ok(());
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
                Poll::Pending => return Ok(()),
            }
        }
    }

    fn end(&mut self, status: &Status) -> Frame<Bytes> {
        self.is_over = true;
        let mut trailers = HeaderMap::new();
        // It fails only for a text that no header can hold, after it has set the code.
        drop(status.add_header(&mut trailers));
        Frame::trailers(trailers)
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
        let is_much = this.unwritten.bytes.load(Ordering::Relaxed) >= this.unwritten.limit_bytes;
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
            let piece = Piece::new(out, Arc::clone(&this.unwritten), place);
            return Poll::Ready(Some(Ok(Frame::data(Bytes::from_owner(piece)))));
        }
        if encoded.is_ok() && this.message.as_ref().is_some_and(Message::is_measuring) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let status = match encoded {
            Ok(()) if has_listened => return Poll::Pending,
            Ok(()) => ready!(this.ended.as_mut().poll(cx)),
            Err(status) => status,
        };
        Poll::Ready(Some(Ok(this.end(&status))))
    }
}
