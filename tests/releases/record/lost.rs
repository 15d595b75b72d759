//! Records a volume whose snapshot and WAL each have a lost value, a rise of the application's version and a batch.

use anyhow::{Result, ensure};
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_wire::{
    Compare, CompareResult, CompareTarget, PutRequest, RequestOp, RequestUnion, TargetUnion, TxnRequest,
};
use outrigger_tests::releases::losses::{self, IN_SNAPSHOT, IN_WAL};
use outrigger_tests::releases::{Features, Release, writes};
use outrigger_tests::stored_values::Values;
use tonic::Code;

use crate::{found_single, pack_volumes, prepare_single, versions, write_expected};

const VALUES: Values = Values { numbers: IN_SNAPSHOT..IN_WAL, value_bytes: 256 };

pub(crate) async fn record(release: Release) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = prepare_single(release, folder.path()).await?;
    found_single(&mut cluster).await?;
    VALUES.write(&cluster, 0).await?;
    snapshot_and_damage(&mut cluster, IN_SNAPSHOT).await?;
    start(&mut cluster).await?;
    let read = cluster.member(0)?.etcd()?.get(&Values::key(IN_SNAPSHOT).into(), false, STEP).await;
    ensure!(read.as_ref().is_err_and(|status| status.code() == Code::DataLoss), "{read:?}");
    cluster.seen("the loss", async || losses::check(cluster.member(0)?, &[IN_SNAPSHOT]).await).await?;
    Values { numbers: IN_WAL..IN_WAL + 2, ..VALUES }.write(&cluster, 0).await?;
    versions::begin(&cluster).await?;
    versions::raise(&cluster, 1).await?;
    snapshot_and_damage(&mut cluster, IN_WAL).await?;

    // At the default interval, the size of the log triggers no further snapshot.
    cluster.extra_flags.retain(|flag| !flag.starts_with("--snapshot-every-bytes"));
    start(&mut cluster).await?;
    let member = cluster.member(0)?;
    let snapshot_index = member.status().await?.snapshot_index;
    // The member persists a hold for this entry, and a later entry decides that it fails.
    let txn = member.etcd()?.txn(comparing(IN_WAL), STEP).await;
    ensure!(txn.as_ref().is_err_and(|status| status.code() == Code::DataLoss), "{txn:?}");
    cluster.seen("both losses", async || losses::check(member, &[IN_SNAPSHOT, IN_WAL]).await).await?;
    versions::raise(&cluster, 2).await?;
    writes::round(member, Features::Level1, 1).await?;
    ensure!(member.status().await?.snapshot_index == snapshot_index, "a snapshot covers the WAL tail");
    cluster.kill_all()?;
    pack_volumes(release, "lost", folder.path(), &["orders-0"])?;

    start(&mut cluster).await?;
    write_expected(release, "lost", &losses::delete_and_read(&cluster).await?)
}

/// Leaves the member down, so that no cache has the value.
async fn snapshot_and_damage(cluster: &mut Cluster, number: usize) -> Result<()> {
    writes::force_snapshot(cluster).await?;
    // This write follows the snapshot's mark in the WAL. Without the mark, a restart would rebuild the file.
    cluster.put(0, "after", "the snapshot").await?;
    cluster.kill_all()?;
    VALUES.damage(cluster, 0, number).map(drop)
}

async fn start(cluster: &mut Cluster) -> Result<()> {
    cluster.spawn_all()?;
    cluster.serving().await
}

/// A transaction that a checksum cannot decide. With the intact value, it would write the key `decided`.
pub(crate) fn comparing(number: usize) -> TxnRequest {
    let compare = Compare {
        key: Values::key(number).into(),
        result: CompareResult::Greater.into(),
        target: CompareTarget::Value.into(),
        target_union: Some(TargetUnion::Value("0".into())),
        ..Compare::default()
    };
    let put = PutRequest { key: "decided".into(), value: "yes".into(), ..PutRequest::default() };
    let success = vec![RequestOp { request: Some(RequestUnion::RequestPut(put)) }];
    TxnRequest { compare: vec![compare], success, ..TxnRequest::default() }
}
