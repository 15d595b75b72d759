//! The current binaries open the data of every release and serve what that release served.
//!
//! `tests/releases/record` wrote the fixtures. A failure here means that an upgrade breaks: fix the code, and never
//! record a fixture again to make a test pass.

mod archive;
mod cold_upgrade;
mod confirmed;
mod files;
mod migrated;
mod store;

use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use futures::{TryStreamExt, stream};
use outrigger_core::types::ClusterId;
use outrigger_proto::v1::{Phase, RestoreRequest, StagePreviousRequest};
use outrigger_storage::fs::RealFs;
use outrigger_storage::snapshot_store::SnapshotStore;
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, ClusterMember};
use outrigger_tests::local_runner::LocalRunner;
use outrigger_tests::releases::application::{ListApp, VersionedListApp};
use outrigger_tests::releases::contents::Contents;
use outrigger_tests::releases::{
    ALL, FIFTH, FIRST, FOURTH, Features, Release, SECOND, SEVENTH, SIXTH, SMALL_WAL_FLAGS, THIRD, losses,
    users, writes,
};
use serde::de::DeserializeOwned;
use tempfile::TempDir;

/// The fixtures contain rounds 1 and 2.
const NEW_ROUND: i64 = 3;

#[tokio::test]
async fn snapshots_of_every_release_open() -> Result<()> {
    for_each_release(Features::KeysOnly, async |release| check_volumes(release, "snapshot").await).await
}

#[tokio::test]
async fn wal_entries_of_every_release_replay() -> Result<()> {
    for_each_release(Features::KeysOnly, async |release| check_volumes(release, "wal").await).await
}

#[tokio::test]
async fn local_data_directories_of_every_release_open() -> Result<()> {
    for_each_release(Features::KeysOnly, check_local).await
}

#[tokio::test]
async fn backups_of_every_release_restore() -> Result<()> {
    for_each_release(Features::Level1, check_backup).await
}

#[tokio::test]
async fn a_backup_of_format_3_restores() -> Result<()> {
    for_each_release(Features::Level3, check_versioned_backup).await
}

async fn check_versioned_backup(release: Release) -> Result<()> {
    let (folder, expected) = unpack(release, "versioned-backup")?;
    ensure!(expected.application.last().is_some_and(|last| last == "version 1"), "it has another format");
    check_versioned_restore(&folder, expected).await
}

#[tokio::test]
async fn lost_values_application_versions_and_batches_open() -> Result<()> {
    for_each_release(Features::Level3, check_lost_values).await
}

async fn check_lost_values(release: Release) -> Result<()> {
    let (folder, expected) = unpack(release, "lost")?;
    let mut cluster = prepare(&folder, 1).await?;
    start(&mut cluster).await?;
    losses::delete_and_read(&cluster).await?.check(&expected)?;
    VersionedListApp::connect_with_versions(cluster.member(0)?).await?.check_sessions().await
}

#[tokio::test]
async fn value_files_and_their_snapshot_open() -> Result<()> {
    for_each_release(Features::Level2, check_value_files).await
}

async fn check_value_files(release: Release) -> Result<()> {
    let (folder, expected) = unpack(release, "keys")?;
    let store = snapshot_store(&folder, &expected)?;
    let files = store.values_of(&store.open(store.list()?.pop().context("no snapshot")?)?)?.files;
    let count = files.keys().filter(|id| **id != outrigger_core::values::NO_FILE).count();
    ensure!(count == 2, "the snapshot refers to {count} value files");
    let mut cluster = prepare(&folder, 1).await?;
    start(&mut cluster).await?;
    check_members(&cluster, &expected).await?;
    write_and_restart(&mut cluster).await
}

#[tokio::test]
async fn a_retired_data_directory_is_resumed() -> Result<()> {
    for_each_release(Features::Level2, check_resumed).await
}

async fn check_resumed(release: Release) -> Result<()> {
    let (folder, expected) = unpack(release, "retired")?;
    let mut cluster = prepare(&folder, 1).await?;
    cluster.extra_flags.push(format!("--resumed-cluster={:016x}", cluster_id(&expected)?.0));
    start(&mut cluster).await?;
    check_members(&cluster, &expected).await
}

#[tokio::test]
async fn a_recovery_continues_from_a_staged_export_or_from_the_retired_data() -> Result<()> {
    let check = async |release| {
        tokio::try_join!(check_recovery(release, None), check_recovery(release, Some("a new export")))
            .map(drop)
    };
    for_each_release(Features::Level2, check).await
}

