//! What the client port knows about the connection of a request.

use std::net::SocketAddr;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};

use tonic::Extensions;

use crate::audit::Via;
use crate::net::listener::{Call, Requests};

/// In the extensions of every request. The default stands for a request without a connection.
#[derive(Clone, Debug, Default)]
pub(super) struct ConnectionInfo {
    /// The bytes of this connection's incomplete requests; changed only under the lock of `limits::incomplete`.
    pub(super) unfinished_bytes: Arc<AtomicUsize>,
    /// Counts the connection's requests and their memory.
    pub(super) requests: Option<Requests>,
    /// The memory of the request's reservation. It is weak, so that a request body cannot keep that memory reserved.
    pub(super) call: Weak<Call>,
    pub(super) origin: Arc<Origin>,
    /// The name of the request's method, which `admission` sets while the audit log is on.
    pub(super) method: &'static str,
}

/// Where a connection came from, and what it has proved.
#[derive(Clone, Debug, Default)]
pub(super) struct Origin {
    pub(super) via: Via,
    /// The source address, for logs. It proves nothing: the proxies of a service mesh connect from loopback.
    pub(super) from: Option<SocketAddr>,
    /// Whether the client connected to a loopback address, which only this pod or machine can do.
    pub(super) to_loopback: bool,
    pub(super) is_tls: bool,
    /// Whether the client has presented a certificate, which the handshake has verified.
    pub(super) has_certificate: bool,
    /// The common name of a verified client certificate.
    pub(super) common_name: Option<String>,
}

impl Origin {
    /// Whether a client has connected from the network, and its connection proves nothing about it.
    pub(super) const fn is_unverified(&self) -> bool {
        self.from.is_some() && !self.to_loopback && !self.has_certificate
    }
}

impl ConnectionInfo {
    pub(super) fn new(requests: Requests, origin: Origin) -> Self {
        Self {
            unfinished_bytes: Arc::default(),
            requests: Some(requests),
            call: Weak::new(),
            origin: Arc::new(origin),
            method: "",
        }
    }

    /// A request on the admin socket.
    pub(super) fn of_admin_socket() -> Self {
        Self { origin: Arc::new(Origin { via: Via::Socket, ..Origin::default() }), ..Self::default() }
    }
}

/// The connection of a request, or `None` for a request without one.
pub(super) fn requests(extensions: &Extensions) -> Option<Requests> {
    extensions.get::<ConnectionInfo>()?.requests.clone()
}
