//! The conditions `OpenAccess`, `PlaintextCredentials`, `TLSReady` and `AuthEnabled`.

use super::{AuthGoal, AuthState, Posture};
use crate::certificates::provided::Problem;
use crate::cluster::build::{PortFlags, Settings};
use crate::cluster::facts::Facts;
use crate::cluster::recovery::Stage;
use crate::cluster::validate::Wanted;
use crate::crd::RaftClusterStatus;
use crate::crd::conditions::{AUTH_ENABLED, OPEN_ACCESS, Reason, Verdict};
use crate::crd::recovery::RecoveryStatus;

/// What happened when the operator, which no generated policy admits, connected to the client port.
///
/// Kubernetes accepts a NetworkPolicy even if the network plugin ignores it, so only such an attempt can tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Enforcement {
    /// No member has been ready.
    #[default]
    Untested,
    /// Every ready member's port was closed to it.
    Enforced,
    /// It has connected.
    NotEnforced,
}

impl Enforcement {
    /// What to assume until a member is ready. A known leak is not forgotten.
    #[must_use]
    pub fn recorded(status: &RaftClusterStatus) -> Self {
        let reason = Reason::NetworkPolicyNotEnforced.as_str();
        let leaks =
            status.conditions.iter().any(|found| found.type_ == OPEN_ACCESS && found.reason == reason);
        if leaks { Self::NotEnforced } else { Self::Untested }
    }

    fn verdict(self) -> Verdict {
        match self {
            Self::Untested => Verdict::no(
                Reason::NetworkPolicy,
                "NetworkPolicies restrict the client port; whether they are enforced is tested once a member is ready",
            ),
            Self::Enforced => Verdict::no(
                Reason::NetworkPolicy,
                "NetworkPolicies restrict the client port, and are enforced; admitted clients need no credentials",
            ),
            Self::NotEnforced => Verdict::yes(
                Reason::NetworkPolicyNotEnforced,
                "the operator could connect to the client port, so unless a rule of yours admits its pod, the network plugin does not \
                 enforce NetworkPolicies and any pod can read and write every key: set spec.auth, or spec.access.scope: Pod",
            ),
        }
    }
}

/// Whether authentication was enabled when a leader last reported it.
#[must_use]
pub fn is_auth_enabled(status: &RaftClusterStatus) -> bool {
    status.conditions.iter().any(|found| found.type_ == AUTH_ENABLED && found.status == "True")
}

/// The condition `AuthEnabled` from the start of a recovery until a leader has reported on authentication.
#[must_use]
pub fn while_recovering() -> Verdict {
    Verdict::yes(
        Reason::EnabledBeforeRecovery,
        "authentication was enabled before the recovery, and is checked once there is a leader",
    )
}

/// The recovery that may have replaced the data since a leader last reported on authentication.
#[must_use]
pub fn unchecked_recovery(status: &RaftClusterStatus) -> Option<&RecoveryStatus> {
    let reason = while_recovering().reason.as_str();
    let is_unchecked =
        status.conditions.iter().any(|found| found.type_ == AUTH_ENABLED && found.reason == reason);
    status.recovery.as_ref().filter(|recovery| is_unchecked || Stage::from(recovery.stage).is_active())
}

impl Posture {
    /// The condition `PlaintextCredentials`, for a cluster with authentication enabled.
    #[must_use]
    pub fn plaintext_credentials(&self) -> Option<Verdict> {
        let message = "clients may send passwords and tokens unencrypted: set spec.tls with mode Required once all clients support TLS";
        (!self.enforces(|flags| flags.requires_tls() || flags.binds_loopback()))
            .then(|| Verdict::yes(Reason::TLSNotRequired, message))
    }

    /// Whether nothing but NetworkPolicies keeps other pods from the keys.
    #[must_use]
    pub fn relies_on_policies(&self, is_auth_enabled: bool) -> bool {
        self.is_restricted && self.own_protection(is_auth_enabled).is_none()
    }

