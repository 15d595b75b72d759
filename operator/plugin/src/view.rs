//! Makes one plain value of what was read: `-o json` prints it, and `render` draws it.
//!
//! Pure: the caller passes in the time. If the leader's own status and the RaftCluster's status name different leaders, the view has both,
//! because the latter is as old as the operator's last pass.

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use outrigger_proto::higher_level::HigherLevel;
use outrigger_proto::status_json::StatusJson;
use outrigger_resources::cluster::build::SIDECAR;
use outrigger_resources::cluster::ids::ClusterName;
use outrigger_resources::crd::conditions::{
    AUTH_ENABLED, AVAILABLE, BACKED_UP, LEADER_SERVICE_READY, NOT_ENFORCED, READY, TLS_READY,
};
use outrigger_resources::crd::leader_service::LeaderServiceStatus;
use outrigger_resources::crd::singleton::SingletonStatus;
use outrigger_resources::crd::{
    ApplicationState, ApplicationVersionStatus, Health, Lag, MemberRole, MemberStatus, NEVER_OBSERVED,
    OperationType, Phase, RaftClusterStatus, VersionRange,
};
use serde::Serialize;

use super::cluster_reader::{Live, Seen};
use super::operator::Operator;

/// One cluster, at one moment.
#[derive(Serialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(super) struct View {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) phase: Option<Phase>,
    #[serde(rename = "clusterID")]
    pub(super) cluster_id: Option<String>,
    /// The spec's generation, and the one that the status speaks of.
    pub(super) generation: Option<i64>,
    pub(super) observed_generation: Option<i64>,
    /// How many voters the spec asks for.
    pub(super) replicas: i32,
    pub(super) voters: i32,
    pub(super) in_step: i32,
    pub(super) quorum: i32,
    /// `spec.learners`, and how many of them are in sync.
    pub(super) learners: i32,
    pub(super) ready_learners: i32,
    /// How many voters may be lost before writes stop.
    pub(super) can_lose: i32,
    pub(super) available: bool,
    pub(super) leader: Option<LeaderView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) leader_service: Option<LeaderServiceStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) singleton: Option<SingletonStatus>,
    pub(super) operation: Option<OperationView>,
    /// A higher feature level than the cluster's, while some members understand one.
    pub(super) higher_level: Option<HigherLevel>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) application_version: Option<ApplicationVersionStatus>,
    /// The newest backup.
    pub(super) backup: Option<BackupView>,
    /// The recovery window of continuous backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) archive: Option<outrigger_resources::crd::archive::ArchiveSummary>,
    /// The last scheduled verification.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) verification: Option<outrigger_resources::crd::archive::VerificationSummary>,
    /// How much there is, by the leader's own status.
    pub(super) data: Option<DataView>,
    pub(super) members: Vec<MemberView>,
    /// Conditions that are not in their healthy state.
    pub(super) trouble: Vec<ConditionView>,
    /// Why the leader's own status is missing; absent if it is not.
    pub(super) leader_unheard: Option<String>,
    /// Why the stored status may no longer be true.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) stale: Vec<String>,
    /// Why the loss of one node can keep the leader Service from following a failover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) routing_warning: Option<String>,
}

#[derive(Serialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub(super) struct LeaderView {
    pub(super) name: String,
    pub(super) id: String,
    pub(super) term: i64,
    pub(super) for_seconds: Option<i64>,
    /// The leader that the RaftCluster's status names, if it is another one.
    pub(super) status_says: Option<String>,
}

#[derive(Serialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub(super) struct BackupView {
    pub(super) name: String,
    pub(super) seconds_ago: i64,
    /// How many revisions were written since; absent if the leader's own status is, or a recovery has skipped revisions since.
    pub(super) revisions_since: Option<i64>,
}

#[derive(Serialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub(super) struct DataView {
    pub(super) keys: u64,
    pub(super) leases: u64,
    pub(super) bytes: i64,
}

#[derive(Serialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub(super) struct OperationView {
    #[serde(rename = "type")]
    pub(super) kind: OperationType,
    pub(super) member: Option<String>,
    pub(super) step: String,
    pub(super) for_seconds: Option<i64>,
}

