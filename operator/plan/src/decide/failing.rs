//! Replaces a volume that keeps failing, although its member repairs the damage and serves.
//!
//! That volume may have the only intact copy of a value. So every other voter first completes a scrub, and repairs what it finds.

use std::time::Duration;

use super::by_hand::ByHand;
use super::live::Live;
use super::step::{Decision, Step};
use super::update::successor;
use super::wait::Wait;
use super::{protect, repair};
use crate::facts::{MemberPhase, RosterRole, Scrub};
use crate::ids::PodId;
use crate::standing::Standing;

/// An older scrub is repeated.
const SCRUB_VALID_FOR: Duration = Duration::from_secs(60 * 60);
const FAULT: &str = "has a volume that keeps failing";

/// The next step for the failing volumes of voters or learners. `None` while another member is unhealthy, which the caller reports.
pub(super) fn replace(live: &Live<'_>) -> Option<Decision> {
    if live.leader.configuration.voters.len() < 3 {
        return None;
    }
    let wanted = live.facts.reports_of(live.role).filter(|(pod, report)| {
        live.facts.is_wanted(*pod)
            && report.phase == MemberPhase::Member
            && report.cluster == Some(live.cluster)
    });
    let failing = wanted.filter_map(|(pod, report)| Some((pod, report.integrity?.failing_for?)));
    let decisions =
        failing.filter(|(pod, _)| are_others_healthy(live, *pod)).map(|(pod, time)| decide(live, pod, time));
    // A replacement goes before a transfer, or two failing members would pass the leadership back and forth.
    decisions.min_by_key(|decision| match decision {
        Decision::Act(Step::ReplaceVolume { .. }) => 0,
        Decision::Act(_) => 1,
        Decision::Wait(_) | Decision::Settled => 2,
    })
}

/// A replacement that is under way leaves its pod unhealthy, so volumes are replaced one at a time.
fn are_others_healthy(live: &Live<'_>, pod: PodId) -> bool {
    let facts = live.facts;
    live.members().chain(live.of(RosterRole::Voter).members()).filter(|other| *other != pod).all(|other| {
        Standing::of(facts, other, Some(live.leader)) == Standing::InStep
            && (!other.votes() || live.is_well(other))
            && facts.pods.get(&other).is_some_and(|fact| fact.serves)
            && !facts.terminating.contains(&other)
    })
}

fn decide(live: &Live<'_>, pod: PodId, failing_for: Duration) -> Decision {
    let wait = repair::before_replacement(live, pod, FAULT.to_owned(), failing_for)
        .or_else(|| protect::before_move(live, pod).filter(|_| protect::has_application(live)));
    wait.map(Decision::Wait).or_else(|| scrub_others(live, pod, failing_for)).unwrap_or_else(|| {
        let leads = pod == live.pod;
        Decision::Act(match leads.then(|| successor(live)).flatten() {
            Some(to) => Step::Transfer { pod, cluster: live.cluster, to },
            None => Step::ReplaceVolume { pod, lost_node: false },
        })
    })
}

fn scrub_others(live: &Live<'_>, failing: PodId, failing_for: Duration) -> Option<Decision> {
    let (pod, mut pods) = (live.facts.name.pod(failing), Vec::new());
    let is_recent = |scrub: Scrub| scrub.started_ago <= failing_for && scrub.ended_ago < SCRUB_VALID_FOR;
    for (other, report) in live.voters().filter(|(other, _)| *other != failing) {
        match report.integrity {
            // A member that reports no checks cannot prove that its copies are intact.
            None => {
                return Some(Decision::Wait(Wait::RepairByHand {
                    pod,
                    fault: FAULT.to_owned(),
                    why: ByHand::Unproven,
                }));
            }
            Some(found) if found.last_scrub.is_some_and(is_recent) => {}
            Some(found) if found.is_scrubbing => pods.push(live.facts.name.pod(other)),
            Some(_) => return Some(Decision::Act(Step::Scrub { pod: other })),
        }
    }
    (!pods.is_empty()).then_some(Decision::Wait(Wait::Scrubbing { pod, pods }))
}

#[cfg(test)]
mod tests;
