//! The client port's stack: accept → TLS → detect the protocol → serve gRPC, or translate HTTP into gRPC (`gateway`).
//!
//! Every call then passes the same layers: metrics (`observe`) → deadline → limits, identity and permissions (`admission`) → service (`dispatch`).

mod deadline;
mod http2;
mod protocols;
mod traffic;

use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use outrigger_dial::Io;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tower::util::{BoxCloneService, MapRequest};

use self::deadline::Deadline;
pub(in crate::api) use self::deadline::parse as parse_timeout;
use self::protocols::{Router, Services};
use super::admission::Admission;
use super::connection::{ConnectionInfo, Origin};
use super::context::ClientContext;
use super::gateway::Gateway;
use super::limits::PortLimits;
use super::methods::METHODS;
use super::observe::Observe;
use crate::metrics::Metrics;
use crate::net::detect::{self, Protocol};
use crate::net::listener::{Acceptor, Limits, Socket};
use crate::net::tls::ClientTls;

/// Serves only the client port; see [`ClientServer::serve`].
pub async fn serve_clients(
    listener: TcpListener,
    limits: Limits,
    context: ClientContext,
    shutdown: impl Future<Output = ()>,
) {
    ClientServer::new(listener, limits, context).serve(shutdown).await;
}

/// The etcd API. The client port and the admin socket share its services, and so their limits.
#[derive(Debug)]
pub struct ClientServer {
    port: Acceptor,
    limits: Limits,
    context: ClientContext,
    admission: Admission,
}

impl ClientServer {
    /// Accepts no connection yet.
    #[must_use]
    pub fn new(listener: TcpListener, limits: Limits, context: ClientContext) -> Self {
        let port = Acceptor::new(listener, limits);
        let admission = Admission::new(context.clone(), PortLimits::new(&context, port.load()));
        Self { port, limits, context, admission }
    }

    /// The gRPC methods for the admin socket, where a call without a token has every permission. Streams end with `stop`.
    pub fn socket_routes(&self, stop: CancellationToken) -> axum::Router {
        let grpc = Observe::new(Deadline::new(self.admission.until(stop)), &self.context);
        let grpc = MapRequest::new(grpc, |mut request: axum::extract::Request| {
            request.extensions_mut().insert(ConnectionInfo::of_admin_socket());
            request.map(Body::new)
        });
        METHODS
            .iter()
            .fold(axum::Router::new(), |routes, method| routes.route_service(method.path, grpc.clone()))
    }

    /// Serves clients until `shutdown` resolves; then no new connection is accepted, calls in flight are answered, streams
    /// end, and the connections close.
    ///
    /// Connections close in the same way when the member is removed or faulted. A Service balances new connections only, so
    /// a connected client would be refused on and on. New connections are accepted then, and their calls fail with the reason.
    ///
    /// While a member that starts reads its log, connections wait, as they do at etcd: a client that knows several members uses
    /// the others meanwhile, because it does not repeat a write that was refused.
    pub async fn serve(self, shutdown: impl Future<Output = ()>) {
        let Self { port, limits, context, admission } = self;
        let mut shutdown = pin!(shutdown);
        let mut closing = JoinSet::new();
        let mut is_over = false;
        while !is_over {
            tokio::select! {
                () = context.member.started() => {}
                () = &mut shutdown => break,
            }
            let stop = CancellationToken::new();
            let grpc = Observe::new(Deadline::new(admission.until(stop.clone())), &context);
            let gateway =
                Gateway::new(BoxCloneService::new(grpc.clone()), context.clone(), admission.limits());
            let server = Server {
                limits,
                tls: context.tls.clone(),
                metrics: Arc::clone(&context.metrics),
                stop: stop.clone(),
            };
            let connections = GracefulShutdown::new();
            let mut leaves = pin!(context.member.leaves());
            is_over = loop {
                tokio::select! {
                    (socket, from) = port.accept() => {
                        let traffic = context.metrics.etcd().client_traffic();
                        // Boxed, or the connection's task would keep room for a second copy.
                        let services = Box::new(Services { grpc: grpc.clone(), gateway: gateway.clone(), traffic });
                        tokio::spawn(server.clone().serve(socket, from, services, connections.watcher()));
                    }
                    () = &mut shutdown => break true,
                    () = &mut leaves => {
                        tracing::info!("no longer a member: closing client connections");
                        break false;
                    }
                }
            };
            stop.cancel();
            closing.spawn(connections.shutdown());
        }
        // Refused from now on, a new client asks another member at once.
        drop(port);
        closing.join_all().await;
    }
}

/// What all connections share.
#[derive(Clone)]
struct Server {
    limits: Limits,
    tls: Option<Arc<ClientTls>>,
    metrics: Arc<Metrics>,
    stop: CancellationToken,
}

/// A connection that is ready for its first request.
struct Opened {
    stream: Box<dyn Io>,
    protocol: Protocol,
    info: ConnectionInfo,
}

impl Server {
    async fn serve(self, socket: Socket, from: SocketAddr, services: Box<Services>, watcher: Watcher) {
        // Boxed, so that an open connection does not keep the memory of the handshake's state.
        let opening = Box::pin(tokio::time::timeout(self.limits.opening, self.open(socket, from)));
        let Some(Ok(Some(opened))) = self.stop.run_until_cancelled(opening).await else { return };
        let Opened { stream, protocol, info } = opened;
        let served = match protocol {
            Protocol::Http2 => {
                Router::new(services, info).http2(stream, self.limits, self.stop.clone(), watcher)
            }
            Protocol::Http1 => Router::new(services, info).http1(stream, self.limits, watcher),
        };
        self.metrics.client_connections().inc();
        let ended = served.await;
        self.metrics.client_connections().dec();
        if let Err(error) = ended {
            tracing::debug!(%error, %from, "a client's connection ended");
        }
    }

    /// Completes the TLS handshake, if there is one, and detects the protocol; `None` if the connection is closed or refused.
    async fn open(&self, socket: Socket, from: SocketAddr) -> Option<Opened> {
        let requests = socket.requests();
        let mut origin =
            Origin { from: Some(from), to_loopback: socket.is_to_loopback(), ..Origin::default() };
        let mut stream: Box<dyn Io> = Box::new(socket);
        if let Some(tls) = &self.tls {
            (origin.is_tls, stream) = detect::tls(stream).await.ok()?;
            if origin.is_tls {
                let secured = tls.accept(stream, from).await?;
                origin.has_certificate = secured.has_certificate;
                (stream, origin.common_name) = (secured.stream, secured.common_name);
            } else if !tls.allows_plaintext(origin.to_loopback) {
                tls.refuse_plaintext(stream, from).await;
                return None;
            }
        }
        let (protocol, stream) = detect::protocol(stream).await.ok()?;
        Some(Opened { stream, protocol, info: ConnectionInfo::new(requests, origin) })
    }
}
