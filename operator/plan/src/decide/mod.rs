//! Facts in, at most one step out.
//!
//! The order of a pass is: paused → recover → stall on unsupported sidecars → found → restart outdated pods that are dead or halted → wait for a change in flight →
//! repair → scale → forget strays → update → recreate a singleton's stale pods. The caller carries the step out, gathers new facts, and asks again.
//!
//! Who is a member is read from the members' configuration, never inferred from a pod's ordinal or from the status. A step that removes
//! a pod or a volume waits until a majority of the remaining voters has persisted the present configuration.

mod by_hand;
mod failing;
mod found;
mod latched;
mod learners;
mod live;
mod protect;
mod recover;
mod recovery_step;
mod repair;
mod scale;
mod scale_down;
mod sizes;
mod stale;
mod step;
mod storage_class;
mod trial;
pub mod unsupported;
mod update;
mod wait;
mod words;

pub use by_hand::ByHand;
pub use sizes::hibernated_pods;
pub use step::{Decision, RecoveryStep, Step};
pub use storage_class::is_available;
pub use wait::{Wait, WaitReason};

use crate::facts::{Facts, RosterRole};
use crate::founding::Founding;
use crate::ids::Pool;

/// Decides what to do next, or says what is waited for.
#[must_use]
pub fn plan(facts: &Facts) -> Decision {
    if facts.paused {
        return Decision::Wait(Wait::Paused);
    }
    if let Some(decision) = recover::recover(facts).or_else(|| unsupported::decide(facts)) {
        return decision;
    }
    let decision = match &facts.founding {
        Founding::None | Founding::Staging => found::unrecorded(facts),
        Founding::Permitted(permit) => found::permitted(facts, permit),
        Founding::Abandoning(permit) => found::abandoning(facts, permit),
        Founding::Latched(cluster) => {
            let decision = learners::merge(facts, *cluster, latched::latched(facts, *cluster));
            let decision = stale::unless_acting(facts, *cluster, trial::guard(facts, *cluster, decision));
            return update::unless_starting(facts, decision);
        }
    };
    // The bootstrap needs every pod, and a corrected template may be what lets one start.
    let restart = if matches!(decision, Decision::Wait(Wait::PodsSilent { .. })) {
        update::dead_and_outdated(facts, RosterRole::Voter)
    } else {
        update::unjoined_arbiter(facts).filter(|_| matches!(decision, Decision::Wait(Wait::Forming { .. })))
    };
    restart.unwrap_or(decision)
}

/// Whether a cluster with learners has nothing to do or to wait for, apart from them.
#[must_use]
pub fn are_voters_settled(facts: &Facts) -> bool {
    let Founding::Latched(cluster) = facts.founding else { return false };
    facts.has_pool(Pool::Learners) && latched::latched(facts, cluster) == Decision::Settled
}

#[cfg(test)]
mod arbiters;
#[cfg(any(test, feature = "fixture"))]
pub mod fixture;
#[cfg(test)]
mod hibernating;
#[cfg(test)]
mod properties;
#[cfg(test)]
mod restoring;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod updating;
