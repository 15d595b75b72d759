//! Turns what the members report about `spec.singleton` into the plan's facts, `status.singleton` and conditions. Pure.

pub mod files;
pub mod inputs;
mod latency;
pub mod nodes;
mod standbys;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use outrigger_plan::singleton::{Candidate, Failure, Instance, Program, Record, Singleton, Trial};
pub use outrigger_plan::singleton::{STAYS_UP_FOR, Stale};
use outrigger_proto::v1::{SingletonCandidate, SingletonResponse};
use outrigger_settings::singleton::Phase;

use super::build::PROGRAM_VERSION_ANNOTATION;
use super::facts::Facts;
use super::ids::PodId;
use super::plan::Decision;
use super::rollout::Leader;
use super::status::{Findings, Severity};
use super::validate;
use crate::crd::RaftClusterStatus;
use crate::crd::conditions::{DEGRADED, Reason, Verdict};
use crate::crd::singleton::{ProgramState, SingletonStatus, TrialFailure, TrialStatus};

/// This many handovers within [`HANDOVER_WINDOW`] make the cluster `Degraded`.
const REPEATED_HANDOVERS: usize = 4;
const HANDOVER_WINDOW: SignedDuration = SignedDuration::from_secs(300);

/// What one reconcile has read.
#[derive(Debug)]
pub struct Observed<'a> {
    /// The spec.
    pub wanted: &'a validate::Singleton,
    /// The members' response; `None` if there was none, and the previous state still counts.
    pub response: Option<SingletonResponse>,
    /// The cluster's pods.
    pub pods: BTreeMap<PodId, &'a Pod>,
    /// The status before.
    pub previous: SingletonStatus,
    /// The time of the reconcile.
    pub now: Timestamp,
}

/// Adds the singleton to the facts, and returns its status. [`record`] completes that once the decision is made.
pub fn observe(observed: &Observed<'_>, facts: &mut Facts) -> SingletonStatus {
    let Observed { wanted, response, pods, previous, now } = observed;
    let mut status =
        response.as_ref().map_or_else(|| previous.clone(), |response| status(observed, response, facts));
    let age = |time: &Option<Time>| time.as_ref().and_then(|time| now.duration_since(time.0).try_into().ok());
    let reported = response.iter().flat_map(|response| &response.candidates).enumerate();
    let queue = reported.map(|(position, candidate)| Candidate {
        pod: facts.name.pod_id(&candidate.member),
        token: candidate.token,
        program: Phase::named(&candidate.phase)
            .map(|phase| program(phase, status.state.filter(|_| position == 0))),
    });
    let mut singleton = Singleton {
        queue: queue.collect(),
        pods: pods.iter().filter_map(|(id, pod)| Some((*id, instance(pod, &wanted.name)?))).collect(),
        unfit: BTreeSet::new(),
        stale: BTreeMap::new(),
        wanted: wanted.version.clone(),
        deadline: wanted.progress_deadline,
        active_for: age(&status.started_at).unwrap_or_default(),
        unchanged_for: age(&status.since).unwrap_or_default(),
        record: Record { proven: previous.proven_version.clone(), trial: previous.trial.as_ref().map(trial) },
    };
    singleton.update_record(facts.rollout.min_ready);
    if let Some(response) = response {
        status.standbys = standbys::working(observed, response, &singleton, &facts.name);
    }
    // A database's standby needs time before it can be promoted, but a candidate can take over at once.
    facts
        .rollout
        .just_ready
        .retain(|pod| !singleton.queue.iter().any(|candidate| candidate.pod == Some(*pod)));
    // The value of a program that is starting names no pod, so the leader Service does not know that it leads.
    if let (Some(name), Leader::Nobody) =
        (status.pod.clone().filter(|_| response.is_some()), &facts.rollout.leader)
    {
        facts.rollout.leader = Leader::Pod { name, is_ready: false };
    }
    facts.rollout.singleton = Some(singleton);
    status
}

