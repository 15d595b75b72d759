//! The time without a running program, under `spec.singleton` and under client-go's leader election.

use anyhow::Result;
use serde_json::json;

use super::singleton::runs::{PROGRAM, Runs};
use super::singleton::{Fault, create, fail_over, serves};
use crate::kubectl::Kubectl;
use crate::{Outcome, World};

const ROUNDS: usize = 3;

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    world.audit_log()?;
    let (runs, mut notes) = (Runs::start(), Vec::new());
    let mut measure = async |name: &str, settle: Settle<'_>| {
        for fault in [Fault::CrashProgram, Fault::DeletePod, Fault::CutNode] {
            let mut gaps = Vec::new();
            for _ in 0..ROUNDS {
                match settle {
                    Settle::Cluster(web) => drop(serves(web, &runs).await?),
                    Settle::Deployment => drop(
                        kubectl.run(&["rollout", "status", "deployment/elector", "--timeout=180s"]).await?,
                    ),
                }
                gaps.push(fail_over(kubectl, &runs, fault).await?);
            }
            gaps.sort();
            notes.push(format!("{name}, {fault:?}: {gaps:.2?}"));
        }
        anyhow::Ok(())
    };
    let web = create(kubectl).await?;
    measure("outrigger", Settle::Cluster(&web)).await?;
    kubectl.run(&["delete", "raftcluster/web", "--cascade=foreground"]).await?;
    // A pod can outlast the RaftCluster, and it does not take part in client-go's election.
    kubectl.run(&["delete", "pods", "--all"]).await?;
    deploy_client_go(kubectl).await?;
    measure("client-go", Settle::Deployment).await?;
    Ok(Outcome { notes, ..Outcome::default() })
}

/// What has to be ready before the next fault.
#[derive(Clone, Copy)]
enum Settle<'a> {
    Cluster(&'a crate::subject::Subject),
    Deployment,
}

async fn deploy_client_go(kubectl: &Kubectl) -> Result<()> {
    let namespace = kubectl.namespace();
    kubectl
        .run(&["label", "--overwrite", "namespace", namespace, "pod-security.kubernetes.io/enforce=baseline"])
        .await?;
    kubectl.run(&["create", "role", "elector", "--verb=get,create,update", "--resource=leases"]).await?;
    kubectl
        .run(&[
            "create",
            "rolebinding",
            "elector",
            "--role=elector",
            &format!("--serviceaccount={namespace}:default"),
        ])
        .await?;
    let command = Vec::from_iter(["/elector", namespace].into_iter().chain(PROGRAM.split('\0')));
    let selector = json!({"matchLabels": {"app": "elector"}});
    let pod = json!({
        "containers": [{"name": "app", "image": "localhost/outrigger-test/elector:1", "command": command}],
        "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule", "labelSelector": selector}],
    });
    let spec = json!({"replicas": 3, "selector": selector, "template": {"metadata": {"labels": {"app": "elector"}}, "spec": pod}});
    kubectl.apply(&json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "elector"}, "spec": spec}).to_string()).await
}
