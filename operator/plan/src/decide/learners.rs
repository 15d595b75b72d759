//! Scales, repairs and updates the learners of `spec.learners`.
//!
//! The learners have their own [`Facts`], so the code that counts voters never sees one. An unhealthy learner delays no repair and no scaling
//! of the voters. It only stops a rolling update, in which the learners go first, except one that leads the application.

use std::cmp::Reverse;

use super::live::Live;
use super::protect::is_outdated;
use super::step::{Decision, Step};
use super::wait::Wait;
use super::{failing, found, protect, repair, scale_down, storage_class, update};
use crate::facts::{Facts, RosterRole};
use crate::ids::{ClusterId, Ordinal};
use crate::readiness;
use crate::recovery::Stage;
use crate::standing::Standing;

/// Combines the voters' decision with the learners'. A step comes before a wait, and the voters come before the learners.
pub(super) fn merge(facts: &Facts, cluster: ClusterId, voters: Decision) -> Decision {
    if facts.hibernated {
        return stop(facts).unwrap_or(voters);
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

/// Stops all learners. The roster keeps their names, so they come back as the same members.
pub(super) fn stop(facts: &Facts) -> Option<Decision> {
    let from = facts.learners.as_ref().map(|set| set.pods_wanted).filter(|pods| *pods > 0)?;
    Some(for_learners(Decision::Act(Step::SetPods { from, to: 0 })))
}

/// What has to happen to the learners before an outdated voter is restarted.
pub(super) fn before_voters(voters: &Live<'_>) -> Option<Decision> {
    let facts = voters.facts;
    let set = facts.learners.as_deref().filter(|_| facts.restart_outdated && !facts.hibernated)?;
    let outdated = || facts.pods.iter().filter(|(_, pod)| pod.outdated).map(|(pod, _)| *pod);
    // A failing voter does not wait: the new template may be a revert that repairs it.
    if outdated().next().is_none() || outdated().any(|pod| !works(voters, pod)) {
        return None;
    }
    if facts.is_template_pending() {
        // No learner counts as outdated yet. The caller reports that the StatefulSet controller has to catch up.
        return Some(Decision::Settled);
    }
    let live = Live { facts: set, ..*voters };
    let decision = rolling_update(&live)
        .map(for_learners)
        .or_else(|| failing(&live).filter(|_| !has_updated(voters)))?;
    // The voters' wait hides the learners' one, so it has to say if a learner needs a manual repair.
    let needs_a_person = |found: &Decision| matches!(found, Decision::Wait(wait) if wait.needs_a_person());
    let is_waiting = matches!(decision, Decision::Wait(_));
    Some(repair::repair(&live).filter(|found| is_waiting && needs_a_person(found)).unwrap_or(decision))
}

fn next(facts: &Facts, cluster: ClusterId) -> Option<Decision> {
    let set = facts.learners.as_deref();
    // A canceled recovery starts what it has stopped, even if the old cluster has no leader.
    let is_canceled = facts.recovery.record.as_ref().is_some_and(|record| record.stage == Stage::Canceled);
    if let Some(set) = set.filter(|set| is_canceled && set.pods_wanted == 0 && set.replicas > 0)
        && facts.leader_of(cluster).is_none()
    {
        return Some(for_learners(Decision::Act(Step::SetPods { from: 0, to: set.replicas })));
    }
    let dead = set
        .and_then(|set| update::halted_and_outdated(set).or_else(|| update::dead_and_outdated(facts, set)));
    if let Some(restart) = dead {
        return Some(for_learners(restart));
    }
    let (pod, leader) = facts.leader_of(cluster)?;
    if !leader.formed || leader.configuration.is_joint() {
        return None;
    }
    let voters = Live { facts, voting: facts, cluster, pod, leader };
    if let Some(decision) = roster(&voters) {
        return Some(decision);
    }
    let live = Live { facts: set?, ..voters };
    let decisions = [
        pods(&live),
        repair::repair(&live),
        found::strays(live.facts, cluster),
        rolling_update(&live),
        repair::lost(&live),
        scale_down::wait(&live).map(Decision::Wait),
        storage_class::learners(&live),
        unhealthy(&live),
        failing::replace(&live),
    ];
    // One learner that waits does not delay a step for another.
    let first = decisions.into_iter().flatten().min_by_key(|found| !matches!(found, Decision::Act(_)));
    first.map(for_learners)
}

fn for_learners(decision: Decision) -> Decision {
    match decision {
        Decision::Act(Step::Scrub { .. }) => decision,
        Decision::Act(step) => Decision::Act(Step::Learners(Box::new(step))),
        Decision::Wait(_) | Decision::Settled => decision,
    }
}

/// Replaces the roster's learners, and keeps its voters. No voter has to be healthy for this, because the quorum does not change.
fn roster(voters: &Live<'_>) -> Option<Decision> {
    let mut roster = voters.leader.roster.clone();
    roster.retain(|_, role| *role == RosterRole::Voter);
    let names = voters.facts.learners.iter().flat_map(|set| {
        set.target_roster().into_keys().chain(scale_down::retained(&Live { facts: set, ..*voters }))
    });
    roster.extend(names.map(|name| (name, RosterRole::Learner)));
    if roster == voters.leader.roster {
        return None;
    }
    let (pod, cluster, expected) = (voters.pod, voters.cluster, voters.leader.configuration_index);
    let wait = voters.not_durable().or_else(|| voters.before_roster(&roster));
    let admit = Decision::Act(Step::Admit { pod, cluster, expected, roster });
    Some(wait.map_or(admit, Decision::Wait))
}

/// Changes the number of pods. A pod is removed only after the leader has removed its member.
fn pods(live: &Live<'_>) -> Option<Decision> {
    let (from, to) = (live.facts.pods_wanted, scale_down::next_size(live));
    let removed = (scale_down::pods_needed(live)..from).map(Ordinal);
    let leaving = names(live, removed.filter(|pod| live.is_configured(*pod)));
    if !leaving.is_empty() {
        return Some(Decision::Wait(Wait::Leaving { pods: leaving }));
    }
    (from != to).then_some(Decision::Act(Step::SetPods { from, to }))
}

/// Restarts one outdated learner, while the application works in all updated ones.
fn rolling_update(live: &Live<'_>) -> Option<Decision> {
    let set = live.facts;
    let outdated: Vec<Ordinal> = reachable(live).filter(|pod| is_outdated(set, *pod)).collect();
    let leads = |pod: Ordinal| protect::leads(live.voting, set, pod);
    let pod = *outdated.iter().min_by_key(|pod| (leads(**pod), works(live, **pod), Reverse(**pod)))?;
    if leads(pod) && live.voting.pods.values().any(|voter| voter.outdated) {
        return None;
    }
    if !set.restart_outdated {
        return Some(Decision::Wait(Wait::RestartByHand { pods: names(live, outdated) }));
    }
    // A failing pod loses nothing by a template that works elsewhere. This lets a revert through.
    let is_repair = !works(live, pod) && (has_updated(live) || has_updated(&live.of_voters()));
    let wait = failing(live).filter(|_| !is_repair && !protect::may_bring_back_leader(live, pod));
    let wait = wait.or_else(|| protect::before_update(live, pod).map(Decision::Wait));
    let queued = || (!set.may_roll).then_some(Decision::Wait(Wait::RollQueued));
    Some(wait.or_else(queued).unwrap_or(Decision::Act(Step::RestartPod { pod })))
}

/// The wait for learners that have the current template and are not available.
fn failing(live: &Live<'_>) -> Option<Decision> {
    let updated = || reachable(live).filter(|pod| !is_outdated(live.facts, *pod));
    let unhealthy = names(live, updated().filter(|pod| !serves(live, *pod)));
    if !unhealthy.is_empty() {
        return Some(Decision::Wait(Wait::MembersUnwell { pods: unhealthy }));
    }
    let pods = names(live, updated().filter(|pod| !works(live, *pod)));
    if !pods.is_empty() {
        return Some(Decision::Wait(Wait::RestartedNotReady { pods }));
    }
    let pods = names(live, updated().filter(|pod| live.facts.rollout.not_available.contains(pod)));
    (!pods.is_empty()).then_some(Decision::Wait(Wait::MinReadySeconds { pods }))
}

fn unhealthy(live: &Live<'_>) -> Option<Decision> {
    let wanted = (0..live.facts.replicas).map(Ordinal);
    let (members, joining): (Vec<Ordinal>, Vec<Ordinal>) =
        wanted.filter(|pod| !is_in_sync(live, *pod)).partition(|pod| live.is_configured(*pod));
    if !members.is_empty() {
        return Some(Decision::Wait(Wait::MembersUnwell { pods: names(live, members) }));
    }
    (!joining.is_empty()).then(|| Decision::Wait(live.joining(names(live, joining))))
}

/// The pods that should run, except those on lost nodes: such a pod cannot be restarted, and proves nothing about a template.
fn reachable(live: &Live<'_>) -> impl Iterator<Item = Ordinal> {
    let set = live.facts;
    let wanted = live.members().filter(|pod| pod.0 < set.pods_wanted);
    wanted.filter(|pod| set.pods.get(pod).is_none_or(|pod| pod.lost_node.is_none()))
}

/// Whether a pod has the current template and works.
fn has_updated(live: &Live<'_>) -> bool {
    reachable(live).any(|pod| !is_outdated(live.facts, pod) && works(live, pod))
}

fn is_in_sync(live: &Live<'_>, pod: Ordinal) -> bool {
    Standing::of(live.facts, pod, Some(live.leader)) == Standing::InStep
}

fn serves(live: &Live<'_>, pod: Ordinal) -> bool {
    is_in_sync(live, pod) && live.facts.pods.get(&pod).is_some_and(|pod| pod.serves)
}

/// Whether the sidecar serves all clients and the application works.
fn works(live: &Live<'_>, pod: Ordinal) -> bool {
    let has_tls = live.facts.report(pod).is_some_and(|report| report.tls_problem.is_empty());
    serves(live, pod) && has_tls && readiness::works(live.facts, pod)
}

fn names(live: &Live<'_>, pods: impl IntoIterator<Item = Ordinal>) -> Vec<String> {
    pods.into_iter().map(|pod| live.facts.name.pod(pod)).collect()
}

#[cfg(test)]
mod tests;
