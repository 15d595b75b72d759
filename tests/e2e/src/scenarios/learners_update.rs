use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::Phase;
use outrigger_tests::wait;
use serde_json::{Value, json};

use super::learners::{LEARNERS, ensure_new_ids, kill_operators, pods, serve_on_localhost};
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, World, seen};

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let mut spec = template("/busybox", "1");
    spec.as_object_mut()
        .context("the spec")?
        .extend([("replicas".to_owned(), json!(1)), ("learners".to_owned(), json!(2))]);
    let wide = Subject::create(kubectl, "wide", &spec).await?;
    let before = wide.status().await?;
    bad_template(&wide).await?;
    seen("a template that fails in the first learner reaches no other pod");

    wide.patch(&template("/busybox", "2")).await?;
    kill_operators().await?;
    wide.ready().await?;
    let learners = pods(kubectl, "learner-of", "creationTimestamp").await?;
    let voters = pods(kubectl, "cluster", "creationTimestamp").await?;
    let order = [learners.get(LEARNERS[1]), learners.get(LEARNERS[0]), voters.get("wide-0")];
    ensure!(order.iter().all(Option::is_some) && order.is_sorted(), "{learners:?} {voters:?}");
    seen("the next template reaches the learners first, with the operator killed on the way");

    wide.patch(&json!({"hibernated": true})).await?;
    wide.until("Hibernated", |status| {
        ensure!(status.phase == Some(Phase::Hibernated) && status.members.is_empty(), "{:?}", status.members);
        Ok(())
    })
    .await?;
    wide.patch(&json!({"hibernated": false})).await?;
    ensure_new_ids(&before, &wide.ready().await?, &[])?;
    serve_on_localhost(kubectl, "awake").await?;
    seen("hibernation stops the learners, and the same members come back");
    Ok(Outcome::default())
}

/// A spec whose application is ready if `probe` can be run.
fn template(probe: &str, version: &str) -> Value {
    json!({"template": {"spec": {"containers": [{
        "name": "app",
        "image": "localhost/outrigger-test/etcdctl:1",
        "imagePullPolicy": "Never",
        "command": ["/busybox", "sleep", "1000000"],
        "env": [{"name": "APP_VERSION", "value": version}],
        "readinessProbe": {"exec": {"command": [probe, "true"]}, "periodSeconds": 3, "timeoutSeconds": 10},
    }]}}})
}

async fn bad_template(wide: &Subject) -> Result<()> {
    let uids = async || {
        let mut all = pods(&wide.kubectl, "cluster", "uid").await?;
        all.extend(pods(&wide.kubectl, "learner-of", "uid").await?);
        anyhow::Ok(all)
    };
    let before = uids().await?;
    wide.patch(&template("/missing", "1")).await?;
    wait::until_ok("a stopped rolling update", CHANGE, async || {
        let status = wide.status().await?;
        let ready = status.conditions.iter().find(|found| found.type_ == "Ready").context("no Ready")?;
        ensure!(ready.reason == "RestartedStarting" && ready.message.contains(LEARNERS[1]), "{ready:?}");
        anyhow::Ok(())
    })
    .await?;
    let now = uids().await?;
    let restarted: Vec<&String> = before.keys().filter(|pod| now.get(*pod) != before.get(*pod)).collect();
    ensure!(restarted == [LEARNERS[1]], "{restarted:?} were restarted");
    Ok(())
}
