//! Values in files: they survive crashes and reach new members, and their space is freed.

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use outrigger_proto::etcdserverpb::watch_client::WatchClient;
use outrigger_proto::etcdserverpb::watch_request::RequestUnion;
use outrigger_proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_wire::DeleteRangeRequest;
use outrigger_tests::releases::{SMALL_WAL_FLAGS, contents, writes};
use outrigger_tests::stored_values::{self, Values};
use tempfile::TempDir;
use tonic::transport::Channel;

/// The size of a value file under [`SMALL_WAL_FLAGS`] and a small quota.
const FILE_BYTES: u64 = 2 << 20;

/// Starts a cluster at the feature level that stores values in files.
pub(crate) async fn start(folder: &TempDir, size: u8, flags: &[&str]) -> Result<Cluster> {
    bootstrap(Cluster::prepare(&binaries::outrigger()?, folder.path(), size).await?, flags).await
}

/// As [`start`], for a cluster that is prepared.
pub(crate) async fn bootstrap(mut cluster: Cluster, flags: &[&str]) -> Result<Cluster> {
    let flags = flags.iter().chain(&["--raise-level-after=0s", "--quota-bytes=128MiB"]);
    cluster.extra_flags = flags.map(|flag| (*flag).to_owned()).collect();
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    for place in 0..cluster.members.len() {
        cluster.until(place, "feature level 2", |status| status.level >= 2).await?;
    }
    Ok(cluster)
}

#[tokio::test]
async fn values_survive_kill_9_and_reach_a_new_member() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(&folder, 3, &SMALL_WAL_FLAGS).await?;
    let all = Values { numbers: 0..24, value_bytes: 20_000 };
    let in_snapshot = Values { numbers: 0..16, ..all };
    in_snapshot.write(&cluster, 0).await?;
    writes::force_snapshot(&cluster).await?;
    Values { numbers: 16..24, ..all }.write(&cluster, 0).await?;
    let old_id = cluster.status(2).await?.member_id;

    cluster.kill_all()?;
    for member in &cluster.members {
        ensure!(stored_values::file_bytes(&member.data)? >= in_snapshot.bytes(), "{}", member.name);
    }
    cluster.spawn_all()?;
    for place in 0..3 {
        all.check(&cluster, place).await?;
    }

    cluster.kill(2)?;
    cluster.wipe(2)?;
    cluster.spawn(2)?;
    cluster.back_as_a_new_voter(2, old_id).await?;
    all.check(&cluster, 2).await?;
    writes::force_snapshot(&cluster).await?;
    cluster.kill(2)?;
    ensure!(stored_values::file_bytes(&cluster.member(2)?.data)? >= all.bytes());
    cluster.spawn(2)?;
    all.check(&cluster, 2).await
}

#[tokio::test]
async fn a_compaction_frees_the_disk_without_further_writes() -> Result<()> {
    let folder = tempfile::tempdir()?;
    // The WAL stays far too short for a snapshot.
    let mut cluster = start(&folder, 1, &["--wal-segment-bytes=2MiB", "--max-request-bytes=256KiB"]).await?;
    let all = Values { numbers: 0..50, value_bytes: 200_000 };
    all.write(&cluster, 0).await?;
    let member = cluster.member(0)?;
    ensure!(stored_values::file_bytes(&member.data)? > 4 * FILE_BYTES);

    // Every full file keeps a value, which has to move before the file can be deleted.
    let kept = all.numbers.clone().step_by(10);
    for number in kept.clone() {
        let (key, range_end) = (Values::key(number + 1).into(), Values::key(number + 10).into());
        member.etcd()?.delete(DeleteRangeRequest { key, range_end, prev_kv: false }, STEP).await?;
    }
    writes::compact(member.address, contents::current_revision(member.address).await?).await?;
    let is_freed = async || {
        let bytes = stored_values::file_bytes(&member.data)?;
        ensure!(bytes < FILE_BYTES, "the value files take {bytes} bytes");
        Ok(())
    };
    cluster.seen("a freed disk", is_freed).await?;

    cluster.kill(0)?;
    cluster.spawn(0)?;
    for number in kept {
        Values { numbers: number..number + 1, ..all }.check(&cluster, 0).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_watcher_that_does_not_read_keeps_no_compacted_file_and_loses_no_event() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = start(&folder, 1, &["--wal-segment-bytes=2MiB", "--max-request-bytes=256KiB"]).await?;
    let member = cluster.member(0)?;
    let create = WatchCreateRequest { key: "watched".into(), ..WatchCreateRequest::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let endpoint = Channel::from_shared(format!("http://{}", member.client()))?;
    let mut client = WatchClient::new(endpoint.initial_stream_window_size(16 << 10).connect().await?);
    let mut responses = client.watch(stream::iter([request]).chain(stream::pending())).await?.into_inner();
    ensure!(responses.message().await?.is_some_and(|response| response.created), "no watcher");

    // The first values fill the stream's window, and each later one is in a file of its own.
    let (watched, other) = (Values { numbers: 0..14, value_bytes: 20_000 }, "x".repeat(200_000));
    for number in watched.numbers.clone() {
        cluster.put(0, "watched", &watched.value(number)).await?;
        for _ in 0..if number < 6 { 0 } else { 11 } {
            cluster.put(0, "other", &other).await?;
        }
    }
    writes::compact(member.address, contents::current_revision(member.address).await?).await?;
    let is_freed = async || {
        let bytes = stored_values::file_bytes(&member.data)?;
        ensure!(bytes < 2 * FILE_BYTES, "the value files take {bytes} bytes");
        Ok(())
    };
    cluster.seen("a freed disk", is_freed).await?;

    let mut received = Vec::new();
    while received.len() < watched.numbers.len() {
        let response = tokio::time::timeout(STEP, responses.message()).await??.context("the stream ended")?;
        ensure!(!response.canceled, "the watcher was canceled");
        received.extend(response.events.into_iter().filter_map(|event| Some(event.kv?.value)));
    }
    ensure!(
        received.into_iter().eq(watched.numbers.clone().map(|number| watched.value(number))),
        "the events differ"
    );
    Ok(())
}
