//! What feature level 4 stores: amended keys, idempotency keys and the list of arbiters.

use std::fs;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use outrigger_core::mvcc::{Command, KvOp};
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::types::MemberId;
use outrigger_storage::fs::RealFs;
use outrigger_storage::{Wal, WalOptions};
use outrigger_tests::releases::application::ListApp;
use outrigger_tests::releases::contents::Contents;
use outrigger_tests::releases::{Features, Release, SIXTH, writes};
use prost::Message;

use super::{check_restored, cluster_id, for_each_release, prepare, read, restore, snapshot_store, unpack};

/// A command's entry starts with its kind and the ID of its proposal.
const COMMAND_HEADER_BYTES: usize = 33;

/// The part of a snapshot's membership that no API reports.
#[derive(Message)]
struct Membership {
    #[prost(fixed64, repeated, tag = "9")]
    arbiters: Vec<u64>,
}

#[tokio::test]
async fn a_snapshot_keeps_amended_keys_idempotency_keys_and_its_arbiter() -> Result<()> {
    for_each_release(Features::Level4, async |release| check(release, "migrated-snapshot", 1).await).await
}

#[tokio::test]
async fn amendments_idempotency_keys_and_changes_of_the_arbiter_replay() -> Result<()> {
    for_each_release(Features::Level4, async |release| check(release, "migrated-wal", 2).await).await
}

/// The arbiter stays down, so that only the stored data says what it is.
async fn check(release: Release, name: &str, arbiter: usize) -> Result<()> {
    let (folder, expected) = unpack(release, name)?;
    let mut cluster = prepare(&folder, 3).await?;
    (0..3).filter(|place| *place != arbiter).try_for_each(|place| cluster.spawn(place))?;
    cluster.serving().await?;
    for member in cluster.members.iter().filter(|member| member.process.is_some()) {
        read(member).await?.check(&expected).with_context(|| member.name.clone())?;
        ListApp::connect(member).await?.check_bulk_keys().await?;
    }
    writes::force_snapshot(&cluster).await?;
    cluster.kill(0)?;
    let store = snapshot_store(&folder, &expected)?;
    let newest = store.list()?.into_iter().max_by_key(|snapshot| snapshot.index).context("no snapshot")?;
    let header = SnapshotHeader::decode(store.open(newest)?.header())?;
    let arbiters = Membership::decode(header.membership)?.arbiters;
    ensure!(arbiters == [member_id(&expected, arbiter)?], "the arbiters are {arbiters:x?}");
    Ok(())
}

#[tokio::test]
async fn a_backup_of_format_4_restores_its_idempotency_keys() -> Result<()> {
    for_each_release(Features::Level4, async |release| {
        let (folder, expected) = unpack(release, "keyed-backup")?;
        let (file, bucket) = (fs::read(folder.path().join("backup.db"))?, b"outrigger_keys");
        ensure!(file.windows(bucket.len()).any(|bytes| bytes == bucket), "it has another format");
        let cluster = restore(&folder).await?;
        check_restored(&cluster, expected).await?;
        ListApp::connect(cluster.member(0)?).await?.check_bulk_keys().await
    })
    .await
}

/// A command that no fixture contains could be renumbered without failing a test.
#[test]
fn wal_fixtures_contain_every_command_of_level_4() -> Result<()> {
    let ops = [ops_after_snapshot("wal")?, ops_after_snapshot("migrated-wal")?].concat();
    ensure!(ops.iter().any(|op| matches!(op, KvOp::Amend(_))), "no amendment");
    ensure!(ops.iter().any(|op| matches!(op, KvOp::RememberKeys(_))), "no results of keys");
    let is_keyed = |op: &KvOp| matches!(op, KvOp::AppCommand(command) if command.key.is_some());
    ensure!(ops.iter().any(is_keyed), "no command with a key");
    let is_keyed_batch = |op: &KvOp| matches!(op, KvOp::AppBatch(batch) if batch.commands.iter().any(|command| command.key.is_some()));
    ensure!(ops.iter().any(is_keyed_batch), "no batch with a key");
    Ok(())
}

/// The commands that the first volume of a fixture of 0.4.0 replays.
fn ops_after_snapshot(name: &str) -> Result<Vec<KvOp>> {
    let (folder, expected) = unpack(SIXTH, name)?;
    let options = WalOptions::new(cluster_id(&expected)?, MemberId(member_id(&expected, 0)?));
    let options = WalOptions { segment_size_bytes: 2 << 20, max_frame_bytes: 1 << 20, ..options };
    let wal = Wal::open(Arc::new(RealFs), &folder.path().join("orders-0"), options)?;
    let first = wal.recovered.snapshot.as_ref().context("no snapshot")?.index.next();
    let entries = wal.reader.read(first..wal.recovered.last_index.next(), usize::MAX)?;
    let commands = entries.iter().filter(|entry| entry.data.first() == Some(&1));
    Ok(commands
        .filter_map(|entry| Command::from_bytes(entry.data.get(COMMAND_HEADER_BYTES..)?)?.op)
        .collect())
}

fn member_id(contents: &Contents, place: usize) -> Result<u64> {
    let prefix = format!("member orders-{place} id=");
    let id = contents.membership.iter().find_map(|line| line.strip_prefix(&prefix)?.split(' ').next());
    Ok(u64::from_str_radix(id.context("no member id")?, 16)?)
}
