//! Passes an admitted call to its service.

use std::convert::Infallible;
use std::sync::Arc;

use futures::FutureExt as _;
use outrigger_proto::etcdserverpb::auth_server::AuthServer;
use outrigger_proto::etcdserverpb::cluster_server::ClusterServer;
use outrigger_proto::etcdserverpb::lease_server::LeaseServer;
use outrigger_proto::etcdserverpb::maintenance_server::MaintenanceServer;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::codegen::{Service, http};
use tonic::service::Routes;

use super::adapter::{self, Outgoing, Pending};
use super::answer::Answers;
use super::auth::AuthService;
use super::cluster::ClusterService;
use super::context::ClientContext;
use super::kv::KvService;
use super::lease::LeaseService;
use super::limits::{PortLimits, gzip};
use super::locks::Locks;
use super::maintenance::MaintenanceService;
use super::methods;
use super::standard;
use super::watch::WatchService;

type Reply = Result<http::Response<Body>, Infallible>;

/// The services of the client port; cheap to clone, because every connection has its own.
#[derive(Clone, Debug)]
pub(super) struct Dispatch {
    kv: Arc<KvService>,
    watch: WatchService,
    lease: LeaseServer<LeaseService>,
    cluster: ClusterServer<ClusterService>,
    maintenance: MaintenanceServer<MaintenanceService>,
    auth: AuthServer<AuthService>,
    locks: Locks,
    standard: Routes,
    limits: Arc<PortLimits>,
}

impl Dispatch {
    pub(super) fn new(context: &ClientContext, limits: &Arc<PortLimits>) -> Self {
        let limit = limits.message_bytes;
        Self {
            kv: Arc::new(KvService {
                context: context.clone(),
                answers: Answers { limits: Arc::clone(limits) },
            }),
            watch: WatchService::new(context.clone(), Arc::clone(limits)),
            lease: LeaseServer::new(LeaseService::new(context.clone(), limits))
                .max_decoding_message_size(limit)
                .accept_compressed(Gzip),
            cluster: ClusterServer::new(ClusterService { context: context.clone() })
                .max_decoding_message_size(limit)
                .accept_compressed(Gzip),
            maintenance: MaintenanceServer::new(MaintenanceService::new(context.clone()))
                .max_decoding_message_size(limit)
                .accept_compressed(Gzip),
            auth: AuthServer::new(AuthService::for_clients(context.clone()))
                .max_decoding_message_size(limit)
                .accept_compressed(Gzip),
            locks: Locks::new(context.clone(), Arc::clone(limits), CancellationToken::new()),
            standard: standard::routes(),
            limits: Arc::clone(limits),
        }
    }

    /// The same services, for a server whose calls stop waiting for locks with `stop`.
    pub(super) fn until(&self, stop: CancellationToken) -> Self {
        Self { locks: Locks::new(self.kv.context.clone(), Arc::clone(&self.limits), stop), ..self.clone() }
    }

    pub(super) fn call(&mut self, service: methods::Service, request: http::Request<Body>) -> Pending {
        match service {
            methods::Service::Kv => Arc::clone(&self.kv).call(request, self.limits.message_bytes),
            methods::Service::Watch => {
                let limit = if gzip::is_compressed(request.headers()) {
                    gzip::STREAM_MESSAGE_BYTES
                } else {
                    self.limits.message_bytes
                };
                let service = self.watch.clone();
                adapter::bidirectional(request, limit, |request| service.watch(request))
            }
            methods::Service::Lease if gzip::is_compressed(request.headers()) => generated(
                self.lease.clone().max_decoding_message_size(gzip::STREAM_MESSAGE_BYTES).call(request),
            ),
            methods::Service::Lease => generated(self.lease.call(request)),
            methods::Service::Cluster => generated(self.cluster.call(request)),
            methods::Service::Maintenance => generated(self.maintenance.call(request)),
            methods::Service::Auth => generated(self.auth.call(request)),
            methods::Service::Lock => generated(self.locks.lock.call(request)),
            methods::Service::Election => generated(self.locks.election.call(request)),
            methods::Service::Standard => generated(self.standard.call(request)),
        }
    }
}

/// A call of one of tonic's generated servers.
fn generated(call: impl Future<Output = Reply> + Send + 'static) -> Pending {
    Box::pin(call.map(|Ok(response)| Outgoing::Response(response)))
}
