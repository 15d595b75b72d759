use std::time::Instant;

use anyhow::{Result, ensure};
use outrigger_resources::crd::{NEVER_OBSERVED, RaftClusterStatus};
use serde_json::{Value, json};

use crate::containers::Containers;
use crate::kubectl::{Kubectl, tell};
use crate::subject::{CHANGE, Subject, condition, manifest};
use crate::writer::Writer;
use crate::{Outcome, World, seen};

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let orders = Subject::create(kubectl, "steady", &json!({})).await?;
    let writer = Writer::start(orders.service().await?)?;
    let containers = Containers::of(kubectl, "steady").await?;
    let chart = world.chart.display().to_string();
    upgrade(world, &["--set=log.level=debug"]).await?;
    seen("helm upgrade");
    helm(&["rollback", "outrigger", "--wait", "--timeout=120s"]).await?;
    seen("helm rollback");
    one_roll_at_a_time(world, kubectl).await?;
    one_namespace_only(world, kubectl).await?;
    second_release(world, &orders).await?;
    Containers::of(kubectl, "steady").await?.ensure_same_apps(&containers)?;
    seen("none of these upgrades restarted an application");
    let values = helm(&["get", "values", "outrigger", "-o", "json"]).await?;
    let uninstall = ["--namespace=outrigger-system", "uninstall", "outrigger", "--wait", "--timeout=120s"];
    let said = tell("helm", &uninstall, None).await?;
    ensure!(said.ok && said.err.contains("each singleton loses its clients"), "helm uninstall: {}", said.err);
    kubectl.run(&["get", "raftcluster/steady"]).await?;
    let before = writer.acknowledged();
    orders.outrigger("steady-0", &["put", "alone", "yes"]).await?;
    seen("helm uninstall: the definition, the RaftClusters and their members stay, and serve");
    let file = std::env::temp_dir().join(format!("outrigger-e2e-values-{}.json", std::process::id()));
    tokio::fs::write(&file, values).await?;
    helm(&[
        "install",
        "outrigger",
        &chart,
        "--values",
        &file.display().to_string(),
        "--wait",
        "--timeout=120s",
    ])
    .await?;
    tokio::fs::remove_file(&file).await?;
    kubectl.run(&["scale", "raftcluster/steady", "--replicas=1"]).await?;
    let status = orders.ready().await?;
    ensure!(status.voters == 1, "{status:?}");
    ensure!(writer.acknowledged() > before, "nothing was written without an operator");
    seen("installed again: the operator goes on where it was, and scales 3 → 1");
    Ok(Outcome::of(writer.finish().await?))
}

/// With `rollsAtOnce=1`, a new sidecar image is rolled out to one cluster after the other.
async fn one_roll_at_a_time(world: &World, kubectl: &Kubectl) -> Result<()> {
    let one = json!({"replicas": 1});
    let names = ["steady", "second", "third"];
    for name in &names[1..] {
        Subject::create(kubectl, name, &one).await?;
    }
    let mut waited = false;
    let all_rolled = until(async || {
        let mut rolling = Vec::new();
        let mut done = 0;
        for name in names {
            let roll = Roll::of(kubectl, name, ":roll").await?;
            waited |= roll.waits;
            done += usize::from(roll.is_done);
            rolling.extend(roll.is_under_way.then_some(name));
        }
        // The clusters are read one after the other. Two rolls overlap if the first is still under way after the second was seen.
        for name in rolling.iter().rev().skip(1) {
            ensure!(
                !Roll::of(kubectl, name, ":roll").await?.is_under_way,
                "{rolling:?} roll at the same time"
            );
        }
        Ok(done == names.len())
    });
    // The new operator can finish two of the rolls before Helm returns.
    tokio::try_join!(upgrade(world, &["--set=sidecar.image.tag=roll", "--set=rollsAtOnce=1"]), all_rolled)?;
    ensure!(waited, "nobody waited for its turn");
    kubectl.run(&["delete", "raftcluster/second", "raftcluster/third"]).await?;
    seen(
        "helm upgrade with another sidecar and rollsAtOnce=1: one cluster after the other, the others say RollQueued",
    );
    Ok(())
}

/// Waits until the cluster is Ready and every sidecar image ends with `tag`.
pub(super) async fn rolled_out(kubectl: &Kubectl, name: &str, tag: &str) -> Result<()> {
    until(async || Ok(Roll::of(kubectl, name, tag).await?.is_done)).await
}

/// How far a cluster's roll has come.
struct Roll {
    is_under_way: bool,
    is_done: bool,
    waits: bool,
}

impl Roll {
    /// Reads it from the pods' images and the status.
    async fn of(kubectl: &Kubectl, name: &str, tag: &str) -> Result<Self> {
        let pods = kubectl.get(&["pods", "-l", &format!("outrigger.dev/cluster={name}")]).await?;
        let pods = pods.get("items").and_then(Value::as_array).cloned().unwrap_or_default();
        let image = |pod: &Value| {
            // Without an application, the sidecar is a regular container.
            let sidecar = pod.pointer("/spec/initContainers/0").or(pod.pointer("/spec/containers/0"))?;
            sidecar.get("image")?.as_str().map(|image| image.ends_with(tag))
        };
        let new = pods.iter().filter(|pod| image(pod) == Some(true)).count();
        let subject = Subject { kubectl: kubectl.clone(), name: name.to_owned() };
        let status = subject.cluster().await?.status.unwrap_or_default();
        let is_ready = condition(&status, "Ready").is_some_and(|(holds, _)| holds);
        // The operator frees the slot once all members have caught up, which can be before the last pod is ready.
        let only_starts =
            status.conditions.iter().any(|it| it.type_ == "Ready" && it.reason == "PodsStarting");
        Ok(Self {
            is_under_way: new > 0 && !(new == pods.len() && (is_ready || only_starts)),
            is_done: new > 0 && new == pods.len() && is_ready,
            waits: format!("{status:?}").contains("RollQueued"),
        })
    }
}

