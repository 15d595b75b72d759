//! Whether the quorum is lost. This follows from the facts, so a step or a pause cannot hide it.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::counts::Counts;
use super::{Context, has_elapsed};
use crate::cluster::facts::Facts;
use crate::cluster::founding::Founding;
use crate::cluster::ids::Pool;
use crate::cluster::plan::{Decision, Wait};
use crate::crd::Phase;
use crate::crd::conditions::{Reason, Verdict, WaitReason};

/// How long the pods have to start after hibernation before the quorum counts as lost.
const WAKE_UP_WITHIN: Duration = Duration::from_secs(300);

/// The state of the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quorum {
    /// There is a leader, or enough voters respond to elect one, or there is no cluster yet.
    NotLost,
    /// The pods were stopped on purpose.
    Hibernated,
    /// The pods are starting after hibernation.
    WakingUp,
    /// Too few voters respond.
    Lost,
}

impl Quorum {
    pub(super) fn of(facts: &Facts, decision: &Decision, counts: &Counts<'_>, context: Context<'_>) -> Self {
        let stays_asleep = facts.hibernated || (facts.paused && facts.pools[Pool::Main].hibernated_pods > 0);
        let is_hopeless = matches!(decision, Decision::Wait(wait) if wait.needs_a_person());
        let is_in_time = |since: Time| !has_elapsed(&since, WAKE_UP_WITHIN, context);
        if !matches!(facts.founding, Founding::Latched(_)) {
            Self::NotLost
        } else if facts.is_stopped() && stays_asleep && !facts.recovery.is_active() {
            Self::Hibernated
        } else if counts.leader.is_some() || counts.responding >= counts.quorum.max(1) {
            Self::NotLost
        } else if !is_hopeless && waking_since(facts, counts, context).is_some_and(is_in_time) {
            Self::WakingUp
        } else {
            Self::Lost
        }
    }

    /// The condition `QuorumLost`, unless the decision's own reason and message describe it.
    pub(super) fn verdict(self, decision: &Decision, counts: &Counts<'_>) -> Option<Verdict> {
        let is_explained = matches!(
            decision,
            Decision::Wait(
                Wait::QuorumSilent { .. } | Wait::RepairRefused { .. } | Wait::SidecarTooOld { .. }
            )
        );
        match self {
            Self::Hibernated => {
                Some(Verdict::no(Reason::Wait(WaitReason::Hibernated), Wait::Hibernated.to_string()))
            }
            Self::WakingUp => Some(Verdict::no(Reason::WakingUp, "the pods are starting after hibernation")),
            Self::Lost if !is_explained => {
                let message = format!("too few voters respond for a quorum: {}", counts.responding);
                Some(Verdict::yes(Reason::Wait(WaitReason::QuorumSilent), message))
            }
            Self::Lost | Self::NotLost => None,
        }
    }
}

/// The next value of `status.wakingSince`.
pub(super) fn waking_since(facts: &Facts, counts: &Counts<'_>, context: Context<'_>) -> Option<Time> {
    let since = context.previous.waking_since.clone();
    if !facts.is_stopped() {
        return since.filter(|_| counts.leader.is_none());
    }
    if facts.hibernated || facts.paused || facts.recovery.is_active() {
        return None;
    }
    let was_hibernated =
        facts.pools[Pool::Main].hibernated_pods > 0 || context.previous.phase == Some(Phase::Hibernated);
    since.or_else(|| was_hibernated.then(|| context.now.clone()))
}
