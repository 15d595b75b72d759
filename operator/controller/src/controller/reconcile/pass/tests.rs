//! Whole reconciles against a fake API server. The pods have no addresses, so no member is called.

mod client_ca;
mod renewal;
mod statuses;

use std::num::NonZeroU16;

use outrigger_kube::FakeApi;
use outrigger_resources::certificates::Lifetimes;
use outrigger_resources::cluster::build;
use outrigger_resources::cluster::build::Settings;
use outrigger_resources::crd::AccessScope;
use serde_json::{Value, json};

use super::*;
use crate::controller::leader::owners::Owners;
use crate::controller::objects::events::Teller;
use crate::controller::reconcile::rollout_slots::RolloutSlots;
use crate::controller::users::UserIndex;

const CLUSTER: &str = "/apis/outrigger.dev/v1alpha1/namespaces/shop/raftclusters/orders";
const SET: &str = "/apis/apps/v1/namespaces/shop/statefulsets/orders";
const CORE: &str = "/api/v1/namespaces/shop";
const LIFETIMES: Lifetimes = Lifetimes { authority: 900_000, leaf: 90_000, overlap: 3600 };

fn list(items: &[Value]) -> Value {
    json!({"metadata": {}, "items": items})
}

fn owned(name: &str, uid: &str) -> Value {
    json!({"name": name, "uid": uid, "ownerReferences": [{"apiVersion": "v1", "kind": "Owner", "name": "orders", "uid": uid}]})
}

/// An existing cluster with this spec, whose StatefulSet has one replica and whose Services have lost their ports.
fn api(spec: &Value) -> FakeApi {
    let api = FakeApi::default();
    let status = json!({"founding": {"state": "Latched", "clusterID": "000000000000000a"}});
    let metadata = json!({"name": "orders", "namespace": "shop", "uid": "1", "generation": 2});
    let kind = json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": metadata, "spec": spec, "status": status});
    api.put(CLUSTER, kind);
    let set =
        json!({"replicas": 1, "selector": {}, "template": {"metadata": {"labels": {"template": "old"}}}});
    api.put(SET, json!({"metadata": owned("orders", "1"), "spec": set}));
    for (kind, name) in
        [("services", "orders-peers"), ("services", "orders-client"), ("configmaps", "orders-client")]
    {
        api.put(&format!("{CORE}/{kind}/{name}"), json!({"metadata": owned(name, "1")}));
    }
    for kind in ["pods", "persistentvolumeclaims", "events"] {
        api.put(&format!("{CORE}/{kind}"), list(&[]));
    }
    api.refuse("/apis/events.k8s.io/v1/namespaces/shop/events", 403);
    api
}

async fn reconcile(api: &FakeApi) -> RaftClusterStatus {
    reconcile_with(api, false).await
}

async fn reconcile_with(api: &FakeApi, network_policies: bool) -> RaftClusterStatus {
    Box::pin(pass(&tools(api, network_policies), ("shop", "orders"), &mut Memory::default())).await.unwrap();
    status_of(api)
}

fn tools(api: &FakeApi, network_policies: bool) -> Tools {
    let client = api.client();
    Tools {
        settings: Settings {
            sidecar_image: "example.test/outrigger:1".into(),
            cluster_domain: "cluster.local".into(),
            operator_namespace: "outrigger-system".into(),
            user_ids: true,
            network_policies,
            default_access: AccessScope::Namespace,
        },
        lifetimes: LIFETIMES,
        teller: Teller::new(client.clone(), "test"),
        rolls: RolloutSlots::new(NonZeroU16::MIN),
        owners: Owners::new(client.clone(), None),
        users: UserIndex::default(),
        router: crate::controller::router::Router::of_client(&client),
        admitted_by: Instant::now(),
        client,
    }
}

fn status_of(api: &FakeApi) -> RaftClusterStatus {
    serde_json::from_value(api.get(CLUSTER).unwrap()["status"].take()).unwrap()
}

/// The message of a condition that is true.
fn message<'a>(status: &'a RaftClusterStatus, kind: &str) -> Option<&'a str> {
    let found = status.conditions.iter().find(|found| found.type_ == kind && found.status == "True");
    found.map(|found| found.message.as_str())
}

