//! Scales, repairs and updates the learners of `spec.learners`.
//!
//! An unhealthy learner delays no repair and no scaling of the voters. It only stops a rolling update, in which the learners go first,
//! except one that leads the application.

use std::cmp::Reverse;

use super::live::Live;
use super::protect::is_outdated;
use super::step::{Decision, Step};
use super::wait::Wait;
use super::{failing, found, protect, repair, scale_down, sizes, storage_class, update};
use crate::facts::{Facts, RosterRole};
use crate::ids::{ClusterId, PodId, Pool};
use crate::readiness;
use crate::recovery::Stage;
use crate::standing::Standing;

/// Combines the voters' decision with the learners'. A step comes before a wait, and the voters come before the learners.
pub(super) fn merge(facts: &Facts, cluster: ClusterId, voters: Decision) -> Decision {
    if facts.hibernated {
        return sizes::stop(facts, RosterRole::Learner).unwrap_or(voters);
    }
    if matches!(voters, Decision::Act(_)) {
        return voters;
    }
    match next(facts, cluster) {
        Some(step @ Decision::Act(_)) => step,
        Some(wait) if voters == Decision::Settled => wait,
        Some(_) | None => voters,
    }
}

/// What has to happen to the learners before an outdated voter is restarted.
pub(super) fn before_voters(voters: &Live<'_>) -> Option<Decision> {
    let facts = voters.facts;
    if !facts.has_pool(Pool::Learners) || !facts.restart_outdated || facts.hibernated {
        return None;
    }
    let outdated = || facts.voter_pods().filter(|(_, pod)| pod.outdated).map(|(pod, _)| pod);
    // A failing voter does not wait: the new template may be a revert that repairs it.
    if outdated().next().is_none() || outdated().any(|pod| !works(voters, pod)) {
        return None;
    }
    if facts.is_template_pending() {
        // No learner counts as outdated yet. The caller reports that the StatefulSet controller has to catch up.
        return Some(Decision::Settled);
    }
    let live = voters.of(RosterRole::Learner);
    let decision = rolling_update(&live).or_else(|| failing(&live).filter(|_| !has_updated(voters)))?;
    // The voters' wait hides the learners' one, so it has to say if a learner needs a manual repair.
    let needs_a_person = |found: &Decision| matches!(found, Decision::Wait(wait) if wait.needs_a_person());
    let is_waiting = matches!(decision, Decision::Wait(_));
    Some(repair::repair(&live).filter(|found| is_waiting && needs_a_person(found)).unwrap_or(decision))
}

fn next(facts: &Facts, cluster: ClusterId) -> Option<Decision> {
    let (set, role) = (facts.pools[Pool::Learners], RosterRole::Learner);
    // A canceled recovery starts what it has stopped, even if the old cluster has no leader.
    let is_canceled = facts.recovery.record.as_ref().is_some_and(|record| record.stage == Stage::Canceled);
    if is_canceled && set.pods_wanted == 0 && set.replicas > 0 && facts.leader_of(cluster).is_none() {
        return Some(sizes::set(facts, Pool::Learners, set.replicas));
    }
    if let Some(restart) =
        update::halted_and_outdated(facts, role).or_else(|| update::dead_and_outdated(facts, role))
    {
        return Some(restart);
    }
    let (pod, leader) = facts.leader_of(cluster)?;
    if !leader.formed || leader.configuration.is_joint() {
        return None;
    }
    let live = Live { facts, role, cluster, pod, leader };
    if let Some(decision) = roster(&live) {
        return Some(decision);
    }
    let decisions = [
        pods(&live),
        repair::repair(&live),
        found::strays(facts, role, cluster),
        rolling_update(&live),
        repair::lost(&live),
        scale_down::wait(&live).map(Decision::Wait),
        storage_class::learners(&live),
        unhealthy(&live),
        failing::replace(&live),
    ];
    // One learner that waits does not delay a step for another.
    decisions.into_iter().flatten().min_by_key(|found| !matches!(found, Decision::Act(_)))
}

/// Replaces the roster's learners, and keeps its voters. No voter has to be healthy for this, because the quorum does not change.
fn roster(live: &Live<'_>) -> Option<Decision> {
    let roster = live.roster_with(scale_down::retained(live));
    if roster == live.leader.roster {
        return None;
    }
    let (pod, cluster, expected) = (live.pod, live.cluster, live.leader.configuration_index);
    let wait = live.not_durable().or_else(|| live.before_roster(&roster));
    let admit = Decision::Act(Step::Admit { pod, cluster, expected, roster });
    Some(wait.map_or(admit, Decision::Wait))
}

