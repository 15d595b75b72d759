//! Records the entries of feature level 4, in a migrated cluster with an arbiter: once in a snapshot, and once in the WAL after it.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use outrigger_proto::mvccpb::KeyValue;
use outrigger_proto::{Message as _, v1};
use outrigger_tests::archiver::Backups;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::releases::application::ListApp;
use outrigger_tests::releases::contents::{Contents, current_revision};
use outrigger_tests::releases::{Features, Release, SMALL_WAL_FLAGS, writes};
use outrigger_tests::wal_damage;

use crate::{VOLUMES, archive, found_single, prepare_single, record_backup, stop};

pub(crate) async fn record(release: Release) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&release.program("outrigger")?, folder.path(), 3).await?;
    cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
    cluster.extra_flags.push("--raise-level-after=0s".to_owned());
    cluster.has_apps = true;
    cluster.spawn_all()?;
    migrate(release, &cluster, &folder.path().join("source")).await?;
    set_arbiter(&mut cluster, 1, true).await?;
    write(&cluster, "snapshot", "1/txn").await?;
    writes::force_snapshot(&cluster).await?;
    let contents = stop(release, &mut cluster).await?;
    archive(release, "migrated-snapshot", folder.path(), &VOLUMES, &contents)?;

    // At the default interval, the size of the log triggers no further snapshot.
    cluster.extra_flags.retain(|flag| !flag.starts_with("--snapshot-every-bytes"));
    cluster.spawn_all()?;
    cluster.serving().await?;
    set_arbiter(&mut cluster, 1, false).await?;
    set_arbiter(&mut cluster, 2, true).await?;
    write(&cluster, "wal", "1/empty").await?;
    let member = cluster.member(0)?;
    record_backup(
        release,
        "keyed-backup",
        member,
        &Contents::of_member(member, release.features, None).await?,
    )?;
    let contents = stop(release, &mut cluster).await?;
    archive(release, "migrated-wal", folder.path(), &VOLUMES, &contents)
}

/// Bootstraps the cluster as `outrigger migrate --prepare` does. The snapshot of another cluster stands in for etcd's.
async fn migrate(release: Release, cluster: &Cluster, folder: &Path) -> Result<()> {
    let mut source = prepare_single(release, folder).await?;
    let source_cluster_id = found_single(&mut source).await?;
    writes::keys(source.member(0)?.address, Features::Level1, 1).await?;
    Backups::of(&source, folder)?.run("snapshot save source.db").await?;
    let path = folder.join("source.db");
    let (file, sha256) = (fs::read(&path)?, outrigger_etcd_file::sha256(&path)?.0.to_vec());

    let (founding, mut admin) = (cluster.founding().await?, cluster.member(0)?.admin()?);
    let id = founding.cluster_id;
    let stage = v1::StageRequest {
        member_id: founding.member_id,
        total_bytes: file.len() as u64,
        sha256: sha256.clone().into(),
        source: "etcd".to_owned(),
        chunk: file.into(),
        migration: Some(v1::Migration { source_cluster_id, marks_end: true, ..Default::default() }),
    };
    admin.stage(futures::stream::iter([stage])).await?;
    let request = v1::RestoreRequest {
        founding: Some(founding),
        sha256: sha256.into(),
        revision_bump: 100,
        ..Default::default()
    };
    admin.restore(request).await?;
    cluster.configured(3).await?;
    cluster.form(id).await?;
    cluster.serving().await?;
    cluster.until(0, "feature level 4", |status| status.level >= 4).await.map(drop)
}

/// Restarts a member in this role, and waits for the entry that records it. No API reports that entry.
async fn set_arbiter(cluster: &mut Cluster, place: usize, is_arbiter: bool) -> Result<()> {
    let id = cluster.member(place)?.status().await?.member_id;
    cluster.kill(place)?;
    cluster.member_mut(place)?.is_arbiter = is_arbiter;
    cluster.spawn(place)?;
    cluster.serving().await?;
    // Field 10 of a membership command, with the ID in field 1 and the role in field 2.
    let (length, role) = if is_arbiter { (11, &[0x10, 1][..]) } else { (9, &[][..]) };
    let entry = [&[0x52, length, 0x09][..], &id.to_le_bytes(), role].concat();
    let is_logged = async || {
        let frames = wal_damage::frames(&cluster.member(0)?.data)?;
        let files: BTreeSet<_> = frames.into_iter().map(|frame| frame.file).collect();
        let segments = files.iter().map(fs::read).collect::<Result<Vec<_>, _>>()?;
        ensure!(segments.concat().windows(entry.len()).any(|bytes| bytes == entry), "it is not in the WAL");
        Ok(())
    };
    cluster.seen("the arbiter's entry", is_logged).await
}

/// Amends three keys, and uses idempotency keys before and after a save.
async fn write(cluster: &Cluster, name: &str, deleted: &'static str) -> Result<()> {
    let member = cluster.member(0)?;
    let pair = |key: String, value: String, lease| KeyValue {
        key: key.into(),
        value: value.into(),
        create_revision: 3,
        mod_revision: 40,
        version: 7,
        lease,
    };
    let pairs = [
        pair(format!("amended/{name}"), format!("{name:>100}"), 11),
        pair("shared".to_owned(), name.to_owned(), 0),
        KeyValue { key: deleted.into(), ..KeyValue::default() },
    ];
    let pairs = pairs.iter().map(|pair| pair.encode_to_vec().into()).collect();
    member
        .admin()?
        .amend(v1::AmendRequest { revision: current_revision(member.address).await?, pairs })
        .await?;

    let app = ListApp::connect(member).await?;
    app.append_in_bulk(&format!("saved-{name}")).await?;
    let saved = member.admin()?.save_application(v1::SaveApplicationRequest {}).await?.into_inner();
    ensure!(saved.number > 0, "{saved:?}");
    app.append_in_bulk(&format!("unsaved-{name}")).await.map(drop)
}
