//! Restarts outdated pods, which run with another configuration than the spec asks for: dead ones first, then followers, then the raft leader,
//! and the application's leader last.

use std::cmp::Reverse;
use std::time::Duration;

use outrigger_mutants::mutant;

use super::live::{Live, volumes_terminating};
use super::protect;
use super::step::{Decision, Step};
use super::wait::Wait;
use crate::facts::{Application, Facts, FaultKind, MemberPhase, Pod, Report, RosterRole};
use crate::ids::{PodId, Pool};
use crate::rollout::Down;
use crate::{readiness, replicas};

/// After this time a silent pod counts as dead; one late answer proves nothing.
pub(super) const DEAD_AFTER: Duration = Duration::from_secs(5);

/// The time that a dead pod is given to come back with its old configuration while the present one may be deadly.
pub(super) const COMES_BACK_WITHIN: Duration = Duration::from_secs(300);

/// Restarts an outdated pod that is dead, whatever the state of the others.
///
/// Its configuration may be what killed it: otherwise a configuration that kills every member could never be taken back. But if a pod of
/// the present configuration is dead, too, that one may be what kills, and this pod may only have lost its node for a moment. A silent pod
/// that serves is not dead: an operator that cannot reach the members, because of a network policy or of certificates, would otherwise
/// restart all of them at once. One whose volume would vanish with it is left to a person.
pub(super) fn dead_and_outdated(facts: &Facts, role: RosterRole) -> Option<Decision> {
    if !facts.restart_outdated {
        return None;
    }
    let silent = |pod: &PodId| facts.report(*pod).is_none();
    let dead = |fact: &Pod, after: Duration| !fact.serves && fact.unhealthy_for >= after;
    let knows_leader = facts.reports().any(|(_, report)| report.leader.is_some());
    let should_be_ready = knows_leader && !protect::is_down(facts);
    let doubt = |(pod, fact): (PodId, &Pod)| {
        let killed_sidecar = silent(&pod) && dead(fact, DEAD_AFTER) && fact.lost_node.is_none();
        let is_unready = fact.serves && !readiness::works(facts, pod);
        let crashes = facts.rollout.down.get(&pod) == Some(&Down::Crashing);
        if killed_sidecar || (is_unready && (should_be_ready || crashes)) {
            COMES_BACK_WITHIN
        } else if is_unready {
            // The application may only lack the quorum or the leader that this restart brings back.
            protect::FAILOVER_WITHIN
        } else {
            DEAD_AFTER
        }
    };
    // An updated arbiter that is dead casts doubt on the sidecar's new image. The application's trouble says nothing about the arbiter.
    let patience = |pod: &PodId| {
        let updated = facts
            .pods_of(role)
            .filter(|(other, fact)| !fact.outdated && (!pod.is_arbiter() || silent(other)));
        updated.map(doubt).max().unwrap_or(DEAD_AFTER)
    };
    // While the quorum holds, the sidecar of the application's leader gets time to come back before that pod is updated out of turn.
    // The raft leader may miss one request, so the readiness probes count too.
    let has_quorum = facts.founding.cluster().and_then(|cluster| facts.leader_of(cluster)).is_some()
        || facts.voter_pods().filter(|(_, pod)| pod.serves).count() * 2 > facts.voter_pods().count();
    let leader_waits = has_quorum
        && !mutant!(ApplicationLeaderTakenForDead)
        && facts.all_pods().filter(|pod| pod.outdated).count() > 1;
    let leads = |pod: &PodId| protect::leads(facts, *pod);
    let patience_for = |pod: &PodId| {
        if leader_waits && leads(pod) { patience(pod).max(protect::FAILOVER_WITHIN) } else { patience(pod) }
    };
    let outdated =
        facts.pods_of(role).filter(|(pod, fact)| fact.outdated && !facts.terminating.contains(pod));
    let found = outdated.filter(|(pod, fact)| silent(pod) && dead(fact, patience_for(pod)));
    found.map(|(pod, _)| pod).min_by_key(leads).map(|pod| Decision::Act(Step::RestartPod { pod }))
}

/// Restarts an outdated arbiter that has not joined. Its new template may have the labels that let it reach its peers.
pub(super) fn unjoined_arbiter(facts: &Facts) -> Option<Decision> {
    let (pod, fact) = facts.pods_in(Pool::Arbiter).next()?;
    let is_outside = matches!(fact.report()?.phase, MemberPhase::Empty | MemberPhase::Joining);
    (is_outside && fact.outdated && facts.restart_outdated && !facts.terminating.contains(&pod))
        .then_some(Decision::Act(Step::RestartPod { pod }))
}