/// Changes the number of pods. A pod is removed only after the leader has removed its member.
fn pods(live: &Live<'_>) -> Option<Decision> {
    let pool = Pool::Learners;
    let (from, to) = (live.facts.pools[pool].pods_wanted, scale_down::next_size(live, pool));
    let removed = (scale_down::pods_needed(live, pool)..from).map(|ordinal| pool.pod(ordinal));
    let leaving = live.facts.names(removed.filter(|pod| live.is_configured(*pod)));
    if !leaving.is_empty() {
        return Some(Decision::Wait(Wait::Leaving { pods: leaving }));
    }
    (from != to).then_some(Decision::Act(Step::SetPods { pool, from, to }))
}

/// Restarts one outdated learner, while the application works in all updated ones.
fn rolling_update(live: &Live<'_>) -> Option<Decision> {
    let facts = live.facts;
    let outdated: Vec<PodId> = reachable(live).filter(|pod| is_outdated(facts, *pod)).collect();
    let leads = |pod: PodId| protect::leads(facts, pod);
    let pod = *outdated.iter().min_by_key(|pod| (leads(**pod), works(live, **pod), Reverse(**pod)))?;
    if leads(pod) && facts.voter_pods().any(|(_, voter)| voter.outdated) {
        return None;
    }
    if !facts.restart_outdated {
        return Some(Decision::Wait(Wait::RestartByHand { pods: live.facts.names(outdated) }));
    }
    // A failing pod loses nothing by a template that works elsewhere. This lets a revert through.
    let is_repair = !works(live, pod) && (has_updated(live) || has_updated(&live.of(RosterRole::Voter)));
    let wait = failing(live).filter(|_| !is_repair && !protect::may_bring_back_leader(live, pod));
    let wait = wait.or_else(|| protect::before_update(live, pod).map(Decision::Wait));
    let queued = || (!facts.may_roll).then_some(Decision::Wait(Wait::RollQueued));
    Some(wait.or_else(queued).unwrap_or(Decision::Act(Step::RestartPod { pod })))
}

/// The wait for learners that have the current template and are not available.
fn failing(live: &Live<'_>) -> Option<Decision> {
    let updated = || reachable(live).filter(|pod| !is_outdated(live.facts, *pod));
    let unhealthy = live.facts.names(updated().filter(|pod| !serves(live, *pod)));
    if !unhealthy.is_empty() {
        return Some(Decision::Wait(Wait::MembersUnwell { pods: unhealthy }));
    }
    let pods = live.facts.names(updated().filter(|pod| !works(live, *pod)));
    if !pods.is_empty() {
        return Some(Decision::Wait(Wait::RestartedNotReady { pods }));
    }
    let pods = live.facts.names(updated().filter(|pod| live.facts.rollout.not_available.contains(pod)));
    (!pods.is_empty()).then_some(Decision::Wait(Wait::MinReadySeconds { pods }))
}

fn unhealthy(live: &Live<'_>) -> Option<Decision> {
    let wanted = live.facts.wanted(live.role);
    let (members, joining): (Vec<PodId>, Vec<PodId>) =
        wanted.filter(|pod| !is_in_sync(live, *pod)).partition(|pod| live.is_configured(*pod));
    if !members.is_empty() {
        return Some(Decision::Wait(Wait::MembersUnwell { pods: live.facts.names(members) }));
    }
    (!joining.is_empty()).then(|| Decision::Wait(live.joining(live.facts.names(joining))))
}

/// The pods that should run, except those on lost nodes: such a pod cannot be restarted, and proves nothing about a template.
fn reachable(live: &Live<'_>) -> impl Iterator<Item = PodId> {
    let facts = live.facts;
    let wanted = live.members().filter(|pod| facts.is_in_set(*pod));
    wanted.filter(|pod| facts.pods.get(pod).is_none_or(|pod| pod.lost_node.is_none()))
}

/// Whether a pod has the current `spec.template` and works.
fn has_updated(live: &Live<'_>) -> bool {
    reachable(live).any(|pod| !pod.is_arbiter() && !is_outdated(live.facts, pod) && works(live, pod))
}

fn is_in_sync(live: &Live<'_>, pod: PodId) -> bool {
    Standing::of(live.facts, pod, Some(live.leader)) == Standing::InStep
}

fn serves(live: &Live<'_>, pod: PodId) -> bool {
    is_in_sync(live, pod) && live.facts.pods.get(&pod).is_some_and(|pod| pod.serves)
}

/// Whether the sidecar serves all clients and the application works.
fn works(live: &Live<'_>, pod: PodId) -> bool {
    let has_tls = live.facts.report(pod).is_some_and(|report| report.tls_problem.is_empty());
    serves(live, pod) && has_tls && readiness::works(live.facts, pod)
}

#[cfg(test)]
mod tests;
