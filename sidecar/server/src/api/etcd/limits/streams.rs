//! Calls with many answers, some without an end: how many are open, what they hold, and how they end.
//!
//! Watch streams and keepalive streams have slots of their own, because every client may have one of each. Any other stream also
//! counts as a call while it is open. A stream protects its connection from eviction, and ends when its server stops, because a
//! server waits for its calls.

mod slots;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::Frame;
use outrigger_core::error::Refusal;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Response};

use super::unread;
use crate::api::etcd::errors::ClientError;
use crate::net::listener::{Call, Load, OpenStream, Requests};
use slots::{Slot, Slots};

/// The streams of a port.
#[derive(Debug)]
pub(in crate::api::etcd) struct Streams {
    slots: Arc<Slots>,
    accounting: Accounting,
}

/// What bounds the memory of a stream and its responses.
#[derive(Clone, Debug)]
enum Accounting {
    /// The stream counts as a call. Its responses count as unread, and wait while clients have left much unread.
    Call(Load),
    /// Only its responses count. They are tiny and never wait, or leases would expire.
    Responses,
    /// The stream bounds itself.
    None,
}

impl Streams {
    /// The slots of streams that count as calls.
    pub(in crate::api::etcd) fn new(load: Load, limit: usize) -> Self {
        Self::with(limit, Accounting::Call(load))
    }

    /// The slots of watch streams.
    pub(in crate::api::etcd) fn of_watches(limit: usize) -> Self {
        Self::with(limit, Accounting::None)
    }

    /// The slots of lease keepalive streams.
    pub(in crate::api::etcd) fn of_keepalives(limit: usize) -> Self {
        Self::with(limit, Accounting::Responses)
    }

    /// The slots of calls with one answer, which may take as long as a stream.
    pub(in crate::api::etcd) fn of_waiting_calls(limit: usize) -> Self {
        Self::with(limit, Accounting::None)
    }

    fn with(limit: usize, accounting: Accounting) -> Self {
        Self { slots: Slots::new(limit), accounting }
    }

    /// Takes a slot for a stream of the connection, which ends with `stop`.
    ///
    /// # Errors
    /// `TooManyRequests` when all are taken, or the connection has its share.
    pub(in crate::api::etcd) fn open(
        &self,
        connection: Option<&Requests>,
        stop: &CancellationToken,
    ) -> Result<Stream, Refusal> {
        let slot = self.slots.take(connection.map_or(u64::MAX, Requests::connection));
        Ok(Stream {
            _slot: slot.ok_or(Refusal::TooManyRequests)?,
            _open: connection.map(Requests::open_stream),
            accounting: self.accounting.clone(),
            lowered: None,
            stopped: Box::pin(stop.clone().cancelled_owned()),
        })
    }
}

