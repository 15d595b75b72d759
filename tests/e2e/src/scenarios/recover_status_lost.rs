//! `kubectl outrigger recover` after the RaftCluster was deleted and applied again: in mid-recovery, and without a quorum.

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::recovery::RecoveryStage;
use outrigger_resources::crd::{Phase, RaftClusterStatus};
use outrigger_tests::wait;
use serde_json::{Value, json};

use super::recover::{contents, ensure_replaced, ensure_retired, etcdctl};
use super::rollback::{in_store, stored_file};
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject, condition, ensure_same_cluster, ids, manifest};
use crate::{Outcome, World, claims, seen, store};

const POD: &str = "db-0";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    in_mid_recovery(world, kubectl).await?;
    kubectl.run(&["delete", "raftcluster/db", "pod/store"]).await?;
    until_no_pods(kubectl, "db").await?;
    without_quorum(world, kubectl).await?;
    Ok(Outcome::default())
}

async fn in_mid_recovery(world: &World, kubectl: &Kubectl) -> Result<()> {
    let spec = json!({"replicas": 1, "backup": {"to": store::target(kubectl, "store-keys")}});
    let (db, ()) = tokio::try_join!(Subject::create(kubectl, "db", &spec), store::start(kubectl))?;
    world.plugin(kubectl, &["backup", "db", "--name", "b2", "--wait"]).await?;
    etcdctl(kubectl, POD, &["put", "after-the-backup", "1"]).await?;
    let (old, before) = (db.status().await?, contents(kubectl, POD, &[]).await?);
    let ensure_back = async || {
        let now = db.ready().await?;
        ensure_same_cluster(&old, &now)?;
        ensure!(ids(&now) == ids(&old) && now.phase == Some(Phase::Healthy), "{now:?}");
        let after = contents(kubectl, POD, &[]).await?;
        ensure!((&after.keys, after.revision) == (&before.keys, before.revision), "it has {}", after.keys);
        anyhow::Ok(())
    };

    interrupt_rollback(world, &db, &spec).await?;
    let output = run_advised(world, &db, "--cancel").await?;
    ensure!(output.contains("Canceled"), "{output}");
    ensure_back().await?;
    seen("the status is lost in mid-recovery: the advised `recover --cancel` puts the old data back");

    interrupt_rollback(world, &db, &spec).await?;
    db.patch(&json!({"hibernated": true})).await?;
    until_no_pods(kubectl, "db").await?;
    db.until("hibernation", |status| has_phase(status, Phase::Hibernated)).await?;
    db.patch(&json!({"hibernated": false})).await?;
    db.told("QuorumLost").await?;
    advised(world, &db, "--cancel").await?;
    let output = world.plugin(kubectl, &["recover", "db", "--yes"]).await?;
    ensure!(output.contains("nothing is lost"), "{output}");
    ensure_back().await?;
    seen("lost again: spec.hibernated stops the pod, and a plain `recover` puts the data back too");
    Ok(())
}

/// Removes the backup's file after it was verified, and recreates the RaftCluster once that blocks the rollback.
async fn interrupt_rollback(world: &World, db: &Subject, spec: &Value) -> Result<()> {
    let kubectl = &db.kubectl;
    let file = stored_file(kubectl, "b2").await?;
    let hold = async |finalizers: &[&str]| {
        kubectl.patch(&format!("pod/{POD}"), &json!({"metadata": {"finalizers": finalizers}})).await
    };
    hold(&["outrigger.dev/e2e-hold"]).await?;
    let remove_file = async {
        db.until("the verified backup", |status| {
            let stage = status.recovery.as_ref().map(|recovery| recovery.stage);
            ensure!(stage == Some(RecoveryStage::Stopping), "{:?}", status.recovery);
            Ok(())
        })
        .await?;
        in_store(kubectl, &["mv", &file, "aside"]).await?;
        hold(&[]).await?;
        db.until("the emptied data directory", |status| {
            let step = status.operation.as_ref().map(|operation| operation.step.as_str()).unwrap_or_default();
            ensure!(step.contains("the backup b2") && !step.contains("verifying"), "{step}");
            Ok(())
        })
        .await
    };
    tokio::select! {
        ended = world.plugin(kubectl, &["recover", "db", "--from-backup", "b2", "--yes"]) => anyhow::bail!("{ended:?}"),
        removed = remove_file => removed?,
    };
    recreate(db, spec).await?;
    in_store(kubectl, &["mv", "aside", &file]).await?;
    let stalled = db.told("Stalled").await?;
    ensure!(stalled.contains("kubectl outrigger quorum"), "{stalled}");
    db.told("QuorumLost").await.map(drop)
}

