//! Starts and stops whole pools, with no change of the membership.

use super::step::{Decision, Step};
use crate::facts::{Facts, RosterRole};
use crate::ids::Pool;

/// The step that gives a pool this many pods.
pub(super) fn set(facts: &Facts, pool: Pool, to: u8) -> Decision {
    Decision::Act(Step::SetPods { pool, from: facts.pools[pool].pods_wanted, to })
}

/// The next step until each pool of voters has at least its `size`.
pub(super) fn start(facts: &Facts, size: impl Fn(Pool) -> u8) -> Option<Decision> {
    Pool::voting()
        .find(|pool| facts.pools[*pool].pods_wanted < size(*pool))
        .map(|pool| set(facts, pool, size(pool)))
}

/// The next step until no pod has this role. The roster keeps the names, so the pods come back as the same members.
pub(super) fn stop(facts: &Facts, role: RosterRole) -> Option<Decision> {
    Pool::with_role(role).find(|pool| facts.pools[*pool].pods_wanted > 0).map(|pool| set(facts, pool, 0))
}

/// The next value of [`PoolFacts::hibernated_pods`](crate::facts::PoolFacts::hibernated_pods).
#[must_use]
pub fn hibernated_pods(facts: &Facts, decision: &Decision, pool: Pool) -> u8 {
    let set = facts.pools[pool];
    let has_leader = facts.founding.cluster().and_then(|cluster| facts.leader_of(cluster)).is_some();
    if *decision == self::set(facts, pool, 0) {
        // An arbiter that stops while the cluster runs was removed, and must not come back.
        if pool == Pool::Main || facts.is_stopped() { set.pods_wanted } else { 0 }
    } else if set.pods_wanted == 0 && (facts.is_stopped() || !has_leader) {
        set.hibernated_pods
    } else {
        0
    }
}
