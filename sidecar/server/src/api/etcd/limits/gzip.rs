//! Paces gzip requests.
//!
//! tonic inflates a message at once, up to the decoding limit, on the thread that also runs Raft. Two KiB can inflate to two MiB,
//! so a few hundred such requests in a row would delay heartbeats. Here they take turns, and other tasks run in between.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body::Frame;
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, HeaderName, Request};

/// What a message on a watch or keepalive stream may inflate to: tonic keeps that buffer until the stream ends.
pub(in crate::api::etcd) const STREAM_MESSAGE_BYTES: usize = 64 << 10;
/// The header that names a request's compression.
pub(in crate::api::etcd) static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

pub(in crate::api::etcd) fn is_compressed(headers: &HeaderMap) -> bool {
    headers.get(&ENCODING).is_some_and(|encoding| encoding == "gzip")
}

/// The turn that all gzip requests of the port share.
#[derive(Clone, Debug)]
pub(in crate::api::etcd) struct Pacer(Arc<Semaphore>);

impl Default for Pacer {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

impl Pacer {
    pub(in crate::api::etcd) fn pace(&self, request: Request<Body>) -> Request<Body> {
        request.map(|body| Body::new(Paced { body, turn: Arc::clone(&self.0), waiting: None }))
    }
}

struct Paced {
    body: Body,
    turn: Arc<Semaphore>,
    /// Resolves with the next frame, or with the end, once it is its turn.
    waiting: Option<BoxFuture<'static, Option<Frame<Bytes>>>>,
}

impl http_body::Body for Paced {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        loop {
            if let Some(waiting) = &mut this.waiting {
                let frame = ready!(waiting.as_mut().poll(cx));
                this.waiting = None;
                return Poll::Ready(frame.map(Ok));
            }
            // The end waits for a turn too, because a single request is inflated only then (`limits::incomplete`).
            let frame = match ready!(Pin::new(&mut this.body).poll_frame(cx)).transpose() {
                Ok(frame) => frame,
                Err(status) => return Poll::Ready(Some(Err(status))),
            };
            // A task of its own, because a stream is not polled while its client does not read, and must not keep the turn then.
            let turn = Arc::clone(&this.turn);
            let turn = tokio::spawn(async move {
                let _turn = turn.acquire().await;
                tokio::task::yield_now().await;
            });
            this.waiting = Some(Box::pin(async move {
                drop(turn.await);
                frame
            }));
        }
    }

    fn is_end_stream(&self) -> bool {
        self.waiting.is_none() && self.body.is_end_stream()
    }
}
