//! The series that etcd's monitoring mixin, common dashboards and Datadog's check read, under etcd's names.
//!
//! `etcd_disk_backend_commit_duration_seconds` is missing on purpose: there is no backend database that commits to disk.

use outrigger_core::status::Role;
use outrigger_core::types::MemberId;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use super::{LogMetrics, One, RaftMetrics};

/// The series that have no counterpart among Outrigger's own.
#[derive(Debug)]
pub struct EtcdMetrics {
    server_id: Family<One, Gauge>,
    server_version: Family<One, Gauge>,
    cluster_version: Family<One, Gauge>,
    is_learner: Gauge,
    failed_proposals: Counter,
    client_traffic: Traffic,
    bytes_to_peer: Family<One, Counter>,
    bytes_from_peer: Family<One, Counter>,
    failures_to_peer: Family<One, Counter>,
    peer_round_trips: Family<One, Histogram, fn() -> Histogram>,
}

/// Counts the bytes of clients' messages; clones share their values.
#[derive(Clone, Debug, Default)]
pub struct Traffic {
    /// Bytes of request bodies.
    pub received_bytes: Counter,
    /// Bytes of response bodies.
    pub sent_bytes: Counter,
}

impl Default for EtcdMetrics {
    fn default() -> Self {
        Self {
            server_id: <_>::default(),
            server_version: <_>::default(),
            cluster_version: <_>::default(),
            is_learner: <_>::default(),
            failed_proposals: <_>::default(),
            client_traffic: <_>::default(),
            bytes_to_peer: <_>::default(),
            bytes_from_peer: <_>::default(),
            failures_to_peer: <_>::default(),
            peer_round_trips: Family::new_with_constructor(round_trip_buckets),
        }
    }
}

/// 0.1 ms to 3.3 s, as in etcd.
fn round_trip_buckets() -> Histogram {
    Histogram::new(exponential_buckets(100e-6, 2.0, 16))
}

/// etcd writes a member's ID without leading zeros.
fn peer_label(name: &'static str, peer: MemberId) -> One {
    [(name, format!("{:x}", peer.0))]
}

impl EtcdMetrics {
    /// A client's write was not committed, or its outcome is unknown.
    pub fn proposal_failed(&self) {
        self.failed_proposals.inc();
    }

    /// The counters of the client port's bytes.
    #[must_use]
    pub fn client_traffic(&self) -> Traffic {
        self.client_traffic.clone()
    }

    /// The counter of bytes sent to a peer. The caller keeps it.
    #[must_use]
    pub fn sent_to(&self, peer: MemberId) -> Counter {
        // The first failure must be an increase from 0.
        self.failures_to_peer.get_or_create_owned(&peer_label("To", peer));
        self.bytes_to_peer.get_or_create_owned(&peer_label("To", peer))
    }

    /// The counter of bytes received from a peer. The caller keeps it.
    #[must_use]
    pub fn received_from(&self, peer: MemberId) -> Counter {
        self.bytes_from_peer.get_or_create_owned(&peer_label("From", peer))
    }

    /// The histogram of round trips to a peer, in seconds.
    #[must_use]
    pub fn round_trips_to(&self, peer: MemberId) -> Histogram {
        self.peer_round_trips.get_or_create_owned(&peer_label("To", peer))
    }

    pub(super) fn send_failed(&self, peer: MemberId) {
        self.failures_to_peer.get_or_create(&peer_label("To", peer)).inc();
    }

    /// Exports the version of etcd whose API is served.
    pub fn set_version(&self, version: &str) {
        let (minor, _) = version.rsplit_once('.').unwrap_or_default();
        self.server_version.get_or_create(&[("server_version", version.to_owned())]).set(1);
        self.cluster_version.get_or_create(&[("cluster_version", minor.to_owned())]).set(1);
    }

    /// Without a `role`, the process is not a member, and must not be counted as one.
    pub(super) fn refresh(&self, member: MemberId, role: Option<Role>) {
        self.is_learner.set((role == Some(Role::Learner)).into());
        self.server_id.clear();
        if role.is_some() {
            self.server_id.get_or_create(&peer_label("server_id", member)).set(1);
        }
    }

