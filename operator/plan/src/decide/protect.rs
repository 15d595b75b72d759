//! The checks that protect the application before a pod is restarted or removed.
//!
//! The operator cannot move the application's leadership, and cannot see which standby may take over. So it disrupts the leader last, and
//! no other pod during a failover. Every wait of a rolling update for a leader is bounded, because the update may be what brings one back.

use std::time::Duration;

use outrigger_mutants::mutant;

use super::live::Live;
use super::wait::Wait;
use crate::facts::Facts;
use crate::ids::Ordinal;
use crate::readiness;
use crate::rollout::{ALLOW_DISRUPTION_ANNOTATION, Leader};
use crate::standing::Standing;

/// How long a failover may take: Patroni's default lease of 30 s, and as long again for the promotion.
pub(super) const FAILOVER_WITHIN: Duration = Duration::from_secs(60);

/// Whether the pods run anything beside the sidecar.
pub(super) fn has_application(live: &Live<'_>) -> bool {
    live.facts.rollout.has_application || live.voting.rollout.leader != Leader::Untracked
}

/// Whether a pod of `set` leads the application, and the user has not allowed its disruption.
pub(super) fn leads(voting: &Facts, set: &Facts, pod: Ordinal) -> bool {
    leader(voting) == Some(set.name.pod(pod)) && !is_allowed(set, pod) && !mutant!(ApplicationLeaderIgnored)
}

/// Whether the members report that no ready pod leads the application.
pub(super) fn has_no_leader(voting: &Facts) -> bool {
    matches!(voting.rollout.leader, Leader::Nobody | Leader::Pod { is_ready: false, .. })
}

/// Whether the application has no leader and no failover can be expected any more.
pub(super) fn is_down(voting: &Facts) -> bool {
    has_no_leader(voting) && !is_failing_over(voting)
}

/// Whether a pod gets the new template although updated pods are not ready: they may need a leader that only this pod can provide.
pub(super) fn may_bring_back_leader(live: &Live<'_>, pod: Ordinal) -> bool {
    let Facts { pods, rollout, .. } = live.facts;
    let is_updated = |other: &Ordinal| pods.get(other).is_some_and(|fact| !fact.outdated);
    // A running pod does not get a template whose containers fail to run.
    let is_no_worse = rollout.down.contains_key(&pod) || !rollout.down.keys().any(is_updated);
    is_down(live.voting)
        && !readiness::works(live.facts, pod)
        && is_no_worse
        && !mutant!(ApplicationRevertBlocked)
}

/// The reason not to restart a pod for a new template.
pub(super) fn before_update(live: &Live<'_>, pod: Ordinal) -> Option<Wait> {
    let is_leader = leads(live.voting, live.facts, pod);
    // Any running pod may be the one that is being promoted, and a crashed leader resumes while it holds its key.
    let may_take_over =
        is_leader || (!live.facts.rollout.down.contains_key(&pod) && !is_allowed(live.facts, pod));
    let awaits_failover =
        may_take_over && is_failing_over(live.voting) && !mutant!(ApplicationFailoverNotAwaited);
    let as_leader = is_leader.then(|| leader_last(live, pod, is_outdated)).flatten();
    as_leader.or(awaits_failover.then_some(Wait::AwaitingFailover))
}

/// The reason not to restart a pod with a sidecar volume of another storage class.
pub(super) fn before_move(live: &Live<'_>, pod: Ordinal) -> Option<Wait> {
    if is_allowed(live.facts, pod) {
        return None;
    }
    let step = format!("the replacement of the volume of {}", live.facts.name.pod(pod));
    // The pod is recreated from the current template, so the leader also waits for an update.
    let is_due = |set: &Facts, other: Ordinal| {
        is_outdated(set, other) || (other.0 < set.replicas && set.volumes.other_class.contains(&other))
    };
    let wait = others_serve(live, pod, step, bypass(live, pod));
    let is_last = leads(live.voting, live.facts, pod) && !mutant!(ApplicationLeaderMoved);
    wait.or_else(|| is_last.then(|| leader_last(live, pod, is_due))?)
}

/// The reason not to remove a pod beyond `spec.replicas`, or its name from the roster.
pub(super) fn before_removal(live: &Live<'_>, pod: Ordinal) -> Option<Wait> {
    if !has_application(live) || is_allowed(live.facts, pod) {
        return None;
    }
    let is_surplus = |name: &String| {
        live.voting.sets().any(|set| set.name.ordinal_of(name).is_some_and(|pod| pod.0 >= set.replicas))
    };
    if let Some(leader) = leader(live.voting).filter(|name| is_surplus(name) && has_ready_leader(live.voting))
        && !mutant!(ApplicationLeaderRemoved)
    {
        return Some(Wait::RemovesApplicationLeader { leader, bypass: bypass(live, pod) });
    }
    others_serve(live, pod, format!("the removal of {}", live.facts.name.pod(pod)), bypass(live, pod))
}

/// The reason not to delete the application's PVCs of a removed pod. The annotation does not apply: they may hold the only current data.
pub(super) fn before_claim_deletion(live: &Live<'_>, pod: Ordinal) -> Option<Wait> {
    let step = format!("the deletion of the application's PVCs of {}", live.facts.name.pod(pod));
    others_serve(live, pod, step, "if you do not need their data, delete them manually".to_owned())
}

