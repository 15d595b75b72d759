//! Keeps a rolling update from replacing a singleton's working version with one that has never run. See [`crate::singleton`] for the terms.
//!
//! The rolling update decides as it does for any application, with all its checks. One pod gets the new version. When the update then
//! wants to restart another pod of the proven version, the program is handed over to the updated pod instead.

#[cfg(test)]
mod tests;

use super::live::Live;
use super::protect;
use super::step::{Decision, Step};
use super::update::COMES_BACK_WITHIN;
use super::wait::Wait;
use crate::facts::{Facts, RosterRole};
use crate::ids::{ClusterId, PodId, Pool};
use crate::rollout::Leader;
use crate::singleton::{Candidate, Failure, Program, STAYS_UP_FOR, Singleton};

/// Returns what to do instead of `decision`, or that decision.
pub(super) fn guard(facts: &Facts, cluster: ClusterId, decision: Decision) -> Decision {
    if matches!(decision, Decision::Wait(Wait::RemovesApplicationLeader { .. }))
        && let Some(step) = before_scale_down(facts, cluster)
    {
        return step;
    }
    let is_updating = facts.restart_outdated && !facts.hibernated;
    let Some(singleton) = facts.rollout.singleton.as_ref().filter(|_| is_updating) else { return decision };
    if let Some(step) = fall_back(facts, singleton) {
        return step;
    }
    let broken = broken_standby(facts, cluster, singleton);
    match decision {
        Decision::Act(Step::RestartPod { pod }) if is_kept(facts, singleton, pod) => {
            instead_of_restart(facts, cluster, singleton, pod)
        }
        // These wait for a member that may be lost, while clients wait for the program.
        Decision::Wait(
            Wait::MembersUnwell { .. }
            | Wait::Joining { .. }
            | Wait::ScaleRefused { .. }
            | Wait::RepairLater { .. }
            | Wait::RepairByHand { .. }
            | Wait::VolumePinned { .. }
            | Wait::RollQueued,
        ) if broken.is_some() => broken.map_or(decision, |pod| Decision::Act(Step::RestartPod { pod })),
        // These would only describe the effects of the trial.
        Decision::Wait(
            Wait::ApplicationLeaderLast { .. }
            | Wait::AwaitingFailover
            | Wait::RestartedNotReady { .. }
            | Wait::MinReadySeconds { .. }
            | Wait::RollQueued,
        ) if singleton.record.trial.is_some() => Decision::Wait(wait(facts, singleton)),
        Decision::Act(_) | Decision::Wait(_) | Decision::Settled => decision,
    }
}

/// Moves the program to a pod that stays. Only the operator can: a singleton has no switchover command.
fn before_scale_down(facts: &Facts, cluster: ClusterId) -> Option<Decision> {
    let singleton = facts.rollout.singleton.as_ref()?;
    let may_lead =
        |pod| facts.is_wanted(pod) && protect::is_ready(facts, pod) && singleton.is_proven(Some(pod));
    let next = singleton.queue.iter().find(|candidate| candidate.pod.is_some_and(may_lead))?;
    (!singleton.needs_trial() && is_well(facts, cluster)).then(|| hand_over(facts, singleton, next))?
}

/// Returns the program to the proven version, if the active one has failed or is no longer wanted. Clients may be waiting, so this goes first.
fn fall_back(facts: &Facts, singleton: &Singleton) -> Option<Decision> {
    let (active, standbys) = singleton.queue.split_first()?;
    if singleton.is_proven(active.pod) || !standbys.iter().any(|standby| singleton.is_proven(standby.pod)) {
        return None;
    }
    let is_unwanted = *singleton.version(active)? != singleton.wanted;
    let is_overdue = singleton.active_for >= singleton.deadline || failure(singleton).is_some();
    if is_unwanted || (is_overdue && active.program == Some(Program::NotReady)) {
        requeue(facts, active)
    } else {
        None
    }
}

/// The pod to update at once while the program runs nowhere, although its restart may suspend the quorum.
///
/// Its containers do not run with the template that it has, and no reachable pod has the wanted one.
fn broken_standby(facts: &Facts, cluster: ClusterId, singleton: &Singleton) -> Option<PodId> {
    let (pod, leader) = facts.leader_of(cluster)?;
    let live = Live { facts, role: RosterRole::Voter, cluster, pod, leader };
    let reachable = || facts.all_application_pods().filter(|(_, fact)| fact.report().is_some());
    let is_vacant = singleton.queue.is_empty() && facts.rollout.leader == Leader::Nobody;
    if !is_vacant || live.not_durable().is_some() || reachable().any(|(_, fact)| !fact.outdated) {
        return None;
    }
    reachable().map(|(pod, _)| pod).find(|pod| {
        facts.rollout.down.contains_key(pod)
            && !facts.terminating.contains(pod)
            && !is_kept(facts, singleton, *pod)
    })
}

