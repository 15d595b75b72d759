//! Moves the sidecars' volumes to another storage class by replacing them: one at a time, in the order of a rolling update,
//! except that the voters go before the learners.
//!
//! A volume is replaced only while every other voter is in sync. So a class that never binds costs one member, and the change stops there.

use std::cmp::Reverse;

use outrigger_mutants::mutant;

use super::live::Live;
use super::protect;
use super::step::{Decision, Step};
use super::update::successor;
use super::wait::Wait;
use crate::facts::{Facts, RosterRole};
use crate::ids::PodId;
use crate::standing::Standing;

/// The next step for the voters.
pub(super) fn voters(live: &Live<'_>) -> Option<Decision> {
    // A sole voter has the only copy of the data.
    if live.leader.configuration.voters.len() < 3 {
        return None;
    }
    let pod = match next(live, |pod| live.is_well(pod))? {
        Ok(pod) => pod,
        Err(wait) => return Some(Decision::Wait(wait)),
    };
    let step = match successor(live).filter(|_| pod == live.pod) {
        Some(to) => Step::Transfer { pod, cluster: live.cluster, to },
        None => Step::ReplaceVolume { pod, lost_node: false },
    };
    Some(live.not_durable().map_or(Decision::Act(step), Decision::Wait))
}

/// The next step for the learners, once the voters are done. A voter that leads the application waits for them.
pub(super) fn learners(live: &Live<'_>) -> Option<Decision> {
    let facts = live.facts;
    let is_due = |pod: &PodId| pod.votes() && facts.is_wanted(*pod) && !protect::leads(facts, *pod);
    if facts.volumes.other_class.iter().any(is_due) || !live.of(RosterRole::Voter).unwell().is_empty() {
        return None;
    }
    let is_in_sync = |pod| Standing::of(live.facts, pod, Some(live.leader)) == Standing::InStep;
    let replace = |pod| Decision::Act(Step::ReplaceVolume { pod, lost_node: false });
    Some(next(live, is_in_sync)?.map_or_else(Decision::Wait, replace))
}

/// The pod whose volume can be replaced now, or why the application does not allow that.
fn next(live: &Live<'_>, is_in_sync: impl Fn(PodId) -> bool) -> Option<Result<PodId, Wait>> {
    let facts = live.facts;
    // A member that is out of sync keeps its volume, unless it never had data: a reverted class may bind but fail to mount.
    let is_expendable = |pod: &PodId| {
        let has_data = facts.volume_clusters.contains_key(pod) && !facts.terminating.contains(pod);
        let is_reachable = facts.pods.get(pod).is_some_and(|fact| fact.lost_node.is_none());
        (is_in_sync(*pod) || !has_data) && is_reachable && !facts.kept.contains(pod)
    };
    let keeps_serving = |pod: PodId| {
        is_in_sync(pod)
            && facts.pods.get(&pod).is_some_and(|fact| fact.serves)
            && !facts.terminating.contains(&pod)
    };
    let mut pods: Vec<PodId> = facts
        .wanted(live.role)
        .filter(|pod| facts.restart_outdated && facts.volumes.other_class.contains(pod))
        .filter(is_expendable)
        .filter(|pod| live.members().all(|other| other == *pod || keeps_serving(other)))
        .collect();
    let is_ready = |pod: &PodId| facts.pods.get(pod).is_some_and(|fact| fact.containers_ready);
    let leads_raft = |pod: &PodId| *pod == live.pod;
    pods.sort_by_key(|pod| {
        (
            protect::leads(facts, *pod) && !mutant!(ApplicationLeaderMoved),
            leads_raft(pod),
            is_ready(pod),
            Reverse(*pod),
        )
    });
    let wait = |pod: PodId| match protect::before_move(live, pod) {
        // Replacing the volume of a member that is down repairs the quorum.
        _ if !facts.pods.get(&pod).is_some_and(|fact| fact.serves) && !is_in_sync(pod) => None,
        // The other pods wait for a replacement that has begun.
        Some(Wait::ApplicationLeaderLast { .. }) if facts.terminating.contains(&pod) => None,
        wait => wait,
    };
    let free = pods.iter().copied().find(|pod| wait(*pod).is_none());
    free.map(|pod| live.copies_needed(&[facts.name.pod(pod)]).map_or(Ok(pod), Err))
        .or_else(|| wait(*pods.first()?).filter(|_| protect::has_application(live)).map(Err))
}

