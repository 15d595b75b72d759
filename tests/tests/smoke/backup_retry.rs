//! The commands of backup and restore Jobs survive rejected connections, as under a NetworkPolicy that does not know their pod yet.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Result, ensure};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::time::timeout;

/// Runs `outrigger backup` while the member is down, and starts the member after two failed connections.
async fn succeeds_late(cluster: &mut Cluster, folder: &Path, arguments: &str) -> Result<()> {
    cluster.kill(0)?;
    let rejecting = TcpListener::bind(cluster.member(0)?.peer()).await?;
    let mut command = Command::new(binaries::outrigger()?);
    command.arg("backup").args(arguments.split(' ')).args(["--folder=.", "--work-dir=."]).current_dir(folder);
    let mut job = command.stdout(Stdio::null()).kill_on_drop(true).spawn()?;
    for _ in 0..2 {
        tokio::select! {
            accepted = timeout(STEP, rejecting.accept()) => drop(accepted??),
            status = job.wait() => anyhow::bail!("{arguments}: gave up with {}", status?),
        }
    }
    drop(rejecting);
    cluster.spawn(0)?;
    ensure!(timeout(STEP, job.wait()).await??.success(), "{arguments}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn save_and_stage_retry_until_the_member_is_reachable() -> Result<()> {
    let (folder, outrigger) = (tempfile::tempdir()?, binaries::outrigger()?);
    let folder = folder.path();
    let mut old = Cluster::start(&outrigger, &folder.join("old"), 1).await?;
    let save = format!("save --name=shop/orders --label=a --attempt=1 --members={}", old.member(0)?.peer());
    succeeds_late(&mut old, folder, &save).await?;

    let mut new = Cluster::prepare(&outrigger, &folder.join("new"), 1).await?;
    new.spawn_all()?;
    let (id, member) = (new.founding().await?.member_id, new.member(0)?.peer());
    succeeds_late(
        &mut new,
        folder,
        &format!("stage --latest=shop/orders --member={member} --member-id={id:x}"),
    )
    .await?;
    ensure!(new.status(0).await?.staged.is_some());
    Ok(())
}
