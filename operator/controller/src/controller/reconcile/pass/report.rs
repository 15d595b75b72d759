//! The stage of a reconcile that collects every feature's findings into the status, and writes it.

use kube::ResourceExt as _;
use outrigger_resources::cluster::build;
use outrigger_resources::cluster::facts::Archive;
use outrigger_resources::cluster::founding::Founding;
use outrigger_resources::cluster::ids::Pool;
use outrigger_resources::cluster::plan::Decision;
use outrigger_resources::cluster::singleton;
use outrigger_resources::cluster::status::{self as cluster_status, Findings, Severity};
use outrigger_resources::cluster::validate::{Wanted, describe};
use outrigger_resources::crd::conditions::{self, Reason, Verdict, WaitReason};
use outrigger_resources::crd::{Phase, RaftCluster, RaftClusterStatus};

use super::apply::Changes;
use super::{Memory, Request, Snapshot, Tools, leader_service, security, storage};
use crate::controller::backup::{Subject, backup_schedule};
use crate::controller::objects::apply::Obstacle;
use crate::controller::objects::errors::PassError;
use crate::controller::objects::{client_ca, events, status};
use crate::controller::observed::observe::Observed;
use crate::controller::observed::{containers, obstacles, pod_status};

/// Makes the status without its new conditions, and adds those to `findings`.
pub(super) fn draft(
    snapshot: &Snapshot<'_>,
    decision: &Decision,
    changes: &Changes,
    memory: &Memory,
    findings: &mut Findings,
) -> RaftClusterStatus {
    let Snapshot { request, objects, facts, .. } = snapshot;
    let (wanted, context) = (&request.wanted, request.context());
    storage::find(findings, snapshot);
    find_changes(findings, snapshot, changes);
    findings.raise(Severity::Changing, obstacles::starting_pods(objects));
    security::find(findings, snapshot, changes, &memory.users);
    let leader_service = leader_service::find(findings, snapshot, &changes.leader_service);
    find_obstacles(findings, &changes.obstacles);
    findings.set(conditions::RESTORE_SKIPPED, skipped_restore(snapshot));
    findings.set(conditions::APP_NOT_READY, obstacles::unready_apps(objects));
    findings.set(conditions::QUORUM_ON_ONE_NODE, memory.placement.verdict());
    findings.set(conditions::EVICTIONS_BLOCKED, memory.budgets.verdict());
    findings.set(conditions::SIDECAR_READINESS_UNKNOWN, snapshot.readiness_unknown.clone());
    let errors = Some(&snapshot.errors).filter(|errors| !errors.is_empty());
    let invalid =
        errors.map(|errors| Verdict::yes(Reason::SpecInvalid, describe(errors, snapshot.is_stopped)));
    let severity = if snapshot.is_stopped { Severity::Stopped } else { Severity::Blocked };
    findings.set_and_raise(conditions::SPEC_INVALID, severity, invalid);

    let mut status = cluster_status::draft(facts, decision, findings, context);
    // An autoscaler must find only the pods of `spec.replicas`.
    let without_arbiter = facts.has_pool(Pool::Arbiter).then(|| format!(",!{}", build::ARBITER_LABEL));
    status.selector = Some(build::selector(&wanted.name) + &without_arbiter.unwrap_or_default());
    status.leader_service = leader_service;
    status.singleton = snapshot.singleton.as_ref().map(|found| singleton::record(found, facts, decision));
    if !wanted.hibernated {
        let cause = objects
            .pods()
            .find_map(|pod| Some(format!("in {}, {}", pod.name_any(), pod_status::waiting(pod)?)));
        singleton::find(findings, &mut status, facts, cause);
    }
    storage::write_sizes(&mut status, wanted, &objects.main);
    let keyspace_bytes = facts.all_reports().map(|(_, report)| report.keyspace_memory_bytes).max();
    let keyspace_bytes = keyspace_bytes.unwrap_or(0);
    containers::find(findings, &Vec::from_iter(objects.iter()), keyspace_bytes, context.now.0);
    if status.phase != Some(Phase::Recovering) {
        findings.advise(conditions::QUORUM_LOST, quorum_command(wanted));
    }
    status
}

/// Follows the backup schedule, which is the last feature with findings, and ranks all findings into the status.
pub(super) async fn complete(
    request: &Request<'_>,
    mut status: RaftClusterStatus,
    mut findings: Findings,
    report: Option<&Archive>,
    memory: &mut Memory,
) -> RaftClusterStatus {
    let Request { tools, live, wanted, now, .. } = request;
    // Members keep running under an invalid spec, and so do their backups.
    let subject = Subject { client: &tools.client, settings: &tools.settings, live, wanted, report };
    Box::pin(backup_schedule::follow(subject, &mut status, &mut findings, now, &mut memory.written)).await;
    findings.write(&mut status, request.context());
    status
}

