//! Writes the status by compare-and-set, and only if it has changed.
//!
//! The founding register is part of it, so every write names the version that was read: if two operators both believe that they lead, one
//! of them is rejected.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::{Api, Client, ResourceExt as _};

use super::apply::{MANAGER, Obstacle};
use super::errors::{Doing as _, PassError};
use crate::cluster::founding::Founding;
use crate::cluster::plan::Decision;
use crate::cluster::register;
use crate::cluster::status::Context;
pub(crate) use crate::cluster::status::set_condition as note;
use crate::cluster::validate::{Invalid, Wanted, describe};
use crate::crd::bootstrap::{RestoredStatus, SnapshotStatus};
use crate::crd::conditions::{self, Verdict};
use crate::crd::{FoundingState, Phase, RaftCluster, RaftClusterStatus};

/// Writes the status of `live` if it has changed; returns the object as it is stored then.
pub(crate) async fn write(
    client: &Client,
    live: RaftCluster,
    status: RaftClusterStatus,
) -> Result<RaftCluster, PassError> {
    if live.status.as_ref() == Some(&status) {
        return Ok(live);
    }
    let (namespace, name) = (live.namespace().unwrap_or_default(), live.name_any());
    let api: Api<RaftCluster> = Api::namespaced(client.clone(), &namespace);
    let how = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
    let new = RaftCluster { status: Some(status), ..live };
    let written = api.replace_status(&name, &how, &new).await;
    written.doing(|| format!("writing the status of RaftCluster {namespace}/{name}"))
}

/// Writes the register's next state, as a step of its own; `snapshot` is the one that this state permits.
pub(crate) async fn write_founding(
    client: &Client,
    live: RaftCluster,
    next: &Founding,
    snapshot: Option<SnapshotStatus>,
) -> Result<RaftCluster, PassError> {
    let mut status = live.status.clone().unwrap_or_default();
    status.founding = register::to_status(next);
    status.restoring = snapshot;
    if let Founding::Latched(cluster) = next {
        status.cluster_id = Some(cluster.to_string());
        status.restored = restored(&live);
    }
    write(client, live, status).await
}

/// The snapshot that a cluster has begun with whose register is about to be latched.
fn restored(live: &RaftCluster) -> Option<RestoredStatus> {
    let RaftClusterStatus { founding, restoring, .. } = live.status.as_ref()?;
    let sha256 = founding.staged_sha256.clone().filter(|_| founding.state == FoundingState::Restoring)?;
    Some(RestoredStatus { sha256, at: Time(Timestamp::now()), snapshot: restoring.clone() })
}

/// Sets the condition `RestoreSkipped` if the spec names a snapshot and the cluster has not begun with it.
pub(crate) fn note_skipped_restore(status: &mut RaftClusterStatus, is_wanted: bool, context: Context<'_>) {
    let is_skipped = is_wanted && status.cluster_id.is_some() && status.restored.is_none();
    let said = is_skipped.then(|| {
        let said = "the existing volumes hold a cluster, which was adopted with its own data: spec.bootstrap.restoreFrom has no effect; \
                    for the snapshot, create a RaftCluster of another name, or delete this one with its sidecars' PVCs first";
        Verdict::yes("VolumesHadACluster", said)
    });
    note(status, conditions::RESTORE_SKIPPED, said, context);
}

/// Counts a disruption that is due, so that the status differs and is written before the disruption.
///
/// An operator that has lost the Lease and does not know so yet is rejected at that write, because its successor has written since.
pub(crate) fn note_disruption(status: &mut RaftClusterStatus, decision: &Decision, deletes: bool) {
    let disrupts = matches!(decision, Decision::Act(step) if step.is_disruptive()) || deletes;
    status.disruptions += i64::from(disrupts);
}

