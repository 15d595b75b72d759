//! BusyBox's httpd runs in one pod at a time, while everything around it fails or is updated.

pub(super) mod client;
pub(super) mod runs;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use self::client::{Client, LONG_TIMEOUT};
use self::runs::{PROGRAM, Run, Runs};
use super::in_place::OTHER_IMAGE;
use super::lost_node::link;
use super::stale_status::without_operator;
use crate::containers::Containers;
use crate::kubectl::Kubectl;
use crate::pod_process::PodProcess;
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, World, seen};

pub(super) const HTTPD_IMAGE: &str = "localhost/outrigger-test/httpd:1";
const WRAPPER: &str = "/outrigger-elect/outrigger\0elect\0";
const SOCKET: &str = "/outrigger-elect/socket";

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
    let client = Client::start(kubectl, "web-leader/hostname", LONG_TIMEOUT).await?;
    let since = Instant::now();
    web.patch(&json!({"sidecar": {"image": OTHER_IMAGE}})).await?;
    ensure!(serves(&web, &runs).await?.number == first.number, "a sidecar update stopped the program");
    Containers::of(kubectl, "web").await?.ensure_updated_in_place(&before, OTHER_IMAGE)?;
    let outage = client.recovered(since).await?;
    ensure!(outage.is_zero(), "the sidecar update interrupted the Service for {outage:?}");
    drop(client);
    seen("standbys pass their probes, and clients do not notice an update of all sidecars");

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
    begin_sidecar_update(&web, &serves(&web, &runs).await?.pod).await?;
    let gap = fail_over(kubectl, &runs, Fault::CutNode).await?;
    seen(&format!("CutNode during a sidecar update: the next run began after {gap:.1?}"));

    serves(&web, &runs).await?;
    let message = web.told("Degraded").await?;
    ensure!(message.contains("handed over"), "the status does not report the handovers: {message}");
    Ok(Outcome::default())
}

/// Does what the operator and the sidecar's preStop hook do before an update.
///
/// The wrapper then takes a lease of 10 s. It would take one of 120 s if the NetworkPolicy kept it from the other members.
async fn begin_sidecar_update(web: &Subject, pod: &str) -> Result<()> {
    let wrapper = PodProcess::find(&web.kubectl, pod, WRAPPER).await?.context("the wrapper is gone")?;
    let mut socket = UnixStream::connect(wrapper.path(SOCKET)).await?;
    socket.write_all(br#""ExpectRestart""#).await?;
    socket.shutdown().await?;
    socket.read_to_end(&mut Vec::new()).await?;
    web.outrigger(pod, &["elect-hook", "ask", SOCKET, "hold"]).await?;
    let mut leases = String::new();
    for id in web.outrigger(pod, &["lease", "list"]).await?.lines() {
        // The previous lease may just have ended.
        leases += &web.outrigger(pod, &["lease", "timetolive", id]).await.unwrap_or_default();
    }
    ensure!(leases.contains("of 10 seconds"), "the wrapper has not taken the short lease: {leases}");
    Ok(())
}

/// Applies the example, with the test cluster's image.
pub(super) async fn create(kubectl: &Kubectl) -> Result<Subject> {
    let restricted = "pod-security.kubernetes.io/enforce=restricted";
    kubectl.run(&["label", "--overwrite", "namespace", kubectl.namespace(), restricted]).await?;
    let example = tokio::fs::read_to_string("examples/singleton.yaml").await?;
    kubectl.apply(&example.replace("busybox:1.37", HTTPD_IMAGE).replace("/bin/busybox", "/busybox")).await?;
    Ok(Subject { kubectl: kubectl.clone(), name: "web".to_owned() })
}

/// Two pods and an arbiter, as in the README.
pub(super) async fn with_container(
    kubectl: &Kubectl,
    name: &str,
    container: &Value,
    grace_seconds: u32,
) -> Result<Subject> {
    let spec = json!({
        "replicas": 2, "arbiter": {}, "singleton": {"container": "app"}, "access": {"scope": "Pod"},
        "consensus": {"quota": "64Mi"}, "storage": {"size": "1Gi"}, "template": template(container, grace_seconds),
    });
    let cluster = json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": {"name": name}, "spec": spec});
    let baseline = "pod-security.kubernetes.io/enforce=baseline";
    kubectl.run(&["label", "--overwrite", "namespace", kubectl.namespace(), baseline]).await?;
    kubectl.apply(&cluster.to_string()).await?;
    Ok(Subject { kubectl: kubectl.clone(), name: name.to_owned() })
}

/// Gives the container its name, the port 8080 and an empty directory /www.
pub(super) fn template(container: &Value, grace_seconds: u32) -> Value {
    let mut fields = container.as_object().cloned().unwrap_or_default();
    fields.insert("name".to_owned(), json!("app"));
    fields.insert("ports".to_owned(), json!([{"containerPort": 8080}]));
    fields.insert("volumeMounts".to_owned(), json!([{"name": "www", "mountPath": "/www"}]));
    let volumes = json!([{"name": "www", "emptyDir": {}}]);
    json!({"spec": {"containers": [fields], "volumes": volumes, "terminationGracePeriodSeconds": grace_seconds}})
}

/// Waits until the cluster is `Ready` and has a standby. Returns the pod that runs the program.
pub(super) async fn active_pod(cluster: &Subject) -> Result<String> {
    wait::until_ok("a program and a standby", CHANGE, async || {
        cluster.ready().await?;
        // The pods of backup Jobs are never ready.
        let selector = format!("--selector=outrigger.dev/cluster={}", cluster.name);
        cluster.kubectl.run(&["wait", "pods", &selector, "--for=condition=Ready", "--timeout=5s"]).await?;
        cluster
            .ready()
            .await?
            .singleton
            .and_then(|singleton| singleton.pod)
            .context("the status names no pod")
    })
    .await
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
        Fault::KillWrapper => process(WRAPPER).await?.signal("KILL").await?,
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
