//! Measures a snapshot of all keys, as `etcdctl` saves it, and the first member of a new cluster that begins with it.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::etcd_cluster::EtcdCluster;
use outrigger_tests::proc_stat::Usage;
use outrigger_tests::process::Process;
use tokio::process::Command;

use super::table::Better;
use super::throughput::plan;
use super::{Kind, Run, Side, System};
use crate::load::{self, Action};

/// How often the member's memory is looked at while it makes the snapshot.
const EACH: Duration = Duration::from_millis(10);
/// Time for what the load needed to go.
const REST: Duration = Duration::from_secs(5);

pub(super) async fn snapshot(run: &mut Run, side: &Side, system: &System, place: usize) -> Result<()> {
    let keys = run.options.keys;
    load::fill_keys(&plan(run, system, Action::Put, 64).await?).await?;
    tokio::time::sleep(REST).await;
    let (endpoint, pid) = (system.leader_endpoint().await?, system.leader_pid().await?);
    let file = run.fresh_folder().with_extension("db");
    let mut save = Command::new(binaries::etcdctl()?);
    save.arg("--endpoints").arg(endpoint.to_string());
    save.args(["--command-timeout=10m", "snapshot", "save"]).arg(&file);
    let at_rest = Usage::of(pid)?.rss_bytes;
    let mut most = at_rest;
    let began = Instant::now();
    let mut saving = std::pin::pin!(done(save));
    loop {
        tokio::select! {
            saved = &mut saving => break saved?,
            () = tokio::time::sleep(EACH) => most = most.max(Usage::of(pid)?.rss_bytes),
        }
    }
    let took = began.elapsed().as_secs_f64();
    let label = format!("etcdctl snapshot save, {keys} keys");
    let bytes = std::fs::metadata(&file).context("the snapshot's length")?.len();
    run.table.add(place, &label, ("s", Better::Lower), took);
    run.table.add(place, &label, ("MiB", Better::Lower), mebibytes(bytes));
    run.table.add(place, &label, ("MiB of the member above rest", Better::Lower), mebibytes(most - at_rest));
    let began = Instant::now();
    restore(run, side, &file).await?;
    let label = format!("from that file to a member that serves, {keys} keys");
    run.table.add(place, &label, ("s", Better::Lower), began.elapsed().as_secs_f64());
    std::fs::remove_file(&file).context("removing the snapshot")
}

/// Begins a cluster of one member with the file, and waits until it answers a linearizable read.
async fn restore(run: &mut Run, side: &Side, file: &Path) -> Result<()> {
    let folder = run.fresh_folder();
    match side.kind {
        Kind::Etcd => {
            let range = AddressRange::claim()?;
            let peer = format!("http://{}:2380", range.address(1));
            let mut restore = Command::new(binaries::etcdutl()?);
            restore.args(["snapshot", "restore"]).arg(file).arg("--data-dir").arg(folder.join("etcd-0"));
            restore.args(["--name", "etcd-0", "--initial-cluster", &format!("etcd-0={peer}")]);
            restore.args(["--initial-advertise-peer-urls", &peer]);
            done(restore).await?;
            drop(EtcdCluster::start_on(range, &side.program, &folder, 1).await?);
        }
        Kind::Outrigger => {
            let mut cluster = Cluster::prepare(&side.program, &folder, 1).await?;
            let spec = cluster.spec(0, 1)?.argument("--found").flag("--restore-from", file);
            cluster.member_mut(0)?.process = Some(Process::spawn(spec)?);
            cluster.serving().await?;
        }
    }
    std::fs::remove_dir_all(&folder).with_context(|| format!("removing {}", folder.display()))
}

async fn done(mut command: Command) -> Result<()> {
    let output = command.kill_on_drop(true).output().await.context("running one of etcd's tools")?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Rounds to whole KiB, which is the kernel's unit.
fn mebibytes(bytes: u64) -> f64 {
    f64::from(u32::try_from(bytes / 1024).unwrap_or(u32::MAX)) / 1024.0
}
