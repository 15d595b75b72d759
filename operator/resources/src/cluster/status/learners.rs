//! What the status says about the learners of `spec.learners`.

use std::cmp::Ordering;

use crate::cluster::facts::{Facts, Report, RosterRole};
use crate::cluster::ids::Pool;
use crate::cluster::standing::Standing;

/// The number of learners that are in sync with the leader. `None` for a cluster without learners.
pub(super) fn in_sync(facts: &Facts, leader: Option<&Report>) -> Option<usize> {
    let mut pods = facts.pods_in(Pool::Learners).peekable();
    let has_any = facts.pools[Pool::Learners].replicas > 0 || pods.peek().is_some();
    has_any.then(|| pods.filter(|(pod, _)| Standing::of(facts, *pod, leader) == Standing::InStep).count())
}

/// Compares the number of learners with `spec.learners`. The first difference decides: the roster, the pods, the members.
pub(super) fn present_to_wanted(facts: &Facts, leader: Option<&Report>) -> Ordering {
    let set = facts.pools[Pool::Learners];
    let Some(leader) = leader.filter(|_| !facts.hibernated) else {
        return Ordering::Equal;
    };
    let rostered = leader.roster.values().filter(|role| **role == RosterRole::Learner).count();
    let configured = leader.peers.iter().filter(|peer| leader.configuration.learners.contains(&peer.id));
    let members =
        configured.filter(|peer| facts.name.pod_id(&peer.name).is_some_and(|pod| !pod.votes())).count();
    let wanted = usize::from(set.replicas);
    rostered.cmp(&wanted).then(set.pods_wanted.cmp(&set.replicas)).then(members.cmp(&wanted))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use k8s_openapi::jiff::Timestamp;
    use outrigger_plan::decide::fixture::{healthy, silence, with_learners};

    use super::*;
    use crate::cluster::status::{Context, decide};
    use crate::crd::conditions::{AVAILABLE, DEGRADED, READY};
    use crate::crd::{MemberRole, OperationType, RaftClusterStatus};

    fn status(facts: &Facts) -> RaftClusterStatus {
        let (previous, now) = (RaftClusterStatus::default(), Time(Timestamp::UNIX_EPOCH));
        decide(facts, Context { previous: &previous, generation: Some(1), now: &now }).1
    }

    #[test]
    fn a_silent_learner_is_named_and_costs_no_fault_tolerance() {
        assert_eq!(status(&healthy(3)).ready_learners, None);
        let mut facts = with_learners(healthy(3), 2);
        silence(&mut facts, Pool::Learners.pod(1));
        let status = status(&facts);
        assert_eq!((status.learners, status.ready_learners), (2, Some(1)));
        assert_eq!((status.replicas, status.ready_replicas, status.fault_tolerance), (3, 3, 1));
        let row = &status.members[3];
        assert_eq!((row.name.as_str(), row.role), ("orders-learners-0", MemberRole::Learner));
        let condition = |kind| status.conditions.iter().find(|found| found.type_ == kind).unwrap();
        let states = [READY, AVAILABLE, DEGRADED].map(|kind| condition(kind).status.as_str());
        assert_eq!(states, ["False", "True", "False"]);
        assert!(condition(READY).message.contains("orders-learners-1"));
        assert_eq!(status.operation, None);
    }

    #[test]
    fn a_change_of_the_learners_is_an_operation() {
        for (wanted, kind) in [(0, OperationType::ScaleDown), (3, OperationType::ScaleUp)] {
            let mut facts = with_learners(healthy(3), 2);
            facts.pools[Pool::Learners].replicas = wanted;
            assert_eq!(status(&facts).operation.map(|operation| operation.kind), Some(kind));
        }
        let mut facts = with_learners(healthy(3), 2);
        facts.pods.iter_mut().for_each(|(pod, fact)| fact.outdated = !pod.votes());
        let status = status(&facts);
        assert_eq!(status.operation.unwrap().member.as_deref(), Some("orders-learners-1"));
        assert_eq!(status.rollout.unwrap().outdated_pods, 2);
    }
}
