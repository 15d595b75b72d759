//! Sends the body of a gRPC response as JSON, as fast as the client reads it.
//!
//! Each piece of JSON keeps the gRPC frame that it was made from until it is written. So the services' limits on unread data
//! and slow readers apply unchanged.
//!
//! Over HTTP/1.1 each message of a stream is one chunk, because etcd3gw parses chunks and not lines. A large message is then
//! whole in memory, so it counts as unread and waits while clients have left much unread.

use bytes::{Buf as _, Bytes};
use futures::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, StreamBody};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::header::CONTENT_TYPE;
use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue, Response, Version};

use super::encode::{Encoder, Progress, SMALL_BYTES};
use super::reply::{self, JSON, Reply};
use super::routes::Route;
use crate::api::etcd::methods::Form;
use crate::net::listener::{Requests, Unread};

/// A longer message is sent in several chunks. It holds the largest value in base64.
const MAX_CHUNK_BYTES: usize = 24 << 20;
/// A unary response is sent in pieces of this size; a shorter one has a `Content-Length`.
const PIECE_BYTES: usize = 32 << 10;
/// How many protobuf bytes are converted before other tasks run, among them consensus.
const YIELD_BYTES: usize = 16 << 10;

/// The messages of one response.
pub(super) struct Responses {
    body: Body,
    /// The current frame of `body`, and the part of it that is not converted yet.
    frame: Bytes,
    rest: Bytes,
    encoder: Encoder,
    is_stream: bool,
    has_chunks: bool,
    /// Whether a part of the current message was sent.
    is_inside_message: bool,
    bytes_since_yield: usize,
    connection: Option<Requests>,
}

/// A piece of JSON. Its gRPC frame and its own bytes count as unread until it is written.
struct Piece {
    json: Vec<u8>,
    _frame: Bytes,
    _unread: Option<Unread>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

impl Responses {
    pub(super) fn new(route: &Route, version: Version, connection: Option<Requests>) -> Self {
        Self {
            body: Body::empty(),
            frame: Bytes::new(),
            rest: Bytes::new(),
            encoder: Encoder::new(route.response.clone()),
            is_stream: route.form != Form::Unary,
            has_chunks: version == Version::HTTP_11,
            is_inside_message: false,
            bytes_since_yield: 0,
            connection,
        }
    }

    /// Waits for the first message, because an error before it decides the HTTP status.
    ///
    /// # Errors
    /// The reply with that error.
    pub(super) async fn start(mut self, response: Response<Body>) -> Result<Response<Body>, Reply> {
        let (head, body) = response.into_parts();
        self.body = body;
        let is_stream = self.is_stream;
        let failed = |status: Status| if is_stream { Reply::stream_error(&status) } else { status.into() };
        succeeded(&head.headers).map_err(failed)?;
        let body = match self.next().await.map_err(failed)? {
            None => Body::empty(),
            Some(first) if is_stream || self.is_inside_message => self.into_body(first),
            Some(whole) => {
                // Reads the trailers.
                self.next().await.map_err(failed)?;
                Body::new(Full::new(whole))
            }
        };
        let mut response = Response::new(body);
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, const { HeaderValue::from_static(JSON) });
        headers.insert(
            const { HeaderName::from_static("grpc-metadata-content-type") },
            const { HeaderValue::from_static("application/grpc") },
        );
        Ok(response)
    }

    fn into_body(self, first: Bytes) -> Body {
        let rest = stream::unfold(Some(self), |responses| async move {
            let mut responses = responses?;
            match responses.next().await {
                Ok(piece) => Some((Ok(piece?), Some(responses))),
                // This breaks the response off, so that the client does not take it for complete.
                Err(status) if responses.is_inside_message || !responses.is_stream => {
                    Some((Err(status), None))
                }
                Err(status) => Some((Ok(Bytes::from(reply::error_line(&status))), None)),
            }
        });
        let pieces = stream::iter([Ok(first)]).chain(rest.fuse());
        Body::new(StreamBody::new(pieces.map(|piece: Result<Bytes, Status>| piece.map(Frame::data))))
    }