/// Restarts an outdated pod whose member halted on data that another sidecar may be able to read.
///
/// A halted member neither votes nor serves, so its restart costs nothing and needs no leader.
pub(super) fn halted_and_outdated(facts: &Facts, role: RosterRole) -> Option<Decision> {
    let outdated =
        |pod: &PodId| facts.pods.get(pod).is_some_and(|pod| pod.outdated) && !facts.terminating.contains(pod);
    let may_heal = |report: &Report| matches!(report.fault_kind, FaultKind::Unknown | FaultKind::Undecodable);
    let mut halted = facts.halted(role).filter(|_| facts.restart_outdated);
    let found = halted.find(|(pod, report)| outdated(pod) && may_heal(report));
    found.map(|(pod, _)| Decision::Act(Step::RestartPod { pod }))
}

/// Restarts one outdated pod, once all others are well.
pub(super) fn outdated(live: &Live<'_>) -> Option<Decision> {
    let is_removed =
        |pod: PodId| pod.votes() && live.facts.is_in_set(pod) && !live.members().any(|member| member == pod);
    if live.facts.pods.keys().any(|pod| is_removed(*pod)) {
        // Such a pod only waits for its deletion. It needs no update, and proves nothing about a template.
        let mut facts = live.facts.clone();
        facts.pods.retain(|pod, _| !is_removed(*pod));
        return outdated(&Live { facts: &facts, ..*live });
    }
    let outdated: Vec<PodId> =
        live.facts.voter_pods().filter(|(_, pod)| pod.outdated).map(|(pod, _)| pod).collect();
    if outdated.is_empty() {
        return None;
    }
    if !live.facts.restart_outdated {
        let pods = outdated.into_iter().map(|pod| live.facts.name.pod(pod)).collect();
        return Some(Decision::Wait(Wait::RestartByHand { pods }));
    }
    // A restart takes one member away, so all others have to be well.
    let others_unwell = |pod: PodId| -> Vec<String> {
        let name = live.facts.name.pod(pod);
        live.unwell().into_iter().filter(|other| *other != name).collect()
    };
    let pod = next(live, &outdated)?;
    let unsafe_for_application = protect_application(live, pod).or_else(|| protect::before_update(live, pod));
    if !live.facts.may_roll {
        // A stopped update that has lost its slot is still reported as stopped.
        let stopped = unsafe_for_application.filter(|wait| matches!(wait, Wait::RestartedNotReady { .. }));
        return Some(Decision::Wait(stopped.unwrap_or(Wait::RollQueued)));
    }
    let unwell = others_unwell(pod);
    if !unwell.is_empty() {
        return Some(Decision::Wait(Wait::MembersUnwell { pods: unwell }));
    }
    let is_sole = live.leader.configuration.voters.len() == 1;
    let vanishes = || volumes_terminating(live.facts).filter(|_| is_sole);
    if let Some(wait) = live.not_durable().or(unsafe_for_application).or_else(vanishes) {
        return Some(Decision::Wait(wait));
    }
    if pod == live.pod
        && let Some(to) = successor(live)
    {
        return Some(Decision::Act(Step::Transfer { pod, cluster: live.cluster, to }));
    }
    Some(Decision::Act(Step::RestartPod { pod }))
}

/// Does not blame the template while the pods that the update waits for are merely starting.
pub(super) fn unless_starting(facts: &Facts, decision: Decision) -> Decision {
    let has_failed = |report: &Report| {
        let replica = report.replica();
        !report.tls_problem.is_empty()
            || matches!(
                replica,
                Some(Application::UnsupportedVersion | Application::Crashing(_) | Application::Hung(_))
            )
    };
    let is_starting = |name: &String| {
        let pod = facts.name.pod_id(name);
        pod.is_some_and(|pod| {
            facts.rollout.starting.contains(&pod) && !facts.report(pod).is_some_and(has_failed)
        })
    };
    match decision {
        Decision::Wait(Wait::RestartedNotReady { pods }) if pods.iter().all(is_starting) => {
            Decision::Wait(Wait::RestartedStarting { pods })
        }
        Decision::Act(_) | Decision::Wait(_) | Decision::Settled => decision,
    }
}

