//! Counts each call in the `grpc_server_*` metrics when it starts and when it ends.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use http_body::{Frame, SizeHint};
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tonic::{Code, Status};
use tower::Service;

use super::context::ClientContext;
use super::methods::{self, Form, METHODS, Method};
use crate::metrics::MethodMetrics;

/// These wait for other clients, so their duration would only set off the alert on slow requests.
const WAITING: [&str; 2] = ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"];

/// Records the calls of a service. As in etcd, calls of unknown methods are not recorded.
#[derive(Clone, Debug)]
pub(super) struct Observe<S> {
    inner: S,
    /// In the order of [`METHODS`].
    methods: Arc<[Arc<Observed>]>,
}

#[derive(Debug)]
struct Observed {
    metrics: MethodMetrics,
    is_stream: bool,
    is_timed: bool,
}

impl<S> Observe<S> {
    pub(super) fn new(inner: S, context: &ClientContext) -> Self {
        context.metrics.etcd().set_version(super::maintenance::PROTOCOL_VERSION);
        let observed = |method: &Method| {
            let kind = match method.form {
                Form::Unary => "unary",
                Form::ServerStreaming => "server_stream",
                Form::Bidirectional => "bidi_stream",
            };
            let is_stream = method.form != Form::Unary;
            let is_timed = !is_stream && !WAITING.contains(&method.path);
            let metrics = context.metrics.grpc().method(method.path, kind);
            // The other methods get their series with their first call.
            if matches!(
                method.service,
                methods::Service::Kv | methods::Service::Watch | methods::Service::Lease
            ) {
                metrics.export();
            }
            Arc::new(Observed { metrics, is_stream, is_timed })
        };
        Self { inner, methods: METHODS.iter().map(observed).collect() }
    }
}

impl<S> Service<Request<Body>> for Observe<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Unpin,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pending<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let call = self.methods.get(methods::slot(request.uri().path())).map(Call::start);
        Pending { response: self.inner.call(request), call }
    }
}

/// A call in flight, which is counted as handled when it is dropped.
struct Call {
    method: Arc<Observed>,
    started: Option<Instant>,
    /// `Cancelled` until the call has a status: a call that its client abandons is just dropped.
    code: Code,
}

impl Call {
    fn start(method: &Arc<Observed>) -> Self {
        method.metrics.started();
        Self {
            method: Arc::clone(method),
            started: method.is_timed.then(Instant::now),
            code: Code::Cancelled,
        }
    }

    fn end(mut self, code: Code) {
        self.code = code;
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.method.metrics.handled(self.code);
        if let Some(started) = self.started {
            self.method.metrics.took(started.elapsed());
        }
    }
}

fn code_in(headers: &HeaderMap) -> Option<Code> {
    headers.get(Status::GRPC_STATUS).map(|code| Code::from_bytes(code.as_bytes()))
}

/// The response to an observed call.
pub(super) struct Pending<F> {
    response: F,
    call: Option<Call>,
}

impl<F: Future<Output = Result<Response<Body>, Infallible>> + Unpin> Future for Pending<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.get_mut();
        let Ok(response) = ready!(Pin::new(&mut this.response).poll(cx));
        let Some(call) = this.call.take() else { return Poll::Ready(Ok(response)) };
        // An error that precedes all messages is in the headers; any other status is in the trailers.
        match code_in(response.headers()) {
            None if call.method.is_stream => {
                return Poll::Ready(Ok(response.map(|body| Body::new(Streamed { body, call: Some(call) }))));
            }
            code => call.end(code.unwrap_or(Code::Ok)),
        }
        Poll::Ready(Ok(response))
    }
}

/// The body of a stream, whose end is the end of its call.
struct Streamed {
    body: Body,
    call: Option<Call>,
}

impl http_body::Body for Streamed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let frame = ready!(Pin::new(&mut this.body).poll_frame(cx));
        let code = match &frame {
            Some(Ok(frame)) => {
                frame.trailers_ref().map(|trailers| code_in(trailers).unwrap_or(Code::Unknown))
            }
            Some(Err(status)) => Some(status.code()),
            None => Some(Code::Ok),
        };
        if let Some(code) = code
            && let Some(call) = this.call.take()
        {
            call.end(code);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
