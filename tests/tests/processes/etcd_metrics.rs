//! The series that etcd's monitoring mixin queries exist under etcd's names, and follow what the cluster does.

use anyhow::{Context, Result, ensure};
use futures::stream;
use outrigger_tests::attacks::{WITHIN, put};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, ClusterMember};
use outrigger_tests::etcd_wire::{WatchCreateRequest, WatchRequest};

const PUT: &str = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
const WATCH: &str = r#"grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream""#;
const VALUE_BYTES: usize = 10_000;

/// Waits until the series is at least `least`.
async fn reaches(cluster: &Cluster, member: &ClusterMember, series: &str, least: u64) -> Result<()> {
    let reached = async || {
        let value = member.metric(series).await?;
        ensure!(value >= least, "it is {value}");
        Ok(())
    };
    cluster.seen(&format!("{series} to reach {least}"), reached).await
}

#[tokio::test]
async fn the_series_of_etcds_mixin_follow_writes_streams_and_failures() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(&binaries::outrigger()?, folder.path(), 3).await?;
    let leader = cluster.leader().await?;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let peer =
        cluster.member(followers[0])?.etcd()?.status(WITHIN).await?.header.context("no header")?.member_id;
    let (to, from) = (format!("{{To=\"{peer:x}\"}}"), format!("{{From=\"{peer:x}\"}}"));
    let member = cluster.member(leader)?;
    let mut client = member.etcd()?;
    let value = VALUE_BYTES as u64;
    let mut expected = Vec::new();
    for (series, growth) in [
        ("etcd_server_proposals_committed_total".to_owned(), 1),
        ("etcd_server_proposals_applied_total".to_owned(), 1),
        ("etcd_mvcc_db_total_size_in_bytes".to_owned(), value),
        ("etcd_mvcc_db_total_size_in_use_in_bytes".to_owned(), value),
        ("etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"}".to_owned(), 1),
        ("etcd_network_client_grpc_received_bytes_total".to_owned(), value),
        ("etcd_network_client_grpc_sent_bytes_total".to_owned(), value),
        (format!("etcd_network_peer_sent_bytes_total{to}"), value),
        (format!("etcd_network_peer_received_bytes_total{from}"), 1),
        (format!("grpc_server_started_total{{{PUT}}}"), 2),
        (format!("grpc_server_handled_total{{grpc_code=\"OK\",{PUT}}}"), 1),
        (format!("grpc_server_handled_total{{grpc_code=\"InvalidArgument\",{PUT}}}"), 1),
        (format!("grpc_server_handling_seconds_count{{{PUT}}}"), 2),
        (format!("grpc_server_started_total{{{WATCH}}}"), 1),
    ] {
        expected.push((member.metric(&series).await? + growth, series));
    }
    let create = Some(WatchCreateRequest { key: "k".into(), ..WatchCreateRequest::default() });
    let mut watch = client.watch(stream::iter([WatchRequest { create }])).await?;
    watch.message().await?;
    client.put(put("k".to_owned(), VALUE_BYTES), WITHIN).await?;
    ensure!(client.put(put(String::new(), 1), WITHIN).await.is_err());
    for (least, series) in expected {
        reaches(&cluster, member, &series, least).await?;
    }
    for series in [
        "etcd_server_has_leader",
        "etcd_server_leader_changes_seen_total",
        "etcd_server_quota_backend_bytes",
        "process_resident_memory_bytes",
        &format!("etcd_network_peer_round_trip_time_seconds_count{to}"),
    ] {
        reaches(&cluster, member, series, 1).await?;
    }
    // The gauge comes from the node's status, which is published after the response.
    let is_idle = async || {
        let page = member.page("/metrics").await?;
        ensure!(page.contains("\netcd_server_proposals_pending 0\n"), "{page}");
        Ok(page)
    };
    let page = cluster.seen("no pending proposal", is_idle).await?;
    let ended = |line: &str| {
        line.starts_with("grpc_server_handled_total") && line.contains(WATCH) && !line.ends_with(" 0")
    };
    ensure!(!page.lines().any(ended), "an open stream is not handled yet");
    drop((watch, client));
    reaches(&cluster, member, &format!("grpc_server_handled_total{{grpc_code=\"Canceled\",{WATCH}}}"), 1)
        .await?;

    let failures = format!("etcd_network_peer_sent_failures_total{to}");
    let before = member.metric(&failures).await?;
    followers.into_iter().try_for_each(|place| cluster.kill(place))?;
    let member = cluster.member(leader)?;
    ensure!(member.etcd()?.put(put("k".to_owned(), 1), WITHIN).await.is_err(), "there is no quorum");
    reaches(&cluster, member, "etcd_server_proposals_failed_total", 1).await?;
    reaches(&cluster, member, &failures, before + 1).await
}
