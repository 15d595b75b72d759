//! The order of a pass once the cluster exists.

use super::live::{Live, volumes_terminating};
use super::step::{Decision, Step};
use super::wait::Wait;
use super::{failing, found, learners, recover, repair, scale, scale_down, sizes, storage_class, update};
use crate::facts::{Archive, Facts, FaultKind, MemberPhase, Report, RosterRole};
use crate::ids::{ClusterId, Pool, quorum};

/// Brings an existing cluster to its spec, one step a pass.
pub(super) fn latched(facts: &Facts, cluster: ClusterId) -> Decision {
    if facts.hibernated && facts.is_stopped() {
        return sizes::stop(facts, RosterRole::Voter).unwrap_or(Decision::Wait(Wait::Hibernated));
    }
    let role = RosterRole::Voter;
    if let Some(decision) =
        update::halted_and_outdated(facts, role).or_else(|| update::dead_and_outdated(facts, role))
    {
        return decision;
    }
    let Some((pod, leader)) = facts.leader_of(cluster) else {
        return leaderless(facts, cluster);
    };
    let live = Live { facts, role, cluster, pod, leader };
    if !leader.formed {
        return Decision::Act(Step::Form { pod, cluster });
    }
    if leader.configuration.is_joint() {
        return Decision::Wait(Wait::ConfigurationChanging);
    }
    // No member can join or catch up while the leader waits for a value, and an export needs stopped pods.
    if facts.hibernated && leader.integrity.is_some_and(|found| found.awaited_value.is_some()) {
        return stop_all(&live);
    }
    if let Some(decision) = start_arbiter(&live)
        .or_else(|| repair::repair(&live))
        .or_else(|| scale::roster(&live))
        .or_else(|| scale::pods(&live))
    {
        return decision;
    }
    // A scale-down that waits for the application delays nothing else: an update may be what repairs the application.
    match (scale_down::wait(&live), after_scaling(&live)) {
        (Some(wait @ Wait::PodTerminating { .. }), _)
        | (Some(wait), Decision::Settled | Decision::Wait(Wait::RollQueued | Wait::RestartByHand { .. })) => {
            Decision::Wait(wait)
        }
        (_, decision) => decision,
    }
}

fn after_scaling(live: &Live<'_>) -> Decision {
    found::strays(live.facts, live.role, live.cluster)
        .or_else(|| scale::joining(live).map(|joining| help_joining(live).unwrap_or(joining)))
        .or_else(|| hibernate(live))
        .or_else(|| learners::before_voters(live))
        .or_else(|| update::outdated(live))
        .or_else(|| repair::lost(live))
        .or_else(|| storage_class::voters(live))
        .or_else(|| failing::replace(live))
        .or_else(|| unwell(live))
        .unwrap_or(Decision::Settled)
}

/// What may keep a new voter out: a kept volume, or a template or storage class that has been corrected since.
fn help_joining(live: &Live<'_>) -> Option<Decision> {
    let is_newcomers = |decision: &Decision| matches!(decision, Decision::Act(Step::ReplaceVolume { pod, .. }) if live.future_voters().contains(pod));
    recover::kept_volume(live.facts)
        .or_else(|| update::unjoined_arbiter(live.facts))
        .or_else(|| storage_class::voters(live).filter(is_newcomers))
}

/// Starts an arbiter that is still stopped after a hibernation. No change of the membership begins without it.
fn start_arbiter(live: &Live<'_>) -> Option<Decision> {
    let pod = live.facts.voters_in(live.leader).find(|pod| pod.is_arbiter())?;
    let is_admitted = live.leader.roster.contains_key(&live.facts.name.pod(pod));
    (is_admitted && live.facts.is_wanted(pod) && !live.facts.is_in_set(pod) && !live.facts.is_stopped())
        .then(|| sizes::set(live.facts, pod.pool, 1))
}

/// Stops all pods, once every member has everything: whichever of the volumes comes back then, a quorum of them is complete.
fn hibernate(live: &Live<'_>) -> Option<Decision> {
    // An archiver with an error may never finish. `BackedUp` then says which commits are only on the PVCs.
    let mut archivers = live.facts.members_of(live.cluster).filter_map(|(_, report)| report.archive.as_ref());
    let is_catching_up = archivers.any(|it| it.lag > Archive::MAX_LAG && it.problem.is_empty());
    (live.facts.hibernated && live.unwell().is_empty())
        .then(|| if is_catching_up { Decision::Wait(Wait::ArchiverCatchingUp) } else { stop_all(live) })
}