#[tokio::test]
async fn an_error_in_one_part_of_the_spec_stops_neither_scaling_nor_the_repair_of_objects() {
    let backup = json!({"to": {"persistentVolumeClaim": {"claimName": "files"}}, "schedule": "0 24 * * *"});
    for (spec, kind, expected, keeps_template) in [
        (json!({"backup": backup}), "SpecInvalid", "scheduled backups are stopped", false),
        (json!({"template": {"spec": {"hostNetwork": true}}}), "SpecInvalid", "last valid template", true),
        (json!({"template": {"spec": {"contaners": []}}}), "ObjectRefused", "StatefulSet shop/orders", true),
    ] {
        let api = api(&spec);
        if kind == "ObjectRefused" {
            api.reject_applies(SET);
        }
        let status = reconcile(&api).await;
        for kind in [kind, "Stalled"] {
            assert!(message(&status, kind).is_some_and(|text| text.contains(expected)), "{spec}: {status:?}");
        }
        let set = api.get(SET).unwrap();
        assert_eq!(set["spec"]["replicas"], 3, "{spec}");
        assert_eq!(set["spec"]["template"]["spec"].is_null(), keeps_template, "{spec}");
        let service = api.get(&format!("{CORE}/services/orders-client")).unwrap();
        assert_eq!(service["spec"]["ports"][0]["port"], 2379, "{spec}");
    }
}

#[tokio::test]
async fn nothing_begins_without_a_valid_size_or_without_any_valid_template() {
    let even = api(&json!({"replicas": 4}));
    let missing = api(&json!({"template": {"spec": {"hostNetwork": true}}}));
    missing.remove(SET);
    for api in [even, missing] {
        let before = api.get(SET);
        let status = reconcile(&api).await;
        assert!(message(&status, "Stalled").unwrap().contains("nothing is changed"), "{status:?}");
        assert_eq!((api.get(SET), status.operation), (before, None));
    }
}

#[tokio::test]
async fn a_new_cluster_that_admits_no_client_is_not_started_and_names_the_line_to_add() {
    let api = api(&json!({}));
    api.remove(SET);
    let status = reconcile(&api).await;
    assert!(message(&status, "SpecInvalid").unwrap().contains("`access: {scope: Namespace}`"), "{status:?}");
    assert_eq!((api.get(SET), status.operation), (None, None));
}

#[tokio::test]
async fn a_new_singleton_gets_no_pods_while_another_service_has_the_name_of_its_leader_service() {
    let container =
        json!({"name": "app", "image": "app", "command": ["/app"], "ports": [{"containerPort": 80}]});
    let template = json!({"spec": {"containers": [container]}});
    let spec =
        json!({"singleton": {"container": "app"}, "leaderService": {"name": "old"}, "template": template});
    let service = format!("{CORE}/services/old");
    for is_new in [true, false] {
        let api = api(&spec);
        api.create_on_apply();
        api.remove(SET);
        api.put(&service, json!({"metadata": {"name": "old"}}));
        if is_new {
            let mut cluster = api.get(CLUSTER).unwrap();
            cluster["status"] = json!({});
            api.put(CLUSTER, cluster);
        }
        reconcile(&api).await;
        let status = reconcile(&api).await;
        assert!(message(&status, "NameConflict").unwrap().contains("Service shop/old"), "{status:?}");
        assert_eq!(api.get(SET).is_none(), is_new);
        api.remove(&service);
        reconcile(&api).await;
        assert_eq!(api.get(SET).unwrap()["spec"]["replicas"], 3);
    }
}

