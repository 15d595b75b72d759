//! The steps from any stage of an adoption back to the workload.
//!
//! The old program starts only after the new one can no longer acknowledge a write, and the old volume has all that it did acknowledge.

use outrigger_resources::cluster::build::CLUSTER_LABEL;
use outrigger_settings::files::Pass;
use serde_json::Value;

use super::namespace::{CLAIM, CLUSTER, CONFIG_MAP, POD, Poll, REPLICA_SET, REVISION, SERVICE};
use super::record::{Record, Stage, Switch};
use super::{Run, changes, helper, plan, transfer};
use crate::convert::{mounts, text};
use crate::errors::PluginError;
use crate::rollout::say;

pub(super) async fn go(run: &Run<'_>, mut record: Record) -> Result<(), PluginError> {
    let Run { namespace, workload } = run;
    let is_unused = match record.stage {
        Stage::Preparing => true,
        Stage::Stopping | Stage::Adopted => {
            say(&format!("Bringing the PVC {} up to date", record.claim));
            let Pass { revision, .. } = transfer::run(run, &record, &["give-back"]).await?;
            revision == 0
        }
        Stage::Leaving { is_unused } => is_unused,
    };
    let was_switched = record.cluster_uid.is_some();
    record.advance(run, Stage::Leaving { is_unused }).await?;
    // It may keep the volume on another node than the program's.
    helper::remove(run).await?;
    namespace.edit(workload.kind, &workload.name, changes::start).await?;
    for service in record.services.iter().filter(|service| service.is_main && was_switched) {
        namespace.edit(SERVICE, service.name(), |it| changes::disown(it, service)).await?;
    }
    if let Some(cluster) = record.live_cluster(run).await? {
        namespace.remove(CLUSTER, &cluster).await?;
    }
    let members = format!("{CLUSTER_LABEL}={}", record.cluster);
    let is_name_free = namespace.get(CLUSTER, &record.cluster).await?.is_none();
    // The Services' own selectors match the cluster's pods too.
    namespace
        .until(async || {
            let pods = namespace.list(POD, &members).await?;
            let left =
                pods.iter().find(|pod| is_name_free && pod.pointer("/metadata/deletionTimestamp").is_none());
            Ok(left.map_or(Poll::Done(()), |pod| {
                Poll::Waiting(format!("the pod {} is not being deleted", text(pod, "/metadata/name")))
            }))
        })
        .await?;
    for service in &record.services {
        restore(run, service).await?;
    }
    remove_gated(run).await?;
    for claim in namespace.list(CLAIM, &members).await?.iter().filter(|_| is_unused && is_name_free) {
        namespace.remove(CLAIM, claim).await?;
    }
    if let Some(map) = namespace.get(CONFIG_MAP, &workload.own_name()).await? {
        namespace.delete(CONFIG_MAP, &map).await?;
    }
    namespace.until(async || serves(run, &record).await).await?;
    say(&format!("{workload} runs the program"));
    if !is_unused {
        say(&format!(
            "The members' volumes are kept. Delete them with `kubectl delete pvc -n {} -l {members}`.",
            namespace.name
        ));
    }
    Ok(())
}

async fn restore(run: &Run<'_>, service: &Switch) -> Result<(), PluginError> {
    let namespace = &run.namespace;
    // A Service cannot become headless again.
    let has_other_ip = |live: &Value| text(live, "/spec/clusterIP") != text(&service.old, "/spec/clusterIP");
    if let Some(live) = namespace
        .get(SERVICE, service.name())
        .await?
        .filter(|live| service.is_recreated() && has_other_ip(live))
    {
        namespace.remove(SERVICE, &live).await?;
    }
    let restored = namespace.edit(SERVICE, service.name(), |it| changes::restore(it, service)).await?;
    if restored.is_none() && (service.is_main || service.is_recreated()) {
        namespace.create(SERVICE, &changes::manifest(&service.old)).await?;
    }
    Ok(())
}

/// Removes the revision with the gate, so that `kubectl rollout undo` cannot return to it, and a StatefulSet's pod that waits at it.
async fn remove_gated(run: &Run<'_>) -> Result<(), PluginError> {
    let selector = changes::selector(&run.live_workload().await?);
    for kind in [REPLICA_SET, REVISION, POD] {
        for object in run.namespace.list(kind, &selector).await? {
            if ["spec", "data"]
                .iter()
                .any(|field| object.get(field).is_some_and(|it| it.to_string().contains(changes::GATE)))
            {
                run.namespace.delete(kind, &object).await?;
            }
        }
    }
    Ok(())
}

async fn serves(run: &Run<'_>, record: &Record) -> Result<Poll<()>, PluginError> {
    let pods = run.namespace.list(POD, &changes::selector(&run.live_workload().await?)).await?;
    let is_ready = pods.iter().any(|pod| plan::is_ready(pod) && mounts(pod, &record.claim));
    Ok(if is_ready {
        Poll::Done(())
    } else {
        Poll::Waiting(format!("{} has its files and its Services again, but no ready pod", run.workload))
    })
}
