//! Serves the gRPC methods whose handlers may encode their own responses: those of KV and Watch.
//!
//! tonic's generated servers accept only whole messages from a handler. This adapter replaces them. It uses tonic's decoder as
//! `tonic::server::Grpc` does, so limits and statuses are the same as in the other services; `whole` is a shortcut around it.

mod whole;

use std::marker::PhantomData;
use std::slice;

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body::{Body as _, Frame};
use http_body_util::BodyExt as _;
use prost::Message;
use tonic::body::Body;
use tonic::codec::{CompressionEncoding, DecodeBuf, Decoder};
use tonic::codegen::http;
use tonic::metadata::{GRPC_CONTENT_TYPE, MetadataValue};
use tonic::{Request, Status, Streaming};

use super::answer::{Reply, Streamed};
use super::limits::gzip;
use super::limits::unread::Resumed;

/// What a service returns to the dispatcher.
#[derive(Debug)]
pub(super) enum Outgoing {
    /// The call's reservation accounts for the memory of this response.
    Response(http::Response<Body>),
    /// The framed messages of a successful call; the reservation accounts for them too.
    Small(Vec<u8>),
    /// A large response, which has its own limits.
    Large(Streamed),
}

impl From<Status> for Outgoing {
    fn from(status: Status) -> Self {
        Self::Response(status.into_http())
    }
}

/// A call in progress. It does nothing until it is polled.
pub(super) type Pending = BoxFuture<'static, Outgoing>;

/// Serves a method with one request of at most `limit` bytes and one response.
pub(super) fn unary<Q, T, F>(
    request: http::Request<Body>,
    limit: usize,
    handler: impl FnOnce(Request<Q>) -> F + Send + 'static,
) -> Pending
where
    Q: Message + Default + 'static,
    T: Message + 'static,
    F: Future<Output = Result<Reply<T>, Status>> + Send + 'static,
{
    one_request(request, limit, handler, |message| whole::framed(slice::from_ref(message)))
}

/// Serves a method with one request of at most `limit` bytes and many responses.
pub(super) fn server_streaming<Q, T, F>(
    request: http::Request<Body>,
    limit: usize,
    handler: impl FnOnce(Request<Q>) -> F + Send + 'static,
) -> Pending
where
    Q: Message + Default + 'static,
    T: Message + 'static,
    F: Future<Output = Result<Reply<Vec<T>>, Status>> + Send + 'static,
{
    one_request(request, limit, handler, |messages| whole::framed(messages))
}

fn one_request<Q, T, F>(
    request: http::Request<Body>,
    limit: usize,
    handler: impl FnOnce(Request<Q>) -> F + Send + 'static,
    encode: impl FnOnce(&T) -> Vec<u8> + Send + 'static,
) -> Pending
where
    Q: Message + Default + 'static,
    F: Future<Output = Result<Reply<T>, Status>> + Send + 'static,
{
    Box::pin(async move {
        let request = match decode_one(request, limit).await {
            Ok(request) => request,
            Err(status) => return status.into(),
        };
        match handler(request).await {
            Ok(Reply::Small(small)) => Outgoing::Small(encode(&small)),
            Ok(Reply::Large(large)) => Outgoing::Large(large),
            Err(status) => status.into(),
        }
    })
}

/// Serves a method with many requests of at most `limit` bytes each. The handler's body has the responses and the trailers.
pub(super) fn bidirectional<Q, F>(
    request: http::Request<Body>,
    limit: usize,
    handler: impl FnOnce(Request<Streaming<Q>>) -> F + Send + 'static,
) -> Pending
where
    Q: Message + Default + 'static,
    F: Future<Output = Result<Body, Status>> + Send + 'static,
{
    Box::pin(async move {
        let request = match decode(request, limit) {
            Ok(request) => request,
            Err(status) => return status.into(),
        };
        handler(request).await.map_or_else(Outgoing::from, |body| Outgoing::Response(response(body)))
    })
}

/// The response with this body, whose trailers have the status.
pub(super) fn response(body: Body) -> http::Response<Body> {
    let mut response = http::Response::new(body);
    *response.version_mut() = http::Version::HTTP_2;
    *response.headers_mut() = http::HeaderMap::with_capacity(1);
    response.headers_mut().insert(http::header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

/// The response of a successful call with these framed messages.
pub(super) fn small_response(messages: Bytes) -> http::Response<Body> {
    response(whole::body(messages))
}

fn decode<Q: Message + Default + 'static>(
    request: http::Request<Body>,
    limit: usize,
) -> Result<Request<Streaming<Q>>, Status> {
    let encoding = encoding(request.headers())?;
    let messages = |body| Streaming::new_request(Protobuf(PhantomData), body, encoding, Some(limit));
    Ok(Request::from_http(request.map(messages)))
}

/// Reads the request to its end, and keeps its first message.
async fn decode_one<Q: Message + Default + 'static>(
    mut request: http::Request<Body>,
    limit: usize,
) -> Result<Request<Q>, Status> {
    encoding(request.headers())?;
    let first = request.body_mut().frame().await;
    let data = first.as_ref().and_then(|frame| frame.as_ref().ok()).and_then(Frame::data_ref);
    if let Some(message) = data.and_then(|data| whole::message(data, limit))
        && request.body().is_end_stream()
    {
        // Keys and values are copied from a slice. Shared, they would keep the connection's read buffer in memory.
        let message = Q::decode(message).map_err(undecodable)?;
        return Ok(Request::from_http(request.map(|_| message)));
    }
    let request = request.map(|rest| Resumed::body(first, rest));
    // Boxed, so that the futures of most calls stay small.
    Box::pin(decode_first(request, limit)).await
}

/// As [`decode_one`], for a body of any form.
async fn decode_first<Q: Message + Default + 'static>(
    request: http::Request<Body>,
    limit: usize,
) -> Result<Request<Q>, Status> {
    let (mut metadata, extensions, mut messages) = decode::<Q>(request, limit)?.into_parts();
    let message = messages.message().await?.ok_or_else(|| Status::internal("Missing request message."))?;
    if let Some(trailers) = messages.trailers().await? {
        metadata.as_mut().extend(trailers.into_headers());
    }
    Ok(Request::from_parts(metadata, extensions, message))
}

/// How the request's messages are compressed. tonic's own check is private.
fn encoding(headers: &http::HeaderMap) -> Result<Option<CompressionEncoding>, Status> {
    match headers.get(&gzip::ENCODING).map(http::HeaderValue::as_bytes) {
        None | Some(b"identity") => Ok(None),
        Some(b"gzip") => Ok(Some(CompressionEncoding::Gzip)),
        Some(other) => {
            let other = str::from_utf8(other).map_or_else(|_| format!("{other:?}"), str::to_owned);
            let mut status =
                Status::unimplemented(format!("Content is compressed with `{other}` which isn't supported"));
            status.metadata_mut().insert("grpc-accept-encoding", MetadataValue::from_static("gzip,identity"));
            Err(status)
        }
    }
}

fn undecodable(error: prost::DecodeError) -> Status {
    Status::internal(error.to_string())
}

/// Decodes messages of type `T`.
struct Protobuf<T>(PhantomData<T>);

impl<T: Message + Default> Decoder for Protobuf<T> {
    type Item = T;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<T>, Status> {
        T::decode(buffer).map(Some).map_err(undecodable)
    }
}

#[cfg(test)]
mod tests;
