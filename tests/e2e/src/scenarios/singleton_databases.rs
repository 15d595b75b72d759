//! Unmodified Gitea and PostgreSQL keep every acknowledged write, under the `restricted` Pod Security Standard.
//!
//! Both go through each fault at the same time. Gitea's clients use the gate; PostgreSQL's connect directly after the rolling update.

mod gitea;
mod postgres;
mod repositories;
pub(super) mod writers;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::try_join;

use self::gitea::Gitea;
use self::postgres::Postgres;
use self::writers::Writers;
use super::lost_node::link;
use super::replace::{lose, renewed};
use super::singleton::active_pod;
use crate::kubectl::Kubectl;
use crate::subject::Subject;
use crate::{Outcome, World, seen};

const IMAGE: &str = "localhost/outrigger-test/databases:1";
/// The time for one request.
const ATTEMPT: Duration = Duration::from_secs(20);

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    // Only the test cluster has an audit log and links that can be cut.
    world.audit_log()?;
    let restricted = "pod-security.kubernetes.io/enforce=restricted";
    kubectl.run(&["label", "--overwrite", "namespace", kubectl.namespace(), restricted]).await?;
    if world.repositories_mib > 0 {
        return repositories::run(kubectl, world.repositories_mib).await;
    }
    let (gitea, postgres) = try_join!(Gitea::start(kubectl), Postgres::start(kubectl))?;
    seen("Gitea and PostgreSQL take writes");
    let check = async |fault: &str| {
        let (issues, rows) =
            try_join!(gitea.check(), postgres.check()).with_context(|| format!("after {fault}"))?;
        let kept = format!("{issues} acknowledged issues and commits and {rows} rows are kept");
        seen(&format!("{kept} through {fault}, and both programs' checks pass"));
        anyhow::Ok(kept)
    };

    try_join!(gitea.roll_to_new_patterns(), postgres.roll_to_local_traffic())?;
    check("a rolling update").await?;

    gitea.fail_after_migration().await?;
    check("a failed migration").await?;

    gitea.write_aside().await?;
    let both = [(&gitea.cluster, &gitea.writers), (&postgres.cluster, &postgres.writers)];
    cut_active_nodes(&both).await?;
    gitea.check_aside().await?;
    check("a cut node").await?;

    try_join!(lose_active_volume(&gitea.cluster), lose_active_volume(&postgres.cluster))?;
    gitea.ensure_commits().await?;
    let note = check("a lost volume").await?;
    kubectl.run(&["delete", "raftclusters", "--all", "--wait=false"]).await?;
    Ok(Outcome { notes: vec![note], ..Outcome::default() })
}

/// Creates a singleton with files at /data and node ports. `container` has the command, the ports and the probes.
///
/// It has room for this many MiB more than the default allows.
async fn create(kubectl: &Kubectl, name: &str, mut container: Value, extra_mib: u64) -> Result<Subject> {
    let security = json!({
        "runAsNonRoot": true,
        "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"},
    });
    let mounts = json!([{"name": "data", "mountPath": "/data"}, {"name": "tmp", "mountPath": "/tmp"}]);
    let common = [
        ("name", json!("app")),
        ("image", json!(IMAGE)),
        ("securityContext", security),
        ("volumeMounts", mounts),
    ];
    container
        .as_object_mut()
        .context("a container")?
        .extend(common.map(|(key, value)| (key.to_owned(), value)));
    let volumes = json!([{"name": "data", "emptyDir": {}}, {"name": "tmp", "emptyDir": {}}]);
    // The sizes that the guide recommends.
    let quota = 512 + extra_mib * 23 / 10;
    let spec = json!({
        "consensus": {"quota": format!("{quota}Mi")},
        "storage": {"size": format!("{}Mi", 2048 + (quota * 5).div_ceil(4))},
        "replicas": 2,
        "arbiter": {},
        "singleton": {"container": "app", "files": {"volume": "data"}},
        "leaderService": {"type": "NodePort"},
        "template": {"spec": {"containers": [container], "volumes": volumes}},
    });
    let manifest = json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": {"name": name}, "spec": spec});
    kubectl.apply(&manifest.to_string()).await?;
    let cluster = Subject { kubectl: kubectl.clone(), name: name.to_owned() };
    active_pod(&cluster).await.map(|_| cluster)
}

/// Cuts off the node of each program, until its standby acknowledges writes. Programs on the same node share one cut.
async fn cut_active_nodes(programs: &[(&Subject, &Writers)]) -> Result<()> {
    let mut remaining = programs.to_vec();
    while !remaining.is_empty() {
        let mut placed = Vec::new();
        for (cluster, writers) in remaining {
            let pod = active_pod(cluster).await?;
            placed.push((pod_field(cluster, &pod, "spec.nodeName").await?, pod, cluster, writers));
        }
        let node = placed.first().map(|(node, _, _, _)| node.clone()).context("no program")?;
        let (cut, others): (Vec<_>, Vec<_>) = placed.into_iter().partition(|(other, _, _, _)| *other == node);
        remaining = others.into_iter().map(|(_, _, cluster, writers)| (cluster, writers)).collect();
        link("cut", &node).await?;
        let moved = async {
            for (_, pod, cluster, writers) in &cut {
                cluster
                    .until("the failover", |status| {
                        let selected =
                            status.leader_service.as_ref().and_then(|service| service.pod.as_ref());
                        ensure!(
                            selected.is_some_and(|other| other != pod),
                            "the Service selects {selected:?}"
                        );
                        Ok(())
                    })
                    .await?;
                writers.after_progress().await?;
            }
            anyhow::Ok(())
        };
        let moved = moved.await;
        link("heal", &node).await.and(moved)?;
        for (cluster, _) in programs {
            active_pod(cluster).await?;
        }
    }
    Ok(())
}

async fn lose_active_volume(cluster: &Subject) -> Result<()> {
    let pod = active_pod(cluster).await?;
    let before = cluster.status().await?;
    lose(&cluster.kubectl, &pod).await?;
    renewed(cluster, &before, &pod).await.map(drop)
}

async fn exec(cluster: &Subject, pod: &str, script: &str) -> Result<String> {
    cluster.kubectl.run(&["exec", pod, "-c", "app", "--", "sh", "-c", script]).await
}

async fn pod_field(cluster: &Subject, pod: &str, field: &str) -> Result<String> {
    cluster.kubectl.run(&["get", "pod", pod, "-o", &format!("jsonpath={{.{field}}}")]).await
}
