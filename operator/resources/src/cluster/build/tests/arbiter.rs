//! The arbiter's StatefulSet.

use super::*;
use crate::cluster::headless::arbiter_problem;

fn both(replicas: u8, arbiter: &Value) -> (Children, Value) {
    let mut set = Value::Null;
    let spec = json!({
        "replicas": replicas, "arbiter": arbiter, "singleton": {"container": "app"}, "storage": {"storageClassName": "fast"},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}],
        "template": {"metadata": {"labels": {"app": "shop"}}, "spec": {
            "nodeSelector": {"size": "large"}, "imagePullSecrets": [{"name": "registry"}], "containers": [{"name": "app", "command": ["app"]}],
        }},
    });
    (rendered(spec, |blueprint| set = arbiter_set(*blueprint)), set)
}

#[test]
fn the_arbiter_runs_only_the_sidecar_and_changes_no_other_pod() {
    let (voters, set) = both(2, &json!({}));
    assert_eq!(
        voters.stateful_set["spec"]["template"],
        both(3, &Value::Null).0.stateful_set["spec"]["template"]
    );
    assert_eq!(set["spec"]["template"], both(3, &json!({})).1["spec"]["template"]);
    let (labels, pod) = (&set["spec"]["template"]["metadata"]["labels"], &set["spec"]["template"]["spec"]);
    assert!(labels["app"].is_null() && labels[CLUSTER_LABEL] == "orders", "{labels}");
    assert!(
        pod["nodeSelector"].is_null() && pod["initContainers"].is_null() && pod["containers"][1].is_null(),
        "{pod}"
    );
    assert_eq!(pod["imagePullSecrets"][0]["name"], "registry");
    assert!(pod["containers"][0]["args"].as_array().unwrap().contains(&json!("--arbiter")));
    let claims = &set["spec"]["volumeClaimTemplates"];
    assert!(claims[0]["spec"]["storageClassName"] == "fast" && claims[1].is_null(), "{claims}");
}

#[test]
fn the_arbiter_has_its_own_placement_resources_and_storage_class() {
    let own = json!({"storageClassName": "cheap", "resources": {"requests": {"cpu": "5m"}}, "template": {"spec": {"nodeSelector": {"size": "small"}}}});
    let spec = &both(2, &own).1["spec"];
    assert_eq!(spec["volumeClaimTemplates"][0]["spec"]["storageClassName"], "cheap");
    assert_eq!(spec["template"]["spec"]["containers"][0]["resources"], own["resources"]);
    assert_eq!(spec["template"]["spec"]["nodeSelector"], own["template"]["spec"]["nodeSelector"]);
}

#[test]
fn a_headless_service_that_selects_the_applications_labels_is_reported() {
    let ((mut voters, set), name) = (both(2, &json!({})), ClusterName("orders".to_owned()));
    assert_eq!(arbiter_problem(&voters.headless, &set, &name), None);
    voters.headless.spec.as_mut().unwrap().selector = Some([("app".to_owned(), "shop".to_owned())].into());
    assert!(arbiter_problem(&voters.headless, &set, &name).unwrap().contains("app=shop"));
}
