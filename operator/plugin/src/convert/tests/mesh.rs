//! Rules for the program's port, 8080, whose gate is 23800.

use super::*;

const SERVER: &str = "policy.linkerd.io/v1beta3, kind: Server";
const ISTIO: &str = "security.istio.io/v1, kind: AuthorizationPolicy";
const CILIUM: &str = "cilium.io/v2, kind: CiliumNetworkPolicy";

fn policy(kind: &str, spec: &str) -> String {
    format!("---\n{{apiVersion: {kind}, metadata: {{name: rule}}, spec: {{{spec}}}}}\n")
}

#[test]
fn a_rule_for_the_programs_port_must_name_the_gate_too() {
    for (kind, spec, misses) in [
        (SERVER, "podSelector: {matchLabels: {app: wiki}}, port: web", true),
        (SERVER, "podSelector: {}, port: 8080", true),
        (SERVER, "podSelector: {}, port: gate-http", false),
        (SERVER, "podSelector: {}, port: 9090", false),
        (SERVER, "podSelector: {matchLabels: {app: other}}, port: web", false),
        (ISTIO, "rules: [{to: [{operation: {ports: ['8080']}}]}]", true),
        (ISTIO, "rules: [{to: [{operation: {ports: ['8080', '23800']}}]}]", false),
        (ISTIO, "rules: [{to: [{operation: {notPorts: ['8080']}}, {operation: {ports: ['23800']}}]}]", true),
        (ISTIO, "rules: [{when: [{key: destination.port, values: ['8080']}]}]", true),
        (ISTIO, "rules: [{to: [{operation: {paths: [/admin]}}]}]", false),
        (
            ISTIO,
            "selector: {matchLabels: {app: other}}, rules: [{to: [{operation: {ports: ['8080']}}]}]",
            false,
        ),
        ("security.istio.io/v1, kind: PeerAuthentication", "portLevelMtls: {8080: {mode: STRICT}}", true),
        ("networking.istio.io/v1, kind: VirtualService", "http: [{match: [{port: 8080}]}]", false),
        (
            CILIUM,
            "endpointSelector: {matchLabels: {'k8s:app': wiki}}, ingressDeny: [{toPorts: [{ports: [{port: '8000', endPort: 9000}]}]}]",
            true,
        ),
        (CILIUM, "endpointSelector: {}, egress: [{toPorts: [{ports: [{port: '8080'}]}]}]", false),
        (
            "projectcalico.org/v3, kind: NetworkPolicy",
            "selector: all(), ingress: [{destination: {ports: ['8000:9000']}}]",
            true,
        ),
        (
            "networking.k8s.io/v1, kind: NetworkPolicy",
            "podSelector: {}, ingress: [{ports: [{port: 8080}]}]",
            false,
        ),
    ] {
        let manifests = format!("{WIKI}{}", policy(kind, spec));
        let problems = run(&manifests, "").unwrap().problems.concat();
        let expected = "rule has a rule for the program's port 8080, but clients will arrive at the port gate-http (23800)";
        assert!(if misses { problems.contains(expected) } else { problems.is_empty() }, "{spec}: {problems}");
    }
}

#[test]
fn a_second_linkerd_server_counts_unless_it_admits_more() {
    let first = policy(SERVER, "podSelector: {}, port: web");
    for (spec, problems) in [
        ("podSelector: {}, port: gate-http", 0),
        ("podSelector: {}, port: gate-http, accessPolicy: all-unauthenticated", 1),
        ("podSelector: {matchLabels: {app: other}}, port: gate-http", 1),
    ] {
        assert_eq!(
            run(&format!("{WIKI}{first}{}", policy(SERVER, spec)), "").unwrap().problems.len(),
            problems,
            "{spec}"
        );
    }
}

#[test]
fn a_port_without_a_gate_keeps_its_number_but_not_its_name() {
    let local =
        WIKI.replace("spec: {selector", "spec: {type: NodePort, externalTrafficPolicy: Local, selector");
    assert_eq!(
        run(&format!("{local}{}", policy(SERVER, "podSelector: {}, port: 8080")), "").unwrap().problems,
        [""; 0]
    );
    is_refused(&format!("{local}{}", policy(SERVER, "podSelector: {}, port: web")), "", "gate-http (8080)");
}

#[test]
fn the_pods_lists_of_inbound_ports_get_the_gate() {
    let [include, opaque, skip] = [
        "traffic.sidecar.istio.io/includeInboundPorts",
        "config.linkerd.io/opaque-ports",
        "config.linkerd.io/skip-inbound-ports",
    ];
    let annotations =
        json!({include: "25, 8080", opaque: "8000-9000", skip: "25", "prometheus.io/port": "8080"});
    let spec = spec_of(&WIKI.replace("{labels:", &format!("{{annotations: {annotations}, labels:")), "");
    assert_eq!(
        spec["template"]["metadata"]["annotations"],
        json!({include: "25, 8080,23800", opaque: "8000-9000,23800", skip: "25", "prometheus.io/port": "8080"})
    );
}
