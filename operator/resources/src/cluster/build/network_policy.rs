//! The NetworkPolicy: the peer port for the cluster's pods, its Jobs and the operator, and the client port as `spec.access` says.
//!
//! Policies are additive, and any policy that selects a pod isolates it. So the rule for all other ports depends on the user's policies. If
//! none isolates the pods, those ports were open and this policy must keep them open. If one does, this policy must not open them.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::networking::v1::{
    IPBlock, NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::Value;

use super::{Blueprint, CLIENT_PORT, HTTP_PORT, PEER_PORT, labels, policy_name};
use crate::cluster::ids::Pool;
use crate::cluster::validate::routes;
use crate::crd::AccessScope;
use crate::crd::access::{AccessPeer, Selector};

pub(super) fn policy(blueprint: Blueprint<'_>) -> NetworkPolicy {
    let name = blueprint.name();
    let rules = [
        Some(peer_port(blueprint)),
        client_port(blueprint),
        other_ports(blueprint),
        declared_ports(blueprint),
        routed_ports(blueprint),
    ];
    NetworkPolicy {
        metadata: blueprint.meta(policy_name(name)),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(selecting(labels::matching(name))),
            policy_types: Some(vec!["Ingress".to_owned()]),
            ingress: Some(rules.into_iter().flatten().chain(blueprint.gate_rules.iter().cloned()).collect()),
            ..NetworkPolicySpec::default()
        }),
    }
}

fn peer_port(blueprint: Blueprint<'_>) -> NetworkPolicyIngressRule {
    let name = blueprint.name();
    let operator = (labels::NAMESPACE_LABEL.to_owned(), blueprint.settings.operator_namespace.clone());
    let jobs = BTreeMap::from([(labels::JOB_LABEL.to_owned(), name.0.clone())]);
    let mut from = members(blueprint);
    from.extend([
        pods(jobs),
        NetworkPolicyPeer {
            namespace_selector: Some(selecting(BTreeMap::from([operator]))),
            ..Default::default()
        },
    ]);
    let mut ports = vec![range("TCP", PEER_PORT, PEER_PORT)];
    // The operator probes the sidecars that the kubelet does not probe, and a singleton renews its lease there during a sidecar update.
    let needs_http = blueprint.ready_voters.is_some() || blueprint.wanted.singleton.is_some();
    ports.extend(needs_http.then(|| range("TCP", HTTP_PORT, HTTP_PORT)));
    NetworkPolicyIngressRule { from: Some(from), ports: Some(ports) }
}

/// The pods of the voters, and of the learners if there are any.
fn members(blueprint: Blueprint<'_>) -> Vec<NetworkPolicyPeer> {
    let learners =
        (blueprint.wanted.sizes[Pool::Learners] > 0).then(|| labels::of_learners(blueprint.name()));
    [labels::matching(blueprint.name())].into_iter().chain(learners).map(pods).collect()
}

/// The rule for the scopes `Namespace` and `Peers`. Its `from` is never empty, which would admit everyone.
fn client_port(blueprint: Blueprint<'_>) -> Option<NetworkPolicyIngressRule> {
    let Blueprint { wanted, exposure, .. } = blueprint;
    // Only the user's own spec may admit clients that the user's policies do not.
    if wanted.access.is_none() && exposure.is_isolated {
        return None;
    }
    let mut from = match exposure.scope(wanted) {
        AccessScope::Namespace => vec![pods(BTreeMap::new())],
        AccessScope::Peers => members(blueprint),
        AccessScope::Pod | AccessScope::Open => return None,
    };
    from.extend(wanted.access.iter().flat_map(|access| &access.from).map(peer));
    for selected in from.iter_mut().filter(|peer| may_select_operator(peer, blueprint)) {
        exclude_operator(selected.pod_selector.get_or_insert_default());
    }
    Some(NetworkPolicyIngressRule {
        from: Some(from),
        ports: Some(vec![range("TCP", CLIENT_PORT, CLIENT_PORT)]),
    })
}

fn may_select_operator(peer: &NetworkPolicyPeer, blueprint: Blueprint<'_>) -> bool {
    let is_neighbor = blueprint.wanted.namespace == blueprint.settings.operator_namespace;
    peer.ip_block.is_none() && (is_neighbor || peer.namespace_selector.is_some())
}

/// The operator finds out whether the policy is enforced by connecting to the client port, so it must not be admitted there.
fn exclude_operator(pods: &mut LabelSelector) {
    let (key, value) = labels::OPERATOR_LABEL;
    pods.match_expressions.get_or_insert_default().push(LabelSelectorRequirement {
        key: key.to_owned(),
        operator: "NotIn".to_owned(),
        values: Some(vec![value.to_owned()]),
    });
}

/// The TCP ports from this one to the peer port are restricted, and all others stay open. `None` if no port may be opened to everyone.
fn first_closed(blueprint: Blueprint<'_>) -> Option<u16> {
    match blueprint.exposure.scope(blueprint.wanted) {
        _ if blueprint.exposure.is_isolated => None,
        AccessScope::Open => Some(PEER_PORT),
        AccessScope::Pod | AccessScope::Namespace | AccessScope::Peers => Some(CLIENT_PORT),
    }
}

