//! The part of a reconcile for `spec.singleton` that needs the members or the live pods.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use outrigger_proto::v1::direct_singleton_request::Directive;
use outrigger_proto::v1::{ExpectRestart, SingletonResponse};
use outrigger_resources::admin_client::{AdminClients, AdminError, Callee};
use outrigger_resources::cluster::facts::Facts;
use outrigger_resources::cluster::hostname;
use outrigger_resources::cluster::ids::PodId;
use outrigger_resources::cluster::in_place::{self, Restart};
use outrigger_resources::cluster::plan::unsupported;
use outrigger_resources::cluster::singleton::inputs::{self, Assessment};
use outrigger_resources::cluster::singleton::nodes::Reports;
use outrigger_resources::cluster::singleton::{self, Observed, Stale};
use outrigger_resources::crd::conditions::{Reason, Verdict};
use outrigger_resources::crd::singleton::{ProgramState, SingletonStatus};

use super::{Request, Snapshot};
use crate::controller::objects::apply::is_ours;
use crate::controller::observed::observe::Objects;

/// Asks the raft leader for the candidates, and adds them to the facts. Returns `None` if nothing is known about a singleton.
pub(super) async fn observe(
    request: &Request<'_>,
    objects: &Objects,
    clients: Option<&AdminClients>,
    assessment: Option<Assessment>,
    facts: &mut Facts,
) -> Option<SingletonStatus> {
    request.live.spec.singleton.as_ref()?;
    let previous = request.previous.singleton.clone();
    // Neither an invalid container nor sidecars that cannot be asked may erase which version has worked.
    let wanted = request.wanted.singleton.as_ref().filter(|_| !unsupported::needs_cold_upgrade(facts));
    let Some(wanted) = wanted else { return previous };
    let response = match ask(objects, clients, facts).await {
        Some(Ok(response)) => Some(response),
        Some(Err(error)) => {
            tracing::debug!(%error, "cannot read the singleton's candidates");
            None
        }
        // Without a quorum no lease is renewed, so the program has stopped or is about to.
        None if !facts.voter_pods().any(|(_, pod)| pod.serves) => Some(SingletonResponse::default()),
        None => None,
    };
    let pods = objects.iter().flat_map(|set| &set.pods).map(|(id, pod)| (*id, pod)).collect();
    let mut previous = previous.unwrap_or_default();
    // The first start after a hibernation is no handover.
    previous.token = previous.token.filter(|_| !facts.is_stopped());
    let observed = Observed { wanted, response, pods, previous, now: request.now.0 };
    let mut status = singleton::observe(&observed, facts);
    assessment.unwrap_or_default().apply(&mut status, facts, observed.response.is_some());
    status.files = None;
    if wanted.files.is_some() {
        let mut reports = ask_wrappers(&observed, objects, clients, facts).await;
        let report = |pod: &String| reports.get(pod).cloned().flatten();
        let of_leader = status.pod.as_ref().and_then(report);
        status.files =
            singleton::files::observe(&status, &observed.previous, of_leader.as_deref(), observed.now);
        if let Some(files) = &mut status.files {
            for standby in &status.standbys {
                singleton::files::add_warnings(files, standby, &report(standby).unwrap_or_default());
            }
        }
        // The pod that replaces a terminating one may run on another node.
        for (id, _) in observed.pods.iter().filter(|(_, pod)| pod.metadata.deletion_timestamp.is_some()) {
            reports.remove(&facts.name.pod(*id));
        }
        singleton::nodes::observe(&mut status, &reports, facts);
    }
    // The StatefulSet of a deleted RaftCluster may not be gone yet.
    let set = objects.main.set.as_ref().filter(|set| is_ours(*set, &request.owner.uid, &request.wanted.name));
    status.files_owner = singleton::files::owner(request.live, set);
    status.hostname = hostname::choose(request.live, set);
    let version = request.wanted.singleton.as_ref().map_or("", |wanted| &wanted.version);
    status.clears_scratch = singleton::files::clears_scratch(request.live, version, set);
    Some(status)
}

/// Asks every wrapper for its report. An unfit one is no candidate, and its pod may not be ready.
async fn ask_wrappers(
    observed: &Observed<'_>,
    objects: &Objects,
    clients: Option<&AdminClients>,
    facts: &Facts,
) -> Reports {
    let pods = Vec::from_iter(observed.pods.keys().copied().filter(|pod| !pod.is_arbiter()));
    let calls = Vec::from_iter(pods.iter().map(|pod| ask_for_files(objects, clients, facts, *pod)));
    let responses = futures::future::join_all(calls).await;
    pods.into_iter().map(|pod| facts.name.pod(pod)).zip(responses).collect()
}

