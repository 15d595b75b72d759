//! The checks that protect the application before a pod is restarted or removed.
//!
//! The operator cannot move the application's leadership, and cannot see which standby may take over. So it disrupts the leader last, and
//! no other pod during a failover. Every wait of a rolling update for a leader is bounded, because the update may be what brings one back.

use std::time::Duration;

use outrigger_mutants::mutant;

use super::live::Live;
use super::wait::Wait;
use crate::facts::{Facts, Pod, RosterRole};
use crate::ids::{PodId, Pool};
use crate::readiness;
use crate::rollout::{ALLOW_DISRUPTION_ANNOTATION, Leader};
use crate::standing::Standing;

/// How long a failover may take: Patroni's default lease of 30 s, and as long again for the promotion.
pub(super) const FAILOVER_WITHIN: Duration = Duration::from_secs(60);

/// Whether the pods run anything beside the sidecar.
pub(super) fn has_application(live: &Live<'_>) -> bool {
    Pool::with_role(live.role).any(|pool| live.facts.pools[pool].has_application)
        || live.facts.rollout.leader != Leader::Untracked
}

/// Whether a pod leads the application, and the user has not allowed its disruption.
pub(super) fn leads(facts: &Facts, pod: PodId) -> bool {
    leader(facts) == Some(facts.name.pod(pod))
        && !is_allowed(facts, pod)
        && !mutant!(ApplicationLeaderIgnored)
}

/// Whether the members report that no ready pod leads the application.
pub(super) fn has_no_leader(facts: &Facts) -> bool {
    matches!(facts.rollout.leader, Leader::Nobody | Leader::Pod { is_ready: false, .. })
}

/// Whether the application has no leader and no failover can be expected any more.
pub(super) fn is_down(facts: &Facts) -> bool {
    has_no_leader(facts) && !is_failing_over(facts)
}

/// Whether a pod gets the new template although updated pods are not ready: they may need a leader that only this pod can provide.
pub(super) fn may_bring_back_leader(live: &Live<'_>, pod: PodId) -> bool {
    let Facts { pods, rollout, .. } = live.facts;
    let is_updated =
        |other: &PodId| other.pool == pod.pool && pods.get(other).is_some_and(|fact| !fact.outdated);
    // A running pod does not get a template whose containers fail to run.
    let is_no_worse = rollout.down.contains_key(&pod) || !rollout.down.keys().any(is_updated);
    is_down(live.facts)
        && !pod.is_arbiter()
        && !readiness::works(live.facts, pod)
        && is_no_worse
        && !mutant!(ApplicationRevertBlocked)
}

/// The reason not to restart a pod for a new template.
pub(super) fn before_update(live: &Live<'_>, pod: PodId) -> Option<Wait> {
    let is_leader = leads(live.facts, pod);
    // Any running pod may be the one that is being promoted, and a crashed leader resumes while it holds its key.
    let may_take_over =
        is_leader || (!live.facts.rollout.down.contains_key(&pod) && !is_allowed(live.facts, pod));
    let is_failover_near = is_failing_over(live.facts) || is_leader_cut_off(live, pod);
    let awaits_failover = may_take_over && is_failover_near && !mutant!(ApplicationFailoverNotAwaited);
    let as_leader = is_leader.then(|| leader_last(live, pod, is_outdated)).flatten();
    as_leader.or(awaits_failover.then_some(Wait::AwaitingFailover))
}

/// The reason not to restart a pod with a sidecar volume of another storage class.
pub(super) fn before_move(live: &Live<'_>, pod: PodId) -> Option<Wait> {
    if pod.is_arbiter() || is_allowed(live.facts, pod) {
        return None;
    }
    let step = format!("the replacement of the volume of {}", live.facts.name.pod(pod));
    // The pod is recreated from the current template, so the leader also waits for an update.
    let is_due = |facts: &Facts, other: PodId| {
        is_outdated(facts, other) || (facts.is_wanted(other) && facts.volumes.other_class.contains(&other))
    };
    let wait = others_serve(live, pod, step, bypass(live, pod));
    let is_last = leads(live.facts, pod) && !mutant!(ApplicationLeaderMoved);
    wait.or_else(|| is_last.then(|| leader_last(live, pod, is_due))?)
}

