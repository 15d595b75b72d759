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

type Labels = BTreeMap<String, String>;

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
        let generated = build::policy_name(name);
        let is_ours = |policy: &NetworkPolicy, expected: &str| {
            policy.name_any() == expected && policy.labels().get(build::CLUSTER_LABEL) == Some(&name.0)
        };
        let is_generated = |policy: &NetworkPolicy| is_ours(policy, &generated);
        let mut others = policies
            .iter()
            .filter(|policy| !is_generated(policy) && !is_ours(policy, &name.set(Pool::Learners)));
        let is_restricted = |pod: &Labels| {
            let selecting: Vec<_> = policies.iter().filter_map(|policy| isolating(policy, pod)).collect();
            let mut rules = selecting.iter().flat_map(|spec| spec.ingress.iter().flatten());
            !selecting.is_empty() && !rules.any(opens_client_port)
        };
        Self {
            has_generated: policies.iter().any(is_generated),
            isolate: others.any(|policy| pods.iter().any(|pod| isolating(policy, pod).is_some())),
            restrict: pods.iter().all(is_restricted),
        }
    }
}

/// The policy's spec, if it isolates this pod for ingress.
fn isolating<'a>(policy: &'a NetworkPolicy, pod: &Labels) -> Option<&'a NetworkPolicySpec> {
    let spec = policy.spec.as_ref()?;
    let types = spec.policy_types.as_deref().unwrap_or_default();
    let is_ingress = types.is_empty() || types.iter().any(|kind| kind == "Ingress");
    let selector = Selector::try_from(spec.pod_selector.clone().unwrap_or_default());
    (is_ingress && selector.ok().is_none_or(|selector| selector.matches(pod))).then_some(spec)
}

/// Whether a rule admits every pod to the client port. An empty list of ports or peers matches all.
fn opens_client_port(rule: &NetworkPolicyIngressRule) -> bool {
    let (ports, from) = (rule.ports.as_deref().unwrap_or_default(), rule.from.as_deref().unwrap_or_default());
    (ports.is_empty() || ports.iter().any(is_client_port))
        && (from.is_empty() || from.iter().any(is_everyone))
}

fn is_client_port(port: &NetworkPolicyPort) -> bool {
    let is_number = match &port.port {
        None => true,
        Some(IntOrString::String(name)) => name == CLIENT_PORT_NAME,
        Some(IntOrString::Int(first)) => {
            (*first..=port.end_port.unwrap_or(*first)).contains(&i32::from(CLIENT_PORT))
        }
    };
    is_number && port.protocol.as_deref().is_none_or(|protocol| protocol == "TCP")
}

fn is_everyone(peer: &NetworkPolicyPeer) -> bool {
    let selects_all = |selector: &LabelSelector| {
        Selector::try_from(selector.clone()).is_ok_and(|found| found.selects_all())
    };
    let all_pods = peer.namespace_selector.as_ref().is_some_and(selects_all)
        && peer.pod_selector.as_ref().is_none_or(selects_all);
    all_pods || peer.ip_block.as_ref().is_some_and(|block| block.cidr.ends_with("/0"))
}
