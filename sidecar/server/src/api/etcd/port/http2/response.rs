//! Sends a response on its HTTP/2 stream, no faster than the client reads it.

use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use h2::{Reason, SendStream};
use http_body::Body;
use tonic::codegen::http::Response;
use tonic::codegen::http::header::CONTENT_LENGTH;

use super::Finished;

/// Queues the response. If its body is not complete at once, a task sends the rest.
pub(super) fn send<B: Body<Data = Bytes> + Send + Unpin + 'static>(finished: Finished<B>) {
    let Finished { response, mut stream } = finished;
    let (mut head, body) = response.into_parts();
    let is_empty = body.is_end_stream();
    if !is_empty && let Some(length) = body.size_hint().exact() {
        head.headers.entry(CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    match stream.send_response(Response::from_parts(head, ()), is_empty) {
        Ok(_) if is_empty => {}
        Ok(stream) => {
            let mut sending = Sending { body, stream, held: None, has_sent_data: false };
            if Pin::new(&mut sending).poll(&mut Context::from_waker(Waker::noop())).is_pending() {
                tokio::spawn(sending);
            }
        }
        Err(error) => {
            tracing::debug!(%error, "a response cannot be sent");
            stream.send_reset(Reason::INTERNAL_ERROR);
        }
    }
}

/// Sends a body until it ends or the client cancels the call.
struct Sending<B> {
    body: B,
    stream: SendStream<Bytes>,
    /// Data that waits for the client's window.
    held: Option<Bytes>,
    has_sent_data: bool,
}

impl<B: Body<Data = Bytes> + Unpin> Sending<B> {
    /// Fails if the stream or the connection was closed.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        loop {
            if self.held.is_some() {
                ready!(self.poll_window(cx))?;
            }
            if let Some(data) = self.held.take() {
                let is_last = self.body.is_end_stream();
                self.stream.send_data(data, is_last)?;
                self.has_sent_data = true;
                if is_last {
                    return Poll::Ready(Ok(()));
                }
            }
            let frame = match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) => frame,
                Some(Err(_)) => {
                    self.stream.send_reset(Reason::INTERNAL_ERROR);
                    return Poll::Ready(Ok(()));
                }
                None => return Poll::Ready(self.stream.send_data(Bytes::new(), true)),
            };
            match frame.into_data().map_err(http_body::Frame::into_trailers) {
                Ok(data) => self.held = Some(data),
                Err(Ok(trailers)) => return Poll::Ready(self.stream.send_trailers(trailers)),
                Err(Err(_unknown)) => {}
            }
        }
    }

    /// Ready when more data may be queued. The first data never waits: it is in memory anyway, and a unary call then needs no task.
    ///
    /// The window is claimed only with data in hand, and only one byte of it, or idle streams would keep it from the others.
    fn poll_window(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        if !self.has_sent_data || self.held.as_ref().is_some_and(Bytes::is_empty) {
            return Poll::Ready(Ok(()));
        }
        self.stream.reserve_capacity(1);
        while self.stream.capacity() == 0 {
            ready!(self.stream.poll_capacity(cx)).ok_or(Reason::CANCEL)??;
        }
        Poll::Ready(Ok(()))
    }
}

impl<B: Body<Data = Bytes> + Unpin> Future for Sending<B> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.get_mut();
        if this.poll_send(cx).is_pending() {
            drop(ready!(this.stream.poll_reset(cx)));
        }
        Poll::Ready(())
    }
}
