//! Serves HTTP/2 or HTTP/1 on a connection, and passes each request to gRPC or to the gateway.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use futures::future::{BoxFuture, Either};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use hyper_util::server::graceful::Watcher;
use outrigger_dial::Io;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response, Version, header};
use tower::{BoxError, Service};

use super::deadline::Deadline;
use super::http2;
use super::traffic::{Metered, MeteredResponse};
use crate::api::etcd::admission::Admission;
use crate::api::etcd::connection::ConnectionInfo;
use crate::api::etcd::gateway::Gateway;
use crate::api::etcd::observe::Observe;
use crate::metrics::Traffic;
use crate::net::listener::{Connection, Limits};

/// The buffer of an HTTP/1 connection, which must hold a request's headers.
const HTTP1_BUFFER_BYTES: usize = 16 << 10;

/// A connection that is being served.
type Serving = BoxFuture<'static, Result<(), BoxError>>;
/// The gRPC services behind their layers. The type is spelled out, because a boxed service allocates for each call.
type Layered = Observe<Deadline<Admission>>;
type GrpcResponse = <Layered as Service<Request<Body>>>::Future;
type GatewayResponse = BoxFuture<'static, Result<Response<Body>, Infallible>>;
type Routed = MeteredResponse<Either<GrpcResponse, GatewayResponse>>;

/// The services of one connection.
pub(super) struct Services {
    pub(super) grpc: Layered,
    pub(super) gateway: Gateway,
    pub(super) traffic: Traffic,
}

/// Chooses the service of each request of a connection.
pub(super) struct Router {
    services: Box<Services>,
    info: ConnectionInfo,
}

impl Router {
    pub(super) fn new(services: Box<Services>, info: ConnectionInfo) -> Self {
        Self { services, info }
    }

    /// The port's shutdown waits for as long as `watcher` is held.
    pub(super) fn http2(
        mut self,
        stream: Box<dyn Io>,
        limits: Limits,
        stop: CancellationToken,
        watcher: Watcher,
    ) -> Serving {
        Box::pin(async move {
            let _watcher = watcher;
            let stream = Box::new(Connection::new(stream, limits, ()));
            Ok(http2::serve(stream, limits, stop, |request| self.route(request)).await?)
        })
    }

    /// Only the first request has a time limit. hyper's own limit also closes idle connections, which races with clients that
    /// reuse one at the same interval, such as Patroni.
    pub(super) fn http1(self, stream: Box<dyn Io>, limits: Limits, watcher: Watcher) -> Serving {
        let was_called = Arc::new(AtomicBool::new(false));
        // hyper calls through a shared reference, but only from the connection's task.
        let (router, is_called) = (Mutex::new(self), Arc::clone(&was_called));
        let service = service_fn(move |request| {
            is_called.store(true, Ordering::Relaxed);
            router.lock().unwrap_or_else(PoisonError::into_inner).route::<Incoming>(request)
        });
        let connection = http1::Builder::new()
            .header_read_timeout(None)
            .max_buf_size(HTTP1_BUFFER_BYTES)
            // Otherwise hyper copies a response into a buffer that no limit counts and that never shrinks.
            .writev(true)
            .serve_connection(TokioIo::new(stream), service);
        let mut served: BoxFuture<'static, hyper::Result<()>> = Box::pin(watcher.watch(connection));
        Box::pin(async move {
            match tokio::time::timeout(limits.opening, &mut served).await {
                Ok(ended) => Ok(ended?),
                Err(_) if was_called.load(Ordering::Relaxed) => Ok(served.await?),
                Err(_) => Ok(()),
            }
        })
    }

    fn route<B>(&mut self, request: Request<B>) -> Routed
    where
        B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static,
    {
        // Any other request is noted when its body is complete (`limits::incomplete`).
        if request.body().is_end_stream()
            && let Some(requests) = &self.info.requests
        {
            requests.note();
        }
        let services = &mut *self.services;
        let is_grpc = is_grpc(&request);
        let is_api = is_grpc || request.uri().path().starts_with("/v3");
        let received = is_api.then(|| services.traffic.received_bytes.clone());
        let mut request = request.map(|body| Body::new(Metered { body, bytes: received }));
        request.extensions_mut().insert(self.info.clone());
        // Both services are always ready.
        let response = if is_grpc {
            Either::Left(services.grpc.call(request))
        } else {
            Either::Right(services.gateway.call(request))
        };
        MeteredResponse { response, bytes: is_api.then(|| services.traffic.sent_bytes.clone()) }
    }
}

fn is_grpc<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(header::CONTENT_TYPE);
    request.version() == Version::HTTP_2
        && content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}
