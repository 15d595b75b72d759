//! The condition `QuorumOnOneNode`. Nodes are listed only while one node or zone runs a majority, and at most once a minute.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, PodSpec};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::cluster::ids::PerPool;
use outrigger_resources::cluster::placement::{Majority, Topology, ZONE_LABEL};
use outrigger_resources::crd::conditions::{Reason, Verdict};
use tokio::time::Instant;

use super::observe::Objects;

const RECHECK_AFTER: Duration = Duration::from_secs(60);
/// Nodes are listed in pages, because all nodes of a large cluster do not fit in the operator's memory.
const NODES_PER_PAGE: u32 = 100;

/// The latest check of a cluster's placement.
#[derive(Debug, Default)]
pub(crate) struct Placement {
    /// The nodes of the voters, the number of voters that are wanted, and the time of the check.
    checked: Option<(Vec<String>, u8, Instant)>,
    /// The zone of each of those nodes. It is read once, because a node does not move.
    zones: BTreeMap<String, Option<String>>,
    /// A majority that could be spread.
    avoidable: Option<Majority>,
}

impl Placement {
    /// Checks the placement again. An error is only logged, because nothing else depends on the result.
    pub(crate) async fn refresh(&mut self, client: &Client, objects: &Objects, sizes: PerPool<u8>) {
        let replicas = sizes.voter_count();
        let voters = objects.voter_pods().filter(|(pod, _)| pod.ordinal < sizes[pod.pool]);
        let specs: Vec<&PodSpec> = voters.filter_map(|(_, pod)| pod.spec.as_ref()).collect();
        let nodes: Vec<String> = specs.iter().filter_map(|spec| spec.node_name.clone()).collect();
        if specs.is_empty() || replicas == 1 {
            *self = Self::default();
            return;
        }
        let is_recent = |at: &Instant| at.elapsed() < RECHECK_AFTER;
        if self
            .checked
            .as_ref()
            .is_some_and(|(known, size, at)| (known, *size) == (&nodes, replicas) && is_recent(at))
        {
            return;
        }
        match self.check(&Api::all(client.clone()), &nodes, replicas, &specs).await {
            Ok(avoidable) => self.avoidable = avoidable,
            Err(error) => tracing::warn!(%error, "cannot read nodes to check the placement of the voters"),
        }
        self.checked = Some((nodes, replicas, Instant::now()));
    }

    async fn check(
        &mut self,
        api: &Api<Node>,
        nodes: &[String],
        replicas: u8,
        pods: &[&PodSpec],
    ) -> Result<Option<Majority>, kube::Error> {
        if let Some(majority) = Majority::of(Topology::Node, nodes.iter().map(String::as_str), replicas)
            && has_other_node(
                api,
                ListParams::default(),
                &majority,
                &running_on(pods, |node| *node == majority.domain),
            )
            .await?
        {
            return Ok(Some(majority));
        }
        self.zones.retain(|node, _| nodes.contains(node));
        for name in nodes {
            if !self.zones.contains_key(name) {
                let node = api.get_metadata_opt(name).await?;
                self.zones.insert(name.clone(), node.and_then(|node| node.labels().get(ZONE_LABEL).cloned()));
            }
        }
        let zones = nodes.iter().filter_map(|node| self.zones.get(node)?.as_deref());
        let Some(majority) = Majority::of(Topology::Zone, zones, replicas) else { return Ok(None) };
        // With one or two zones there is always a majority in one. The selector then makes the list empty.
        let full = Vec::from_iter(majority.full_domains()).join(",");
        let others = ListParams::default().labels(&format!("{ZONE_LABEL},{ZONE_LABEL} notin ({full})"));
        let pods =
            running_on(pods, |node| self.zones.get(node).and_then(Option::as_ref) == Some(&majority.domain));
        Ok(has_other_node(api, others, &majority, &pods).await?.then_some(majority))
    }

    /// The condition, if it is true.
    pub(crate) fn verdict(&self) -> Option<Verdict> {
        let Majority { topology, domain, .. } = self.avoidable.as_ref()?;
        Some(match topology {
            Topology::Node => Verdict::yes(
                Reason::VotersNotSpread,
                format!(
                    "node {domain} runs a majority of the voters, so the quorum is lost with it; other nodes are available: cordon it and \
                     delete one of its pods at a time, and the sidecar's PVC too if that volume is local"
                ),
            ),
            Topology::Zone => Verdict::yes(
                Reason::VotersInOneZone,
                format!(
                    "zone {domain} runs a majority of the voters, so the quorum is lost with it; other zones have nodes: cordon its nodes \
                     and delete one of its pods at a time, and the sidecar's PVC too if that volume is tied to the zone"
                ),
            ),
        })
    }
}

/// The pods on these nodes. The arbiter may be able to move where the others cannot.
fn running_on<'a>(pods: &[&'a PodSpec], nodes: impl Fn(&String) -> bool) -> Vec<&'a PodSpec> {
    pods.iter().copied().filter(|pod| pod.node_name.as_ref().is_some_and(&nodes)).collect()
}

async fn has_other_node(
    api: &Api<Node>,
    params: ListParams,
    majority: &Majority,
    pods: &[&PodSpec],
) -> Result<bool, kube::Error> {
    let mut params = params.limit(NODES_PER_PAGE);
    loop {
        let page = api.list(&params).await?;
        if page.items.iter().any(|node| pods.iter().any(|pod| majority.can_move_to(pod, node))) {
            return Ok(true);
        }
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Ok(false);
        }
    }
}
