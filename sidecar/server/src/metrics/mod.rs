//! All metrics for Prometheus, and the counts of send failures that the status shows too.
//!
//! Components record what only they see (the log thread its fsyncs, the transport its failures, the API its answers).
//! What the node knows is read from its status at a scrape, so that it costs the driver nothing.

mod application;
mod audit;
mod client_tls;
mod clocks;
mod divergence;
mod etcd;
mod grpc;
mod integrity;
mod leases;
mod memory;
mod peers;
mod process;
mod refresh;
mod registry;
mod watches;
mod wrapper;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use outrigger_core::lease::LeaseChange;
use outrigger_core::status::NodeStatus;
use outrigger_core::types::MemberId;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

pub use application::{ApplicationMetrics, error_text};
pub(crate) use audit::{AuditClass, AuditMetrics};
pub use client_tls::ClientTlsMetrics;
pub use clocks::wall_clock_millis;
pub use divergence::DivergenceMonitor;
pub use etcd::{EtcdMetrics, Traffic};
pub use grpc::{GrpcMetrics, MethodMetrics};
pub use peers::PeerFailures;
pub use refresh::Facts;
pub use watches::WatchMetrics;
pub(crate) use wrapper::render_wrapper;

/// One label.
type One = [(&'static str, String); 1];
/// Two labels.
type Two = [(&'static str, String); 2];
/// The labels of the member itself.
type Four = [(&'static str, String); 4];

/// The registry and every metric in it, shared by all components behind an `Arc`.
///
/// No method that records blocks for longer than a map lookup.
pub struct Metrics {
    registry: Registry,
    started: Instant,
    /// When a piece of a snapshot last arrived, the bytes so far, and the total.
    received_snapshot: std::sync::Mutex<Option<(Instant, u64, u64)>>,
    peers: peers::Peers,
    clocks: clocks::Clocks,
    log: LogMetrics,
    apply: ApplyMetrics,
    services: PortMetrics,
    watches: WatchMetrics,
    application: ApplicationMetrics,
    leases: leases::LeaseMetrics,
    memory: memory::MemoryMetrics,
    integrity: integrity::IntegrityMetrics,
    tls: TlsMetrics,
    audit: AuditMetrics,
    client_tls: ClientTlsMetrics,
    raft: RaftMetrics,
    process: process::ProcessMetrics,
    etcd: EtcdMetrics,
    grpc_server: GrpcMetrics,
}

/// What the log thread records.
#[derive(Debug)]
struct LogMetrics {
    fsync_seconds: Histogram,
    frames: Counter,
    bytes_written: Counter,
    wal_bytes: Gauge,
    segments: Gauge,
    snapshot_bytes: Gauge,
    snapshot_index: Gauge,
    snapshots_taken: Counter,
    snapshot_seconds: Histogram,
}

/// What the applier's task records.
#[derive(Debug)]
struct ApplyMetrics {
    seconds: Histogram,
    entries: Counter,
}

/// What the API records.
#[derive(Debug)]
struct PortMetrics {
    grpc: Family<Two, Counter>,
    refused: Family<One, Counter>,
    refused_peers: Family<One, Counter>,
    auth_refusals: Family<One, Counter>,
    open_connections: Gauge,
}

/// What the peer port records about its certificates.
#[derive(Debug, Default)]
struct TlsMetrics {
    expiry: Gauge,
    reloads: Counter,
    reload_failures: Counter,
    handshake_failures: Counter,
}

/// What is read from the node's status at a scrape.
#[derive(Debug, Default)]
struct RaftMetrics {
    info: Family<Four, Gauge>,
    has_leader: Gauge,
    is_leader: Gauge,
    leader: Family<Two, Gauge>,
    role: Family<One, Gauge>,
    term: Gauge,
    elections: Counter,
    leader_changes: Counter,
    refused_messages: Counter,
    commit: Gauge,
    applied: Gauge,
    last: Gauge,
    first: Gauge,
    configuration: Gauge,
    voters: Gauge,
    learners: Gauge,
    formed: Gauge,
    level: Gauge,
    level_understood: Gauge,
    pending_proposals: Gauge,
    pending_reads: Gauge,
    peer_lag: Family<Two, Gauge>,
    peer_match: Family<Two, Gauge>,
    peer_active: Family<Two, Gauge>,
    peer_is_learner: Family<Two, Gauge>,
    peer_send_failures: Family<Two, Counter>,
    revision: Gauge,
    compacted_revision: Gauge,
    keys: Gauge,
    kv_bytes: Gauge,
    kv_quota: Gauge,
    alarms_raised: Gauge,
    no_space: Family<One, Gauge>,
    stalled: Family<One, Gauge>,
}

impl std::fmt::Debug for Metrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// All metrics at zero; the process's uptime counts from this call, so make it first.
    #[must_use]
    pub fn new() -> Self {
        registry::build()
    }

    /// The log persisted an append: how long that took, and the bytes written.
    pub fn frame_persisted(&self, fsync: Duration, frame_bytes: u64) {
        self.log.fsync_seconds.observe(fsync.as_secs_f64());
        self.log.frames.inc();
        self.log.bytes_written.inc_by(frame_bytes);
    }

    /// The bytes of all frames that this process has made durable.
    #[must_use]
    pub fn wal_written_bytes(&self) -> u64 {
        self.log.bytes_written.get()
    }

    /// The log's size on disk, in bytes and segments, after a segment was added or released.
    pub fn wal_size(&self, bytes: u64, segments: usize) {
        self.log.wal_bytes.set(clamp(bytes));
        self.log.segments.set(i64::try_from(segments).unwrap_or(i64::MAX));
    }

    /// The log's size on disk in bytes, as it was recorded last.
    #[must_use]
    pub fn wal_bytes(&self) -> u64 {
        u64::try_from(self.log.wal_bytes.get()).unwrap_or(0)
    }

    /// A snapshot is durable on this disk: its index and size, and how long it took, if it was made here.
    pub fn snapshot_durable(&self, index: u64, bytes: u64, took: Option<Duration>) {
        self.log.snapshot_index.set(clamp(index));
        self.log.snapshot_bytes.set(clamp(bytes));
        if let Some(took) = took {
            self.log.snapshots_taken.inc();
            self.log.snapshot_seconds.observe(took.as_secs_f64());
        }
    }

    /// So many bytes of a snapshot have arrived.
    pub fn receiving_snapshot(&self, bytes: u64, total_bytes: u64) {
        *self.received_snapshot.lock().unwrap_or_else(std::sync::PoisonError::into_inner) =
            (bytes < total_bytes).then(|| (Instant::now(), bytes, total_bytes));
    }

    /// Describes a transfer that is under way. It changes in steps, because the operator writes each change to the API server.
    #[must_use]
    pub fn snapshot_progress(&self) -> Option<String> {
        const STALLED_AFTER: Duration = Duration::from_secs(10);
        let (at, bytes, total) =
            (*self.received_snapshot.lock().unwrap_or_else(std::sync::PoisonError::into_inner))?;
        let percent = u128::from(bytes) * 20 / u128::from(total) * 5;
        (at.elapsed() < STALLED_AFTER)
            .then(|| format!("receiving a snapshot: {percent} % of {} MiB", total.div_ceil(1 << 20)))
    }

    /// The applier applied a batch: how many entries, and how long it took.
    pub fn applied(&self, entries: u64, took: Duration) {
        self.apply.seconds.observe(took.as_secs_f64());
        self.apply.entries.inc_by(entries);
    }

    /// Leases were granted or have ended.
    pub fn leases_changed(&self, changes: &[LeaseChange]) {
        self.leases.changed(changes);
    }

    /// A client of this member kept a lease alive.
    pub fn lease_renewed(&self) {
        self.leases.renewed.inc();
    }

    /// A dial to a peer failed, its stream broke, or its queue was full; the status shows the text, so it must hold no payloads.
    pub fn send_failed(&self, peer: MemberId, error: &dyn std::fmt::Display) {
        self.peers.failed(peer, error.to_string());
        self.etcd.send_failed(peer);
    }

    /// A stream to the peer is open, so its last error is cleared.
    pub fn peer_reached(&self, peer: MemberId) {
        self.peers.reached(peer);
    }

    /// A peer reported its wall clock, in milliseconds since the Unix epoch.
    pub fn peer_clock(&self, peer: MemberId, time_millis: u64) {
        self.clocks.reported(peer, time_millis);
    }

    /// The median of the voters' clocks, in milliseconds since the Unix epoch; 0 while only one of several is known.
    #[must_use]
    pub fn cluster_time_millis(&self, status: &NodeStatus) -> u64 {
        self.clocks.median_millis(status.member, &status.conf_state.voters)
    }

    /// Send failures to the peer since start, the last one's text and age.
    #[must_use]
    pub fn peer_failures(&self, peer: MemberId) -> PeerFailures {
        self.peers.of(peer)
    }

    /// A proposal or a read was refused; `reason` is one of a closed set of words.
    pub fn refused(&self, reason: &'static str) {
        self.services.refused.get_or_create(&[("reason", reason.to_owned())]).inc();
    }

    /// A request was denied for its credentials or permissions; `reason` is one of a closed set of words.
    pub fn auth_refused(&self, reason: &'static str) {
        self.services.auth_refusals.get_or_create(&[("reason", reason.to_owned())]).inc();
    }

    /// A peer's call was refused before any message of it was stepped; `reason` is one of a closed set of words.
    pub fn peer_refused(&self, reason: &'static str) {
        self.services.refused_peers.get_or_create(&[("reason", reason.to_owned())]).inc();
    }

    /// A connection to the peer port failed its TLS handshake.
    pub fn tls_handshake_failed(&self) {
        self.tls.handshake_failures.inc();
    }

    /// This member's certificate for the peer port expires at `until`, in seconds since 1970.
    pub fn tls_expiry(&self, until: i64) {
        self.tls.expiry.set(until);
    }

    /// New certificates are in use, which expire at `until`.
    pub fn tls_reloaded(&self, until: i64) {
        self.tls.reloads.inc();
        self.tls_expiry(until);
    }

    /// New certificates are broken and not used.
    pub fn tls_reload_failed(&self) {
        self.tls.reload_failures.inc();
    }

    /// The counter of a gRPC method's answers with one code: looked up once, kept by the caller.
    #[must_use]
    pub fn grpc_counter(&self, method: &str, code: &str) -> Counter {
        self.services.grpc.get_or_create_owned(&[("method", method.to_owned()), ("code", code.to_owned())])
    }

    /// The number of connections to the client port.
    #[must_use]
    pub const fn client_connections(&self) -> &Gauge {
        &self.services.open_connections
    }

    /// The metrics that have etcd's names.
    #[must_use]
    pub const fn etcd(&self) -> &EtcdMetrics {
        &self.etcd
    }

    /// The `grpc_server_*` metrics of the client port.
    #[must_use]
    pub const fn grpc(&self) -> &GrpcMetrics {
        &self.grpc_server
    }

    /// The certificate status and TLS metrics of the client port.
    #[must_use]
    pub const fn client_tls(&self) -> &ClientTlsMetrics {
        &self.client_tls
    }

    pub(crate) const fn audit(&self) -> &AuditMetrics {
        &self.audit
    }

    /// Where the application's port records.
    #[must_use]
    pub const fn application(&self) -> &ApplicationMetrics {
        &self.application
    }

    /// Where the watches' thread records.
    #[must_use]
    pub fn watches(&self) -> WatchMetrics {
        self.watches.clone()
    }

    /// Updates the metrics that are read from the status, and returns all metrics in Prometheus's text format.
    #[must_use]
    pub fn render(&self, facts: &Facts<'_>) -> String {
        self.refresh(facts);
        let mut text = String::with_capacity(16 * 1024);
        match prometheus_client::encoding::text::encode(&mut text, &self.registry) {
            Ok(()) => text,
            // Writing into a String does not fail. A metric that cannot be formatted would leave half a page without its
            // end mark, which the scraper refuses anyway.
            Err(_) => String::new(),
        }
    }
}

/// Sets a counter whose value is counted elsewhere.
fn store(counter: &Counter, value: u64) {
    let inner: &AtomicU64 = counter.inner();
    inner.store(value, Ordering::Relaxed);
}

/// Prometheus's gauges are signed here; an index beyond 2^63 does not happen.
fn clamp(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests;
