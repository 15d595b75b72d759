//! `kubectl outrigger recover --from-backup` on a healthy cluster.

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::Phase;
use outrigger_resources::crd::recovery::RecoveryStage;
use serde_json::json;
use tokio::time::Instant;

use super::backup::status;
use super::learners::kill_operators;
use super::recover::{contents, ensure_replaced, ensure_retired, etcdctl, refused};
use crate::kubectl::Kubectl;
use crate::subject::{Subject, ensure_same_cluster};
use crate::{Outcome, World, seen, store};

const POD: &str = "orders-0";
const ROLL_BACK: [&str; 5] = ["recover", "orders", "--from-backup", "good", "--yes"];
/// A copy of the backup's file, which no RaftBackup names.
const COPY: &str = "copy.db";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let to = store::target(kubectl, "store-keys");
    let spec = json!({"backup": {"to": to}, "onRestore": {"excludeLeasedKeys": true}});
    let (orders, ()) = tokio::try_join!(Subject::create(kubectl, "orders", &spec), store::start(kubectl))?;
    etcdctl(kubectl, POD, &["put", "config", "good"]).await?;
    let good = contents(kubectl, POD, &[]).await?;
    let granted = etcdctl(kubectl, POD, &["lease", "grant", "3600"]).await?;
    let lease = granted.split_whitespace().nth(1).context("no lease")?;
    etcdctl(kubectl, POD, &["put", "leader", "orders-1", "--lease", lease]).await?;
    etcdctl(kubectl, POD, &["put", "sync/standby", "orders-2"]).await?;
    world.plugin(kubectl, &["backup", "orders", "--name", "good", "--wait"]).await?;
    etcdctl(kubectl, POD, &["put", "config", "bad"]).await?;
    let (old, bad) = (orders.status().await?, contents(kubectl, POD, &[]).await?);

    let pods = [
        "get",
        "pods",
        "-l",
        "outrigger.dev/cluster=orders",
        "-o",
        "jsonpath={..metadata.uid} {..restartCount}",
    ];
    let running = kubectl.run(&pods).await?;
    let note = unusable_backups(world, &orders).await?;
    let kept = orders.ready().await?;
    ensure_same_cluster(&old, &kept)?;
    ensure!(
        kept.phase == Some(Phase::Healthy) && kubectl.run(&pods).await? == running,
        "a pod was restarted"
    );
    ensure!(contents(kubectl, POD, &[]).await?.keys == bad.keys, "a refused rollback has changed keys");
    seen("a missing, damaged or unreachable file is refused, also without the plugin, and no pod stops");

    let kill_midway = async {
        let is_checking = |step: &str| step.contains("copying") || step.contains("snapshot");
        orders
            .until("the backup's transfer", |status| {
                let step = status.operation.as_ref().map(|operation| operation.step.as_str());
                ensure!(step.is_some_and(is_checking) || status.cluster_id != old.cluster_id, "{step:?}");
                Ok(())
            })
            .await?;
        kill_operators().await
    };
    let from_file = ["recover", "orders", "--from-backup", COPY, "--exclude-prefix", "sync/", "--yes"];
    let (output, ()) = tokio::try_join!(world.plugin(kubectl, &from_file), kill_midway)?;
    for expected in ["Every later write is LOST", "Recovered", "excluded keys: 2"] {
        ensure!(output.contains(expected), "{output}");
    }
    ensure_replaced(&old, &orders.ready().await?)?;
    let after = contents(kubectl, "orders-1", &[]).await?;
    ensure!(after.keys == good.keys && after.revision > bad.revision, "{} at {}", after.keys, after.revision);
    ensure_retired(&orders, "orders-1", &old).await?;
    seen(
        "with the operator killed midway, the cluster has the file's keys but the excluded ones, at a higher revision, and keeps the old data",
    );
    Ok(Outcome { notes: vec![note], ..Outcome::default() })
}

/// Requests rollbacks that must be refused. Returns how long a missing file took to report.
async fn unusable_backups(world: &World, orders: &Subject) -> Result<String> {
    let kubectl = &orders.kubectl;
    refused(world, kubectl, &["recover", "orders", "--from-backup", "goood", "--yes"], "no such RaftBackup")
        .await?;
    let file = stored_file(kubectl, "good").await?;
    in_store(kubectl, &["mv", &file, COPY]).await?;
    let asked = Instant::now();
    refused(world, kubectl, &ROLL_BACK, &file).await?;
    let note = format!("a missing file is reported after {} s", asked.elapsed().as_secs());

    in_store(kubectl, &["cp", COPY, &file]).await?;
    in_store(
        kubectl,
        &["dd", "if=/dev/urandom", &format!("of={file}"), "bs=64", "seek=200", "count=1", "conv=notrunc"],
    )
    .await?;
    let cluster = orders.cluster().await?;
    let before = cluster.status.context("no status")?;
    let attempt = before.recovery.context("no record")?.attempt + 1;
    let request = json!({"uid": cluster.metadata.uid, "clusterID": before.cluster_id, "attempt": attempt, "backup": "good"});
    kubectl.run(&["annotate", "raftcluster", "orders", &format!("outrigger.dev/recover={request}")]).await?;
    orders
        .until("the refusal of a damaged file", |status| {
            let record =
                status.recovery.as_ref().filter(|record| record.attempt == attempt).context("pending")?;
            ensure!(record.stage == RecoveryStage::Refused && record.message.contains(&file), "{record:?}");
            Ok(())
        })
        .await?;

    orders.patch(&json!({"backup": {"to": {"s3": {"credentialsSecret": "no-such-secret"}}}})).await?;
    refused(world, kubectl, &["recover", "orders", "--from-backup", COPY, "--yes"], "no-such-secret").await?;
    orders.patch(&json!({"backup": {"to": {"s3": {"credentialsSecret": "store-keys"}}}})).await?;
    Ok(note)
}

/// The key of a RaftBackup's file.
pub(super) async fn stored_file(kubectl: &Kubectl, backup: &str) -> Result<String> {
    status(kubectl, backup).await?.key.context("the backup has no file")
}

/// Runs a command of BusyBox in the bucket's directory.
pub(super) async fn in_store(kubectl: &Kubectl, command: &[&str]) -> Result<()> {
    let shell =
        ["exec", "store", "--", "/busybox", "sh", "-c", "cd /data/backups && exec /busybox \"$@\"", "sh"];
    kubectl.run(&[&shell, command].concat()).await.map(drop)
}
