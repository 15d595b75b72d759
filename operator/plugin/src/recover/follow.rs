//! Prints a recovery's progress until it ends or needs a person.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use outrigger_resources::cluster::recovery;
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::conditions::{self, Reason, WaitReason};
use outrigger_resources::crd::recovery::RecoveryStage;
use tokio::time::{Instant, sleep};

use super::{Refusal, annotate, say};
use crate::cluster_reader::ClusterReader;
use crate::errors::PluginError;
use crate::operator::Operator;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the operator has to accept a request, and the members to become ready afterwards.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);
/// The operator looks at a stalled cluster every 15 s, so `Stalled` is confirmed only after that.
const STALLED_FOR: Duration = Duration::from_secs(20);

/// Follows this attempt, or a later one that replaces it.
pub(super) async fn follow(
    reader: &ClusterReader<'_>,
    attempt: i32,
    cancels: bool,
) -> Result<(), PluginError> {
    let (mut last, mut stage) = (String::new(), None);
    let (mut stage_since, mut not_stalled_at) = (Instant::now(), Instant::now());
    loop {
        sleep(POLL_INTERVAL).await;
        let cluster = reader.cluster().await?;
        let Some(stored) = recovery::stored(&cluster).filter(|stored| stored.attempt >= attempt) else {
            if let Some(verifying) = verifying(&cluster) {
                stage_since = Instant::now();
                if std::mem::replace(&mut last, verifying.to_owned()) != verifying {
                    say(verifying);
                }
            }
            let is_late = stage_since.elapsed() > PATIENCE;
            if recovery::pending(&cluster).is_none() || (is_late && annotate(reader, &cluster, None).await?) {
                let is_over = cancels && recovery::active(&cluster).is_none();
                return Err(if is_over { Refusal::NothingToCancel } else { Refusal::NotStarted }.into());
            }
            not_stalled_at = Instant::now();
            continue;
        };
        if stage.is_none() && stored.stage == RecoveryStage::Stopping && !stored.message.is_empty() {
            say(&format!("Verified: {}.", stored.message));
        }
        if stage.replace(stored.stage) != Some(stored.stage) {
            stage_since = Instant::now();
        }
        if recovery::active(&cluster).is_some() && waited_for_operator(reader, &cluster).await {
            (stage_since, not_stalled_at) = (Instant::now(), Instant::now());
        }
        let stalled = holding(&cluster, conditions::STALLED).or_else(|| paused(&cluster));
        if stalled.is_none() {
            not_stalled_at = Instant::now();
        }
        let stalled = stalled.filter(|_| not_stalled_at.elapsed() > STALLED_FOR);
        let progress =
            condition(&cluster, conditions::READY).map(|ready| ready.message.clone()).unwrap_or_default();
        let outcome = match stored.stage {
            RecoveryStage::Canceled if cancels => Some(Ok(canceled(&cluster))),
            RecoveryStage::Canceled | RecoveryStage::Refused => {
                Some(Err(Refusal::Kept(stored.message.clone())))
            }
            RecoveryStage::Complete => {
                let is_ready = holding(&cluster, conditions::READY).is_some();
                (is_ready || stalled.is_some() || stage_since.elapsed() > PATIENCE)
                    .then(|| Ok(summary(reader, &cluster)))
            }
            RecoveryStage::Stopping
            | RecoveryStage::Checking
            | RecoveryStage::Founding
            | RecoveryStage::Canceling => {
                match stalled
                    .filter(|stalled| blocks_recovery(&cluster, stalled) || stage_since.elapsed() > PATIENCE)
                {
                    Some(stalled) => return Err(Refusal::Blocked(stalled.message.clone()).into()),
                    None => None,
                }
            }
        };
        if let Some(outcome) = outcome {
            // Another person's new request stays.
            if recovery::pending(&cluster).is_some() || annotate(reader, &cluster, None).await? {
                say(&outcome?);
                return Ok(());
            }
        } else if progress != last {
            say(&format!("{:?}: {progress}", stored.stage));
            last = progress;
        }
    }
}

/// Waits while no operator runs, because the conditions are stale then. Returns whether it had to.
async fn waited_for_operator(reader: &ClusterReader<'_>, cluster: &RaftCluster) -> bool {
    let mut has_waited = false;
    while Operator::of(reader.client, cluster).await == Operator::Stopped {
        if !std::mem::replace(&mut has_waited, true) {
            say("No operator is running. The recovery continues when one is back.");
        }
        sleep(POLL_INTERVAL).await;
    }
    has_waited
}

/// An unrelated error in the spec, or a refused pod that was given up, sets `Stalled` too while the recovery advances.
fn blocks_recovery(cluster: &RaftCluster, stalled: &Condition) -> bool {
    cluster.spec.paused || stalled.reason == Reason::Wait(WaitReason::RecoveryBlocked).as_str()
}

fn canceled(cluster: &RaftCluster) -> String {
    let when = if cluster.spec.hibernated {
        "start with their data once spec.hibernated is false"
    } else {
        "are starting"
    };
    format!("Canceled. The old cluster's members {when}.")
}

fn summary(reader: &ClusterReader<'_>, cluster: &RaftCluster) -> String {
    let ClusterReader { name, namespace, .. } = reader;
    let status = cluster.status.clone().unwrap_or_default();
    let (old, source) = status.recovery.map(|stored| (stored.cluster_id, stored.message)).unwrap_or_default();
    let mut lines = vec![format!(
        "Recovered: cluster {} has replaced {old}; {source}.",
        status.cluster_id.unwrap_or_default()
    )];
    if let Some(ready) = condition(cluster, conditions::READY).filter(|ready| ready.status != "True") {
        lines.push(format!(
            "It has {} of {} voters and is not ready yet: {}.",
            status.voters,
            cluster.spec.voters(),
            ready.message
        ));
    }
    lines.push(format!(
        "The old data is in /var/lib/outrigger/data-{old} on each volume that had it. After checking the new cluster, delete it in every pod:\n  \
         kubectl exec -n {namespace} {name}-0 -c outrigger-sidecar -- /outrigger retired delete"
    ));
    lines.join("\n")
}

/// What to print while the operator verifies the backup of a pending request. An obstacle may replace the reason of `Ready`.
fn verifying(cluster: &RaftCluster) -> Option<&str> {
    let conditions = &cluster.status.as_ref()?.conditions;
    let is_verifying = recovery::active(cluster).is_none()
        && conditions.iter().any(|found| found.reason == Reason::Wait(WaitReason::Recovering).as_str());
    is_verifying.then_some("Verifying the backup. No pod is stopped before that has succeeded.")
}

fn paused(cluster: &RaftCluster) -> Option<&Condition> {
    condition(cluster, conditions::READY).filter(|_| cluster.spec.paused)
}

fn condition<'a>(cluster: &'a RaftCluster, kind: &str) -> Option<&'a Condition> {
    cluster.status.as_ref()?.conditions.iter().find(|found| found.type_ == kind)
}

/// The condition, if it is true.
pub(super) fn holding<'a>(cluster: &'a RaftCluster, kind: &str) -> Option<&'a Condition> {
    condition(cluster, kind).filter(|found| found.status == "True")
}
