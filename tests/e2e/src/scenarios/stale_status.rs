//! The status stays true, or says that it may not be, while the operator is stopped or pods are refused.

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::json;

use super::OPERATOR;
use super::lost_node::link;
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject, condition};
use crate::{Outcome, World, seen};

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let cluster = Subject::create(kubectl, "db", &json!({"replicas": 3})).await?;
    cluster.outrigger("db-0", &["put", "key", "kept"]).await?;
    shows(world, &cluster, &["Healthy\n", "1 more voter"]).await?;
    let follower = if cluster.leader().await? == "db-1" { "db-2" } else { "db-1" };
    let node = kubectl.run(&["get", "pod", follower, "-o", "jsonpath={.spec.nodeName}"]).await?;
    without_operator(world, &cluster, async {
        link("cut", &node).await?;
        let shown =
            shows(world, &cluster, &["Degraded", "2 in sync", "the next loss stops writes", "Silent"]).await;
        link("heal", &node).await.and(shown)
    })
    .await?;
    seen("without an operator, the status says so and counts a silent member");

    kubectl.run(&["delete", "raftcluster/db", "--cascade=foreground"]).await?;
    kubectl.run(&["create", "quota", "pods", "--hard=pods=1"]).await?;
    kubectl.apply(&crate::subject::manifest("db", &json!({"replicas": 3})).to_string()).await?;
    names_the_quota(&cluster).await?;
    kubectl.run(&["wait", "pod/db-0", "--for=jsonpath={.status.phase}=Running", "--timeout=120s"]).await?;
    let recover = wait::until_ok("a recovery", CHANGE, async || {
        let result = world.plugin(kubectl, &["recover", "db", "--lost=db-1,db-2", "--yes"]).await;
        // It is refused until db-0 responds. Once it has started, it must not give up.
        if cluster.status().await?.recovery.is_some() { Ok(result) } else { result.map(Ok) }
    });
    let restart = async {
        cluster
            .until("the recovery to start", |status| {
                status.recovery.as_ref().map(drop).context("there is none")
            })
            .await?;
        without_operator(world, &cluster, async { Ok(()) }).await
    };
    let (output, restarted) = tokio::join!(recover, restart);
    let output = restarted.and(output)??;
    ensure!(output.contains("exceeded quota") && !output.contains("catching up"), "{output}");
    names_the_quota(&cluster).await?;
    ensure!(cluster.outrigger("db-0", &["get", "key"]).await?.contains("kept"));
    seen("a recovery outlasts a stopped operator, and names the quota that refuses its other pods");
    Ok(Outcome::default())
}

/// Stops the operator, checks that the plugin says so, runs `meanwhile`, and starts the operator again.
pub(super) async fn without_operator(
    world: &World,
    cluster: &Subject,
    meanwhile: impl Future<Output = Result<()>>,
) -> Result<()> {
    let system = Kubectl::new("outrigger-system");
    let replicas = system.run(&["get", OPERATOR, "-o", "jsonpath={.spec.replicas}"]).await?;
    system.run(&["scale", OPERATOR, "--replicas=0"]).await?;
    let result = async {
        shows(world, cluster, &["Stale", "no operator "]).await?;
        meanwhile.await
    }
    .await;
    system.run(&["scale", OPERATOR, "--replicas", &replicas]).await?;
    system.run(&["rollout", "status", OPERATOR, "--timeout=120s"]).await?;
    result
}

/// Waits until the status blames a ResourceQuota.
pub(super) async fn names_the_quota(cluster: &Subject) -> Result<()> {
    wait::until_ok("the status to name the quota", CHANGE, async || {
        let (holds, message) =
            condition(&cluster.status().await?, "Stalled").context("no condition Stalled")?;
        ensure!(holds && message.contains("exceeded quota"), "{message}");
        Ok(())
    })
    .await
}

async fn shows(world: &World, cluster: &Subject, parts: &[&str]) -> Result<()> {
    wait::until_ok(&format!("{parts:?} in the status"), CHANGE, async || {
        let text = world.plugin(&cluster.kubectl, &["status", &cluster.name]).await?;
        ensure!(parts.iter().all(|part| text.contains(part)), "{text}");
        Ok(())
    })
    .await
}