fn stop_all(live: &Live<'_>) -> Decision {
    let stop = sizes::set(live.facts, Pool::Main, 0);
    live.not_durable().or_else(|| volumes_terminating(live.facts)).map_or(stop, Decision::Wait)
}

/// Whether a silent pod may only be out of reach: it serves, or has not been silent for long.
fn may_answer_later(facts: &Facts) -> bool {
    let silent = facts.voter_pods().filter(|(_, pod)| pod.report().is_none());
    silent.into_iter().any(|(_, pod)| pod.serves || pod.unhealthy_for < update::DEAD_AFTER)
}

fn unwell(live: &Live<'_>) -> Option<Decision> {
    let pods = live.unwell();
    (!pods.is_empty()).then_some(Decision::Wait(Wait::MembersUnwell { pods }))
}

/// The pool whose next pod is a voter that was never started: `spec.replicas` is smaller than it was when the volumes were written.
///
/// It may be started only once all pods before it answer with this cluster's data. A change of the voters is on a majority of those that stay
/// before any pod goes, and they are the first ones. So one of them knows of it before members that were removed are reached, which
/// could otherwise elect a leader among themselves.
fn voters_beyond(facts: &Facts, cluster: ClusterId, newest: &Report) -> Option<Pool> {
    let is_member = |pod| facts.members_of(cluster).any(|(member, _)| member == pod);
    let next = facts.voters_in(newest).filter(|pod| !facts.is_in_set(*pod)).min()?;
    Pool::Main.pods(facts.pools[Pool::Main].pods_wanted).all(is_member).then_some(next.pool)
}

/// Without a leader: starts missing pods, or says why nobody leads.
fn leaderless(facts: &Facts, cluster: ClusterId) -> Decision {
    // After a hibernation all members are needed again, also those that a smaller `spec.replicas` drops next: they are the quorum.
    // No others: a disk that was scaled away earlier may not know that its member was removed.
    let size = |pool: Pool| {
        let set = facts.pools[pool];
        if set.pods_wanted == 0 { set.replicas.max(set.hibernated_pods) } else { set.replicas }
    };
    // Starting pods is never harmful: a member that the roster does not name only waits. A missing pod may be why nobody leads.
    if let Some(start) = sizes::start(facts, size) {
        return start;
    }
    let newest =
        facts.members_of(cluster).map(|(_, report)| report).max_by_key(|report| report.configuration_index);
    if let Some(pool) = newest.and_then(|newest| voters_beyond(facts, cluster, newest)) {
        return sizes::set(facts, pool, facts.pools[pool].pods_wanted + 1);
    }
    let faulted = facts.halted(RosterRole::Voter).next();
    let (voters, needed): (Vec<_>, _) = match newest {
        Some(newest) => {
            let votes = |report: &Report| newest.configuration.voters.contains(&report.member);
            let voters = facts.members_of(cluster).filter(|(_, report)| votes(report)).collect();
            (voters, quorum(newest.configuration.voters.len()))
        }
        None => (Vec::new(), quorum(facts.wanted(RosterRole::Voter).count())),
    };
    let answering = voters.len();
    if facts.hibernated && answering < needed && !may_answer_later(facts) {
        // Nobody can say that every member has everything. Whoever stops a lost quorum wants to read what its volumes have.
        let stop = sizes::set(facts, Pool::Main, 0);
        return volumes_terminating(facts).map_or(stop, Decision::Wait);
    }
    match faulted {
        Some((pod, report)) if answering < needed && report.fault_kind == FaultKind::Undecodable => {
            Decision::Wait(repair::too_old(facts, pod, report))
        }
        Some((pod, report)) if answering < needed => Decision::Wait(Wait::RepairRefused {
            pod: facts.name.pod(pod),
            fault: format!("halted: {}", report.fault),
            answering,
            needed,
        }),
        _ if answering < needed => {
            let outside = facts
                .reports()
                .filter(|(_, report)| report.cluster != Some(cluster) || report.phase != MemberPhase::Member);
            let empty = outside.map(|(pod, _)| facts.name.pod(pod)).collect();
            Decision::Wait(Wait::QuorumSilent { answering, needed, silent: facts.silent(), empty })
        }
        _ if voters.iter().all(|(_, report)| report.draining) => {
            let pods = voters.iter().map(|(pod, _)| facts.name.pod(*pod)).collect();
            Decision::Wait(Wait::AllDrained { pods })
        }
        _ => Decision::Wait(Wait::NoLeader { answering }),
    }
}
