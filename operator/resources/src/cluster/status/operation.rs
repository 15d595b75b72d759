//! The operation that is under way: its kind, the member that it is about, and since when.
//!
//! The kind follows from what the configuration goes *from and to*, never from the wanted number alone: a joint configuration
//! already has the wanted number of voters while the change to it is in flight.

use std::cmp::Ordering;

use super::counts::Counts;
use super::{Context, learners, text};
use crate::cluster::facts::{Facts, Report, RosterRole};
use crate::cluster::founding::Founding;
use crate::cluster::ids::Pool;
use crate::cluster::plan::{Decision, Step, Wait};
use crate::crd::{OperationStatus, OperationType, RaftClusterStatus};

pub(super) fn operation(
    facts: &Facts,
    decision: &Decision,
    counts: &Counts<'_>,
    context: Context<'_>,
) -> Option<OperationStatus> {
    let previous = context.previous.operation.as_ref();
    let current = match (&facts.founding, decision) {
        _ if facts.recovery.is_active() => Some((OperationType::Recover, None)),
        // No pod counts as outdated until the StatefulSet controller has caught up.
        (_, Decision::Settled) if facts.is_template_pending() => {
            return previous.filter(|previous| previous.kind == OperationType::Update).cloned();
        }
        (_, Decision::Settled | Decision::Wait(Wait::Hibernated)) => return None,
        (_, Decision::Wait(Wait::Paused)) => None,
        (Founding::Abandoning(_), _) => Some((OperationType::Abandon, None)),
        (Founding::None | Founding::Staging | Founding::Permitted(_), _) => {
            Some((OperationType::Found, None))
        }
        (Founding::Latched(_), Decision::Act(step)) => Some(of_step(facts, step, counts)),
        (Founding::Latched(_), Decision::Wait(wait)) => {
            of_wait(facts, wait, counts).or_else(|| of_roll(facts, wait, context.previous))
        }
    };
    let interrupted = previous.filter(|previous| is_unfinished(previous, facts, counts));
    let (kind, member) = current.or_else(|| interrupted.map(|found| (found.kind, found.member.clone())))?;
    let before = previous.filter(|before| before.kind == kind);
    let started_at =
        before.and_then(|before| before.started_at.clone()).or_else(|| Some(context.now.clone()));
    let step = match (kind, decision) {
        (OperationType::Update, Decision::Wait(_)) => format!("{}; {}", progress(facts), text(decision)),
        _ => text(decision),
    };
    Some(OperationStatus { kind, member, step, started_at })
}

/// Whether an operation has work left. A pause or a lost quorum interrupts it, and does not end it.
fn is_unfinished(operation: &OperationStatus, facts: &Facts, counts: &Counts<'_>) -> bool {
    match operation.kind {
        OperationType::Found => {
            !matches!(facts.founding, Founding::Latched(_))
                || !counts.leader.is_some_and(|leader| leader.formed)
        }
        OperationType::Abandon => matches!(facts.founding, Founding::Abandoning(_)),
        OperationType::ScaleUp | OperationType::ScaleDown => {
            counts.leader.is_none() || direction(facts, counts).is_some()
        }
        OperationType::Recover => facts.recovery.is_active(),
        OperationType::Repair => counts.unwell.iter().any(|(pod, _)| operation.member.as_ref() == Some(pod)),
        OperationType::Update => facts.is_template_pending() || facts.all_pods().any(|pod| pod.outdated),
    }
}

/// During a rolling update, a pod that is not in step is part of the update: it was restarted for its new template, or will be.
fn of_roll(facts: &Facts, wait: &Wait, previous: &RaftClusterStatus) -> Option<About> {
    if let Wait::RestartedNotReady { pods }
    | Wait::RestartedStarting { pods }
    | Wait::MinReadySeconds { pods } = wait
    {
        return Some((OperationType::Update, pods.first().cloned()));
    }
    if let Wait::NewVersionFailed { pod, .. } = wait {
        return Some((OperationType::Update, Some(pod.clone())));
    }
    let is_updating =
        matches!(wait, Wait::ApplicationLeaderLast { .. }) && facts.all_pods().any(|pod| pod.outdated);
    if is_updating
        || matches!(wait, Wait::ObservingReadiness | Wait::AwaitingFailover | Wait::TryingNewVersion { .. })
    {
        return Some((OperationType::Update, None));
    }
    let rolled = previous.operation.as_ref().filter(|before| before.kind == OperationType::Update);
    let pod = if let Wait::MembersUnwell { pods } = wait {
        pods.first().cloned()
    } else if let Wait::QuorumSilent { silent, .. } = wait
        && facts.pools[Pool::Main].replicas == 1
    {
        // The restart of a single member takes the quorum away, which is part of the update.
        rolled.and(silent.first().cloned())
    } else {
        None
    }?;
    let rolls = facts.restart_outdated && facts.may_roll && facts.all_pods().any(|pod| pod.outdated);
    (rolls || rolled.is_some()).then_some((OperationType::Update, Some(pod)))
}

