use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::RaftClusterStatus;
use outrigger_tests::wait;
use serde_json::json;

use crate::kubectl::Kubectl;
use crate::pod_process::PodProcess;
use crate::subject::{CHANGE, Subject, condition, ids, manifest};
use crate::writer::Writer;
use crate::{Outcome, World, seen};

pub(super) const LEARNERS: [&str; 2] = ["wide-learners-0", "wide-learners-1"];
const VOTERS: [&str; 3] = ["wide-0", "wide-1", "wide-2"];

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    for count in [-1, 21] {
        let error = kubectl.refused(&manifest("wide", &json!({"learners": count})).to_string()).await?;
        ensure!(error.contains("spec.learners must be 0 to 20"), "{error}");
    }
    let wide = Subject::create(kubectl, "wide", &json!({"access": {"scope": "Peers"}})).await?;
    let voters = pods(kubectl, "cluster", "uid").await?;
    wide.patch(&json!({"learners": 2})).await?;
    wide.was_told("ScaleUpBegun").await?;
    kill_operators().await?;
    let status = wide.ready().await?;
    ensure!((status.voters, status.quorum, status.ready_learners) == (3, 2, Some(2)), "{status:?}");
    serve_on_localhost(kubectl, "first").await?;
    endpoints_are(kubectl, "wide-client", &VOTERS).await?;
    endpoints_are(kubectl, "wide-read", &LEARNERS).await?;
    let shown = world.plugin(kubectl, &["status", "wide"]).await?;
    ensure!(shown.contains("Learners:  2 of 2 in sync") && shown.contains(LEARNERS[1]), "{shown}");
    seen(
        "0 → 2 learners, with the operator killed on the way; they serve on localhost under the scope Peers",
    );

    wide.patch(&json!({"access": {"scope": "Open"}})).await?;
    wide.ready().await?;
    let writer = Writer::start(wide.service().await?)?;
    lose_all(&wide, &writer).await?;
    seen("both learners hang and are killed: writes continue, and the cluster is not degraded");
    lose_volume(&wide).await?;
    seen("a learner whose PVC is deleted rejoins under a new id");
    scale_to_zero_and_back(&wide).await?;
    ensure!(pods(kubectl, "cluster", "uid").await? == voters, "a voter was restarted");
    Ok(Outcome::of(writer.finish().await?))
}

async fn lose_all(wide: &Subject, writer: &Writer) -> Result<()> {
    let mut processes = Vec::new();
    for pod in LEARNERS {
        let process = PodProcess::find(&wide.kubectl, pod, "/outrigger\0run").await?;
        let process = process.context("this scenario needs nodes on this machine")?;
        process.signal("STOP").await?;
        processes.push(process);
    }
    let status = wide
        .until("both learners unhealthy", |status| {
            ensure!(status.ready_learners == Some(0), "{:?} are in sync", status.ready_learners);
            Ok(())
        })
        .await?;
    let holds = |kind| condition(&status, kind).is_some_and(|(holds, _)| holds);
    ensure!(holds("Available") && !holds("Degraded") && status.fault_tolerance == 1, "{status:?}");
    let before = writer.acknowledged();
    wait::until_ok("writes without learners", CHANGE, async || {
        ensure!(writer.acknowledged() >= before + 50, "too few were acknowledged");
        anyhow::Ok(())
    })
    .await?;
    for process in processes {
        process.signal("KILL").await?;
    }
    wide.ready().await.map(drop)
}

async fn lose_volume(wide: &Subject) -> Result<()> {
    let (pod, before) = (LEARNERS[0], wide.status().await?);
    wide.kubectl.run(&["delete", "pvc", &format!("outrigger-data-{pod}"), "--wait=false"]).await?;
    wide.kubectl.run(&["delete", "pod", pod, "--wait=false"]).await?;
    wide.until("a new id", |status| ensure_new_ids(&before, status, &[pod])).await?;
    ensure!(wide.ready().await?.learners == 2, "its old id is still a member");
    serve_on_localhost(&wide.kubectl, "second").await
}

