//! Names, help texts and buckets: the one list of what is exported.

use std::time::Instant;

use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use super::audit::AuditMetrics;
use super::client_tls::ClientTlsMetrics;
use super::etcd::{EtcdMetrics, register_aliases};
use super::grpc::GrpcMetrics;
use super::integrity::IntegrityMetrics;
use super::leases::LeaseMetrics;
use super::memory::MemoryMetrics;
use super::peers::Peers;
use super::process::ProcessMetrics;
use super::{
    ApplicationMetrics, ApplyMetrics, LogMetrics, Metrics, PortMetrics, RaftMetrics, TlsMetrics, WatchMetrics,
};

/// 50 µs … 3.3 s: an `fdatasync` on a good disk takes 125 µs, a broken one seconds.
fn fsync_buckets() -> Histogram {
    Histogram::new(exponential_buckets(50e-6, 2.0, 17))
}

/// 10 µs … 0.66 s: a batch of applied entries.
fn apply_buckets() -> Histogram {
    Histogram::new(exponential_buckets(10e-6, 2.0, 17))
}

/// 1 ms … 65 s: a whole snapshot.
fn snapshot_buckets() -> Histogram {
    Histogram::new(exponential_buckets(1e-3, 2.0, 17))
}

pub(super) fn build() -> Metrics {
    let log = LogMetrics {
        fsync_seconds: fsync_buckets(),
        frames: <_>::default(),
        bytes_written: <_>::default(),
        wal_bytes: <_>::default(),
        segments: <_>::default(),
        snapshot_bytes: <_>::default(),
        snapshot_index: <_>::default(),
        snapshots_taken: <_>::default(),
        snapshot_seconds: snapshot_buckets(),
    };
    let apply = ApplyMetrics { seconds: apply_buckets(), entries: <_>::default() };
    let services = PortMetrics {
        grpc: <_>::default(),
        refused: <_>::default(),
        refused_peers: <_>::default(),
        auth_refusals: <_>::default(),
        open_connections: <_>::default(),
    };
    let (raft, tls) = (RaftMetrics::default(), TlsMetrics::default());
    let (process, watches) = (ProcessMetrics::default(), WatchMetrics::default());
    let (leases, memory) = (LeaseMetrics::default(), MemoryMetrics::default());

    let mut registry = Registry::default();
    let ours = registry.sub_registry_with_prefix("outrigger");
    register_log(ours, &log, &apply);
    register_doors(ours, &services, &raft);
    watches.register(ours);
    leases.register(ours);
    memory.register(ours);
    let integrity = IntegrityMetrics::default();
    integrity.register(ours);
    let application = ApplicationMetrics::default();
    application.register(ours);
    register_tls(ours, &tls);
    let client_tls = ClientTlsMetrics::default();
    client_tls.register(ours);
    let audit = AuditMetrics::default();
    audit.register(ours);
    register_raft(ours, &raft);
    register_peers(ours, &raft);
    register_process(&mut registry, &process);
    let (etcd, grpc_server) = (EtcdMetrics::default(), GrpcMetrics::default());
    etcd.register(&mut registry);
    register_aliases(&mut registry, &raft, &log);
    watches.register_etcd_names(&mut registry);
    leases.register_etcd_names(&mut registry);
    grpc_server.register(&mut registry);
    Metrics {
        registry,
        started: Instant::now(),
        received_snapshot: <_>::default(),
        peers: Peers::default(),
        clocks: <_>::default(),
        log,
        apply,
        services,
        watches,
        application,
        leases,
        memory,
        integrity,
        tls,
        audit,
        client_tls,
        raft,
        process,
        etcd,
        grpc_server,
    }
}

fn register_log(to: &mut Registry, log: &LogMetrics, apply: &ApplyMetrics) {
    to.register(
        "wal_fsync_seconds",
        "Duration of WAL fdatasync calls, one per frame",
        log.fsync_seconds.clone(),
    );
    to.register("wal_frames", "WAL frames synced to disk", log.frames.clone());
    to.register("wal_written_bytes", "Bytes of WAL frames synced to disk", log.bytes_written.clone());
    to.register("wal_size_bytes", "Size of the WAL segments on disk", log.wal_bytes.clone());
    to.register("wal_segments", "Number of WAL segments on disk", log.segments.clone());
    to.register("snapshot_size_bytes", "Size of the newest durable snapshot", log.snapshot_bytes.clone());
    to.register("snapshot_index", "Applied index of the newest durable snapshot", log.snapshot_index.clone());
    to.register("snapshots_taken", "Snapshots made by this member", log.snapshots_taken.clone());
    to.register("snapshot_seconds", "Duration of making a snapshot", log.snapshot_seconds.clone());
    to.register("apply_seconds", "Duration of applying a batch of committed entries", apply.seconds.clone());
    to.register("applied_entries", "Committed entries applied", apply.entries.clone());
}

