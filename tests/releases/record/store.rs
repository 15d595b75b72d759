//! Records a backup store with two cluster IDs: a cluster with a plaintext archive, and its restored successor with an encrypted one.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use outrigger_proto::etcdserverpb::AuthDisableRequest;
use outrigger_proto::etcdserverpb::auth_client::AuthClient;
use outrigger_tests::archiver::{Backups, KEYS, caught_up};
use outrigger_tests::cluster::Cluster;
use outrigger_tests::etcd_wire::lazy_channel;
use outrigger_tests::releases::application::VersionedListApp;
use outrigger_tests::releases::contents::Contents;
use outrigger_tests::releases::store::StoreContents;
use outrigger_tests::releases::{Features, Release, writes};
use serde_json::Value;

use crate::{found_single, pack, prepare_single, record_backup, versions, write_expected};

const LATEST: &str = "--latest=shop/orders";
const COMMANDS: [&str; 4] = [
    "backup list -o json",
    "backup list --archive -o json",
    "backup log --identity=key0 -o json",
    "backup extract --identity=key0 --prefix=2/ -o json",
];

pub(crate) async fn record(release: Release) -> Result<()> {
    let (folder, mut expected) = (tempfile::tempdir()?, StoreContents::default());
    let first_id = record_first(release, folder.path(), &mut expected).await?;

    let mut cluster = prepare_single(release, &folder.path().join("second")).await?;
    let mut backups = backups_of(&cluster, folder.path())?;
    backups.run(&format!("backup fetch {LATEST} first.db")).await?;
    cluster.extra_flags.push(format!("--restore-from={}", folder.path().join("first.db").display()));
    ensure!(found_single(&mut cluster).await? != first_id, "the restored cluster has the same cluster ID");
    backups.variables.insert("OUTRIGGER_ENCRYPT_TO", KEYS[0].0.to_owned());
    backups.variables.insert("OUTRIGGER_RESTORED", "true".to_owned());
    backups.variables.insert("OUTRIGGER_SCHEDULED", "true".to_owned());
    let archiver = backups.archiver()?;
    let key = backups.base().await?;
    expected.points.insert(format!("--key={key} --identity=key0"), read(&cluster).await?);
    VersionedListApp::connect_with_versions(cluster.member(0)?).await?.append("restored", 1).await?;
    writes::round(cluster.member(0)?, Features::Level1, 3).await?;
    caught_up(&cluster).await?;
    expected.points.insert(format!("{LATEST} --identity=key0"), read(&cluster).await?);
    drop(archiver);

    // A point that the release itself restores differently would be no promise.
    for (flags, contents) in &expected.points {
        let fetched = backups.json(&format!("backup fetch {flags} checked.db")).await?;
        ensure!(fetched.get("revision") == Some(&contents.revision.into()), "{flags}: {fetched}");
    }
    for command in COMMANDS {
        expected.outputs.insert(command.to_owned(), backups.run(command).await?);
    }
    // The modification times stay, because `--latest` treats no backup as younger than its file.
    pack(release, "store", folder.path(), &["store"])?;
    write_expected(release, "store", &expected)
}

/// Archives a cluster with two bases, and returns its cluster ID. Its backup while auth is enabled becomes a fixture of its own.
async fn record_first(release: Release, folder: &Path, expected: &mut StoreContents) -> Result<u64> {
    let mut cluster = prepare_single(release, &folder.join("first")).await?;
    let id = found_single(&mut cluster).await?;
    let (member, backups) = (cluster.member(0)?, backups_of(&cluster, folder)?);
    let _archiver = backups.archiver()?;
    backups.base().await?;
    versions::begin(&cluster).await?;
    versions::raise(&cluster, 1).await?;
    writes::round(member, Features::Level2, 1).await?;
    let contents = read(&cluster).await?;
    record_backup(release, "versioned-backup", member, &contents)?;
    let flags = format!("{LATEST} --to-revision={} --cluster-ids={id:016x}", contents.revision);
    expected.points.insert(flags, contents);
    // Without peer TLS, the archiver gets no entries while auth is enabled.
    AuthClient::new(lazy_channel(member.client())?).auth_disable(AuthDisableRequest {}).await?;
    cluster.put(0, "auth", "disabled").await?;
    caught_up(&cluster).await?;

    backups.base().await?;
    versions::raise(&cluster, 2).await?;
    cluster.put(0, "before", "the time").await?;
    caught_up(&cluster).await?;
    let windows = backups.json("backup list --archive").await?;
    let time = windows.pointer("/0/to").and_then(Value::as_str).context("no recovery window")?;
    expected.points.insert(format!("{LATEST} --to-time={time}"), read(&cluster).await?);
    writes::round(member, Features::Level1, 2).await?;
    caught_up(&cluster).await?;
    expected.points.insert(format!("{LATEST}/{id:016x}"), read(&cluster).await?);
    Ok(id)
}

/// The operator's Jobs name their Kubernetes cluster, and a site, which becomes part of the file names.
fn backups_of(cluster: &Cluster, folder: &Path) -> Result<Backups> {
    let mut backups = Backups::of(cluster, folder)?;
    backups
        .variables
        .extend(["OUTRIGGER_SITE", "OUTRIGGER_KUBERNETES_ID"].map(|name| (name, "main".to_owned())));
    Ok(backups)
}

/// A restore keeps no history, so none is recorded.
async fn read(cluster: &Cluster) -> Result<Contents> {
    let mut contents = Contents::with_versions(cluster.member(0)?).await?;
    contents.history.clear();
    Ok(contents)
}
