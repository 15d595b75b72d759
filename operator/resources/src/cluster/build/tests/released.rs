//! An upgrade from the previous release restarts no application whose scope stays the same.
//!
//! `objects/pod-templates.json` has that release's templates. Never adapt it: a difference restarts every user's pods.

use super::*;
use crate::releases;

/// The templates of the voters and the learners, and of the arbiter if the spec has one.
fn templates(spec: &Value) -> Value {
    let mut learners = Value::Null;
    let mut arbiter = None;
    let voters = rendered(spec.clone(), |blueprint| {
        blueprint.exposure.require_auth = spec.get("auth").is_some();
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
            assert_eq!(
                templates(&case["spec"]),
                case["templates"],
                "{} of {commit} would restart its pods",
                case["name"]
            );
        }
    }
}

fn record(commit: &str) {
    let specs = std::fs::read(releases::directory().join("record/specs.yaml")).unwrap();
    let specs: serde_json::Map<String, Value> = serde_yaml::from_slice(&specs).unwrap();
    let cases = specs
        .iter()
        .map(|(name, spec)| json!({"name": name, "spec": spec, "templates": templates(spec)}).to_string());
    let objects = releases::directory().join(commit).join("objects");
    std::fs::create_dir_all(&objects).unwrap();
    let path = objects.join("pod-templates.json");
    assert!(!path.exists(), "a release is recorded only once");
    std::fs::write(path, format!("[\n{}\n]\n", cases.collect::<Vec<_>>().join(",\n"))).unwrap();
}
