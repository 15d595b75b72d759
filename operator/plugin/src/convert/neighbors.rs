//! The other objects of the input that refer to the workload or its pods.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt as _};
use outrigger_resources::cluster::validate::{Route, routes};
use outrigger_resources::crd::RaftClusterSpec;
use serde::Deserialize as _;
use serde_json::{Map, Value, json};

use super::workload::{is_scaled_by, own_metadata};
use super::{Draft, items, text};
use crate::check::input::Object;

/// A Service's fields that the API server fills in, or that the leader Service has.
const IMPLIED: [&str; 7] =
    ["allocateLoadBalancerNodePorts", "clusterIP", "clusterIPs", "ipFamilies", "ports", "selector", "type"];
const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";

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
        let containers = items(&source.value, "/spec/template/spec/containers");
        // A worker has no clients.
        if containers.iter().all(|container| items(container, "/ports").is_empty()) {
            return;
        }
        return draft.notes.push("the input has no Service with a cluster IP for these pods: send clients to the leader Service, which has the RaftCluster's name \
             with -leader, and the container's ports".to_owned());
    };
    let mut service = objects.remove(index);
    // To Kubernetes, a target port of 0 means that there is none.
    let ports = service.value.pointer_mut("/spec/ports").and_then(Value::as_array_mut);
    for port in ports.into_iter().flatten().filter_map(Value::as_object_mut) {
        port.retain(|field, value| field != "targetPort" || (*value != 0 && *value != ""));
    }
    let has_ranges =
        service.value.pointer("/metadata/annotations").is_some_and(|all| all.get(SOURCE_RANGES).is_some());
    let name = service.name().unwrap_or_default();
    let mut leader = Map::from_iter([("name".to_owned(), json!(name))]);
    leader.extend(
        Some(own_metadata(&service.value))
            .filter(|it| !it.is_empty())
            .map(|it| ("metadata".to_owned(), Value::Object(it))),
    );
    for (field, value) in service.value.get("spec").and_then(Value::as_object).into_iter().flatten() {
        let is_default = ["None", "Cluster", "SingleStack", ""].iter().any(|default| value == default)
            || *value == json!([]);
        if matches!(field.as_str(), "ports" | "type") || (field == "externalTrafficPolicy" && !is_default) {
            leader.insert(field.clone(), value.clone());
        } else if field == "loadBalancerSourceRanges" && !is_default && !has_ranges {
            draft.problems.push(format!(
                "the leader Service has no loadBalancerSourceRanges, so anybody could reach {name}: set the ranges in its annotation \
                 {SOURCE_RANGES} if your cloud honors that, or use the type ClusterIP behind an Ingress"
            ));
        } else if field == "loadBalancerClass" && !is_default {
            draft.problems.push(format!(
                "the leader Service has no loadBalancerClass, so {name} would get the default load balancer, which may be public: use the \
                 type ClusterIP behind an Ingress"
            ));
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
    let spec = RaftClusterSpec::deserialize(json!(draft.spec)).ok();
    let routes = spec.as_ref().map(routes).unwrap_or_default();
    if routes.iter().any(|route| route.gate.is_some()) {
        draft.notes.push("over TCP, the program sees its own pod's IP as every client's address, unless spec.leaderService has \
             externalTrafficPolicy: Local".to_owned());
    }
    let policy = policy_advice(&routes);
    for object in objects {
        let selects = |pointer: &str| is_selected(object.value.pointer(pointer), source);
        let effect = match object.kind().unwrap_or_default() {
            "Service" if singleton.is_some() && is_service_of(object, source) => {
                "also selects the standby, where the program does not run: remove it, add the ports that you need to spec.leaderService under \
                 unique names, and send its clients and Ingresses there"
            }
            "PodDisruptionBudget" if selects("/spec/selector") => {
                "selects the same pods as the cluster's own, which blocks every eviction: remove it"
            }
            "NetworkPolicy" if selects("/spec/podSelector") => &policy,
            _ if is_scaled_by(source, object) => "scales the old workload: remove it",
            _ => continue,
        };
        draft.notes.push(format!(
            "the {} {} {effect}",
            object.kind().unwrap_or_default(),
            object.name().unwrap_or_default()
        ));
    }
}

fn policy_advice(routes: &[Route]) -> String {
    let peers = "selects the new pods: if it restricts egress, it must allow DNS, and port 2380 between them";
    let replace = |route: &Route| {
        format!(
            "; where its ingress rules name port {}, replace that with {}, or clients are refused",
            route.program, route.name
        )
    };
    routes.iter().map(replace).fold(peers.to_owned(), |advice, more| advice + &more)
}

/// Says what becomes of a singleton's old workload and of its PVCs.
pub(super) fn note_claims(draft: &mut Draft, source: &Object, objects: &[Object]) {
    let Some(singleton) = draft.spec.get("singleton") else { return };
    let old = format!("{} {}", source.kind().unwrap_or_default(), source.name().unwrap_or_default());
    draft
        .notes
        .push(format!("remove the {old} from your manifests, or it runs a second copy of the program. Keep applying the objects that no note \
         names, such as ServiceAccounts and Secrets"));
    let files = text(singleton, "/files/volume");
    let advice = if singleton.pointer("/files/waitForImport").is_some() {
        "keep it until its files are imported"
    } else {
        "it starts without those files"
    };
    if items(&source.value, "/spec/volumeClaimTemplates")
        .iter()
        .any(|claim| text(claim, "/metadata/name") == files)
    {
        let name = source.name().unwrap_or_default();
        draft.notes.push(format!("the program no longer uses the PVC {files}-{name}-0: {advice}"));
    }
    for volume in items(&source.value, "/spec/template/spec/volumes") {
        let claim = text(volume, "/persistentVolumeClaim/claimName");
        let is_claim =
            |object: &&Object| object.kind() == Some("PersistentVolumeClaim") && object.name() == Some(claim);
        if claim.is_empty() {
            continue;
        }
        if files == text(volume, "/name") {
            draft.notes.push(format!("the program no longer uses the PVC {claim}: {advice}"));
            for user in objects.iter().filter(|object| mounts(&object.value, claim)) {
                draft.notes.push(format!(
                    "the {} {} mounts that PVC, and would see only the old files: for backups, use spec.backup instead",
                    user.kind().unwrap_or_default(),
                    user.name().unwrap_or_default()
                ));
            }
        } else if objects.iter().find(is_claim).is_some_and(|it| {
            items(&it.value, "/spec/accessModes").iter().all(|mode| !text(mode, "").ends_with("Many"))
        }) {
            draft.problems.push(format!("two nodes cannot mount the PVC {claim}: give it the access mode ReadWriteMany, or store its volume with --files"));
        }
    }
}

/// Whether a pod template anywhere in an object has the PVC.
fn mounts(value: &Value, claim: &str) -> bool {
    let inner = value.as_object().into_iter().flat_map(Map::values).chain(items(value, ""));
    text(value, "/persistentVolumeClaim/claimName") == claim
        || inner.into_iter().any(|inner| mounts(inner, claim))
}
