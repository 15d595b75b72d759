use std::time::Duration;

use outrigger_kube::FakeApi;
use serde_json::{Value, json};

use super::*;

const VOLUME: &str = "/api/v1/persistentvolumes/pv-2";
const NODES: &str = "/api/v1/nodes";

/// A volume that can be used where a node has one of these labels.
fn volume(terms: &[(&str, &str)]) -> Value {
    let terms: Vec<Value> = terms
        .iter()
        .map(|(key, value)| json!({"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]}))
        .collect();
    json!({"metadata": {"name": "pv-2"}, "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}})
}

fn node(ready: &str) -> Value {
    let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
    json!({"metadata": {"name": "node-7"}, "status": status})
}

fn nodes(items: &[Value]) -> Value {
    json!({"apiVersion": "v1", "kind": "NodeList", "metadata": {}, "items": items})
}

/// The lost node that is found for an unscheduled pod with the volume `pv-2`.
async fn lost(api: &FakeApi) -> Option<String> {
    let pod: KubePod =
        serde_json::from_value(json!({"metadata": {"name": "orders-2"}, "spec": {"containers": []}}))
            .unwrap();
    let claim = json!({"metadata": {"name": "outrigger-data-orders-2"}, "spec": {"volumeName": "pv-2"}});
    let claims = [(PodId::main(2), serde_json::from_value(claim).unwrap())].into();
    let pods = [(PodId::main(2), pod)].into();
    let observed = Observed { pods, claims, ..Observed::default() };
    let silent = Pod {
        answer: Answer::Silent("no answer".to_owned()),
        outdated: false,
        unhealthy_for: Duration::ZERO,
        stuck_for: Duration::ZERO,
        serves: false,
        containers_ready: false,
        lost_node: None,
    };
    let mut facts = [(PodId::main(2), silent)].into();
    note_lost(&api.client(), &observed, &mut facts).await.unwrap();
    facts.remove(&PodId::main(2))?.lost_node
}

#[tokio::test]
async fn a_volume_whose_node_is_gone_is_lost_like_its_node() {
    let api = FakeApi::default();
    api.put(VOLUME, volume(&[("kubernetes.io/hostname", "node-7")]));
    for (there, wanted) in [
        (nodes(&[]), Some("node-7")),
        (nodes(&[node("Unknown")]), Some("node-7")),
        (nodes(&[node("True")]), None),
    ] {
        api.put(NODES, there.clone());
        assert_eq!(lost(&api).await.as_deref(), wanted, "{there}");
    }
}

#[tokio::test]
async fn what_cannot_be_read_proves_nothing() {
    let api = FakeApi::default();
    api.put(NODES, nodes(&[]));
    assert_eq!(lost(&api).await, None, "there is no such volume");
    api.put(VOLUME, volume(&[("kubernetes.io/hostname", "node-7")]));
    api.refuse(NODES, 403);
    assert_eq!(lost(&api).await, None, "nobody may list nodes");
}

#[test]
fn a_volume_that_can_be_used_elsewhere_is_bound_to_no_node() {
    let (host, zone) = (("kubernetes.io/hostname", "node-7"), ("topology.kubernetes.io/zone", "a"));
    let places = |terms: &[(&str, &str)]| places(&serde_json::from_value(volume(terms)).unwrap());
    assert_eq!(places(&[zone]), None, "the last node of a zone takes no disk with it");
    assert_eq!(places(&[host, zone]), None, "one of the two is enough to use it");
    assert_eq!(places(&[]), None);
    assert_eq!(super::places(&PersistentVolume::default()), None, "any node can use it");
    let bound = places(&[host]).unwrap();
    assert_eq!(bound[0].selector().label_selector.as_deref(), Some("kubernetes.io/hostname in (node-7)"));
}

#[test]
fn a_volume_is_bound_by_an_openebs_node_id_or_by_the_nodes_name() {
    let selector = |kind: &str, key: &str, operator: &str| {
        let term = json!({kind: [{"key": key, "operator": operator, "values": ["node-7"]}]});
        place(&serde_json::from_value(term).unwrap()).map(|place| place.selector())
    };
    let by_id = selector("matchExpressions", "openebs.io/nodeid", "In").unwrap();
    assert_eq!(by_id.label_selector.as_deref(), Some("openebs.io/nodeid in (node-7)"));
    let by_name = selector("matchFields", "metadata.name", "In").unwrap();
    assert_eq!(by_name.field_selector.as_deref(), Some("metadata.name=node-7"));
    assert_eq!(by_name.label_selector, None);
    assert!(selector("matchFields", "metadata.name", "NotIn").is_none());
}

#[test]
fn a_node_that_is_out_of_service_is_left_to_kubernetes() {
    for (key, wanted) in [(OUT_OF_SERVICE, true), ("node.kubernetes.io/unreachable", false)] {
        let taint = json!({"key": key, "effect": "NoExecute"});
        let node: Node =
            serde_json::from_value(json!({"metadata": {}, "spec": {"taints": [taint]}})).unwrap();
        assert_eq!(is_out_of_service(&node), wanted, "{key}");
    }
}

#[test]
fn a_node_that_says_nothing_of_itself_is_not_ready() {
    for (status, wanted) in [("True", true), ("False", false), ("Unknown", false)] {
        assert_eq!(is_ready(&serde_json::from_value(node(status)).unwrap()), wanted, "{status}");
    }
    assert!(!is_ready(&Node::default()));
}
