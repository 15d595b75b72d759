//! Counts the bytes of request and response bodies.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Frame, SizeHint};
use prometheus_client::metrics::counter::Counter;
use tonic::body::Body;
use tonic::codegen::http::Response;

/// A body that adds its bytes to a counter, if it has one.
pub(super) struct Metered<B> {
    pub(super) body: B,
    pub(super) bytes: Option<Counter>,
}

impl<B: http_body::Body<Data = Bytes> + Unpin> http_body::Body for Metered<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = self.get_mut();
        let frame = ready!(Pin::new(&mut this.body).poll_frame(cx));
        if let (Some(Ok(frame)), Some(bytes)) = (&frame, &this.bytes)
            && let Some(data) = frame.data_ref()
        {
            bytes.inc_by(data.len() as u64);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A response whose body will be [`Metered`]. It has a type of its own, because a closure would need another allocation.
pub(super) struct MeteredResponse<F> {
    pub(super) response: F,
    pub(super) bytes: Option<Counter>,
}

impl<F: Future<Output = Result<Response<Body>, Infallible>> + Unpin> Future for MeteredResponse<F> {
    type Output = Result<Response<Metered<Body>>, Infallible>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let Ok(response) = ready!(Pin::new(&mut this.response).poll(cx));
        Poll::Ready(Ok(response.map(|body| Metered { body, bytes: this.bytes.take() })))
    }
}
