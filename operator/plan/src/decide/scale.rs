//! Changes the number of voters: first the roster, then the pods.
//!
//! Scaling up: the names are admitted before their pods exist, so that the new members can join at once. Scaling down: the names are
//! dropped, the leader removes the members from the configuration in one joint change, and the pods go only when a majority of the
//! remaining voters has persisted that change. `scale_down` decides how many go at a time.

use outrigger_mutants::mutant;
use std::collections::{BTreeMap, BTreeSet};

use super::live::{Live, volumes_terminating};
use super::scale_down;
use super::step::{Decision, Step};
use super::wait::Wait;
use crate::ids::{MemberId, PodId, Pool};

/// Replaces the roster's voters by the target set, by compare-and-set.
pub(super) fn roster(live: &Live<'_>) -> Option<Decision> {
    let target = live.roster_with(scale_down::retained(live));
    if live.leader.roster == target {
        return None;
    }
    if let Some(wait) = live.not_durable().or_else(|| live.before_roster(&target)) {
        return Some(Decision::Wait(wait));
    }
    // Voters that stay have to be in step: they are the quorum after the change. Voters that are dropped need not be, so that a dead member
    // can be scaled away. Nor need those that only stay until their successor votes.
    let is_growing = !live.future_voters().is_empty();
    let is_fine = |pod: PodId| live.is_well(pod) || (is_growing && !live.facts.is_wanted(pod));
    let voters = live.leader.peers.iter().filter(|peer| live.leader.configuration.voters.contains(&peer.id));
    let pods: Vec<String> = voters
        .filter(|peer| target.contains_key(&peer.name))
        .filter(|peer| !live.facts.name.pod_id(&peer.name).is_some_and(is_fine))
        .map(|peer| peer.name.clone())
        .collect();
    if !pods.is_empty() {
        return Some(Decision::Wait(Wait::ScaleRefused { pods }));
    }
    Some(Decision::Act(Step::Admit {
        pod: live.pod,
        cluster: live.cluster,
        expected: live.leader.configuration_index,
        roster: target,
    }))
}

/// Changes the number of pods, once the roster is right.
pub(super) fn pods(live: &Live<'_>) -> Option<Decision> {
    let decisions = Pool::voting().filter_map(|pool| resize(live, pool));
    decisions.min_by_key(|decision| !matches!(decision, Decision::Act(_)))
}

fn resize(live: &Live<'_>, pool: Pool) -> Option<Decision> {
    let (from, to) = (live.facts.pools[pool].pods_wanted, scale_down::next_size(live, pool));
    if from != to && mutant!(PodsDeletedEarly) {
        return Some(Decision::Act(Step::SetPods { pool, from, to }));
    }
    if let Some(wait) = leaving(live) {
        return Some(Decision::Wait(wait));
    }
    if from < to {
        return Some(Decision::Act(Step::SetPods { pool, from, to }));
    }
    if from == to {
        return None;
    }
    if let Some(wait) = live.not_durable() {
        return Some(Decision::Wait(wait));
    }
    if live.facts.wanted(live.role).all(|pod| live.facts.terminating.contains(&pod))
        && let Some(wait) = volumes_terminating(live.facts)
    {
        // The pods that go have the only volumes that stay.
        return Some(Decision::Wait(wait));
    }
    let still_in = still_configured(live, pool.pod(to));
    if !still_in.is_empty() {
        return Some(Decision::Wait(Wait::Leaving { pods: still_in }));
    }
    Some(Decision::Act(Step::SetPods { pool, from, to }))
}

/// The pods of one pool, from `first` on, that a remaining member still has in its configuration.
///
/// The leader's report alone is not enough: reports are seconds apart, so another member may have applied a newer configuration. The pods
/// that go are not asked, because a removed member may never learn of its removal.
fn still_configured(live: &Live<'_>, first: PodId) -> Vec<String> {
    let name = &live.facts.name;
    let members: BTreeSet<PodId> = live.members().collect();
    let stays = || {
        live.facts.members_of(live.cluster).filter(|(pod, _)| members.contains(pod)).map(|(_, report)| report)
    };
    let leaves = |pod: &PodId| pod.pool == first.pool && *pod >= first;
    // By the member id that each pod reports: a peer's name can be wrong, an id cannot.
    let by_id = live
        .facts
        .reports()
        .filter(|(_, report)| stays().any(|other| other.configuration.names(report.member)));
    // By name too, because a silent pod reports no id.
    let by_name = stays().flat_map(|report| {
        report
            .peers
            .iter()
            .filter(|peer| report.configuration.names(peer.id))
            .filter_map(|peer| name.pod_id(&peer.name))
    });
    let pods: BTreeSet<PodId> = by_id.map(|(pod, _)| pod).chain(by_name).filter(leaves).collect();
    pods.into_iter().map(|pod| name.pod(pod)).collect()
}

/// Names that may join and do not vote yet.
pub(super) fn joining(live: &Live<'_>) -> Option<Decision> {
    let pods = live.facts.names(live.future_voters());
    (!pods.is_empty()).then(|| Decision::Wait(live.joining(pods)))
}

/// Members of the configuration that the roster does not name (any more).
fn leaving(live: &Live<'_>) -> Option<Wait> {
    let names = names(live);
    let configuration = &live.leader.configuration;
    let mut pods = Vec::new();
    for member in configuration.voters.iter().chain(&configuration.learners) {
        match names.get(member) {
            None => return Some(Wait::UnknownMember { member: *member }),
            Some(name) if !live.leader.roster.contains_key(*name) => pods.push((*name).to_owned()),
            Some(_) => {}
        }
    }
    (!pods.is_empty()).then_some(Wait::Leaving { pods })
}

fn names<'a>(live: &Live<'a>) -> BTreeMap<MemberId, &'a str> {
    live.leader.peers.iter().map(|peer| (peer.id, peer.name.as_str())).collect()
}
