//! Decides how the client port is secured, from the spec and the live objects.
//!
//! Nothing is read from the status except whether authentication was enabled, so a lost status changes neither the pod template nor who can
//! connect.

mod gate;
mod own_ports;
mod policies;
#[cfg(test)]
mod tests;
mod verdicts;
mod workload;

use std::collections::BTreeSet;

use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicyIngressRule};

use self::gate::Gate;
use self::policies::{Policies, of_user};
pub use self::verdicts::{Enforcement, is_auth_enabled, unchecked_recovery, while_recovering};
use self::workload::PodPort;
pub use self::workload::Workload;
use super::build::{Exposure, PortFlags, Settings};
use super::validate::{Invalid, Wanted, routes};
use crate::crd::conditions::Reason;
use crate::crd::{AccessScope, RaftCluster};

/// What to do about authentication in this reconcile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthGoal {
    /// Neither enable nor disable it: there is no `spec.auth`, or a rolling update has to finish first.
    Leave,
    /// Enable it.
    Enable,
    /// Disable it.
    Disable,
}

/// The state of authentication, as the leader reported it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthState {
    /// Whether it is enabled. `None` if that is unknown in this reconcile.
    pub enabled: Option<bool>,
    /// Why the goal is not reached.
    pub pending: Option<Pending>,
}

/// Why an [`AuthGoal`] is not reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pending {
    /// The condition's reason.
    pub reason: Reason,
    /// The condition's message.
    pub message: String,
}

/// The authentication flags that the pods run with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodAuth {
    /// Earlier values of `spec.auth.localUser` that are still in use.
    pub former_local_users: BTreeSet<String>,
    /// Whether every member rejects clients while authentication is disabled.
    pub is_required: bool,
}

/// What a [`Posture`] is derived from.
#[derive(Clone, Copy, Debug)]
pub struct Inputs<'a> {
    /// The RaftCluster.
    pub cluster: &'a RaftCluster,
    /// Its validated spec.
    pub wanted: &'a Wanted,
    /// The operator's settings.
    pub settings: &'a Settings,
    /// Its StatefulSet, pods and PVCs.
    pub workload: &'a Workload<'a>,
    /// All NetworkPolicies of the namespace. `None` if the operator may not list them.
    pub policies: Option<&'a [NetworkPolicy]>,
}

/// How a cluster's client port is secured now, and how it should be.
#[derive(Clone, Debug, Default)]
pub struct Posture {
    /// The input for rendering the objects.
    pub exposure: Exposure,
    /// Whether the live NetworkPolicy must stay as it is, because the credentials that replace it are not enforced yet.
    pub keeps_policy: bool,
    /// Whether the first StatefulSet must wait for the NetworkPolicy.
    pub needs_policy: bool,
    /// Why a new cluster is not started, or a running one keeps its pod template.
    pub error: Option<Invalid>,
    /// See [`Blueprint::gate_rules`](super::build::Blueprint::gate_rules).
    pub gate_rules: Vec<NetworkPolicyIngressRule>,
    /// Which NetworkPolicy keeps clients from a singleton's gate, and the remedy.
    pub gate_problem: Option<String>,
    wanted: PodPort,
    /// The client port of the StatefulSet's template and of each pod.
    live: Vec<PodPort>,
    /// Whether every pod that the StatefulSet asks for exists.
    has_all_pods: bool,
    /// Whether NetworkPolicies keep some pods from connecting.
    is_restricted: bool,
}