/// The pod that leads the application. Without a leader Service, that is the only ready pod of an active/standby application.
fn leader(voting: &Facts) -> Option<String> {
    match &voting.rollout.leader {
        Leader::Pod { name, .. } => (!is_down(voting)).then(|| name.clone()),
        Leader::Untracked if readiness::active_standby(voting) == Some(true) => {
            let mut ready = voting.sets().flat_map(|set| {
                set.pods.iter().filter(|(_, fact)| fact.containers_ready).map(|(pod, _)| set.name.pod(*pod))
            });
            ready.next().filter(|_| ready.next().is_none())
        }
        Leader::Untracked | Leader::Pending | Leader::Nobody => None,
    }
}

/// Whether the application has a ready leader, or needs none.
fn has_ready_leader(voting: &Facts) -> bool {
    match &voting.rollout.leader {
        Leader::Pod { is_ready, .. } => *is_ready,
        Leader::Pending | Leader::Nobody => false,
        Leader::Untracked => {
            readiness::active_standby(voting) != Some(true)
                || voting.all_pods().any(|pod| pod.containers_ready)
        }
    }
}

fn is_failing_over(voting: &Facts) -> bool {
    match voting.rollout.leader {
        Leader::Untracked | Leader::Pod { is_ready: true, .. } => false,
        Leader::Pending => true,
        Leader::Nobody | Leader::Pod { is_ready: false, .. } => {
            voting.rollout.no_endpoint_for.is_some_and(|time| time < FAILOVER_WITHIN)
        }
    }
}

/// The reason to wait, unless the application has a leader and the pods that stay are ready.
fn others_serve(live: &Live<'_>, pod: Ordinal, step: String, bypass: String) -> Option<Wait> {
    if !has_ready_leader(live.voting) && !mutant!(ApplicationLeaderNotNeeded) {
        return Some(Wait::NoApplicationLeader { step, bypass });
    }
    // An unhealthy learner delays no step of the voters.
    let sets = std::iter::once(live.voting).chain((!live.is_about_voters()).then_some(live.facts));
    let pods = others(live, pod, sets, |set, other| other.0 < set.replicas && !is_ready(set, other));
    if !pods.is_empty() && !mutant!(ApplicationReadinessIgnored) {
        return Some(Wait::OtherPodsNotReady { step, pods, bypass });
    }
    // Nothing confirms the end of a pod on a lost node.
    let terminating = live.voting.sets().find_map(|set| {
        let mut removed = set.pods.range(Ordinal(set.pods_wanted)..);
        removed.find(|(_, fact)| fact.lost_node.is_none()).map(|(pod, _)| set.name.pod(*pod))
    });
    terminating.filter(|_| !mutant!(ApplicationPodsRemovedTogether)).map(|pod| Wait::PodTerminating {
        step,
        pod,
        bypass,
    })
}

/// The reason not to restart the leader: another pod `is_due` for the same step, or may not be able to take over yet.
fn leader_last(live: &Live<'_>, pod: Ordinal, is_due: fn(&Facts, Ordinal) -> bool) -> Option<Wait> {
    let voting = live.voting;
    // The pod would be created from a template that no other pod has tried.
    let is_early =
        (voting.rollout.spec_pending && !mutant!(ApplicationTemplateUntried)) || voting.is_template_pending();
    let is_new = |set: &Facts, other| {
        voting.rollout.leader != Leader::Untracked
            && set.rollout.just_ready.contains(&other)
            && !mutant!(ApplicationStandbyNotAwaited)
    };
    // A learner whose messages are lost stays ready, although its application cannot write to the store.
    let is_unheard = |set: &Facts, other| Standing::of(set, other, Some(live.leader)) == Standing::Unheard;
    let pods = others(live, pod, voting.sets(), |set, other| {
        is_early
            || is_due(set, other)
            || !is_ready(set, other)
            || is_new(set, other)
            || is_unheard(set, other)
    });
    let leader = live.facts.name.pod(pod);
    (!pods.is_empty()).then(|| Wait::ApplicationLeaderLast { leader, pods, bypass: bypass(live, pod) })
}

/// The names of the members of `sets` that match, except `pod` and learners on lost nodes.
fn others<'a>(
    live: &Live<'a>,
    pod: Ordinal,
    sets: impl Iterator<Item = &'a Facts>,
    matches: impl Fn(&Facts, Ordinal) -> bool,
) -> Vec<String> {
    let mut names = Vec::new();
    for facts in sets {
        let set = Live { facts, ..*live };
        let is_lost = |other: &Ordinal| facts.pods.get(other).is_some_and(|fact| fact.lost_node.is_some());
        let members = set.members().filter(|other| set.is_about_voters() || !is_lost(other));
        names.extend(members.filter(|other| matches(facts, *other)).map(|other| facts.name.pod(other)));
    }
    names.retain(|name| *name != live.facts.name.pod(pod));
    names
}

/// Whether the sidecar and the application work in a pod, and have done so for `spec.minReadySeconds`.
pub(super) fn is_ready(set: &Facts, pod: Ordinal) -> bool {
    set.pods.get(&pod).is_some_and(|fact| fact.serves)
        && readiness::works(set, pod)
        && !set.rollout.not_available.contains(&pod)
}

pub(super) fn is_outdated(set: &Facts, pod: Ordinal) -> bool {
    set.pods.get(&pod).is_some_and(|fact| fact.outdated)
}

fn is_allowed(set: &Facts, pod: Ordinal) -> bool {
    set.rollout.disruption_allowed.contains(&pod)
}

fn bypass(live: &Live<'_>, pod: Ordinal) -> String {
    let (pod, generation) = (live.facts.name.pod(pod), live.facts.rollout.generation);
    format!(
        "to go ahead anyway, annotate the RaftCluster with {ALLOW_DISRUPTION_ANNOTATION}={pod}@{generation}"
    )
}

#[cfg(test)]
mod tests;
