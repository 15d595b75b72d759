//! A running cluster moves to two pods and an arbiter, goes through each operation, and moves back.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use outrigger_resources::crd::Phase;
use serde_json::json;

use super::recover::{contents, lose_volume};
use crate::containers::Containers;
use crate::kubectl::Kubectl;
use crate::subject::{Subject, ids, leader};
use crate::writer::Writer;
use crate::{Outcome, World, seen};

const ARBITER: &str = "pair-arbiter-0";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let pair =
        Subject::create(kubectl, "pair", &json!({"leaderService": {}, "deletionPolicy": "Delete"})).await?;
    let writer = Writer::start(pair.service().await?)?;
    replaces_a_pod(&pair).await?;
    counts_for_evictions(&pair).await?;
    let proof = writer.finish().await?;
    leads_only_if_it_must(&pair).await?;
    hibernates(&pair).await?;
    recovers(world, &pair).await?;

    let before = Containers::selected(kubectl, &pair.status().await?.selector.unwrap_or_default()).await?;
    kubectl.run(&["scale", "raftcluster/pair", "--replicas=3"]).await?;
    spread(&pair, ["pair-0", "pair-1", "pair-2"]).await?.ensure_same_apps(&before)?;
    kubectl
        .run(&[
            "wait",
            "--for=delete",
            "statefulset/pair-arbiter",
            "pvc/outrigger-data-pair-arbiter-0",
            "--timeout=60s",
        ])
        .await?;
    seen("kubectl scale brings the third pod back on the arbiter's node, and removes the arbiter's objects");
    Ok(Outcome::of(proof))
}

/// Waits until exactly these pods vote, and checks that each has its own node.
async fn spread(pair: &Subject, voters: [&str; 3]) -> Result<Containers> {
    pair.ready().await?;
    pair.until("three voters", |status| {
        ensure!(
            status.members.iter().map(|member| &member.name).eq(voters) && status.fault_tolerance == 1,
            "{status:?}"
        );
        ensure!(leader(status)? != ARBITER, "the arbiter leads");
        Ok(())
    })
    .await?;
    let pods = Containers::of(&pair.kubectl, "pair").await?;
    ensure!(BTreeSet::from_iter(pods.0.values().map(|pod| &pod.node)).len() == 3, "{pods:?}");
    Ok(pods)
}

async fn replaces_a_pod(pair: &Subject) -> Result<()> {
    let kubectl = &pair.kubectl;
    let mut before = Containers::of(kubectl, "pair").await?;
    let refused = kubectl.try_run(&["scale", "raftcluster/pair", "--replicas=2"], None).await?;
    ensure!(!refused.ok && refused.err.contains("arbiter: {}"), "{}", refused.err);
    pair.patch(
        &json!({"replicas": 2, "arbiter": {"template": {"spec": {"nodeSelector": {"no": "such-node"}}}}}),
    )
    .await?;
    let status = pair
        .until("the scheduler's message", |status| {
            let message = status.members.last().and_then(|member| member.message.as_ref());
            ensure!(message.is_some_and(|text| text.contains("selector")), "{status:?}");
            Ok(())
        })
        .await?;
    ensure!((status.voters, status.fault_tolerance) == (3, 1), "{status:?}");
    seen("the third pod keeps voting while the arbiter cannot be scheduled");

    pair.patch(&json!({"arbiter": {"template": null}})).await?;
    before.0.remove("pair-2");
    spread(pair, ["pair-0", "pair-1", ARBITER]).await?.ensure_same_apps(&before)?;
    ensure!(pair.status().await?.replicas == 2, "status.replicas counts the arbiter");
    seen("with a corrected template it replaces that pod on its node, and no application restarts");
    Ok(())
}

async fn counts_for_evictions(pair: &Subject) -> Result<()> {
    let kubectl = &pair.kubectl;
    let evict = async |pod: &str| {
        let path = format!("/api/v1/namespaces/{}/pods/{pod}/eviction", kubectl.namespace());
        let body = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
        kubectl.try_run(&["create", "--raw", &path, "-f", "-"], Some(&body.to_string())).await
    };
    kubectl.run(&["wait", "pdb/pair-voters", "--for=jsonpath={.status.disruptionsAllowed}=1"]).await?;
    let old = ids(&pair.status().await?);
    kubectl.run(&["delete", "pvc/outrigger-data-pair-arbiter-0", "--wait=false"]).await?;
    let (first, second) = (evict(ARBITER).await?, evict("pair-0").await?);
    ensure!(first.ok && second.err.contains("disruption budget"), "{}; {}", first.err, second.err);
    pair.until("a new arbiter", |status| {
        ensure!(ids(status).get(ARBITER) != old.get(ARBITER) && status.ready_replicas == 3, "{status:?}");
        Ok(())
    })
    .await?;
    seen("the budget refuses a second eviction, and the arbiter rejoins with an empty volume");
    Ok(())
}

async fn leads_only_if_it_must(pair: &Subject) -> Result<()> {
    let routes_to = async |leading: &str, pod: Option<&str>| {
        pair.until("the leader", |status| {
            let selected = status.leader_service.as_ref().and_then(|service| service.pod.as_deref());
            ensure!(leader(status)? == leading && selected == pod, "{status:?}");
            Ok(())
        })
        .await
    };
    for pod in ["pair-0", "pair-1"] {
        pair.outrigger(pod, &["drain"]).await?;
    }
    routes_to(ARBITER, None).await?;
    pair.kubectl.run(&["delete", "pod", "pair-1"]).await?;
    routes_to("pair-1", Some("pair-1")).await?;
    seen("the arbiter leads while both others are drained, outside the leader Service, and hands back");
    Ok(())
}

async fn hibernates(pair: &Subject) -> Result<()> {
    let before = ids(&pair.ready().await?);
    pair.patch(&json!({"hibernated": true})).await?;
    pair.until("no pods", |status| {
        ensure!(status.phase == Some(Phase::Hibernated) && status.members.is_empty(), "{status:?}");
        Ok(())
    })
    .await?;
    pair.patch(&json!({"hibernated": false})).await?;
    ensure!(ids(&pair.ready().await?) == before, "other members came back");
    seen("all three hibernate and come back");
    Ok(())
}

async fn recovers(world: &World, pair: &Subject) -> Result<()> {
    let kubectl = &pair.kubectl;
    let before = contents(kubectl, "pair-0", &[]).await?;
    for pod in ["pair-0", "pair-1"] {
        lose_volume(kubectl, pod).await?;
    }
    pair.until("two empty members", |status| {
        ensure!(status.phase == Some(Phase::QuorumLost) && ids(status).len() == 3, "{status:?}");
        Ok(())
    })
    .await?;
    let said = world.plugin(kubectl, &["recover", "pair", "--keep-all-keys", "--yes"]).await?;
    ensure!(said.contains("the data of pair-arbiter-0"), "{said}");
    spread(pair, ["pair-0", "pair-1", ARBITER]).await?;
    ensure!(contents(kubectl, "pair-1", &[]).await?.keys == before.keys, "the keys differ");
    seen("a recovery from the arbiter's volume alone keeps every key");
    Ok(())
}