/// Bootstraps from the export that the release staged, or from a new one with the name `source`.
async fn check_recovery(release: Release, source: Option<&str>) -> Result<()> {
    let (folder, expected) = unpack(release, "retired")?;
    let mut cluster = prepare(&folder, 1).await?;
    cluster.extra_flags.push(format!("--retired-clusters={:016x}", cluster_id(&expected)?.0));
    cluster.spawn_all()?;
    let status = cluster.until(0, "the retired data", |status| status.previous.is_some()).await?;
    let previous = status.previous.unwrap_or_default();
    ensure!(previous.problem.is_empty() && previous.last_index > 0, "{previous:?}");
    let mut admin = cluster.member(0)?.admin()?;
    if let Some(source) = source {
        admin
            .stage_previous(StagePreviousRequest { member_id: status.member_id, source: source.to_owned() })
            .await?;
    }
    let staged = cluster.until(0, "a status", |_| true).await?.staged.context("the staged export is gone")?;
    ensure!(staged.source == source.unwrap_or("the data of orders-0"), "{staged:?}");
    let founding = cluster.founding().await?;
    let id = founding.cluster_id;
    admin
        .restore(RestoreRequest {
            founding: Some(founding),
            sha256: staged.sha256,
            ..RestoreRequest::default()
        })
        .await?;
    cluster.configured(1).await?;
    cluster.form(id).await?;
    check_restored(&cluster, expected).await
}

/// A chunk kind that no fixture contains could be renumbered without failing a test.
#[test]
fn snapshot_fixtures_contain_every_chunk_kind() -> Result<()> {
    for (release, name, format, wanted) in [
        // The first release defines kind 2 for leases, but has no API that grants one.
        (FIRST, "snapshot", 1, vec![1, 3, 4, 5]),
        (SECOND, "snapshot", 1, (1..=10).collect()),
        // The fourth layout has the other kinds of the third.
        (THIRD, "keys", 2, vec![1, 2, 4, 5, 10, 11, 12]),
        (THIRD, "snapshot", 3, (1..=14).collect()),
        (FOURTH, "snapshot", 4, (1..=14).collect()),
        (FOURTH, "lost", 4, vec![15, 16]),
        (FIFTH, "snapshot", 4, (1..=14).collect()),
        (FIFTH, "lost", 4, vec![15, 16]),
        (SIXTH, "snapshot", 5, (1..=14).chain([17]).collect()),
        (SIXTH, "lost", 5, vec![15, 16, 17]),
        (SIXTH, "migrated-snapshot", 5, vec![17]),
        (SEVENTH, "snapshot", 5, (1..=14).chain([17]).collect()),
        (SEVENTH, "lost", 5, vec![15, 16, 17]),
        (SEVENTH, "migrated-snapshot", 5, vec![17]),
    ] {
        let (folder, expected) = unpack(release, name)?;
        let store = snapshot_store(&folder, &expected)?;
        let newest =
            store.list()?.into_iter().max_by_key(|snapshot| snapshot.index).context("no snapshot")?;
        let chunks = store.open(newest)?.chunks().collect::<Result<Vec<_>, _>>()?;
        let fixture = format!("{name} of {}", release.commit);
        ensure!(
            chunks.first().and_then(|header| header.get(1)) == Some(&format),
            "{fixture} has another format"
        );
        let kinds: BTreeSet<u8> = chunks.iter().filter_map(|chunk| chunk.first().copied()).collect();
        ensure!(wanted.iter().all(|kind| kinds.contains(kind)), "{fixture} has only the kinds {kinds:?}");
    }
    Ok(())
}

/// The snapshots of a fixture's first volume.
fn snapshot_store(folder: &TempDir, contents: &Contents) -> Result<SnapshotStore> {
    Ok(SnapshotStore::new(Arc::new(RealFs), &folder.path().join("orders-0"), cluster_id(contents)?))
}

fn cluster_id(contents: &Contents) -> Result<ClusterId> {
    let id = contents.membership.iter().find_map(|line| line.strip_prefix("cluster "));
    Ok(ClusterId(u64::from_str_radix(id.context("no cluster id")?, 16)?))
}

/// Checks each release that has these features.
///
/// Two checks run at a time, because they wait for elections. With more, the heartbeats of unoptimized members take most of the CPU.
async fn for_each_release(features: Features, check: impl AsyncFn(Release) -> Result<()>) -> Result<()> {
    let (check, releases) = (&check, ALL.into_iter().filter(|release| release.features >= features));
    stream::iter(releases.map(Ok))
        .try_for_each_concurrent(2, |release| async move { check(release).await.context(release.commit) })
        .await
}

async fn check_volumes(release: Release, name: &str) -> Result<()> {
    let (folder, expected) = unpack(release, name)?;
    let mut cluster = prepare(&folder, 3).await?;
    start(&mut cluster).await?;
    check_members(&cluster, &expected).await?;
    if release.features >= Features::Level2 {
        expected.check_summary(cluster.member(0)?.address).await?;
    }
    write_and_restart(&mut cluster).await
}

