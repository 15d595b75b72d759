//! Answers whether the program would fail over now. A pod whose sidecar votes may still be unable to run it, so only candidates count.

use outrigger_plan::singleton::Singleton;
use outrigger_proto::v1::{SingletonCandidate, SingletonResponse};

use super::{Observed, inputs, nodes};
use crate::cluster::facts::Facts;
use crate::cluster::ids::{ClusterName, Pool};
use crate::cluster::status::{Findings, Severity};
use crate::crd::conditions::{DEGRADED, Reason, Verdict};
use crate::crd::singleton::{ProgramState, SingletonStatus};
use crate::crd::{Phase, RaftClusterStatus};

/// The names of the pods that can take over, in ascending order.
pub(super) fn working(
    observed: &Observed<'_>,
    response: &SingletonResponse,
    singleton: &Singleton,
    name: &ClusterName,
) -> Vec<String> {
    let Some((active, others)) = response.candidates.split_first() else { return Vec::new() };
    let failed = singleton.record.trial.as_ref().filter(|trial| trial.failure.is_some());
    let can_take_over = |candidate: &&SingletonCandidate| {
        let Some(pod) = name.pod_id(&candidate.member) else { return false };
        let version = singleton.pods.get(&pod).map(|instance| &instance.version);
        candidate.member != active.member
            && observed.pods.get(&pod).is_some_and(|pod| pod.metadata.deletion_timestamp.is_none())
            && failed.is_none_or(|trial| Some(&trial.version) != version)
    };
    let mut pods: Vec<String> =
        others.iter().filter(can_take_over).map(|found| found.member.clone()).collect();
    pods.sort();
    pods.dedup();
    pods
}

/// Limits the fault tolerance to the number of standbys, and makes the cluster `Degraded` without one.
pub(super) fn find(
    findings: &mut Findings,
    status: &SingletonStatus,
    cluster: &mut RaftClusterStatus,
    facts: &Facts,
    obstacle: Option<String>,
) {
    cluster.fault_tolerance =
        cluster.fault_tolerance.min(status.standbys.len().try_into().unwrap_or(i32::MAX));
    let wants_standby = facts.pools[Pool::Main].replicas + facts.pools[Pool::Learners].replicas > 1;
    let is_ready = status.state == Some(ProgramState::Ready);
    let has_started = (is_ready || status.proven_version.is_some()) && cluster.waking_since.is_none();
    if !status.standbys.is_empty() || !wants_standby || !has_started {
        return;
    }
    let has_failed = status.trial.as_ref().is_some_and(|trial| trial.failure.is_some());
    let cause =
        obstacle.or_else(|| nodes::cause(status)).or_else(|| inputs::cause(status)).unwrap_or_else(|| {
            if has_failed { "the new version has failed" } else { "no other pod has joined the election" }
                .to_owned()
        });
    let message = format!("no standby works, so the program would not fail over: {cause}");
    // If a voter is out of sync too, the plan has set the condition already.
    findings.advise(DEGRADED, message.clone());
    findings.degrade(Some(Verdict::yes(Reason::NoStandby, &message)));
    findings.raise(Severity::Crashing, is_ready.then(|| Verdict::no(Reason::NoStandby, message)));
    if cluster.phase == Some(Phase::Reconciling) {
        cluster.phase = Some(Phase::Degraded);
    }
}
