//! The body of an HTTP/2 request.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::{Reason, RecvStream};
use http_body::{Body, Frame, SizeHint};
use tonic::codegen::http::Request;
use tonic::codegen::http::header::CONTENT_LENGTH;

/// A body that opens the client's window again for each frame that is read.
pub(in crate::api::etcd::port) struct RequestBody {
    stream: RecvStream,
    /// What is left of the `content-length`, if the request has one. h2 checks that the data has this length.
    remaining_bytes: Option<u64>,
}

impl RequestBody {
    pub(super) fn wrap(request: Request<RecvStream>) -> Request<Self> {
        let length = request.headers().get(CONTENT_LENGTH);
        let remaining_bytes = length.and_then(|length| length.to_str().ok()?.parse().ok());
        request.map(|stream| Self { stream, remaining_bytes })
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Frame<Bytes>>, h2::Error>> {
        let Some(data) = ready!(self.stream.poll_data(cx)).transpose()? else {
            return self.stream.poll_trailers(cx).map_ok(|trailers| trailers.map(Frame::trailers));
        };
        // It fails only for more bytes than were received.
        drop(self.stream.flow_control().release_capacity(data.len()));
        self.remaining_bytes = self.remaining_bytes.map(|bytes| bytes.saturating_sub(data.len() as u64));
        Poll::Ready(Ok(Some(Frame::data(data))))
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        Poll::Ready(match ready!(self.get_mut().poll_next(cx)) {
            // A reset without an error only ends the body (RFC 9113 §8.1).
            Err(error) if error.reason() == Some(Reason::NO_ERROR) => None,
            frame => frame.transpose(),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.remaining_bytes.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}
