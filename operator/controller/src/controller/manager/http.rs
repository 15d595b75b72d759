//! `/livez`, `/readyz` and `/metrics` of the operator.
//!
//! A replica is ready once its router has listed the clusters, with or without the Lease. So a rolling update always leaves one that routes.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

use super::metrics::Metrics;
use crate::controller::objects::errors::ControllerError;
use crate::controller::router;

/// Connections that the system holds until they are accepted.
const BACKLOG: i32 = 1024;
const PROMETHEUS_TEXT: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Listens, and serves in the background.
pub(crate) async fn serve(
    address: SocketAddr,
    metrics: Arc<Metrics>,
    router: Arc<router::Router>,
) -> Result<(), ControllerError> {
    let listener = bind(address).map_err(|source| ControllerError::Listen { address, source })?;
    let routes = Router::new()
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(move || std::future::ready(readiness(&router))))
        .route("/metrics", get(text))
        .with_state(metrics);
    tokio::spawn(async move {
        if let Err(error) = axum::serve(listener, routes).await {
            tracing::error!(%error, "the HTTP server ended");
        }
    });
    Ok(())
}

/// Listens at `address`; `[::]` serves IPv6 and IPv4, or IPv4 alone if the kernel has no IPv6.
fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let open = |address| Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP));
    let (socket, address) = match open(address) {
        Err(_) if address.ip() == Ipv6Addr::UNSPECIFIED => {
            let address = SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()));
            (open(address)?, address)
        }
        opened => (opened?, address),
    };
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

fn readiness(router: &router::Router) -> (StatusCode, &'static str) {
    if router.is_ready() {
        (StatusCode::OK, "ok\n")
    } else {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "waiting for the API server to list the RaftClusters and their pods\n",
        )
    }
}

async fn text(State(metrics): State<Arc<Metrics>>) -> impl IntoResponse {
    ([(CONTENT_TYPE, PROMETHEUS_TEXT)], metrics.text())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn a_replica_is_not_ready_before_its_router_has_listed_the_clusters() {
        let router = router::Router::of_client(&outrigger_kube::FakeApi::default().client());
        assert_eq!(readiness(&router).0, StatusCode::SERVICE_UNAVAILABLE);
    }

    #[tokio::test]
    async fn probes_are_served_on_both_families() {
        let listener = bind("[::]:0".parse().unwrap()).unwrap();
        let own = listener.local_addr().unwrap();
        let families: &[&str] = if own.is_ipv6() { &["127.0.0.1", "::1"] } else { &["127.0.0.1"] };
        for address in families {
            TcpStream::connect((*address, own.port())).await.unwrap();
        }
    }
}
