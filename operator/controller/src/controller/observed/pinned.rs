//! Finds the pods whose application volumes tie them to a lost node.
//!
//! The operator can replace a sidecar's volume, because a quorum has its data and the old member is rejected. Neither holds for an
//! application: its volume may be the only copy, and its old process may still write to it. So a person decides.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{Client, ResourceExt as _};
use outrigger_resources::cluster::facts::{Answer, Pod};
use outrigger_resources::cluster::ids::PodId;

use super::nodes::lost_nodes_of;
use super::observe::Observed;

/// What a person must decide about each such pod.
pub(super) async fn find(
    client: &Client,
    namespace: &str,
    observed: &Observed,
    pods: &mut BTreeMap<PodId, Pod>,
) -> BTreeMap<PodId, String> {
    let mut pinned = BTreeMap::new();
    for (ordinal, pod) in pods.iter_mut().filter(|(_, pod)| matches!(pod.answer, Answer::Silent(_))) {
        let Some(live) = observed.pods.get(ordinal) else { continue };
        let is_scheduled = live.spec.as_ref().is_some_and(|spec| spec.node_name.is_some());
        if is_scheduled && pod.lost_node.is_none() {
            continue;
        }
        // Whoever has deleted a PVC has decided.
        let claims = observed
            .storage
            .application
            .iter()
            .filter(|found| found.pod == *ordinal)
            .map(|found| &found.claim);
        let claims: Vec<&PersistentVolumeClaim> =
            claims.filter(|claim| claim.metadata.deletion_timestamp.is_none()).collect();
        let mut local = Vec::new();
        for claim in &claims {
            if let Some(nodes) = lost_nodes_of(client, claim).await {
                pod.lost_node.get_or_insert(nodes);
                local.push(claim.name_any());
            }
        }
        let Some(node) = &pod.lost_node else { continue };
        let name = live.name_any();
        if !local.is_empty() {
            let local = local.join(" ");
            let advice = format!(
                "{name} needs {node}, which is gone or not ready, because the application's PVC {local} is local to it. Decide: bring \
                 the node back, which keeps the data; or, once the node is off, give the data up with `kubectl delete pvc -n {namespace} \
                 {local} --wait=false`, and the pod moves to another node if the other members have a quorum"
            );
            pinned.insert(*ordinal, advice);
        } else if is_scheduled && !claims.is_empty() {
            let claims = claims.iter().map(|claim| claim.name_any()).collect::<Vec<_>>().join(", ");
            let advice = format!(
                "{name} is on {node}, which is not ready, and its application may still write to the PVC {claims}. Decide: bring the \
                 node back; or, once the node is off, run `kubectl taint node {node} \
                 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`, and the pod moves with its data"
            );
            pinned.insert(*ordinal, advice);
        }
    }
    pinned
}

#[cfg(test)]
mod tests {
    use outrigger_kube::FakeApi;
    use outrigger_plan::decide::fixture::{healthy, silence};
    use serde_json::{Value, json};

    use super::*;
    use crate::controller::observed::observe::ApplicationClaim;

    /// The advice and the lost node for a silent pod that is on `node`, which is lost, or is not scheduled.
    async fn advice(node: Option<&str>, volume: &str, deleted: &Value) -> (Option<String>, Option<String>) {
        let api = FakeApi::default();
        let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["node-7"]}]});
        let local = json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}});
        api.put("/api/v1/persistentvolumes/local", json!({"metadata": {}, "spec": local}));
        api.put("/api/v1/persistentvolumes/network", json!({"metadata": {}, "spec": {}}));
        api.put("/api/v1/nodes", json!({"metadata": {}, "items": []}));
        let pod = json!({"metadata": {"name": "db-2"}, "spec": {"containers": [], "nodeName": node}});
        let claim = json!({"metadata": {"name": "data-db-2", "deletionTimestamp": deleted}, "spec": {"volumeName": volume}});
        let claim = serde_json::from_value(claim).unwrap();
        let mut observed = Observed::default();
        observed.pods.insert(PodId::main(2), serde_json::from_value(pod).unwrap());
        observed.storage.application.push(ApplicationClaim {
            template: "data".to_owned(),
            pod: PodId::main(2),
            claim,
        });
        let mut facts = healthy(3);
        silence(&mut facts, 2);
        facts.pods.get_mut(&PodId::main(2)).unwrap().lost_node = node.map(str::to_owned);
        let mut pinned = find(&api.client(), "shop", &observed, &mut facts.pods).await;
        (pinned.remove(&PodId::main(2)), facts.pods[&PodId::main(2)].lost_node.clone())
    }

    #[tokio::test]
    async fn a_local_volume_pins_its_pod_until_its_pvc_is_deleted() {
        for node in [Some("node-7"), None] {
            let (said, lost_node) = advice(node, "local", &Value::Null).await;
            assert!(said.unwrap().contains("`kubectl delete pvc -n shop data-db-2 --wait=false`"));
            assert_eq!(lost_node.as_deref(), Some("node-7"));
            assert_eq!(advice(node, "local", &json!("2026-01-01T00:00:00Z")).await.0, None);
        }
    }

    #[tokio::test]
    async fn a_network_volume_pins_its_pod_only_while_the_pod_may_still_run() {
        let said = advice(Some("node-7"), "network", &Value::Null).await.0.unwrap();
        assert!(
            said.contains("taint node node-7 node.kubernetes.io/out-of-service") && !said.contains("delete"),
            "{said}"
        );
        assert_eq!(advice(None, "network", &Value::Null).await, (None, None));
    }
}
