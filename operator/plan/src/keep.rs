//! Marks on volumes that may hold the only copy of acknowledged writes, so that only a person ever deletes them.
//!
//! The mark outlives the pod and the node, so that it still counts when the member is silent. It is removed when the member is in step with
//! its leader again (a newer sidecar could read its data), and with the volume.

use std::collections::BTreeMap;

use crate::facts::{Facts, FaultKind, MemberPhase, Report};
use crate::ids::PodId;
use crate::standing::Standing;

/// On a claim whose volume may hold the only copy of data, so that only a person deletes it; the value is `KIND/MEMBER`.
pub const KEEP_ANNOTATION: &str = "outrigger.dev/keep";

/// The marks to change: `KIND/MEMBER` is set, `None` removes the mark.
pub type Changes = BTreeMap<PodId, Option<String>>;

/// The changes that are due.
#[must_use]
pub fn changes(facts: &Facts) -> Changes {
    let leader =
        facts.founding.cluster().and_then(|cluster| facts.leader_of(cluster)).map(|(_, report)| report);
    let change = |(pod, report): (PodId, &Report)| {
        let is_kept = facts.kept.contains(&pod);
        if report.phase == MemberPhase::Faulted && report.fault_kind != FaultKind::Damaged {
            (!is_kept).then(|| (pod, Some(format!("{}/{}", report.fault_kind, report.member))))
        } else {
            let is_back = is_kept && Standing::of(facts, pod, leader) == Standing::InStep;
            is_back.then_some((pod, None))
        }
    };
    retired(facts).chain(facts.pods.iter().filter_map(|(pod, fact)| change((*pod, fact.report()?)))).collect()
}

/// Marks for the volumes of a replaced cluster whose pods have not joined the new one.
fn retired(facts: &Facts) -> impl Iterator<Item = (PodId, Option<String>)> {
    let record = facts.recovery.record.as_ref().filter(|record| !record.stage.is_active());
    facts.volume_clusters.iter().filter(|(pod, _)| pod.votes()).filter_map(move |(pod, cluster)| {
        let has_joined = facts.report(*pod).is_some_and(|report| report.cluster == facts.founding.cluster());
        let is_due = record?.retired.contains(cluster) && !has_joined && !facts.kept.contains(pod);
        is_due.then(|| (*pod, Some(format!("RETIRED/{cluster}"))))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decide::fixture::*;
    use crate::ids::Pool;

    #[test]
    fn whatever_is_not_proven_worthless_is_kept_until_its_member_is_back() {
        for kind in FaultKind::ALL {
            let mut facts = healthy(3);
            edit(&mut facts, 2, |report| (report.phase, report.fault_kind) = (MemberPhase::Faulted, kind));
            let wanted =
                (kind != FaultKind::Damaged).then(|| (PodId::main(2), Some(format!("{kind}/{}", member(2)))));
            assert_eq!(changes(&facts), wanted.into_iter().collect(), "{kind}");
            facts.kept.insert(PodId::main(2));
            assert_eq!(changes(&facts), BTreeMap::new(), "{kind}: it stays");
            silence(&mut facts, 2);
            assert_eq!(changes(&facts), BTreeMap::new(), "{kind}: its node may be gone next");
        }
        let mut facts = healthy(3);
        facts.kept.insert(PodId::main(2));
        assert_eq!(changes(&facts), [(PodId::main(2), None)].into());
    }

    #[test]
    fn a_learner_that_is_back_in_sync_loses_its_mark() {
        let mut facts = with_learners(healthy(3), 2);
        facts.kept.extend([Pool::Learners.pod(0), Pool::Learners.pod(1)]);
        silence(&mut facts, Pool::Learners.pod(0));
        assert_eq!(changes(&facts), [(Pool::Learners.pod(1), None)].into());
    }
}
