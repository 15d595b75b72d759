//! HTTP on the client port: etcd's JSON API under `/v3`, and its health, version and metrics endpoints.
//!
//! A JSON request becomes a gRPC request to the port's own service, so it has the same limits, permissions and metrics.
//!
//! `access` → `routes` → `requests` (`split`, `decode`) → gRPC → `responses` (`encode`)

mod access;
mod decode;
mod encode;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) mod fuzz;
mod probes;
mod reply;
mod requests;
mod responses;
mod routes;
mod split;

use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError};

use futures::future::BoxFuture;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::header::{AUTHORIZATION, CONTENT_TYPE, UPGRADE};
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Version,
};
use tower::Service as _;

use self::reply::Reply;
use self::requests::{Decoder, Incoming};
use self::responses::Responses;
use self::routes::{Route, Target};
use super::Grpc;
use super::connection::ConnectionInfo;
use super::context::ClientContext;
use super::limits::PortLimits;
use super::methods::Form;
use crate::net::listener::Requests;

const NO_WEBSOCKET: &str =
    "WebSocket is not supported: send a POST request to the same path, and read its response as a stream";

/// Serves every request that is not gRPC; cheap to clone.
#[derive(Clone)]
pub(super) struct Gateway(Arc<Shared>);

struct Shared {
    /// Locked only to start a call, which costs less than a clone of the service.
    grpc: Mutex<Grpc>,
    context: ClientContext,
    limits: Arc<PortLimits>,
    decoder: Arc<Decoder>,
}

impl Gateway {
    pub(super) fn new(grpc: Grpc, context: ClientContext, limits: Arc<PortLimits>) -> Self {
        let decoder = Arc::new(Decoder::new(context.clone(), &limits));
        Self(Arc::new(Shared { grpc: Mutex::new(grpc), context, limits, decoder }))
    }

    pub(super) fn call(
        &mut self,
        request: Request<Body>,
    ) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
        let shared = Arc::clone(&self.0);
        Box::pin(async move { Ok(shared.serve(request).await) })
    }
}

impl Shared {
    async fn serve(&self, request: Request<Body>) -> Response<Body> {
        let info = request.extensions().get::<ConnectionInfo>();
        let is_tls = info.is_some_and(|info| info.origin.is_tls);
        let connection = info.and_then(|info| info.requests.clone());
        let upload = self.limits.incomplete.json_upload(&request);
        let (head, body) = request.into_parts();
        let body = Incoming::new(body, head.version, upload, connection.clone());
        let origin = match access::check(&self.context.gateway, &head, is_tls) {
            Ok(origin) => origin,
            Err(refusal) => return refusal.send(connection.as_ref()),
        };
        let served = match routes::find(&head.uri, &self.context.gateway) {
            _ if head.method == Method::OPTIONS => Err(Reply::empty(StatusCode::OK)),
            Target::Api(_) if is_websocket(&head.headers) => Err(Status::unimplemented(NO_WEBSOCKET).into()),
            Target::Api(route) if head.method == Method::POST => {
                self.translate(route, head, body, connection.as_ref()).await
            }
            Target::Api(_) => Err(Status::unimplemented("Method Not Allowed").into()),
            Target::UnknownApi => Err(Status::not_found("Not Found").into()),
            Target::Redirect(location) => Err(Reply::redirect(&location)),
            // Boxed, so that its state does not enlarge the future of every put.
            Target::Other => Err(Box::pin(probes::serve(&self.context, &head, connection.as_ref())).await),
        };
        let mut response = served.unwrap_or_else(|reply| reply.send(connection.as_ref()));
        if let Some(origin) = origin {
            access::allow(origin, response.headers_mut());
        }
        response
    }

    /// Calls the route's gRPC method.
    ///
    /// # Errors
    /// The reply to a request that fails before its first response.
    async fn translate(
        &self,
        route: &'static Route,
        head: Parts,
        body: Incoming,
        connection: Option<&Requests>,
    ) -> Result<Response<Body>, Reply> {
        let body = match route.form {
            Form::Unary | Form::ServerStreaming => self.decoder.single(&route.request, body).await?,
            Form::Bidirectional => Arc::clone(&self.decoder).stream(&route.request, body),
        };
        let version = head.version;
        let request = grpc_request(route, head, body);
        // The service is always ready.
        let called = self.grpc.lock().unwrap_or_else(PoisonError::into_inner).call(request);
        let Ok(response) = called.await;
        Responses::new(route, version, connection.cloned()).start(response).await
    }
}

fn is_websocket(headers: &HeaderMap) -> bool {
    headers.get(UPGRADE).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

/// The gRPC request, with the connection of the HTTP request and the headers that etcd's gateway passes on.
fn grpc_request(route: &Route, head: Parts, body: Body) -> Request<Body> {
    let mut request = Request::new(body);
    *request.method_mut() = Method::POST;
    *request.uri_mut() = route.grpc_uri.clone();
    *request.version_mut() = Version::HTTP_2;
    *request.extensions_mut() = head.extensions;
    let metadata = request.headers_mut();
    for (name, value) in &head.headers {
        if name == AUTHORIZATION || name == "grpc-timeout" {
            metadata.append(name, value.clone());
        } else if let Some(key) = name.as_str().strip_prefix("grpc-metadata-")
            // gRPC's own headers would change how messages are encoded.
            && !key.starts_with("grpc-")
            && let Ok(key) = HeaderName::try_from(key)
        {
            metadata.append(key, value.clone());
        }
    }
    metadata.insert(CONTENT_TYPE, const { HeaderValue::from_static("application/grpc") });
    request
}

#[cfg(test)]
mod tests;
