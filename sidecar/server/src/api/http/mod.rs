//! The HTTP port: probes, metrics, and the cluster as JSON, for people and Kubernetes.
//!
//! Requests that change something, and reads from other hosts, need a token here (`guard`), but not on the admin socket.

mod cluster;
mod guard;
mod health;
mod metadata;
mod redact;
mod renewal;

use std::convert::Infallible;
use std::future::Future;
use std::sync::Arc;

use axum::extract::State;
use axum::http::{Request, StatusCode, header};
use axum::middleware;
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get};
use axum::{Json, Router};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::server::graceful::GracefulShutdown;
use hyper_util::service::TowerToHyperService;
use outrigger_core::error::Refusal;
use serde_json::json;
use tokio::net::TcpListener;
use tower::ServiceExt as _;

use super::admin::{self, AdminContext};
use super::audit::AuditLayer;
use super::{Identity, metrics_page, refusals};
use crate::audit::{AuditLog, Via};
use crate::handle::inbox::NodeHandle;
use crate::handle::process_state::ProcessHandle;
use crate::metrics::Metrics;
use crate::net::listener::{Accepted, Acceptor, Limits};
pub use guard::HttpAccess;
use health::Readiness;

/// The read buffer of one connection, which must hold a request's head; hyper's own limit is 400 KiB.
const BUFFER_BYTES: usize = 16 << 10;

/// What the HTTP port's handlers need; cheap to clone.
#[derive(Clone, Debug)]
pub struct HttpContext {
    /// The member's phase, and its node if one runs.
    pub member: ProcessHandle,
    /// The member's own configuration.
    pub identity: Arc<Identity>,
    /// What `/metrics` shows.
    pub metrics: Arc<Metrics>,
    /// What requests under `/cluster` require.
    pub access: Arc<HttpAccess>,
    /// Records changes and denials.
    pub audit: AuditLog,
}

/// The context, with the state of readiness.
#[derive(Clone, Debug)]
struct Shared {
    context: HttpContext,
    readiness: Arc<Readiness>,
}

/// Serves probes and people until `shutdown` resolves; then no new connection is accepted, requests under way are
/// answered and the connections close.
pub async fn serve_http(
    listener: TcpListener,
    limits: Limits,
    context: HttpContext,
    shutdown: impl Future<Output = ()> + Send,
) {
    let shared = Shared { context, readiness: Arc::default() };
    let app = router(shared.clone());
    let connections = GracefulShutdown::new();
    tokio::select! {
        never = health::watch(shared) => match never {},
        never = accept_all(Acceptor::new(listener, limits.for_probes()), limits, &app, &connections) => match never {},
        () = shutdown => {}
    }
    connections.shutdown().await;
}

async fn accept_all(
    context: Acceptor,
    limits: Limits,
    app: &Router,
    connections: &GracefulShutdown,
) -> Infallible {
    let mut server = Builder::new(TokioExecutor::new()).http1_only();
    server.http1().timer(TokioTimer::new()).header_read_timeout(limits.opening).max_buf_size(BUFFER_BYTES);
    loop {
        let (socket, peer) = context.accept().await;
        let (requests, to_loopback) = (socket.requests(), socket.is_to_loopback());
        // Called once a request's head is whole.
        let noted = app.clone().map_request(move |mut request: Request<_>| {
            requests.note();
            request.extensions_mut().insert(Accepted { info: requests.clone(), from: peer, to_loopback });
            request
        });
        let served =
            server.serve_connection(TokioIo::new(socket), TowerToHyperService::new(noted)).into_owned();
        let served = connections.watch(served);
        tokio::spawn(async move {
            if let Err(error) = served.await {
                tracing::debug!(error, %peer, "an HTTP connection ended");
            }
        });
    }
}

fn router(shared: Shared) -> Router {
    let guard = middleware::from_fn_with_state(shared.clone(), guard::check);
    let audit = AuditLayer { log: shared.context.audit.clone(), via: Via::Http };
    Router::new()
        .route("/livez", get(health::livez))
        .route("/readyz", get(health::readyz))
        .route("/appz", get(health::appz))
        .route("/metrics", get(metrics))
        .route(&format!("{}/{{nonce}}/{{proof}}", outrigger_settings::renewal::PATH), get(renewal::renew))
        .merge(cluster_routes().route_layer(guard).route_layer(audit))
        .with_state(shared)
}

fn cluster_routes() -> Router<Shared> {
    Router::new()
        .route("/cluster", get(cluster::show))
        .route("/cluster/peer/{id}", delete(cluster::remove_peer))
        .route("/cluster/metadata/keys", get(metadata::list))
        .route(
            "/cluster/metadata/keys/{key}",
            get(metadata::read).put(metadata::write).delete(metadata::remove),
        )
}

/// The routes of the admin socket: `/cluster` with its changes, and `outrigger.v1.Admin`.
pub fn admin_routes(context: HttpContext, admin: AdminContext) -> Router {
    let audit = AuditLayer { log: context.audit.clone(), via: Via::Socket };
    cluster_routes()
        .with_state(Shared { context, readiness: Arc::default() })
        .route_service("/outrigger.v1.Admin/{method}", admin::service(admin))
        .route_layer(audit)
}

async fn metrics(State(shared): State<Shared>) -> Response {
    let context = &shared.context;
    let text = metrics_page::render(&context.metrics, &context.member, &context.identity).await;
    ([(header::CONTENT_TYPE, metrics_page::OPENMETRICS)], text).into_response()
}

fn failure(code: StatusCode, text: &str) -> Response {
    (code, Json(json!({ "error": text }))).into_response()
}

/// No node runs here, for this reason.
#[derive(Debug)]
struct Nodeless(String);

impl IntoResponse for Nodeless {
    fn into_response(self) -> Response {
        failure(StatusCode::SERVICE_UNAVAILABLE, &format!("no node runs here: {}", self.0))
    }
}

impl HttpContext {
    /// # Errors
    /// What the process waits for, when it runs no node.
    fn node(&self) -> Result<Arc<NodeHandle>, Nodeless> {
        self.member.node().ok_or_else(|| Nodeless(self.member.standing().why_no_node().to_owned()))
    }

    fn refused(&self, refusal: &Refusal) -> Response {
        self.metrics.refused(refusals::reason(refusal));
        failure(refusals::http_code(refusal), &refusal.to_string())
    }
}

#[cfg(test)]
mod tests;