/// The reason not to remove a pod that the spec no longer asks for, or its name from the roster.
pub(super) fn before_removal(live: &Live<'_>, pod: PodId) -> Option<Wait> {
    if !has_application(live) || is_allowed(live.facts, pod) {
        return None;
    }
    if pod.is_arbiter() {
        // While the application holds on to a pod, the voters would be an even number without the arbiter.
        let held = live.members().filter(|other| !other.is_arbiter() && !live.facts.is_wanted(*other)).last();
        return before_removal(live, held.filter(|_| !mutant!(ApplicationLosesArbiter))?);
    }
    let is_surplus =
        |name: &String| live.facts.name.pod_id(name).is_some_and(|pod| !live.facts.is_wanted(pod));
    if let Some(leader) = leader(live.facts).filter(|name| is_surplus(name) && has_ready_leader(live.facts))
        && !mutant!(ApplicationLeaderRemoved)
    {
        return Some(Wait::RemovesApplicationLeader { leader, bypass: bypass(live, pod) });
    }
    others_serve(live, pod, format!("the removal of {}", live.facts.name.pod(pod)), bypass(live, pod))
}

/// The reason not to delete the application's PVCs of a removed pod. The annotation does not apply: they may hold the only current data.
pub(super) fn before_claim_deletion(live: &Live<'_>, pod: PodId) -> Option<Wait> {
    let step = format!("the deletion of the application's PVCs of {}", live.facts.name.pod(pod));
    others_serve(live, pod, step, "if you do not need their data, delete them manually".to_owned())
}

/// The pod that leads the application. Without a leader Service, that is the only ready pod of an active/standby application.
fn leader(facts: &Facts) -> Option<String> {
    match &facts.rollout.leader {
        Leader::Pod { name, .. } => (!is_down(facts)).then(|| name.clone()),
        Leader::Untracked if readiness::active_standby(facts) == Some(true) => {
            let mut ready = facts
                .all_application_pods()
                .filter(|(_, fact)| fact.containers_ready)
                .map(|(pod, _)| facts.name.pod(pod));
            ready.next().filter(|_| ready.next().is_none())
        }
        Leader::Untracked | Leader::Pending | Leader::Nobody => None,
    }
}

/// Whether the application has a ready leader, or needs none.
fn has_ready_leader(facts: &Facts) -> bool {
    match &facts.rollout.leader {
        Leader::Pod { is_ready, .. } => *is_ready,
        Leader::Pending | Leader::Nobody => false,
        Leader::Untracked => {
            readiness::active_standby(facts) != Some(true)
                || facts.all_application_pods().any(|(_, pod)| pod.containers_ready)
        }
    }
}

fn is_failing_over(facts: &Facts) -> bool {
    match facts.rollout.leader {
        Leader::Untracked | Leader::Pod { is_ready: true, .. } => false,
        Leader::Pending => true,
        Leader::Nobody | Leader::Pod { is_ready: false, .. } => {
            facts.rollout.no_endpoint_for.is_some_and(|time| time < FAILOVER_WITHIN)
        }
    }
}

/// Whether the application's leader is in another pod than `pod`, whose member has just become unreachable.
///
/// Its key names it until the lease expires, and its pod is ready until the node controller notices.
fn is_leader_cut_off(live: &Live<'_>, pod: PodId) -> bool {
    let facts = live.facts;
    let Leader::Pod { name, .. } = &facts.rollout.leader else { return false };
    let is_recent = |fact: &Pod| fact.unhealthy_for < FAILOVER_WITHIN;
    facts.name.pod_id(name).filter(|leader| *leader != pod).is_some_and(|leader| {
        let standing = Standing::of(facts, leader, Some(live.leader));
        standing == Standing::Unheard
            || (standing == Standing::Silent && facts.pods.get(&leader).is_some_and(is_recent))
    })
}

