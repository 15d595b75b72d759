//! Volumes as the operator and a person treat them: which are marked, and which are replaced.

use std::collections::BTreeSet;

use outrigger_core::types as core;
use outrigger_plan::decide::{Decision, Step, plan};
use outrigger_plan::facts::{Answer, Facts, FaultKind};
use outrigger_plan::founding::Founding;
use outrigger_plan::ids::PodId;
use outrigger_plan::keep;

use super::World;

impl World {
    /// Checks a volume that the operator replaces without a person: nothing on it can be anybody's only copy.
    pub(super) fn see_replaced(&mut self, facts: &Facts, decision: &Decision) {
        let Some(pod) = replaced(decision).filter(|pod| !facts.volumes.other_class.contains(pod)) else {
            return;
        };
        let (name, pod) = (facts.name.pod(pod), self.number_of(pod));
        let kind = facts.all_reports().find(|(other, _)| *other == name).map(|(_, report)| report.fault_kind);
        if kind != Some(FaultKind::Damaged) || self.pod(pod).is_some_and(|pod| pod.volume.has_diverged) {
            let what = format!("{name}'s volume is replaced, its fault is {kind:?}");
            self.broken("what may be the only copy is kept", what);
        }
    }

    /// Updates the marks on volumes that may be the only copy of the data.
    pub(super) fn keep_claims(&mut self, changes: keep::Changes, facts: &mut Facts) {
        for (pod, mark) in changes {
            if let Some(there) = self.pod_mut(self.number_of(pod)) {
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
    pub(super) fn mark_claims(&mut self, facts: &Facts) {
        let Founding::Latched(cluster) = &facts.founding else { return };
        let marked: Vec<u8> = facts
            .pods
            .keys()
            .filter(|pod| facts.report(**pod).is_some_and(|report| report.cluster == Some(*cluster)))
            .map(|pod| self.number_of(*pod))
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
    let mut saved = Facts { kept: BTreeSet::new(), ..facts.clone() };
    for pod in saved.pods.values_mut() {
        if let Answer::Report(report) = &mut pod.answer {
            report.fault_kind = FaultKind::Damaged;
        }
    }
    saved
}

/// The pod whose volume the decision replaces.
fn replaced(decision: &Decision) -> Option<PodId> {
    if let Decision::Act(Step::ReplaceVolume { pod, .. }) = decision { Some(*pod) } else { None }
}