fn status(observed: &Observed<'_>, response: &SingletonResponse, facts: &Facts) -> SingletonStatus {
    let Observed { previous, now, .. } = observed;
    let mut handovers = previous.handovers.clone();
    handovers.retain(|time| now.duration_since(time.0) < HANDOVER_WINDOW);
    let Some(active) = response.candidates.first() else {
        return SingletonStatus { token: previous.token, handovers, ..SingletonStatus::default() };
    };
    let is_same_run = previous.token == Some(active.token);
    if !is_same_run && previous.token.is_some() && !facts.all_pods().any(|pod| pod.outdated) {
        handovers.push(Time(*now));
        handovers.drain(..handovers.len().saturating_sub(REPEATED_HANDOVERS));
    }
    let state = state(active, response, facts);
    let kept_if = |is_kept: bool, time: &Option<Time>| time.clone().filter(|_| is_kept).or(Some(Time(*now)));
    // The time left is in whole seconds, and the status must not change with each reconcile.
    let expires = now.saturating_add(SignedDuration::from_secs(response.left_seconds + 1)).unwrap_or(*now);
    let known =
        previous.lease_expires_at.clone().filter(|known| known.0.duration_since(expires).as_secs().abs() < 2);
    SingletonStatus {
        pod: Some(active.member.clone()).filter(|name| !name.is_empty()),
        state: Some(state),
        token: Some(active.token),
        started_at: kept_if(is_same_run, &previous.started_at),
        since: kept_if(is_same_run && previous.state == Some(state), &previous.since),
        lease_expires_at: (state == ProgramState::Unconfirmed).then(|| known.unwrap_or(Time(expires))),
        handovers,
        ..SingletonStatus::default()
    }
}

fn state(active: &SingletonCandidate, response: &SingletonResponse, facts: &Facts) -> ProgramState {
    let pod = facts.name.pod_id(&active.member).and_then(|pod| facts.pods.get(&pod));
    // A second key of the same pod means that the first belongs to a container that has ended.
    let is_orphaned = response.candidates.iter().skip(1).any(|other| other.member == active.member);
    // A wrapper renews its lease ten times per TTL.
    let is_unrenewed = response.ttl_seconds - response.left_seconds > response.ttl_seconds / 10 + 2;
    let Some(pod) = pod.filter(|_| !is_orphaned && !is_unrenewed) else { return ProgramState::Unconfirmed };
    match Phase::named(&active.phase) {
        Some(Phase::Held) => ProgramState::Unconfirmed,
        Some(Phase::Standby | Phase::Starting) => ProgramState::Starting,
        Some(Phase::Stopping) => ProgramState::Stopping,
        Some(Phase::Ready | Phase::Verified) | None if pod.containers_ready => ProgramState::Ready,
        Some(Phase::Ready | Phase::Verified) | None => ProgramState::NotReady,
    }
}

/// `state` is `None` for a standby.
fn program(phase: Phase, state: Option<ProgramState>) -> Program {
    match state {
        Some(ProgramState::Ready) if phase == Phase::Verified => Program::Verified,
        Some(ProgramState::Ready) => Program::Ready,
        Some(ProgramState::Stopping | ProgramState::Unconfirmed) => Program::Unavailable,
        Some(ProgramState::Starting | ProgramState::NotReady) | None => Program::NotReady,
    }
}

fn instance(pod: &Pod, container: &str) -> Option<Instance> {
    // A terminating pod cannot take over again.
    let version = pod
        .annotations()
        .get(PROGRAM_VERSION_ANNOTATION)
        .filter(|_| pod.metadata.deletion_timestamp.is_none())?;
    let mut statuses = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let ends =
        statuses.find(|status| status.name == container).map(|status| [&status.state, &status.last_state]);
    let exit_code =
        ends.into_iter().flatten().find_map(|state| Some(state.as_ref()?.terminated.as_ref()?.exit_code));
    Some(Instance { version: version.clone(), uid: pod.uid()?, exit_code })
}

fn trial(status: &TrialStatus) -> Trial {
    let deadline = Duration::from_secs(status.deadline_seconds.unwrap_or_default().unsigned_abs());
    Trial {
        version: status.version.clone(),
        uid: status.pod_uid.clone(),
        replaced_token: status.replaced_token,
        failure: status.failure.map(|failure| match failure {
            TrialFailure::Stopped => Failure::Stopped,
            TrialFailure::NotReady => Failure::NotReady(deadline),
        }),
    }
}

