use anyhow::{Result, ensure};
use outrigger_resources::crd::{OperationType, Phase, RaftClusterStatus};
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::scenarios::backup::everything;
use crate::subject::{Subject, ids};
use crate::writer::Writer;
use crate::{Outcome, World, seen};

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let orders = Subject::create(kubectl, "scaled", &json!({})).await?;
    let writer = Writer::start(orders.service().await?)?;

    kubectl.run(&["scale", "raftcluster/scaled", "--replicas=5"]).await?;
    orders.until("the operation", |status| operates(status, OperationType::ScaleUp)).await?;
    Kubectl::new("outrigger-system")
        .run(&["delete", "pods", "-l", "app.kubernetes.io/name=outrigger-operator", "--wait=false"])
        .await?;
    let status = orders.ready().await?;
    ensure!(status.voters == 5 && status.fault_tolerance == 2, "{status:?}");
    seen("3 → 5, with both operators killed on the way");

    kubectl.run(&["scale", "raftcluster/scaled", "--replicas=3"]).await?;
    let status = orders.ready().await?;
    ensure!(status.voters == 3, "{status:?}");
    let budget = kubectl.run(&["get", "pdb", "scaled-voters", "-o", "jsonpath={.spec.minAvailable}"]).await?;
    ensure!(budget == "2", "the budget asks for {budget}");
    seen("5 → 3, and the budget asks for 2");

    for node in nodes(kubectl).await? {
        kubectl.run(&["cordon", &node]).await?;
    }
    let done = no_room(kubectl, &orders).await;
    for node in nodes(kubectl).await? {
        kubectl.run(&["uncordon", &node]).await?;
    }
    done?;
    seen("3 → 5 without room, taken back to 3");
    for reason in ["ScaleUpBegun", "ScaleUpEnded", "ScaleDownBegun", "RosterWritten"] {
        orders.was_told(reason).await?;
    }
    let proof = writer.finish().await?;
    hibernated(&orders).await?;
    Ok(Outcome::of(proof))
}

/// All pods stop, and the same members come back with everything.
async fn hibernated(orders: &Subject) -> Result<()> {
    let before = (ids(&orders.ready().await?), everything(orders).await?);
    let quorum_events = async || {
        let reasons = orders.event_reasons().await?;
        anyhow::Ok(reasons.iter().filter(|reason| reason.starts_with("Quorum")).count())
    };
    let events_before = quorum_events().await?;
    orders.patch(&json!({"hibernated": true})).await?;
    orders
        .until("Hibernated", |status| {
            ensure!(status.phase == Some(Phase::Hibernated) && status.replicas == 0, "{:?}", status.phase);
            Ok(())
        })
        .await?;
    orders.patch(&json!({"hibernated": false})).await?;
    let after = (ids(&orders.ready().await?), everything(orders).await?);
    ensure!(after == before, "{after:?} and not {before:?}");
    ensure!(quorum_events().await? == events_before, "hibernation was reported as a lost quorum");
    seen("3 → 0 → 3 by spec.hibernated: the same members, with everything");
    Ok(())
}

async fn no_room(kubectl: &Kubectl, orders: &Subject) -> Result<()> {
    kubectl.run(&["scale", "raftcluster/scaled", "--replicas=5"]).await?;
    orders
        .until("a pod without a node, named", |status| {
            let text = format!("{status:?}");
            ensure!(text.contains("unschedulable"), "{text}");
            Ok(())
        })
        .await?;
    kubectl.run(&["scale", "raftcluster/scaled", "--replicas=3"]).await?;
    let status = orders.ready().await?;
    ensure!(status.voters == 3, "{status:?}");
    Ok(())
}

fn operates(status: &RaftClusterStatus, kind: OperationType) -> Result<()> {
    let found = status.operation.as_ref().map(|operation| operation.kind);
    ensure!(found == Some(kind), "it does {found:?}");
    Ok(())
}

pub(crate) async fn nodes(kubectl: &Kubectl) -> Result<Vec<String>> {
    let out = kubectl.run(&["get", "nodes", "-o", "jsonpath={.items[*].metadata.name}"]).await?;
    Ok(out.split_whitespace().map(str::to_owned).collect())
}
