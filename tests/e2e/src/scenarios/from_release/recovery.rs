//! A recovery that the released plugin and operator begin, and that the current operator finishes.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::RaftClusterStatus;
use outrigger_resources::crd::recovery::RecoveryStage;
use outrigger_tests::binaries;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use super::{TAG, fixture_to_record, record};
use crate::kubectl::Kubectl;
use crate::scenarios::recover::{Contents, contents, ensure_replaced, ensure_retired, lose_volume};
use crate::scenarios::upgrade::rolled_out;
use crate::subject::{CHANGE, Subject};
use crate::{Released, seen};

const NAME: &str = "damaged";
const SURVIVOR: &str = "damaged-2";
/// Keeps the survivor's pod from being deleted, and so the recovery in its first stage.
const FINALIZER: &str = "outrigger.dev/e2e-hold";

/// The cluster, and what it held before it lost its quorum.
pub(super) struct HeldRecovery {
    cluster: Subject,
    old: RaftClusterStatus,
    before: Contents,
}

impl HeldRecovery {
    pub(super) async fn start(release: &Released, kubectl: &Kubectl) -> Result<Self> {
        let cluster = Subject::create(kubectl, NAME, &json!({})).await?;
        cluster.outrigger(SURVIVOR, &["put", "kept", "1"]).await?;
        if let Some(path) = fixture_to_record(release, "recovery") {
            record(path, &watch_whole_recovery(release, &cluster).await?).await?;
            cluster.ready().await?;
            cluster.outrigger(SURVIVOR, &["retired", "delete"]).await?;
        }
        let (old, before) = (cluster.ready().await?, contents(kubectl, SURVIVOR, &[]).await?);
        set_finalizers(kubectl, &[FINALIZER]).await?;
        lose_quorum_and_recover(release, &cluster).await?;
        Ok(Self { cluster, old, before })
    }

    pub(super) async fn finish(self) -> Result<()> {
        let Self { cluster, old, before } = self;
        cluster.until("the held recovery", |status| ensure_stage(status, RecoveryStage::Stopping)).await?;
        set_finalizers(&cluster.kubectl, &[]).await?;
        cluster.until("its end", |status| ensure_stage(status, RecoveryStage::Complete)).await?;
        rolled_out(&cluster.kubectl, NAME, TAG).await?;
        ensure_replaced(&old, &cluster.ready().await?)?;
        ensure_retired(&cluster, SURVIVOR, &old).await?;
        let after = contents(&cluster.kubectl, "damaged-0", &[]).await?;
        ensure!(after.keys == before.keys && after.revision > before.revision, "it has {}", after.keys);
        seen("the current operator finishes a recovery that the released one began, with the same keys");
        Ok(())
    }
}

/// Returns once the operator has accepted the request.
async fn lose_quorum_and_recover(release: &Released, cluster: &Subject) -> Result<()> {
    let attempt = |status: &RaftClusterStatus| status.recovery.as_ref().map(|recovery| recovery.attempt);
    let before = attempt(&cluster.status().await?);
    for pod in ["damaged-0", "damaged-1"] {
        lose_volume(&cluster.kubectl, pod).await?;
    }
    cluster.told("QuorumLost").await?;
    let mut command = Command::new(binaries::release(&release.commit)?.join("bin/kubectl-outrigger"));
    command.args(["recover", NAME, "--yes", "--namespace", cluster.kubectl.namespace()]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true);
    // The plugin refuses if the survivor responds too late, and otherwise follows the recovery to its end.
    let request = async {
        while !command.status().await?.success() {}
        std::future::pending().await
    };
    let is_new =
        |status: &RaftClusterStatus| (attempt(status) != before).then_some(()).context("no new attempt");
    tokio::select! {
        failed = request => failed,
        accepted = cluster.until("the recovery's start", is_new) => accepted.map(drop),
    }
}

/// The RaftCluster as it enters each stage, and when its permit changes.
async fn watch_whole_recovery(release: &Released, cluster: &Subject) -> Result<Value> {
    let mut watch = Command::new("kubectl");
    watch.args(["get", "raftcluster", NAME, "--watch", "--output=jsonpath={@}{\"\\n\"}"]);
    watch.args(["--namespace", cluster.kubectl.namespace()]).stdout(Stdio::piped()).kill_on_drop(true);
    let stages = tokio::time::timeout(2 * CHANGE, stages(watch.spawn()?));
    let (stages, ()) = tokio::try_join!(async { stages.await? }, lose_quorum_and_recover(release, cluster))?;
    Ok(stages.into())
}

async fn stages(mut watch: Child) -> Result<Vec<Value>> {
    let mut lines = BufReader::new(watch.stdout.take().context("no output")?).lines();
    let recovery = |object: &Value| object.pointer("/status/recovery").cloned();
    let mut objects = Vec::new();
    while objects.last().and_then(recovery).is_none_or(|last| last.get("stage") != Some(&json!("Complete"))) {
        let mut object: Value = serde_json::from_str(&lines.next_line().await?.context("the watch ended")?)?;
        object
            .get_mut("metadata")
            .and_then(Value::as_object_mut)
            .context("no metadata")?
            .remove("managedFields");
        let is_requested = object.pointer("/metadata/annotations/outrigger.dev~1recover").is_some();
        if is_requested && objects.last().is_none_or(|last| recovery(last) != recovery(&object)) {
            objects.push(object);
        }
    }
    Ok(objects)
}

fn ensure_stage(status: &RaftClusterStatus, stage: RecoveryStage) -> Result<()> {
    ensure!(status.recovery.as_ref().is_some_and(|found| found.stage == stage), "{:?}", status.recovery);
    Ok(())
}

async fn set_finalizers(kubectl: &Kubectl, finalizers: &[&str]) -> Result<()> {
    kubectl.patch(&format!("pod/{SURVIVOR}"), &json!({"metadata": {"finalizers": finalizers}})).await
}
