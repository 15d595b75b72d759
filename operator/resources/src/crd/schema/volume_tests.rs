//! The rules for `spec.volumeClaimTemplates`.

use serde_json::json;

use super::*;

fn template(name: &str, size: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}})
}

fn with(field: &str, value: &Value) -> Value {
    let mut changed = template("data", "2Gi");
    changed["spec"][field] = value.clone();
    changed
}

fn document(templates: &[Value], status: &Value) -> Value {
    let spec = json!({"volumeClaimTemplates": templates});
    json!({"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "db"}, "spec": spec, "status": status})
}

/// The errors of an update from one template `data` of 2Gi.
fn errors(templates: &[Value], status: &Value) -> String {
    let old = serde_json::from_value(document(&[template("data", "2Gi")], status)).unwrap();
    let found = check(&document(templates, status), Some(&old)).err().unwrap_or_default();
    found.iter().map(ToString::to_string).collect()
}

#[test]
fn a_template_is_accepted_as_kubectl_and_helm_print_it() {
    let printed = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "status": {"phase": "Pending"},
        "metadata": {"name": "data", "creationTimestamp": null, "labels": {"app": "db"}, "annotations": null},
        "spec": {
            "accessModes": ["ReadWriteOnce"], "storageClassName": null, "volumeMode": "Filesystem",
            "resources": {"requests": {"storage": 1_000_000}}, "selector": {"matchLabels": {"disk": "ssd"}},
        },
    });
    assert_eq!(errors(&[printed], &json!({})), "");
}

#[test]
fn names_must_be_unique_and_not_the_sidecars() {
    for (templates, expected) in [
        (vec![template("data", "1Gi"), template("data", "2Gi")], "two templates have the same metadata.name"),
        (vec![template("outrigger-data", "1Gi")], "reserved for the sidecar"),
        (vec![template("outrigger", "1Gi")], "reserved for the sidecar"),
        (vec![template("My.Data", "1Gi")], "lower-case"),
        (vec![template("data", "1e999")], "must be a quantity"),
    ] {
        let found = errors(&templates, &json!({}));
        assert!(found.starts_with("spec.volumeClaimTemplates") && found.contains(expected), "{found}");
    }
}

#[test]
fn existing_volumes_only_grow_and_other_changes_need_a_cluster_without_pods() {
    let running = json!({"replicas": 3, "provisionedClaimBytes": {"data": 2_u64 << 30}});
    let hibernated = json!({"replicas": 0, "provisionedClaimBytes": {"data": 2_u64 << 30}});
    let unbound = json!({"replicas": 3});
    let class = with("storageClassName", &json!("fast"));
    for (templates, status, expected) in [
        (vec![template("data", "3Gi")], &running, None),
        (vec![template("data", "2048Mi")], &running, None),
        (vec![with("volumeMode", &json!("Filesystem"))], &running, None),
        (vec![template("data", "1Gi")], &running, Some("cannot shrink")),
        (vec![template("data", "1Gi")], &hibernated, Some("cannot shrink")),
        (vec![template("data", "1Gi")], &unbound, None),
        (vec![class.clone()], &running, Some("storageClassName cannot be changed")),
        (vec![class.clone()], &hibernated, None),
        (vec![class], &unbound, None),
        (vec![with("accessModes", &json!(["ReadWriteMany"]))], &running, Some("accessModes")),
        (vec![with("selector", &json!({"matchLabels": {"a": "b"}}))], &running, Some("selector")),
        (vec![], &running, Some("added, removed or renamed")),
        (vec![template("files", "2Gi")], &running, Some("added, removed or renamed")),
        (vec![template("data", "2Gi"), template("logs", "1Gi")], &running, Some("spec.hibernated")),
        (vec![template("data", "2Gi"), template("logs", "1Gi")], &hibernated, None),
    ] {
        let found = errors(&templates, status);
        assert!(
            expected.map_or(found.is_empty(), |text| found.contains(text)),
            "{templates:?} {status}: {found}"
        );
    }
}

#[test]
fn a_size_with_a_fraction_of_a_byte_is_not_below_itself() {
    let status = json!({"replicas": 3, "provisionedClaimBytes": {"data": quantity::bytes("2.1Gi")}});
    assert_eq!(errors(&[template("data", "2.1Gi")], &status), "");
}