/// Writes the status, and emits Events for what changed. Returns the object as it is stored then.
pub(super) async fn write(
    request: &Request<'_>,
    status: RaftClusterStatus,
    memory: &mut Memory,
) -> Result<RaftCluster, PassError> {
    let Request { tools, live, previous, .. } = request;
    (memory.phase, memory.backup) = (status.phase, status.backup.clone());
    memory.files = status.singleton.as_ref().and_then(|singleton| singleton.files.clone());
    memory.conditions.clone_from(&status.conditions);
    let live = status::write(&tools.client, (*live).clone(), status).await?;
    emit_events(tools, &live, previous).await;
    Ok(live)
}

/// Emits the Events for what changed in the status since `before`.
pub(super) async fn emit_events(tools: &Tools, live: &RaftCluster, before: &RaftClusterStatus) {
    let Some(now) = &live.status else { return };
    let mut notes = events::turned(before, now);
    notes.extend(events::kept_size(&live.spec, before, now));
    if now.restored.is_some() && before.restored.is_none() {
        notes.extend(client_ca::warning_after_restore(&tools.client, live).await);
    }
    tools.teller.tell(live, notes).await;
}

fn find_changes(findings: &mut Findings, snapshot: &Snapshot<'_>, changes: &Changes) {
    if changes.differed && !snapshot.acts() {
        let message = "spec.paused is true, and objects differ from what the spec asks for";
        findings.raise(Severity::Paused, Some(Verdict::no(Reason::Wait(WaitReason::Paused), message)));
    } else if changes.differed || !snapshot.objects.iter().all(Observed::is_set_taken_up) {
        let message = "waiting for Kubernetes to observe the updated resources";
        findings.raise(Severity::Changing, Some(Verdict::yes(Reason::Changing, message)));
    }
    let growing = changes.growing.as_ref().map(|message| Verdict::yes(Reason::Growing, message));
    findings.set_and_raise(conditions::STORAGE_RESIZING, Severity::Changing, growing);
}

fn find_obstacles(findings: &mut Findings, obstacles: &[Obstacle]) {
    let (mut refusals, mut conflicts, mut headless) = (Vec::new(), Vec::new(), Vec::new());
    for obstacle in obstacles {
        match obstacle {
            Obstacle::Refused(why) => refusals.push(why.as_str()),
            Obstacle::NameConflict(object) => conflicts.push(object.as_str()),
            Obstacle::Headless(why) => headless.push(why.as_str()),
        }
    }
    let refused = (!refusals.is_empty()).then(|| Verdict::yes(Reason::Refused, refusals.join("; ")));
    findings.set_and_raise(conditions::OBJECT_REFUSED, Severity::Refused, refused);
    let remedy = "is not this RaftCluster's and is not touched: rename or delete it, or give the RaftCluster another name";
    let conflict = (!conflicts.is_empty())
        .then(|| Verdict::yes(Reason::NameTaken, format!("{} {remedy}", conflicts.join(", "))));
    findings.set_and_raise(conditions::NAME_CONFLICT, Severity::Refused, conflict);
    let headless = headless.first().map(|why| Verdict::yes(Reason::NoPeerRecords, *why));
    findings.set_and_raise(conditions::HEADLESS_SERVICE_INVALID, Severity::Refused, headless);
}

/// The condition `RestoreSkipped`: the spec names a snapshot, and the cluster did not start from it.
fn skipped_restore(Snapshot { request, facts, .. }: &Snapshot<'_>) -> Option<Verdict> {
    let exists = matches!(facts.founding, Founding::Latched(_));
    let message = "the existing volumes hold a cluster, which was adopted with its own data: spec.bootstrap.restoreFrom has no effect; \
                   for the snapshot, create a RaftCluster of another name, or delete this one with its sidecars' PVCs first";
    let is_skipped = request.wanted.restores && exists && request.previous.restored.is_none();
    is_skipped.then(|| Verdict::yes(Reason::VolumesHadACluster, message))
}

/// The advice that names the command that diagnoses a lost quorum.
fn quorum_command(Wanted { name, namespace, .. }: &Wanted) -> String {
    format!(
        "do not delete any PVC: `kubectl outrigger quorum {name} -n {namespace}` tells whether the quorum can return or `recover` is needed"
    )
}