/// The outdated pod whose turn it is.
fn next(live: &Live<'_>, outdated: &[PodId]) -> Option<PodId> {
    let facts = live.facts;
    let standbys = || outdated.iter().copied().filter(|pod| !protect::leads(facts, *pod));
    let unhealthy = standbys().find(|pod| !live.is_well(*pod));
    let is_ready = |pod: &PodId| {
        facts.pods.get(pod).is_some_and(|pod| pod.containers_ready) && !replicas::is_unready(facts, *pod)
    };
    let is_urgent = |pod: &PodId| protect::may_bring_back_leader(live, *pod);
    let in_order =
        || standbys().min_by_key(|pod| (!is_urgent(pod), *pod == live.pod, is_ready(pod), Reverse(*pod)));
    unhealthy.or_else(in_order).or(outdated.first().copied())
}

/// The reason not to restart `next`, if the new template could take the application down.
fn protect_application(live: &Live<'_>, next: PodId) -> Option<Wait> {
    let facts = live.facts;
    // Such a member passes its readiness probe, but may reject every TLS client.
    let is_updated = |pod: &PodId| pod.votes() && facts.pods.get(pod).is_some_and(|fact| !fact.outdated);
    let without_tls =
        facts.reports().filter(|(pod, report)| is_updated(pod) && !report.tls_problem.is_empty());
    let pods: Vec<String> = without_tls.map(|(pod, _)| facts.name.pod(pod)).collect();
    if !pods.is_empty() {
        return Some(Wait::RestartedNotReady { pods });
    }
    let is_proven =
        facts.pods_in(Pool::Main).any(|(pod, fact)| !fact.outdated && readiness::works(facts, pod));
    if (is_proven && !readiness::works(facts, next)) || protect::may_bring_back_leader(live, next) {
        // A failing pod loses nothing by a template that works elsewhere. This lets a revert through.
        return None;
    }
    let failing = readiness::failing_updated_pods(facts);
    // If only the arbiter is left, the application has nothing more to lose.
    let is_left = facts.pods_in(Pool::Main).any(|(_, fact)| fact.outdated);
    if is_left && !failing.is_empty() {
        return Some(Wait::RestartedNotReady { pods: failing });
    }
    // A stalled member may still look in sync. Only its readiness probe tells.
    let unready = facts.voter_pods().filter(|(_, fact)| !fact.outdated && !fact.serves);
    let pods: Vec<String> = unready.map(|(pod, _)| facts.name.pod(pod)).collect();
    if !pods.is_empty() && facts.pods.get(&next).is_some_and(|fact| fact.serves) {
        return Some(Wait::MembersUnwell { pods });
    }
    let recent = facts.rollout.not_available.iter().filter(|pod| is_updated(pod));
    let pods: Vec<String> = recent.map(|pod| facts.name.pod(*pod)).collect();
    if !pods.is_empty() {
        return Some(Wait::MinReadySeconds { pods });
    }
    if readiness::is_undecided(facts) {
        return Some(Wait::ObservingReadiness);
    }
    // Only a member that is out of sync goes before the pods that are not ready. A single pod has no other way to be updated.
    let is_last_ready = facts.pods_in(Pool::Main).all(|(pod, fact)| {
        if pod == next { fact.serves && fact.containers_ready } else { !fact.containers_ready }
    });
    let is_protected = !next.is_arbiter()
        && facts.pools[Pool::Main].replicas > 1
        && readiness::active_standby(facts) != Some(true);
    (is_last_ready && is_protected).then(|| Wait::MembersUnwell { pods: vec![facts.name.pod(next)] })
}

/// The follower that is least behind, preferring free disk space and then a live replica. The leader refuses to hand over to drained members,
/// and an arbiter would hand back.
///
/// `None` also if that follower would hand the leadership back because only the leader's replica is live. The leader then hands over when it stops.
pub(super) fn successor(live: &Live<'_>) -> Option<PodId> {
    let others =
        live.voters().filter(|(pod, report)| *pod != live.pod && !pod.is_arbiter() && !report.draining);
    // The application's leader restarts last, so it would have to transfer the leadership again.
    let is_standby = |pod: PodId| !protect::leads(live.facts, pod);
    others
        .max_by_key(|(pod, report): &(PodId, &Report)| {
            (!report.disk_full, report.has_live_replica(), is_standby(*pod), report.applied)
        })
        .filter(|(_, report)| report.has_live_replica() || !live.leader.has_live_replica())
        .map(|(pod, _)| pod)
}
