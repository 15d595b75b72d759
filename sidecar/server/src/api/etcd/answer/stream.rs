//! A large answer on its connection: a task encodes the next piece once the last one was taken.
//!
//! HTTP/2 polls a body only when the client has opened its window. So a slow reader shows up as a piece that is not
//! taken, or that stays in the transport. A client has [`GRACE`], and then must average [`MIN_BYTES_A_SECOND`], because
//! an answer keeps an old state of the key space in memory. The time that it takes to encode a piece is not counted.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::Frame;
use outrigger_core::error::Refusal;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tonic::body::Body;
use tonic::codegen::http::HeaderMap;
use tonic::{Code, Status};

use super::{Answers, ClientError, ResponseSlot};
use crate::net::listener::Requests;

/// How much is encoded at once.
pub(super) const PIECE_BYTES: usize = 64 << 10;
/// The time that every client may take, whatever the answer's size.
const GRACE: Duration = Duration::from_secs(30);
/// The lowest average rate at which a client must read after that.
const MIN_BYTES_A_SECOND: u64 = 64 << 10;

/// What a large answer is encoded from.
pub(super) trait Source: Sized + Send + 'static {
    /// Whether everything was encoded.
    fn is_over(&self) -> bool;

    /// Encodes the next pieces of about [`PIECE_BYTES`] on another thread.
    ///
    /// # Errors
    /// What ends the call instead.
    fn next(self, answers: &Answers) -> impl Future<Output = Result<(Self, Vec<Bytes>), ClientError>> + Send;
}

/// A large response that is being encoded.
#[derive(Debug)]
pub(in crate::api::etcd) struct Streamed {
    pieces: Pieces,
    /// Receives the connection that reads the pieces.
    reader: oneshot::Sender<Requests>,
}

impl Streamed {
    /// The body of the response.
    ///
    /// `connection` is closed if the client reads too slowly.
    pub(in crate::api::etcd) fn body(self, connection: Option<Requests>) -> Body {
        let Self { pieces, reader } = self;
        if let Some(connection) = connection {
            // The task that encodes the answer may have ended already.
            drop(reader.send(connection));
        }
        Body::new(pieces)
    }
}

/// Begins to encode an answer.
///
/// `slot` is released when the last piece is written to the connection, or the client has disconnected.
pub(super) fn start(answers: Answers, source: impl Source, slot: ResponseSlot) -> Streamed {
    let (frames, taken) = mpsc::channel(1);
    let (reader, connection) = oneshot::channel::<Requests>();
    tokio::spawn(async move {
        if write(answers, source, frames).await == End::TooSlow
            && let Ok(connection) = connection.await
        {
            tracing::info!("a client reads a response too slowly: closing its connection");
            // Pieces that the client does not read stay in memory until its connection is closed.
            connection.close();
        }
        drop(slot);
    });
    Streamed { pieces: Pieces { frames: taken, is_over: false }, reader }
}

/// How writing an answer ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// All pieces were taken, or the client has disconnected.
    Over,
    TooSlow,
}

/// A piece, which the transport drops once it is written.
struct Piece {
    bytes: Bytes,
    _unwritten: mpsc::Sender<Infallible>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// How much longer a client may take, after `sent` bytes were sent and it has taken `waited`.
pub(in crate::api::etcd) fn patience(sent: u64, waited: Duration) -> Duration {
    (GRACE + Duration::from_secs(sent / MIN_BYTES_A_SECOND)).saturating_sub(waited)
}

async fn write(answers: Answers, mut source: impl Source, frames: mpsc::Sender<Frame<Bytes>>) -> End {
    let (mut waited, mut sent) = (Duration::ZERO, 0_u64);
    let (unwritten, mut written) = mpsc::channel(1);
    let mut status = Status::new(Code::Ok, "");
    while !source.is_over() {
        let chunks = match source.next(&answers).await {
            Ok((rest, chunks)) => {
                source = rest;
                chunks
            }
            Err(error) => {
                status = error.into();
                break;
            }
        };
        for chunk in chunks {
            sent += chunk.len() as u64;
            let piece = Frame::data(Bytes::from_owner(Piece { bytes: chunk, _unwritten: unwritten.clone() }));
            let began = Instant::now();
            match tokio::time::timeout(patience(sent, waited), frames.send(piece)).await {
                Ok(Ok(())) => waited += began.elapsed(),
                // The client has disconnected.
                Ok(Err(_)) => return End::Over,
                Err(_) => return End::TooSlow,
            }
        }
    }
    drop(unwritten);
    let end = async {
        if frames.send(Frame::trailers(trailers(&status))).await.is_ok() {
            // Nothing is ever sent on this channel: it closes when the last piece is dropped.
            let _closed: Option<Infallible> = written.recv().await;
        }
    };
    match tokio::time::timeout(patience(sent, waited), end).await {
        Ok(()) => End::Over,
        Err(_) => End::TooSlow,
    }
}

fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    // It fails only for a text that no header can hold, after it has set the code.
    drop(status.add_header(&mut trailers));
    trailers
}

/// The pieces as a body, with a trailer that has the status.
#[derive(Debug)]
struct Pieces {
    frames: mpsc::Receiver<Frame<Bytes>>,
    is_over: bool,
}

impl http_body::Body for Pieces {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if this.is_over {
            return Poll::Ready(None);
        }
        // The task ends without a trailer only with the process.
        let frame = ready!(this.frames.poll_recv(cx))
            .unwrap_or_else(|| Frame::trailers(trailers(&ClientError::from(Refusal::Stopped).into())));
        this.is_over = frame.is_trailers();
        Poll::Ready(Some(Ok(frame)))
    }
}