/// The slot of a stream.
pub(in crate::api::etcd) struct Stream {
    _slot: Slot,
    _open: Option<OpenStream>,
    accounting: Accounting,
    /// Set while the next answer waits, because clients have left much unread.
    lowered: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    stopped: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl Stream {
    /// Resolves when the server stops.
    pub(in crate::api::etcd) async fn stopped(&mut self) {
        self.stopped.as_mut().await;
    }

    /// Waits until clients have read enough for another answer.
    fn poll_lowered(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.lowered.is_none()
            && let Accounting::Call(load) = &self.accounting
            && load.is_high()
        {
            let load = load.clone();
            self.lowered = Some(Box::pin(async move { load.lowered().await }));
        }
        if let Some(lowered) = &mut self.lowered {
            ready!(lowered.as_mut().poll(cx));
            self.lowered = None;
        }
        Poll::Ready(())
    }

    /// The response, which keeps the slot until it ends, and the call if it is one.
    pub(in crate::api::etcd) fn answer(
        self,
        response: Response<Body>,
        call: Option<Arc<Call>>,
    ) -> Response<Body> {
        let (connection, _call) = match self.accounting {
            Accounting::Call(_) => (call.as_deref().map(Call::connection).cloned(), call),
            Accounting::Responses => (call.as_deref().map(Call::connection).cloned(), None),
            Accounting::None => (None, None),
        };
        response
            .map(|answers| Body::new(Answers { answers, stream: self, connection, _call, is_over: false }))
    }
}

struct Answers {
    answers: Body,
    stream: Stream,
    /// Where responses count as unread.
    connection: Option<Requests>,
    _call: Option<Arc<Call>>,
    is_over: bool,
}

/// The end of a stream whose server stops; clients begin it anew elsewhere.
fn stopped() -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    Status::from(ClientError::from(Refusal::Stopped)).add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

impl http_body::Body for Answers {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if this.is_over {
            return Poll::Ready(None);
        }
        if this.stream.stopped.as_mut().poll(cx).is_ready() {
            this.is_over = true;
            return Poll::Ready(Some(stopped()));
        }
        ready!(this.stream.poll_lowered(cx));
        let answer = ready!(Pin::new(&mut this.answers).poll_frame(cx));
        let Some(connection) = &this.connection else { return Poll::Ready(answer) };
        let counted =
            |frame: Frame<Bytes>| frame.map_data(|data| unread::counted_in_stream(data, connection));
        Poll::Ready(answer.map(|answer| answer.map(counted)))
    }

    fn is_end_stream(&self) -> bool {
        self.is_over || self.answers.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use http_body::Body as _;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::net::listener::{Acceptor, Limits};

    async fn port() -> (Acceptor, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (Acceptor::new(listener, Limits::default()), client)
    }

    #[tokio::test]
    async fn a_stream_too_many_is_refused_until_another_has_ended() {
        let streams = Streams::new(port().await.0.load(), 1024);
        let mut open: Vec<Stream> =
            std::iter::from_fn(|| streams.open(None, &CancellationToken::new()).ok()).collect();
        assert!(streams.open(None, &CancellationToken::new()).is_err());
        open.pop();
        assert!(streams.open(None, &CancellationToken::new()).is_ok());
    }

    #[tokio::test]
    async fn more_keepalive_streams_than_calls_fit_and_leave_room_for_calls() {
        let (port, _client) = port().await;
        let connection = port.accept().await.0.requests();
        let keepalives = Streams::of_keepalives(40_000);
        let open = |_| {
            let stream = keepalives.open(Some(&connection), &CancellationToken::new()).unwrap();
            stream.answer(Response::new(Body::empty()), connection.begin().map(Arc::new))
        };
        let _open: Vec<_> = (0..10_000).map(open).collect();
        assert!(connection.begin().is_some());
    }

    #[tokio::test]
    async fn an_answer_waits_until_clients_have_read_others() {
        let (port, _client) = port().await;
        let (connection, _) = port.accept().await;
        let call = connection.requests().begin().map(Arc::new);
        let unread = connection.requests().answered(Limits::default().call_bytes);
        let response = Response::new(Body::new("an answer".to_owned()));
        let streams = Streams::new(port.load(), 1024);
        let keepalives = Response::new(Body::new("kept".to_owned()));
        let mut keepalives = Streams::of_keepalives(1)
            .open(None, &CancellationToken::new())
            .unwrap()
            .answer(keepalives, None)
            .into_body();
        let kept = poll_fn(|cx| Pin::new(&mut keepalives).poll_frame(cx)).await;
        assert_eq!(kept.unwrap().unwrap().into_data().unwrap(), "kept", "a lease cannot wait");
        let mut answers =
            streams.open(None, &CancellationToken::new()).unwrap().answer(response, call).into_body();
        let waits = poll_fn(|cx| Poll::Ready(Pin::new(&mut answers).poll_frame(cx).is_pending())).await;
        assert!(waits);
        drop(unread);
        let answer = poll_fn(|cx| Pin::new(&mut answers).poll_frame(cx)).await.unwrap().unwrap();
        assert_eq!(answer.into_data().unwrap(), "an answer");
    }
}