async fn check_backup(release: Release) -> Result<()> {
    let (folder, expected) = unpack(release, "backup")?;
    let mut cluster = restore(&folder).await?;
    check_restored(&cluster, expected).await?;
    write_and_restart(&mut cluster).await
}

async fn check_versioned_restore(folder: &TempDir, expected: Contents) -> Result<()> {
    let cluster = restore(folder).await?;
    let member = cluster.member(0)?;
    compare_restored(&Contents::with_versions(member).await?, expected)?;
    VersionedListApp::connect_with_versions(member).await?.check_sessions().await
}

/// Bootstraps one member from the folder's `backup.db`.
async fn restore(folder: &TempDir) -> Result<Cluster> {
    let mut cluster = prepare(folder, 1).await?;
    let restore = format!("--restore-from={}", folder.path().join("backup.db").display());
    cluster.extra_flags.extend(["--found".to_owned(), restore]);
    start(&mut cluster).await?;
    Ok(cluster)
}

async fn check_restored(cluster: &Cluster, expected: Contents) -> Result<()> {
    compare_restored(&read(cluster.member(0)?).await?, expected)
}

fn compare_restored(found: &Contents, expected: Contents) -> Result<()> {
    ensure!(found.revision > expected.revision, "revision {} was used before", found.revision);
    // A restore creates a new cluster at a higher revision, without history.
    let Contents { keys, leases, alarms, metadata, application, users, .. } = expected;
    found.check(&Contents { keys, leases, alarms, metadata, application, users, ..found.clone() })
}

async fn check_local(release: Release) -> Result<()> {
    let (folder, mut expected) = unpack(release, "local")?;
    // The second run opens what the first one wrote.
    for round in [NEW_ROUND, NEW_ROUND + 1] {
        let runner = LocalRunner::start(&folder.path().join("orders.yaml"), folder.path())?;
        runner.settled(3).await?;
        for address in [1, 2, 3].map(|last| runner.range.address(last)) {
            Contents::read(address, Features::Level1, None).await?.check(&expected)?;
        }
        writes::keys(runner.range.address(1), release.features, round).await?;
        expected = Contents::read(runner.range.address(1), Features::Level1, None).await?;
        runner.stop().await?;
    }
    Ok(())
}

/// Checks that old and new data survive a snapshot by the current version and a crash.
async fn write_and_restart(cluster: &mut Cluster) -> Result<()> {
    let member = cluster.member(0)?;
    writes::clear_alarms(member.address).await?;
    writes::round(member, Features::Level2, NEW_ROUND).await?;
    let app = ListApp::connect(member).await?;
    app.append("new", 1).await?;
    app.check_sessions().await?;
    drop(app);
    writes::force_snapshot(cluster).await?;
    let expected = read(member).await?;
    cluster.kill_all()?;
    start(cluster).await?;
    check_members(cluster, &expected).await.context("after the restart")
}

async fn check_members(cluster: &Cluster, expected: &Contents) -> Result<()> {
    for member in cluster.members.iter().filter(|member| member.process.is_some()) {
        read(member).await?.check(expected).with_context(|| member.name.clone())?;
        expected.check_watch(member.address).await.with_context(|| member.name.clone())?;
    }
    Ok(())
}

async fn read(member: &ClusterMember) -> Result<Contents> {
    Contents::of_member(member, Features::Level2, None).await
}

async fn prepare(folder: &TempDir, size: u8) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), size).await?;
    cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
    cluster.extra_environment = users::environment();
    cluster.has_apps = true;
    Ok(cluster)
}

/// Starts all members, and reports a volume that does not open without waiting for a timeout.
async fn start(cluster: &mut Cluster) -> Result<()> {
    cluster.spawn_all()?;
    for member in &cluster.members {
        let has_started = async || {
            let status = member.status().await?;
            ensure!(status.phase() == Phase::Faulted || status.leader_id != 0, "{status:?}");
            Ok(status)
        };
        let status = cluster.seen("a leader or a fault", has_started).await?;
        ensure!(status.phase() != Phase::Faulted, "{} is faulted: {}", member.name, status.fault);
    }
    cluster.serving().await
}

/// Extracts a fixture and reads its expected contents.
fn unpack(release: Release, name: &str) -> Result<(TempDir, Contents)> {
    unpack_as(release, name)
}

fn unpack_as<T: DeserializeOwned>(release: Release, name: &str) -> Result<(TempDir, T)> {
    let expected = fs::read_to_string(release.fixtures().join(name).with_extension("yaml"))?;
    Ok((release.extract(name)?, serde_yaml::from_str(&expected)?))
}
