//! Runs the commands of the guide that moves a StatefulSet into a RaftCluster.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::claims::{ensure_names, field, mounting, until_all, write_names};
use crate::kubectl::{Kubectl, tell};
use crate::scenarios::learners::kill_operators;
use crate::subject::Subject;
use crate::{Outcome, World, seen};

const GUIDE: &str = "docs/guides/statefulset.md";
const PODS: [&str; 3] = ["db-0", "db-1", "db-2"];

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": "db"},
        "spec": {"clusterIP": "None", "publishNotReadyAddresses": true, "selector": {"app": "db"}},
    });
    kubectl.apply(&service.to_string()).await?;
    start_stateful_set(kubectl).await?;
    write_names(kubectl, &PODS).await?;
    until_all(kubectl, "data-", 3, "/metadata/ownerReferences/0/kind", "StatefulSet").await?;
    let before = field(kubectl, "data-", "/metadata/uid").await?;

    let guide = tokio::fs::read_to_string(GUIDE).await.context(GUIDE)?;
    let script = commands(&guide)?.replace("-n shop", &format!("-n {}", kubectl.namespace()));
    let script = format!("folder=$(mktemp -d); trap 'rm -r \"$folder\"' EXIT; cd \"$folder\"\n{script}");
    let arguments = ["-euo", "pipefail", "-c", &script];
    let kill = async {
        until_all(kubectl, "outrigger-data-", 3, "/metadata/labels/outrigger.dev~1cluster", "db").await?;
        kill_operators().await
    };
    let follow = async {
        let said = tell("bash", &arguments, None).await?;
        ensure!(said.ok, "the commands of {GUIDE} failed: {}{}", said.out, said.err);
        anyhow::Ok(())
    };
    tokio::try_join!(follow, kill)?;
    let db = Subject { kubectl: kubectl.clone(), name: "db".to_owned() };
    let status = db.ready().await?;
    ensure!(status.provisioned_claim_bytes.get("data") == Some(&(1 << 30)), "{status:?}");
    until_all(kubectl, "data-", 3, "/metadata/labels/outrigger.dev~1claim-template", "data").await?;
    ensure!(field(kubectl, "data-", "/metadata/uid").await? == before, "a PVC was recreated");
    ensure_names(kubectl, &PODS).await?;
    seen(
        "the guide's commands keep the data of a StatefulSet whose policy is Delete, with the operator killed on the way",
    );

    kubectl.run(&["delete", "raftcluster/db"]).await?;
    kubectl.run(&["wait", "--for=delete", "statefulset/db", "--timeout=150s"]).await?;
    start_stateful_set(kubectl).await?;
    ensure_names(kubectl, &PODS).await?;
    seen("the StatefulSet gets its data back after the RaftCluster is deleted");
    Ok(Outcome::default())
}

/// The shell blocks of the guide's procedure.
fn commands(guide: &str) -> Result<String> {
    let section =
        guide.split("\n## ").find(|section| section.starts_with("Take over")).context("no procedure")?;
    let blocks: Vec<&str> = section.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect();
    ensure!(!blocks.is_empty(), "the procedure has no commands");
    Ok(blocks.concat())
}

async fn start_stateful_set(kubectl: &Kubectl) -> Result<()> {
    let spec = mounting(&["data"]);
    let containers: Option<&Value> = spec.pointer("/template/spec/containers");
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": {
        "replicas": 3, "serviceName": "db", "podManagementPolicy": "Parallel", "selector": {"matchLabels": {"app": "db"}},
        "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete", "whenScaled": "Delete"},
        "volumeClaimTemplates": spec.get("volumeClaimTemplates"),
        "template": {
            "metadata": {"labels": {"app": "db"}},
            "spec": {"containers": containers, "securityContext": {"fsGroup": 999}, "terminationGracePeriodSeconds": 1},
        },
    }});
    kubectl.apply(&set.to_string()).await?;
    kubectl.run(&["rollout", "status", "statefulset/db", "--timeout=150s"]).await.map(drop)
}