#[tokio::test]
async fn the_stateful_set_changes_whenever_a_pod_of_its_predecessor_is_gone() {
    let api = api(&json!({}));
    let terminating = |(name, owner): &(&str, &str)| {
        let mut metadata = owned(name, owner);
        metadata["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        json!({"metadata": metadata})
    };
    let pods = [("orders-0", "1"), ("orders-1", "old"), ("orders-2", "old")];
    for (count, expected) in [(3, "orders-1,orders-2"), (2, "orders-1")] {
        api.put(&format!("{CORE}/pods"), list(&Vec::from_iter(pods[..count].iter().map(terminating))));
        reconcile(&api).await;
        assert_eq!(
            api.get(SET).unwrap()["metadata"]["annotations"]["outrigger.dev/waits-for-pods"],
            expected
        );
    }
}

#[tokio::test]
async fn a_lost_quorum_names_the_command_that_diagnoses_it() {
    let status = reconcile(&api(&json!({}))).await;
    let lost = message(&status, "QuorumLost").unwrap();
    assert!(lost.contains("`kubectl outrigger quorum orders -n shop`"), "{lost}");
}

#[tokio::test]
async fn a_new_operator_reports_no_lost_quorum_while_the_unreachable_pods_are_ready() {
    for (seconds_left, is_ready, phase) in
        [(3600, true, None), (3600, false, Some(Phase::QuorumLost)), (0, true, Some(Phase::Degraded))]
    {
        let api = api(&json!({}));
        let status = json!({"containerStatuses": [{"name": build::SIDECAR, "ready": is_ready}]});
        let pod = |name| json!({"metadata": owned(name, "1"), "status": status});
        api.put(&format!("{CORE}/pods"), list(&["orders-0", "orders-1", "orders-2"].map(pod)));
        let tools =
            Tools { admitted_by: Instant::now() + Duration::from_secs(seconds_left), ..tools(&api, false) };
        let requeue = Box::pin(pass(&tools, ("shop", "orders"), &mut Memory::default())).await.unwrap();
        assert!(requeue.is_some());
        let status = status_of(&api);
        assert_eq!(status.phase, phase, "{seconds_left} s, {is_ready}");
        assert_eq!(message(&status, "QuorumLost").is_some(), phase == Some(Phase::QuorumLost));
    }
}

#[tokio::test]
async fn a_majority_on_one_node_is_reported_if_another_node_is_ready() {
    for (ready, expected) in [("True", true), ("False", false)] {
        let api = api(&json!({}));
        let pod = |name| json!({"metadata": owned(name, "1"), "spec": {"containers": [], "nodeName": "a"}});
        api.put(&format!("{CORE}/pods"), list(&["orders-0", "orders-1", "orders-2"].map(pod)));
        let node = json!({"metadata": {"name": "b"}, "status": {"conditions": [{"type": "Ready", "status": ready}]}});
        api.put("/api/v1/nodes", list(&[node]));
        let status = reconcile(&api).await;
        let is_reported = message(&status, "QuorumOnOneNode").is_some_and(|text| text.starts_with("node a "));
        assert_eq!(is_reported, expected, "{status:?}");
    }
}

#[tokio::test]
async fn a_majority_in_one_zone_is_reported_if_another_zone_can_take_a_voter() {
    // The zones of the voters' nodes, and that of a fourth node.
    for (zones, expected) in [
        (["x", "x", "x", "y"], "VotersInOneZone"),
        (["x", "x", "y", "z"], "VotersInOneZone"),
        (["x", "x", "y", "y"], ""),
        (["x", "x", "x", "x"], ""),
        (["x", "y", "z", "x"], ""),
    ] {
        let api = api(&json!({}));
        let pod = |name| json!({"metadata": owned(name, "1"), "spec": {"containers": [], "nodeName": name}});
        api.put(&format!("{CORE}/pods"), list(&["orders-0", "orders-1", "orders-2"].map(pod)));
        let nodes = zones.iter().enumerate().map(|(number, zone)| {
            let name = format!("orders-{number}");
            let metadata = json!({"name": name, "labels": {"topology.kubernetes.io/zone": zone}});
            let node = json!({"metadata": metadata, "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
            api.put(&format!("/api/v1/nodes/{name}"), node.clone());
            node
        });
        api.put("/api/v1/nodes", list(&Vec::from_iter(nodes)));
        assert_eq!(reason(&reconcile(&api).await, "QuorumOnOneNode"), expected, "{zones:?}");
    }
}

fn reason<'a>(status: &'a RaftClusterStatus, kind: &str) -> &'a str {
    status.conditions.iter().find(|found| found.type_ == kind).map_or("", |found| found.reason.as_str())
}

#[tokio::test]
async fn pods_keep_their_template_until_the_users_certificates_exist() {
    let api = api(&json!({"tls": {"secretName": "own", "clientCA": {"configMapName": "clients"}}}));
    let published = format!("{CORE}/configmaps/orders-client-ca");
    api.put(&published, json!({"metadata": owned("orders-client-ca", "1")}));
    let window = outrigger_tls::Window { now: Timestamp::now().as_second(), lifetime: 90_000 };
    let cluster = outrigger_tls::Cluster { namespace: "other".into(), name: "other".into() };
    let [server_ca, client_ca] =
        [(); 2].map(|()| outrigger_tls::Authority::mint_for_clients(&cluster, window).unwrap());
    let server = server_ca.issue_server(&["orders-client".to_owned()], window).unwrap();
    let (server_ca, client_ca) = (&server_ca.issued().certificate, &client_ca.issued().certificate);
    let data = [("tls.crt", &server.certificate), ("tls.key", &server.key), ("ca.crt", server_ca)];
    let data = std::collections::BTreeMap::from(
        data.map(|(key, text)| (key, k8s_openapi::ByteString(text.clone().into()))),
    );
    for (path, data) in [("secrets/own", json!(data)), ("configmaps/clients", json!({"ca.crt": client_ca}))] {
        assert_eq!(reason(&reconcile(&api).await, "TLSReady"), "CertificateMissing", "{path}");
        assert!(api.get(SET).unwrap()["spec"]["template"]["spec"].is_null(), "{path}");
        api.put(&format!("{CORE}/{path}"), json!({"metadata": {}, "data": data}));
    }
    reconcile(&api).await;
    assert!(api.get(SET).unwrap().to_string().contains("\"secretName\":\"own\""));
    assert_eq!(api.get(&published).unwrap()["data"], json!({"ca.crt": server_ca}));
    api.remove(&format!("{CORE}/configmaps/clients"));
    reconcile(&api).await;
    let certs =
        serde_json::from_value(api.get(&format!("{CORE}/secrets/orders-client-certs")).unwrap()).unwrap();
    let trusted = &crate::controller::objects::certificates::files(&certs)[build::CLIENT_CA_FILE];
    assert!(trusted.contains(client_ca), "the last good client CA stays trusted");
    assert!(!trusted.contains(server_ca), "the server's CA does not vouch for clients");
}

#[tokio::test]
async fn a_new_cluster_gets_no_pods_if_its_network_policy_is_rejected() {
    let api = api(&json!({"access": {"from": [{"ipBlock": {"cidr": "typo"}}]}}));
    let policies = "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies";
    api.put(policies, list(&[]));
    api.remove(SET);
    // A StatefulSet that was applied would be reported as rejected, too.
    for path in [&format!("{policies}/orders-peers"), SET] {
        api.reject_applies(path);
    }
    let budget = "/apis/policy/v1/namespaces/shop/poddisruptionbudgets/orders-voters";
    api.put(budget, json!({"metadata": owned("orders-voters", "1")}));
    // With a pod, the StatefulSet is due in the first reconcile.
    let pod = json!({"metadata": {"name": "orders-0", "labels": {"controller-revision-hash": "a"}}});
    api.put(&format!("{CORE}/pods"), list(&[pod]));
    let status = reconcile_with(&api, true).await;
    let refused = message(&status, "ObjectRefused").unwrap();
    assert!(refused.contains("NetworkPolicy") && !refused.contains("StatefulSet"), "{refused}");
}

#[tokio::test]
async fn without_learners_only_their_own_leftover_objects_are_deleted() {
    let (set, service) = (format!("{SET}-learners"), format!("{CORE}/services/orders-read"));
    for (owner, replicas, is_deleted) in [("1", 0, true), ("another cluster", 0, false), ("1", 2, false)] {
        let api = api(&json!({}));
        let spec = json!({"replicas": replicas, "selector": {}, "template": {}});
        api.put(&set, json!({"metadata": owned("orders-learners", owner), "spec": spec}));
        for name in ["orders-read", "orders-learners"] {
            api.put(&format!("{CORE}/services/{name}"), json!({"metadata": owned(name, owner)}));
        }
        reconcile(&api).await;
        assert_eq!(
            [&set, &service].map(|path| api.get(path).is_none()),
            [is_deleted; 2],
            "{owner}, {replicas}"
        );
    }
}

#[tokio::test]
async fn a_service_name_that_the_learners_need_is_reported() {
    let api = api(&json!({"learners": 1, "serviceName": "orders-read"}));
    api.put(&format!("{CORE}/services/orders-read"), json!({"metadata": owned("orders-read", "1")}));
    let status = reconcile(&api).await;
    let expected = "spec.serviceName: orders-read is the name of a Service for spec.learners";
    assert!(message(&status, "ObjectRefused").is_some_and(|text| text.contains(expected)), "{status:?}");
}
