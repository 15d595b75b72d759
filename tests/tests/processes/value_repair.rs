//! Members repair damaged values from each other.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_wire::{
    Compare, CompareResult, CompareTarget, PutRequest, RangeRequest, RequestOp, RequestUnion, TargetUnion,
    TxnRequest,
};
use outrigger_tests::releases::{SMALL_WAL_FLAGS, contents, writes};
use outrigger_tests::stored_values::{self, Values};
use tempfile::TempDir;

use crate::value_files::{bootstrap, start};

pub(crate) const VALUES: Values = Values { numbers: 0..6, value_bytes: 20_000 };

/// A cluster whose snapshots refer to [`VALUES`]. No member has read them, so they are not cached.
pub(crate) async fn filled(folder: &TempDir, size: u8) -> Result<Cluster> {
    fill(start(folder, size, &SMALL_WAL_FLAGS).await?).await
}

/// As [`filled`], with fail points.
pub(crate) async fn filled_with_fail_points(folder: &TempDir, size: u8) -> Result<Cluster> {
    fill(start_with_fail_points(folder, size).await?).await
}

async fn start_with_fail_points(folder: &TempDir, size: u8) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), size).await?;
    cluster.has_fail_points = true;
    bootstrap(cluster, &SMALL_WAL_FLAGS).await
}

/// As [`filled`], and a restart replays every later write: each member holds its snapshots until it is killed.
pub(crate) async fn filled_for_replay(folder: &TempDir, size: u8) -> Result<Cluster> {
    let cluster = filled_with_fail_points(folder, size).await?;
    for member in &cluster.members {
        member.hold_snapshots().await?;
    }
    Ok(cluster)
}

async fn fill(cluster: Cluster) -> Result<Cluster> {
    VALUES.write(&cluster, 0).await?;
    snapshot(&cluster).await?;
    Ok(cluster)
}

pub(crate) async fn snapshot(cluster: &Cluster) -> Result<()> {
    writes::force_snapshot(cluster).await?;
    for place in 0..cluster.members.len() {
        // This write follows the snapshot's mark in the WAL. Without the mark, a restart would rebuild the files.
        cluster.put(place, "after", "the snapshot").await?;
    }
    Ok(())
}

/// A transaction that writes `decided` if the comparison holds for these values.
pub(crate) fn comparing(result: CompareResult, numbers: Range<usize>) -> TxnRequest {
    let compare = numbers.map(|number| {
        let given = if result == CompareResult::Equal { VALUES.value(number) } else { "0".to_owned() };
        Compare {
            key: Values::key(number).into(),
            result: result.into(),
            target: CompareTarget::Value.into(),
            target_union: Some(TargetUnion::Value(given.into())),
            ..Compare::default()
        }
    });
    let put = PutRequest { key: "decided".into(), value: "yes".into(), ..PutRequest::default() };
    let success = vec![RequestOp { request: Some(RequestUnion::RequestPut(put)) }];
    TxnRequest { compare: compare.collect(), success, ..TxnRequest::default() }
}

pub(crate) fn all_values() -> RangeRequest {
    RangeRequest { key: "large/".into(), range_end: "large0".into(), ..RangeRequest::default() }
}

pub(crate) async fn has_repaired(cluster: &Cluster, place: usize, count: u64) -> Result<()> {
    let member = cluster.member(place)?;
    let has_count = async || {
        let repairs = member.metric("outrigger_value_repairs_total").await?;
        ensure!(repairs >= count, "it has made {repairs}");
        Ok(())
    };
    cluster.seen(&format!("{count} repairs by {}", member.name), has_count).await
}