/// Adds what must be remembered before `decision` is carried out.
#[must_use]
pub fn record(status: &SingletonStatus, facts: &Facts, decision: &Decision) -> SingletonStatus {
    let Some(singleton) = &facts.rollout.singleton else { return status.clone() };
    let Record { proven, trial } = singleton.record_before(decision.requeued_token());
    let trial = trial.map(|Trial { version, uid, replaced_token, failure }| {
        let (failure, deadline_seconds) = match failure {
            None => (None, None),
            Some(Failure::Stopped) => (Some(TrialFailure::Stopped), None),
            Some(Failure::NotReady(after)) => {
                (Some(TrialFailure::NotReady), Some(after.as_secs().cast_signed()))
            }
        };
        TrialStatus { version, pod_uid: uid, replaced_token, failure, deadline_seconds }
    });
    SingletonStatus { proven_version: proven, trial, ..status.clone() }
}

/// Why clients cannot count on the program; `None` if it is ready.
#[must_use]
pub fn problem(status: &SingletonStatus) -> Option<String> {
    let pod = status.pod.as_deref().unwrap_or("an unknown pod");
    let time = |time: &Option<Time>| {
        time.as_ref().map(|time| time.0.strftime("%FT%TZ").to_string()).unwrap_or_default()
    };
    Some(match status.state {
        Some(ProgramState::Ready) => return None,
        None => {
            let unknown = "there is no quorum, or no wrapper has joined the election; see `kubectl logs`";
            let cause = nodes::cause(status).or_else(|| inputs::cause(status));
            format!("the program runs in no pod: {}", cause.as_deref().unwrap_or(unknown))
        }
        Some(ProgramState::Starting)
            if status.files.as_ref().is_some_and(|files| files.blocked.is_some()) =>
        {
            format!("the program is to run in {pod}, which waits for its files")
        }
        Some(ProgramState::Starting) => {
            format!(
                "the program started in {pod} at {}, and has not passed its probes yet",
                time(&status.started_at)
            )
        }
        Some(ProgramState::NotReady) => format!(
            "the program runs in {pod}, which is not ready; only a failed liveness probe or deleting the pod starts a standby"
        ),
        Some(ProgramState::Stopping) => {
            format!(
                "the program is stopping in {pod}, and a standby starts it when all its processes have exited"
            )
        }
        Some(ProgramState::Unconfirmed) => format!(
            "the program may still run in {pod}, whose sidecar is restarting or which does not renew its lease; unless it comes back, a \
             standby starts when the lease expires at {}",
            time(&status.lease_expires_at)
        ),
    })
}

/// Turns `Ready` off while the program is not ready or would not fail over, and reports repeated handovers.
///
/// `obstacle` is why a container cannot be started, if the kubelet says so.
pub fn find(
    findings: &mut Findings,
    cluster: &mut RaftClusterStatus,
    facts: &Facts,
    obstacle: Option<String>,
) {
    if let Some(status) = cluster.singleton.clone() {
        find_program(findings, &status);
        standbys::find(findings, &status, cluster, facts, obstacle);
        inputs::find(findings, &status, facts);
    }
}

fn find_program(findings: &mut Findings, status: &SingletonStatus) {
    files::find(findings, status);
    let verdict = problem(status).map(|message| Verdict::no(Reason::ProgramNotReady, message));
    if matches!(status.state, Some(ProgramState::Starting | ProgramState::Stopping)) {
        findings.raise(Severity::Changing, verdict);
    } else if let Some(verdict) = verdict {
        // If the pod's node is lost, `Ready` names the repair, and only this says how long clients must wait.
        findings.advise(DEGRADED, verdict.message.clone());
        findings.raise(Severity::Crashing, Some(verdict));
        findings.degrade_phase();
    }
    findings.degrade((status.handovers.len() >= REPEATED_HANDOVERS).then(|| {
        let minutes = HANDOVER_WINDOW.as_mins();
        let message = format!(
            "the program was handed over {REPEATED_HANDOVERS} or more times in {minutes} minutes, outside a rolling update: the lines \
             that begin with `outrigger elect:` in the pods' logs say why"
        );
        Verdict::yes(Reason::RepeatedHandovers, message)
    }));
}
