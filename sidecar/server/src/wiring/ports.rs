//! Opens the ports and starts their services.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use outrigger_proto::id::draw;
use outrigger_proto::v1::peer_server::PeerServer;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;

use crate::api::admin::{AdminContext, ApplicationAdmin};
use crate::api::audit::AuditLayer;
use crate::api::auth::Authenticator;
use crate::api::etcd::operator_auth;
use crate::api::{
    ClientContext, ClientServer, ConsensusContext, HttpContext, MAX_REQUEST_BYTES, admin, admin_routes,
    consensus, serve_http,
};
use crate::audit::{AuditLog, Via};
use crate::config::Config;
use crate::handle::lifecycle_commands::LifecycleCommand;
use crate::handle::process_state::ProcessHandle;
use crate::metrics::Metrics;
use crate::net::admin_socket;
use crate::net::listener::{self, Limits};
use crate::net::tls::{self, ClientTls, GateLayer, PeerTls};
use crate::runtime::transport::outbox::FRAME_BYTES;
use crate::runtime::transport::receiver::PeerService;

/// The largest raft message, which may come on top of an almost full frame.
///
/// An append holds 1 MiB, or one larger entry, up to the highest `--max-request-bytes` that any member may have. The
/// message at the end of a snapshot carries the snapshot's header.
const MESSAGE_BYTES: usize = MAX_REQUEST_BYTES + (8 << 20);
/// Each HTTP/2 frame costs its sender a system call; the default of 16 KiB would split most batches.
const PEER_FRAME_BYTES: u32 = 64 << 10;
/// Concurrent calls on one connection: a peer has its stream and a snapshot, the operator a call or two.
const PEER_STREAMS_PER_CONNECTION: u32 = 64;
const PEER_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Connections to the application's port, which only the containers of this pod reach. They are not counted where the other ports share the open files.
const APP_CONNECTIONS: usize = 64;
/// A state that is being saved fills the window of its stream: the answers to commands need room beside it.
const APP_CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
const APP_STREAMS_PER_CONNECTION: u32 = 1024;
/// Most batches fit one HTTP/2 frame, which saves system calls.
const APP_FRAME_BYTES: u32 = 128 << 10;
/// An application that stands still for twice this long makes room for another one.
const APP_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// What all services share.
pub(super) struct Services {
    pub(super) config: Arc<Config>,
    pub(super) member: ProcessHandle,
    pub(super) metrics: Arc<Metrics>,
    pub(super) audit: AuditLog,
    pub(super) peers: PeerService,
    pub(super) commands: mpsc::Sender<LifecycleCommand>,
    pub(super) tls: Option<Arc<PeerTls>>,
    pub(super) application: ApplicationAdmin,
    pub(super) stop: CancellationToken,
}

/// The client port, which is closed before the member stops.
#[derive(Clone)]
pub(super) struct ClientPort {
    pub(super) stop: CancellationToken,
    /// Cancelled once the last call is answered.
    pub(super) closed: CancellationToken,
}

/// The services once they are open.
pub(super) struct OpenServices {
    pub(super) servers: JoinSet<anyhow::Result<()>>,
    pub(super) clients: ClientPort,
    pub(super) audit: AuditLog,
    pub(super) stop: CancellationToken,
}

