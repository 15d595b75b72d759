//! Ends a call that has no response within its `grpc-timeout`.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::Sleep;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderName, Request, Response};
use tower::Service;

static TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// Applies the client's deadline to the response's headers. A stream is ended by its client.
#[derive(Clone, Debug)]
pub(super) struct Deadline<S>(S);

impl<S> Deadline<S> {
    pub(super) fn new(inner: S) -> Self {
        Self(inner)
    }
}

impl<S> Service<Request<Body>> for Deadline<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Unpin,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Timed<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let timeout = request.headers().get(&TIMEOUT).and_then(|value| parse(value.to_str().ok()?));
        Timed { response: self.0.call(request), timeout, timer: None }
    }
}

/// A response with a time limit.
pub(super) struct Timed<F> {
    response: F,
    timeout: Option<Duration>,
    /// Started when the call first waits, which a serializable read never does.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<F: Future<Output = Result<Response<Body>, Infallible>> + Unpin> Future for Timed<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.get_mut();
        let polled = Pin::new(&mut this.response).poll(cx);
        let Some(timeout) = this.timeout.filter(|_| polled.is_pending()) else { return polled };
        ready!(this.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout))).as_mut().poll(cx));
        Poll::Ready(Ok(Status::deadline_exceeded("context deadline exceeded").into_http()))
    }
}

/// Reads up to eight digits and a unit (gRPC over HTTP/2, "Timeout").
pub(in crate::api) fn parse(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let count: u64 = digits.parse().ok().filter(|_| digits.len() <= 8)?;
    match unit {
        "H" => Some(Duration::from_secs(count * 3600)),
        "M" => Some(Duration::from_secs(count * 60)),
        "S" => Some(Duration::from_secs(count)),
        "m" => Some(Duration::from_millis(count)),
        "u" => Some(Duration::from_micros(count)),
        "n" => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn every_unit_is_read_and_an_invalid_timeout_is_ignored() {
        for (text, milliseconds) in
            [("2H", 7_200_000), ("3M", 180_000), ("4S", 4000), ("5m", 5), ("6000u", 6), ("7000000n", 7)]
        {
            assert_eq!(parse(text), Some(Duration::from_millis(milliseconds)), "{text}");
        }
        for text in ["", "S", "5", "5s", "-5S", "123456789S", "5é"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_without_a_response_ends_with_deadline_exceeded() {
        let silent = tower::service_fn(|_| std::future::pending::<Result<Response<Body>, Infallible>>());
        let request = Request::builder().header("grpc-timeout", "3S").body(Body::empty()).unwrap();
        let response = Deadline::new(silent).call(request).await.unwrap();
        assert_eq!(Status::from_header_map(response.headers()).unwrap().code(), Code::DeadlineExceeded);
    }
}
