//! Applies the user's NetworkPolicies to a singleton with files.
//!
//! Such a policy names the program's port, but the leader Service leads to the gate's port, or to the program's under another name. So the
//! generated policy repeats each such ingress rule for that port, with the same sources. What it cannot repeat is reported.

use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyEgressRule, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt as _;

use super::policies::{Labels, Port, isolating, selects};
use crate::cluster::build::NAMESPACE_LABEL;
use crate::cluster::validate::Route;

/// The user's policies, and what they apply to.
#[derive(Debug)]
pub(super) struct Gate<'a> {
    pub(super) policies: Vec<&'a NetworkPolicy>,
    pub(super) namespace: &'a str,
    pub(super) routes: Vec<Route>,
    /// The labels that each pod would have while it runs the program.
    pub(super) pods: Vec<Labels>,
}

impl Gate<'_> {
    /// The rules for the generated policy. That selects all pods, so only a policy that does so too is repeated.
    pub(super) fn rules(&self) -> Vec<NetworkPolicyIngressRule> {
        let selects_all =
            |policy: &&&NetworkPolicy| self.pods.iter().all(|pod| isolating(policy, pod).is_some());
        let repeat = |rule: &NetworkPolicyIngressRule| {
            let missing =
                self.routes.iter().filter(|route| admits_only_program(rule.ports.as_deref(), route));
            let ports: Vec<_> = missing.map(by_name).collect();
            (!ports.is_empty())
                .then(|| NetworkPolicyIngressRule { from: rule.from.clone(), ports: Some(ports) })
        };
        self.policies
            .iter()
            .filter(selects_all)
            .flat_map(|policy| ingress(policy))
            .filter_map(repeat)
            .collect()
    }

    /// Why clients of the leader Service are refused, and the remedy.
    ///
    /// `generated` are the rules that the generated policy repeats, and `isolated` has the labels of all of the cluster's pods.
    pub(super) fn problem(
        &self,
        generated: &[NetworkPolicyIngressRule],
        isolated: &[Labels],
    ) -> Option<String> {
        let isolates = |policy: &&&NetworkPolicy| {
            isolated.iter().chain(&self.pods).any(|pod| isolating(policy, pod).is_some())
        };
        let names: Vec<String> =
            self.policies.iter().filter(isolates).map(|policy| policy.name_any()).collect();
        let closed =
            self.pods.iter().filter(|_| !names.is_empty()).find_map(|pod| self.closed_route(pod, generated));
        let (policy, route, direction) = match closed {
            Some(route) => (names.join(", "), route, "ingress"),
            None => self
                .policies
                .iter()
                .find_map(|policy| Some((policy.name_any(), self.blocked_route(policy)?, "egress")))?,
        };
        let Route { name, protocol, .. } = route;
        Some(format!(
            "NetworkPolicy {policy} keeps clients from the leader Service: allow their {direction} to the pods' {protocol} port {name}, \
             which is {}",
            entry(route).number
        ))
    }

    /// A route that no client can use in this pod. That counts only if the program's own port admits some, or if all routes are closed.
    fn closed_route(&self, pod: &Labels, generated: &[NetworkPolicyIngressRule]) -> Option<&Route> {
        let selecting = self.policies.iter().filter(|policy| isolating(policy, pod).is_some());
        let rules: Vec<_> = selecting.flat_map(|policy| ingress(policy)).chain(generated).collect();
        let is_admitted = |port: Port<'_>| rules.iter().any(|rule| port.is_in(rule.ports.as_deref()));
        let closed: Vec<&Route> = self.routes.iter().filter(|route| !is_admitted(entry(route))).collect();
        let are_all_closed = closed.len() == self.routes.len();
        closed.into_iter().find(|route| are_all_closed || is_admitted(program(route)))
    }

    /// A route whose program this policy lets its pods connect to, but not through the leader Service.
    fn blocked_route(&self, policy: &NetworkPolicy) -> Option<&Route> {
        let selector = |policy: &NetworkPolicy| policy.spec.as_ref()?.pod_selector.clone();
        let is_for_same_pods = |other: &&&NetworkPolicy| {
            let other = selector(other).unwrap_or_default();
            other == selector(policy).unwrap_or_default() || other == Default::default()
        };
        let names_pods =
            |rule: &NetworkPolicyEgressRule| rule.to.iter().flatten().any(|peer| self.is_selected(peer));
        let reaches_pods =
            |rule: &&NetworkPolicyEgressRule| rule.to.iter().flatten().next().is_none() || names_pods(rule);
        self.routes.iter().find(|route| {
            let mut rules = self
                .policies
                .iter()
                .filter(is_for_same_pods)
                .flat_map(|other| egress(other))
                .filter(reaches_pods);
            egress(policy).any(|rule| names_pods(rule) && program(route).is_in(rule.ports.as_deref()))
                && !rules.any(|rule| entry(route).is_in(rule.ports.as_deref()))
        })
    }

    /// Of the namespace's labels, only the one with its name is known.
    fn is_selected(&self, peer: &NetworkPolicyPeer) -> bool {
        let namespace = Labels::from([(NAMESPACE_LABEL.to_owned(), self.namespace.to_owned())]);
        peer.ip_block.is_none()
            && selects(peer.namespace_selector.as_ref(), &namespace)
            && self.pods.iter().any(|pod| selects(peer.pod_selector.as_ref(), pod))
    }
}

fn ingress(policy: &NetworkPolicy) -> impl Iterator<Item = &NetworkPolicyIngressRule> {
    policy.spec.iter().flat_map(|spec| spec.ingress.iter().flatten())
}

/// The API server lists `Egress` for a policy that has such rules and names no types.
fn egress(policy: &NetworkPolicy) -> impl Iterator<Item = &NetworkPolicyEgressRule> {
    let specs =
        policy.spec.iter().filter(|spec| spec.policy_types.iter().flatten().any(|kind| kind == "Egress"));
    specs.flat_map(|spec| spec.egress.iter().flatten())
}

fn admits_only_program(ports: Option<&[NetworkPolicyPort]>, route: &Route) -> bool {
    program(route).is_in(ports) && !entry(route).is_in(ports)
}

/// The program's port, as the user's template declares it.
fn program(route: &Route) -> Port<'_> {
    Port { protocol: route.protocol, number: route.program, name: route.program_name.as_deref() }
}

/// The port that clients connect to.
fn entry(route: &Route) -> Port<'_> {
    Port { protocol: route.protocol, number: route.gate.unwrap_or(route.program), name: Some(&route.name) }
}

fn by_name(route: &Route) -> NetworkPolicyPort {
    NetworkPolicyPort {
        protocol: Some(route.protocol.to_owned()),
        port: Some(IntOrString::String(route.name.clone())),
        end_port: None,
    }
}
