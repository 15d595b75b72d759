//! The part of a reconcile for `spec.leaderService`: the Service, the task that labels the pods, and their status.
//!
//! A Service is recorded in the status before it is created, and deleted before its record is. So a crash never leaves one behind.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Service;
use kube::{Api, ResourceExt as _};
use outrigger_proto::v1::WatchLeaderRequest;
use outrigger_proto::v1::watch_leader_request::Source;
use outrigger_resources::admin_client::{AdminClients, Callee};
use outrigger_resources::cluster::build;
use outrigger_resources::cluster::founding::Founding;
use outrigger_resources::cluster::ids::PodId;
use outrigger_resources::cluster::leader_service::condition::{Routing, verdict};
use outrigger_resources::cluster::leader_service::labels::{Roles, is_selected};
use outrigger_resources::cluster::leader_service::reports::Leader;
use outrigger_resources::cluster::status::Findings;
use outrigger_resources::crd::RaftClusterStatus;
use outrigger_resources::crd::conditions::{LEADER_SERVICE_READY, Reason, Verdict, WaitReason};
use outrigger_resources::crd::leader_service::LeaderServiceStatus;

use super::{Memory, Request, Snapshot, founding};
use crate::controller::objects::apply::{Applied, Applier, Obstacle, Written};
use crate::controller::objects::errors::PassError;
use crate::controller::observed::availability::is_endpoint;
use crate::controller::observed::observe::Objects;
use crate::controller::roles::{ClusterPods, RoleLabeler, Voters};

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

/// Starts, updates or stops the task that labels the pods.
///
/// It follows the status, not the spec, so the Service of a paused cluster keeps following its leader and ignores edits.
pub(super) fn follow(
    request: &Request<'_>,
    objects: &Objects,
    clients: Option<&Arc<AdminClients>>,
    acts: bool,
    running: Option<RoleLabeler>,
) -> Option<RoleLabeler> {
    let is_removed = acts && request.live.spec.effective_leader_service().is_none();
    let record = record(&request.previous).filter(|_| !is_removed)?;
    let Ok(Founding::Latched(cluster)) = founding(request.live) else { return None };
    let key = record.key.map(|key| Source::Key(key.into()));
    let source = key.or_else(|| record.election.map(|name| Source::Election(name.into())));
    let watch = WatchLeaderRequest { cluster_id: cluster.get(), source };
    let callee =
        |pod: &PodId| Some(Callee { pod: request.wanted.name.pod(*pod), address: objects.address(*pod)? });
    let voters = Voters {
        clients: clients?.clone(),
        callees: objects.voter_pods().filter_map(|(pod, _)| callee(pod)).collect(),
    };
    let running = running.filter(|labeler| labeler.follows(&watch));
    let labeler = running.unwrap_or_else(|| RoleLabeler::start(cluster_pods(request), watch, voters.clone()));
    labeler.update(voters, objects.pods().filter_map(|pod| pod.resource_version()).collect());
    Some(labeler)
}

/// Applies the Service, or removes one that is no longer wanted.
pub(super) async fn apply(
    snapshot: &Snapshot<'_>,
    written: &mut Written,
) -> Result<(LeaderService, Applied), PassError> {
    let Request { tools, live, wanted, owner, previous, .. } = snapshot.request;
    let spec = live.spec.effective_leader_service();
    let (spec, mut record) = (spec.as_ref(), record(previous));
    let mut applier = Applier::new(&tools.client, wanted, &owner.uid, written, snapshot.acts());
    let mut differed = false;
    match spec.map(|spec| build::leader_service(wanted, owner, spec)).transpose() {
        _ if snapshot.is_stopped || (spec.is_none() && record.is_none()) => {}
        Err(invalid) => applier.add_obstacles([Obstacle::Refused(invalid)]),
        Ok(service) => {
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
                ..LeaderServiceStatus::default()
            });
            differed = next != record;
            if snapshot.acts() {
                if next.is_none() {
                    cluster_pods(snapshot.request).set_roles(Roles::Unlabeled).await?;
                }
                record = next;
            }
        }
    }
    let mut applied = applier.finish();
    applied.differed |= differed;
    Ok((LeaderService { record, obstacle: applied.obstacles.first().cloned() }, applied))
}

/// Finds the condition `LeaderServiceReady`. Returns `status.leaderService`.
pub(super) fn find(
    findings: &mut Findings,
    Snapshot { request, objects, facts, .. }: &Snapshot<'_>,
    LeaderService { record: current, obstacle }: &LeaderService,
    memory: &Memory,
) -> Option<LeaderServiceStatus> {
    let Some(service) = current.clone() else {
        findings.set(LEADER_SERVICE_READY, None);
        return None;
    };
    let selected = objects.pods().find(|pod| is_selected(pod, &request.wanted.name));
    let is_ready = selected.is_some_and(is_endpoint);
    let is_new = *current != record(&request.previous);
    let previous = request.previous.leader_service.as_ref().filter(|_| !is_new);
    let had_leader = selected.is_some() || previous.is_some_and(|it| it.had_leader || it.pod.is_some());
    let since = previous.and_then(|it| it.no_endpoint_since.as_ref()).unwrap_or(&request.now);
    let service = LeaderServiceStatus {
        pod: selected.map(|pod| pod.name_any()),
        had_leader,
        no_endpoint_since: (had_leader && !is_ready && !facts.is_stopped()).then(|| since.clone()),
        ..service
    };
    let labeler = memory.role_labeler.as_ref().filter(|_| !is_new);
    let label_error = labeler.and_then(RoleLabeler::label_error);
    let routing = Routing {
        service: &service,
        is_ready,
        leader: &labeler.map_or(Leader::Pending, RoleLabeler::leader),
        label_error: label_error.as_deref(),
    };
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
        None if labeler.is_none() => Some(Verdict::no(
            Reason::Changing,
            format!("waiting for the members to report {}", service.source()),
        )),
        None => verdict(routing),
    };
    // After a restart of the operator, the previous condition stays until a member has answered.
    if verdict.is_some() {
        findings.set(LEADER_SERVICE_READY, verdict);
    }
    Some(service)
}

fn cluster_pods(Request { tools, wanted, .. }: &Request<'_>) -> ClusterPods {
    ClusterPods {
        api: Api::namespaced(tools.client.clone(), &wanted.namespace),
        cluster: wanted.name.clone(),
    }
}

fn record(status: &RaftClusterStatus) -> Option<LeaderServiceStatus> {
    let LeaderServiceStatus { name, key, election, .. } = status.leader_service.clone()?;
    Some(LeaderServiceStatus { name, key, election, ..LeaderServiceStatus::default() })
}
