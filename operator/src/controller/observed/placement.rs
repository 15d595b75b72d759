//! The condition `QuorumOnOneNode`. Nodes are listed only while one of them runs a majority, and at most once a minute.

use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, PodSpec};
use kube::api::ListParams;
use kube::{Api, Client};
use tokio::time::Instant;

use super::observe::Observed;
use crate::cluster::placement::Majority;
use crate::crd::conditions::Verdict;

const RECHECK_AFTER: Duration = Duration::from_secs(60);
/// Nodes are listed in pages, because all nodes of a large cluster do not fit in the operator's memory.
const NODES_PER_PAGE: u32 = 100;

/// The latest check of a cluster's placement.
#[derive(Debug, Default)]
pub(crate) struct Placement {
    checked: Option<(Majority, Instant)>,
    has_other_node: bool,
}

impl Placement {
    /// Checks the placement again. An error is only logged, because nothing else depends on the result.
    pub(crate) async fn refresh(&mut self, client: &Client, observed: &Observed, replicas: u8) {
        let voters = observed.pods.iter().filter(|(pod, _)| pod.0 < replicas);
        let specs: Vec<&PodSpec> = voters.filter_map(|(_, pod)| pod.spec.as_ref()).collect();
        let majority = Majority::of(specs.iter().filter_map(|spec| spec.node_name.as_deref()), replicas);
        let Some((majority, pod)) = majority.zip(specs.first()) else {
            *self = Self::default();
            return;
        };
        if self.checked.as_ref().is_some_and(|(known, at)| *known == majority && at.elapsed() < RECHECK_AFTER)
        {
            return;
        }
        match has_other_node(client, &majority, pod).await {
            Ok(found) => self.has_other_node = found,
            Err(error) => tracing::warn!(%error, "cannot list nodes to check the placement of the voters"),
        }
        self.checked = Some((majority, Instant::now()));
    }

    /// The condition, if it is true.
    pub(crate) fn verdict(&self) -> Option<Verdict> {
        let (majority, _) = self.checked.as_ref().filter(|_| self.has_other_node)?;
        let message = format!(
            "node {} runs a majority of the voters, so the quorum is lost with it; other nodes are available: cordon it and delete \
             one of its pods at a time, and the sidecar's PVC too if that volume is local",
            majority.node
        );
        Some(Verdict::yes("VotersNotSpread", message))
    }
}

async fn has_other_node(client: &Client, majority: &Majority, pod: &PodSpec) -> Result<bool, kube::Error> {
    let nodes: Api<Node> = Api::all(client.clone());
    let mut params = ListParams::default().limit(NODES_PER_PAGE);
    loop {
        let page = nodes.list(&params).await?;
        if page.items.iter().any(|node| majority.can_move_to(pod, node)) {
            return Ok(true);
        }
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Ok(false);
        }
    }
}
