//! The part of a reconcile for `spec.leaderService`: the Service and its status. The router labels the pods.
//!
//! A Service is recorded in the status before it is created, and deleted before its record is. So a crash never leaves one behind.

use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use outrigger_resources::cluster::build;
use outrigger_resources::cluster::leader_service::condition::{Routing, verdict};
use outrigger_resources::cluster::leader_service::labels::{is_selected, removal};
use outrigger_resources::cluster::leader_service::reports::Leader;
use outrigger_resources::cluster::status::Findings;
use outrigger_resources::cluster::validate::{routed_leader_service, routes};
use outrigger_resources::crd::RaftClusterStatus;
use outrigger_resources::crd::conditions::{LEADER_SERVICE_READY, Reason, Verdict, WaitReason};
use outrigger_resources::crd::leader_service::LeaderServiceStatus;

use super::singleton::{of_program, serves_during_update, turns_clients_away};
use super::{Request, Snapshot};
use crate::controller::objects::apply::{Applied, Applier, MANAGER, Obstacle, Written};
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::observed::availability::is_endpoint;
use crate::controller::router::{RouteStatus, Target};

/// What one reconcile knows about the leader Service.
#[derive(Debug, Default)]
pub(super) struct LeaderService {
    /// What is in effect, without the pod.
    record: Option<LeaderServiceStatus>,
    /// Why the Service cannot be as the spec says.
    obstacle: Option<Obstacle>,
}

impl LeaderService {
    pub(super) fn recorded(status: &RaftClusterStatus) -> Self {
        Self { record: record(status), obstacle: None }
    }
}

/// What this replica's router knows about the leader. `None` if the status has no leader Service, or the cluster is not bootstrapped.
pub(super) fn route(request: &Request<'_>) -> Option<RouteStatus> {
    Target::of(request.live).map(|target| request.tools.router.status(&target))
}

/// Whether `kubectl outrigger adopt` keeps the old workload's Service from selecting the new pods, until it hands that over.
pub(super) fn is_adopting(request: &Request<'_>) -> bool {
    request.live.annotations().contains_key(build::ADOPTING_ANNOTATION)
}

/// Applies the Service, or removes one that is no longer wanted.
pub(super) async fn apply(
    snapshot: &Snapshot<'_>,
    written: &mut Written,
) -> Result<(LeaderService, Applied), PassError> {
    let Request { tools, live, wanted, owner, previous, .. } = snapshot.request;
    let spec = routed_leader_service(&live.spec);
    let (spec, mut record) = (spec.as_ref(), record(previous));
    let mut applier = Applier::new(&tools.client, wanted, &owner.uid, written, snapshot.acts());
    let mut differed = false;
    let gated = routes(&live.spec).iter().any(|route| route.gate.is_some());
    match spec.map(|spec| build::leader_service(wanted, owner, spec)).transpose() {
        Ok(None) if record.is_none() && snapshot.acts() => remove_labels(snapshot).await?,
        _ if snapshot.is_stopped || (spec.is_none() && record.is_none()) => {}
        Err(invalid) => applier.add_obstacles([Obstacle::Refused(invalid)]),
        Ok(mut service) => {
            let selected = snapshot.objects.pods().find(|pod| is_selected(pod, &wanted.name));
            // A gate serves clients while its pod terminates, whose sidecar is then not ready. That begins before any reconcile.
            let is_kept = (gated && !selected.is_some_and(|pod| turns_clients_away(snapshot, pod)))
                || selected.is_some_and(|pod| serves_during_update(snapshot, pod));
            if let Some(spec) = service.as_mut().and_then(|service| service.spec.as_mut())
                && is_kept
            {
                spec.publish_not_ready_addresses = Some(true);
            }
            match (&record, service) {
                (Some(record), Some(service)) if record.name == service.name_any() => {
                    applier.one::<Service>(&service).await?;
                }
                (Some(record), _) => applier.gone::<Service>(&record.name).await?,
                (None, _) => {}
            }
            let next = spec.map(|spec| LeaderServiceStatus {
                name: spec.service_name(&wanted.name.0),
                key: spec.key.clone(),
                election: spec.election.clone(),
                gated,
                ..LeaderServiceStatus::default()
            });
            differed = next != record;
            if snapshot.acts() {
                record = next;
            }
        }
    }
    let mut applied = applier.finish();
    applied.differed |= differed;
    // The remedy for a conflict is to delete the Service, which still leads to the old program.
    applied
        .obstacles
        .retain(|it| !(matches!(it, Obstacle::NameConflict(_)) && is_adopting(snapshot.request)));
    Ok((LeaderService { record, obstacle: applied.obstacles.first().cloned() }, applied))
}

