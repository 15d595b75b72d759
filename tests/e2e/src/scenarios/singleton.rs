//! BusyBox's httpd runs in one pod at a time, while everything around it fails or is updated.

pub(super) mod runs;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::json;

use self::runs::{PROGRAM, Run, Runs};
use super::in_place::OTHER_IMAGE;
use super::lost_node::link;
use super::stale_status::without_operator;
use crate::containers::Containers;
use crate::kubectl::Kubectl;
use crate::pod_process::PodProcess;
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, World, seen};

/// What happens to the pod that runs the program.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    DeletePod,
    CrashProgram,
    CutNode,
    /// The liveness probe must notice.
    FreezeProgram,
    FreezeSidecar,
    KillWrapper,
}

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    world.audit_log()?;
    let runs = Runs::start();
    let web = create(kubectl).await?;
    let first = serves(&web, &runs).await?;
    let before = Containers::selected(kubectl, "outrigger.dev/cluster=web,!outrigger.dev/arbiter-of").await?;
    web.patch(&json!({"sidecar": {"image": OTHER_IMAGE}})).await?;
    ensure!(serves(&web, &runs).await?.number == first.number, "a sidecar update stopped the program");
    Containers::of(kubectl, "web").await?.ensure_updated_in_place(&before, OTHER_IMAGE)?;
    seen("standbys pass their probes, and the program outlasts an update of all sidecars");

    web.patch(&json!({"template": {"metadata": {"annotations": {"version": "2"}}}})).await?;
    ensure!(
        serves(&web, &runs).await?.number == first.number + 1,
        "a rolling update needs exactly one handover"
    );
    seen("a rolling update moves the program once");

    without_operator(world, &web, async { fail_over(kubectl, &runs, Fault::DeletePod).await.map(drop) })
        .await?;
    for fault in
        [Fault::CrashProgram, Fault::FreezeProgram, Fault::FreezeSidecar, Fault::KillWrapper, Fault::CutNode]
    {
        serves(&web, &runs).await?;
        let gap = fail_over(kubectl, &runs, fault).await?;
        seen(&format!("{fault:?}: the next run began after {gap:.1?}"));
    }
    serves(&web, &runs).await?;
    Ok(Outcome::default())
}

/// Applies the example, with the test cluster's image.
pub(super) async fn create(kubectl: &Kubectl) -> Result<Subject> {
    let restricted = "pod-security.kubernetes.io/enforce=restricted";
    kubectl.run(&["label", "--overwrite", "namespace", kubectl.namespace(), restricted]).await?;
    let example = tokio::fs::read_to_string("examples/singleton.yaml").await?;
    kubectl
        .apply(
            &example
                .replace("busybox:1.37", "localhost/outrigger-test/httpd:1")
                .replace("/bin/busybox", "/busybox"),
        )
        .await?;
    Ok(Subject { kubectl: kubectl.clone(), name: "web".to_owned() })
}

/// Waits until all pods are up to date and ready, and the leader Service reaches the program.
pub(super) async fn serves(web: &Subject, runs: &Runs) -> Result<Run> {
    web.ready().await?;
    runs.at_least(0).await?;
    wait::until_ok("the Service to reach the program", CHANGE, async || {
        web.kubectl.run(&["wait", "pods", "--all", "--for=condition=Ready", "--timeout=5s"]).await?;
        let run = runs.at_least(0).await?;
        let standby = if run.pod == "web-0" { "web-1" } else { "web-0" };
        let get = [
            "exec",
            standby,
            "--",
            "/busybox",
            "timeout",
            "3",
            "/busybox",
            "wget",
            "-qO-",
            "http://web-leader:8080/hostname",
        ];
        let served = web.kubectl.run(&get).await?;
        ensure!(served.trim() == run.pod, "{served} responds instead of {}", run.pod);
        Ok(run)
    })
    .await
}

/// Returns the time without a program. One on a cut node counts as gone from the cut on.
pub(super) async fn fail_over(kubectl: &Kubectl, runs: &Runs, fault: Fault) -> Result<Duration> {
    let Run { pod, number, .. } = runs.at_least(0).await?;
    let process =
        async |command| PodProcess::find(kubectl, &pod, command).await?.context("the process is gone");
    match fault {
        Fault::DeletePod => drop(kubectl.run(&["delete", "pod", &pod]).await?),
        Fault::CrashProgram => process(PROGRAM).await?.signal("KILL").await?,
        Fault::FreezeProgram => process(PROGRAM).await?.signal("STOP").await?,
        Fault::KillWrapper => process("/outrigger-elect/outrigger\0elect\0").await?.signal("KILL").await?,
        Fault::FreezeSidecar => {
            let sidecar = process("/outrigger\0run\0").await?;
            sidecar.signal("STOP").await?;
            let next = runs.at_least(number + 1).await;
            sidecar.signal("CONT").await.and(next)?;
        }
        Fault::CutNode => {
            let node = kubectl.run(&["get", "pod", &pod, "-o", "jsonpath={.spec.nodeName}"]).await?;
            link("cut", &node).await?;
            let (cut, next) = (Instant::now(), runs.at_least(number + 1).await);
            return Ok(link("heal", &node).await.and(next)?.first_seen - cut);
        }
    }
    Ok(runs.at_least(number + 1).await?.gap)
}
