//! The other objects of the input that refer to the workload or its pods.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt as _};
use serde::Deserialize as _;
use serde_json::{Map, Value, json};

use super::workload::own_metadata;
use super::{Draft, items, text};
use crate::check::input::Object;

/// A Service's fields that the API server fills in, or that the leader Service has.
const IMPLIED: [&str; 7] =
    ["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy", "ports", "selector", "type"];

fn is_selected(selector: Option<&Value>, source: &Object) -> bool {
    let labels = source
        .value
        .pointer("/spec/template/metadata/labels")
        .and_then(|labels| <_>::deserialize(labels).ok());
    let selector = selector.and_then(|it| Selector::try_from(LabelSelector::deserialize(it).ok()?).ok());
    selector.is_some_and(|selector| selector.matches(&labels.unwrap_or_default()))
}

fn is_service_of(object: &Object, source: &Object) -> bool {
    let selector = object
        .value
        .pointer("/spec/selector")
        .filter(|it| it.as_object().is_some_and(|labels| !labels.is_empty()));
    object.kind() == Some("Service")
        && is_selected(selector.map(|labels| json!({"matchLabels": labels})).as_ref(), source)
}

/// Removes the workload's main Service from `objects`, and makes it the leader Service.
pub(super) fn take_service(draft: &mut Draft, source: &Object, objects: &mut Vec<Object>) {
    let is_usable = |object: &Object| {
        is_service_of(object, source)
            && text(&object.value, "/spec/clusterIP") != "None"
            && !items(&object.value, "/spec/ports").is_empty()
    };
    let named = objects.iter().position(|object| is_usable(object) && object.name() == source.name());
    let Some(index) = named.or_else(|| objects.iter().position(is_usable)) else {
        return draft.notes.push("the input has no Service for these pods, so the leader Service has the container's ports: send clients there".to_owned());
    };
    let service = objects.remove(index);
    let name = service.name().unwrap_or_default();
    let mut leader = Map::from_iter([("name".to_owned(), json!(name))]);
    leader.extend(
        Some(own_metadata(&service.value))
            .filter(|it| !it.is_empty())
            .map(|it| ("metadata".to_owned(), Value::Object(it))),
    );
    for (field, value) in service.value.get("spec").and_then(Value::as_object).into_iter().flatten() {
        let is_default =
            ["None", "Cluster", ""].iter().any(|default| value == default) || *value == json!([]);
        if matches!(field.as_str(), "ports" | "type") {
            leader.insert(field.clone(), value.clone());
        } else if !IMPLIED.contains(&field.as_str()) && !is_default {
            draft.notes.push(format!(
                "spec.{field} of the Service {name} is dropped, because the leader Service has no such field"
            ));
        }
    }
    draft.spec.insert("leaderService".to_owned(), Value::Object(leader));
    draft.notes.push(format!("the operator creates the Service {name}, with a new IP address: delete the old one, and remove it from your manifests"));
}

/// Names the objects that stay, but no longer do what they did.
pub(super) fn note_affected(draft: &mut Draft, source: &Object, objects: &[Object]) {
    let singleton = draft.spec.get("singleton");
    let has_files = singleton.is_some_and(|singleton| singleton.get("files").is_some());
    for object in objects {
        let selects = |pointer: &str| is_selected(object.value.pointer(pointer), source);
        let effect = match object.kind().unwrap_or_default() {
            "Service" if singleton.is_some() && is_service_of(object, source) => {
                "also selects the standby, where the program does not run: remove it, or add its ports to spec.leaderService"
            }
            "PodDisruptionBudget" if selects("/spec/selector") => {
                "selects the same pods as the cluster's own, which blocks every eviction: remove it"
            }
            "NetworkPolicy" if has_files && selects("/spec/podSelector") => {
                "must admit the gate's ports, whose names begin with `gate`, instead of the program's"
            }
            "HorizontalPodAutoscaler"
                if Some(text(&object.value, "/spec/scaleTargetRef/name")) == source.name() =>
            {
                "scales the old workload: remove it"
            }
            _ => continue,
        };
        draft.notes.push(format!(
            "the {} {} {effect}",
            object.kind().unwrap_or_default(),
            object.name().unwrap_or_default()
        ));
    }
}
