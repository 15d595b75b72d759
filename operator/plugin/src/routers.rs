//! Whether a leader Service can follow a failover after the loss of any one node. That takes operator replicas on two nodes.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client};
use outrigger_resources::cluster::build::OPERATOR_LABEL;
use outrigger_resources::crd::RaftCluster;

/// `None` if there is no risk, or if the user may not list the operator's pods.
pub(super) async fn warning(client: &Client, cluster: &RaftCluster) -> Option<String> {
    let status = cluster.status.as_ref().filter(|status| status.leader_service.is_some())?;
    let (namespace, lease) = status.operator.as_deref()?.split_once('/')?;
    let api: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let (key, value) = OPERATOR_LABEL;
    of_pods(&api.list(&ListParams::default().labels(&format!("{key}={value}"))).await.ok()?.items, lease)
}

/// Without any pod of the release, the operator is stopped, which the status says already, or was installed without the chart.
fn of_pods(pods: &[Pod], lease: &str) -> Option<String> {
    let argument = format!("--lease-name={lease}");
    let is_of_release = |pod: &&Pod| {
        let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
        containers.flat_map(|container| container.args.iter().flatten()).any(|found| *found == argument)
    };
    let mut replicas = pods.iter().filter(is_of_release).peekable();
    replicas.peek()?;
    let ready = replicas.filter(|pod| is_ready(pod));
    let nodes = Vec::from_iter(ready.filter_map(|pod| pod.spec.as_ref()?.node_name.as_deref()));
    let Some(node) = nodes.first() else {
        return Some("no operator replica is ready, so the Service may not follow a failover".to_owned());
    };
    let subject = if nodes.len() == 1 {
        "the only ready operator replica is"
    } else {
        "all ready operator replicas are"
    };
    (BTreeSet::from_iter(&nodes).len() == 1).then(|| {
        format!("{subject} on node {node}; if it fails, the Service does not follow a failover: run replicas on two nodes")
    })
}

fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

#[cfg(test)]
mod tests {
    use outrigger_kube::FakeApi;
    use serde_json::{Value, json};

    use super::*;

    const PODS: &str = "/api/v1/namespaces/system/pods";

    fn pod(node: &str, lease: &str, ready: &str) -> Value {
        let container = json!({"name": "operator", "args": ["run", format!("--lease-name={lease}")]});
        json!({
            "metadata": {}, "spec": {"nodeName": node, "containers": [container]},
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        })
    }

    async fn warning_for(api: &FakeApi, service: Value) -> Option<String> {
        let cluster = json!({
            "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": {}, "spec": {},
            "status": {"operator": "system/own", "leaderService": service},
        });
        warning(&api.client(), &serde_json::from_value(cluster).unwrap()).await
    }

    #[tokio::test]
    async fn it_warns_unless_ready_replicas_of_the_release_are_on_two_nodes() {
        let (api, on_a) = (FakeApi::default(), pod("a", "own", "True"));
        for (pods, expected) in [
            (json!([on_a, pod("b", "own", "True")]), None),
            (json!([]), None),
            (json!([pod("a", "own", "False")]), Some("no operator replica is ready")),
            (json!([on_a, on_a]), Some("all ready operator replicas are on node a")),
            (json!([on_a, pod("b", "own", "False")]), Some("the only ready operator replica is on node a")),
            (json!([on_a, pod("b", "other", "True")]), Some("the only ready operator replica is on node a")),
        ] {
            api.put(PODS, json!({"metadata": {}, "items": pods}));
            let warning = warning_for(&api, json!({"name": "primary"})).await;
            assert_eq!(warning.as_deref().and_then(|text| text.split([';', ',']).next()), expected, "{pods}");
        }
        assert_eq!(warning_for(&api, Value::Null).await, None, "there is no leader Service");
        api.refuse(PODS, 403);
        assert_eq!(warning_for(&api, json!({"name": "primary"})).await, None);
    }
}