    /// The next piece of JSON, or `None` at the end.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let piece_bytes = match (self.is_stream, self.has_chunks) {
            (false, _) => PIECE_BYTES,
            (true, true) if !self.is_inside_message => MAX_CHUNK_BYTES,
            (true, _) => 1,
        };
        let (mut json, mut reserved) = (Vec::new(), None);
        let mut progress = Progress::NeedsMore;
        loop {
            if self.bytes_since_yield >= YIELD_BYTES {
                self.bytes_since_yield = 0;
                tokio::task::yield_now().await;
            }
            // An empty message is complete without another byte.
            if self.rest.is_empty() && progress != Progress::Started(0) && !self.read_frame().await? {
                let is_complete = json.is_empty() && !self.is_inside_message;
                return if is_complete {
                    Ok(None)
                } else {
                    Err(Status::internal("the response ends inside a message"))
                };
            }
            progress = self.convert(&mut json)?;
            match progress {
                Progress::Started(bytes) => {
                    if piece_bytes == MAX_CHUNK_BYTES && bytes > SMALL_BYTES {
                        reserved = self.reserve(bytes).await;
                    }
                }
                Progress::NeedsMore if json.len() < piece_bytes => {}
                Progress::NeedsMore | Progress::Finished => break,
            }
        }
        self.is_inside_message = progress != Progress::Finished;
        let unread = reserved.and(self.connection.as_ref()).map(|connection| connection.answered(json.len()));
        let frame = if self.rest.is_empty() { self.take_frame() } else { self.frame.clone() };
        Ok(Some(Bytes::from_owner(Piece { json, _frame: frame, _unread: unread })))
    }

    /// Converts some of the frame. Each message of a stream becomes a line `{"result":…}`.
    fn convert(&mut self, json: &mut Vec<u8>) -> Result<Progress, Status> {
        let offered = self.rest.len().min(YIELD_BYTES);
        let mut input = self.rest.split_at(offered).0;
        let before = json.len();
        let progress = self.encoder.push(&mut input, json)?;
        let taken = offered - input.len();
        self.rest.advance(taken);
        self.bytes_since_yield += taken;
        match progress {
            Progress::Started(bytes) => {
                json.reserve(128 + 2 * bytes.min(SMALL_BYTES));
                if self.is_stream {
                    json.splice(before..before, *br#"{"result":"#);
                }
            }
            Progress::Finished if self.is_stream => json.extend_from_slice(b"}\n"),
            Progress::Finished | Progress::NeedsMore => {}
        }
        Ok(progress)
    }

    /// Counts the chunk of a message as unread before it is built, once there is room for it.
    async fn reserve(&mut self, message_bytes: usize) -> Option<Unread> {
        let connection = self.connection.as_ref()?;
        // A message that is in memory already may itself count as unread, and would wait for itself.
        if self.rest.len() < message_bytes {
            // Boxed, so that an idle watch does not keep the memory for this wait.
            Box::pin(connection.load().lowered()).await;
        }
        Some(connection.answered((2 * message_bytes).min(MAX_CHUNK_BYTES)))
    }

    /// Takes the current frame out. A watch sends no more while its earlier frames are kept.
    fn take_frame(&mut self) -> Bytes {
        self.rest = Bytes::new();
        std::mem::take(&mut self.frame)
    }

    /// Reads the next frame; `false` at the end.
    async fn read_frame(&mut self) -> Result<bool, Status> {
        drop(self.take_frame());
        match self.body.frame().await.transpose()?.map(Frame::into_data) {
            Some(Ok(data)) => (self.rest, self.frame) = (data.clone(), data),
            Some(Err(trailers)) => return trailers.trailers_ref().map_or(Ok(()), succeeded).map(|()| false),
            None => return Ok(false),
        }
        Ok(true)
    }
}

/// Fails if the headers or trailers have an error's status.
fn succeeded(headers: &HeaderMap) -> Result<(), Status> {
    if headers.get(Status::GRPC_STATUS).is_none_or(|code| code == "0") {
        return Ok(());
    }
    Status::from_header_map(headers).map_or(Ok(()), Err)
}
