//! The leader's next step towards the roster: promote learners that caught up, swap replaced members, drop members that are no
//! longer admitted, and raise the feature level.
//!
//! There is one step at a time, and none before the last one is settled. Pure: facts in, step out.

use outrigger_mutants::mutant;

use crate::level::Level;
use crate::log::ConfState;
use crate::membership::{Liveness, Membership};
use crate::roster::RosterRole;
use crate::types::MemberId;

/// What the leader knows when it decides on the next step.
#[derive(Debug)]
pub(crate) struct Facts<'a> {
    pub(crate) membership: &'a Membership,
    pub(crate) conf_state: &'a ConfState,
    pub(crate) liveness: &'a Liveness,
    pub(crate) own: MemberId,
    /// An entry that changes the membership is in the log and not yet applied.
    pub(crate) change_pending: bool,
    /// A majority of the voters has the newest configuration applied and its commit durable.
    pub(crate) settled: bool,
    /// Learners that were caught up for long enough.
    pub(crate) caught_up: &'a [MemberId],
    /// A higher feature level that all members have understood for long enough.
    pub(crate) next_level: Option<Level>,
    /// The leader's applier waits for a value, so it cannot take the snapshot that a new member needs.
    pub(crate) awaits_value: bool,
}

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Leave the joint configuration.
    Leave,
    /// Hand over the leadership, because this leader will not be a voter any more; its successor continues.
    HandOver,
    /// One joint change that promotes and drops voters together, so that no even-sized configuration stands in between.
    Joint {
        /// Learners to promote.
        add: Vec<MemberId>,
        /// Voters to drop.
        remove: Vec<MemberId>,
    },
    /// Drop a learner.
    RemoveLearner(MemberId),
    /// Raise the cluster's feature level.
    Raise(Level),
}

/// The next step, or none for now.
pub(crate) fn next_step(facts: &Facts<'_>) -> Option<Step> {
    let Facts { membership, conf_state, own, change_pending, settled, .. } = facts;
    if *change_pending {
        return None;
    }
    if conf_state.is_joint() {
        // The leave does not wait until the last change is settled: it is the end of that change.
        let stays = conf_state.voters.contains(own);
        return Some(if stays { Step::Leave } else { Step::HandOver });
    }
    if !settled {
        return None;
    }
    if let Some(learner) = stray_learner(facts) {
        return Some(Step::RemoveLearner(learner));
    }
    let dropped: Vec<MemberId> = conf_state
        .voters
        .iter()
        .copied()
        .filter(|id| membership.role_of(*id) != Some(RosterRole::Voter))
        .collect();
    let Promotions { replacements: mut add, replaced: mut remove, fresh } = promotions(facts, &dropped);
    // Only a voter can take over from a leader that is dropped. If none that stays is alive, one is replaced first.
    let can_lead = |id: &MemberId| !dropped.contains(id) && (id == own || facts.liveness.is_alive(*id));
    if add.is_empty() || conf_state.voters.iter().any(can_lead) {
        add.extend(fresh);
        remove = [dropped, remove].concat();
    }
    if add.is_empty() && remove.is_empty() {
        return facts.next_level.filter(|_| membership.formed).map(Step::Raise);
    }
    if remove.contains(own) {
        return Some(Step::HandOver);
    }
    enough_alive(facts, &add, &remove).then_some(Step::Joint { add, remove })
}

/// A learner to remove: its name is no longer admitted, or it is gone while another member of its name is alive.
fn stray_learner(facts: &Facts<'_>) -> Option<MemberId> {
    let Facts { membership, conf_state, liveness, .. } = facts;
    conf_state.learners.iter().copied().find(|id| {
        let Some(name) = membership.name_of(*id) else { return true };
        if !membership.roster.contains_key(name) {
            return true;
        }
        let rivals = || membership.holders(name).filter(|other| other != id);
        // A member that was not heard yet replaces nobody: of two silent members, the leader cannot tell which one is newer.
        let is_member =
            |other: &MemberId| conf_state.learners.contains(other) || conf_state.voters.contains(other);
        liveness.is_gone(*id) && rivals().any(|other| is_member(&other) && liveness.is_alive(other))
    })
}

/// The learners to promote.
struct Promotions {
    /// Those that have the name of a dead voter.
    replacements: Vec<MemberId>,
    /// Those dead voters.
    replaced: Vec<MemberId>,
    /// Those with a name that no voter has.
    fresh: Vec<MemberId>,
}

/// New names wait until every admitted voter's name has a caught-up learner or a voter; replacements do not wait. In a formed
/// cluster, the learners that are ready are promoted earlier if that makes the number of voters odd.
fn promotions(facts: &Facts<'_>, dropped: &[MemberId]) -> Promotions {
    let Facts { membership, conf_state, liveness, caught_up, .. } = facts;
    let mut swaps = Vec::new();
    let mut replaced = Vec::new();
    let mut fresh = Vec::new();
    let mut complete = true;
    let is_live_learner = |id: MemberId| conf_state.learners.contains(&id) && liveness.is_alive(id);
    for (name, role) in &membership.roster {
        if role.is_learner() && !mutant!(LearnerPromoted) {
            continue;
        }
        let voter =
            membership.holders(name).find(|id| conf_state.voters.contains(id) && !dropped.contains(id));
        let ready = membership.holders(name).find(|id| is_live_learner(*id) && caught_up.contains(id));
        match (voter, ready) {
            (Some(old), Some(new)) if liveness.is_gone(old) => {
                swaps.push(new);
                replaced.push(old);
            }
            // The waiting entry may be undecidable until this voter is removed, and its replacement cannot catch up before that.
            (Some(old), None)
                if facts.awaits_value
                    && liveness.is_gone(old)
                    && membership.holders(name).any(is_live_learner) =>
            {
                replaced.push(old)
            }
            (Some(_), _) => {}
            (None, Some(new)) => fresh.push(new),
            (None, None) => complete = false,
        }
    }
    // At the founding, all voters are promoted in one change: before that, a part of them must not decide anything.
    if !complete && (!membership.formed || odd_gap(facts, dropped, fresh.len())) {
        fresh.clear();
    }
    Promotions { replacements: swaps, replaced, fresh }
}

/// Whether promoting the learners that are ready would leave an even number of voters.
fn odd_gap(facts: &Facts<'_>, dropped: &[MemberId], fresh: usize) -> bool {
    (facts.conf_state.voters.len() - dropped.len() + fresh).is_multiple_of(2)
}

/// Whether a majority of the voters is alive, both before the change and after it.
fn enough_alive(facts: &Facts<'_>, add: &[MemberId], remove: &[MemberId]) -> bool {
    let Facts { conf_state, liveness, own, .. } = facts;
    let after: Vec<MemberId> =
        conf_state.voters.iter().chain(add).copied().filter(|id| !remove.contains(id)).collect();
    let alive = |ids: &[MemberId]| ids.iter().filter(|id| **id == *own || liveness.is_alive(**id)).count();
    !after.is_empty()
        && alive(&after) > after.len() / 2
        && alive(&conf_state.voters) > conf_state.voters.len() / 2
}
