//! A restore to a past point makes no revoked password valid again, unless a person says so.

use std::fs;

use anyhow::{Context, Result, ensure};
use outrigger_etcd_file as etcd_file;
use outrigger_tests::archiver::{Backups, caught_up};
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tls::Who;

use crate::archive::{FETCH, put, restores, start};
use crate::etcdctl::Etcdctl;
use crate::histories::restored;

const CHANGED: &str = "the user \"root\" changed after the restored point";

async fn set_password(ctl: &Etcdctl, password: &str) -> Result<()> {
    let (text, is_ok) =
        ctl.run(&["user", "passwd", "root", "--interactive=false"], &format!("{password}\n")).await?;
    ensure!(is_ok, "{text}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_point_before_a_new_password_needs_a_choice_and_can_keep_that_password() -> Result<()> {
    let (folder, cluster, backups) = start(1).await?;
    let ctl = Etcdctl { endpoints: cluster.endpoints() };
    let _archiver = backups.archiver()?;
    ctl.said(&["user", "add", "root:leaked"]).await?;
    ctl.said(&["user", "grant-role", "root", "root"]).await?;
    backups.base().await?;
    for key in ["good", "bad"] {
        put(&cluster, key).await?;
    }
    caught_up(&cluster).await?;
    restores(&backups, "--to-revision=2", 1).await.context("no user has changed")?;
    let out = folder.path().join("out.db");
    let hash =
        || anyhow::Ok(etcd_file::read_auth(&out)?.user("root").context("no root")?.password_hash().to_vec());
    let leaked = hash()?;

    set_password(&ctl, "fresh").await?;
    put(&cluster, "later").await?;
    caught_up(&cluster).await?;
    restores(&backups, "", 3).await.context("the end needs no choice")?;
    backups.refuses(&format!("{FETCH} --to-revision=2"), CHANGED).await?;
    restores(&backups, "--to-revision=2 --users=restored", 1).await?;
    ensure!(hash()? == leaked);

    restores(&backups, "--to-revision=2 --users=latest", 1).await?;
    let (second, _) = restored(folder.path(), "second").await?;
    second.serving().await?;
    let ctl = Etcdctl { endpoints: second.endpoints() };
    ctl.said(&["auth", "enable"]).await?;
    ensure!(ctl.said(&["--user=root:fresh", "get", "", "--prefix", "--keys-only"]).await? == "good");
    let (text, _) = ctl.run(&["--user=root:leaked", "get", "good"], "").await?;
    ensure!(text.contains("authentication failed"), "{text}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_compared_with_later_backups_and_with_the_running_cluster() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, &folder.path().join("members"), 1).await?;
    let pki = cluster.enable_tls().await?;
    pki.issue("backup", Who::BackupJob, &[])?;
    pki.issue("restore", Who::RestoreJob, &[])?;
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let mut backups = Backups::of(&cluster, folder.path())?;
    backups.variables.insert("OUTRIGGER_PEER_TLS_DIR", pki.folder.display().to_string());
    backups.variables.insert("OUTRIGGER_PEER_TLS_NAME", "restore".to_owned());
    let ctl = Etcdctl { endpoints: cluster.endpoints() };
    let save = async |label: &str| {
        let saved = backups.json(&format!("backup save --label={label} --tls-name=backup")).await?;
        let text = |field: &str| saved[field].as_str().map(str::to_owned).context("an incomplete report");
        anyhow::Ok((text("key")?, text("sha256")?))
    };
    ctl.said(&["user", "add", "root:leaked"]).await?;
    put(&cluster, "good").await?;
    let (first, sha256) = save("first").await?;
    let fetch = format!("backup fetch --key={first} --sha256={sha256} out.db");
    let running = format!("{fetch} --running-members={}", cluster.member(0)?.peer());
    backups.run(&running).await?;

    set_password(&ctl, "fresh").await?;
    put(&cluster, "bad").await?;
    for choice in ["", "--users=latest"] {
        backups.refuses(&format!("{running} {choice}"), "not in the store yet").await?;
    }
    let (second, _) = save("second").await?;
    backups.refuses(&fetch, CHANGED).await?;
    let fetched = backups.json(&format!("{running} --users=latest")).await?;
    ensure!(fetched["keys"] == 1 && fetched["revision"] == 2, "{fetched}");
    let newest = folder.path().join("store").join(&second);
    let users = |file: &std::path::Path| anyhow::Ok(Vec::from_iter(etcd_file::read_auth(file)?.records()));
    ensure!(users(&folder.path().join("out.db"))? == users(&newest)?);

    fs::write(&newest, "damaged")?;
    backups.refuses(&fetch, "may have changed").await?;
    backups.refuses(&format!("{fetch} --users=latest"), "are unknown").await?;
    backups.run(&format!("{fetch} --users=restored")).await?;
    restores(&backups, "--allow-partial", 1).await.context("the last reachable point needs no choice")
}
