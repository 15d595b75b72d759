//! Members repair damaged values from each other, and fault only if no copy is left.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use outrigger_proto::v1::{FaultKind, Phase};
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_wire::{
    Compare, CompareResult, CompareTarget, PutRequest, RequestOp, RequestUnion, TargetUnion, TxnRequest,
};
use outrigger_tests::releases::{SMALL_WAL_FLAGS, writes};
use outrigger_tests::stored_values::{self, Values};
use tempfile::TempDir;

use crate::value_files::start;

const VALUES: Values = Values { numbers: 0..6, value_bytes: 20_000 };

/// A cluster whose snapshots refer to [`VALUES`]. No member has read them, so they are not cached.
async fn filled(folder: &TempDir, size: u8) -> Result<Cluster> {
    let cluster = start(folder, size, &SMALL_WAL_FLAGS).await?;
    VALUES.write(&cluster, 0).await?;
    snapshot(&cluster).await?;
    Ok(cluster)
}

async fn snapshot(cluster: &Cluster) -> Result<()> {
    writes::force_snapshot(cluster).await?;
    for place in 0..cluster.members.len() {
        // This write follows the snapshot's mark in the WAL. Without the mark, a restart would rebuild the files.
        cluster.put(place, "after", "the snapshot").await?;
    }
    Ok(())
}

async fn has_repaired(cluster: &Cluster, place: usize, count: u64) -> Result<()> {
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
    let mut compare = Vec::new();
    for place in 0..3 {
        VALUES.damage(&cluster, place, place)?;
        compare.push(Compare {
            key: Values::key(place).into(),
            result: CompareResult::Equal.into(),
            target: CompareTarget::Value.into(),
            target_union: Some(TargetUnion::Value(VALUES.value(place).into())),
            ..Compare::default()
        });
    }
    // An applier takes its view back if nobody has read it since the last write.
    for _ in 0..3 {
        cluster.put(0, "another", "write").await?;
    }
    let put = PutRequest { key: "decided".into(), value: "yes".into(), ..PutRequest::default() };
    let success = vec![RequestOp { request: Some(RequestUnion::RequestPut(put)) }];
    let txn = TxnRequest { compare, success, ..TxnRequest::default() };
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
async fn a_value_without_an_intact_copy_is_never_served_and_faults_the_member_that_reads_it() -> Result<()> {
    for size in [1, 3] {
        let folder = tempfile::tempdir()?;
        let mut cluster = filled(&folder, size).await?;
        let files =
            (0..size.into()).map(|place| VALUES.damage(&cluster, place, 0)).collect::<Result<Vec<_>>>()?;
        let read = cluster.member(0)?.etcd()?.get(&Values::key(0).into(), true, STEP).await;
        ensure!(read.is_err(), "the damaged value was served");
        ensure!(cluster.member_mut(0)?.process()?.ended(STEP).await?.code() == Some(70));

        cluster.spawn(0)?;
        let status = cluster.until(0, "a fault", |status| status.phase() == Phase::Faulted).await?;
        assert_eq!(status.fault_kind(), FaultKind::Damaged, "{}", status.fault);
        for part in [&*files[0].to_string_lossy(), "a value failed its checksum"] {
            assert!(status.fault.contains(part), "{part} in {}", status.fault);
        }
        for other in 1..size.into() {
            serves_the_rest(&cluster, other).await?;
        }
    }
    Ok(())
}

/// The member takes writes, and serves the values that are intact.
async fn serves_the_rest(cluster: &Cluster, place: usize) -> Result<()> {
    cluster.put(place, "after", "the fault").await?;
    Values { numbers: 1..6, ..VALUES }.check(cluster, place).await
}
