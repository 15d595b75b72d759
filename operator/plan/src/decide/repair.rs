//! Replaces the volumes of members whose disk is damaged or unreachable, while the other voters form a quorum.
//!
//! A volume is replaced automatically only if a quorum has everything, and the volume is damaged or its node is lost. After any other fault
//! the volume may hold the only copy of acknowledged writes.
//!
//! An empty volume needs no step from here: its member asks to join, and the leader swaps the ids by itself.

use std::cmp::Reverse;
use std::time::Duration;

use outrigger_mutants::mutant;

use super::by_hand::ByHand;
use super::live::Live;
use super::step::{Decision, Step};
use super::wait::Wait;
use crate::facts::{Answer, Facts, FaultKind, Pod, Repair, Report, RosterRole};
use crate::ids::{PodId, quorum};

pub(super) fn repair(live: &Live<'_>) -> Option<Decision> {
    let mut waiting = None;
    // The member that has been unhealthy for longest comes first; if nothing can be done, its reason is reported.
    let mut faulted: Vec<_> = live.facts.halted(live.role).collect();
    faulted.sort_by_key(|(pod, _)| Reverse(live.facts.pods.get(pod).map(|pod| pod.unhealthy_for)));
    for (pod, report) in faulted {
        // A pod that is about to be removed is not worth a new disk.
        if live.facts.is_wanted(pod) {
            match halted(live, pod, report) {
                act @ Decision::Act(_) => return Some(act),
                other @ (Decision::Wait(_) | Decision::Settled) => waiting = waiting.or(Some(other)),
            }
        }
    }
    // A member on a lost node may come back, so waiting for it does not hold up the other steps; only its replacement comes first.
    waiting.or_else(|| lost(live).filter(|decision| matches!(decision, Decision::Act(_))))
}

fn halted(live: &Live<'_>, pod: PodId, report: &Report) -> Decision {
    let fault = format!("halted: {}", report.fault);
    match report.fault_kind {
        FaultKind::Damaged => decide(live, pod, fault, false),
        _ if mutant!(DivergedReplaced) => decide(live, pod, fault, false),
        FaultKind::Diverged => Decision::Wait(diverged(live.facts, pod, report)),
        FaultKind::Undecodable => Decision::Wait(too_old(live.facts, pod, report)),
        FaultKind::Unknown | FaultKind::Identity | FaultKind::RolledBack => {
            let pod = live.facts.name.pod(pod);
            Decision::Wait(Wait::RepairByHand { pod, fault, why: ByHand::Unproven })
        }
    }
}

fn diverged(facts: &Facts, pod: PodId, report: &Report) -> Wait {
    Wait::Diverged { pod: facts.name.pod(pod), fault: format!("halted: {}", report.fault) }
}

pub(super) fn too_old(facts: &Facts, pod: PodId, report: &Report) -> Wait {
    let version = report.version.clone();
    let others = facts.all_reports().map(|(_, other)| &other.version);
    let newer = others.filter(|other| numbers(other) > numbers(&version)).max_by_key(|other| numbers(other));
    Wait::SidecarTooOld {
        pod: facts.name.pod(pod),
        fault: format!("halted: {}", report.fault),
        newer: newer.cloned(),
        version,
    }
}

/// The numbers of a version in order: as text, 0.9.0 would be newer than 0.10.0.
fn numbers(version: &str) -> Vec<u64> {
    version.split(|letter: char| !letter.is_ascii_digit()).filter_map(|part| part.parse().ok()).collect()
}

/// The decision about the silent members whose nodes are lost, if there are any: the first that can be replaced goes first.
pub(super) fn lost(live: &Live<'_>) -> Option<Decision> {
    let mut decisions = live.facts.pods_of(live.role).filter_map(|(pod, state)| {
        let silent = matches!(state.answer, Answer::Silent(_));
        let node = state.lost_node.as_ref().filter(|_| silent)?;
        let is_wanted = live.facts.is_wanted(pod);
        let replace = || decide(live, pod, format!("needs {node}, which is gone or not ready"), true);
        is_wanted.then(|| pinned(live.facts, pod, state).map_or_else(replace, Decision::Wait))
    });
    let first = decisions.next()?;
    let acts = |decision: &Decision| matches!(decision, Decision::Act(_));
    Some(if acts(&first) { first } else { decisions.find(acts).unwrap_or(first) })
}

/// The reason to wait, if an application's volume ties a pod to its lost node. A short outage of the node needs no person.
fn pinned(facts: &Facts, pod: PodId, state: &Pod) -> Option<Wait> {
    let advice = facts.volumes.pinned.get(&pod)?.clone();
    let is_early = matches!(facts.repair, Repair::After(after) if state.unhealthy_for < after);
    Some(if is_early {
        Wait::MembersUnwell { pods: vec![facts.name.pod(pod)] }
    } else {
        Wait::VolumePinned { advice }
    })
}

fn decide(live: &Live<'_>, ordinal: PodId, fault: String, lost_node: bool) -> Decision {
    let unhealthy_for = live.facts.pods.get(&ordinal).map(|pod| pod.unhealthy_for).unwrap_or_default();
    let replace = Decision::Act(Step::ReplaceVolume { pod: ordinal, lost_node });
    before_replacement(live, ordinal, fault, unhealthy_for).map_or(replace, Decision::Wait)
}

/// The reason not to replace a volume whose fault has lasted for `unhealthy_for`.
pub(super) fn before_replacement(
    live: &Live<'_>,
    ordinal: PodId,
    fault: String,
    unhealthy_for: Duration,
) -> Option<Wait> {
    // If a member has diverged, acknowledged writes may be missing on a quorum, and any other volume may hold a part of them.
    if let Some((other, report)) = live.facts.diverged(RosterRole::Voter)
        && !mutant!(DivergedReplaced)
    {
        return Some(diverged(live.facts, other, report));
    }
    let pod = live.facts.name.pod(ordinal);
    let by_hand = |why| Some(Wait::RepairByHand { pod: pod.clone(), fault: fault.clone(), why });
    if live.facts.kept.contains(&ordinal) && !mutant!(DivergedReplaced) {
        return by_hand(ByHand::Kept);
    }
    let after = match live.facts.repair {
        Repair::After(after) => after,
        Repair::ByHand => return by_hand(ByHand::Policy),
    };
    // Only members in step count: a member that answers but lags may lack entries that only this volume still has.
    let answering = live.voters().filter(|(other, _)| live.is_well(*other)).count();
    let needed = quorum(live.leader.configuration.voters.len());
    if answering < needed {
        return Some(Wait::RepairRefused { pod, fault, answering, needed });
    }
    if unhealthy_for < after {
        return Some(Wait::RepairLater { pod, fault, after });
    }
    live.not_durable().or_else(|| live.copies_needed(&[pod]))
}
