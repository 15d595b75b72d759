//! Rules of service meshes and network plugins that name the program's port.
//!
//! With files, clients arrive at the gate's port, or at the program's under another name. A rule that does not name that port too would
//! admit everyone or nobody. The operator repeats only NetworkPolicies.

use outrigger_resources::cluster::validate::Route;
use serde_json::{Value, json};

use super::workload::is_selected;
use super::{Draft, text, title};
use crate::check::input::Object;

/// The API groups whose objects name the ports of pods, each with its kind if the others name those of Services.
pub(crate) const POLICIES: [(&str, Option<&str>); 11] = [
    ("cilium.io", None),
    ("crd.antrea.io", None),
    ("crd.projectcalico.org", None),
    ("kuma.io", None),
    ("networking.istio.io", Some("EnvoyFilter")),
    ("networking.istio.io", Some("Sidecar")),
    ("policy.linkerd.io", Some("Server")),
    ("policy.networking.k8s.io", None),
    ("projectcalico.org", None),
    ("security.istio.io", None),
    ("specs.smi-spec.io", None),
];

/// A pod's annotations that list inbound ports.
const PORT_LISTS: [&str; 6] = [
    "config.linkerd.io/opaque-ports",
    "config.linkerd.io/proxy-require-identity-inbound-ports",
    "config.linkerd.io/skip-inbound-ports",
    "traffic.kuma.io/exclude-inbound-ports",
    "traffic.sidecar.istio.io/excludeInboundPorts",
    "traffic.sidecar.istio.io/includeInboundPorts",
];

/// Adds the gates to the pod's annotations, and reports the objects that lack them. Those of any namespace count, such as Istio's root one.
pub(super) fn check(draft: &mut Draft, source: &Object, objects: &[Object]) {
    let policies = Vec::from_iter(objects.iter().filter(|it| is_policy(it) && may_select(it, source)));
    for route in draft.routes() {
        let number = route.gate.unwrap_or(route.program);
        let annotations =
            draft.spec.get_mut("template").and_then(|it| it.pointer_mut("/metadata/annotations"));
        for (key, list) in annotations.and_then(Value::as_object_mut).into_iter().flatten() {
            if PORT_LISTS.contains(&key.as_str()) && misses(list, &route) {
                *list = json!(format!("{},{number}", text(list, "")));
            }
        }
        for policy in &policies {
            let is_missed = policy
                .value
                .as_object()
                .into_iter()
                .flatten()
                .any(|(field, value)| field.starts_with("spec") && has_rule_that_misses(value, &route));
            if is_missed && !policies.iter().any(|other| is_server_for_gate(other, policy, &route)) {
                draft.problems.push(format!(
                    "the {} has a rule for the program's port {}, but clients will arrive at the port {} ({number}): name that port in the rule \
                     too, or in a second Linkerd Server",
                    title(policy),
                    route.program,
                    route.name
                ));
            }
        }
    }
}

fn is_policy(object: &Object) -> bool {
    let group = text(&object.value, "/apiVersion").split('/').next();
    POLICIES.iter().any(|(known, kind)| group == Some(known) && (kind.is_none() || object.kind() == *kind))
}

/// True unless the policy has a selector of a known form that excludes the pods.
fn may_select(policy: &Object, source: &Object) -> bool {
    let field = |pointer: &str| policy.value.pointer(pointer).filter(|it| it.is_object()).cloned();
    let selector = field("/spec/podSelector")
        .or_else(|| field("/spec/selector"))
        .or_else(|| Some(json!({"matchLabels": field("/spec/workloadSelector/labels")?})));
    // Cilium's selectors also match labels that no pod has, such as its namespace. Those begin with a source or with `io.`.
    let is_plain =
        |selector: &Value| words(selector, true).iter().all(|it| !it.contains(':') && !it.starts_with("io."));
    let selector = selector.or_else(|| field("/spec/endpointSelector").filter(is_plain));
    selector.is_none_or(|selector| is_selected(Some(&selector), source))
}

/// A Linkerd Server has one port, so the gate's may be in another one.
fn is_server_for_gate(other: &Object, policy: &Object, route: &Route) -> bool {
    let is_open = |server: &Object| !["", "deny"].contains(&text(&server.value, "/spec/accessPolicy"));
    let access = [other, policy].map(|server| server.value.pointer("/spec/accessPolicy"));
    [other, policy]
        .iter()
        .all(|server| server.kind() == Some("Server") && server.value.pointer("/spec/podSelector").is_some())
        && other.shares_namespace(policy)
        && (!is_open(other) || access[0] == access[1])
        && other.value.pointer("/spec/port").is_some_and(|port| names_entry(&words(port, false), route))
}

/// Looks at each field that has "port" in its name, and at Istio's conditions on `destination.port`.
fn has_rule_that_misses(value: &Value, route: &Route) -> bool {
    let is_condition = text(value, "/key") == "destination.port";
    let mut fields =
        value.as_object().into_iter().flatten().filter(|(field, _)| !field.starts_with("egress"));
    let in_fields = fields.any(|(field, inner)| {
        if is_condition || field.to_lowercase().contains("port") {
            misses(inner, route)
        } else {
            has_rule_that_misses(inner, route)
        }
    });
    in_fields || value.as_array().into_iter().flatten().any(|inner| has_rule_that_misses(inner, route))
}

/// Whether these ports include the program's, but not the one that clients arrive at.
fn misses(ports: &Value, route: &Route) -> bool {
    let words = words(ports, false);
    names(&words, route.program, route.program_name.as_deref()) && !names_entry(&words, route)
}

fn names_entry(words: &[String], route: &Route) -> bool {
    names(words, route.gate.unwrap_or(route.program), Some(&route.name))
}

fn names(words: &[String], number: u16, name: Option<&str>) -> bool {
    words.iter().any(|word| {
        let (first, last) = word.split_once(['-', ':']).unwrap_or((word, word));
        let range = first.parse::<u16>().ok().zip(last.parse::<u16>().ok());
        range.map_or(Some(word.as_str()) == name, |(first, last)| (first..=last).contains(&number))
    })
}

/// The texts and numbers in a value, with a range as `FIRST-LAST`. Keys count if they are numbers, or with `all_keys`.
fn words(value: &Value, all_keys: bool) -> Vec<String> {
    match value {
        Value::String(list) => list.split(',').map(|word| word.trim().to_owned()).collect(),
        Value::Number(number) => vec![number.to_string()],
        Value::Array(items) => items.iter().flat_map(|item| words(item, all_keys)).collect(),
        Value::Object(fields) => {
            let word = |field: &str| words(fields.get(field)?, false).pop();
            let ranges = [("port", "endPort"), ("start", "end")]
                .into_iter()
                .filter_map(|(first, last)| Some(format!("{}-{}", word(first)?, word(last)?)));
            let keys = fields.keys().filter(|key| all_keys || key.parse::<u16>().is_ok()).cloned();
            fields.values().flat_map(|inner| words(inner, all_keys)).chain(keys).chain(ranges).collect()
        }
        Value::Null | Value::Bool(_) => Vec::new(),
    }
}
