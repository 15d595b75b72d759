use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::RaftClusterStatus;
use outrigger_tests::wait;
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::scenarios::{OPERATOR, end_operators};
use crate::subject::{CHANGE, Subject, ensure_same_cluster, ids};
use crate::writer::Writer;
use crate::{Outcome, World, seen};

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let orders = Subject::create(kubectl, "kept", &json!({})).await?;
    let writer = Writer::start(orders.service().await?)?;
    let before = orders.status().await?;
    lose(kubectl, "kept-0").await?;
    let after = renewed(&orders, &before, "kept-0").await?;
    seen("pod 0 and its claim are deleted: it is back under a new id, in the same cluster");
    let proof = writer.finish().await?;

    let operators = Kubectl::new("outrigger-system");
    end_operators(&operators).await?;
    kubectl
        .run(&[
            "patch",
            "raftcluster/kept",
            "--subresource=status",
            "--type=json",
            "-p",
            r#"[{"op": "remove", "path": "/status"}]"#,
        ])
        .await?;
    let mut cordoned = Vec::new();
    for pod in ["kept-1", "kept-2"] {
        let node = kubectl.run(&["get", "pod", pod, "-o", "jsonpath={.spec.nodeName}"]).await?;
        kubectl.run(&["cordon", &node]).await?;
        cordoned.push(node);
        kubectl.run(&["delete", "pod", pod, "--wait=false"]).await?;
    }
    let trapped = trap(kubectl, &orders, &operators).await;
    for node in cordoned {
        kubectl.run(&["uncordon", &node]).await?;
    }
    trapped?;
    orders.ready().await?;
    renewed(&orders, &after, "kept-0").await?;
    seen("founder's volume and status lost, the others away: no second cluster; all return to the first");
    Ok(Outcome::of(proof))
}

/// Deletes a pod and its claim.
pub(super) async fn lose(kubectl: &Kubectl, pod: &str) -> Result<()> {
    kubectl.run(&["delete", "pvc", &format!("outrigger-data-{pod}"), "--wait=false"]).await?;
    kubectl.run(&["delete", "pod", pod, "--wait=false"]).await.map(drop)
}

/// Waits until a member is back in the same cluster under a new id, and all other members have kept theirs.
pub(super) async fn renewed(
    orders: &Subject,
    before: &RaftClusterStatus,
    pod: &str,
) -> Result<RaftClusterStatus> {
    let old = ids(before);
    let id = old.get(pod).context("it had no id")?;
    orders
        .until("the member's new id", |status| {
            let new = ids(status);
            let renewed = new.get(pod).context("it has no id")?;
            ensure!(renewed != id, "it still has the old id {id}");
            let others = old.iter().filter(|(name, _)| name.as_str() != pod);
            for (name, id) in others {
                ensure!(new.get(name) == Some(id), "{name} is {:?} and was {id}", new.get(name));
            }
            ensure_same_cluster(before, status)
        })
        .await?;
    orders.ready().await
}

/// The founder's disk is empty and the status is gone: only the claims of the other two members show that a cluster exists.
async fn trap(kubectl: &Kubectl, orders: &Subject, operators: &Kubectl) -> Result<()> {
    lose(kubectl, "kept-0").await?;
    wait::until_ok("an empty kept-0", CHANGE, async || {
        let status = orders.outrigger("kept-0", &["status", "-o", "json"]).await?;
        let status: Value = serde_json::from_str(&status)?;
        let phase = status.get("phase").and_then(Value::as_str).unwrap_or_default().to_lowercase();
        ensure!(phase == "empty", "it is {phase}");
        anyhow::Ok(())
    })
    .await?;
    operators.run(&["scale", OPERATOR, "--replicas=2"]).await?;
    let said = wait::until_ok("the operator's word", CHANGE, async || {
        let status = orders.status().await?;
        let text = format!("{status:?}");
        ensure!(text.contains("VolumesCarryCluster") || text.contains("PodsSilent"), "{text}");
        anyhow::Ok(status)
    })
    .await?;
    ensure!(said.cluster_id.is_none(), "it names a cluster: {said:?}");
    let status = orders.outrigger("kept-0", &["status", "-o", "json"]).await?;
    ensure!(status.to_lowercase().contains("empty"), "it was founded anew: {status}");
    Ok(())
}