/// Whether a pod keeps its version until the wanted one is proven. One that has been dead for long protects nothing.
fn is_kept(facts: &Facts, singleton: &Singleton, pod: PodId) -> bool {
    singleton.needs_trial()
        && singleton.is_proven(Some(pod))
        && facts.pods.get(&pod).is_some_and(|fact| fact.unhealthy_for < COMES_BACK_WITHIN)
        && !facts.rollout.disruption_allowed.contains(&pod)
}

fn instead_of_restart(facts: &Facts, cluster: ClusterId, singleton: &Singleton, pod: PodId) -> Decision {
    let is_well = is_well(facts, cluster);
    let waiting = Decision::Wait(wait(facts, singleton));
    if singleton.pods.values().any(|instance| instance.version == singleton.wanted) {
        let updated = singleton.first_updated().filter(|_| is_well && failure(singleton).is_none());
        return updated.and_then(|updated| hand_over(facts, singleton, updated)).unwrap_or(waiting);
    }
    // A pod must get the new version first. One with a version that never worked has the least to lose.
    let others = Vec::from_iter(facts.all_application_pods().filter(|(other, _)| *other != pod));
    let has_standby = facts.pools[Pool::Main].replicas > 1 || facts.pools[Pool::Learners].replicas > 0;
    let can_fall_back_on = |other| singleton.is_proven(Some(other)) && !singleton.stays_out(other);
    match others.iter().find(|(other, fact)| fact.outdated && !singleton.is_proven(Some(*other))) {
        Some((other, _)) if is_well => Decision::Act(Step::RestartPod { pod: *other }),
        _ if !has_standby || others.iter().any(|(other, _)| can_fall_back_on(*other)) => {
            Decision::Act(Step::RestartPod { pod })
        }
        Some(_) | None => waiting,
    }
}

fn is_well(facts: &Facts, cluster: ClusterId) -> bool {
    facts.leader_of(cluster).is_some_and(|(pod, leader)| {
        let live = Live { facts, role: RosterRole::Voter, cluster, pod, leader };
        live.unwell().is_empty() && live.not_durable().is_none()
    })
}

/// The next step towards a candidate: the standbys before it go to the back, and then the active candidate does.
pub(super) fn hand_over(facts: &Facts, singleton: &Singleton, to: &Candidate) -> Option<Decision> {
    let (active, standbys) = singleton.queue.split_first().filter(|(active, _)| *active != to)?;
    requeue(facts, standbys.first().filter(|next| *next != to).unwrap_or(active))
}

fn requeue(facts: &Facts, candidate: &Candidate) -> Option<Decision> {
    let pod = candidate.pod.filter(|pod| facts.report(*pod).is_some())?;
    (candidate.program? != Program::Unavailable)
        .then_some(Decision::Act(Step::Requeue { pod, token: candidate.token }))
}

fn failure(singleton: &Singleton) -> Option<Failure> {
    singleton.record.trial.as_ref()?.failure
}

fn wait(facts: &Facts, singleton: &Singleton) -> Wait {
    let uid = singleton.record.trial.as_ref().map(|trial| &trial.uid);
    let tried = singleton.pods.iter().find(|(_, instance)| Some(&instance.uid) == uid);
    // After a failover to the failed version, the operator must keep looking for a chance to fall back.
    let is_over = singleton.queue.first().is_none_or(|active| singleton.is_proven(active.pod));
    let Some(((pod, instance), failure)) = tried.zip(failure(singleton)).filter(|_| is_over) else {
        return Wait::TryingNewVersion {
            deadline: singleton.deadline,
            stays_up: STAYS_UP_FOR.max(facts.rollout.min_ready),
        };
    };
    let problem = match (failure, instance.exit_code) {
        (Failure::Stopped, Some(code)) => format!("exited with code {code}"),
        (Failure::Stopped, None) => "stopped or lost its lease".to_owned(),
        (Failure::NotReady(deadline), _) => {
            format!(
                "was not ready after {} s (a longer spec.singleton.progressDeadlineSeconds tries it again)",
                deadline.as_secs()
            )
        }
    };
    Wait::NewVersionFailed { pod: facts.name.pod(*pod), problem }
}
