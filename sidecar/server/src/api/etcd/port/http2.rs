//! Serves the calls of an HTTP/2 connection on the connection's own task.
//!
//! hyper spawns a task for each call. Here a call is polled as soon as it is accepted, so a put is proposed, and its headers and
//! buffers are freed, before the next request is taken. Only a response that has to wait for its body or for the client's window
//! gets a task (`response`). ADR 19 has the reasons.

mod keepalive;
mod request;
mod response;

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use h2::Reason;
use h2::server::{Connection, SendResponse};
use http_body::Body;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::coop;
use tokio_util::sync::CancellationToken;
use tonic::codegen::http::{Request, Response};

use self::keepalive::Keepalive;
use self::request::RequestBody;
use crate::net::listener::{Limits, MAX_PENDING_RESETS};

/// HTTP/2's flow-control windows: what a client may send ahead on one call, and on all calls of a connection together.
///
/// Requests are read as fast as they arrive (`limits::incomplete` bounds them), so the windows only cover the round trip: with
/// 1 ms, 512 MiB a second. A request of 1.5 MiB takes six stream windows.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 512 << 10;
/// The memory of a connection's unread small DATA frames, beyond which h2 closes it. h2 counts 256 bytes for each.
///
/// Keepalives stay unread while the leader is silent. This covers a stream window of them, so flow control stops the client first.
const MAX_SMALL_FRAMES_BYTES: usize = 5 << 20;
/// Under a low memory limit, those frames get only this fraction of `Limits::call_bytes`.
const SMALL_FRAMES_DIVISOR: usize = 8;
/// The headers of one call; etcd's clients send less than 1 KiB, and a JWT adds as much.
const HEADER_LIST_BYTES: u32 = 8 << 10;
/// The queued bytes of one response, beyond which its body is not polled.
const SEND_BUFFER_BYTES: usize = 400 << 10;

/// Serves a connection until its client closes it or is silent. After `stop`, it ends with its last call.
///
/// # Errors
/// If the connection fails, or the client violates the protocol.
pub(super) async fn serve<S, F, B>(
    stream: S,
    limits: Limits,
    stop: CancellationToken,
    service: impl FnMut(Request<RequestBody>) -> F,
) -> Result<(), h2::Error>
where
    S: AsyncRead + AsyncWrite + Unpin,
    F: Future<Output = Result<Response<B>, Infallible>> + Unpin,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
{
    // Boxed, so that an open connection does not keep the memory of the handshake's state.
    let mut connection = Box::pin(builder(limits).handshake(stream)).await?;
    let mut keepalive = connection.ping_pong().map(|pings| Keepalive::new(pings, limits));
    let mut calls = Calls { service, running: FuturesUnordered::new() };
    let (mut stopped, mut is_stopping) = (pin!(stop.cancelled()), false);
    poll_fn(|cx| {
        if !is_stopping && stopped.as_mut().poll(cx).is_ready() {
            is_stopping = true;
            connection.graceful_shutdown();
        }
        if keepalive.take_if(|keepalive| keepalive.poll_silent(cx).is_ready()).is_some() {
            tracing::debug!("a client did not answer a ping: its connection is closed");
            connection.abrupt_shutdown(Reason::NO_ERROR);
        }
        let mut has_accepted = false;
        let polled = calls.poll(&mut connection, &mut has_accepted, cx);
        if has_accepted && let Some(keepalive) = &mut keepalive {
            keepalive.note_request();
        }
        polled
    })
    .await
}

fn builder(limits: Limits) -> h2::server::Builder {
    let mut builder = h2::server::Builder::new();
    builder
        .max_concurrent_streams(limits.streams)
        .max_pending_accept_reset_streams(MAX_PENDING_RESETS)
        .max_local_error_reset_streams(None)
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .data_frame_budget((limits.call_bytes / SMALL_FRAMES_DIVISOR).min(MAX_SMALL_FRAMES_BYTES))
        .max_header_list_size(HEADER_LIST_BYTES)
        .max_send_buffer_size(SEND_BUFFER_BYTES);
    builder
}

/// The calls of a connection that have no response yet; `Limits::streams` bounds them.
struct Calls<T, F> {
    service: T,
    running: FuturesUnordered<Call<F>>,
}

/// A response, and the stream that it is sent on.
struct Finished<B> {
    response: Response<B>,
    stream: SendResponse<Bytes>,
}

impl<T, F, B> Calls<T, F>
where
    T: FnMut(Request<RequestBody>) -> F,
    F: Future<Output = Result<Response<B>, Infallible>> + Unpin,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
{
    /// Sends the responses that are ready, and starts the calls that have arrived. Ready when the connection has ended.
    fn poll<S: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        connection: &mut Connection<S, Bytes>,
        has_accepted: &mut bool,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), h2::Error>> {
        self.poll_running(cx, response::send);
        // Every accept writes what is queued. So the responses that are ready at once wait for the last accept, and share a write.
        let mut finished = Vec::new();
        while let Poll::Ready(accepted) = connection.poll_accept(cx) {
            let Some((request, stream)) = accepted.transpose()? else { return Poll::Ready(Ok(())) };
            *has_accepted = true;
            let response = (self.service)(RequestBody::wrap(request));
            self.running.push(Call { response, stream: Some(stream) });
            self.poll_running(cx, |one| finished.push(one));
        }
        // h2 wakes this task to write them.
        finished.into_iter().for_each(response::send);
        Poll::Pending
    }

    /// Polls the calls that are new or were woken.
    fn poll_running(&mut self, cx: &mut Context<'_>, mut finish: impl FnMut(Finished<B>)) {
        // Without budget, tokio's channels and timers are never ready, so each further poll would be wasted.
        while coop::has_budget_remaining() {
            let Poll::Ready(Some(finished)) = self.running.poll_next_unpin(cx) else { return };
            finished.into_iter().for_each(&mut finish);
        }
        cx.waker().wake_by_ref();
    }
}

/// A call, which ends with its response, or with `None` when its client cancels it.
struct Call<F> {
    response: F,
    /// `None` once the call has ended.
    stream: Option<SendResponse<Bytes>>,
}

impl<F: Future<Output = Result<Response<B>, Infallible>> + Unpin, B> Future for Call<F> {
    type Output = Option<Finished<B>>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        if let Poll::Ready(Ok(response)) = Pin::new(&mut this.response).poll(cx) {
            return Poll::Ready(this.stream.take().map(|stream| Finished { response, stream }));
        }
        if let Some(stream) = &mut this.stream {
            drop(ready!(stream.poll_reset(cx)));
        }
        Poll::Ready(None)
    }
}

#[cfg(test)]
mod tests;