/// Finds the condition `LeaderServiceReady`. Returns `status.leaderService`.
pub(super) fn find(
    findings: &mut Findings,
    snapshot @ Snapshot { request, objects, facts, singleton, security, .. }: &Snapshot<'_>,
    LeaderService { record: current, obstacle }: &LeaderService,
) -> Option<LeaderServiceStatus> {
    let Some(service) = current.clone() else {
        findings.set(LEADER_SERVICE_READY, None);
        return None;
    };
    let selected = objects.pods().find(|pod| is_selected(pod, &request.wanted.name));
    let is_new = *current != record(&request.previous);
    let route = route(request).filter(|_| !is_new);
    let is_ready = selected.is_some_and(|pod| is_endpoint(pod) || serves_during_update(snapshot, pod))
        && !route.as_ref().is_some_and(|route| route.leader.makes_clients_wait(&service));
    let previous = request.previous.leader_service.as_ref().filter(|_| !is_new);
    let had_leader = selected.is_some() || previous.is_some_and(|it| it.had_leader || it.pod.is_some());
    let since = previous.and_then(|it| it.no_endpoint_since.as_ref()).unwrap_or(&request.now);
    let service = LeaderServiceStatus {
        pod: selected.map(|pod| pod.name_any()),
        had_leader,
        no_endpoint_since: (had_leader && !is_ready && !facts.is_stopped()).then(|| since.clone()),
        ..service
    };
    let routing = Routing {
        service: &service,
        is_ready,
        leader: route.as_ref().map_or(&Leader::Pending, |route| &route.leader),
        label_error: route.as_ref().and_then(|route| route.label_error.as_deref()),
    };
    let refused =
        security.posture.gate_problem.as_ref().map(|problem| Verdict::no(Reason::ClientsRefused, problem));
    let verdict = match obstacle {
        Some(Obstacle::NameConflict(object)) => Some(Verdict::no(
            Reason::NameTaken,
            format!("{object} has another owner: delete it, or change spec.leaderService.name"),
        )),
        Some(Obstacle::Refused(why) | Obstacle::Headless(why)) => {
            Some(Verdict::no(Reason::Refused, why.clone()))
        }
        None if request.wanted.hibernated => {
            Some(Verdict::no(Reason::Wait(WaitReason::Hibernated), "spec.hibernated is true"))
        }
        None if refused.is_some() => refused,
        None if route.is_none() => Some(Verdict::no(
            Reason::Changing,
            format!("waiting for the members to report {}", service.source()),
        )),
        None => verdict(routing).map(|verdict| of_program(verdict, singleton.as_ref())),
    };
    // After a restart of the operator, the previous condition stays until a member has answered.
    if verdict.is_some() {
        findings.set(LEADER_SERVICE_READY, verdict);
    }
    Some(service)
}

/// Removes the labels and stamps of a cluster without a leader Service.
///
/// The routers follow the status, and would put the labels back until it has changed. So this happens one reconcile later, and again
/// whenever a label is found.
async fn remove_labels(Snapshot { request, objects, .. }: &Snapshot<'_>) -> Result<(), PassError> {
    let api: Api<Pod> = Api::namespaced(request.tools.client.clone(), &request.wanted.namespace);
    let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
    for pod in objects.pods() {
        let Some(patch) = removal(pod) else { continue };
        let name = pod.name_any();
        let patched = api.patch_metadata(&name, &params, &Patch::Merge(patch)).await;
        patched.doing(|| format!("removing the role labels of pod {name}"))?;
    }
    Ok(())
}

fn record(status: &RaftClusterStatus) -> Option<LeaderServiceStatus> {
    let LeaderServiceStatus { name, key, election, gated, .. } = status.leader_service.clone()?;
    Some(LeaderServiceStatus { name, key, election, gated, ..LeaderServiceStatus::default() })
}
