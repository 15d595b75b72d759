//! The fields that a RaftCluster shares with a StatefulSet and its Services.

use serde_json::{Value, json};

use crate::cluster::budget::Needed;
use crate::cluster::build::tests::rendered;
use crate::cluster::build::{Budget, CLUSTER_LABEL, Children, SIDECAR_READY_LABEL};

fn made(spec: Value) -> Children {
    rendered(spec, |_| {})
}

fn sidecar(children: &Children) -> &Value {
    &children.stateful_set["spec"]["template"]["spec"]["containers"][0]
}

#[test]
fn every_address_is_under_the_service_name() {
    let children = made(json!({"serviceName": "own", "minReadySeconds": 7}));
    let set = &children.stateful_set;
    assert_eq!(children.headless.metadata.name.as_deref(), Some("own"));
    assert_eq!((&set["spec"]["serviceName"], &set["spec"]["minReadySeconds"]), (&json!("own"), &json!(7)));
    assert!(!set.to_string().contains("orders-peers"), "{set}");
    assert!(
        set.to_string().contains("--advertise-peer=$(POD_NAME).own.default.svc.cluster.local:2380"),
        "{set}"
    );
}

#[test]
fn services_get_their_own_metadata_and_type() {
    let children = made(json!({"services": {
        "headless": {"metadata": {"annotations": {"a": "b"}}},
        "client": {"type": "NodePort", "metadata": {"labels": {"app.kubernetes.io/name": "shop"}}},
    }}));
    let (headless, client) = (json!(children.headless), json!(children.client));
    assert_eq!(headless["metadata"]["annotations"], json!({"a": "b"}));
    assert_eq!(client["metadata"]["labels"]["app.kubernetes.io/name"], "shop");
    assert_eq!(client["metadata"]["labels"][CLUSTER_LABEL], "orders");
    assert_eq!(client["spec"]["type"], "NodePort");
}

#[test]
fn the_users_variables_follow_the_operators() {
    let own = json!({"name": "OUTRIGGER_CORS", "valueFrom": {"secretKeyRef": {"name": "a", "key": "b"}}});
    let children = made(json!({"sidecar": {"env": [own]}}));
    assert_eq!(sidecar(&children)["env"][0]["name"], "POD_NAME");
    assert_eq!(sidecar(&children)["env"].as_array().unwrap().last(), Some(&own));
}

#[test]
fn only_a_cluster_without_resources_gets_default_requests() {
    let limits = json!({"limits": {"cpu": 1}});
    for (spec, expected) in [
        (json!({}), json!({"requests": {"cpu": "50m", "memory": "128Mi"}})),
        (json!({"sidecar": {"resources": {}}}), json!({})),
        (json!({"sidecar": {"resources": limits}}), limits.clone()),
        (json!({"template": {"spec": {"resources": limits}}}), Value::Null),
    ] {
        let children = made(spec.clone());
        assert_eq!(sidecar(&children)["resources"], expected, "{spec}");
    }
}

#[test]
fn the_budget_can_be_switched_off_even_without_a_leader() {
    let spec = json!({"podDisruptionBudget": {"enabled": false}});
    assert_eq!(rendered(spec, |blueprint| blueprint.needed = Needed::AsBefore).budget, Budget::Unwanted);
}

#[test]
fn without_the_probe_the_client_service_and_the_budget_count_ready_sidecars() {
    let all = json!({CLUSTER_LABEL: "orders"});
    let ready = json!({CLUSTER_LABEL: "orders", SIDECAR_READY_LABEL: "true"});
    for (needed, ready_voters, expected) in [
        (Needed::AtLeast(2), 2, Some((2, &ready))),
        (Needed::AsBefore, 2, None),
        (Needed::AtLeast(2), 1, Some((3, &all))),
        (Needed::AsBefore, 0, Some((3, &all))),
    ] {
        let children = rendered(json!({"sidecar": {"gatesReadiness": false}}), |blueprint| {
            (blueprint.needed, blueprint.ready_voters) = (needed, Some(ready_voters));
        });
        assert!(sidecar(&children)["readinessProbe"].is_null());
        assert_eq!(json!(children.client)["spec"]["selector"], ready);
        assert_eq!(json!(children.headless)["spec"]["selector"], all);
        let Some((minimum, selector)) = expected else {
            assert_eq!(children.budget, Budget::AsItIs);
            continue;
        };
        let Budget::Wanted(budget) = children.budget else { panic!("no budget for {needed:?}") };
        let spec = json!(budget.spec);
        assert_eq!((&spec["minAvailable"], &spec["selector"]["matchLabels"]), (&json!(minimum), selector));
    }
}

#[test]
fn audit_prefixes_reach_the_sidecar_as_written() {
    let children = made(json!({"audit": {"writePrefixes": ["/a,b/", "$(POD_NAME)"]}}));
    let arguments = sidecar(&children)["args"].as_array().unwrap().iter().filter_map(Value::as_str);
    let audit: Vec<&str> = arguments.filter(|argument| argument.starts_with("--audit")).collect();
    assert_eq!(
        audit,
        ["--audit-log=stdout", "--audit-write-prefix=/a,b/", "--audit-write-prefix=$$(POD_NAME)"]
    );
}

#[test]
fn the_budget_counts_an_arbiter_until_it_has_stopped() {
    let children = rendered(json!({"sidecar": {"gatesReadiness": false}}), |blueprint| {
        (blueprint.arbiters, blueprint.ready_voters) = (1, Some(0));
    });
    let Budget::Wanted(budget) = children.budget else { panic!("no budget") };
    assert_eq!(json!(budget.spec)["minAvailable"], 4);
}
