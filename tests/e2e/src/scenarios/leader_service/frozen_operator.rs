//! The Lease's holder is frozen across two failovers. The other replica routes at once, and the thawed one moves nothing back.

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;

use super::{LEARNER, Service, put};
use crate::audit::{AuditLog, Request};
use crate::kubectl::Kubectl;
use crate::pod_process::PodProcess;
use crate::subject::{CHANGE, Subject};
use crate::{World, measured, seen};

/// The key names web-0 before, and web-2 after.
pub(super) async fn run(world: &World, web: &Subject) -> Result<Vec<String>> {
    let (system, service) = (Kubectl::new("outrigger-system"), Service::find(web, "primary").await?);
    let [holder, standby] = wait::until_ok("two replicas", CHANGE, async || replicas(&system).await).await?;
    let mut log = AuditLog::new(world.audit_log()?);
    log.read_on().await?;

    let failovers = async {
        let mut notes = Vec::new();
        for pod in ["web-1", LEARNER] {
            put(web, pod).await?;
            notes.push(measured("key, with the Lease's holder frozen", service.reaches(pod).await?));
        }
        ensure!(replicas(&system).await?.first() == Some(&holder), "the Lease moved before the Service");
        Ok(notes)
    };
    let notes = while_frozen(&system, &holder, failovers).await?;
    seen("a replica without the Lease moves the Service");

    // Once the thawed replica has routed a newer response, it has read both old ones.
    let last = async {
        put(web, "web-2").await?;
        service.reaches("web-2").await
    };
    while_frozen(&system, &standby, last).await?;
    let mut labeled = Vec::new();
    wait::until_ok("the last move in the audit log", CHANGE, async || {
        let requests = log.read_on().await?.iter();
        labeled.extend(requests.filter_map(Request::labeled_leader).map(str::to_owned));
        ensure!(labeled.last().is_some_and(|pod| pod == "web-2"), "it has {labeled:?}");
        anyhow::Ok(())
    })
    .await?;
    labeled.dedup();
    ensure!(labeled == ["web-1", LEARNER, "web-2"], "the API server accepted these leaders: {labeled:?}");
    seen("a thawed replica labels no former leader");
    Ok(notes)
}

async fn while_frozen<T>(system: &Kubectl, pod: &str, action: impl Future<Output = Result<T>>) -> Result<T> {
    let found = PodProcess::find(system, pod, "/outrigger-operator\0run").await?;
    let process = found.with_context(|| format!("{pod} does not run on this machine"))?;
    process.signal("STOP").await?;
    let result = action.await;
    process.signal("CONT").await.and(result)
}

/// The operator's two pods, the Lease's holder first.
async fn replicas(system: &Kubectl) -> Result<[String; 2]> {
    let holder = system.run(&["get", "lease/outrigger", "-o", "jsonpath={.spec.holderIdentity}"]).await?;
    let selector = "--selector=app.kubernetes.io/name=outrigger-operator";
    let pods = system.run(&["get", "pods", selector, "-o", "jsonpath={.items[*].metadata.name}"]).await?;
    let mut pods = Vec::from_iter(pods.split_whitespace().map(str::to_owned));
    pods.sort_by_key(|pod| *pod != holder);
    ensure!(pods.first() == Some(&holder), "{holder:?} holds the Lease, and the pods are {pods:?}");
    pods.try_into().ok().context("the operator does not have two pods")
}
