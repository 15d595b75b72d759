//! Evaluates the NetworkPolicies of a namespace for a cluster's pods.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt as _;
use kube::core::{Selector, SelectorExt as _};

use crate::cluster::build::{self, CLIENT_PORT, CLIENT_PORT_NAME};
use crate::cluster::ids::{ClusterName, Pool};

pub(super) type Labels = BTreeMap<String, String>;

/// What the live policies mean for one cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Policies {
    /// Whether the cluster's generated policy exists.
    pub(super) has_generated: bool,
    /// Whether another policy isolates one of the pods for ingress.
    pub(super) isolate: bool,
    /// Whether all policies together leave no pod's client port open to everyone.
    pub(super) restrict: bool,
}

impl Policies {
    /// `policies` is `None` if they cannot be listed. Then nothing may be opened, and nothing is known to be closed.
    pub(super) fn of(policies: Option<&[NetworkPolicy]>, name: &ClusterName, pods: &[Labels]) -> Self {
        let Some(policies) = policies else {
            return Self { has_generated: false, isolate: true, restrict: false };
        };
        let is_restricted = |pod: &Labels| {
            let selecting: Vec<_> = policies.iter().filter_map(|policy| isolating(policy, pod)).collect();
            let mut rules = selecting.iter().flat_map(|spec| spec.ingress.iter().flatten());
            !selecting.is_empty() && !rules.any(opens_client_port)
        };
        Self {
            has_generated: policies.iter().any(|policy| is_ours(policy, name, &build::policy_name(name))),
            isolate: of_user(policies, name)
                .any(|policy| pods.iter().any(|pod| isolating(policy, pod).is_some())),
            restrict: pods.iter().all(is_restricted),
        }
    }
}

/// The policies that the operator has not generated for this cluster.
pub(super) fn of_user<'a>(
    policies: &'a [NetworkPolicy],
    name: &ClusterName,
) -> impl Iterator<Item = &'a NetworkPolicy> {
    let generated = [build::policy_name(name), name.set(Pool::Learners)];
    policies.iter().filter(move |policy| !generated.iter().any(|expected| is_ours(policy, name, expected)))
}

fn is_ours(policy: &NetworkPolicy, cluster: &ClusterName, expected: &str) -> bool {
    policy.name_any() == expected && policy.labels().get(build::CLUSTER_LABEL) == Some(&cluster.0)
}

/// The policy's spec, if it isolates this pod for ingress.
pub(super) fn isolating<'a>(policy: &'a NetworkPolicy, pod: &Labels) -> Option<&'a NetworkPolicySpec> {
    let spec = policy.spec.as_ref()?;
    let types = spec.policy_types.as_deref().unwrap_or_default();
    let is_ingress = types.is_empty() || types.iter().any(|kind| kind == "Ingress");
    (is_ingress && selects(spec.pod_selector.as_ref(), pod)).then_some(spec)
}

/// An absent selector selects everything. So does an invalid one, which the API server would have rejected.
pub(super) fn selects(selector: Option<&LabelSelector>, labels: &Labels) -> bool {
    let selector = Selector::try_from(selector.cloned().unwrap_or_default());
    selector.ok().is_none_or(|selector| selector.matches(labels))
}

/// Whether a rule admits every pod to the client port. An empty list of peers matches all.
fn opens_client_port(rule: &NetworkPolicyIngressRule) -> bool {
    let port = Port { protocol: "TCP", number: CLIENT_PORT, name: Some(CLIENT_PORT_NAME) };
    let from = rule.from.as_deref().unwrap_or_default();
    port.is_in(rule.ports.as_deref()) && (from.is_empty() || from.iter().any(is_everyone))
}

/// A container's port.
#[derive(Clone, Copy, Debug)]
pub(super) struct Port<'a> {
    pub(super) protocol: &'a str,
    pub(super) number: u16,
    pub(super) name: Option<&'a str>,
}

impl Port<'_> {
    /// Whether a rule with these ports applies to it. An empty list matches all.
    pub(super) fn is_in(self, ports: Option<&[NetworkPolicyPort]>) -> bool {
        let ports = ports.unwrap_or_default();
        ports.is_empty() || ports.iter().any(|port| self.matches(port))
    }

    fn matches(self, port: &NetworkPolicyPort) -> bool {
        let is_same = match &port.port {
            None => true,
            Some(IntOrString::String(name)) => Some(name.as_str()) == self.name,
            Some(IntOrString::Int(first)) => {
                (*first..=port.end_port.unwrap_or(*first)).contains(&i32::from(self.number))
            }
        };
        is_same && port.protocol.as_deref().unwrap_or("TCP") == self.protocol
    }
}

fn is_everyone(peer: &NetworkPolicyPeer) -> bool {
    let selects_all = |selector: &LabelSelector| {
        Selector::try_from(selector.clone()).is_ok_and(|found| found.selects_all())
    };
    let all_pods = peer.namespace_selector.as_ref().is_some_and(selects_all)
        && peer.pod_selector.as_ref().is_none_or(selects_all);
    all_pods || peer.ip_block.as_ref().is_some_and(|block| block.cidr.ends_with("/0"))
}