async fn scale_to_zero_and_back(wide: &Subject) -> Result<()> {
    let (kubectl, before) = (&wide.kubectl, wide.status().await?);
    wide.patch(&json!({"learners": 0})).await?;
    let left = [
        "persistentvolumeclaim/outrigger-data-wide-learners-0",
        "persistentvolumeclaim/outrigger-data-wide-learners-1",
    ];
    objects_are(kubectl, &left).await?;
    ensure!(wide.ready().await?.learners == 0, "the learners are still members");

    let foreign = ["create", "service", "clusterip", "wide-read", "--tcp=80"];
    kubectl.run(&foreign).await?;
    wide.patch(&json!({"learners": 2})).await?;
    let conflict = wide.told("NameConflict").await?;
    ensure!(conflict.contains("wide-read"), "{conflict}");
    kubectl.run(&["delete", "service", "wide-read"]).await?;
    ensure_new_ids(&before, &wide.ready().await?, &LEARNERS)?;
    serve_on_localhost(kubectl, "third").await?;
    seen("2 → 0 → 2 with retained PVCs gives new ids; a foreign Service is reported as NameConflict");

    wide.patch(&json!({"learners": 0, "deletionPolicy": "Delete"})).await?;
    objects_are(kubectl, &[]).await?;
    seen("with deletionPolicy Delete, nothing is left of the learners");
    Ok(())
}

pub(super) fn ensure_new_ids(
    before: &RaftClusterStatus,
    now: &RaftClusterStatus,
    pods: &[&str],
) -> Result<()> {
    let (old, new) = (ids(before), ids(now));
    for (pod, id) in &old {
        let found = new.get(pod).with_context(|| format!("{pod} has no id"))?;
        ensure!((found != id) == pods.contains(&pod.as_str()), "{pod} was {id} and is {found}");
    }
    Ok(())
}

/// Writes in one learner's pod, and reads linearizably in the other's.
pub(super) async fn serve_on_localhost(kubectl: &Kubectl, value: &str) -> Result<()> {
    kubectl.run(&["exec", LEARNERS[0], "-c", "app", "--", "/etcdctl", "put", "from-learner", value]).await?;
    let get =
        ["exec", LEARNERS[1], "-c", "app", "--", "/etcdctl", "get", "from-learner", "--print-value-only"];
    let read = kubectl.run(&get).await?;
    ensure!(read.trim() == value, "read {read:?} after writing {value:?}");
    Ok(())
}

pub(super) async fn kill_operators() -> Result<()> {
    let delete = ["delete", "pods", "-l", "app.kubernetes.io/name=outrigger-operator", "--wait=false"];
    Kubectl::new("outrigger-system").run(&delete).await.map(drop)
}

/// A metadata field of each pod with the label `outrigger.dev/LABEL`, by name.
pub(super) async fn pods(kubectl: &Kubectl, label: &str, field: &str) -> Result<BTreeMap<String, String>> {
    let path = format!("jsonpath={{range .items[*]}}{{.metadata.name}}={{.metadata.{field}}} {{end}}");
    let out =
        kubectl.run(&["get", "pods", "-l", &format!("outrigger.dev/{label}=wide"), "-o", &path]).await?;
    let pairs = out.split_whitespace().filter_map(|pair| pair.split_once('='));
    Ok(pairs.map(|(pod, value)| (pod.to_owned(), value.to_owned())).collect())
}

pub(super) async fn endpoints_are(kubectl: &Kubectl, service: &str, expected: &[&str]) -> Result<()> {
    let selector = format!("kubernetes.io/service-name={service}");
    let path = "jsonpath={.items[*].endpoints[*].targetRef.name}";
    wait::until_ok(&format!("the endpoints of {service}"), CHANGE, async || {
        let out = kubectl.run(&["get", "endpointslices", "-l", &selector, "-o", path]).await?;
        let mut found: Vec<&str> = out.split_whitespace().collect();
        found.sort_unstable();
        found.dedup();
        ensure!(found == expected, "they are {found:?}");
        anyhow::Ok(())
    })
    .await
}

/// Waits until these are the learners' only objects.
async fn objects_are(kubectl: &Kubectl, expected: &[&str]) -> Result<()> {
    wait::until_ok("the learners' objects", CHANGE, async || {
        let out =
            kubectl.run(&["get", "pods,pvc,statefulsets,services,pdb,networkpolicies", "-o", "name"]).await?;
        let of_learners = |name: &&str| name.contains("-learners") || name.ends_with("-read");
        let found: Vec<&str> = out.lines().filter(of_learners).collect();
        ensure!(found == expected, "they are {found:?}");
        anyhow::Ok(())
    })
    .await
}
