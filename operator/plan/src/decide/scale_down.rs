//! The pace of a scale-down of voters or learners: all pods at once without an application, and one at a time with one.
//!
//! A member that leaves the roster stops serving its application, so the roster shrinks under the same checks as the StatefulSet.

use std::time::Duration;

use outrigger_mutants::mutant;

use super::live::Live;
use super::protect;
use super::wait::Wait;
use crate::facts::MemberPhase;
use crate::ids::{PodId, Pool};

/// After this time without a sign of life, a surplus voter only weakens the quorum. A restart takes less.
const LOST_AFTER: Duration = Duration::from_secs(30);

/// The pods that stay in the roster for now, although the spec no longer asks for them.
pub(super) fn retained(live: &Live<'_>) -> Vec<PodId> {
    let mut pods = retained_for_application(live);
    // When an arbiter takes a pod's place or the reverse, the newcomer may never start. Two voters would tolerate no failure.
    if live.is_about_voters() && !mutant!(ArbiterSwapUnordered) {
        let mut voters = Vec::from_iter(
            surplus(live).filter(|pod| live.facts.voters_in(live.leader).any(|voter| voter == *pod)),
        );
        voters.sort_by_key(|pod| (is_lost(live, *pod), *pod));
        pods.extend(voters.into_iter().take(live.future_voters().len()));
    }
    pods
}

fn retained_for_application(live: &Live<'_>) -> Vec<PodId> {
    if !protect::has_application(live) {
        return Vec::new();
    }
    let mut next = next_members(live);
    if live.is_about_voters() && next.iter().any(|pod| is_lost(live, *pod)) {
        // This repairs the quorum, so it does not wait for the application.
        next.retain(|pod| is_lost(live, *pod) || !protect::leads(live.facts, *pod));
    } else {
        let is_pod_due = due_pod(live).is_some();
        next.retain(|pod| !is_pod_due && protect::before_removal(live, *pod).is_none());
    }
    let staying = surplus(live).filter(|pod| !next.contains(pod));
    staying.chain(readmitted(live)).collect()
}

/// The number of pods that the spec and the roster need.
pub(super) fn pods_needed(live: &Live<'_>, pool: Pool) -> u8 {
    live.members().filter(|pod| pod.pool == pool).last().map_or(0, |pod| pod.ordinal.saturating_add(1))
}

/// The number of pods to ask for next.
pub(super) fn next_size(live: &Live<'_>, pool: Pool) -> u8 {
    match next_pod(live, pool).filter(|_| protect::has_application(live)) {
        Some(pod) if pod.is_arbiter() || protect::before_removal(live, pod).is_none() => pod.ordinal,
        Some(_) => live.facts.pools[pool].pods_wanted,
        None => pods_needed(live, pool),
    }
}

/// Why the scale-down does not go on. The caller deletes PVCs only while the plan is settled, so this also protects those.
pub(super) fn wait(live: &Live<'_>) -> Option<Wait> {
    if let Some(pod) = due_pod(live).or_else(|| next_members(live).pop()) {
        return protect::before_removal(live, pod);
    }
    let claims =
        Some(&live.facts.rollout.scaled_down_claims).filter(|_| !mutant!(ApplicationVolumeDeletedEarly))?;
    let pod = claims.iter().rfind(|pod| pod.pool.role() == live.role && !live.facts.is_wanted(**pod))?;
    protect::before_claim_deletion(live, *pod)
}

/// The running pods outside the cluster, while the application has no leader. They may be the only ones that can lead: they were dropped
/// while they were down, or a recovery has bootstrapped the cluster without them.
fn readmitted(live: &Live<'_>) -> impl Iterator<Item = PodId> {
    let facts = live.facts;
    let running = facts.reports_of(live.role).filter(|(_, report)| report.phase != MemberPhase::Faulted);
    running.map(|(pod, _)| pod).filter(move |pod| {
        !pod.is_arbiter()
            && !facts.is_wanted(*pod)
            && facts.is_in_set(*pod)
            && protect::has_no_leader(facts)
            && !live.is_configured(*pod)
            && !facts.rollout.disruption_allowed.contains(pod)
    })
}

/// A pool's highest pod, if the roster no longer names it.
fn next_pod(live: &Live<'_>, pool: Pool) -> Option<PodId> {
    let highest = live.facts.pools[pool].pods_wanted.checked_sub(1)?;
    (highest >= pods_needed(live, pool)).then_some(pool.pod(highest))
}

/// The next pod to delete, of any pool with this role.
fn due_pod(live: &Live<'_>) -> Option<PodId> {
    Pool::with_role(live.role).find_map(|pool| next_pod(live, pool))
}

/// The members to remove next: the highest ordinal, and the arbiter last, unless other voters are unhealthy. The smaller quorum would depend on those.
fn next_members(live: &Live<'_>) -> Vec<PodId> {
    let unhealthy: Vec<PodId> =
        surplus(live).filter(|pod| live.is_about_voters() && !live.is_well(*pod)).collect();
    let highest =
        surplus(live).max_by_key(|pod| (!pod.is_arbiter() || mutant!(ApplicationLosesArbiter), *pod));
    if unhealthy.is_empty() { highest.into_iter().collect() } else { unhealthy }
}

/// The members that the spec no longer asks for. A name that has never joined serves no application, and leaves the roster at once.
fn surplus(live: &Live<'_>) -> impl Iterator<Item = PodId> {
    live.members().filter(|pod| !live.facts.is_wanted(*pod) && live.is_configured(*pod))
}

fn is_lost(live: &Live<'_>, pod: PodId) -> bool {
    let name = live.facts.name.pod(pod);
    let peers = live.leader.peers.iter().filter(|peer| peer.name == name);
    let last_contact = peers.filter_map(|peer| peer.progress?.last_contact).min();
    let is_unheard = last_contact.is_some_and(|age| age >= LOST_AFTER);
    let is_down =
        live.facts.pods.get(&pod).is_some_and(|fact| {
            fact.lost_node.is_some() || (!fact.serves && fact.unhealthy_for >= LOST_AFTER)
        });
    // A pod that the StatefulSet does not ask for is started first: the RaftCluster may have been recreated during the scale-down.
    live.facts.is_in_set(pod) && (is_unheard || is_down)
}

#[cfg(test)]
mod tests;
