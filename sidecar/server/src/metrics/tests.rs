//! What a scrape shows.

use outrigger_core::lease::Lease;
use outrigger_core::roster::Route;
use outrigger_core::status::{MemberStatus, NodeStatus, ProgressStatus, Role, Shortage};
use outrigger_core::types::{ClusterId, Index, LeaseId, MemberId, Term};
use outrigger_core::watch::Counts;

use super::*;
use crate::handle::process_state::{Phase, ProcessState};
use crate::handle::watch::Recorder as _;

fn member(id: u64, name: &str, matched: Option<u64>) -> MemberStatus {
    MemberStatus {
        route: Route { id: MemberId(id), name: name.to_owned(), ..Route::default() },
        voter: true,
        learner: false,
        arbiter: false,
        progress: matched.map(|index| ProgressStatus {
            matched: Index(index),
            last_contact_ticks: Some(3),
            ..ProgressStatus::default()
        }),
    }
}

fn leader_status() -> NodeStatus {
    NodeStatus {
        cluster: ClusterId(0xc1),
        member: MemberId(1),
        role: Role::Leader,
        term: Term(7),
        leader: Some(MemberId(1)),
        commit: Index(100),
        applied: Index(99),
        campaigns: 2,
        shortage: Shortage { disk: true, ..Shortage::default() },
        stall: outrigger_core::status::Stall { wal: true, applier: false, reads: false, is_unhealthy: true },
        refused_messages: 5,
        members: vec![member(1, "orders-0", None), member(2, "orders-1", Some(40))],
        ..NodeStatus::default()
    }
}

fn render(metrics: &Metrics, node: &NodeStatus) -> String {
    scrape(metrics, Some(node))
}

fn scrape(metrics: &Metrics, node: Option<&NodeStatus>) -> String {
    let standing = ProcessState { phase: Phase::Member, ..ProcessState::default() };
    metrics.render(&Facts {
        name: "orders-0",
        version: "0.1.0",
        active_ticks: 10,
        standing: &standing,
        quota_bytes: 2 << 30,
        node,
        published: None,
        app_log: None,
    })
}

#[test]
fn a_scrape_shows_what_the_status_and_the_rooms_say() {
    let metrics = Metrics::new();
    metrics.frame_persisted(Duration::from_micros(120), 4096);
    metrics.applied(16, Duration::from_micros(30));
    metrics.wal_size(1 << 20, 3);
    metrics.snapshot_durable(90, 1000, Some(Duration::from_millis(5)));
    metrics.send_failed(MemberId(2), &"connection refused");
    metrics.send_failed(MemberId(2), &"connection reset");
    metrics.refused("no_leader");
    metrics.peer_refused("wrong_cluster");
    metrics.grpc_counter("Put", "Ok").inc();
    let lease = Lease { id: LeaseId(7), ttl_seconds: 60, granted_at: Index(5) };
    let expired = LeaseChange::Expired(lease.grant());
    metrics.leases_changed(&[
        LeaseChange::Granted(lease),
        LeaseChange::Revoked(lease.grant()),
        expired,
        expired,
    ]);
    metrics.lease_renewed();
    let text = render(&metrics, &leader_status());
    for line in [
        "outrigger_lease_granted_total 1",
        "outrigger_lease_revoked_total 1",
        "outrigger_lease_expired_total 2",
        "outrigger_lease_renewed_total 1",
        "outrigger_raft_is_leader 1",
        "outrigger_raft_has_leader 1",
        "outrigger_raft_leader{id=\"0000000000000001\",name=\"orders-0\"} 1",
        "outrigger_raft_role{role=\"leader\"} 1",
        "outrigger_raft_role{role=\"follower\"} 0",
        "outrigger_raft_term 7",
        "outrigger_raft_elections_started_total 2",
        "outrigger_peer_calls_refused_total{reason=\"wrong_cluster\"} 1",
        "outrigger_peer_messages_refused_total 5",
        "outrigger_raft_commit_index 100",
        "outrigger_nospace{cause=\"disk\"} 1",
        "outrigger_nospace{cause=\"quota\"} 0",
        "outrigger_stalled{component=\"wal\"} 1",
        "outrigger_stalled{component=\"applier\"} 0",
        "outrigger_kv_quota_bytes 2147483648",
        "outrigger_raft_applied_index 99",
        "outrigger_peer_lag_entries{peer_id=\"0000000000000002\",peer=\"orders-1\"} 60",
        "outrigger_peer_send_failures_total{peer_id=\"0000000000000002\",peer=\"orders-1\"} 2",
        "outrigger_wal_fsync_seconds_count 1",
        "outrigger_wal_frames_total 1",
        "outrigger_wal_size_bytes 1048576",
        "outrigger_snapshot_size_bytes 1000",
        "outrigger_apply_seconds_count 1",
        "outrigger_applied_entries_total 16",
        "outrigger_requests_refused_total{reason=\"no_leader\"} 1",
        "outrigger_grpc_requests_total{method=\"Put\",code=\"Ok\"} 1",
    ] {
        assert!(text.lines().any(|got| got == line), "{line} is missing from:\n{text}");
    }
    assert!(text.contains("process_resident_memory_bytes "), "{text}");
    assert_eq!(metrics.peer_failures(MemberId(2)).count, 2);
    let last = metrics.peer_failures(MemberId(2)).last.unwrap();
    assert_eq!(last.0, "connection reset");
    metrics.peer_reached(MemberId(2));
    let over = metrics.peer_failures(MemberId(2));
    assert_eq!((over.count, over.last), (2, None), "what is over is not shown as a trouble");
    assert_eq!(metrics.wal_bytes(), 1 << 20);
}

