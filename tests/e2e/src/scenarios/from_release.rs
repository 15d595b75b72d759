//! `helm upgrade` from the chart and images of the previous release, under load.

mod cluster_chart;
mod recovery;
mod users;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use self::cluster_chart::ChartCluster;
use self::recovery::HeldRecovery;
use self::users::SecuredCluster;
use super::end_operators;
use super::upgrade::{helm, rolled_out, upgrade};
use crate::containers::Containers;
use crate::kubectl::{Kubectl, tell};
use crate::subject::{Subject, ensure_same_cluster, ids};
use crate::writer::Writer;
use crate::{Outcome, Released, World, seen};

pub(super) const TAG: &str = concat!(":", env!("CARGO_PKG_VERSION"));

/// `--reuse-values` would keep the release's images.
pub(super) const TO_CURRENT: [&str; 2] = ["--set=image.tag=", "--set=sidecar.image.tag="];

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let mut outcome = None;
    for release in &world.released {
        install_release(release).await?;
        outcome = Some(upgrade_from(release, world, kubectl).await.with_context(|| release.commit.clone())?);
        kubectl.run(&["delete", "raftclusters,raftusers", "--all", "--cascade=foreground"]).await?;
        kubectl.run(&["delete", "pods,persistentvolumeclaims", "--all"]).await?;
    }
    outcome.context("this scenario needs a release: pass --released")
}

async fn upgrade_from(release: &Released, world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    apply_example(release, kubectl, "orders.yaml").await?;
    // Without an affinity of their own, the pods get the release's default spread.
    let shop = Subject::create(kubectl, "shop", &json!({"template": {"spec": {"affinity": null}}})).await?;
    for name in ["orders", "shop"] {
        rolled_out(kubectl, name, &format!(":released-{}", release.commit)).await?;
    }
    seen(&format!(
        "the operator of {} has bootstrapped its example and a cluster with an application",
        release.commit
    ));
    let chart = ChartCluster::start(release, kubectl).await?;
    let secured = SecuredCluster::start(release, kubectl).await?;
    let recovery = HeldRecovery::start(release, kubectl).await?;
    let before = shop.status().await?;
    let containers = Containers::of(kubectl, "shop").await?;
    // An empty store is at revision 1, so these are revisions 2 and 3.
    for value in ["first", "second"] {
        shop.outrigger("shop-0", &["put", "history", value]).await?;
    }
    let writer = Writer::start(shop.service().await?)?;

    upgrade(world, &TO_CURRENT).await?;
    for name in ["orders", "shop"] {
        rolled_out(kubectl, name, TAG).await?;
    }
    let after = shop.ready().await?;
    ensure_same_cluster(&before, &after)?;
    ensure!(ids(&before) == ids(&after), "members were replaced: {:?}, then {:?}", ids(&before), ids(&after));
    for pod in ids(&after).keys() {
        let old = shop.outrigger(pod, &["get", "history", "--rev=2"]).await?;
        ensure!(old.contains("first"), "{pod} has {old:?} at revision 2");
    }
    let image = format!("docker.io/library/outrigger{TAG}");
    Containers::of(kubectl, "shop").await?.ensure_updated_in_place(&containers, &image)?;
    seen("helm upgrade: every member keeps its id and its history, and no application restarts");
    let outcome = Outcome::of(writer.finish().await?);
    secured.check().await?;
    recovery.finish().await?;
    chart.check().await?;
    Ok(outcome)
}

/// Replaces the installed chart and CRDs with those of a release, keeping the values.
pub(super) async fn install_release(release: &Released) -> Result<()> {
    let values = helm(&["get", "values", "outrigger", "-o", "json"]).await?;
    let system = Kubectl::new("outrigger-system");
    end_operators(&system).await?;
    helm(&["uninstall", "outrigger", "--wait", "--timeout=120s"]).await?;
    let chart = release.chart.display().to_string();
    let install = ["install", "outrigger", &chart, "--namespace", system.namespace(), "--values=-", "--wait"];
    let tags = format!("--set=image.tag=released-{0},sidecar.image.tag=released-{0}", release.commit);
    let images = [tags.as_str(), "--timeout=120s"];
    let output = tell("helm", &[&install[..], &images].concat(), Some(&values)).await?;
    ensure!(output.ok, "helm install of the release: {}", output.err.trim());
    Ok(())
}

async fn apply_example(release: &Released, kubectl: &Kubectl, name: &str) -> Result<()> {
    kubectl
        .run(&["apply", "-f", &format!("tests/releases/{}/examples/{name}", release.commit)])
        .await
        .map(drop)
}

/// Where to write the fixture `NAME.json` of the operator's unit tests, if `OUTRIGGER_RECORD` names this release.
fn fixture_to_record(release: &Released, name: &str) -> Option<PathBuf> {
    let commit = std::env::var("OUTRIGGER_RECORD").ok().filter(|commit| *commit == release.commit)?;
    Some(format!("tests/releases/{commit}/objects/{name}.json").into())
}

async fn record(path: PathBuf, objects: &Value) -> Result<()> {
    ensure!(!path.exists(), "{} exists: a release is recorded only once", path.display());
    tokio::fs::create_dir_all(path.with_file_name("")).await?;
    Ok(tokio::fs::write(path, format!("{objects:#}\n")).await?)
}
