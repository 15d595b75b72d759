//! No client is lost without the user's word.

use super::release::service;
use super::*;

const MODES: [&str; 2] = ["", "--release -n shop"];
const GATE_ONLY: &str = "{singleton: {files: {gateOnly: true}}}";

fn of_kind<'a>(outcome: &'a Outcome, kind: &str) -> Option<&'a Value> {
    outcome.objects.iter().find(|object| object["kind"] == kind)
}

#[test]
fn a_change_that_a_services_clients_may_notice_needs_its_name() {
    for (field, expected) in [
        ("clusterIP: None", "is headless"),
        ("clusterIP: 10.0.0.53", "its fixed clusterIP"),
        ("loadBalancerIP: 192.0.2.1", "spec.loadBalancerIP"),
        ("externalIPs: [192.0.2.1]", "spec.externalIPs"),
        ("ipFamilyPolicy: RequireDualStack", "spec.ipFamilyPolicy"),
        ("publishNotReadyAddresses: true", "spec.publishNotReadyAddresses"),
    ] {
        let manifests = WIKI.replace("spec: {selector", &format!("spec: {{{field}, selector"));
        for mode in MODES {
            is_refused(&manifests, mode, expected);
            assert_eq!(
                spec_of(&manifests, &format!("{mode} --accept-service wiki"))["leaderService"]["name"],
                "wiki"
            );
        }
    }
    is_refused(WIKI, "--accept-service typo", "no Service of that name");
    is_refused(&WIKI.replace("selector: {app: wiki}", "selector: {app: b}"), "", "pass --no-service");
}

#[test]
fn another_service_is_printed_with_the_leaders_selector_even_if_it_selects_a_pod_by_name() {
    let by_name = "---\n{apiVersion: v1, kind: Service, metadata: {name: one, uid: u}, spec: {selector: {statefulset.kubernetes.io/pod-name: wiki-0}, \
                   ports: [{port: 8080}]}, status: {}}";
    let outcome = run(&(WIKI.replace("Deployment", "StatefulSet") + by_name), "").unwrap();
    assert_eq!(outcome.problems, [""; 0]);
    let spec = json!({"selector": {"outrigger.dev/leader-of": "wiki-ha"}, "ports": [{"port": 8080, "targetPort": "gate-http"}]});
    assert_eq!(
        outcome.objects[1..],
        [json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "one"}, "spec": spec})]
    );
}

#[test]
fn clients_of_the_pods_ip_follow_a_port_that_is_closed_or_renamed() {
    let monitor = "---\n{apiVersion: monitoring.coreos.com/v1, kind: PodMonitor, metadata: {name: m}, spec: {selector: {matchLabels: {app: wiki}}, \
                   podMetricsEndpoints: [{port: web}, {portNumber: 8080}, {port: other}]}}\n";
    let manifests = WIKI
        .replace("metadata: {labels", "metadata: {annotations: {prometheus.io/port: '8080'}, labels")
        + monitor;
    let local = "{leaderService: {type: NodePort, externalTrafficPolicy: Local}}";
    for (patch, port, endpoints) in [
        ("{}", "8080", json!([{"port": "web"}, {"portNumber": 8080}, {"port": "other"}])),
        (local, "8080", json!([{"port": "gate-http"}, {"portNumber": 8080}, {"port": "other"}])),
        (GATE_ONLY, "23800", json!([{"port": "gate-http"}, {"port": "gate-http"}, {"port": "other"}])),
    ] {
        for mode in MODES {
            let outcome = run_with(&manifests, mode, patch).unwrap();
            assert_eq!(outcome.problems, [""; 0]);
            assert_eq!(
                outcome.cluster["spec"]["template"]["metadata"]["annotations"]["prometheus.io/port"],
                port
            );
            let printed = of_kind(&outcome, "PodMonitor").map(|it| &it["spec"]["podMetricsEndpoints"]);
            assert_eq!(printed, (patch != "{}" || !mode.is_empty()).then_some(&endpoints), "{patch}");
        }
    }
    let worker =
        "---\n{kind: DaemonSet, metadata: {name: w}, spec: {template: {metadata: {labels: {app: wiki}}}}}";
    let problems = run_with(&(manifests + worker), "", GATE_ONLY).unwrap().problems.concat();
    assert!(problems.contains("the PodMonitor m must name another port"), "{problems}");
    let headless = format!("{WIKI}{}", service("pods", "clusterIP: None, ports: [{port: 8080}]"));
    let problems = run_with(&headless, "--accept-service pods", GATE_ONLY).unwrap().problems.concat();
    assert!(problems.contains("the port 8080, which the cluster closes"), "{problems}");
}