    /// The condition `OpenAccess`, if the members protect the keys themselves.
    fn own_protection(&self, is_auth_enabled: bool) -> Option<Verdict> {
        let (reason, message) = if is_auth_enabled {
            (Reason::AuthEnabled, "clients outside the pod must authenticate")
        } else if self.enforces(PortFlags::requires_auth) {
            (Reason::AuthRequired, "clients are rejected until authentication is enabled")
        } else if self.enforces(PortFlags::requires_certificates) {
            (Reason::ClientCertificatesRequired, "clients outside the pod need a certificate")
        } else if self.enforces(PortFlags::binds_loopback) {
            (
                Reason::PodOnly,
                "only the pod's own containers can connect to the client port; spec.access admits others",
            )
        } else {
            return None;
        };
        Some(Verdict::no(reason, message))
    }

    /// The condition `OpenAccess`: whether any pod can connect and needs no credentials.
    #[must_use]
    pub fn open_access(
        &self,
        settings: &Settings,
        is_auth_enabled: bool,
        enforcement: Enforcement,
    ) -> Verdict {
        if let Some(verdict) = self.own_protection(is_auth_enabled) {
            verdict
        } else if self.is_restricted {
            enforcement.verdict()
        } else if settings.network_policies {
            let message = "any pod in the Kubernetes cluster can read and write every key: set spec.access or \
                           spec.auth, and check that no other NetworkPolicy admits everyone to port 2379";
            Verdict::yes(Reason::NoAuthentication, message)
        } else {
            let message = "any pod in the Kubernetes cluster can read and write every key, and the operator creates \
                           no NetworkPolicies: set spec.auth, or spec.access.scope: Pod, or add your own policy";
            Verdict::yes(Reason::NetworkPoliciesDisabled, message)
        }
    }

    /// The condition `TLSReady`, for a cluster with `spec.tls`. `problem` is what the operator found in the user's certificates.
    #[must_use]
    pub fn tls_ready(&self, problem: Option<&Problem>, facts: &Facts) -> Verdict {
        let reported = facts.reports().find(|(_, report)| !report.tls_problem.is_empty());
        let reported =
            reported.map(|(pod, report)| format!("{}: {}", facts.name.pod(pod), report.tls_problem));
        let is_rolled_out = !self.serves_other_certificate()
            && self.live.iter().all(|port| port.flags.tls().eq(self.wanted.flags.tls()));
        let kept = |message: &str| format!("{message}; running pods keep their template until it is fixed");
        match (problem, reported) {
            (Some(Problem::Missing(message)), _) => Verdict::no(Reason::CertificateMissing, kept(message)),
            (Some(Problem::Unusable(message)), _) => Verdict::no(Reason::CertificateUnusable, kept(message)),
            (_, Some(message)) => Verdict::no(Reason::CertificateNotLoaded, message),
            (Some(Problem::Expiring(message)), None) => Verdict::no(Reason::CertificateExpiring, message),
            (Some(Problem::WrongNames(message)), None) => Verdict::no(Reason::WrongNames, message),
            (None, None) if is_rolled_out => {
                Verdict::yes(Reason::CertificateValid, "all pods have the settings of spec.tls")
            }
            (None, None) => {
                Verdict::no(Reason::WaitingForPods, "some pods do not have the settings of spec.tls yet")
            }
        }
    }

    /// The condition `AuthEnabled`. It is absent if authentication is neither enabled nor in the spec.
    #[must_use]
    pub fn auth_enabled(&self, wanted: &Wanted, state: &AuthState, was_enabled: bool) -> Option<Verdict> {
        let is_enabled = state.enabled.unwrap_or(was_enabled);
        let Some(auth) = &wanted.auth else {
            let message =
                "authentication is enabled without spec.auth, by a client or by a restored snapshot";
            return is_enabled.then(|| Verdict::yes(Reason::AuthEnabled, message));
        };
        let verdict = match (auth.enabled, &state.pending) {
            (true, _) if is_enabled => Verdict::yes(Reason::AuthEnabled, "authentication is enabled"),
            (false, _) if !is_enabled => Verdict::no(Reason::AuthDisabled, "spec.auth.enabled is false"),
            _ if self.auth_goal(wanted) == AuthGoal::Leave => Verdict::no(
                Reason::WaitingForPods,
                "spec.auth takes effect when all pods run with its settings",
            ),
            (_, Some(pending)) => Verdict::no(pending.reason, &pending.message),
            (_, None) => {
                Verdict::no(Reason::WaitingForLeader, "spec.auth takes effect when the cluster has a leader")
            }
        };
        Some(Verdict { holds: is_enabled, ..verdict })
    }
}
