//! An upgrade from a release restarts no application.
//!
//! `released.json` is the pod template of 696bd0b for the manifest below, and later releases have `objects/pod-templates.json`.
//! Never adapt them: a difference restarts every user's pods.

use std::collections::BTreeMap;

use super::*;
use crate::cluster::in_place::{ImageChange, Recreate};
use crate::releases;

fn manifest() -> Value {
    json!({
        "application": {"limit": "16Mi"},
        "consensus": {"quota": "64Mi"},
        "template": {"spec": {"containers": [{"name": "app", "image": "x"}]}},
    })
}

fn compare(old: &Value, manifest: Value) -> Result<ImageChange, Recreate> {
    let new = json!({"spec": {"template": pod(&made(manifest))}});
    ImageChange::between(json!({"spec": {"template": old}}), new, &ClusterName("orders".into()))
}

fn released() -> Value {
    serde_json::from_str(include_str!("released.json")).unwrap()
}

#[test]
fn a_pod_of_696bd0b_is_updated_in_place() {
    let expected = ImageChange { from: "outrigger:released".into(), to: "example.test/outrigger:1".into() };
    assert_eq!(compare(&released(), manifest()), Ok(expected), "{:#}", pod(&made(manifest())));
}

#[test]
fn a_change_of_the_users_own_placement_recreates_the_pod() {
    let mut old = released();
    old["spec"]["topologySpreadConstraints"][0]["whenUnsatisfiable"] = json!("DoNotSchedule");
    assert_eq!(compare(&old, manifest()), Err(Recreate::TemplateChanged));
    let mut manifest = manifest();
    manifest["template"]["spec"]["affinity"] = json!({"nodeAffinity": {}});
    assert_eq!(compare(&released(), manifest), Err(Recreate::TemplateChanged));
}

/// The templates of the voters and the learners, and of the arbiter if the spec has one.
fn templates(spec: &Value, defaults: Defaults, keeps_old_singleton_template: bool) -> Value {
    let is_new = defaults > Defaults::Original;
    let mut learners = Value::Null;
    let mut arbiter = None;
    let voters = rendered(spec.clone(), |blueprint| {
        blueprint.defaults = defaults;
        blueprint.keeps_old_singleton_template = keeps_old_singleton_template;
        blueprint.exposure.require_auth = is_new && spec.get("auth").is_some();
        if spec.get("learners").is_some() {
            learners = learner_children(*blueprint).stateful_set["spec"]["template"].take();
        }
        if spec.get("arbiter").is_some() {
            arbiter = Some(arbiter_set(*blueprint)["spec"]["template"].take());
        }
    });
    let mut templates = json!({"voters": pod(&voters), "learners": learners});
    if let Some(arbiter) = arbiter {
        templates["arbiter"] = arbiter;
    }
    templates
}

/// With `OUTRIGGER_RECORD=COMMIT`, in a checkout whose operator is that commit's, it records the templates first.
#[test]
fn recorded_pod_templates_are_rendered_unchanged() {
    if let Ok(commit) = std::env::var("OUTRIGGER_RECORD") {
        record(&commit);
    }
    for (commit, cases) in releases::recorded::<Vec<Value>>("pod-templates") {
        for case in cases {
            // c27cb4c8 had only one label, and recorded whether the cluster has it.
            let labels = match case.get("labels") {
                Some(labels) => labels.clone(),
                None if case["isNew"] == true => json!({"outrigger.dev/default-requests": "true"}),
                None => json!({}),
            };
            let set = json!({"spec": {"selector": {}, "template": case["templates"]["voters"]}});
            let cluster = RaftCluster::new("orders", serde_json::from_value(case["spec"].clone()).unwrap());
            let keeps = crate::cluster::validate::read(&cluster).0.singleton.is_some_and(|singleton| {
                keeps_old_singleton_template(
                    &singleton,
                    Some(&serde_json::from_value(set).unwrap()),
                    std::iter::empty(),
                )
            });
            let found =
                templates(&case["spec"], Defaults::of(&serde_json::from_value(labels).unwrap()), keeps);
            assert_eq!(found, case["templates"], "{} of {commit} would restart its pods", case["name"]);
        }
    }
}

fn record(commit: &str) {
    let specs = std::fs::read(releases::directory().join("record/specs.yaml")).unwrap();
    let specs: serde_json::Map<String, Value> = serde_yaml::from_slice(&specs).unwrap();
    let cases = specs.iter().flat_map(|(name, spec)| {
        [Defaults::Original, Defaults::Requests, Defaults::SidecarSizing, Defaults::LATEST].map(|defaults| {
            let labels: BTreeMap<String, String> = defaults.labels().collect();
            json!({"name": name, "labels": labels, "spec": spec, "templates": templates(spec, defaults, false)})
                .to_string()
        })
    });
    let objects = releases::directory().join(commit).join("objects");
    std::fs::create_dir_all(&objects).unwrap();
    let path = objects.join("pod-templates.json");
    assert!(!path.exists(), "a release is recorded only once");
    std::fs::write(path, format!("[\n{}\n]\n", cases.collect::<Vec<_>>().join(",\n"))).unwrap();
}
