//! Decodes and encodes messages that are whole in memory, as those of nearly all unary calls are.
//!
//! tonic's codec allocates 8 KiB for each direction of a call and copies the message through it. Only a request that is valid and
//! arrives in one piece is decoded here. Any other is passed to tonic unchanged, so tonic decides on all errors of the framing.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{BufMut as _, Bytes};
use http_body::Frame;
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, HeaderValue};

/// gRPC's prefix of a message: a compression flag and the length (gRPC over HTTP/2, "Length-Prefixed-Message").
const PREFIX_BYTES: usize = 5;

/// The message, if `body` is exactly one uncompressed message of at most `limit` bytes.
pub(super) fn message(body: &[u8], limit: usize) -> Option<&[u8]> {
    let (&[0, length @ ..], message) = body.split_first_chunk::<PREFIX_BYTES>()? else { return None };
    (u32::from_be_bytes(length) as usize == message.len() && message.len() <= limit).then_some(message)
}

/// The messages with their prefixes, in a buffer of that size. They are small, so each length fits its prefix.
pub(super) fn framed(messages: &[impl Message]) -> Vec<u8> {
    let mut body = Vec::new();
    for message in messages {
        let length = message.encoded_len();
        body.reserve_exact(PREFIX_BYTES + length);
        body.put_u8(0);
        body.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
        message.encode_raw(&mut body);
    }
    body
}

/// The body of a successful call: its framed messages, then the status.
pub(super) fn body(messages: Bytes) -> Body {
    Body::new(Successful { messages: Some(messages), is_over: false })
}

struct Successful {
    messages: Option<Bytes>,
    is_over: bool,
}

impl http_body::Body for Successful {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if let Some(messages) = this.messages.take() {
            return Poll::Ready(Some(Ok(Frame::data(messages))));
        }
        if std::mem::replace(&mut this.is_over, true) {
            return Poll::Ready(None);
        }
        let mut trailers = HeaderMap::with_capacity(1);
        trailers.insert(Status::GRPC_STATUS, const { HeaderValue::from_static("0") });
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_complete_uncompressed_message_within_the_limit_is_whole() {
        assert_eq!(message(b"\0\0\0\0\x02ab", 2), Some(&b"ab"[..]));
        assert_eq!(message(b"\0\0\0\0\0", 2), Some(&b""[..]));
        let others: [&[u8]; 5] =
            [b"\0\0\0\0", b"\0\0\0\0\x02a", b"\0\0\0\0\x01ab", b"\x01\0\0\0\x02ab", b"\0\0\0\0\x03abc"];
        for body in others {
            assert_eq!(message(body, 2), None, "{}", body.escape_ascii());
        }
    }
}
