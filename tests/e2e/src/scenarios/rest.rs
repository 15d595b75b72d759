use std::time::Duration;

use anyhow::{Result, ensure};
use outrigger_tests::wait;
use serde_json::json;

use crate::audit::{AuditLog, Request};
use crate::kubectl::Kubectl;
use crate::subject::Subject;
use crate::{Outcome, World, seen};

/// How long the operator is watched at rest: several of its passes.
const WATCHED: Duration = Duration::from_secs(25);
/// How long the operator must write nothing to count as at rest: longer than the 5 s between two passes.
const CALM: Duration = Duration::from_secs(8);

/// How long the namespaces of other scenarios may take to be deleted.
const GONE: Duration = Duration::from_secs(180);
/// How long the operator may take to come to rest.
const PATIENCE: Duration = Duration::from_secs(90);

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let log = world.audit_log()?;
    wait::until_ok("the namespaces of other scenarios are gone", GONE, async || {
        let left = kubectl.run(&["get", "namespaces", "-o", "name"]).await?;
        let others =
            left.lines().filter(|name| name.contains("/e2e-") && !name.ends_with(kubectl.namespace()));
        let others: Vec<&str> = others.collect();
        ensure!(others.is_empty(), "{others:?}");
        anyhow::Ok(())
    })
    .await?;
    Subject::create(kubectl, "idle", &json!({})).await?;
    let mut log = AuditLog::new(log);
    // The last changes of the pods may come after Ready.
    log.at_rest(CALM, PATIENCE).await?;
    // A sleep, because there is no condition to wait for: nothing must happen.
    tokio::time::sleep(WATCHED).await;
    let requests = log.read_on().await?;
    let writes: Vec<&Request> = requests.iter().filter(|request| request.is_write()).collect();
    ensure!(writes.is_empty(), "it wrote while nothing changed: {writes:?}");
    seen(&format!("{} requests in {} s at rest, and none of them writes", requests.len(), WATCHED.as_secs()));
    ensure!(log.requests().iter().any(Request::is_write), "the audit log has no write by the operator");
    forgotten(kubectl).await?;
    Ok(Outcome::default())
}

/// Checks that a deleted cluster leaves the metrics, because an alert on it would never end.
async fn forgotten(kubectl: &Kubectl) -> Result<()> {
    let told = async || {
        let pods = ["get", "pods", "-l", "app.kubernetes.io/instance=outrigger", "-o", "name"];
        let mut all = String::new();
        let operators = Kubectl::new("outrigger-system");
        for pod in operators.run(&pods).await?.lines().filter_map(|pod| pod.strip_prefix("pod/")) {
            let path = format!("/api/v1/namespaces/outrigger-system/pods/{pod}:8080/proxy/metrics");
            all += &operators.run(&["get", "--raw", &path]).await?;
        }
        anyhow::Ok(all)
    };
    let named = r#"name="idle",condition="Available"} 1"#;
    wait::until_ok("the metrics of a cluster", GONE, async || {
        ensure!(told().await?.contains(named), "nobody tells of it");
        anyhow::Ok(())
    })
    .await?;
    kubectl.run(&["delete", "raftcluster/idle"]).await?;
    wait::until_ok("the end of the metrics of a cluster that is gone", GONE, async || {
        ensure!(!told().await?.contains(r#"name="idle""#), "they are still there");
        anyhow::Ok(())
    })
    .await?;
    seen("a cluster that is deleted is in no metric any more");
    Ok(())
}
