//! Takes the cluster ID from the PVCs when the status has none, because the RaftCluster was deleted and applied again.
//!
//! The operator writes an ID on a PVC only after that ID was committed. Committing it again is final, so it needs more than the PVC: a
//! member of that cluster, or a person's request. Until then, deleting the PVCs still bootstraps a new cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::decide::step::{Decision, Step};
use crate::decide::wait::Wait;
use crate::facts::Facts;
use crate::founding::Founding;
use crate::ids::{ClusterId, PodId};

/// How long pods may take to start before their quorum is reported as lost.
pub(super) const STARTS_WITHIN: Duration = Duration::from_secs(30);

/// The next step if only the PVCs name a cluster; `None` leaves the decision to the bootstrap.
pub(super) fn adopt(facts: &Facts) -> Option<Decision> {
    if !matches!(facts.founding, Founding::None | Founding::Staging) {
        return None;
    }
    let marked: BTreeSet<ClusterId> = facts.marked_volumes().map(|(_, cluster)| cluster).collect();
    let requested = facts.recovery.request.as_ref().map(|request| request.cluster);
    if let Some(cluster) = requested.filter(|cluster| marked.contains(cluster)) {
        return Some(commit(facts, cluster));
    }
    let current: Vec<ClusterId> = marked.difference(&facts.recovery.retired).copied().collect();
    if let [cluster] = current[..]
        && is_confirmed(facts, cluster)
    {
        return Some(commit(facts, cluster));
    }
    // A cluster that never served is what an interrupted recovery left. Adopting it would complete that recovery without its record.
    let cluster = *current.first().or(marked.first())?;
    let is_stuck = facts.silent().is_empty() && facts.reports().all(|(_, report)| !report.formed);
    let pods = volumes(facts, cluster).map(|pod| facts.name.pod(pod)).collect();
    is_stuck.then_some(Decision::Wait(Wait::VolumesCarryCluster { cluster, pods }))
}

/// Whether a PVC that stays has a member of this cluster, or has a pod that `spec.hibernated` has to stop.
fn is_confirmed(facts: &Facts, cluster: ClusterId) -> bool {
    let is_starting =
        facts.voter_pods().any(|(_, pod)| pod.report().is_none() && pod.unhealthy_for < STARTS_WITHIN);
    let other_serves = facts.reports().any(|(_, report)| report.formed && report.cluster != Some(cluster));
    let staying = volumes(facts, cluster).filter(|pod| !facts.terminating.contains(pod));
    let mut pods = staying.filter_map(|pod| facts.pods.get(&pod));
    !is_starting
        && !other_serves
        && pods
            .any(|pod| facts.hibernated || pod.report().is_some_and(|report| report.cluster == Some(cluster)))
}

fn volumes(facts: &Facts, cluster: ClusterId) -> impl Iterator<Item = PodId> {
    facts.marked_volumes().filter(move |(_, marked)| *marked == cluster).map(|(pod, _)| pod)
}

fn commit(facts: &Facts, cluster: ClusterId) -> Decision {
    Decision::Act(Step::WriteFounding { expected: facts.founding.clone(), next: Founding::Latched(cluster) })
}

#[cfg(test)]
mod tests;
