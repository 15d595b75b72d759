use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::in_place::OTHER_IMAGE;
use crate::kubectl::Kubectl;
use crate::subject::Subject;
use crate::writer::Writer;
use crate::{Outcome, World, seen};

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let orders = Subject::create(kubectl, "rolled", &json!({})).await?;
    let writer = Writer::start(orders.service().await?)?;
    let leader = orders.leader().await?;
    let node = json!({"kubernetes.io/os": "linux"});
    orders
        .patch(&json!({"sidecar": {"image": OTHER_IMAGE}, "template": {"spec": {"nodeSelector": node}}}))
        .await?;
    // The cluster is not Ready at the new generation before the roll, so this waits for the roll too.
    orders.ready().await?;
    let pods = kubectl.get(&["pods", "-l", "outrigger.dev/cluster=rolled"]).await?;
    let pods = pods.get("items").and_then(Value::as_array).context("no pods")?;
    let mut started: Vec<(&str, &str)> = Vec::new();
    for pod in pods {
        let text =
            |path: &str| pod.pointer(path).and_then(Value::as_str).with_context(|| format!("no {path}"));
        ensure!(pod.to_string().contains(OTHER_IMAGE), "{} still has the old image", text("/metadata/name")?);
        started.push((text("/metadata/creationTimestamp")?, text("/metadata/name")?));
    }
    started.sort_unstable();
    ensure!(
        started.last().is_some_and(|(_, last)| *last == leader),
        "{leader} led, and the order was {started:?}"
    );
    orders.was_told("LeadershipTransferred").await?;
    let reasons = orders.event_reasons().await?;
    ensure!(!reasons.iter().any(|reason| reason == "QuorumLost"), "the rolling update has lost the quorum");
    ensure!(
        pods.iter().all(|pod| pod.pointer("/spec/nodeSelector") == Some(&node)),
        "a pod was not recreated"
    );
    seen("another image together with another field recreates the pods, the leader last");

    orders.patch(&json!({"template": {"spec": {"nodeSelector": null}}})).await?;
    orders.ready().await?;
    let pods = kubectl.run(&["get", "pods", "-l", "outrigger.dev/cluster=rolled", "-o", "json"]).await?;
    ensure!(!pods.contains("kubernetes.io/os"), "a field that is gone from the spec is still on the pods");
    seen("a field that is taken out of the spec is taken out of the pods");

    let leader = orders.leader().await?;
    let node = kubectl.run(&["get", "pod", &leader, "-o", "jsonpath={.spec.nodeName}"]).await?;
    let drained = kubectl
        .run(&["drain", &node, "--ignore-daemonsets", "--delete-emptydir-data", "--force", "--timeout=120s"])
        .await;
    kubectl.run(&["uncordon", &node]).await?;
    drained?;
    orders.ready().await?;
    seen("the leader's node is drained by eviction, and joins again");
    Ok(Outcome::of(writer.finish().await?))
}
