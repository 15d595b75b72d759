//! The Services that select a singleton's pods. The main one becomes the leader Service, and no other may lead to the standby.

use outrigger_resources::cluster::build::LEADER_LABEL;
use outrigger_resources::cluster::validate::Route;
use serde_json::{Map, Value, json};

use super::release::Replacement;
use super::workload::{first_pod, is_config_of, is_selected, own_metadata};
use super::{Convert, Draft, identity, items, text, title};
use crate::check::input::Object;

/// A Service's fields that the API server fills in, or that the leader Service has.
const IMPLIED: [&str; 7] =
    ["allocateLoadBalancerNodePorts", "clusterIP", "clusterIPs", "ipFamilies", "ports", "selector", "type"];
const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
/// Fields that make no difference to the clients of a single pod.
const HARMLESS: [&str; 4] =
    ["healthCheckNodePort", "sessionAffinity", "sessionAffinityConfig", "trafficDistribution"];

/// Removes the workload's main Service from `objects`, and makes it the leader Service.
pub(super) fn take(
    draft: &mut Draft,
    how: &Convert,
    source: &Object,
    objects: &mut Vec<Object>,
) -> Result<Option<Object>, String> {
    let own = Vec::from_iter(objects.iter().filter(|it| is_service_of(it, source)));
    if let Some(name) =
        how.choices.accept_service.iter().find(|name| own.iter().all(|it| it.name() != Some(name.as_str())))
    {
        return Err(format!(
            "--accept-service {name}: no Service of that name selects the pods; correct or remove the flag"
        ));
    }
    for service in own {
        check_users(draft, service, source, objects);
        if is_headless(service) {
            ask(draft, how, service, &headless_change(service, source));
        }
    }
    let usable = objects.iter().enumerate().filter(|(_, object)| {
        is_service_of(object, source) && !items(&object.value, "/spec/ports").is_empty()
    });
    let rank = |service: &Object| {
        let has_tcp = items(&service.value, "/spec/ports")
            .iter()
            .any(|port| ["", "TCP"].contains(&text(port, "/protocol")));
        let is_exposed = !["", "ClusterIP"].contains(&text(&service.value, "/spec/type"));
        (is_headless(service), service.name() != source.name(), !has_tcp, is_exposed)
    };
    let Some((index, _)) = usable.min_by_key(|(_, it)| rank(it)) else {
        let containers = items(&source.value, "/spec/template/spec/containers");
        // A worker has no clients. A release and an adoption have every Service that there is.
        let has_ports = containers.iter().any(|container| !items(container, "/ports").is_empty());
        if has_ports && (how.release || how.is_adoption || how.no_service) {
            draft.notes.push("no Service selects these pods: clients can use the leader Service, which has the RaftCluster's name with -leader".to_owned());
        } else if has_ports {
            draft.problems.push("the input has no Service for these pods, and one that stays as it is would send clients to the standby too: \
                 add it to the input, or pass --no-service if there is none".to_owned());
        }
        return Ok(None);
    };
    let mut service = objects.remove(index);
    draft.notes.extend(is_headless(&service).then(|| new_ip_note(&service)));
    // To Kubernetes, a target port of 0 means that there is none.
    let ports = service.value.pointer_mut("/spec/ports").and_then(Value::as_array_mut);
    for port in ports.into_iter().flatten().filter_map(Value::as_object_mut) {
        port.retain(|field, value| field != "targetPort" || (*value != 0 && *value != ""));
    }
    let leader = leader_service(draft, how, &service);
    draft.spec.insert("leaderService".to_owned(), Value::Object(leader));
    if draft.routes().iter().any(|route| route.gate.is_some()) {
        draft.notes.push("over TCP, the program sees its own pod's IP as every client's address, unless spec.leaderService has \
             externalTrafficPolicy: Local".to_owned());
    }
    Ok(Some(service))
}

/// Only the user knows whether a change of a Service loses clients.
fn ask(draft: &mut Draft, how: &Convert, service: &Object, change: &str) {
    let name = service.name().unwrap_or_default();
    if how.choices.accept_service.iter().any(|accepted| accepted == name) {
        draft.notes.push(format!("the Service {name} {change}"));
    } else {
        draft.problems.push(format!(
            "the Service {name} {change}: pass --accept-service {name} if none of its clients depends on that, and otherwise change them first"
        ));
    }
}

fn headless_change(service: &Object, source: &Object) -> String {
    let pod = identity::host(source).filter(|(_, subdomain)| service.name() == Some(*subdomain));
    match pod {
        Some((host, subdomain)) => {
            format!("is headless, and other pods could no longer resolve {host}.{subdomain}")
        }
        None => {
            "is headless, and a pod's address that it has given out stops answering at a failover".to_owned()
        }
    }
}

/// The API server has filled in the fields of an object that was read from it.
fn is_live(object: &Object) -> bool {
    object.value.pointer("/metadata/uid").is_some()
}

