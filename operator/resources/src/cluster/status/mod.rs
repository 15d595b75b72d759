//! Makes the whole `status` from one snapshot of facts and the decision on it.
//!
//! Pure: the caller passes in the time and the previous status. Only what the facts do not contain (times, and fields that other code
//! writes) is taken from the previous status, so that a status never mixes two moments.

mod app_version;
mod counts;
mod divergence;
mod findings;
mod integrity;
mod learners;
mod members;
mod operation;
mod outage;
mod phase;
mod progress;
mod quorum;
mod recovery;
mod verdicts;

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use self::counts::Counts;
pub use self::findings::{Findings, Severity};
use self::outage::Outage;
use self::quorum::Quorum;
use super::facts::Facts;
use super::founding::Founding;
use super::plan::{Decision, Step, hibernated_pods, plan};
use super::{readiness, register};
use crate::cluster::ids::Pool;
use crate::crd::{RaftClusterStatus, conditions};

/// What the status is made of, beside the facts.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The status before.
    pub previous: &'a RaftClusterStatus,
    /// The generation of the spec that the facts were judged by.
    pub generation: Option<i64>,
    /// What time it is.
    pub now: &'a Time,
}

/// A whole pass without IO: the decision on the facts, and the status that reports it.
#[must_use]
pub fn decide(facts: &Facts, context: Context<'_>) -> (Decision, RaftClusterStatus) {
    let decision = plan(facts);
    let status = status(facts, &decision, context);
    (decision, status)
}

/// Makes the status from the facts alone.
#[must_use]
pub fn status(facts: &Facts, decision: &Decision, context: Context<'_>) -> RaftClusterStatus {
    let mut findings = Findings::default();
    let mut status = draft(facts, decision, &mut findings, context);
    findings.write(&mut status, context);
    status
}

/// Makes the status without its new conditions, and adds those to `findings`.
///
/// The caller adds what only it can find, and then completes the status with [`Findings::write`].
#[must_use]
pub fn draft(
    facts: &Facts,
    decision: &Decision,
    findings: &mut Findings,
    context: Context<'_>,
) -> RaftClusterStatus {
    let previous = context.previous;
    let leader =
        facts.founding.cluster().and_then(|cluster| facts.leader_of(cluster)).map(|(_, report)| report);
    let counts = Counts::of(facts, leader);
    let members = Vec::from_iter(facts.pods.keys().map(|pod| members::member(facts, *pod, leader)));
    let quorum = Quorum::of(facts, decision, &counts, context);
    let operation = operation::operation(facts, decision, &counts, context);
    let status = RaftClusterStatus {
        observed_generation: context.generation,
        cluster_id: match &facts.founding {
            Founding::Latched(cluster) => Some(cluster.to_string()),
            Founding::None | Founding::Staging | Founding::Permitted(_) | Founding::Abandoning(_) => None,
        },
        founding: register::to_status(&facts.founding),
        operator: previous.operator.clone(),
        phase: Some(phase::phase(facts, decision, &counts, quorum)),
        replicas: count(facts.pods_in(Pool::Main).count()),
        ready_replicas: count(counts.well),
        ready_applications: members::ready_applications(&members).map(count),
        application_version: app_version::of_cluster(facts, leader, previous),
        voters: count(counts.voters),
        learners: count(counts.learners),
        ready_learners: learners::in_sync(facts, leader).map(count),
        quorum: count(counts.quorum),
        fault_tolerance: count(counts.can_lose()),
        selector: previous.selector.clone(),
        provisioned_storage: previous.provisioned_storage.clone(),
        provisioned_claim_bytes: previous.provisioned_claim_bytes.clone(),
        leader: leader.map(|leader| members::leader(facts, leader, context)),
        leader_service: previous.leader_service.clone(),
        singleton: previous.singleton.clone(),
        version: members::versions(&members),
        feature_level: leader
            .and_then(|leader| i32::try_from(leader.level).ok().filter(|level| *level > 0))
            .or(previous.feature_level),
        members,
        hibernated_pods: register::unless_zero(hibernated_pods(facts, decision, Pool::Main)),
        hibernated_arbiters: register::unless_zero(hibernated_pods(facts, decision, Pool::Arbiter)),
        waking_since: quorum::waking_since(facts, &counts, context),
        observed_active_standby: readiness::observed_active_standby(facts),
        rollout: progress::rollout(facts, decision, &counts, operation.as_ref(), context),
        backup: previous.backup.clone(),
        restoring: previous.restoring.clone(),
        restored: previous.restored.clone(),
        recovery: previous.recovery.clone(),
        operation,
        disruptions: previous.disruptions,
        conditions: previous.conditions.clone(),
    };
    verdicts::of_plan(findings, facts, decision, &counts, context);
    findings.raise(Severity::WrongData, integrity::wrong_data(facts));
    findings.set_and_raise(conditions::DIVERGED, Severity::WrongData, verdicts::diverged(facts));
    findings.set(conditions::VOLUMES_TERMINATING, verdicts::volumes_terminating(facts));
    verdicts::space_low(findings, facts, &counts, previous);
    findings.set(conditions::STATE_MACHINE_NOT_READY, verdicts::state_machines(facts));
    findings.set_and_raise(
        conditions::STATE_MACHINE_DIVERGED,
        Severity::WrongData,
        divergence::verdict(facts),
    );
    let outage = Outage::of(facts);
    findings.set(conditions::APPLICATION_UNAVAILABLE, outage.map(Outage::verdict));
    // Only crashes turn `Ready` off. A readiness probe may fail during a failover, or wait for data that is loaded once the cluster is `Ready`.
    findings
        .raise(Severity::Crashing, outage.filter(|outage| *outage == Outage::Crashing).map(Outage::verdict));
    findings
        .set(conditions::ROLLOUT_STUCK, progress::stuck(facts, decision, status.rollout.as_ref(), context));
    status
}

