//! An upgrade from 696bd0b restarts no application.
//!
//! `released.json` is that release's pod template for the manifest below. Never adapt it: a difference restarts every user's pods.

use super::*;
use crate::cluster::in_place::{ImageChange, Recreate};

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
fn a_pod_of_the_last_release_is_updated_in_place() {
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