/// The restricted ports. With `spec.singleton.files` they include the program's own, which the blueprint's `gate_rules` open where that is safe.
fn closed_ports(blueprint: Blueprint<'_>) -> Option<BTreeSet<(&'static str, u16)>> {
    let own = routes(blueprint.spec).into_iter().map(|route| (route.protocol, route.program));
    // Probes and metrics need the HTTP port, even if the leader Service has it too.
    let own = own.filter(|port| *port != ("TCP", HTTP_PORT));
    Some((first_closed(blueprint)?..=PEER_PORT).map(|port| ("TCP", port)).chain(own).collect())
}

/// The rule that admits everyone to the remaining ports.
fn other_ports(blueprint: Blueprint<'_>) -> Option<NetworkPolicyIngressRule> {
    let closed = closed_ports(blueprint)?;
    let mut ports = Vec::new();
    for protocol in ["TCP", "UDP", "SCTP"] {
        let mut next = Some(1);
        for &(_, closed) in closed.iter().filter(|(other, _)| *other == protocol) {
            ports.extend(next.filter(|next| *next < closed).map(|next| range(protocol, next, closed - 1)));
            next = closed.checked_add(1);
        }
        ports.extend(next.map(|next| range(protocol, next, u16::MAX)));
    }
    Some(NetworkPolicyIngressRule { from: None, ports: Some(ports) })
}

/// Admits everyone to the leader Service's target ports by name. That opens the program's own port only in a pod that holds its sends.
///
/// A gate's name is listed too, because it is the program's port in a pod that still has `externalTrafficPolicy: Local`.
///
/// If the user's policies decide who connects, it admits only the cluster's pods, to the gates: a former leader passes its clients on.
fn routed_ports(blueprint: Blueprint<'_>) -> Option<NetworkPolicyIngressRule> {
    let from = first_closed(blueprint).is_none().then(|| members(blueprint));
    let admitted = routes(blueprint.spec).into_iter().filter(|route| from.is_none() || route.gate.is_some());
    let named = admitted.map(|route| NetworkPolicyPort {
        protocol: Some(route.protocol.to_owned()),
        port: Some(IntOrString::String(route.name)),
        end_port: None,
    });
    let ports = unless_empty(named.collect())?;
    Some(NetworkPolicyIngressRule { from, ports: Some(ports) })
}

/// Repeats the open ports that the pod declares, for network plugins that ignore `endPort` and open only the first port of a range.
///
/// The HTTP port is the first of its range. The list is never empty, which would open every port.
fn declared_ports(blueprint: Blueprint<'_>) -> Option<NetworkPolicyIngressRule> {
    let closed = closed_ports(blueprint)?;
    let template = &blueprint.spec.template;
    let lists = ["/spec/initContainers", "/spec/containers"];
    let containers = lists.into_iter().filter_map(|path| template.pointer(path)?.as_array()).flatten();
    let declared = containers.filter_map(|container| container.get("ports")?.as_array()).flatten();
    let mut open: BTreeSet<(&str, u16)> = declared.filter_map(container_port).collect();
    open.insert(("TCP", CLIENT_PORT));
    open.extend(routes(blueprint.spec).iter().filter_map(|route| Some(("TCP", route.gate?))));
    open.retain(|port| !closed.contains(port));
    let ports = unless_empty(open.into_iter().map(|(protocol, port)| range(protocol, port, port)).collect())?;
    Some(NetworkPolicyIngressRule { from: None, ports: Some(ports) })
}

/// A container port's protocol and number. An invalid one is skipped, because the API server would reject the whole policy.
fn container_port(port: &Value) -> Option<(&str, u16)> {
    let number = u16::try_from(port.get("containerPort")?.as_u64()?).ok()?;
    let protocol = port.get("protocol").and_then(Value::as_str).unwrap_or("TCP");
    (number > 0 && matches!(protocol, "TCP" | "UDP" | "SCTP")).then_some((protocol, number))
}

fn peer(peer: &AccessPeer) -> NetworkPolicyPeer {
    NetworkPolicyPeer {
        pod_selector: peer.pod_selector.as_ref().map(selector),
        namespace_selector: peer.namespace_selector.as_ref().map(selector),
        ip_block: peer
            .ip_block
            .as_ref()
            .map(|block| IPBlock { cidr: block.cidr.clone(), except: unless_empty(block.except.clone()) }),
    }
}

fn selector(selector: &Selector) -> LabelSelector {
    let requirements = selector.match_expressions.iter().map(|requirement| LabelSelectorRequirement {
        key: requirement.key.clone(),
        operator: requirement.operator.clone(),
        values: unless_empty(requirement.values.clone()),
    });
    LabelSelector {
        match_expressions: unless_empty(requirements.collect()),
        ..selecting(selector.match_labels.clone())
    }
}

/// The API server omits empty lists and maps. With one, a stored selector would seem to differ.
fn unless_empty<T>(items: Vec<T>) -> Option<Vec<T>> {
    (!items.is_empty()).then_some(items)
}

fn pods(labels: BTreeMap<String, String>) -> NetworkPolicyPeer {
    NetworkPolicyPeer { pod_selector: Some(selecting(labels)), ..Default::default() }
}

fn selecting(labels: BTreeMap<String, String>) -> LabelSelector {
    LabelSelector { match_labels: (!labels.is_empty()).then_some(labels), ..LabelSelector::default() }
}

fn range(protocol: &str, first: u16, last: u16) -> NetworkPolicyPort {
    NetworkPolicyPort {
        protocol: Some(protocol.to_owned()),
        port: Some(IntOrString::Int(i32::from(first))),
        end_port: (first < last).then(|| i32::from(last)),
    }
}