/// Writes until the member has replaced its damaged files, and checks that it then serves every value without a peer.
async fn heals(cluster: &mut Cluster, place: usize, damaged: &[PathBuf]) -> Result<()> {
    let is_replaced = async || {
        cluster.put(place, "another", "write").await?;
        ensure!(
            cluster.member(place)?.metric("outrigger_value_files_damaged").await? == 0,
            "a file is damaged"
        );
        ensure!(damaged.iter().all(|path| !path.exists()), "a damaged file exists");
        Ok(())
    };
    cluster.seen("the replacement of the damaged files", is_replaced).await?;
    snapshot(cluster).await?;
    cluster.kill_all()?;
    cluster.spawn(place)?;
    for number in VALUES.numbers {
        let read =
            async || Ok(cluster.member(place)?.etcd()?.get(&Values::key(number).into(), true, STEP).await?);
        let (pair, _) = cluster.seen("a serializable read", read).await?;
        ensure!(pair.is_some_and(|pair| pair.value == VALUES.value(number)), "value {number} differs");
    }
    Ok(())
}

#[tokio::test]
async fn every_member_serves_every_value_while_each_has_one_intact_copy() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = filled(&folder, 3).await?;
    let mut files = Vec::new();
    for place in 0..3 {
        VALUES.damage(&cluster, place, place)?;
        files.push(VALUES.damage(&cluster, place, (place + 1) % 3)?);
    }
    for place in 0..3 {
        VALUES.check(&cluster, place).await?;
        has_repaired(&cluster, place, 2).await?;
    }
    heals(&mut cluster, 0, &files[..1]).await
}

#[tokio::test]
async fn all_appliers_finish_a_transaction_for_which_each_lacks_another_value() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = filled(&folder, 3).await?;
    for place in 0..3 {
        VALUES.damage(&cluster, place, place)?;
    }
    // An applier takes its view back if nobody has read it since the last write.
    for _ in 0..3 {
        cluster.put(0, "another", "write").await?;
    }
    let txn = comparing(CompareResult::Equal, 0..3);
    ensure!(cluster.member(0)?.etcd()?.txn(txn, STEP).await?.succeeded);
    for place in 0..3 {
        ensure!(cluster.get(place, "decided").await?.as_deref() == Some("yes"));
        has_repaired(&cluster, place, 1).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_member_that_starts_without_its_value_files_gets_them_back() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = filled(&folder, 3).await?;
    let member_id = cluster.status(2).await?.member_id;
    cluster.kill(2)?;
    let files = stored_values::files(&cluster.member(2)?.data)?;
    fs::remove_file(files.first().context("no value file")?)?;
    cluster.spawn(2)?;
    cluster
        .until(2, "the same member", |status| status.member_id == member_id && status.leader_id != 0)
        .await?;
    cluster.put(2, "another", "write").await?;
    has_repaired(&cluster, 2, 6).await?;
    heals(&mut cluster, 2, &[]).await
}

