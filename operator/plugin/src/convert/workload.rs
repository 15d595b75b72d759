//! The fields that a RaftCluster shares with a Deployment or a StatefulSet.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt as _};
use serde::Deserialize as _;
use serde_json::{Map, Value, json};

use super::{Draft, items, text, yaml};
use crate::check::input::Object;

/// Labels and annotations with which a tool marks the old object as its own, or records its state.
const BOOKKEEPING: [&str; 17] = [
    "app.kubernetes.io/managed-by",
    "argocd.argoproj.io/instance",
    "argocd.argoproj.io/tracking-id",
    "cloud.google.com/neg-status",
    "deployment.kubernetes.io/",
    "helm.sh/chart",
    "helm.sh/resource-policy",
    "helm.toolkit.fluxcd.io/name",
    "kubectl.kubernetes.io/last-applied-configuration",
    "kustomize.toolkit.fluxcd.io/name",
    "meta.helm.sh/",
    "postrenderer.helm.sh/",
    "pv.kubernetes.io/",
    "volume.alpha.kubernetes.io/",
    "volume.beta.kubernetes.io/",
    "volume.kubernetes.io/",
    "volumehealth.storage.kubernetes.io/",
];

/// The fields of a pod that say where it may run. The arbiter stores the same data as the other members.
const CONFINEMENT: [&str; 6] =
    ["affinity", "nodeName", "nodeSelector", "runtimeClassName", "schedulerName", "tolerations"];
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// The position of the workload among the objects.
pub(super) fn find(objects: &[Object], wanted: Option<&str>) -> Result<usize, String> {
    let is_workload = |object: &Object| matches!(object.kind(), Some("Deployment" | "StatefulSet"));
    let label = |object: &Object| {
        format!("{}/{}", object.kind().unwrap_or_default().to_lowercase(), object.name().unwrap_or_default())
    };
    let is_wanted = |object: &Object| {
        wanted.is_none_or(|wanted| object.name() == Some(wanted) || label(object) == wanted.to_lowercase())
    };
    let all = Vec::from_iter(objects.iter().filter(|object| is_workload(object)).map(label)).join(", ");
    let mut found = objects.iter().enumerate().filter(|(_, object)| is_workload(object) && is_wanted(object));
    match (found.next(), found.next()) {
        (Some((index, _)), None) => Ok(index),
        _ if all.is_empty() => Err("the input has no Deployment or StatefulSet: pass one with -f".to_owned()),
        _ => Err(format!("the input has {all}: name exactly one with --workload")),
    }
}

fn replicas(source: &Object) -> i64 {
    source.value.pointer("/spec/replicas").and_then(Value::as_i64).unwrap_or(1)
}

/// Whether a label selector matches the workload's pods.
pub(super) fn is_selected(selector: Option<&Value>, source: &Object) -> bool {
    let labels = source.value.pointer("/spec/template/metadata/labels");
    let mut labels =
        labels.and_then(|labels| BTreeMap::<String, String>::deserialize(labels).ok()).unwrap_or_default();
    labels.extend(pod_labels(source).into_iter().map(|(key, value)| (key.to_owned(), value)));
    let selector = selector.and_then(|it| Selector::try_from(LabelSelector::deserialize(it).ok()?).ok());
    selector.is_some_and(|selector| selector.matches(&labels))
}

/// The name and the ordinal of a StatefulSet's first pod.
pub(super) fn first_pod(workload: &Value) -> (String, u64) {
    let ordinal = workload.pointer("/spec/ordinals/start").and_then(Value::as_u64).unwrap_or(0);
    (format!("{}-{ordinal}", text(workload, "/metadata/name")), ordinal)
}

/// The labels that Kubernetes adds to that pod; none for a Deployment.
pub(super) fn pod_labels(source: &Object) -> Vec<(&'static str, String)> {
    if source.kind() != Some("StatefulSet") {
        return Vec::new();
    }
    let (name, ordinal) = first_pod(&source.value);
    vec![("statefulset.kubernetes.io/pod-name", name), ("apps.kubernetes.io/pod-index", ordinal.to_string())]
}