/// Whether the sidecar and the application work in a pod, and its volume is not being deleted.
#[must_use]
pub fn is_available(facts: &Facts, pod: PodId) -> bool {
    protect::is_ready(facts, pod) && !facts.terminating.contains(&pod)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::decide::fixture::*;
    use crate::decide::plan;
    use crate::ids::{ConfigurationIndex, Pool};

    /// Three members whose volumes have data, and these of them the old class. Pod 1 leads.
    fn moving(left: &[u8]) -> Facts {
        let mut facts = healthy(3);
        facts.volume_clusters = (0..3).map(|pod| (PodId::main(pod), cluster(A))).collect();
        facts.volumes.other_class = left.iter().copied().map(PodId::main).collect();
        facts
    }

    fn replaces(pod: u8) -> Decision {
        Decision::Act(Step::ReplaceVolume { pod: PodId::main(pod), lost_node: false })
    }

    #[test]
    fn followers_go_first_and_the_leader_transfers_leadership() {
        assert_eq!(plan(&moving(&[0, 1, 2])), replaces(2));
        assert_eq!(plan(&moving(&[0, 1])), replaces(0));
        assert!(matches!(
            plan(&moving(&[1])),
            Decision::Act(Step::Transfer { pod: PodId { pool: Pool::Main, ordinal: 1 }, .. })
        ));
        assert_eq!(plan(&moving(&[])), Decision::Settled);
    }

    #[test]
    fn no_volume_is_replaced_while_that_could_cost_data_or_the_application() {
        type Change = fn(&mut Facts);
        let rows: [(&str, Change); 9] = [
            ("the new class does not bind", |facts| silence(facts, 2)),
            ("the new member lags", |facts| seen_by_the_leader(facts, 2, |seen| seen.lag = 5_000)),
            ("its application is not ready", |facts| only_ready(facts, &[0, 1])),
            ("minReadySeconds has not passed", |facts| facts.rollout.not_available = [PodId::main(2)].into()),
            ("its volume is being deleted", |facts| facts.terminating = [PodId::main(2)].into()),
            ("the next member is silent", |facts| silence(facts, 0)),
            ("the next volume is kept", |facts| facts.kept = [PodId::main(0)].into()),
            ("the strategy is OnDelete", |facts| facts.restart_outdated = false),
            ("the configuration is not on disk", |facts| {
                edit_all(facts, |report| report.durable_configuration_index = ConfigurationIndex(19));
            }),
        ];
        for (what, change) in rows {
            let mut facts = moving(&[0]);
            change(&mut facts);
            assert!(!matches!(plan(&facts), Decision::Act(_)), "{what}");
        }
        let mut sole = healthy(1);
        sole.volumes.other_class = [PodId::main(0)].into();
        assert_eq!(plan(&sole), Decision::Settled);
    }

    #[test]
    fn learners_follow_the_voters_one_at_a_time() {
        let with_old_learners = |voters: &[u8]| {
            let mut facts = with_learners(moving(voters), 2);
            facts.volumes.other_class.extend(Pool::Learners.pods(2));
            facts
        };
        assert_eq!(plan(&with_old_learners(&[0])), replaces(0));
        let mut facts = with_old_learners(&[]);
        let pod = Pool::Learners.pod(1);
        assert_eq!(plan(&facts), Decision::Act(Step::ReplaceVolume { pod, lost_node: false }));
        facts.volumes.other_class.remove(&pod);
        silence(&mut facts, pod);
        assert!(matches!(plan(&facts), Decision::Wait(Wait::MembersUnwell { .. })));
    }

    #[test]
    fn an_interrupted_replacement_is_finished_before_the_next_one() {
        let mut facts = moving(&[0, 1, 2]);
        facts.terminating = [PodId::main(0)].into();
        assert_eq!(plan(&facts), replaces(0));
    }

    #[test]
    fn a_revert_replaces_a_volume_that_never_had_data() {
        let mut facts = moving(&[2]);
        silence(&mut facts, 2);
        facts.volume_clusters.remove(&PodId::main(2));
        assert_eq!(plan(&facts), replaces(2));
    }

    #[test]
    fn a_pod_with_application_volumes_on_a_lost_node_is_left_to_a_person() {
        let mut facts = moving(&[0, 1, 2]);
        silence(&mut facts, 2);
        facts.volumes.pinned = [(PodId::main(2), "decide".to_owned())].into();
        let mut lost_for = |seconds| {
            let pod = facts.pods.get_mut(&PodId::main(2)).unwrap();
            (pod.lost_node, pod.unhealthy_for) = (Some("node-3".to_owned()), Duration::from_secs(seconds));
            plan(&facts)
        };
        assert_eq!(lost_for(10), Decision::Wait(Wait::MembersUnwell { pods: vec!["orders-2".to_owned()] }));
        assert_eq!(lost_for(300), Decision::Wait(Wait::VolumePinned { advice: "decide".to_owned() }));
        facts.volumes.pinned.clear();
        assert_eq!(plan(&facts), Decision::Act(Step::ReplaceVolume { pod: PodId::main(2), lost_node: true }));
    }
}