pub(super) fn new_ip_note(headless: &Object) -> String {
    let name = headless.name().unwrap_or_default();
    format!("the headless Service {name} gets an IP")
}

/// A Service will lead only to the new program, whose pods have other names.
fn check_users(draft: &mut Draft, service: &Object, source: &Object, objects: &[Object]) {
    let name = service.name().unwrap_or_default();
    let is_workload = |it: &&Object| matches!(it.kind(), Some("Deployment" | "StatefulSet" | "DaemonSet"));
    for other in objects.iter().filter(is_workload).filter(|other| is_service_of(service, other)) {
        draft.problems.push(format!(
            "the Service {name} also selects the pods of the {}, which would lose their clients: give it a selector for one workload",
            title(other)
        ));
    }
    let pod = format!("{}.{name}", first_pod(&source.value).0);
    // The name still resolves in the program's own pods.
    let users = objects.iter().filter(|it| {
        (is_workload(it) || matches!(it.kind(), Some("ConfigMap" | "CronJob"))) && !is_config_of(source, it)
    });
    for user in users.filter(|it| is_headless(service) && it.value.to_string().contains(&pod)) {
        draft.problems.push(format!(
            "the {} has the address {pod}, which will not exist: write the name of the leader Service",
            title(user)
        ));
    }
}

/// Changes the other Services, so that they select only the leader of the RaftCluster `cluster`.
pub(super) fn lead_to_leader(
    draft: &mut Draft,
    cluster: &str,
    source: &Object,
    objects: &[Object],
) -> Vec<Replacement> {
    let (routes, closed) = (draft.routes(), draft.closed_routes());
    let mut replacements = Vec::new();
    for old in objects.iter().filter(|object| is_service_of(object, source)) {
        let (name, mut new) = (old.name().unwrap_or_default(), old.value.clone());
        if let Some(selector) = new.pointer_mut("/spec/selector") {
            *selector = json!({LEADER_LABEL: cluster});
        }
        for port in new.pointer_mut("/spec/ports").and_then(Value::as_array_mut).into_iter().flatten() {
            let Some(route) = routes.iter().find(|route| is_target(route, port)) else {
                if !routes.is_empty() && !is_headless(old) && ["", "TCP"].contains(&text(port, "/protocol")) {
                    draft.notes.push(format!(
                        "the port {} of the Service {name} has no gate, so its clients fail during a handover: add it to \
                         spec.leaderService.ports with --spec-file",
                        port.get("port").unwrap_or(&Value::Null)
                    ));
                }
                continue;
            };
            // Its clients connect to the pod's IP, at the port that they have always used.
            if route.gate.is_some() && is_headless(old) {
                draft.problems.extend(closed.contains(route).then(|| format!(
                    "the headless Service {name} leads to the port {}, which the cluster closes because only its gate can wait for the files: \
                     give that Service a cluster IP, or remove the port from it",
                    route.program
                )));
                continue;
            }
            if route.gate.is_some() && text(&old.value, "/spec/externalTrafficPolicy") == "Local" {
                draft.problems.push(format!(
                    "the Service {name} would lose its clients' addresses at the gate of port {}: make it the only Service for that port",
                    route.program
                ));
            }
            if let Value::Object(port) = port {
                port.insert("targetPort".to_owned(), json!(route.name));
            }
        }
        replacements.push(Replacement { old: old.clone(), new: vec![new] });
    }
    replacements
}

fn is_target(route: &Route, port: &Value) -> bool {
    let target = port.get("targetPort").filter(|it| **it != 0 && **it != "").or_else(|| port.get("port"));
    port.get("protocol").and_then(Value::as_str).unwrap_or("TCP") == route.protocol
        && target.is_some_and(|it| {
            *it == route.program || route.program_name.as_ref().is_some_and(|name| it == name)
        })
}

pub(super) fn is_headless(service: &Object) -> bool {
    text(&service.value, "/spec/clusterIP") == "None"
}

fn is_service_of(object: &Object, source: &Object) -> bool {
    let selector = object
        .value
        .pointer("/spec/selector")
        .filter(|it| it.as_object().is_some_and(|labels| !labels.is_empty()));
    object.kind() == Some("Service")
        && is_selected(selector.map(|labels| json!({"matchLabels": labels})).as_ref(), source)
}

fn leader_service(draft: &mut Draft, how: &Convert, service: &Object) -> Map<String, Value> {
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
            || *value == json!([])
            || value == false;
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
        } else if field == "clusterIP" && !is_default && !how.is_adoption && !is_live(service) {
            ask(draft, how, service, &format!("would lose its fixed clusterIP {value}"));
        } else if HARMLESS.contains(&field.as_str()) && !is_default {
            draft.notes.push(format!(
                "spec.{field} of the Service {name} is dropped, because the leader Service has no such field"
            ));
        } else if !IMPLIED.contains(&field.as_str()) && !is_default {
            ask(
                draft,
                how,
                service,
                &format!("would lose spec.{field} ({value}), because the leader Service has no such field"),
            );
        }
    }
    leader
}
