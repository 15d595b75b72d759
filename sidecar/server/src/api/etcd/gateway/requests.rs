//! Reads the JSON requests of an HTTP body within the limits on size, time and memory, and converts them to a gRPC body.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt as _, Full, StreamBody};
use outrigger_core::error::Refusal;
use prost_reflect::MessageDescriptor;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::Version;

use super::decode::decode;
use super::split::{Found, Splitter};
use crate::api::etcd::context::ClientContext;
use crate::api::etcd::limits::{MAX_JSON_BYTES, PortLimits, Upload, Workers};
use crate::api::etcd::translate;
use crate::net::listener::{Call, Requests};

/// A larger request is decoded on another thread, because the thread that serves connections also runs consensus.
const INLINE_BYTES: usize = 8 << 10;
/// How long the rest of a refused body is read. A client that is still sending would get a reset instead of the response.
const LINGER: Duration = Duration::from_secs(2);

/// The body of an HTTP request.
pub(super) struct Incoming {
    body: Body,
    has_ended: bool,
    is_http1: bool,
    upload: Upload,
    connection: Option<Requests>,
}

impl Incoming {
    pub(super) fn new(body: Body, version: Version, upload: Upload, connection: Option<Requests>) -> Self {
        Self {
            has_ended: body.is_end_stream(),
            body,
            is_http1: version != Version::HTTP_2,
            upload,
            connection,
        }
    }

    /// The next bytes, or `None` at the end. `incomplete` is the size of the request that waits for them, if there is one.
    async fn data(&mut self, incomplete: Option<usize>) -> Result<Option<Bytes>, Status> {
        if self.has_ended {
            return Ok(None);
        }
        let frame = poll_fn(|cx| {
            let polled = Pin::new(&mut self.body).poll_frame(cx);
            // A request that arrives in one piece is not counted.
            if let Some(bytes) = incomplete.filter(|bytes| *bytes > 0 || polled.is_pending())
                && let Err(status) = self.upload.hold(bytes, 0, cx)
            {
                return Poll::Ready(Some(Err(status)));
            }
            polled
        });
        let frame = frame.await.transpose()?;
        self.has_ended = frame.is_none() || self.body.is_end_stream();
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        if self.is_http1
            && !self.has_ended
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let mut body = std::mem::take(&mut self.body);
            runtime.spawn(async move {
                let discard = async { while let Some(Ok(_)) = body.frame().await {} };
                tokio::time::timeout(LINGER, discard).await.ok();
            });
        }
    }
}

/// Decodes the requests of all connections.
pub(super) struct Decoder {
    context: ClientContext,
    threads: Workers,
    /// As in etcd, a larger message gets 429 instead of 400.
    max_message_bytes: usize,
    max_json_bytes: usize,
    max_elements: usize,
}

impl Decoder {
    pub(super) fn new(context: ClientContext, limits: &PortLimits) -> Self {
        let max_message_bytes = limits.message_bytes;
        Self {
            threads: limits.json_decoders.clone(),
            max_message_bytes,
            // Room for base64, field names and whitespace.
            max_json_bytes: (2 * max_message_bytes).min(MAX_JSON_BYTES),
            max_elements: translate::max_ops_in_all(context.capacity.max_txn_ops),
            context,
        }
    }

    /// The gRPC body of a method with one request.
    ///
    /// # Errors
    /// If the request is invalid, too large or too slow.
    pub(super) async fn single(
        &self,
        descriptor: &MessageDescriptor,
        mut body: Incoming,
    ) -> Result<Body, Status> {
        self.check_size(usize::try_from(body.body.size_hint().lower()).unwrap_or(usize::MAX))?;
        let mut json = Vec::new();
        while let Some(data) = body.data(Some(json.len())).await? {
            self.check_size(json.len() + data.len())?;
            json.extend_from_slice(&data);
        }
        body.upload.complete();
        Ok(Body::new(Full::new(self.decode(descriptor, json, body.connection.as_ref()).await?)))
    }

    /// The gRPC body of a method with many requests. It ends with the first error.
    pub(super) fn stream(self: Arc<Self>, descriptor: &'static MessageDescriptor, body: Incoming) -> Body {
        let (splitter, unsplit) = (Splitter::default(), Bytes::new());
        let stream = RequestStream { decoder: self, descriptor, body, splitter, unsplit, is_first: true };
        let frames = stream::try_unfold(stream, |mut stream| async move {
            Ok::<_, Status>(stream.next().await?.map(|message| (Frame::data(message), stream)))
        });
        Body::new(StreamBody::new(frames.fuse()))
    }

    fn check_size(&self, json_bytes: usize) -> Result<(), Status> {
        if json_bytes <= self.max_json_bytes {
            return Ok(());
        }
        Err(self.too_large(format!("the JSON request has more than {} bytes", self.max_json_bytes)))
    }

    fn too_large(&self, size: String) -> Status {
        self.context.metrics.refused("too_large");
        Status::resource_exhausted(size + ": send less, or raise --max-request-bytes")
    }

    async fn decode(
        &self,
        descriptor: &MessageDescriptor,
        json: Vec<u8>,
        connection: Option<&Requests>,
    ) -> Result<Bytes, Status> {
        let max_elements = self.max_elements;
        let framed = if json.len() <= INLINE_BYTES {
            decode(descriptor, &json, max_elements)?
        } else {
            // The gRPC call has no reservation yet, or is a stream that does not count as a call.
            let too_many = || self.context.refused(Refusal::TooManyRequests);
            let _held =
                connection.map(|connection| connection.hold(json.len()).ok_or_else(too_many)).transpose()?;
            let descriptor = descriptor.clone();
            let message = self.threads.run(move || decode(&descriptor, &json, max_elements)).await??;
            Bytes::from_owner(Decoded { message, _held })
        };
        let (bytes, max) = (framed.len() - 5, self.max_message_bytes);
        if bytes > max {
            return Err(self.too_large(format!("grpc: received message larger than max ({bytes} vs. {max})")));
        }
        Ok(framed)
    }
}

/// A large message, which counts as a request in flight until its service reads it. A permission check can delay that.
struct Decoded {
    message: Bytes,
    _held: Option<Call>,
}

impl AsRef<[u8]> for Decoded {
    fn as_ref(&self) -> &[u8] {
        &self.message
    }
}

/// The requests of a watch or keepalive stream. Between requests it holds no memory and has no time limit.
struct RequestStream {
    decoder: Arc<Decoder>,
    descriptor: &'static MessageDescriptor,
    body: Incoming,
    splitter: Splitter,
    unsplit: Bytes,
    is_first: bool,
}

impl RequestStream {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let invalid = |problem| Err(Status::invalid_argument(format!("invalid JSON request: {problem}")));
        let json = loop {
            match self.splitter.push(&mut self.unsplit) {
                Found::Object(json) => break json,
                Found::OtherText if self.is_first => return invalid("the request must be an object"),
                // As in etcd, the earlier requests stay in effect.
                Found::OtherText => return Ok(None),
                Found::NeedsMore => {}
            }
            let incomplete = Some(self.splitter.buffered()).filter(|bytes| *bytes > 0);
            self.decoder.check_size(self.splitter.buffered())?;
            match self.body.data(incomplete).await? {
                Some(data) => self.unsplit = data,
                None if incomplete.is_some() => return invalid("the body ends inside an object"),
                None => return Ok(None),
            }
        };
        self.is_first = false;
        self.body.upload.complete();
        self.decoder.check_size(json.len())?;
        self.decoder.decode(self.descriptor, json, self.body.connection.as_ref()).await.map(Some)
    }
}
