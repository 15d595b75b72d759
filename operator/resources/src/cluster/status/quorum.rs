//! Whether the quorum is lost. This follows from the facts, so a step or a pause cannot hide it.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::counts::Counts;
use super::{Context, has_elapsed};
use crate::cluster::facts::{Facts, RosterRole};
use crate::cluster::founding::Founding;
use crate::cluster::ids::{ClusterId, Pool, quorum};
use crate::cluster::plan::{Decision, Wait};
use crate::crd::Phase;
use crate::crd::conditions::{QUORUM_LOST, Reason, Verdict, WaitReason};

/// How long the pods have to start after hibernation before the quorum counts as lost.
const WAKE_UP_WITHIN: Duration = Duration::from_secs(300);
/// How long a ready voter may fail to respond before it counts as missing. That is about three reconciles.
const RESPOND_WITHIN: Duration = Duration::from_secs(5);

/// The state of the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quorum {
    /// There is a leader, or enough voters respond to elect one, or there is no cluster yet.
    NotLost,
    /// The pods were stopped on purpose.
    Hibernated,
    /// The pods are starting after hibernation.
    WakingUp,
    /// Too few voters respond to the operator, but there are signs that they still reach each other.
    Unconfirmed,
    /// Too few voters respond, and nothing suggests that they have a quorum.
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
        } else if facts.founding.cluster().is_some_and(|cluster| follows_unreachable_leader(facts, cluster))
            || may_have_timed_out(facts, counts, context)
        {
            Self::Unconfirmed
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
            Self::Unconfirmed => Some(Verdict::no(
                Reason::Wait(WaitReason::QuorumSilent),
                "the leader does not respond to the operator, but the members may still have a quorum",
            )),
            Self::Lost if !is_explained => {
                let message = format!("too few voters respond for a quorum: {}", counts.responding);
                Some(Verdict::yes(Reason::Wait(WaitReason::QuorumSilent), message))
            }
            Self::Lost | Self::NotLost => None,
        }
    }
}

/// Whether a ready member follows a leader that the operator cannot reach.
///
/// That shows a quorum however few voters respond: a leader without one steps down, and its followers forget it, each within two election
/// timeouts. A member that is not ready may be stalled, and still report a leader that is long gone.
fn follows_unreachable_leader(facts: &Facts, cluster: ClusterId) -> bool {
    let newest = facts.members_of(cluster).map(|(_, report)| report.term).max();
    facts.members_of(cluster).any(|(pod, report)| {
        let leader = report.peers.iter().find(|peer| Some(peer.id) == report.leader);
        let leader = leader.and_then(|peer| facts.name.pod_id(&peer.name));
        Some(report.term) == newest
            && facts.pods.get(&pod).is_some_and(|fact| fact.serves)
            && leader.and_then(|pod| facts.pods.get(&pod)).is_some_and(|fact| fact.report().is_none())
    })
}

/// Whether ready voters that have only just stopped responding would complete the quorum.
///
/// A member has 1 s to respond, so one pause of the operator or of a node makes several requests time out together. A quorum that was lost
/// stays lost, because a restarted operator counts the time from zero.
fn may_have_timed_out(facts: &Facts, counts: &Counts<'_>, context: Context<'_>) -> bool {
    let was_lost =
        context.previous.conditions.iter().any(|found| found.type_ == QUORUM_LOST && found.status == "True");
    let late = facts
        .voter_pods()
        .filter(|(_, pod)| pod.report().is_none() && pod.serves && pod.unhealthy_for < RESPOND_WITHIN);
    let needed =
        if counts.quorum > 0 { counts.quorum } else { quorum(facts.wanted(RosterRole::Voter).count()) };
    !was_lost && counts.responding + late.count() >= needed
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

#[cfg(test)]
mod tests;