/// What is done or waited for, in words.
#[must_use]
pub fn text(decision: &Decision) -> String {
    match decision {
        Decision::Settled => "the cluster matches the spec".to_owned(),
        Decision::Wait(wait) => wait.to_string(),
        Decision::Act(step) => match step.pool().suffix() {
            Some(pool) => format!("{pool}: {}", step_text(step)),
            None => step_text(step),
        },
    }
}

fn step_text(step: &Step) -> String {
    match step {
        Step::SetPods { from, to, .. } => format!("pods: {from} → {to}"),
        Step::WriteFounding { next, .. } => format!("bootstrap state: {next}"),
        Step::Stage { pod, .. } => format!("pod {pod} receives the snapshot to restore"),
        Step::Unstage { pod, .. } => format!("pod {pod} discards a snapshot that is no longer needed"),
        Step::Found { permit, .. } => format!("{} bootstraps cluster {}", permit.founder, permit.cluster),
        Step::Abandon { pod, cluster } => format!("pod {pod} abandons cluster {cluster}"),
        Step::Form { cluster, .. } => format!("cluster {cluster} begins to serve"),
        Step::Admit { roster, .. } => {
            format!("desired membership: {}", roster.keys().cloned().collect::<Vec<_>>().join(", "))
        }
        Step::Transfer { to, .. } => format!("transferring leadership to pod {to}"),
        Step::Scrub { pod } => {
            format!("pod {pod} verifies its files before a failing volume is replaced")
        }
        Step::ReplaceVolume { pod, .. } => format!("pod {pod} gets an empty volume"),
        Step::Recover(step) => recovery::text(step),
        Step::Requeue { pod, .. } => format!("pod {pod} becomes the singleton's last standby"),
        Step::RestartPod { pod } => format!("pod {pod} is updated to the new template"),
    }
}

fn has_elapsed(since: &Time, duration: Duration, context: Context<'_>) -> bool {
    Duration::try_from(context.now.0.duration_since(since.0)).is_ok_and(|elapsed| elapsed >= duration)
}

fn count(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests;