impl Services {
    /// Serves the application in this pod, if it has a port for one.
    fn serve_app(
        &self,
        listener: TcpListener,
        limits: Limits,
    ) -> impl Future<Output = anyhow::Result<()>> + use<> {
        let (member, metrics) = (self.member.clone(), Arc::clone(&self.metrics));
        metrics.application().expected();
        if self.config.app_detect_divergence {
            metrics.application().divergence().enable(draw());
        }
        let context = ConsensusContext::new(
            member,
            metrics,
            &self.config.name,
            (draw(), self.config.max_request_bytes),
        );
        let context = context
            .with_admin(Arc::clone(&self.application.replica), Arc::new(self.application.clone()))
            .with_early_save(self.config.app_save_after_commands);
        let limits = Limits {
            connections: limits.connections.min(APP_CONNECTIONS),
            call_bytes: consensus::CALLS_BYTES,
            ..limits
        };
        let server = Server::builder()
            // Calls are noted: a new connection takes the place of the one whose last call is longest ago.
            .layer(GateLayer::open())
            .layer(consensus::LimitsLayer::new(&self.metrics))
            .max_concurrent_streams(APP_STREAMS_PER_CONNECTION)
            .http2_max_pending_accept_reset_streams(Some(listener::MAX_PENDING_RESETS))
            .http2_keepalive_interval(Some(APP_KEEPALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(APP_KEEPALIVE_INTERVAL))
            .initial_connection_window_size(APP_CONNECTION_WINDOW_BYTES)
            .max_frame_size(APP_FRAME_BYTES)
            .add_service(consensus::batching_service(context.clone()))
            .add_service(consensus::service(context));
        let (incoming, stopped) = (listener::grpc(listener, limits), self.stop.clone().cancelled_owned());
        async move { Ok(server.serve_with_incoming_shutdown(incoming, stopped).await?) }
    }

    /// Serves members, the operator and the command line.
    fn serve_peers(
        &self,
        listener: TcpListener,
        limits: Limits,
        admin_door: AdminContext,
        client_door: ClientContext,
    ) -> impl Future<Output = anyhow::Result<()>> + use<> {
        let peer_service =
            PeerServer::new(self.peers.clone()).max_decoding_message_size(FRAME_BYTES + MESSAGE_BYTES);
        let gate = match &self.tls {
            Some(tls) => GateLayer::guarded(tls.own().clone(), Arc::clone(&self.metrics)),
            None if self.config.unauthenticated.peers => GateLayer::open(),
            None => GateLayer::loopback(),
        };
        let window_bytes = u32::try_from(self.config.memory.peers.incoming_bytes).unwrap_or(u32::MAX);
        let peer_server = Server::builder()
            .layer(AuditLayer { log: self.audit.clone(), via: Via::Peer })
            .layer(gate)
            .max_concurrent_streams(PEER_STREAMS_PER_CONNECTION)
            .http2_max_pending_accept_reset_streams(Some(listener::MAX_PENDING_RESETS))
            .initial_stream_window_size(window_bytes / 2)
            .initial_connection_window_size(window_bytes)
            .max_frame_size(PEER_FRAME_BYTES)
            .http2_keepalive_interval(Some(PEER_KEEPALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(PEER_KEEPALIVE_INTERVAL))
            .add_service(peer_service)
            .add_service(admin::service(admin_door))
            // The operator manages users as root. Without certificates that would be a way around authentication.
            .add_optional_service(self.tls.is_some().then(|| operator_auth(client_door)));
        let (tls, stopped) = (self.tls.clone(), self.stop.clone().cancelled_owned());
        async move {
            match tls {
                Some(tls) => {
                    let incoming = tls::incoming(listener, limits, tls);
                    Ok(peer_server.serve_with_incoming_shutdown(incoming, stopped).await?)
                }
                None => {
                    let incoming = listener::grpc(listener, limits.for_peers());
                    Ok(peer_server.serve_with_incoming_shutdown(incoming, stopped).await?)
                }
            }
        }
    }

    /// Binds all ports first, so that a port in use is reported before anything else happens, then serves.
    pub(super) async fn open(self) -> anyhow::Result<OpenServices> {
        let client_tls = match &self.config.client_tls {
            Some(settings) => Some(ClientTls::start(settings.clone(), Arc::clone(&self.metrics)).await?),
            None => None,
        };
        let clients = bind("listen-client", self.config.listen_client)?;
        let peers = bind("listen-peer", self.config.listen_peer)?;
        let http = bind("listen-http", self.config.listen_http)?;
        let app = self.config.listen_app.map(|address| bind("listen-app", address)).transpose()?;
        let identity = Arc::new(self.config.identity());
        let client_door = ClientContext {
            member: self.member.clone(),
            identity: Arc::clone(&identity),
            metrics: Arc::clone(&self.metrics),
            lifecycle: self.commands.clone(),
            max_request_bytes: self.config.max_request_bytes,
            capacity: self.config.capacity,
            gateway: Arc::new(self.config.gateway.clone()),
            tls: client_tls,
            audit: self.audit.clone(),
            auth: Authenticator::new(&self.config.auth, Arc::clone(&self.metrics))?,
        };
        let http_door = HttpContext {
            member: self.member.clone(),
            identity: Arc::clone(&identity),
            metrics: Arc::clone(&self.metrics),
            access: Arc::new(self.config.http_access()),
            audit: self.audit.clone(),
        };
        let admin_door = AdminContext {
            member: self.member.clone(),
            identity,
            metrics: Arc::clone(&self.metrics),
            lifecycle: self.commands.clone(),
            application: self.application.clone(),
        };
        let mut servers = JoinSet::new();
        let limits = Limits::of_process(self.config.memory.other_connections);
        let client_port = ClientPort { stop: self.stop.child_token(), closed: CancellationToken::new() };
        let ClientPort { stop, closed } = client_port.clone();
        let context = client_door.clone();
        let client_limits = Limits {
            call_bytes: context.capacity.buffers.call_bytes,
            ..Limits::of_clients(context.capacity.connections, context.capacity.concurrent_streams)
        };
        let clients = ClientServer::new(clients, client_limits, context);
        let socket_routes =
            admin_routes(http_door.clone(), admin_door.clone()).merge(clients.socket_routes(stop.clone()));
        admin_socket::serve(&mut servers, &self.config.data_dir, socket_routes, self.stop.clone());
        servers.spawn(async move {
            clients.serve(stop.cancelled_owned()).await;
            closed.cancel();
            Ok(())
        });
        if let Some(app) = app {
            servers.spawn(self.serve_app(app, limits));
        }
        let stop = self.stop.clone();
        servers.spawn(async move {
            serve_http(http, limits, http_door, stop.cancelled_owned()).await;
            Ok(())
        });
        servers.spawn(self.serve_peers(peers, limits, admin_door, client_door));
        Ok(OpenServices { servers, clients: client_port, audit: self.audit, stop: self.stop })
    }
}

fn bind(flag: &str, address: SocketAddr) -> anyhow::Result<TcpListener> {
    listener::bind(address).with_context(|| {
        format!("--{flag} {address} cannot be listened on: free the port, or give another address")
    })
}