/// Whether the workload's pods may read this ConfigMap.
pub(super) fn is_config_of(source: &Object, other: &Object) -> bool {
    let template = source.value.pointer("/spec/template/spec").unwrap_or(&Value::Null);
    other.kind() == Some("ConfigMap") && other.name().is_some_and(|name| names_config_map(template, name))
}

fn names_config_map(value: &Value, name: &str) -> bool {
    let mut inner = value.as_object().into_iter().flat_map(Map::values).chain(items(value, ""));
    ["/configMap/name", "/configMapRef/name", "/configMapKeyRef/name"]
        .iter()
        .any(|field| text(value, field) == name)
        || inner.any(|inner| names_config_map(inner, name))
}

/// The pod's volume of this name; null for a claim template.
pub(super) fn pod_volume<'a>(workload: &'a Value, name: &str) -> &'a Value {
    items(workload, "/spec/template/spec/volumes")
        .iter()
        .find(|volume| text(volume, "/name") == name)
        .unwrap_or(&Value::Null)
}

pub(super) fn is_scaled_by(source: &Object, other: &Object) -> bool {
    other.kind() == Some("HorizontalPodAutoscaler")
        && Some(text(&other.value, "/spec/scaleTargetRef/name")) == source.name()
}

pub(super) fn is_singleton(source: &Object, others: &[Object], wanted: Option<bool>) -> Result<bool, String> {
    // A chart with an autoscaler leaves out `replicas`.
    let is_autoscaled = others.iter().any(|other| {
        is_scaled_by(source, other) && other.value.pointer("/spec/maxReplicas") != Some(&json!(1))
    });
    let question = |state: &str| {
        format!(
            "{} has {state}: pass --singleton to run its program in one pod at a time, or --singleton=false to run it in all",
            source.name().unwrap_or_default()
        )
    };
    match (wanted, replicas(source)) {
        (Some(wanted), _) => Ok(wanted),
        (None, 1) if is_autoscaled => Err(question("a HorizontalPodAutoscaler")),
        (None, 1) => Ok(true),
        (None, 2..) if source.kind() == Some("StatefulSet") => Ok(false),
        (None, count) => Err(question(&format!("{count} replicas"))),
    }
}

pub(super) fn draft(source: &Object, is_singleton: bool) -> Result<Draft, String> {
    let mut draft = Draft { metadata: own_metadata(&source.value), ..Draft::default() };
    draft
        .metadata
        .extend(source.namespace.clone().map(|namespace| ("namespace".to_owned(), json!(namespace))));
    let fields =
        source.value.get("spec").and_then(Value::as_object).filter(|spec| spec.contains_key("template"));
    for (field, value) in
        fields.ok_or("the workload has no spec.template: pass the whole manifest, not a patch")?
    {
        match field.as_str() {
            "template" => drop(draft.spec.insert(field.clone(), yaml::typed_template(value))),
            "minReadySeconds" | "volumeClaimTemplates" => {
                drop(draft.spec.insert(field.clone(), value.clone()))
            }
            "serviceName" if !is_singleton && value != "" => {
                drop(draft.spec.insert(field.clone(), value.clone()))
            }
            "ordinals" if !is_singleton && value.get("start").is_some_and(|start| start != 0) => {
                return Err("spec.ordinals.start is not 0, so the new pods would mount other PVCs: this StatefulSet cannot be converted".to_owned());
            }
            "updateStrategy" if text(value, "/type") == "OnDelete" => {
                drop(draft.spec.insert(field.clone(), json!({"type": "OnDelete"})))
            }
            _ => draft.notes.extend(
                dropped(field, value, is_singleton)
                    .map(|effect| format!("spec.{field} is dropped: {effect}")),
            ),
        }
    }
    for claim in
        draft.spec.get_mut("volumeClaimTemplates").and_then(Value::as_array_mut).into_iter().flatten()
    {
        claim
            .as_object_mut()
            .into_iter()
            .for_each(|claim| claim.retain(|field, _| matches!(field.as_str(), "metadata" | "spec")));
    }
    let replicas = if is_singleton { 2 } else { replicas(source) };
    draft.spec.insert("replicas".to_owned(), json!(replicas));
    if replicas % 2 == 0 {
        draft.spec.insert("arbiter".to_owned(), arbiter(source));
    }
    Ok(draft)
}