#[tokio::test]
async fn a_new_member_gets_a_snapshot_from_members_with_unread_damage() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = filled(&folder, 3).await?;
    let old_id = cluster.status(2).await?.member_id;
    cluster.kill(2)?;
    cluster.wipe(2)?;
    for place in 0..2 {
        VALUES.damage(&cluster, place, place)?;
    }
    cluster.spawn(2)?;
    cluster.back_as_a_new_voter(2, old_id).await?;
    for place in [2, 0, 1] {
        VALUES.check(&cluster, place).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_wal_replay_gets_its_value_from_a_peer_or_the_whole_state_if_that_is_compacted() -> Result<()> {
    for is_compacted in [false, true] {
        let folder = tempfile::tempdir()?;
        let mut cluster = filled_with_fail_points(&folder, 3).await?;
        // The peers must be free to take the snapshot that member 2 asks for.
        cluster.member(2)?.hold_snapshots().await?;
        ensure!(
            cluster.member(2)?.etcd()?.txn(comparing(CompareResult::Greater, 0..1), STEP).await?.succeeded
        );
        cluster.put(2, &Values::key(0), "replaced").await?;
        let before = cluster.current_status(2).await?;
        cluster.kill(2)?;
        VALUES.damage(&cluster, 2, 0)?;
        cluster.put(0, "while", "it is down").await?;
        if is_compacted {
            let address = cluster.member(0)?.address;
            writes::compact(address, contents::current_revision(address).await?).await?;
            // A peer supplies the version until it has applied the compaction.
            for place in 0..2 {
                cluster.put(place, "after", "the compaction").await?;
            }
        }
        cluster.spawn(2)?;
        ensure!(cluster.get(2, "decided").await?.as_deref() == Some("yes"));
        // The state is served before the status shows its snapshot.
        let after = cluster
            .until(2, "the peer's snapshot", |now| now.snapshot_index > before.commit_index || !is_compacted)
            .await?;
        ensure!(after.member_id == before.member_id);
        let log = cluster.member_mut(2)?.process()?.log();
        let installs = log.matches("snapshot installed").count();
        ensure!(installs == 1 + usize::from(is_compacted), "{installs} installs");

        cluster.put(2, "after", "the repair").await?;
        cluster.kill(2)?;
        cluster.spawn(2)?;
        ensure!(cluster.get(2, "while").await?.is_some());
        Values { numbers: 1..6, ..VALUES }.check(&cluster, 2).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_held_snapshot_is_taken_only_after_its_release() -> Result<()> {
    let folder = tempfile::tempdir()?;
    // No earlier write may start a snapshot: the padding would not count towards the next one while that is written.
    let cluster = start_with_fail_points(&folder, 1).await?;
    let member = cluster.member(0)?;
    member.hold_snapshots().await?;
    let index = cluster.current_status(0).await?.applied_index;
    // This is several times the size of the log that triggers a snapshot.
    writes::pad_log(member.address, 6 << 20).await?;
    let held = cluster.current_status(0).await?;
    ensure!(held.snapshot_index < index, "a snapshot covers entry {index}: {held:?}");
    member.set_fail_points("").await?;
    cluster
        .until(0, "the held snapshot", |status| status.snapshot_index >= held.applied_index)
        .await
        .map(drop)
}

/// Restarts a member, and makes its reads of value files fail or hang.
async fn break_reads(cluster: &mut Cluster, place: usize, action: &str) -> Result<()> {
    cluster.kill(place)?;
    let mut spec = cluster.spec(place, cluster.members.len())?;
    spec.program = binaries::with_test_hooks()?;
    cluster.member_mut(place)?.spawn_with_fail_points(spec)?;
    cluster.all_ready().await?;
    cluster.member(place)?.set_fail_points(&format!("value-cold=return\nvalue-read={action}")).await
}

#[tokio::test]
async fn a_member_whose_reads_fail_or_hang_serves_and_applies_with_the_values_of_its_peers() -> Result<()> {
    for action in ["return(eio)", "pause"] {
        let folder = tempfile::tempdir()?;
        let mut cluster = filled(&folder, 3).await?;
        break_reads(&mut cluster, 2, action).await?;
        ensure!(
            cluster.member(2)?.etcd()?.txn(comparing(CompareResult::Greater, 0..3), STEP).await?.succeeded
        );
        VALUES.check(&cluster, 2).await?;
    }
    Ok(())
}

#[tokio::test]
async fn hung_reads_make_a_member_unready_and_block_no_request_that_needs_no_disk() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = filled(&folder, 1).await?;
    break_reads(&mut cluster, 0, "pause").await?;
    let member = cluster.member(0)?;
    let client = member.etcd()?;
    for read in
        futures::future::join_all((0..8).map(|_| async { client.clone().range(all_values(), STEP).await }))
            .await
    {
        let status = read.err().context("a hung read returned")?;
        ensure!(
            status.code() == tonic::Code::Unavailable && status.message().contains("large/000"),
            "{status}"
        );
    }
    let readiness = member.reports_a_stall("reads").await?;
    ensure!(readiness.contains("value files"), "{readiness}");
    let keys = member.etcd()?.range(RangeRequest { keys_only: true, ..all_values() }, STEP).await?;
    ensure!(keys.kvs.len() == VALUES.numbers.len());
    cluster.put(0, "small", "value").await?;

    member.set_fail_points("").await?;
    cluster.all_ready().await?;
    ensure!(member.metric("outrigger_value_files_damaged").await? == 0);
    VALUES.check(&cluster, 0).await
}