/// Sets the conditions for objects that cannot be applied, and removes them when nothing prevents that any more.
pub(crate) fn note_obstacles(status: &mut RaftClusterStatus, obstacles: &[Obstacle], context: Context<'_>) {
    let conflicts: Vec<&str> = obstacles.iter().filter_map(Obstacle::conflict).collect();
    let refusals: Vec<&str> = obstacles.iter().filter_map(Obstacle::refusal).collect();
    let conflict = (!conflicts.is_empty()).then(|| {
        let message = format!(
            "{} is not this RaftCluster's and is not touched: rename or delete it, or give the RaftCluster another name",
            conflicts.join(", ")
        );
        Verdict::yes("NameTaken", message)
    });
    let refused = (!refusals.is_empty()).then(|| Verdict::yes("Refused", refusals.join("; ")));
    let headless =
        obstacles.iter().find_map(Obstacle::headless).map(|text| Verdict::yes("NoPeerRecords", text));
    for (kind, verdict) in [
        (conditions::HEADLESS_SERVICE_INVALID, headless),
        (conditions::NAME_CONFLICT, conflict),
        (conditions::OBJECT_REFUSED, refused),
    ] {
        match verdict {
            Some(verdict) => {
                let stalled = Verdict::yes(verdict.reason, verdict.message.clone());
                let others = Verdict::no(verdict.reason, verdict.message.clone());
                let mut say = |kind: &str, verdict: Verdict| {
                    conditions::upsert(
                        &mut status.conditions,
                        kind,
                        verdict,
                        context.generation,
                        context.now,
                    );
                };
                say(kind, verdict);
                say(conditions::STALLED, stalled);
                say(conditions::READY, others.clone());
                say(conditions::RECONCILING, others);
                stall(status);
            }
            None => conditions::remove(&mut status.conditions, kind),
        }
    }
}

/// Sets the condition `StorageResizing` while claims grow, and removes it afterwards.
pub(crate) fn note_growth(status: &mut RaftClusterStatus, growing: Option<&str>, context: Context<'_>) {
    let growing = growing.map(|said| Verdict::yes("Growing", said));
    note(status, conditions::STORAGE_RESIZING, growing.clone(), context);
    if let Some(growing) = growing {
        note_under_way(status, growing, context);
    }
}

/// Turns `Ready` off while pods start: members are in step seconds before the client Service has them and the application runs.
pub(crate) fn note_starting(status: &mut RaftClusterStatus, pods: &[String], context: Context<'_>) {
    if !pods.is_empty() {
        let said = format!(
            "all members are in sync; waiting for containers to start, or for the sidecar's readiness probe, in {}",
            pods.join(", ")
        );
        note_under_way(status, Verdict::yes("PodsStarting", said), context);
    }
}

/// Turns `Ready` off while work outside the plan's steps is under way, so that a client that waits for `Ready` waits for that work, too.
pub(crate) fn note_under_way(status: &mut RaftClusterStatus, what: Verdict, context: Context<'_>) {
    let is_ready = |found: &Condition| found.type_ == conditions::READY && found.status == "True";
    if !status.conditions.iter().any(is_ready) {
        return;
    }
    note(status, conditions::READY, Some(Verdict { holds: false, ..what.clone() }), context);
    note(status, conditions::RECONCILING, Some(what), context);
    if status.phase == Some(Phase::Healthy) {
        status.phase = Some(Phase::Reconciling);
    }
}

/// Turns `Ready` off for a paused cluster whose objects differ from what the spec asks for.
pub(crate) fn note_differs(status: &mut RaftClusterStatus, context: Context<'_>) {
    let said = "spec.paused is true, and objects differ from what the spec asks for";
    note(status, conditions::READY, Some(Verdict::no("Paused", said)), context);
}

/// Reports the errors in the spec. `is_stopped`: they disable every change, and not only their own parts.
pub(crate) fn note_invalid(
    status: &mut RaftClusterStatus,
    errors: &[Invalid],
    is_stopped: bool,
    context: Context<'_>,
) {
    let invalid = (!errors.is_empty()).then(|| Verdict::yes("SpecInvalid", describe(errors, is_stopped)));
    note(status, conditions::SPEC_INVALID, invalid.clone(), context);
    match invalid {
        Some(invalid) if is_stopped => note_wrong(status, invalid, context),
        Some(invalid) => note_stalled_too(status, invalid, context),
        None => {}
    }
}

/// Sets `Stalled`, unless it is true already: a typo must not hide a more serious reason.
pub(crate) fn note_stalled_too(status: &mut RaftClusterStatus, why: Verdict, context: Context<'_>) {
    let is_stalled = |found: &Condition| found.type_ == conditions::STALLED && found.status == "True";
    if !status.conditions.iter().any(is_stalled) {
        note_stalled(status, why, context);
    }
}

/// Marks a cluster as stalled because its spec, or the register in its status, is wrong; only a person can correct that.
pub(crate) fn note_wrong(status: &mut RaftClusterStatus, wrong: Verdict, context: Context<'_>) {
    status.observed_generation = context.generation;
    // No step is taken, so no operation begins. One that has begun is not over.
    status.operation = status.operation.take().and(context.previous.operation.clone());
    status.rollout = status.rollout.take().filter(|_| context.previous.rollout.is_some());
    note_stalled(status, wrong, context);
}

