//! Which silent pods cannot come back by themselves, because their node, or the only node that has their volume, is lost.
//!
//! A volume counts as bound to a node only by the node's name or a label that names a single machine. A volume that a whole zone, rack or network can reach
//! never counts as lost, even if no node of that zone is left; nor does a volume whose state cannot be read.

use std::collections::BTreeMap;

use futures::future::join_all;
use k8s_openapi::api::core::v1::{
    Node, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume, PersistentVolumeClaim, Pod as KubePod,
};
use kube::api::ListParams;
use kube::{Api, Client};
use outrigger_resources::cluster::facts::{Answer, Pod};
use outrigger_resources::cluster::ids::PodId;
use outrigger_resources::cluster::placement::is_ready;

use super::observe::Observed;
use crate::controller::objects::errors::{Doing as _, PassError};

/// A person sets this taint on a node that is switched off: Kubernetes then deletes its pods and detaches its volumes.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// Labels that name a single machine: Kubernetes' own, which binds local volumes, and those of drivers for node-local disks.
const OF_ONE_NODE: [&str; 5] = [
    "kubernetes.io/hostname",
    "topology.topolvm.io/node",
    "topology.hostpath.csi/node",
    "openebs.io/nodename",
    "openebs.io/nodeid",
];
/// The only field that a node selector can match, and only against one value.
const NAME_FIELD: &str = "metadata.name";

/// Notes which silent pods need a node that is lost.
pub(crate) async fn note_lost(
    client: &Client,
    observed: &Observed,
    pods: &mut BTreeMap<PodId, Pod>,
) -> Result<(), PassError> {
    let silent = pods.iter_mut().filter(|(_, pod)| matches!(pod.answer, Answer::Silent(_)));
    let asked = silent.map(|(ordinal, pod)| async move {
        let Some(live) = observed.pods.get(ordinal) else { return Ok(()) };
        match live.spec.as_ref().and_then(|spec| spec.node_name.as_deref()) {
            Some(node) => note_node(client, node, pod).await,
            None => {
                pod.lost_node = lost_with_its_volume(client, observed, (*ordinal, live)).await;
                Ok(())
            }
        }
    });
    join_all(asked).await.into_iter().collect()
}

/// Notes whether a scheduled pod's node is lost.
async fn note_node(client: &Client, node: &str, pod: &mut Pod) -> Result<(), PassError> {
    let api: Api<Node> = Api::all(client.clone());
    let found = api.get_opt(node).await.doing(|| format!("reading node {node}"))?;
    // The container statuses of a node that is not ready are out of date.
    let is_current = found.as_ref().is_some_and(is_ready);
    pod.serves &= is_current;
    pod.containers_ready &= is_current;
    // If the node is deleted, Kubernetes deletes its pods. Whether a volume is lost with it is checked when the next pod waits for the
    // volume.
    if found.is_some_and(|found| !is_ready(&found) && !is_out_of_service(&found)) {
        pod.lost_node = Some(node.to_owned());
    }
    Ok(())
}

/// The only nodes that can use the volume of an unscheduled pod, if none of them is ready.
async fn lost_with_its_volume(
    client: &Client,
    observed: &Observed,
    (ordinal, pod): (PodId, &KubePod),
) -> Option<String> {
    if pod.metadata.deletion_timestamp.is_some() {
        return None;
    }
    lost_nodes_of(client, observed.claims.get(&ordinal)?).await
}

/// The only nodes that can use a PVC's volume, if none of them is ready.
pub(super) async fn lost_nodes_of(client: &Client, claim: &PersistentVolumeClaim) -> Option<String> {
    let volume = claim.spec.as_ref()?.volume_name.as_deref()?;
    let lost = async {
        let volumes: Api<PersistentVolume> = Api::all(client.clone());
        let Some(found) = volumes.get_opt(volume).await? else { return Ok(None) };
        let Some(places) = places(&found) else { return Ok(None) };
        let nodes: Api<Node> = Api::all(client.clone());
        for place in &places {
            let there = nodes.list(&place.selector()).await?;
            if there.items.iter().any(is_ready) {
                return Ok(None);
            }
        }
        let names: Vec<&str> = places.iter().flat_map(|place| &place.nodes).map(String::as_str).collect();
        Ok::<_, kube::Error>(Some(names.join(", ")))
    };
    match lost.await {
        Ok(lost) => lost,
        Err(error) => {
            tracing::warn!(volume, %error, "cannot check whether the node of this volume still exists: assuming that it does");
            None
        }
    }
}

/// Nodes, by name or by the values of a label that names single machines.
#[derive(Debug, PartialEq, Eq)]
struct Place {
    key: String,
    nodes: Vec<String>,
}

impl Place {
    fn selector(&self) -> ListParams {
        let (key, nodes) = (&self.key, self.nodes.join(","));
        if key == NAME_FIELD {
            ListParams::default().fields(&format!("{key}={nodes}"))
        } else {
            ListParams::default().labels(&format!("{key} in ({nodes})"))
        }
    }
}

/// The nodes that a volume is bound to; `None` if it can be used elsewhere.
fn places(volume: &PersistentVolume) -> Option<Vec<Place>> {
    let affinity = volume.spec.as_ref()?.node_affinity.as_ref()?;
    let terms = &affinity.required.as_ref()?.node_selector_terms;
    // A node has to match only one term, so the volume is bound only if every term names nodes.
    let places: Vec<Place> = terms.iter().map(place).collect::<Option<_>>()?;
    (!places.is_empty()).then_some(places)
}

fn place(term: &NodeSelectorTerm) -> Option<Place> {
    let names_nodes = |asked: &&NodeSelectorRequirement| {
        asked.operator == "In" && asked.values.as_ref().is_some_and(|values| !values.is_empty())
    };
    let labels =
        term.match_expressions.iter().flatten().filter(|asked| OF_ONE_NODE.contains(&asked.key.as_str()));
    let fields = term.match_fields.iter().flatten().filter(|asked| asked.key == NAME_FIELD);
    let asked = labels.chain(fields).find(names_nodes)?;
    Some(Place { key: asked.key.clone(), nodes: asked.values.clone()? })
}

fn is_out_of_service(node: &Node) -> bool {
    let taints = node.spec.as_ref().and_then(|spec| spec.taints.as_deref()).unwrap_or_default();
    taints.iter().any(|taint| taint.key == OUT_OF_SERVICE)
}

#[cfg(test)]
mod tests;