async fn ask_for_files(
    objects: &Objects,
    clients: Option<&AdminClients>,
    facts: &Facts,
    pod: PodId,
) -> Option<Vec<u8>> {
    // A member that has not responded in this reconcile would only delay it further.
    facts.report(pod)?;
    let at = Callee { pod: facts.name.pod(pod), address: objects.address(pod)? };
    let report = clients?.singleton_files(&at, facts.founding.cluster()?.get()).await;
    report
        .inspect_err(|error| tracing::debug!(%error, "cannot read the report about the singleton's files"))
        .ok()
}

async fn ask(
    objects: &Objects,
    clients: Option<&AdminClients>,
    facts: &Facts,
) -> Option<Result<SingletonResponse, AdminError>> {
    let cluster = facts.founding.cluster()?;
    let (pod, _) = facts.leader_of(cluster)?;
    let at = Callee { pod: facts.name.pod(pod), address: objects.address(pod)? };
    Some(clients?.singleton(&at, cluster.get()).await)
}

/// The reason to recreate a pod that an update in place would leave outdated.
pub(super) fn why_recreated(Snapshot { facts, singleton, .. }: &Snapshot<'_>, pod: PodId) -> Option<String> {
    let is_due = facts.rollout.singleton.as_ref()?.stale.get(&pod) == Some(&Stale::Due);
    inputs::why_recreated(singleton.as_ref().filter(|_| is_due)?, &facts.name.pod(pod))
}

/// Tells a pod's wrapper that its sidecar is about to restart in place, so that the program outlasts that.
pub(super) async fn announce_restart(snapshot: &Snapshot<'_>, pod: PodId) -> Result<(), AdminError> {
    let Snapshot { facts, objects, security, .. } = snapshot;
    let Some(singleton) = facts.rollout.singleton.as_ref().filter(|it| it.pods.contains_key(&pod)) else {
        return Ok(());
    };
    let address = objects.address(pod).filter(|_| facts.report(pod).is_some());
    let (Some(address), Some(clients)) = (address, &security.peer.clients) else { return Ok(()) };
    let at = Callee { pod: facts.name.pod(pod), address };
    let announced = clients.direct_singleton(&at, Directive::ExpectRestart(ExpectRestart {})).await;
    // A wrapper that is down has no program to protect.
    let must_succeed =
        singleton.queue.iter().any(|candidate| candidate.pod == Some(pod) && candidate.program.is_some());
    if must_succeed { announced } else { Ok(()) }
}

/// Whether the leader Service must keep the selected pod even if it is not ready.
///
/// The kubelet reports a pod as unready while its sidecar restarts, although the program serves. The EndpointSlice controller watches pods
/// and Services separately, so the Service changes well before the restart, and changes back well after it.
pub(super) fn serves_during_update(Snapshot { request, facts, .. }: &Snapshot<'_>, pod: &Pod) -> bool {
    let Some(fact) = facts.name.pod_id(&pod.name_any()).and_then(|id| facts.pods.get(&id)) else {
        return false;
    };
    let now = request.now.0;
    let is_restarting = Restart::of(pod, now).is_some() || in_place::was_just_patched(pod, now);
    request.wanted.singleton.is_some() && fact.containers_ready && (fact.outdated || is_restarting)
}

/// Whether the selected pod's program has been ready, and now fails its readiness probe without being stopped.
pub(super) fn turns_clients_away(Snapshot { singleton, .. }: &Snapshot<'_>, pod: &Pod) -> bool {
    let is_unready = |status: &SingletonStatus| {
        status.state == Some(ProgramState::NotReady) && status.pod == pod.metadata.name
    };
    pod.metadata.deletion_timestamp.is_none() && singleton.as_ref().is_some_and(is_unready)
}

/// Corrects `LeaderServiceReady`, for which a labeled and ready pod is enough, by what is known about the program.
pub(super) fn of_program(verdict: Verdict, status: Option<&SingletonStatus>) -> Verdict {
    let is_about_pod =
        matches!(verdict.reason, Reason::LeaderSelected | Reason::LeaderNotReady | Reason::LeaderNotAPod);
    let Some(status) = status.filter(|_| is_about_pod) else { return verdict };
    match singleton::problem(status) {
        Some(problem) if status.state == Some(ProgramState::Unconfirmed) => {
            Verdict::no(Reason::LeaderUnconfirmed, problem)
        }
        Some(problem) => Verdict::no(Reason::LeaderNotReady, problem),
        // The label follows a moment after the program has passed its probes.
        None if verdict.reason == Reason::LeaderNotAPod => {
            Verdict::no(Reason::Changing, "waiting for the leader's label")
        }
        None => verdict,
    }
}