fn note_stalled(status: &mut RaftClusterStatus, why: Verdict, context: Context<'_>) {
    for (kind, holds) in
        [(conditions::STALLED, true), (conditions::READY, false), (conditions::RECONCILING, false)]
    {
        note(status, kind, Some(Verdict { holds, ..why.clone() }), context);
    }
    stall(status);
}

/// Adds the command that diagnoses a lost quorum to the condition `QuorumLost`.
pub(crate) fn note_quorum_command(status: &mut RaftClusterStatus, wanted: &Wanted) {
    let is_lost = |found: &&mut Condition| found.type_ == conditions::QUORUM_LOST && found.status == "True";
    if let Some(lost) =
        status.conditions.iter_mut().find(is_lost).filter(|_| status.phase != Some(Phase::Recovering))
    {
        let Wanted { name, namespace, .. } = wanted;
        lost.message += &format!(
            "; do not delete any PVC: `kubectl outrigger quorum {name} -n {namespace}` tells whether the quorum can return or `recover` is needed"
        );
    }
}

/// Sets the phase `Stalled`, unless the phase is a worse one or `Paused`.
fn stall(status: &mut RaftClusterStatus) {
    if matches!(status.phase, Some(Phase::Healthy | Phase::Reconciling | Phase::Founding)) {
        status.phase = Some(Phase::Stalled);
    }
}

/// Sets the condition `AppNotReady` for pods whose own containers are not ready beside a ready sidecar: such a pod blocks drains.
pub(crate) fn note_apps(status: &mut RaftClusterStatus, unready: &[String], context: Context<'_>) {
    let said = (!unready.is_empty()).then(|| {
        let message = format!(
            "the sidecar is ready and the container beside it is not: {}; see its logs and its readiness probe",
            unready.join(", ")
        );
        Verdict::yes("ContainersNotReady", message)
    });
    note(status, conditions::APP_NOT_READY, said, context);
}

impl Obstacle {
    fn conflict(&self) -> Option<&str> {
        match self {
            Self::NameConflict(what) => Some(what),
            Self::Refused(_) | Self::Headless(_) => None,
        }
    }

    fn refusal(&self) -> Option<&str> {
        match self {
            Self::Refused(what) => Some(what),
            Self::NameConflict(_) | Self::Headless(_) => None,
        }
    }

    fn headless(&self) -> Option<&str> {
        match self {
            Self::Headless(what) => Some(what),
            Self::NameConflict(_) | Self::Refused(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use kube::client::Body;
    use serde_json::json;

    use super::*;
    use crate::cluster::ids::Ordinal;
    use crate::cluster::plan::Step;

    /// The write happens whatever the status says, and however often the same step is taken.
    #[tokio::test]
    async fn every_disruption_is_written_before_it_so_that_an_operator_of_before_is_refused() {
        let conflict = || {
            let status = json!({
                "kind": "Status", "apiVersion": "v1", "status": "Failure",
                "reason": "Conflict", "code": 409, "message": "the object has been modified",
            });
            axum::http::Response::builder().status(409).body(Body::from(status.to_string().into_bytes()))
        };
        let answers = tower::service_fn(move |_: axum::http::Request<Body>| std::future::ready(conflict()));
        let client = Client::new(answers, "shop");
        let live = json!({
            "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster",
            "metadata": {"name": "orders", "namespace": "shop", "resourceVersion": "7"},
            "spec": {"storage": {"size": "4Gi"}}, "status": {},
        });
        let live: RaftCluster = serde_json::from_value(live).unwrap();
        let same = live.status.clone().unwrap();
        write(&client, live.clone(), same.clone()).await.unwrap();
        for step in [
            Step::RestartPod { pod: Ordinal(0) },
            Step::ReplaceVolume { pod: Ordinal(0), lost_node: true },
            Step::SetPods { from: 3, to: 1 },
        ] {
            let mut status = same.clone();
            note_disruption(&mut status, &Decision::Act(step), false);
            let refused = write(&client, live.clone(), status).await.unwrap_err();
            assert!(refused.is_conflict(), "{refused}");
        }
        let mut status = same.clone();
        note_disruption(&mut status, &Decision::Act(Step::SetPods { from: 1, to: 3 }), false);
        assert_eq!(status, same, "nobody is hurt by a pod more");
    }
}
