//! How the workload and its Services change. Each change can be made twice. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::Selector;
use ring::digest::{SHA256, digest as sha};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::fields::{annotation, owner, set};
use super::record::{Record, Switch};
use crate::convert::{items, text};

/// A scheduling gate. With it, scaling the old workload up or applying its manifest again starts no program on the outdated files.
pub(super) const GATE: &str = "outrigger.dev/replaced-by-raftcluster";
pub(super) const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
const GATES: &str = "/spec/template/spec/schedulingGates";

pub(super) fn is_owned_by(object: &Value, owner: &Value) -> bool {
    items(object, "/metadata/ownerReferences")
        .iter()
        .any(|it| text(it, "/uid") == text(owner, "/metadata/uid"))
}

/// A workload's selector, as a list request takes it.
pub(super) fn selector(workload: &Value) -> String {
    let selector = workload.pointer("/spec/selector").and_then(|it| LabelSelector::deserialize(it).ok());
    selector.and_then(|it| Selector::try_from(it).ok()).unwrap_or_default().to_string()
}

/// Whether a pod's containers run, or may still start.
pub(super) fn may_run(pod: &Value) -> bool {
    !["Succeeded", "Failed"].contains(&text(pod, "/status/phase"))
        && !items(pod, "/spec/schedulingGates").contains(&gate())
}

/// Whether the workload's controller has acted on its latest spec.
pub(super) fn is_observed(workload: &Value) -> bool {
    let number = |pointer: &str| workload.pointer(pointer).and_then(Value::as_i64);
    number("/status/observedGeneration") >= number("/metadata/generation")
}

/// Identifies the pod template, with the gate or without.
pub(super) fn digest(workload: &Value) -> String {
    let mut plain = workload.clone();
    set_gate(&mut plain, false);
    let mut template = plain.pointer("/spec/template").cloned().unwrap_or_default();
    template.sort_all_objects();
    sha(&SHA256, template.to_string().as_bytes())
        .as_ref()
        .iter()
        .take(16)
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// A rollout would give the old pod another label than the Services have meanwhile.
pub(super) fn pause(workload: &mut Value, is_paused: bool) {
    if text(workload, "/kind") == "Deployment" {
        set(workload, "/spec/paused", json!(is_paused.then_some(true)));
    }
}

pub(super) fn stop(workload: &mut Value, record: &Record) -> Result<(), String> {
    if digest(workload) != record.digest {
        return Err("the workload's pod template has been changed since the plan was made".to_owned());
    }
    pause(workload, false);
    set_gate(workload, true);
    set(workload, "/spec/replicas", json!(0));
    Ok(())
}

/// Undoes [`pause`] and [`stop`].
pub(super) fn start(workload: &mut Value) {
    if items(workload, GATES).contains(&gate()) {
        set(workload, "/spec/replicas", json!(1));
    }
    pause(workload, false);
    set_gate(workload, false);
}

fn gate() -> Value {
    json!({"name": GATE})
}

fn set_gate(workload: &mut Value, is_closed: bool) {
    let others = items(workload, GATES).iter().filter(|it| **it != gate()).cloned();
    let gates = Vec::from_iter(others.chain(is_closed.then(gate)));
    set(workload, GATES, json!((!gates.is_empty()).then_some(gates)));
}

/// The new pods have the old one's labels, and must get no clients yet.
pub(super) fn narrow(service: &mut Value, [key, value]: &[String; 2]) {
    set(service, &format!("/spec/selector/{}", key.replace('/', "~1")), json!(value));
}

/// Points a Service to the new program. The operator maintains the main one from now on.
pub(super) fn switch(service: &mut Value, Switch { new, is_main, .. }: &Switch, cluster: &Value) {
    if is_owned_by(service, cluster) {
        return;
    }
    for field in ["selector", "ports"] {
        set(service, &format!("/spec/{field}"), json!(new.get(field)));
    }
    if *is_main {
        set(service, "/metadata/ownerReferences", json!([owner(cluster, true)]));
        // `kubectl apply --prune` would delete it once it is no longer among the manifests.
        set(service, &annotation(LAST_APPLIED), Value::Null);
    }
}

/// Takes the main Service away from the operator, so that it outlasts the cluster with its IP.
pub(super) fn disown(service: &mut Value, switch: &Switch) {
    copy(service, switch, &["/metadata/labels", "/metadata/annotations", "/metadata/ownerReferences"]);
}

/// Undoes [`narrow`] and [`switch`], and what the operator has added to the spec.
pub(super) fn restore(service: &mut Value, switch: &Switch) {
    // Its addresses may have changed, if somebody has deleted it meanwhile.
    let all = [
        "/spec/selector",
        "/spec/ports",
        "/spec/type",
        "/spec/externalTrafficPolicy",
        "/spec/publishNotReadyAddresses",
    ];
    copy(service, switch, if switch.is_main { &all } else { &["/spec/selector", "/spec/ports"] });
}

fn copy(service: &mut Value, Switch { old, .. }: &Switch, pointers: &[&str]) {
    pointers.iter().for_each(|pointer| set(service, pointer, json!(old.pointer(pointer))));
}

/// An object as a manifest, from which it can be created again.
pub(super) fn manifest(object: &Value) -> Value {
    let mut manifest = object.clone();
    for field in ["uid", "resourceVersion", "generation", "creationTimestamp", "managedFields", "finalizers"]
    {
        set(&mut manifest, &format!("/metadata/{field}"), Value::Null);
    }
    set(&mut manifest, "/status", Value::Null);
    manifest
}