fn arbiter(source: &Object) -> Value {
    let pod = source.value.pointer("/spec/template/spec").and_then(Value::as_object);
    let mut pod = pod.cloned().unwrap_or_default();
    // Terms that only prefer a place, or spread the workload's own pods, confine nothing. The arbiter has its own preference for that.
    if let Some(Value::Object(affinity)) = pod.get_mut("affinity")
        && let Some(apart) = affinity.remove("podAntiAffinity")
    {
        let terms = items(&apart, &format!("/{REQUIRED}")).iter();
        let terms = Vec::from_iter(terms.filter(|term| !is_selected(term.get("labelSelector"), source)));
        affinity
            .extend((!terms.is_empty()).then(|| ("podAntiAffinity".to_owned(), json!({REQUIRED: terms}))));
    }
    let defaults = [json!({}), json!([]), json!(""), json!("default-scheduler")];
    pod.retain(|field, value| CONFINEMENT.contains(&field.as_str()) && !defaults.contains(value));
    if pod.is_empty() { json!({}) } else { json!({"template": {"spec": pod}}) }
}

/// Whether Kubernetes deletes a StatefulSet's PVCs when that is deleted or scaled down.
pub(super) fn deletes_claims(policy: &Value) -> bool {
    ["/whenDeleted", "/whenScaled"].into_iter().any(|when| text(policy, when) == "Delete")
}

/// What changes without a field; `None` if nothing does that the user has chosen.
fn dropped(field: &str, value: &Value, is_singleton: bool) -> Option<&'static str> {
    match field {
        "replicas" | "selector" | "revisionHistoryLimit" | "ordinals" | "serviceName" | "strategy" => None,
        "podManagementPolicy" => (!is_singleton && value != "Parallel")
            .then_some("all pods start at once, because one cannot form a quorum"),
        "paused" => (value == true).then_some("a paused RaftCluster would create no pods"),
        "progressDeadlineSeconds" => {
            (value != 600).then_some("a singleton has spec.singleton.progressDeadlineSeconds")
        }
        "updateStrategy" => {
            let is_partitioned =
                value.pointer("/rollingUpdate/partition").is_some_and(|partition| partition != 0);
            is_partitioned.then_some("instead of a partition, use the type OnDelete or spec.paused")
        }
        "persistentVolumeClaimRetentionPolicy" => (!is_singleton && deletes_claims(value))
            .then_some("the PVCs are retained, so that you can go back; set it again afterwards"),
        _ => Some("a RaftCluster has no such field"),
    }
}

/// An object without what a live one has gathered.
pub(super) fn manifest(object: &Value) -> Value {
    let mut metadata = own_metadata(object);
    for field in ["name", "namespace"] {
        metadata
            .extend(object.pointer(&format!("/metadata/{field}")).map(|it| (field.to_owned(), it.clone())));
    }
    json!({"apiVersion": object.get("apiVersion"), "kind": object.get("kind"), "metadata": metadata, "spec": object.get("spec")})
}

/// An object's labels and annotations.
pub(super) fn own_metadata(object: &Value) -> Map<String, Value> {
    let kept = |kind: &str| {
        let mut entries = object.get("metadata")?.get(kind)?.as_object()?.clone();
        entries.retain(|key, _| !BOOKKEEPING.iter().any(|prefix| key.starts_with(prefix)));
        (!entries.is_empty()).then(|| (kind.to_owned(), Value::Object(entries)))
    };
    ["labels", "annotations"].into_iter().filter_map(kept).collect()
}
