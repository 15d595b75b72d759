//! A rolling update to a template that never becomes ready.

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::{Phase, RaftClusterStatus};
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::subject::{Subject, condition};
use crate::{Outcome, World, seen};

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let db = Subject::create(kubectl, "db", &spec("good")).await?;
    db.until("all pods ready together", |status| {
        ensure!(status.observed_active_standby == Some(false), "{status:?}");
        Ok(())
    })
    .await?;
    db.patch(&spec("bad")).await?;
    let status = db.until("a stopped update", |status| is_stopped(status, 2)).await?;
    let updated = status.operation.and_then(|operation| operation.member).context("no pod is named")?;
    let mut old = ["db-0", "db-1", "db-2"].into_iter().filter(|pod| *pod != updated);
    let (second, last) = old.next().zip(old.next()).context("no old pods")?;

    kubectl.run(&["exec", second, "-c", "app", "--", "/busybox", "touch", "/state/busy"]).await?;
    db.until("a stopped update, with an old pod that is not ready", |status| {
        let (_, unready) = condition(status, "AppNotReady").unwrap_or_default();
        ensure!(unready.contains(second), "{unready}");
        is_stopped(status, 2)
    })
    .await?;
    kubectl.run(&["delete", "pod", second]).await?;
    db.until("a stopped update, with one old pod left", |status| is_stopped(status, 1)).await?;
    kubectl.run(&["wait", "--for=condition=Ready", &format!("pod/{last}"), "--timeout=10s"]).await?;
    let reasons = db.event_reasons().await?;
    let restarts = reasons.iter().filter(|reason| *reason == "PodRestarted").count();
    ensure!(restarts == 1 && !reasons.iter().any(|reason| reason == "UpdateEnded"), "{reasons:?}");
    seen("a bad update stays stopped when an old pod turns unready or is deleted");

    db.patch(&spec("good")).await?;
    db.ready().await?;
    db.was_told("UpdateEnded").await?;
    kubectl
        .run(&["wait", "--for=condition=Ready", "pod/db-0", "pod/db-1", "pod/db-2", "--timeout=60s"])
        .await?;
    seen("a revert replaces the failing pods");
    Ok(Outcome::default())
}

/// An application that is ready if its version is `good` and the file `/state/busy` does not exist.
fn spec(version: &str) -> Value {
    let probe = ["/busybox", "sh", "-c", "[ $VERSION = good -a ! -e /state/busy ]"];
    let app = json!({
        "name": "app",
        "image": "localhost/outrigger-test/etcdctl:1",
        "imagePullPolicy": "Never",
        "command": ["/busybox", "sh", "-c", "trap exit TERM; /busybox sleep 99999 & wait"],
        "env": [{"name": "VERSION", "value": version}],
        "volumeMounts": [{"name": "state", "mountPath": "/state"}],
        "readinessProbe": {"periodSeconds": 2, "timeoutSeconds": 5, "exec": {"command": probe}},
    });
    json!({"template": {"spec": {"containers": [app], "volumes": [{"name": "state", "emptyDir": {}}]}}})
}

fn is_stopped(status: &RaftClusterStatus, outdated: i32) -> Result<()> {
    let is_reported = status.conditions.iter().any(|found| found.reason == "RestartedStarting");
    let left = status.rollout.as_ref().map(|rollout| rollout.outdated_pods);
    ensure!(is_reported && left == Some(outdated) && status.phase == Some(Phase::Reconciling), "{status:?}");
    Ok(())
}
