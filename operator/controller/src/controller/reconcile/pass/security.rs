//! The part of a reconcile that secures the ports: certificates, authentication and their conditions.

use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::admin_client::Callee;
use outrigger_resources::certificates::provided::Problem;
use outrigger_resources::cluster::build::{CLIENT_PORT, without_other_clusters};
use outrigger_resources::cluster::security::{
    AuthGoal, AuthState, Enforcement, Inputs, Posture, Workload, is_auth_enabled, unchecked_recovery,
    while_recovering,
};
use outrigger_resources::cluster::status::{Findings, Severity};
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::crd::conditions::{self, Reason, Verdict, WaitReason};

use super::apply::Changes;
use super::{Request, Snapshot};
use crate::controller::objects::certificates::{CertificateCache, CertificateRequest, Certified};
use crate::controller::objects::client_tls::{self, ClientTls};
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::observed::enforcement::EnforcementTest;
use crate::controller::observed::observe::Objects;
use crate::controller::users::{self, AuthRequest, UsersMemory};

/// What one reconcile knows about the peer and client ports.
#[derive(Debug)]
pub(super) struct Security {
    /// The peer certificates. Its obstacles include those of the client port's.
    pub(super) peer: Certified,
    pub(super) posture: Posture,
    pub(super) tls: ClientTls,
    /// The resource versions of the NetworkPolicies.
    policy_versions: Vec<String>,
}

impl Security {
    /// Evaluates the live objects and renews the certificates.
    pub(super) async fn read(
        Request { tools, live, wanted, owner, .. }: &Request<'_>,
        objects: &Objects,
        cache: &mut CertificateCache,
    ) -> Result<Self, PassError> {
        let (settings, observed, mut pods) = (&tools.settings, &objects.main, wanted.sizes);
        // A new pod's certificate must exist before the pod does.
        objects.pools().for_each(|(pool, set)| pods[pool] = pods[pool].max(set.pods_wanted()));
        let request = CertificateRequest { wanted, owner, settings, lifetimes: tools.lifetimes, pods };
        let mut peer = cache.keep(&tools.client, request).await?;
        let policies = list_policies(&tools.client, wanted).await?;
        let workload = Workload {
            others: objects.others.values().flat_map(|set| set.pods.values()).collect(),
            set: observed.set.as_ref(),
            pods: observed.pods.values().collect(),
            claims: objects.voter_claims().collect(),
        };
        let posture = Posture::of(Inputs {
            cluster: live,
            wanted,
            settings,
            workload: &workload,
            policies: policies.as_deref(),
        });
        let tls = client_tls::keep(&tools.client, request, posture.serves_other_certificate()).await?;
        let adopts_volumes = observed.set.is_none() && !observed.claims.is_empty();
        tools.teller.tell(*live, Vec::from_iter(tls.ca_change.warning(&wanted.name, adopts_volumes))).await;
        peer.obstacles.extend(tls.obstacles.iter().cloned());
        let policy_versions =
            policies.iter().flatten().filter_map(|policy| policy.resource_version()).collect();
        Ok(Self { peer, posture, tls, policy_versions })
    }

    /// Whether a pod that starts with the wanted template could not serve TLS clients.
    pub(super) fn lacks_certificate(&self) -> bool {
        self.tls.problem.as_ref().is_some_and(Problem::is_fatal)
    }
}

/// The NetworkPolicies that may select the cluster's pods. `None` if the operator may not list them.
///
/// Those of other clusters are left out. With them, the cost of a reconcile would grow with the number of clusters in the namespace.
async fn list_policies(client: &Client, wanted: &Wanted) -> Result<Option<Vec<NetworkPolicy>>, PassError> {
    let namespace = &wanted.namespace;
    let api: Api<NetworkPolicy> = Api::namespaced(client.clone(), namespace);
    let mut policies = Vec::new();
    for selector in without_other_clusters(&wanted.name) {
        match api.list(&ListParams::default().labels(&selector)).await {
            // RBAC rules that users manage themselves may lack this verb.
            Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => {
                tracing::debug!(namespace, error = status.message, "cannot list NetworkPolicies");
                return Ok(None);
            }
            list => {
                policies.extend(list.doing(|| format!("listing the NetworkPolicies of {namespace}"))?.items)
            }
        }
    }
    Ok(Some(policies))
}

