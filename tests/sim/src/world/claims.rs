//! Volumes as the operator and a person treat them: which are marked, and which are replaced.

use std::collections::BTreeSet;

use outrigger_core::types as core;
use outrigger_plan::decide::{Decision, Step, plan};
use outrigger_plan::facts::{Answer, Facts, FaultKind};
use outrigger_plan::founding::Founding;
use outrigger_plan::keep;

use super::World;
use crate::schedule::FIRST_LEARNER;

impl World {
    /// Checks a volume that the operator replaces without a person: nothing on it can be anybody's only copy.
    pub(super) fn see_replaced(&mut self, facts: &Facts, decision: &Decision) {
        let Some(pod) = replaced(decision) else { return };
        let name = self.name_of(pod);
        let is_moved = |set: &Facts| {
            set.name.ordinal_of(&name).is_some_and(|pod| set.volumes.other_class.contains(&pod))
        };
        if facts.sets().any(is_moved) {
            return;
        }
        let kind = facts.all_reports().find(|(other, _)| *other == name).map(|(_, report)| report.fault_kind);
        if kind != Some(FaultKind::Damaged) || self.pod(pod).is_some_and(|pod| pod.volume.has_diverged) {
            let what = format!("{name}'s volume is replaced, its fault is {kind:?}");
            self.broken("what may be the only copy is kept", what);
        }
    }

    /// Updates the marks on volumes that may be the only copy of the data. The StatefulSet of `facts` begins at the pod `first`.
    pub(super) fn keep_claims(&mut self, first: u8, changes: keep::Changes, facts: &mut Facts) {
        for (pod, mark) in changes {
            if let Some(there) = self.pod_mut(first + pod.0) {
                there.volume.is_kept = mark.is_some();
            }
            if mark.is_some() {
                facts.kept.insert(pod)
            } else {
                facts.kept.remove(&pod)
            };
        }
    }

    /// Writes the cluster's id on the claims of members that report it.
    pub(super) fn mark_claims(&mut self, first: u8, facts: &Facts) {
        let Founding::Latched(cluster) = &facts.founding else { return };
        let marked: Vec<u8> = facts
            .reports()
            .filter(|(_, report)| report.cluster == Some(*cluster))
            .map(|(ordinal, _)| first + ordinal.0)
            .collect();
        for pod in marked {
            if let Some(there) = self.pod_mut(pod) {
                there.volume.marked = Some(core::ClusterId(cluster.get()));
            }
        }
    }
}

/// What a person does when the operator cannot go on: a kept volume is replaced as a damaged one would be, while the others are a
/// quorum in step.
pub(super) fn by_hand(facts: &Facts) -> Option<Decision> {
    let decision = plan(&as_damaged(facts));
    replaced(&decision).map(|_| decision)
}

fn as_damaged(facts: &Facts) -> Facts {
    let learners = facts.learners.as_deref().map(as_damaged).map(Box::new);
    let mut saved = Facts { kept: BTreeSet::new(), learners, ..facts.clone() };
    for pod in saved.pods.values_mut() {
        if let Answer::Report(report) = &mut pod.answer {
            report.fault_kind = FaultKind::Damaged;
        }
    }
    saved
}

/// The pod whose volume the decision replaces.
fn replaced(decision: &Decision) -> Option<u8> {
    let Decision::Act(step) = decision else { return None };
    let (first, step) = if let Step::Learners(step) = step { (FIRST_LEARNER, &**step) } else { (0, step) };
    if let Step::ReplaceVolume { pod, .. } = step { Some(first + pod.0) } else { None }
}
