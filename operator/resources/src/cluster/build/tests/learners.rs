//! The learners' objects.

use kube::ResourceExt as _;
use kube::core::{Selector, SelectorExt as _};

use super::*;

type Labels = std::collections::BTreeMap<String, String>;

fn both(spec: Value) -> (Children, LearnerChildren) {
    let mut learners = None;
    let voters = rendered(spec, |blueprint| learners = Some(learner_children(*blueprint)));
    (voters, learners.unwrap())
}

fn labels_in(set: &Value) -> Labels {
    serde_json::from_value(set["spec"]["template"]["metadata"]["labels"].clone()).unwrap()
}

fn matches(selector: &Value, labels: &Labels) -> bool {
    assert!(selector["matchLabels"].is_object(), "{selector}");
    let selector: k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector =
        serde_json::from_value(selector.clone()).unwrap();
    Selector::try_from(selector).unwrap().matches(labels)
}

fn selector_of(service: &Service) -> Value {
    json!({"matchLabels": service.spec.as_ref().unwrap().selector})
}

fn selectors_in(set: &Value) -> Vec<Value> {
    let pod = &set["spec"]["template"]["spec"];
    let preferred = &pod["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"];
    let spread = &pod["topologySpreadConstraints"][0]["labelSelector"];
    vec![
        set["spec"]["selector"].clone(),
        spread.clone(),
        preferred[1]["podAffinityTerm"]["labelSelector"].clone(),
    ]
}

#[test]
fn no_selector_matches_both_a_voter_and_a_learner() {
    let (voters, learners) = both(json!({"learners": 2}));
    let pods = [labels_in(&voters.stateful_set), labels_in(&learners.stateful_set)];
    let Budget::Wanted(budget) = &voters.budget else { unreachable!() };
    let mut of_voters = selectors_in(&voters.stateful_set);
    of_voters.extend([&voters.headless, &voters.client].map(selector_of));
    of_voters.extend([
        json!(budget)["spec"]["selector"].clone(),
        json!(voters.policy)["spec"]["podSelector"].clone(),
    ]);
    let mut of_learners = selectors_in(&learners.stateful_set);
    of_learners.extend(learners.services.iter().map(selector_of));
    of_learners.push(json!(learners.budget)["spec"]["selector"].clone());
    of_learners.push(json!(learners.policy)["spec"]["podSelector"].clone());
    for (selectors, expected) in [(of_voters, [true, false]), (of_learners, [false, true])] {
        for selector in selectors {
            assert_eq!(pods.each_ref().map(|pod| matches(&selector, pod)), expected, "{selector}");
        }
    }
}

#[test]
fn learners_change_nothing_in_the_voters_stateful_set() {
    assert_eq!(made(json!({"learners": 20})).stateful_set, made(json!({})).stateful_set);
}

#[test]
fn a_learner_advertises_its_own_name_and_looks_for_the_voters() {
    let app = json!({"spec": {"containers": [{"name": "app", "args": ["$(POD_NAME).orders-peers.shop"]}]}});
    for (template, list) in [(json!({}), "containers"), (app, "initContainers")] {
        let (_, learners) = both(json!({"learners": 1, "template": template}));
        let pod = &learners.stateful_set["spec"]["template"]["spec"];
        let arguments = pod[list][0]["args"].as_array().unwrap();
        for expected in [
            "--advertise-peer=$(POD_NAME).orders-learners.default.svc.cluster.local:2380",
            "--advertise-client=http://$(POD_NAME).orders-learners.default.svc.cluster.local:2379",
            "--peers-dns=orders-peers.default.svc.cluster.local",
        ] {
            assert!(arguments.contains(&json!(expected)), "{arguments:?}");
        }
        assert!(list == "containers" || pod["containers"] == template["spec"]["containers"]);
        assert_eq!(learners.budget, None, "a single learner cannot be protected");
    }
}

#[test]
fn with_a_service_name_one_headless_service_names_all_pods() {
    let (voters, learners) = both(json!({"learners": 2, "serviceName": "db"}));
    assert_eq!(learners.stateful_set["spec"]["serviceName"], "db");
    assert_eq!(Vec::from_iter(learners.services.iter().map(|service| service.name_any())), ["orders-read"]);
    for set in [&voters.stateful_set, &learners.stateful_set] {
        assert!(matches(&selector_of(&voters.headless), &labels_in(set)));
    }
}

#[test]
fn learners_reach_the_peer_and_client_ports_and_are_protected_like_voters() {
    let (voters, learners) = both(json!({"learners": 2, "access": {"scope": "Peers"}}));
    let rules = json!(voters.policy)["spec"]["ingress"].clone();
    assert_eq!(json!(learners.policy)["spec"]["ingress"], rules);
    let learner = json!({"podSelector": {"matchLabels": {LEARNER_LABEL: "orders"}}});
    for rule in [&rules[0], &rules[1]] {
        assert!(rule["from"].as_array().unwrap().contains(&learner), "{rule}");
    }
}

#[test]
fn the_server_certificate_and_the_budget_follow_the_spec() {
    let names = |spec: Value| {
        let mut names = Vec::new();
        rendered(spec, |blueprint| names = server_names(blueprint.wanted, blueprint.settings));
        names
    };
    let (with, without) = (names(json!({"learners": 1})), names(json!({})));
    for name in
        ["orders-read.default.svc", "*.orders-learners.default.svc", "orders-learners-19.orders-learners"]
    {
        assert!(
            with.iter().any(|found| found == name) && without.iter().all(|found| found != name),
            "{name}"
        );
    }
    assert_eq!(both(json!({"learners": 2, "podDisruptionBudget": {"enabled": false}})).1.budget, None);
}
