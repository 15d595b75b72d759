//! `helm upgrade` from the chart and images of the last release, under load.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::end_operators;
use super::upgrade::{helm, rolled_out, upgrade};
use crate::containers::Containers;
use crate::kubectl::{Kubectl, tell};
use crate::subject::{Subject, ensure_same_cluster, ids};
use crate::writer::Writer;
use crate::{Outcome, Released, World, seen};

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let release = world.released.last().context("this scenario needs a release: pass --released")?;
    install_release(release).await?;
    // Without an affinity of their own, the pods get the release's default spread.
    let orders =
        Subject::create(kubectl, "orders", &json!({"template": {"spec": {"affinity": null}}})).await?;
    rolled_out(kubectl, "orders", &format!(":released-{}", release.commit)).await?;
    let before = orders.status().await?;
    let containers = Containers::of(kubectl, "orders").await?;
    // An empty store is at revision 1, so these are revisions 2 and 3.
    for value in ["first", "second"] {
        orders.outrigger("orders-0", &["put", "history", value]).await?;
    }
    let writer = Writer::start(orders.service().await?)?;
    seen("the released operator has bootstrapped a cluster of released sidecars");

    upgrade(world, &["--set=image.tag=", "--set=sidecar.image.tag="]).await?;
    rolled_out(kubectl, "orders", concat!(":", env!("CARGO_PKG_VERSION"))).await?;
    let after = orders.ready().await?;
    ensure_same_cluster(&before, &after)?;
    ensure!(ids(&before) == ids(&after), "members were replaced: {:?}, then {:?}", ids(&before), ids(&after));
    for pod in ids(&after).keys() {
        let old = orders.outrigger(pod, &["get", "history", "--rev=2"]).await?;
        ensure!(old.contains("first"), "{pod} has {old:?} at revision 2");
    }
    let image = concat!("docker.io/library/outrigger:", env!("CARGO_PKG_VERSION"));
    Containers::of(kubectl, "orders").await?.ensure_updated_in_place(&containers, image)?;
    seen("helm upgrade: every member keeps its id and its history, and no application restarts");
    Outcome::of(writer.finish().await?).within(Duration::from_secs(5))
}

/// Replaces the installed chart and CRDs with those of the last release, keeping the values.
async fn install_release(release: &Released) -> Result<()> {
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
