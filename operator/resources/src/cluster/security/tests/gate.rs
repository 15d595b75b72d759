//! The policies that a Deployment had, applied to a singleton with files.

use super::*;

fn wiki(policies: &[Value]) -> World {
    let ports = json!([{"name": "http", "containerPort": 8080}, {"name": "dns", "containerPort": 53, "protocol": "UDP"}]);
    let container = json!({"name": "a", "command": ["a"], "ports": ports, "volumeMounts": [{"name": "v", "mountPath": "/v"}]});
    let template = json!({"metadata": {"labels": {"app": "wiki"}}, "spec": {"containers": [container], "volumes": [{"name": "v", "emptyDir": {}}]}});
    let mut world = World::running(
        json!({"singleton": {"container": "a", "files": {"volume": "v"}}, "template": template}),
    );
    world.pods[0].metadata.labels.as_mut().unwrap().insert("first".to_owned(), "true".to_owned());
    for policy in policies {
        world.add_policy(policy.clone());
    }
    world.apply();
    world
}

fn clients() -> Value {
    json!([{"podSelector": {"matchLabels": {"app": "ingress"}}}])
}

fn ingress(labels: Value, ports: Value) -> Value {
    json!({"podSelector": {"matchLabels": labels}, "ingress": [{"from": clients(), "ports": ports}]})
}

fn egress(to: Value, ports: Value) -> Value {
    json!({"podSelector": {"matchLabels": {"app": "ingress"}}, "policyTypes": ["Egress"], "egress": [{"to": to, "ports": ports}]})
}

/// The generated rules that name a port.
fn repeated(world: &World) -> Vec<Value> {
    let rules = json!(world.generated.as_ref().unwrap().spec.as_ref().unwrap().ingress);
    rules.as_array().unwrap().iter().filter(|rule| rule["ports"][0]["port"].is_string()).cloned().collect()
}

#[test]
fn a_rule_for_the_programs_port_admits_the_same_clients_to_the_gate() {
    let (app, gate) = (json!({"app": "wiki"}), json!({"protocol": "TCP", "port": "gate-http"}));
    for (labels, ports, expected) in [
        (&app, json!([{"port": "http"}]), Some(gate.clone())),
        (&app, json!([{"port": 8080}]), Some(gate.clone())),
        (&app, json!([{"port": 8000, "endPort": 9000}]), Some(gate.clone())),
        (&json!({"outrigger.dev/leader-of": "orders"}), json!([{"port": 8080}]), Some(gate)),
        (
            &app,
            json!([{"port": "dns", "protocol": "UDP"}]),
            Some(json!({"protocol": "UDP", "port": "gate-dns"})),
        ),
        (&app, json!([{"port": 53, "protocol": "UDP"}]), None),
        (&app, json!([{"port": "gate-http"}]), None),
        (&app, json!([]), None),
    ] {
        let mut world = wiki(&[ingress(labels.clone(), ports.clone())]);
        world.pods[0]
            .metadata
            .labels
            .as_mut()
            .unwrap()
            .insert("outrigger.dev/leader-of".into(), "orders".into());
        world.apply();
        let expected = Vec::from_iter(expected.map(|port| json!({"from": clients(), "ports": [port]})));
        let pods = json!([{"podSelector": {"matchLabels": {"outrigger.dev/cluster": "orders"}}}]);
        let between_gates = json!({"from": pods, "ports": [{"protocol": "TCP", "port": "gate-http"}]});
        let expected = [vec![between_gates], expected].concat();
        assert_eq!((repeated(&world), world.posture().gate_problem), (expected, None), "{ports}");
    }
}

#[test]
fn a_policy_that_still_keeps_clients_out_is_named() {
    let (app, http) = (json!({"app": "wiki"}), json!([{"port": 8080}]));
    let to_wiki = json!([{"podSelector": {"matchLabels": app}}]);
    let to_other_namespace =
        json!([{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "other"}}}]);
    for (policies, expected) in [
        (vec![], None),
        (vec![json!({"podSelector": {}})], Some("ingress")),
        (vec![ingress(app.clone(), json!([{"port": 2381}]))], Some("ingress")),
        (vec![ingress(json!({"first": "true"}), http.clone())], Some("ingress")),
        (vec![json!({"podSelector": {}}), ingress(app.clone(), http.clone())], None),
        (vec![ingress(json!({"app": "other"}), json!([{"port": 1}]))], None),
        (vec![egress(to_wiki.clone(), http.clone())], Some("egress")),
        (
            vec![
                egress(to_wiki.clone(), http.clone()),
                egress(to_wiki.clone(), json!([{"port": "gate-http"}])),
            ],
            None,
        ),
        (vec![egress(to_wiki, json!([]))], None),
        (vec![egress(to_other_namespace, http.clone())], None),
        (vec![egress(json!([]), http.clone())], None),
    ] {
        let message = |direction| {
            format!(
                "NetworkPolicy own keeps clients from the leader Service: allow their {direction} to the pods' TCP port gate-http, which is 23800"
            )
        };
        assert_eq!(wiki(&policies).posture().gate_problem, expected.map(message), "{policies:?}");
    }
    let mut world = wiki(&[ingress(app, http)]);
    world.settings.network_policies = false;
    assert!(world.posture().gate_problem.is_some(), "no generated policy repeats the rule");
}