#[derive(Serialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub(super) struct MemberView {
    pub(super) name: String,
    pub(super) id: Option<String>,
    pub(super) role: MemberRole,
    pub(super) health: Health,
    /// The lag in the RaftCluster's status, as a bucket.
    pub(super) lag: Lag,
    /// How its application's state machine does; absent without one.
    pub(super) application: Option<ApplicationState>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) supported_versions: Option<VersionRange>,
    /// This and the next two fields are from the leader's own status.
    pub(super) match_index: Option<u64>,
    pub(super) lag_entries: Option<u64>,
    pub(super) last_contact_ms: Option<u64>,
    pub(super) node: Option<String>,
    /// The pod's state as `kubectl get pods` shows it; absent if there is no pod.
    pub(super) pod: Option<String>,
    /// The restarts of the sidecar's container.
    pub(super) restarts: i32,
    pub(super) version: Option<String>,
    pub(super) message: Option<String>,
}

#[derive(Serialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub(super) struct ConditionView {
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) status: String,
    pub(super) reason: String,
    pub(super) message: String,
    pub(super) for_seconds: Option<i64>,
}

impl View {
    /// The view without ages and log positions, which change all the time: two views that differ in nothing else are equal.
    pub(super) fn lasting(&self) -> Self {
        let mut lasting = self.clone();
        if let Some(leader) = &mut lasting.leader {
            leader.for_seconds = None;
        }
        if let Some(operation) = &mut lasting.operation {
            operation.for_seconds = None;
        }
        if let Some(higher) = &mut lasting.higher_level {
            higher.in_ms = None;
        }
        lasting.data = None;
        if let Some(archive) = &mut lasting.archive {
            (archive.to, archive.revision) = (None, None);
        }
        if let Some(backup) = &mut lasting.backup {
            (backup.seconds_ago, backup.revisions_since) = (0, None);
        }
        for found in &mut lasting.trouble {
            found.for_seconds = None;
        }
        for member in &mut lasting.members {
            // `health` and `lag` still show whether the leader hears from a member.
            (member.match_index, member.lag_entries, member.last_contact_ms) = (None, None, None);
        }
        lasting
    }
}

pub(super) fn view(seen: &Seen, now: &Time) -> View {
    let cluster = &seen.cluster;
    let never = RaftClusterStatus::default();
    let status = cluster.status.as_ref().unwrap_or(&never);
    let (said, leader_unheard) = match &seen.live {
        Live::Leader(said) => (Some(&**said), None),
        Live::NotFound(why) | Live::Unknown(why) => (None, Some(why.clone())),
    };
    let holds =
        |kind: &str| status.conditions.iter().any(|found| found.type_ == kind && found.status == "True");
    let operation = status.operation.as_ref().map(|operation| OperationView {
        kind: operation.kind,
        member: operation.member.clone(),
        step: operation.step.clone(),
        for_seconds: since(operation.started_at.as_ref(), now),
    });
    let mut view = View {
        namespace: cluster.namespace().unwrap_or_default(),
        name: cluster.name_any(),
        phase: status.phase,
        cluster_id: status.cluster_id.clone(),
        generation: cluster.metadata.generation,
        observed_generation: status.observed_generation.filter(|seen| *seen != NEVER_OBSERVED),
        replicas: cluster.spec.voters(),
        voters: status.voters,
        in_step: status.ready_replicas,
        quorum: status.quorum,
        learners: cluster.spec.learners.unwrap_or(0),
        ready_learners: status.ready_learners.unwrap_or(0),
        can_lose: status.fault_tolerance,
        available: holds(AVAILABLE),
        leader: leader(status, said, now),
        leader_service: status.leader_service.clone(),
        singleton: status.singleton.clone(),
        operation,
        higher_level: said.and_then(HigherLevel::of),
        application_version: status.application_version.clone(),
        backup: backup(status, said, now),
        archive: status.backup.as_ref().and_then(|backup| backup.archive.clone()),
        verification: status.backup.as_ref().and_then(|backup| backup.verification.clone()),
        data: said.map(|said| DataView { keys: said.keys, leases: said.leases, bytes: said.db_size_bytes }),
        members: members(seen, status, said),
        trouble: trouble(status, now),
        leader_unheard,
        stale: Vec::from_iter(doubt(seen, holds(AVAILABLE)).map(str::to_owned)),
        routing_warning: None,
    };
    match said {
        Some(said) => correct(&mut view, said),
        None if view.stale.is_empty() => {}
        // A script that drains nodes must not rely on a number that nothing confirms.
        None => view.can_lose = 0,
    }
    view
}