    pub(super) fn register(&self, to: &mut Registry) {
        to.register(
            "etcd_server_version",
            "1 for the version of etcd whose API is served",
            self.server_version.clone(),
        );
        to.register(
            "etcd_cluster_version",
            "1 for the minor version of etcd whose API is served",
            self.cluster_version.clone(),
        );
        to.register("etcd_server_id", "1 for this member's ID", self.server_id.clone());
        to.register("etcd_server_is_learner", "1 if this member is a learner", self.is_learner.clone());
        to.register(
            "etcd_server_proposals_failed",
            "Client writes that failed before they were applied, such as by a timeout or a lost leader",
            self.failed_proposals.clone(),
        );
        to.register(
            "etcd_network_client_grpc_received_bytes",
            "Bytes of request bodies from gRPC and JSON clients",
            self.client_traffic.received_bytes.clone(),
        );
        to.register(
            "etcd_network_client_grpc_sent_bytes",
            "Bytes of response bodies to gRPC and JSON clients",
            self.client_traffic.sent_bytes.clone(),
        );
        to.register(
            "etcd_network_peer_sent_bytes",
            "Bytes of Raft messages and snapshots sent to the peer `To`",
            self.bytes_to_peer.clone(),
        );
        to.register(
            "etcd_network_peer_received_bytes",
            "Bytes of Raft messages and snapshots received from the peer `From`",
            self.bytes_from_peer.clone(),
        );
        to.register(
            "etcd_network_peer_sent_failures",
            "Failed connection attempts, broken streams and dropped messages to the peer `To`",
            self.failures_to_peer.clone(),
        );
        to.register(
            "etcd_network_peer_round_trip_time_seconds",
            "Round trip time to the peer `To`, measured every 5 s",
            self.peer_round_trips.clone(),
        );
    }
}

/// Registers Outrigger's own metrics a second time.
pub(super) fn register_aliases(to: &mut Registry, raft: &RaftMetrics, log: &LogMetrics) {
    register_log_aliases(to, log);
    to.register("etcd_server_has_leader", "Same as `outrigger_raft_has_leader`", raft.has_leader.clone());
    to.register(
        "etcd_server_leader_changes_seen",
        "Same as `outrigger_raft_leader_changes_total`",
        raft.leader_changes.clone(),
    );
    to.register(
        "etcd_server_quota_backend_bytes",
        "Same as `outrigger_kv_quota_bytes`",
        raft.kv_quota.clone(),
    );
    to.register(
        "etcd_server_proposals_pending",
        "Same as `outrigger_proposals_pending`",
        raft.pending_proposals.clone(),
    );
    to.register("etcd_server_is_leader", "Same as `outrigger_raft_is_leader`", raft.is_leader.clone());
    to.register(
        "etcd_debugging_mvcc_current_revision",
        "Same as `outrigger_kv_revision`",
        raft.revision.clone(),
    );
    to.register(
        "etcd_debugging_mvcc_compact_revision",
        "Same as `outrigger_kv_compacted_revision`",
        raft.compacted_revision.clone(),
    );
    // These three are gauges in etcd too, despite their names.
    to.register("etcd_debugging_mvcc_keys_total", "Same as `outrigger_kv_keys`", raft.keys.clone());
    to.register(
        "etcd_server_proposals_committed_total",
        "Same as `outrigger_raft_commit_index`",
        raft.commit.clone(),
    );
    to.register(
        "etcd_server_proposals_applied_total",
        "Same as `outrigger_raft_applied_index`",
        raft.applied.clone(),
    );
    to.register(
        "etcd_mvcc_db_total_size_in_bytes",
        "Same as `outrigger_kv_size_bytes`",
        raft.kv_bytes.clone(),
    );
    to.register(
        "etcd_debugging_mvcc_db_total_size_in_bytes",
        "Same as `outrigger_kv_size_bytes`, for dashboards of etcd 3.4",
        raft.kv_bytes.clone(),
    );
    to.register(
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "Same as `outrigger_kv_size_bytes`, because the keyspace does not fragment",
        raft.kv_bytes.clone(),
    );
}

fn register_log_aliases(to: &mut Registry, log: &LogMetrics) {
    to.register(
        "etcd_disk_wal_write_bytes",
        "Same as `outrigger_wal_written_bytes_total`",
        log.bytes_written.clone(),
    );
    to.register(
        "etcd_debugging_snap_save_total_duration_seconds",
        "Same as `outrigger_snapshot_seconds`",
        log.snapshot_seconds.clone(),
    );
    to.register(
        "etcd_disk_wal_fsync_duration_seconds",
        "Same as `outrigger_wal_fsync_seconds`",
        log.fsync_seconds.clone(),
    );
}