fn register_doors(to: &mut Registry, services: &PortMetrics, raft: &RaftMetrics) {
    to.register("grpc_requests", "Responses on the client port by method and code", services.grpc.clone());
    to.register(
        "client_connections",
        "Open connections to the client port",
        services.open_connections.clone(),
    );
    to.register("requests_refused", "Proposals and reads refused, by reason", services.refused.clone());
    to.register(
        "auth_refusals",
        "Requests denied for their credentials or permissions, by reason",
        services.auth_refusals.clone(),
    );
    to.register(
        "peer_calls_refused",
        "Peer requests rejected before they were read, by reason",
        services.refused_peers.clone(),
    );
    to.register(
        "proposals_pending",
        "Proposals that await their applied result",
        raft.pending_proposals.clone(),
    );
    to.register("reads_pending", "Linearizable reads that await their index", raft.pending_reads.clone());
    to.register("kv_revision", "Current revision of the keyspace", raft.revision.clone());
    to.register(
        "kv_compacted_revision",
        "Revision below which history is compacted",
        raft.compacted_revision.clone(),
    );
    to.register("kv_keys", "Live keys", raft.keys.clone());
    to.register(
        "kv_size_bytes",
        "Size of the keyspace with its history, in memory and on disk; the quota limits it",
        raft.kv_bytes.clone(),
    );
    to.register(
        "kv_quota_bytes",
        "Storage quota; beyond it, requests that grow the keyspace are rejected",
        raft.kv_quota.clone(),
    );
    to.register(
        "nospace",
        "1 while the NOSPACE alarm is active for this cause: the disk, the WAL's reserve, the quota, or memory",
        raft.no_space.clone(),
    );
    to.register(
        "stalled",
        "1 while this component has work and makes no progress: `wal`, `applier` or `reads`",
        raft.stalled.clone(),
    );
    to.register(
        "alarms_raised",
        "Alarms that clients raised and have not cleared, for which writes are refused",
        raft.alarms_raised.clone(),
    );
}

fn register_tls(to: &mut Registry, tls: &TlsMetrics) {
    to.register(
        "peer_tls_certificate_expiry_seconds",
        "When this member's certificate for the peer port expires, in seconds since 1970; 0 without peer TLS",
        tls.expiry.clone(),
    );
    to.register("peer_tls_reloads", "Successful reloads of the peer certificates", tls.reloads.clone());
    to.register(
        "peer_tls_reload_failures",
        "Reloads of the peer certificates that failed because they were invalid",
        tls.reload_failures.clone(),
    );
    to.register(
        "peer_tls_handshake_failures",
        "Connections to the peer port without a trusted certificate",
        tls.handshake_failures.clone(),
    );
}

fn register_raft(to: &mut Registry, raft: &RaftMetrics) {
    to.register("member", "Always 1; the labels identify this member", raft.info.clone());
    to.register("raft_has_leader", "1 if a leader is known", raft.has_leader.clone());
    to.register("raft_is_leader", "1 if this member leads", raft.is_leader.clone());
    to.register("raft_leader", "1 for the current leader", raft.leader.clone());
    to.register("raft_role", "1 for this member's role", raft.role.clone());
    to.register("raft_term", "Current term", raft.term.clone());
    to.register("raft_elections_started", "Elections that this member started", raft.elections.clone());
    to.register("raft_leader_changes", "Changes of leader that this member saw", raft.leader_changes.clone());
    to.register(
        "peer_messages_refused",
        "Peer messages dropped because they were malformed or of a kind that this version never sends",
        raft.refused_messages.clone(),
    );
    to.register("raft_commit_index", "Highest index known to be committed", raft.commit.clone());
    to.register("raft_applied_index", "Index of the last applied entry", raft.applied.clone());
    to.register("raft_last_index", "Last index of the log", raft.last.clone());
    to.register("raft_first_index", "First index of the log", raft.first.clone());
    to.register(
        "raft_configuration_index",
        "Index of the last applied membership entry",
        raft.configuration.clone(),
    );
    to.register("raft_voters", "Voters of the configuration", raft.voters.clone());
    to.register("raft_learners", "Learners of the configuration", raft.learners.clone());
    to.register(
        "level",
        "The cluster's feature level: no command in its log needs a higher one",
        raft.level.clone(),
    );
    to.register(
        "level_understood",
        "The highest feature level that this member's version understands",
        raft.level_understood.clone(),
    );
    to.register("formed", "1 once the cluster is formed and clients are served", raft.formed.clone());
}

fn register_peers(to: &mut Registry, raft: &RaftMetrics) {
    to.register("peer_lag_entries", "Entries behind the leader's commit; leader only", raft.peer_lag.clone());
    to.register("peer_match_index", "Highest index in the peer's log; leader only", raft.peer_match.clone());
    to.register(
        "peer_active",
        "1 if the leader heard from the peer within an election timeout; leader only",
        raft.peer_active.clone(),
    );
    to.register("peer_is_learner", "1 if the peer does not vote; leader only", raft.peer_is_learner.clone());
    to.register(
        "peer_send_failures",
        "Frames that could not be sent to the peer",
        raft.peer_send_failures.clone(),
    );
}

fn register_process(to: &mut Registry, process: &ProcessMetrics) {
    to.register("process_resident_memory_bytes", "Resident memory", process.resident_bytes.clone());
    to.register("process_open_fds", "Open file descriptors", process.open_fds.clone());
    // A gauge and not a counter by type, because it is read whole from the kernel; it never falls.
    to.register("process_cpu_seconds", "User and system CPU time", process.cpu_seconds.clone());
    // In OpenMetrics, a counter of this name would belong to the family above.
    to.register(
        "process_cpu_seconds_total",
        "Same as `process_cpu_seconds`; a counter in Prometheus' text format",
        process.cpu_seconds.clone(),
    );
    to.register("process_virtual_memory_bytes", "Virtual memory", process.virtual_bytes.clone());
    to.register("process_max_fds", "Limit of open file descriptors", process.max_fds.clone());
    to.register(
        "process_start_time_seconds",
        "When the process started, in seconds since 1970",
        process.start_time_seconds.clone(),
    );
    to.register("process_uptime_seconds", "Time since the process started", process.uptime_seconds.clone());
}