/// Why nothing vouches for the stored status.
fn doubt(seen: &Seen, is_available: bool) -> Option<&'static str> {
    let has_lease = seen.cluster.status.as_ref().is_some_and(|status| status.operator.is_some());
    match (seen.operator, &seen.live) {
        (Operator::Stopped, _) => {
            Some("no operator is running, so the phase and the conditions are not updated")
        }
        (_, Live::NotFound(_)) if is_available => {
            Some("the status has a leader, but no member responded as one")
        }
        (Operator::Unknown, Live::NotFound(_) | Live::Unknown(_)) if has_lease => Some(
            "its age is unknown without the leader's response or permission to get the operator's Lease (status.operator)",
        ),
        _ => None,
    }
}

/// Overrides the stored health of the members that the leader does not hear from.
fn correct(view: &mut View, said: &StatusJson) {
    for member in &mut view.members {
        let is_silent =
            said.member(&member.name, member.id.as_deref()).is_some_and(|known| known.active == Some(false));
        if !is_silent
            || member.name == said.name
            || !matches!(member.health, Health::Ready | Health::Draining)
        {
            continue;
        }
        member.health = Health::Silent;
        if member.role == MemberRole::Learner {
            view.ready_learners = (view.ready_learners - 1).max(0);
        } else {
            view.in_step -= 1;
            view.can_lose = view.can_lose.min(view.in_step - view.quorum).max(0);
        }
        if view.phase == Some(Phase::Healthy) {
            view.phase = Some(Phase::Degraded);
        }
        view.stale.push(format!(
            "the leader does not hear from {}, which the conditions do not show yet",
            member.name
        ));
    }
}

fn backup(status: &RaftClusterStatus, said: Option<&StatusJson>, now: &Time) -> Option<BackupView> {
    let newest = status.backup.as_ref()?;
    let skipped_to = status.recovery.as_ref().map_or(0, |recovery| recovery.revision);
    Some(BackupView {
        name: newest.name.clone()?,
        seconds_ago: since(newest.last_success.as_ref(), now)?,
        revisions_since: said
            .zip(newest.revision)
            .filter(|(said, revision)| *revision >= skipped_to || said.revision < skipped_to)
            .map(|(said, revision)| said.revision.saturating_sub(revision).max(0)),
    })
}

fn leader(status: &RaftClusterStatus, said: Option<&StatusJson>, now: &Time) -> Option<LeaderView> {
    let written = status.leader.as_ref();
    match said {
        Some(said) => {
            let same = written.filter(|leader| leader.name == said.name);
            Some(LeaderView {
                name: said.name.clone(),
                id: said.member_id.clone(),
                term: i64::try_from(said.term).unwrap_or(i64::MAX),
                for_seconds: same.and_then(|leader| since(leader.since.as_ref(), now)),
                status_says: match (same, written) {
                    (None, Some(other)) => Some(other.name.clone()),
                    (Some(_), _) | (None, None) => None,
                },
            })
        }
        None => written.map(|leader| LeaderView {
            name: leader.name.clone(),
            id: leader.id.clone(),
            term: leader.term,
            for_seconds: since(leader.since.as_ref(), now),
            status_says: None,
        }),
    }
}

/// A row for each member of the status and for each pod: voters and then learners, by ordinal.
fn members(seen: &Seen, status: &RaftClusterStatus, said: Option<&StatusJson>) -> Vec<MemberView> {
    let name = ClusterName(seen.cluster.name_any());
    // Somebody else's pod with the cluster's label has no ordinal of this cluster.
    let position = |pod: &str| name.pod_id(pod);
    let ours = seen.pods.iter().filter(|pod| position(&pod.name_any()).is_some());
    let mut names: Vec<String> = status.members.iter().map(|member| member.name.clone()).collect();
    names.extend(ours.map(kube::ResourceExt::name_any));
    names.sort_by_key(|member| (position(member), member.clone()));
    names.dedup();
    let row = |name: String| {
        let pod = seen.pods.iter().find(|pod| pod.name_any() == name);
        let member = status.members.iter().find(|member| member.name == name);
        member_row(name, pod, member, said)
    };
    names.into_iter().map(row).collect()
}

