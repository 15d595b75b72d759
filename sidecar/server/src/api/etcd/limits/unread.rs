//! Small answers on their way: each counts as unread on its connection until it is written there.
//!
//! Large answers have slots of their own (`large`). A small one is encoded at once, so that its length is known, and
//! so that it holds no rows of the key space while it waits. The transport drops its bytes once they are written, which
//! ends the count.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http_body::{Body as _, Frame};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::header::CONTENT_TYPE;
use tonic::codegen::http::{HeaderValue, Response};

use crate::net::listener::{Requests, Unread};

/// The response, counted as unread until it is written.
pub(in crate::api) fn count(response: Response<Body>, connection: &Requests) -> Response<Body> {
    let (mut head, mut body) = response.into_parts();
    if body.is_end_stream() {
        // A refusal has only headers: one header's value is counted, and dropped once it is written.
        if let Some(value) = head.headers.get_mut(CONTENT_TYPE) {
            let counted = counted(Bytes::copy_from_slice(value.as_bytes()), connection);
            if let Ok(mut counted) = HeaderValue::from_maybe_shared(counted) {
                // HPACK keeps other values for the connection's life, to compress later headers (RFC 7541 §6.2.3).
                counted.set_sensitive(true);
                *value = counted;
            }
        }
        return Response::from_parts(head, body);
    }
    let first = match Pin::new(&mut body).poll_frame(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(Some(Ok(frame))) => Some(Ok(frame.map_data(|data| counted(data, connection)))),
        Poll::Ready(Some(Err(status))) => Some(Err(status)),
        // The message of a unary answer is ready at the first poll.
        Poll::Ready(None) | Poll::Pending => None,
    };
    Response::from_parts(head, Resumed::body(first, body))
}

/// The bytes, which count as unread on the connection until they are dropped.
pub(in crate::api) fn counted(bytes: impl AsRef<[u8]> + Send + 'static, connection: &Requests) -> Bytes {
    let _unread = connection.answered(bytes.as_ref().len());
    Bytes::from_owner(Counted { bytes, _unread })
}

/// As [`counted`], for one of many messages of a stream.
pub(in crate::api) fn counted_in_stream(bytes: Bytes, connection: &Requests) -> Bytes {
    let _unread = connection.sent(bytes.len());
    Bytes::from_owner(Counted { bytes, _unread })
}

struct Counted<B> {
    bytes: B,
    _unread: Unread,
}

impl<B: AsRef<[u8]>> AsRef<[u8]> for Counted<B> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

/// A body whose first frame was taken already.
pub(in crate::api::etcd) struct Resumed {
    first: Option<Result<Frame<Bytes>, Status>>,
    rest: Body,
}

impl Resumed {
    pub(in crate::api::etcd) fn body(first: Option<Result<Frame<Bytes>, Status>>, rest: Body) -> Body {
        Body::new(Self { first, rest })
    }
}

impl http_body::Body for Resumed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        match this.first.take() {
            Some(first) => Poll::Ready(Some(first)),
            None => Pin::new(&mut this.rest).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.rest.is_end_stream()
    }
}
