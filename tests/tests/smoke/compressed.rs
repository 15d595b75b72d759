//! gzip and zip snapshots, as Python's standard library writes them, are accepted by every command that takes a snapshot.

use std::ffi::OsStr;
use std::fs::File;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use outrigger_etcd_file as etcd_file;
use outrigger_proto::v1::RestoreRequest;
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::process::Process;
use serde_json::Value;
use tokio::process::Command;

use super::restore::{check, snapshot};

const GZIP: &str = "orders.db.gz";
const ZIP: &str = "orders.zip";

async fn run(program: impl AsRef<OsStr>, folder: &Path, arguments: &str, stdin: Stdio) -> Result<String> {
    let mut command = Command::new(program);
    let output = command.args(arguments.split(' ')).current_dir(folder).stdin(stdin).output().await?;
    ensure!(output.status.success(), "{arguments}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

async fn compressed(folder: &Path) -> Result<()> {
    snapshot(folder).await?;
    run("python3", folder, "-m gzip orders.db", Stdio::null()).await?;
    run("python3", folder, &format!("-m zipfile -c {ZIP} orders.db"), Stdio::null()).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_from_takes_a_compressed_file_with_the_quota_that_status_prints() -> Result<()> {
    let (folder, outrigger) = (tempfile::tempdir()?, binaries::outrigger()?);
    let folder = folder.path();
    compressed(folder).await?;
    for name in [GZIP, ZIP] {
        let status = run(&outrigger, folder, &format!("snapshot status {name}"), Stdio::null()).await?;
        let quota = status.split_once("minimum quota: ").and_then(|(_, rest)| rest.split(' ').next());
        let quota = quota.with_context(|| status.clone())?;
        let mut cluster = Cluster::prepare(&outrigger, &folder.join(format!("from-{name}")), 1).await?;
        let spec = cluster.spec(0, 1)?.argument("--found").flag("--quota-bytes", quota);
        cluster.member_mut(0)?.process =
            Some(Process::spawn(spec.flag("--restore-from", folder.join(name)))?);
        cluster.serving().await?;
        check(&mut cluster.member(0)?.etcd()?).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compressed_file_is_staged_from_a_path_an_upload_or_a_store() -> Result<()> {
    let (folder, outrigger) = (tempfile::tempdir()?, binaries::outrigger()?);
    let folder = folder.path();
    compressed(folder).await?;
    let mut cluster = Cluster::prepare(&outrigger, &folder.join("after"), 1).await?;
    cluster.spawn_all()?;
    let founding = cluster.founding().await?;
    let (member, id) = (cluster.member(0)?.peer(), founding.member_id);
    for name in [GZIP, ZIP] {
        let file = folder.join(name);
        let (bytes, sha256) = (file.metadata()?.len(), etcd_file::sha256(&file)?);
        for arguments in [
            format!("snapshot stage {name} --admin-endpoint {member}"),
            format!("snapshot stage - --bytes {bytes} --sha256 {sha256} --admin-endpoint {member}"),
            format!("backup stage --folder . --work-dir . --key {name} --member {member} --member-id {id:x}"),
        ] {
            let staged =
                run(&outrigger, folder, &format!("{arguments} -o json"), File::open(&file)?.into()).await?;
            let staged: Value = serde_json::from_str(&staged)?;
            ensure!(staged["keys"] == 50 && staged["bytes"] == bytes, "{arguments}: {staged}");
        }
    }
    let (cluster_id, sha256) = (founding.cluster_id, etcd_file::sha256(&folder.join(ZIP))?.0.to_vec().into());
    let request = RestoreRequest { founding: Some(founding), sha256, ..RestoreRequest::default() };
    cluster.member(0)?.admin()?.restore(request).await?;
    cluster.configured(1).await?;
    cluster.form(cluster_id).await?;
    cluster.serving().await?;
    check(&mut cluster.member(0)?.etcd()?).await
}
