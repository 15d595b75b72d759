//! `spec.sidecar.gatesReadiness: false`: the application stays in its Service during a quorum loss, and the members do not.

use anyhow::{Result, ensure};
use outrigger_tests::wait;
use serde_json::json;

use super::learners::kill_operators;
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject};
use crate::writer::Writer;
use crate::{Outcome, World, seen};

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let web = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]},
    });
    kubectl.apply(&web.to_string()).await?;
    let db = Subject::create(kubectl, "db", &json!({"template": {"metadata": {"labels": {"app": "web"}}}}))
        .await?;
    endpoints(kubectl, "db-client", 3).await?;
    let writer = Writer::start(db.service().await?)?;
    db.patch(&json!({"sidecar": {"gatesReadiness": false}})).await?;
    db.until("the first restart", |status| {
        ensure!(
            status.rollout.as_ref().is_some_and(|rollout| rollout.outdated_pods < 3),
            "no pod was restarted"
        );
        Ok(())
    })
    .await?;
    kill_operators().await?;
    db.ready().await?;
    let proof = writer.finish().await?;
    let reasons = db.event_reasons().await?;
    ensure!(!reasons.iter().any(|reason| reason == "QuorumLost"), "the new operator reported a lost quorum");
    endpoints(kubectl, "db-client", 3).await?;
    wait::until_ok("an eviction", CHANGE, async || evict(kubectl, "db-0").await).await?;
    seen("a running cluster opts in under load, with the operator killed");

    for pod in ["db-0", "db-1"] {
        kubectl.run(&["delete", "pvc", &format!("outrigger-data-{pod}"), "--wait=false"]).await?;
    }
    kubectl.run(&["delete", "pod", "db-0", "db-1"]).await?;
    db.told("QuorumLost").await?;
    endpoints(kubectl, "db-client", 0).await?;
    endpoints(kubectl, "web", 3).await?;
    for pod in ["db-0", "db-2"] {
        let error = evict(kubectl, pod).await.err().map(|error| error.to_string()).unwrap_or_default();
        ensure!(error.contains("disruption budget"), "the eviction of {pod} is not blocked: {error:?}");
    }
    seen(
        "without a quorum, the application's Service has three endpoints, the client Service none, and no pod can be evicted",
    );

    db.patch(&json!({"hibernated": true})).await?;
    db.until("hibernation", |status| {
        ensure!(status.replicas == 0, "{} pods are left", status.replicas);
        Ok(())
    })
    .await?;
    let reasons = db.event_reasons().await?;
    ensure!(!reasons.iter().any(|reason| reason == "QuorumRestored"), "{reasons:?}");
    seen("hibernation does not claim to restore the quorum");
    Ok(Outcome::of(proof))
}

/// Waits until a Service has this many ready endpoints.
async fn endpoints(kubectl: &Kubectl, service: &str, expected: usize) -> Result<()> {
    let selector = format!("kubernetes.io/service-name={service}");
    let list = [
        "get",
        "endpointslices",
        "-l",
        &selector,
        "-o",
        "jsonpath={.items[*].endpoints[*].conditions.ready}",
    ];
    wait::until_ok(&format!("{expected} endpoints of {service}"), CHANGE, async || {
        let ready = kubectl.run(&list).await?;
        ensure!(ready.matches("true").count() == expected, "{ready:?}");
        Ok(())
    })
    .await
}

/// A dry run of an eviction.
pub(super) async fn evict(kubectl: &Kubectl, pod: &str) -> Result<()> {
    let path = format!("/api/v1/namespaces/{}/pods/{pod}/eviction?dryRun=All", kubectl.namespace());
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
    let said = kubectl.try_run(&["create", "--raw", &path, "-f", "-"], Some(&eviction.to_string())).await?;
    ensure!(said.ok, "{}", said.err);
    Ok(())
}
