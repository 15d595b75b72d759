//! A whole release in, and a whole release out.

use super::*;

const RELEASE: &str = "--release -n shop";

fn kinds(outcome: &Outcome) -> Vec<&str> {
    outcome.objects.iter().map(|object| text(object, "/kind")).collect()
}

pub(super) fn service(name: &str, fields: &str) -> String {
    format!(
        "---\n{{apiVersion: v1, kind: Service, metadata: {{name: {name}}}, spec: {{selector: {{app: wiki}}, {fields}}}}}\n"
    )
}

#[test]
fn only_the_workload_and_its_service_are_replaced() {
    let job = "--- # hook\r\nkind: Job\nmetadata: {name: wiki}\nspec:\n  mode: 0644\n  suspend: no\n  script: |\n    ---\n    a\n\n";
    let elsewhere = "---\n{apiVersion: v1, kind: Service, metadata: {name: wiki, namespace: other}}";
    let outcome = run(&format!("{WIKI}---\n# empty\n{job}{elsewhere}"), RELEASE).unwrap();
    assert_eq!(outcome.problems, [""; 0]);
    let guard = ["ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"];
    assert_eq!(
        kinds(&outcome),
        ["PersistentVolumeClaim", "RaftCluster", guard[0], guard[1], "Job", "Service"]
    );
    let claim = WIKI.split("---").next().unwrap();
    assert!(outcome.output.starts_with(&format!("---\n{claim}---\n")), "{}", outcome.output);
    assert!(outcome.output.ends_with(&format!("{job}{elsewhere}\n")), "{}", outcome.output);
    assert_eq!(outcome.cluster["spec"]["leaderService"]["name"], "wiki");

    assert!(run(&format!("{WIKI}{job}").replace('\n', "\r"), RELEASE).unwrap().output.contains("mode: 0644"));

    let list = json!({"kind": "List", "items": load::documents(WIKI).unwrap()}).to_string();
    let outcome = run(&list, &format!("{RELEASE} --no-rollback-guard")).unwrap();
    assert_eq!(kinds(&outcome), ["PersistentVolumeClaim", "RaftCluster"]);
}

#[test]
fn the_name_does_not_depend_on_the_other_objects() {
    assert_eq!(
        run(WIKI, RELEASE).unwrap().cluster["metadata"],
        json!({"name": "wiki-ha", "namespace": "shop"})
    );
    let taken = format!("{WIKI}---\n{{kind: ConfigMap, metadata: {{name: wiki-ha-client}}}}");
    is_refused(&taken, RELEASE, "ConfigMap wiki-ha-client");
    let named = run(&taken, &format!("{RELEASE} --name pair")).unwrap();
    assert_eq!((&named.cluster["metadata"]["name"], named.problems.len()), (&json!("pair"), 0));
}

#[test]
fn the_guard_outlasts_the_release_and_covers_the_old_workload_and_each_service() {
    let outcome = run(&format!("{WIKI}{}", service("ssh", "ports: [{port: 22}]")), RELEASE).unwrap();
    let [_, _, policy, binding, _] = outcome.objects.as_slice() else { panic!("{}", outcome.output) };
    for object in [policy, binding, &outcome.cluster["spec"]["leaderService"]] {
        assert_eq!(object["metadata"]["annotations"]["helm.sh/resource-policy"], "keep");
    }
    assert_eq!(binding["spec"]["policyName"], policy["metadata"]["name"]);
    let matched = &policy["spec"]["matchConstraints"];
    assert_eq!(matched["namespaceSelector"]["matchLabels"], json!({"kubernetes.io/metadata.name": "shop"}));
    let rules =
        items(matched, "/resourceRules").iter().map(|it| json!([it["resources"], it["resourceNames"]]));
    assert_eq!(
        Value::from_iter(rules),
        json!([[["deployments"], ["wiki"]], [["services"], ["ssh", "wiki"]]])
    );
    is_refused(WIKI, "--release", "pass the release's with --namespace");
}

#[test]
fn no_other_service_leads_to_the_standby_or_past_the_gate() {
    let ports = "ports: [{name: a, port: 8080}, {name: b, port: 81, targetPort: web}, {name: c, port: 22}]";
    let manifests =
        [&service("a-pods", &format!("clusterIP: None, {ports}")), "---", WIKI, &service("more", ports)]
            .concat();
    let outcome = run(&manifests, &format!("{RELEASE} --accept-service a-pods")).unwrap();
    assert_eq!(outcome.problems, [""; 0]);
    let services = outcome.objects.iter().filter(|object| object["kind"] == "Service");
    let targets = services.map(|service| {
        assert_eq!(service["spec"]["selector"], json!({"outrigger.dev/leader-of": "wiki-ha"}));
        Value::from_iter(items(service, "/spec/ports").iter().map(|port| port["targetPort"].clone()))
    });
    assert_eq!(Value::from_iter(targets), json!([[null, "web", null], ["gate-http", "gate-http", null]]));
    let local = service("public", &format!("type: NodePort, externalTrafficPolicy: Local, {ports}"));
    is_refused(&format!("{WIKI}{local}"), RELEASE, "public would lose its clients' addresses");
    let headless = WIKI.replace("spec: {selector", "spec: {clusterIP: None, selector");
    assert_eq!(
        spec_of(&headless, &format!("{RELEASE} --accept-service wiki"))["leaderService"]["name"],
        "wiki"
    );
}

#[test]
fn what_needs_an_edit_fails_a_release() {
    let other = |kind: &str, spec: &str| {
        format!("{WIKI}---\n{{kind: {kind}, metadata: {{name: own}}, spec: {spec}}}")
    };
    let egress = |rule: &str| other("NetworkPolicy", &format!("{{podSelector: {{}}, egress: [{rule}]}}"));
    let kept = "kind: Deployment\nmetadata: {annotations: {helm.sh/resource-policy: keep}, ";
    for (manifests, expected) in [
        (other("PodDisruptionBudget", "{selector: {}}"), "blocks every eviction"),
        (
            other("HorizontalPodAutoscaler", "{maxReplicas: 1, scaleTargetRef: {name: wiki}}"),
            "scales the old workload",
        ),
        (WIKI.replace("kind: Deployment\nmetadata: {", kept), "Helm would keep the Deployment wiki"),
    ] {
        is_refused(&manifests, RELEASE, expected);
        assert_eq!(run(&manifests, "").unwrap().problems, [""; 0]);
    }
    for flags in ["", RELEASE] {
        is_refused(&egress("{ports: [{port: 53}]}"), flags, "restricts the egress");
    }
    for rule in ["{}", "{ports: [{port: 53}, {port: 2380}]}"] {
        assert_eq!(run(&egress(rule), RELEASE).unwrap().problems, [""; 0]);
    }
    is_refused(SET, RELEASE, "--release is only for a singleton");
    is_refused(SET, &format!("{RELEASE} --singleton --start-empty"), "would delete the PVC");
}