fn progress(facts: &Facts) -> String {
    let new = facts.all_pods().filter(|pod| !pod.outdated).count();
    format!("{new} of {} pods run the new template", facts.all_pods().count())
}

type About = (OperationType, Option<String>);

fn of_step(facts: &Facts, step: &Step, counts: &Counts<'_>) -> About {
    match step {
        Step::SetPods { from, to, .. } => (scale(from.cmp(to)).unwrap_or(OperationType::ScaleUp), None),
        Step::Recover(_) => (OperationType::Recover, None),
        Step::Admit { .. } => (direction(facts, counts).unwrap_or(OperationType::ScaleUp), None),
        Step::Scrub { .. } => (OperationType::Repair, None),
        Step::ReplaceVolume { pod, .. } => (OperationType::Repair, Some(facts.name.pod(*pod))),
        Step::Requeue { pod, .. } if !facts.is_wanted(*pod) => (OperationType::ScaleDown, None),
        Step::RestartPod { pod } | Step::Requeue { pod, .. } | Step::Transfer { pod, .. } => {
            (OperationType::Update, Some(facts.name.pod(*pod)))
        }
        Step::WriteFounding { .. }
        | Step::Stage { .. }
        | Step::Unstage { .. }
        | Step::Found { .. }
        | Step::Form { .. } => (OperationType::Found, None),
        Step::Abandon { pod, .. } => (OperationType::Abandon, Some(facts.name.pod(*pod))),
    }
}

fn of_wait(facts: &Facts, wait: &Wait, counts: &Counts<'_>) -> Option<About> {
    // Without a leader no operation can begin.
    if matches!(wait, Wait::QuorumSilent { .. } | Wait::NoLeader { .. } | Wait::AllDrained { .. }) {
        return None;
    }
    if let Wait::Scrubbing { pod, .. } = wait {
        return Some((OperationType::Repair, Some(pod.clone())));
    }
    let changes = matches!(
        wait,
        Wait::ConfigurationChanging
            | Wait::ConfigurationNotDurable { .. }
            | Wait::Joining { .. }
            | Wait::Leaving { .. }
            | Wait::UnknownMember { .. }
            | Wait::ScaleRefused { .. }
    );
    let protects_application = matches!(
        wait,
        Wait::RemovesApplicationLeader { .. }
            | Wait::NoApplicationLeader { .. }
            | Wait::OtherPodsNotReady { .. }
            | Wait::PodTerminating { .. }
    );
    if (changes || protects_application)
        && let Some(kind) = direction(facts, counts)
    {
        return Some((kind, None));
    }
    // The number of voters is right, but one of them was lost: its pod joins again under a new member id.
    if let Some(pod) = counts.outside.clone().or_else(|| swapped_in(counts)) {
        return Some((OperationType::Repair, Some(pod)));
    }
    let outdated = facts.all_pods().any(|pod| pod.outdated);
    (changes && outdated).then_some((OperationType::Update, None))
}

/// Whether the number of members grows or shrinks.
///
/// The first difference decides, in this order: the halves of a joint configuration, the voters, the pods, the roster, the learners.
fn direction(facts: &Facts, counts: &Counts<'_>) -> Option<OperationType> {
    let joint = counts.configuration.filter(|found| !found.voters_outgoing.is_empty());
    if let Some(joint) = joint {
        return scale(joint.voters_outgoing.len().cmp(&joint.voters.len()));
    }
    // When an arbiter takes a pod's place or the reverse, the cluster grows first, although the number of voters is right.
    let lacks_voter = |leader: &Report| {
        facts.wanted(RosterRole::Voter).any(|pod| facts.voters_in(leader).all(|voter| voter != pod))
    };
    if counts.leader.is_some_and(lacks_voter) {
        return Some(OperationType::ScaleUp);
    }
    let wanted = facts.wanted(RosterRole::Voter).count();
    let pods = Pool::voting().map(|pool| usize::from(facts.pools[pool].pods_wanted)).sum();
    let rostered = counts
        .leader
        .map_or(wanted, |leader| leader.roster.values().filter(|role| **role == RosterRole::Voter).count());
    let compared = [counts.voters, pods, rostered];
    let voters = compared.into_iter().find_map(|present| scale(present.cmp(&wanted)));
    voters.or_else(|| scale(learners::present_to_wanted(facts, counts.leader)))
}

fn scale(present_to_wanted: Ordering) -> Option<OperationType> {
    match present_to_wanted {
        Ordering::Less => Some(OperationType::ScaleUp),
        Ordering::Greater => Some(OperationType::ScaleDown),
        Ordering::Equal => None,
    }
}

/// The pod whose new member id replaces an old one in a joint configuration.
fn swapped_in(counts: &Counts<'_>) -> Option<String> {
    let joint = counts.configuration.filter(|found| !found.voters_outgoing.is_empty())?;
    let new = joint.voters.iter().find(|id| !joint.voters_outgoing.contains(id))?;
    counts.leader?.peers.iter().find(|peer| peer.id == *new).map(|peer| peer.name.clone())
}