async fn without_quorum(world: &World, kubectl: &Kubectl) -> Result<()> {
    let spec = claims::mounting(&["data"]);
    let orders = Subject::create(kubectl, "orders", &spec).await?;
    etcdctl(kubectl, "orders-0", &["put", "order", "1"]).await?;
    let (old, before) = (orders.status().await?, contents(kubectl, "orders-0", &[]).await?);
    kubectl.run(&["create", "quota", "one-pod", "--hard=pods=1"]).await?;
    recreate(&orders, &spec).await?;
    orders.told("QuorumLost").await?;
    let lost = orders.until("the phase", |status| has_phase(status, Phase::QuorumLost)).await?;
    ensure_same_cluster(&old, &lost)?;
    ensure!(condition(&lost, "Available").is_some_and(|(holds, _)| !holds), "{lost:?}");
    seen("recreated with room for one pod: the status names the cluster of the PVCs, and reports QuorumLost");

    let survivor = ids(&lost).into_keys().next().context("no member responds")?;
    let refusal = run_advised(world, &orders, "--lost").await.err().context("it has chosen no keys")?;
    ensure!(format!("{refusal:#}").contains("--exclude-leased-keys"), "{refusal:#}");
    orders.patch(&json!({"onRestore": {"excludeLeasedKeys": true}})).await?;
    let output = run_advised(world, &orders, "--lost").await?;
    ensure!(output.contains("Recovered"), "{output}");
    kubectl.run(&["delete", "quota", "one-pod"]).await?;
    // The StatefulSet controller retries with a growing delay, and at once after a change.
    kubectl.run(&["annotate", "statefulset", "orders", "outrigger.dev/e2e-retry=1"]).await?;
    let new = orders.ready().await?;
    ensure_replaced(&old, &new)?;
    ensure!(new.voters == 3 && new.phase == Some(Phase::Healthy), "{new:?}");
    for pod in ids(&new).keys() {
        let after = contents(kubectl, pod, &[]).await?;
        ensure!(after.keys == before.keys && after.revision > before.revision, "{pod} has {}", after.keys);
        ensure_retired(&orders, pod, &old).await?;
    }
    seen(&format!(
        "the advised `recover --lost` asks which keys to exclude, and starts from {survivor}; the others join later"
    ));
    Ok(())
}

/// The `recover` command that `quorum` advises, once it has this flag.
async fn advised(world: &World, cluster: &Subject, flag: &str) -> Result<String> {
    wait::until_ok("the advice", CHANGE, async || {
        let advice = world.plugin(&cluster.kubectl, &["quorum", &cluster.name]).await?;
        let mut commands = advice.lines().filter_map(|line| Some(line.split_once("kubectl outrigger ")?.1));
        let command = commands.find(|command| command.starts_with("recover") && command.contains(flag));
        let command = command.with_context(|| advice.clone())?;
        anyhow::Ok(command.replace(&format!(" -n {}", cluster.kubectl.namespace()), ""))
    })
    .await
}

async fn run_advised(world: &World, cluster: &Subject, flag: &str) -> Result<String> {
    let command = advised(world, cluster, flag).await?;
    world.plugin(&cluster.kubectl, &command.split_whitespace().chain(["--yes"]).collect::<Vec<_>>()).await
}

async fn recreate(cluster: &Subject, spec: &Value) -> Result<()> {
    let Subject { kubectl, name } = cluster;
    kubectl.run(&["delete", "raftcluster", name, "--cascade=foreground"]).await?;
    until_no_pods(kubectl, name).await?;
    kubectl.apply(&manifest(name, spec).to_string()).await
}

async fn until_no_pods(kubectl: &Kubectl, name: &str) -> Result<()> {
    wait::until_ok("the end of the pods", CHANGE, async || {
        let pods = kubectl
            .run(&["get", "pods", "-l", &format!("outrigger.dev/cluster={name}"), "-o", "name"])
            .await?;
        ensure!(pods.is_empty(), "there is still {pods}");
        anyhow::Ok(())
    })
    .await
}

fn has_phase(status: &RaftClusterStatus, phase: Phase) -> Result<()> {
    ensure!(status.phase == Some(phase), "{status:?}");
    Ok(())
}
