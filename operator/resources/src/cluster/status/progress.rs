//! The progress of a rolling update, from its first restart until the application works in every pod.
//!
//! `status.operation` cannot record this, because a repair or a change of size takes its place meanwhile.

use std::time::Duration;

use super::counts::Counts;
use super::{Context, count, has_elapsed, text};
use crate::cluster::facts::Facts;
use crate::cluster::plan::{Decision, Wait};
use crate::cluster::readiness::failing_updated_pods;
use crate::crd::conditions::{Reason, Verdict};
use crate::crd::{OperationStatus, OperationType, RolloutStatus};

/// An update without progress for this long is stuck. A Deployment's `progressDeadlineSeconds` has the same default.
const PROGRESS_DEADLINE: Duration = Duration::from_secs(600);

/// The next value of `status.rollout`.
pub(super) fn rollout(
    facts: &Facts,
    decision: &Decision,
    counts: &Counts<'_>,
    operation: Option<&OperationStatus>,
    context: Context<'_>,
) -> Option<RolloutStatus> {
    let previous = context.previous.rollout.as_ref();
    if facts.is_template_pending() {
        return previous.cloned();
    }
    let outdated_pods = count(facts.all_pods().filter(|pod| pod.outdated).count());
    let begins = outdated_pods > 0 && operation.is_some_and(|found| found.kind == OperationType::Update);
    let is_complete = outdated_pods == 0
        && !facts.is_stopped()
        && counts.leader.is_some()
        && counts.unwell.is_empty()
        && failing_updated_pods(facts).is_empty();
    if is_complete || (previous.is_none() && !begins) {
        return None;
    }
    let is_on_hold = matches!(
        decision,
        Decision::Wait(Wait::Paused | Wait::Hibernated | Wait::RollQueued | Wait::RestartByHand { .. })
    );
    let unchanged = previous.filter(|previous| previous.outdated_pods == outdated_pods);
    let since = unchanged.and_then(|previous| previous.last_progress_time.clone());
    let last_progress_time = (!is_on_hold).then(|| since.unwrap_or_else(|| context.now.clone()));
    Some(RolloutStatus { outdated_pods, last_progress_time })
}

/// The condition `RolloutStuck`, if it is true.
pub(super) fn stuck(
    facts: &Facts,
    decision: &Decision,
    rollout: Option<&RolloutStatus>,
    context: Context<'_>,
) -> Option<Verdict> {
    let since = rollout?.last_progress_time.as_ref()?;
    has_elapsed(since, PROGRESS_DEADLINE + facts.rollout.min_ready, context).then(|| {
        let cause = match decision {
            Decision::Settled => {
                format!("not ready with the new template: {}", failing_updated_pods(facts).join(", "))
            }
            Decision::Act(_) | Decision::Wait(_) => text(decision),
        };
        let minutes = PROGRESS_DEADLINE.as_secs() / 60;
        Verdict::yes(Reason::ProgressDeadlineExceeded, format!("no progress for {minutes} minutes: {cause}"))
    })
}