impl Posture {
    /// Derives it.
    #[must_use]
    pub fn of(inputs: Inputs<'_>) -> Self {
        let Inputs { cluster, wanted, settings, workload, policies } = inputs;
        let pod_labels = workload.pod_labels(cluster, &wanted.name);
        let gate = Gate {
            policies: of_user(policies.unwrap_or_default(), &wanted.name).collect(),
            namespace: &wanted.namespace,
            routes: routes(&cluster.spec),
            pods: workload.leader_labels(cluster, &wanted.name),
        };
        let mut gate_rules = if settings.network_policies { gate.rules() } else { Vec::new() };
        let policies = Policies::of(policies, &wanted.name, &pod_labels);
        // Where the user's policies decide who connects, they name these ports themselves.
        gate_rules.extend(own_ports::rule(&cluster.spec, workload).filter(|_| !policies.isolate));
        let live = workload.ports();
        // The template comes first. Without a StatefulSet, which is recreated when volumes grow, a pod stands in for it.
        let current = live.first().map(|port| &port.flags);
        let wants_auth = wanted.wants_auth();
        // In a running cluster, this flag would lock clients out of each updated pod until the last one is updated.
        let require_auth =
            wants_auth && (workload.is_idle() || current.is_some_and(PortFlags::requires_auth));
        let awaits_auth =
            wants_auth && !require_auth && !cluster.status.as_ref().is_some_and(is_auth_enabled);
        let exposure = Exposure {
            default_access: workload.default_access(wanted, settings.default_access),
            is_isolated: policies.isolate,
            require_auth,
            stays_on_loopback: awaits_auth && current.is_some_and(PortFlags::binds_loopback),
        };
        let scope = exposure.scope(wanted);
        let needs_policy = settings.network_policies
            && live.is_empty()
            && matches!(scope, AccessScope::Namespace | AccessScope::Peers);
        let secret = wanted.tls.as_ref().and_then(|tls| tls.secret_name.clone());
        let mut posture = Self {
            exposure,
            keeps_policy: false,
            needs_policy,
            error: workload.missing_choice(wanted),
            gate_problem: gate.problem(&gate_rules, &pod_labels),
            gate_rules,
            wanted: PodPort { flags: PortFlags::wanted(wanted, exposure), secret },
            live,
            has_all_pods: workload.has_all_pods(),
            is_restricted: policies.restrict || needs_policy,
        };
        let awaits_certificates = posture.wanted.flags.requires_certificates()
            && !posture.enforces(PortFlags::requires_certificates);
        posture.keeps_policy = settings.network_policies
            && policies.has_generated
            && policies.restrict
            && (wanted.access.is_none() || scope == AccessScope::Open)
            && (awaits_auth || awaits_certificates);
        posture
    }

    /// What to do about authentication.
    #[must_use]
    pub fn auth_goal(&self, wanted: &Wanted) -> AuthGoal {
        let Some(auth) = &wanted.auth else { return AuthGoal::Leave };
        let is_rolled_out = self.has_all_pods && self.live.iter().all(|port| *port == self.wanted);
        match auth.enabled {
            // Members that reject every client have no client to break.
            true if is_rolled_out || self.enforces(PortFlags::requires_auth) => AuthGoal::Enable,
            false if is_rolled_out => AuthGoal::Disable,
            true | false => AuthGoal::Leave,
        }
    }

    /// The authentication flags that the pods run with.
    #[must_use]
    pub fn pod_auth(&self) -> PodAuth {
        let wanted = self.wanted.flags.local_user();
        let in_use = self.live.iter().filter_map(|port| port.flags.local_user());
        PodAuth {
            former_local_users: in_use.filter(|user| Some(user) != wanted.as_ref()).collect(),
            is_required: self.enforces(PortFlags::requires_auth),
        }
    }

    /// Whether a pod still serves TLS with a certificate from another Secret than the spec names.
    #[must_use]
    pub fn serves_other_certificate(&self) -> bool {
        self.live.iter().any(|port| port.flags.tls().next().is_some() && port.secret != self.wanted.secret)
    }

    /// Whether the spec asks for a protection and every pod has it.
    fn enforces(&self, protection: fn(&PortFlags) -> bool) -> bool {
        protection(&self.wanted.flags) && self.live.iter().all(|port| protection(&port.flags))
    }
}