#[test]
fn etcds_series_have_its_names_and_labels() {
    let metrics = Metrics::new();
    metrics.frame_persisted(Duration::from_micros(120), 4096);
    metrics.send_failed(MemberId(0x2a), &"connection refused");
    metrics.etcd().proposal_failed();
    let put = metrics.grpc().method("/etcdserverpb.KV/Put", "unary");
    assert!(!render(&metrics, &leader_status()).contains("grpc_method"), "series appear on first use");
    put.handled(tonic::Code::Unauthenticated);
    let text = render(&metrics, &leader_status());
    for line in [
        "etcd_server_has_leader 1",
        "etcd_server_proposals_committed_total 100",
        "etcd_server_proposals_applied_total 99",
        "etcd_server_proposals_failed_total 1",
        "etcd_disk_wal_fsync_duration_seconds_count 1",
        "etcd_network_peer_sent_failures_total{To=\"2a\"} 1",
        "grpc_server_handled_total{grpc_code=\"Unauthenticated\",grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 1",
    ] {
        assert!(text.lines().any(|got| got == line), "{line} is missing from:\n{text}");
    }
    assert!(!text.contains("_total_total"), "{text}");
}

#[test]
fn watches_are_counted_from_what_their_thread_says() {
    let metrics = Metrics::new();
    let before = Counts { sent_events: 3, ..Counts::default() };
    let now = Counts {
        streams: 1,
        watchers: 9,
        behind: 2,
        queued_bytes: 700,
        sent_events: 10,
        compacted: 4,
        progress_requests: 5,
    };
    metrics.watches().record(&before, &now);
    let text = render(&metrics, &leader_status());
    for line in [
        "outrigger_watch_streams 1",
        "outrigger_watchers 9",
        "outrigger_watchers_behind 2",
        "outrigger_watch_queued_bytes 700",
        "outrigger_watch_events_total 7",
        "outrigger_watchers_compacted_total 4",
        "outrigger_watch_progress_requests_total 5",
    ] {
        assert!(text.lines().any(|got| got == line), "{line} is missing from:\n{text}");
    }
}

#[test]
fn the_leader_reports_which_peers_are_learners() {
    let mut status = leader_status();
    status.members.push(MemberStatus {
        voter: false,
        learner: true,
        ..member(3, "orders-learners-0", Some(9))
    });
    let text = render(&Metrics::new(), &status);
    for line in [
        "outrigger_peer_is_learner{peer_id=\"0000000000000002\",peer=\"orders-1\"} 0",
        "outrigger_peer_is_learner{peer_id=\"0000000000000003\",peer=\"orders-learners-0\"} 1",
    ] {
        assert!(text.lines().any(|got| got == line), "{line} is missing from:\n{text}");
    }
}

#[test]
fn a_peer_that_is_gone_is_gone_from_the_next_scrape() {
    let metrics = Metrics::new();
    let mut status = leader_status();
    assert!(render(&metrics, &status).contains("peer=\"orders-1\""));
    status.members.truncate(1);
    assert!(!render(&metrics, &status).contains("peer=\"orders-1\""));
}

#[test]
fn a_member_without_a_node_neither_leads_nor_has_peers() {
    let metrics = Metrics::new();
    assert!(render(&metrics, &leader_status()).contains("outrigger_raft_is_leader 1"));
    let text = scrape(&metrics, None);
    assert!(text.contains("outrigger_raft_is_leader 0"), "{text}");
    assert!(!text.contains("peer=\"orders-1\"") && !text.contains("role=\"leader\""), "{text}");
}