fn member_row(
    name: String,
    pod: Option<&Pod>,
    member: Option<&MemberStatus>,
    said: Option<&StatusJson>,
) -> MemberView {
    let id = member.and_then(|member| member.id.clone());
    let known = said.and_then(|said| said.member(&name, id.as_deref()));
    let leads = said.is_some_and(|said| said.name == name);
    let written = member.map_or(MemberRole::Unknown, |member| member.role);
    let role = match (said.is_some(), leads, written) {
        (true, true, _) => MemberRole::Leader,
        // It led when the status was written.
        (true, false, MemberRole::Leader) => MemberRole::Follower,
        (true | false, _, other) => other,
    };
    MemberView {
        role,
        health: member.map_or(Health::Silent, |member| member.health),
        lag: member.map_or(Lag::Unknown, |member| member.lag),
        application: member.and_then(|member| member.application),
        supported_versions: member.and_then(|member| member.supported_versions),
        match_index: known.and_then(|known| known.match_index),
        lag_entries: known.and_then(|known| known.lag),
        // The leader has no contact with itself.
        last_contact_ms: known.filter(|_| !leads).and_then(|known| known.last_contact_ms),
        node: pod.and_then(|pod| pod.spec.as_ref()?.node_name.clone()),
        pod: pod.map(pod_state),
        restarts: pod.map_or(0, restarts),
        version: member.and_then(|member| member.version.clone()),
        message: member.and_then(|member| member.message.clone()),
        id,
        name,
    }
}

/// The pod's state as `kubectl get pods` shows it: the reason why a container waits or, without one, the phase.
fn pod_state(pod: &Pod) -> String {
    if pod.metadata.deletion_timestamp.is_some() {
        return "Terminating".to_owned();
    }
    let Some(status) = &pod.status else { return "Unknown".to_owned() };
    let first = status.init_container_statuses.iter().flatten();
    let all = first.chain(status.container_statuses.iter().flatten());
    let reasons = all.filter_map(|container| container.state.as_ref()?.waiting.as_ref()?.reason.clone());
    let mut telling = reasons.filter(|reason| reason != "PodInitializing" && reason != "ContainerCreating");
    telling.next().or_else(|| status.phase.clone()).unwrap_or_else(|| "Unknown".to_owned())
}

fn restarts(pod: &Pod) -> i32 {
    // Without an application, the sidecar is the pod's only container and no init container.
    let statuses = pod
        .status
        .iter()
        .flat_map(|status| status.init_container_statuses.iter().chain(&status.container_statuses).flatten());
    let sidecar = statuses.into_iter().find(|container| container.name == SIDECAR);
    sidecar.map_or(0, |sidecar| sidecar.restart_count)
}

/// The conditions that are not in their healthy state: true for those in `POSITIVE`, false for all others.
///
/// If `Ready` or `Available` is missing, it is listed as well.
fn trouble(status: &RaftClusterStatus, now: &Time) -> Vec<ConditionView> {
    const POSITIVE: [&str; 6] = [READY, AVAILABLE, BACKED_UP, TLS_READY, AUTH_ENABLED, LEADER_SERVICE_READY];
    let wished = |kind: &str| if POSITIVE.contains(&kind) { "True" } else { "False" };
    let missing = [READY, AVAILABLE]
        .into_iter()
        .filter(|kind| !status.conditions.iter().any(|found| found.type_ == **kind))
        .map(|kind| ConditionView {
            kind: kind.to_owned(),
            status: "Unknown".to_owned(),
            reason: "NotWritten".to_owned(),
            message: "no operator has reconciled this RaftCluster yet".to_owned(),
            for_seconds: None,
        });
    let found = status
        .conditions
        .iter()
        .filter(|found| found.type_ != NOT_ENFORCED && found.status != wished(&found.type_))
        .map(|found| ConditionView {
            kind: found.type_.clone(),
            status: found.status.clone(),
            reason: found.reason.clone(),
            message: found.message.clone(),
            for_seconds: since(Some(&found.last_transition_time), now),
        });
    missing.chain(found).collect()
}

/// Whole seconds between two times; clocks that disagree never make it negative.
fn since(then: Option<&Time>, now: &Time) -> Option<i64> {
    then.map(|then| now.0.as_second().saturating_sub(then.0.as_second()).max(0))
}

#[cfg(test)]
pub(super) mod tests;
