//! The new pods have the names of the old one.

use super::*;

const QUEUE: &str = r#"
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: queue}
spec:
  serviceName: queue-pods
  template:
    spec:
      hostAliases: [{ip: 0.0.0.0, hostnames: [blocked]}]
      containers:
        - name: queue
          image: queue
          command: [sh, -c, "serve --id=${HOSTNAME##*-}"]
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: INDEX, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: NODE, value: "rabbit@$(POD).queue-pods.shop.svc.example.test"}
          volumeMounts: [{name: data, mountPath: /data, subPathExpr: "$(POD)/$(INDEX)"}]
      volumes:
        - {name: info, projected: {sources: [{downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}}]}}]}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {resources: {requests: {storage: 1Gi}}}}]
"#;

#[test]
fn what_a_stateful_set_derives_from_its_pods_name_is_constant_and_resolves() {
    let spec = spec_of(QUEUE, "-n shop");
    assert_eq!(spec["singleton"]["hostname"], "queue-0");
    let pod = &spec["template"]["spec"];
    let values = Value::from_iter(
        items(pod, "/containers/0/env").iter().take(4).map(|it| json!([it["name"], it["value"]])),
    );
    assert_eq!(values, json!([["HOSTNAME", "queue-0"], ["POD", "queue-0"], ["INDEX", "0"], ["IP", null]]));
    assert_eq!(
        pod["containers"][0]["volumeMounts"],
        json!([{"name": "data", "mountPath": "/data", "subPath": "queue-0/0"}])
    );
    assert_eq!(
        text(pod, "/volumes/0/projected/sources/0/downwardAPI/items/0/fieldRef/fieldPath"),
        "metadata.annotations['outrigger.dev/former-pod-name']"
    );
    assert_eq!(
        spec["template"]["metadata"]["annotations"],
        json!({"outrigger.dev/former-pod-name": "queue-0"})
    );
    let names = ["", ".shop", ".shop.svc", ".shop.svc.cluster.local", ".shop.svc.example.test"];
    let names = names
        .map(|end| format!("queue-0.queue-pods{end}"))
        .into_iter()
        .chain(["queue-0", "blocked"].map(str::to_owned));
    assert_eq!(pod["hostAliases"], json!([{"ip": "0.0.0.0", "hostnames": Vec::from_iter(names)}]));
    is_refused(QUEUE, "", "the manifests name no namespace");

    let own = spec_of(QUEUE, "--hostname=");
    assert_eq!(own["singleton"]["hostname"], "");
    assert_eq!(text(&own, "/template/spec/containers/0/env/0/valueFrom/fieldRef/fieldPath"), "metadata.name");
}

#[test]
fn a_fully_qualified_host_name_is_not_guessed() {
    let full = "queue-0.queue-pods.shop.svc.cluster.local";
    for manifests in [
        QUEUE.replace("${HOSTNAME##*-}", "$(hostname -f)"),
        QUEUE.replace("name: NODE,", "name: RABBITMQ_USE_LONGNAME,"),
        QUEUE.replace("      hostAliases", "      setHostnameAsFQDN: true\n      hostAliases"),
    ] {
        is_refused(&manifests, "-n shop", &format!("pass --hostname {full}"));
        assert_eq!(spec_of(&manifests, &format!("-n shop --hostname {full}"))["singleton"]["hostname"], full);
    }
    is_refused(QUEUE, "-n shop --hostname Queue_0", "spec.singleton.hostname");
}

#[test]
fn a_deployment_keeps_only_a_host_name_that_it_has_set() {
    assert!(spec_of(WIKI, "")["singleton"]["hostname"].is_null());
    let spec = spec_of(&wiki_with("hostname: rabbit"), "");
    assert_eq!(
        [&spec["singleton"]["hostname"], &spec["template"]["spec"]["hostname"]],
        [&json!("rabbit"), &Value::Null]
    );
}
