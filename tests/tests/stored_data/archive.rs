//! Archive format 1: two bases and the segments between them, encrypted, with every kind of entry that the release fixtures have.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use outrigger_proto::etcdserverpb::AuthDisableRequest;
use outrigger_proto::etcdserverpb::auth_client::AuthClient;
use outrigger_tests::archiver::{Backups, KEYS, caught_up, reported};
use outrigger_tests::etcd_wire::lazy_channel;
use outrigger_tests::releases::application::ListApp;
use outrigger_tests::releases::contents::Contents;
use outrigger_tests::releases::{Features, writes};
use tempfile::TempDir;

use super::{check_restored, prepare, read, start};

fn fixture() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored_data/archive-1.tar.gz")
}

#[tokio::test]
async fn format_1_replays() -> Result<()> {
    let folder = tempfile::tempdir()?;
    ensure!(Command::new("tar").arg("-xzf").arg(fixture()).current_dir(&folder).status()?.success());
    check(&folder).await
}

/// A base of format 2 without a superseded lost value, and the records of a rollback to revision 4.
#[tokio::test]
async fn format_2_and_the_records_of_a_rollback_restore() -> Result<()> {
    let (folder, fixture) = (tempfile::tempdir()?, fixture().with_file_name("archive-2.tar.gz"));
    ensure!(Command::new("tar").arg("-xzf").arg(fixture).current_dir(&folder).status()?.success());
    let backups = Backups::of(&prepare(&folder, 1).await?, folder.path())?;
    backups.run("backup verify").await?;
    for (flag, has, lacks) in [("--to-revision=5", "bad", "new"), ("", "new", "bad")] {
        let keys = backups.run(&format!("backup extract --prefix= {flag}")).await?;
        ensure!(keys.contains("cured") && keys.contains(has) && !keys.contains(lacks), "{keys}");
    }
    ensure!(
        backups.run("backup fetch --latest=shop/orders end.db -o json").await?.contains("it has replaced")
    );
    Ok(())
}

/// With `OUTRIGGER_RECORD`, this also writes a fixture that does not exist yet.
#[tokio::test]
async fn the_current_format_replays() -> Result<()> {
    let (volumes, folder) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let mut cluster = prepare(&volumes, 1).await?;
    cluster.extra_flags.push("--found".to_owned());
    start(&mut cluster).await?;
    cluster.serving().await?;
    let (member, mut backups) = (cluster.member(0)?, Backups::of(&cluster, folder.path())?);
    backups.variables.insert("OUTRIGGER_ENCRYPT_TO", KEYS[0].0.to_owned());
    let _archiver = backups.archiver()?;
    backups.base().await?;
    writes::round(member, Features::Level2, 1).await?;
    // Without peer TLS, nobody gets the log while authentication is enabled.
    reported(&cluster, |report| report.problem.contains("turn on peer TLS")).await?;
    AuthClient::new(lazy_channel(cluster.endpoints()[0])?).auth_disable(AuthDisableRequest {}).await?;
    ListApp::connect(member).await?.append("first", 30).await?;
    backups.base().await?;
    writes::round(member, Features::Level1, 2).await?;
    fs::write(folder.path().join("expected.json"), serde_json::to_vec(&read(member).await?)?)?;
    caught_up(&cluster).await?;
    cluster.kill_all()?;
    check(&folder).await?;
    if std::env::var_os("OUTRIGGER_RECORD").is_some() && !fixture().exists() {
        let mut tar = Command::new("tar");
        ensure!(
            tar.arg("-czf")
                .arg(fixture())
                .args(["store", "expected.json"])
                .current_dir(&folder)
                .status()?
                .success()
        );
    }
    Ok(())
}

async fn check(folder: &TempDir) -> Result<()> {
    let expected: Contents = serde_json::from_slice(&fs::read(folder.path().join("expected.json"))?)?;
    let mut cluster = prepare(folder, 1).await?;
    let backups = Backups::of(&cluster, folder.path())?;
    backups.run("backup verify --identity=key0").await?;
    ensure!(backups.run("backup log --identity=key0 --by-user=root").await?.contains("user-add"));
    backups.run("backup fetch --identity=key0 --latest=shop/orders end.db").await?;
    cluster
        .extra_flags
        .extend(["--found".to_owned(), format!("--restore-from={}", folder.path().join("end.db").display())]);
    start(&mut cluster).await?;
    check_restored(&cluster, expected).await
}