/// With `watchNamespaces` the operator has permissions in these namespaces only, and they suffice.
async fn one_namespace_only(world: &World, kubectl: &Kubectl) -> Result<()> {
    let here = kubectl.namespace();
    upgrade(world, &[&format!("--set-json=watchNamespaces=[\"{here}\"]")]).await?;
    let elsewhere = kubectl.sibling("elsewhere");
    let cleanup = ["delete", "namespace", elsewhere.namespace(), "--ignore-not-found"];
    kubectl.run(&cleanup).await?;
    kubectl.run(&["create", "namespace", elsewhere.namespace()]).await?;
    elsewhere.apply(&manifest("unwatched", &json!({"replicas": 1})).to_string()).await?;
    let watched = Subject::create(kubectl, "watched", &json!({})).await?;
    kubectl.run(&["scale", "raftcluster/watched", "--replicas=1"]).await?;
    ensure!(watched.ready().await?.voters == 1, "it was not scaled");
    kubectl.run(&["delete", "raftcluster/watched"]).await?;
    let unwatched = Subject { kubectl: elsewhere.clone(), name: "unwatched".to_owned() };
    // Set by default, so that nothing takes the cluster for ready.
    let unseen =
        RaftClusterStatus { observed_generation: Some(NEVER_OBSERVED), ..RaftClusterStatus::default() };
    let status = unwatched.cluster().await?.status;
    ensure!(status.as_ref() == Some(&unseen), "another namespace's was looked after: {status:?}");
    let account = "--as=system:serviceaccount:outrigger-system:outrigger";
    let may = elsewhere.try_run(&["auth", "can-i", "get", "secrets", account], None).await?;
    ensure!(may.out.trim() == "no", "it may read Secrets of {}: {}", elsewhere.namespace(), may.out);
    upgrade(world, &["--set-json=watchNamespaces=[]", "--set=sidecar.image.tag=", "--set=rollsAtOnce=5"])
        .await?;
    rolled_out(kubectl, "steady", concat!(":", env!("CARGO_PKG_VERSION"))).await?;
    unwatched.ready().await?;
    kubectl.run(&[&cleanup[..], &["--wait=false"]].concat()).await?;
    seen(
        "helm upgrade with watchNamespaces: founded and scaled by the rights in one namespace; no other is looked at, until it is again",
    );
    Ok(())
}

/// A second release, with another sidecar image, that watches the same clusters reports the conflict and changes nothing.
async fn second_release(world: &World, orders: &Subject) -> Result<()> {
    let (chart, other) = (world.chart.display().to_string(), Kubectl::new("outrigger-second"));
    let generation = async || {
        let set = orders.kubectl.get(&["statefulset/steady"]).await?;
        anyhow::Ok(set.pointer("/metadata/generation").and_then(Value::as_i64))
    };
    let before = generation().await?;
    ensure!(before.is_some(), "the StatefulSet has no generation");
    let file = std::env::temp_dir().join(format!("outrigger-e2e-second-{}.json", std::process::id()));
    tokio::fs::write(&file, helm(&["get", "values", "outrigger", "-o", "json"]).await?).await?;
    let values = file.display().to_string();
    let install =
        ["install", "second", &chart, "--create-namespace", "--values", &values, "--wait", "--timeout=120s"];
    let differs = ["--set=crds.install=false", "--set=replicas=1", "--set=sidecar.image.tag=roll"];
    let place = ["--namespace", other.namespace()];
    let said = tell("helm", &[&place[..], &install, &differs].concat(), None).await?;
    tokio::fs::remove_file(&file).await?;
    ensure!(said.ok, "helm install second: {}", said.err.trim());
    let told = orders.told("OperatorConflict").await?;
    ensure!(
        told.contains("outrigger-second/second") && told.contains("outrigger-system/outrigger"),
        "{told}"
    );
    ensure!(generation().await? == before, "the StatefulSet was written");
    let said = tell("helm", &[&place[..], &["uninstall", "second", "--wait"]].concat(), None).await?;
    ensure!(said.ok, "helm uninstall second: {}", said.err.trim());
    seen("a second release keeps away from the clusters of the first, and says so");
    Ok(())
}

/// Upgrades the operator's release, keeping the values it has.
pub(super) async fn upgrade(world: &World, more: &[&str]) -> Result<()> {
    let chart = world.chart.display().to_string();
    let fixed = ["upgrade", "outrigger", &chart, "--reuse-values", "--wait", "--timeout=120s"];
    helm(&[&fixed[..], more].concat()).await.map(drop)
}

/// Polls `wanted` until it holds, for at most [`CHANGE`].
async fn until(mut wanted: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + CHANGE;
    while !wanted().await? {
        ensure!(Instant::now() < end, "not within {CHANGE:?}");
    }
    Ok(())
}

/// Runs Helm on the operator's release.
///
/// # Errors
/// It failed; the text carries its standard error.
pub(super) async fn helm(args: &[&str]) -> Result<String> {
    let said = tell("helm", &[&["--namespace", "outrigger-system"], args].concat(), None).await?;
    ensure!(said.ok, "helm {}: {}", args.join(" "), said.err.trim());
    Ok(said.out)
}