/// Reconciles the RaftUsers, and enables or disables authentication.
pub(super) async fn authenticate(snapshot: &Snapshot<'_>, memory: &mut UsersMemory) -> AuthState {
    let Snapshot { request: Request { tools, live, wanted, .. }, objects, facts, security, .. } = snapshot;
    let writes = snapshot.acts();
    let leader = facts.founding.cluster().and_then(|cluster| facts.leader_of(cluster));
    let leader = leader.filter(|(_, report)| report.formed);
    let callee = leader
        .and_then(|(pod, _)| Some(Callee { pod: wanted.name.pod(pod), address: objects.address(pod)? }));
    let Security { peer, posture, tls, .. } = security;
    let request = AuthRequest {
        client: &tools.client,
        index: &tools.users,
        teller: &tools.teller,
        settings: &tools.settings,
        lifetimes: tools.lifetimes,
        cluster: live,
        wanted,
        goal: if writes { posture.auth_goal(wanted) } else { AuthGoal::Leave },
        pods: posture.pod_auth(),
        writes,
        leader: peer.clients.as_deref().zip(callee),
        issuer: tls.issuer.as_ref(),
        server_ca: tls.server_ca.as_deref().filter(|bundle| !bundle.is_empty()),
    };
    users::reconcile(request, memory).await
}

/// Tests the NetworkPolicies if nothing else protects the keys. Unless `may_wait`, it only returns the last result.
pub(super) async fn test_policies(
    Snapshot { request, objects, facts, security, .. }: &Snapshot<'_>,
    may_wait: bool,
    test: &mut EnforcementTest,
) -> Enforcement {
    let is_due = may_wait && security.posture.relies_on_policies(is_auth_enabled(&request.previous));
    let is_ready = |pod| facts.pods.get(pod).is_some_and(|fact| fact.serves && fact.report().is_some());
    let ready = objects.iter().flat_map(|set| &set.pods).filter(|(pod, _)| is_due && is_ready(*pod));
    let members = ready.filter_map(|(_, pod)| pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()).collect();
    let tested = test.run(members, CLIENT_PORT, security.policy_versions.clone()).await;
    tested.unwrap_or_else(|| Enforcement::recorded(&request.previous))
}

/// Finds the conditions. `Ready` is false until clients can connect as the spec says.
pub(super) fn find(findings: &mut Findings, snapshot: &Snapshot<'_>, changes: &Changes, users: &UsersMemory) {
    let Changes { auth, enforcement, .. } = changes;
    let Snapshot { request: Request { tools, wanted, previous, .. }, facts, security, .. } = snapshot;
    let Security { posture, tls, .. } = security;
    let mut auth_enabled = posture.auth_enabled(wanted, auth, is_auth_enabled(previous));
    let is_enabled = auth_enabled.as_ref().is_some_and(|verdict| verdict.holds);
    let awaits_auth = wanted.auth.as_ref().is_some_and(|auth| auth.enabled != is_enabled);
    if is_enabled && auth.enabled.is_none() && unchecked_recovery(previous).is_some() {
        auth_enabled = Some(while_recovering());
    }
    if awaits_auth && wanted.paused {
        let paused =
            Verdict::no(Reason::Wait(WaitReason::Paused), "spec.auth takes effect when spec.paused is false");
        auth_enabled = Some(Verdict { holds: is_enabled, ..paused });
    }
    let tls_ready = wanted.tls.as_ref().map(|_| posture.tls_ready(tls.problem.as_ref(), facts));
    let awaits_tls =
        security.lacks_certificate() || facts.all_reports().any(|(_, report)| !report.tls_problem.is_empty());
    let awaited = tls_ready.as_ref().filter(|_| awaits_tls).or(auth_enabled.as_ref().filter(|_| awaits_auth));
    findings.raise(Severity::Changing, awaited.filter(|_| !wanted.hibernated).cloned());
    let lockout = users.local_access(previous).lockout().filter(|_| is_enabled && !wanted.hibernated);
    findings.degrade(lockout.clone());
    findings.set_and_raise(conditions::APPLICATION_LOCKED_OUT, Severity::Crashing, lockout);
    findings.set(conditions::PLAINTEXT_CREDENTIALS, posture.plaintext_credentials().filter(|_| is_enabled));
    findings.set(conditions::TLS_READY, tls_ready);
    findings.set(conditions::AUTH_ENABLED, auth_enabled);
    findings
        .set(conditions::OPEN_ACCESS, Some(posture.open_access(&tools.settings, is_enabled, *enforcement)));
    let refused = posture.gate_problem.as_ref().filter(|_| !wanted.hibernated);
    findings.degrade(refused.map(|problem| Verdict::yes(Reason::ClientsRefused, problem)));
    findings.raise(Severity::Crashing, refused.map(|problem| Verdict::no(Reason::ClientsRefused, problem)));
}
