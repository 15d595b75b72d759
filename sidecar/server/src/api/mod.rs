//! The services of a member: clients (etcd v3), the operator (`outrigger.v1.Admin`), people and probes (HTTP).

pub mod admin;
mod alarms;
pub mod audit;
pub mod auth;
pub mod consensus;
pub mod etcd;
pub mod http;
mod metadata;
mod metrics_page;
pub(crate) mod refusals;
mod wrapper;

use std::time::Duration;

pub use consensus::ConsensusContext;
pub use etcd::{ClientContext, ClientServer, serve_clients};
pub use http::{HttpAccess, HttpContext, admin_routes, serve_http};

/// The largest `--max-request-bytes` that any member may have.
///
/// A member takes requests of up to this size from other members, whose limit may be higher than its own.
pub const MAX_REQUEST_BYTES: usize = outrigger_settings::MAX_REQUEST_BYTES as usize;

/// The answer of a member that has just joined and has no keys yet.
pub(crate) const NO_STATE: &str = "this member has just joined, and waits for the cluster's state";

/// A member's own configuration, as far as the services show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The pod's name.
    pub name: String,
    /// `host:port` under which peers reach it.
    pub peer_address: String,
    /// The scheme of peer URLs: `https` with certificates, else `http`.
    pub peer_scheme: &'static str,
    /// The URL under which clients reach it.
    pub client_url: String,
    /// The software's version.
    pub version: String,
    /// The length of a tick.
    pub heartbeat_interval: Duration,
    /// Ticks of silence until an election.
    pub election_ticks: u32,
    /// The number of members that the cluster is founded with.
    pub cluster_size: u32,
    /// How large the key space may grow, in bytes.
    pub quota_bytes: u64,
    /// Its other limits.
    pub limits: outrigger_proto::v1::Limits,
}

impl Identity {
    #[must_use]
    pub(crate) fn ticks_to_ms(&self, ticks: u64) -> u64 {
        let tick_ms = u64::try_from(self.heartbeat_interval.as_millis()).unwrap_or(u64::MAX);
        ticks.saturating_mul(tick_ms)
    }
}

#[cfg(any(test, feature = "testing"))]
pub mod testing;
