//! The part of a reconcile for `spec.leaderService`: the Service, the task that labels the pods, and their status.
//!
//! A Service is recorded in the status before it is created, and deleted before its record is. So a crash never leaves one behind.

use k8s_openapi::api::core::v1::{Pod, Service};
use kube::{Api, Resource as _, ResourceExt as _};
use outrigger_proto::v1::WatchLeaderRequest;
use outrigger_proto::v1::watch_leader_request::Source;

use super::{Turn, founding};
use crate::admin_client::Callee;
use crate::cluster::build;
use crate::cluster::founding::Founding;
use crate::cluster::ids::Ordinal;
use crate::cluster::leader_service::condition::{Routing, verdict};
use crate::cluster::leader_service::labels::{Roles, is_selected};
use crate::cluster::leader_service::reports::Leader;
use crate::cluster::status::Context;
use crate::controller::objects::apply::{Applied, Applier, Obstacle};
use crate::controller::objects::certificates::Certified;
use crate::controller::objects::errors::PassError;
use crate::controller::objects::status::note;
use crate::controller::observed::observe::Observed;
use crate::controller::roles::{ClusterPods, RoleLabeler, Voters};
use crate::crd::conditions::{LEADER_SERVICE_READY, Verdict};
use crate::crd::leader_service::LeaderServiceStatus;
use crate::crd::{RaftCluster, RaftClusterStatus};

/// What one reconcile knows about the leader Service.
#[derive(Debug)]
pub(super) struct LeaderService {
    /// What is in effect, without the pod.
    record: Option<LeaderServiceStatus>,
    /// Why the Service cannot be as the spec says.
    obstacle: Option<Obstacle>,
}

impl LeaderService {
    pub(super) fn of(live: &RaftCluster) -> Self {
        Self { record: live.status.as_ref().and_then(record), obstacle: None }
    }
}

impl Turn<'_> {
    /// Starts, updates or stops the task that labels the pods.
    ///
    /// It follows the status, not the spec, so the Service of a paused cluster keeps following its leader and ignores edits.
    pub(super) fn follow_leader(&mut self, live: &RaftCluster, observed: &Observed, kept: &Certified) {
        let is_removed = self.acts() && live.spec.leader_service.is_none();
        let record = self.leader_service.record.as_ref().filter(|_| !is_removed);
        let (Some(record), Some(clients), Ok(Founding::Latched(cluster))) =
            (record, &kept.clients, founding(live))
        else {
            self.memory.role_labeler = None;
            return;
        };
        let key = record.key.clone().map(|key| Source::Key(key.into()));
        let source = key.or_else(|| record.election.clone().map(|name| Source::Election(name.into())));
        let request = WatchLeaderRequest { cluster_id: cluster.get(), source };
        let callee = |pod: &Ordinal| {
            Some(Callee { pod: self.wanted.name.pod(*pod), address: observed.address(*pod)? })
        };
        let voters =
            Voters { clients: clients.clone(), callees: observed.pods.keys().filter_map(callee).collect() };
        let labeler = self.memory.role_labeler.take().filter(|labeler| labeler.follows(&request));
        let labeler =
            labeler.unwrap_or_else(|| RoleLabeler::start(self.cluster_pods(), request, voters.clone()));
        labeler.update(voters, observed.all_pods().filter_map(|pod| pod.resource_version()).collect());
        self.memory.role_labeler = Some(labeler);
    }

    /// Applies the Service, or removes one that is no longer wanted.
    pub(super) async fn apply_leader_service(&mut self, live: &RaftCluster) -> Result<Applied, PassError> {
        let (wanted, spec, writes) = (self.wanted, live.spec.leader_service.as_ref(), self.acts());
        let recorded = self.leader_service.record.clone();
        if self.is_stopped || (spec.is_none() && recorded.is_none()) {
            return Ok(Applied::default());
        }
        let owner = live.controller_owner_ref(&()).unwrap_or_default();
        let service = match spec.map(|spec| build::leader_service(wanted, &owner, spec)).transpose() {
            Ok(service) => service,
            Err(invalid) => {
                self.leader_service.obstacle = Some(Obstacle::Refused(invalid.clone()));
                return Ok(Applied { obstacles: vec![Obstacle::Refused(invalid)], ..Applied::default() });
            }
        };
        let next = spec.map(|spec| LeaderServiceStatus {
            name: spec.service_name(&wanted.name.0),
            key: spec.key.clone(),
            election: spec.election.clone(),
            pod: None,
        });
        let pods = self.cluster_pods();
        let mut applier =
            Applier::new(&self.tools.client, wanted, &owner.uid, &mut self.memory.written, writes);
        match (&recorded, service) {
            (Some(recorded), Some(service)) if recorded.name == service.name_any() => {
                applier.one::<Service>(&serde_json::to_value(service)?).await?;
            }
            (Some(recorded), _) => applier.gone::<Service>(&recorded.name).await?,
            (None, _) => {}
        }
        let mut applied = applier.finish();
        applied.differed |= next != recorded;
        self.leader_service.obstacle = applied.obstacles.first().cloned();
        if writes {
            if next.is_none() {
                pods.set_roles(Roles::Unlabeled).await?;
            }
            self.leader_service.record = next;
        }
        Ok(applied)
    }

    /// Sets `status.leaderService` and the condition `LeaderServiceReady`.
    pub(super) fn note_leader_service(
        &self,
        status: &mut RaftClusterStatus,
        observed: &Observed,
        context: Context<'_>,
    ) {
        let LeaderService { record: current, obstacle } = &self.leader_service;
        let selected = observed.all_pods().find(|pod| is_selected(pod, &self.wanted.name));
        status.leader_service = current
            .clone()
            .map(|record| LeaderServiceStatus { pod: selected.map(|pod| pod.name_any()), ..record });
        let Some(service) = &status.leader_service else {
            return note(status, LEADER_SERVICE_READY, None, context);
        };
        let is_new = *current != record(context.previous);
        let labeler = self.memory.role_labeler.as_ref().filter(|_| !is_new);
        let label_error = labeler.and_then(RoleLabeler::label_error);
        let routing = Routing {
            service,
            is_ready: selected.is_some_and(is_ready),
            leader: &labeler.map_or(Leader::Pending, RoleLabeler::leader),
            label_error: label_error.as_deref(),
        };
        let verdict = match obstacle {
            Some(Obstacle::NameConflict(object)) => Some(Verdict::no(
                "NameTaken",
                format!("{object} has another owner: delete it, or change spec.leaderService.name"),
            )),
            Some(Obstacle::Refused(why) | Obstacle::Headless(why)) => {
                Some(Verdict::no("Refused", why.clone()))
            }
            None if self.wanted.hibernated => Some(Verdict::no("Hibernated", "spec.hibernated is true")),
            None if labeler.is_none() => Some(Verdict::no(
                "Changing",
                format!("waiting for the members to report {}", service.source()),
            )),
            None => verdict(routing),
        };
        // After a restart of the operator, the previous condition stays until a member has answered.
        if verdict.is_some() {
            note(status, LEADER_SERVICE_READY, verdict, context);
        }
    }

    fn cluster_pods(&self) -> ClusterPods {
        let api = Api::namespaced(self.tools.client.clone(), &self.wanted.namespace);
        ClusterPods { api, cluster: self.wanted.name.clone() }
    }
}

fn record(status: &RaftClusterStatus) -> Option<LeaderServiceStatus> {
    status.leader_service.clone().map(|service| LeaderServiceStatus { pod: None, ..service })
}

/// Whether a Service sends traffic to the pod.
fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && conditions.any(|found| found.type_ == "Ready" && found.status == "True")
}
