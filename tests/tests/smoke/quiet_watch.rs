//! Watches that resume below an automatic compaction.

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_wire::{DeleteRangeRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use outrigger_tests::releases::{SMALL_WAL_FLAGS, contents, writes};

use crate::fixture::prepared;

/// More than the 16 MiB of log that a leader keeps below its snapshot.
const LAG_BYTES: usize = 17 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quiet_watch_resumes_after_a_snapshot_install_and_a_restart() -> Result<()> {
    let (_folder, mut cluster) = prepared(3).await?;
    // A small quota triggers a compaction without a wait for the retention.
    cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
    cluster.extra_flags.push("--quota-bytes=256KiB".to_owned());
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let leader = cluster.leader().await?;
    let lagging = (leader + 1) % 3;
    cluster.kill(lagging)?;

    cluster.put(leader, "config/a", "1").await?;
    let start = revision(&cluster, leader).await? + 1;
    cluster.put(leader, "deleted/a", "1").await?;
    let delete = DeleteRangeRequest { key: "deleted/a".into(), ..DeleteRangeRequest::default() };
    cluster.member(leader)?.etcd()?.delete(delete, STEP).await?;
    writes::force_auto_compaction(&cluster, leader).await?;

    writes::pad_log(cluster.member(leader)?.address, LAG_BYTES).await?;
    writes::force_snapshot(&cluster).await?;
    cluster.spawn(lagging)?;
    cluster.put(lagging, "config/a", "2").await?;
    ensure!(cluster.member_mut(lagging)?.process()?.log().contains("snapshot installed"));
    check_members(&cluster, start).await.context("after the install")?;

    cluster.kill_all()?;
    // The remaining history may still nearly fill the small quota. A new leader would then compact again, past the watched put.
    cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
    cluster.spawn_all()?;
    cluster.serving().await?;
    check_members(&cluster, start).await.context("after the restart")?;

    // This drops nothing in the watched range either, but a client asked for it.
    let newest = revision(&cluster, leader).await?;
    cluster.member(leader)?.etcd()?.compact(newest, STEP).await?;
    assert_eq!(first_response(&cluster, leader, "config", start).await?.compact_revision, newest);
    Ok(())
}

/// Checks that the quiet prefix reports its later put, and that the prefix with a compacted delete is canceled.
async fn check_members(cluster: &Cluster, start: i64) -> Result<()> {
    for place in 0..3 {
        let quiet = first_response(cluster, place, "config", start).await?;
        ensure!(!quiet.canceled && !quiet.events.is_empty(), "member {place}: {quiet:?}");
        let changed = first_response(cluster, place, "deleted", start).await?;
        ensure!(changed.canceled && changed.compact_revision > start, "member {place}: {changed:?}");
    }
    Ok(())
}

/// The response that follows `created`.
async fn first_response(cluster: &Cluster, place: usize, prefix: &str, start: i64) -> Result<WatchResponse> {
    let (key, range_end) = (format!("{prefix}/").into(), format!("{prefix}0").into());
    let create = Some(WatchCreateRequest { key, range_end, start_revision: start });
    let requests = stream::iter([WatchRequest { create }]).chain(stream::pending());
    let mut responses = cluster.member(place)?.etcd()?.watch(requests).await?.skip(1);
    Ok(tokio::time::timeout(STEP, responses.next()).await?.context("the stream ended")??)
}

async fn revision(cluster: &Cluster, place: usize) -> Result<i64> {
    let address = cluster.member(place)?.address;
    cluster.seen("the revision", async || contents::current_revision(address).await).await
}
