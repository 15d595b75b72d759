//! The pace of a scale-down of voters or learners: all pods at once without an application, and one at a time with one.
//!
//! A member that leaves the roster stops serving its application, so the roster shrinks under the same checks as the StatefulSet.

use std::time::Duration;

use outrigger_mutants::mutant;

use super::live::Live;
use super::protect;
use super::wait::Wait;
use crate::facts::{Facts, MemberPhase};
use crate::ids::Ordinal;

/// After this time without a sign of life, a surplus voter only weakens the quorum. A restart takes less.
const LOST_AFTER: Duration = Duration::from_secs(30);

/// The names beyond `spec.replicas` that stay in the roster for now.
pub(super) fn retained(live: &Live<'_>) -> Vec<String> {
    if !protect::has_application(live) {
        return Vec::new();
    }
    let mut next = next_members(live);
    if live.is_about_voters() && next.iter().any(|pod| is_lost(live, *pod)) {
        // This repairs the quorum, so it does not wait for the application.
        next.retain(|pod| is_lost(live, *pod) || !protect::leads(live.voting, live.facts, *pod));
    } else {
        let is_pod_due = live.facts.pods_wanted > pods_needed(live);
        next.retain(|pod| !is_pod_due && protect::before_removal(live, *pod).is_none());
    }
    let staying = surplus(live).filter(|pod| !next.contains(pod));
    staying.chain(readmitted(live)).map(|pod| live.facts.name.pod(pod)).collect()
}

/// The number of pods that the spec and the roster need.
pub(super) fn pods_needed(live: &Live<'_>) -> u8 {
    live.members().last().map_or(0, |pod| pod.0.saturating_add(1))
}

/// The number of pods to ask for next.
pub(super) fn next_size(live: &Live<'_>) -> u8 {
    match next_pod(live).filter(|_| protect::has_application(live)) {
        Some(pod) if protect::before_removal(live, pod).is_none() => pod.0,
        Some(_) => live.facts.pods_wanted,
        None => pods_needed(live),
    }
}

/// Why the scale-down does not go on. The caller deletes PVCs only while the plan is settled, so this also protects those.
pub(super) fn wait(live: &Live<'_>) -> Option<Wait> {
    if let Some(pod) = next_pod(live).or_else(|| next_members(live).pop()) {
        return protect::before_removal(live, pod);
    }
    let claims =
        Some(&live.facts.rollout.scaled_down_claims).filter(|_| !mutant!(ApplicationVolumeDeletedEarly))?;
    protect::before_claim_deletion(live, *claims.range(Ordinal(live.facts.replicas)..).next_back()?)
}

/// The running pods outside the cluster, while the application has no leader. They may be the only ones that can lead: they were dropped
/// while they were down, or a recovery has bootstrapped the cluster without them.
fn readmitted(live: &Live<'_>) -> impl Iterator<Item = Ordinal> {
    let Facts { replicas, pods_wanted, rollout, .. } = live.facts;
    let running = live.facts.reports().filter(|(_, report)| report.phase != MemberPhase::Faulted);
    running.map(|(pod, _)| pod).filter(move |pod| {
        (*replicas..*pods_wanted).contains(&pod.0)
            && protect::has_no_leader(live.voting)
            && !live.is_configured(*pod)
            && !rollout.disruption_allowed.contains(pod)
    })
}

/// The highest pod, if the roster no longer names it.
fn next_pod(live: &Live<'_>) -> Option<Ordinal> {
    let highest = live.facts.pods_wanted.checked_sub(1)?;
    (highest >= pods_needed(live)).then_some(Ordinal(highest))
}

/// The members to remove next: the highest ordinal, unless other voters are unhealthy. The smaller quorum would depend on those.
fn next_members(live: &Live<'_>) -> Vec<Ordinal> {
    let unhealthy: Vec<Ordinal> =
        surplus(live).filter(|pod| live.is_about_voters() && !live.is_well(*pod)).collect();
    if unhealthy.is_empty() { surplus(live).last().into_iter().collect() } else { unhealthy }
}

/// The members beyond `spec.replicas`. A name that has never joined serves no application, and leaves the roster at once.
fn surplus(live: &Live<'_>) -> impl Iterator<Item = Ordinal> {
    live.members().filter(|pod| pod.0 >= live.facts.replicas && live.is_configured(*pod))
}

fn is_lost(live: &Live<'_>, pod: Ordinal) -> bool {
    let name = live.facts.name.pod(pod);
    let peers = live.leader.peers.iter().filter(|peer| peer.name == name);
    let last_contact = peers.filter_map(|peer| peer.progress?.last_contact).min();
    let is_unheard = last_contact.is_some_and(|age| age >= LOST_AFTER);
    let is_down =
        live.facts.pods.get(&pod).is_some_and(|fact| {
            fact.lost_node.is_some() || (!fact.serves && fact.unhealthy_for >= LOST_AFTER)
        });
    // A pod that the StatefulSet does not ask for is started first: the RaftCluster may have been recreated during the scale-down.
    pod.0 < live.facts.pods_wanted && (is_unheard || is_down)
}

#[cfg(test)]
mod tests;