/// The reason to wait, unless the application has a leader and the pods that stay are ready.
fn others_serve(live: &Live<'_>, pod: PodId, step: String, bypass: String) -> Option<Wait> {
    if !has_ready_leader(live.facts) && !mutant!(ApplicationLeaderNotNeeded) {
        return Some(Wait::NoApplicationLeader { step, bypass });
    }
    let facts = live.facts;
    // An unhealthy learner delays no step of the voters.
    let pods = others(live, pod, |other| {
        (other.votes() || !pod.votes()) && facts.is_wanted(other) && !is_ready(facts, other)
    });
    if !pods.is_empty() && !mutant!(ApplicationReadinessIgnored) {
        return Some(Wait::OtherPodsNotReady { step, pods, bypass });
    }
    // Nothing confirms the end of a pod on a lost node.
    let terminating = facts
        .all_application_pods()
        .find(|(pod, fact)| !facts.is_in_set(*pod) && fact.lost_node.is_none())
        .map(|(pod, _)| facts.name.pod(pod));
    terminating.filter(|_| !mutant!(ApplicationPodsRemovedTogether)).map(|pod| Wait::PodTerminating {
        step,
        pod,
        bypass,
    })
}

/// The reason not to restart the leader: another pod `is_due` for the same step, or may not be able to take over yet.
fn leader_last(live: &Live<'_>, pod: PodId, is_due: fn(&Facts, PodId) -> bool) -> Option<Wait> {
    let facts = live.facts;
    // The pod would be created from a template that no other pod has tried.
    let is_early =
        (facts.rollout.spec_pending && !mutant!(ApplicationTemplateUntried)) || facts.is_template_pending();
    let is_new = |other: PodId| {
        !other.is_arbiter()
            && facts.rollout.leader != Leader::Untracked
            && facts.rollout.just_ready.contains(&other)
            && !mutant!(ApplicationStandbyNotAwaited)
    };
    // A learner whose messages are lost stays ready, although its application cannot write to the store.
    let is_unheard = |other| Standing::of(facts, other, Some(live.leader)) == Standing::Unheard;
    let pods = others(live, pod, |other| {
        is_early || is_due(facts, other) || !is_ready(facts, other) || is_new(other) || is_unheard(other)
    });
    let leader = live.facts.name.pod(pod);
    (!pods.is_empty()).then(|| Wait::ApplicationLeaderLast { leader, pods, bypass: bypass(live, pod) })
}

/// The names of the voters and learners that match, except `pod` and learners on lost nodes.
fn others(live: &Live<'_>, pod: PodId, matches: impl Fn(PodId) -> bool) -> Vec<String> {
    let is_lost = |other: &PodId| live.facts.pods.get(other).is_some_and(|fact| fact.lost_node.is_some());
    let learners = live.of(RosterRole::Learner).members().filter(|other| !is_lost(other));
    let members = live.of(RosterRole::Voter).members().chain(learners);
    live.facts.names(members.filter(|other| *other != pod && matches(*other)))
}

/// Whether the sidecar and the application work in a pod, and have done so for `spec.minReadySeconds`.
pub(super) fn is_ready(facts: &Facts, pod: PodId) -> bool {
    facts.pods.get(&pod).is_some_and(|fact| fact.serves)
        && readiness::works(facts, pod)
        && !facts.rollout.not_available.contains(&pod)
}

pub(super) fn is_outdated(facts: &Facts, pod: PodId) -> bool {
    facts.pods.get(&pod).is_some_and(|fact| fact.outdated)
}

fn is_allowed(facts: &Facts, pod: PodId) -> bool {
    facts.rollout.disruption_allowed.contains(&pod)
}

fn bypass(live: &Live<'_>, pod: PodId) -> String {
    let (pod, generation) = (live.facts.name.pod(pod), live.facts.rollout.generation);
    format!(
        "to go ahead anyway, annotate the RaftCluster with {ALLOW_DISRUPTION_ANNOTATION}={pod}@{generation}"
    )
}

#[cfg(test)]
mod tests;
