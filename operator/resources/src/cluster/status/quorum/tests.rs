use k8s_openapi::jiff::Timestamp;

use super::*;
use crate::cluster::facts::{MemberPhase, Report};
use crate::cluster::ids::{ConfigurationIndex, PodId};
use crate::cluster::plan::fixture::*;
use crate::cluster::status::decide;
use crate::crd::RaftClusterStatus;

const PODS: [PodId; 4] = [PodId::main(0), PodId::main(1), PodId::main(2), ARBITER];
const LEADER: PodId = PodId::main(1);
/// The stage of [`report_at`] in which four members vote.
const FOUR_VOTERS: u64 = 2;

fn status_after(facts: &Facts, previous: &RaftClusterStatus) -> RaftClusterStatus {
    decide(facts, Context { previous, generation: Some(1), now: &Time(Timestamp::UNIX_EPOCH) }).1
}

fn holds(status: &RaftClusterStatus, kind: &str) -> bool {
    status.conditions.iter().any(|condition| condition.type_ == kind && condition.status == "True")
}

fn is_lost(facts: &Facts, previous: &RaftClusterStatus) -> bool {
    let status = status_after(facts, previous);
    assert_eq!(status.phase == Some(Phase::QuorumLost), holds(&status, "QuorumLost"));
    holds(&status, "QuorumLost")
}

/// A member's report while an arbiter replaces pod 2. The arbiter waits, learns and votes; then a joint change removes the pod.
fn report_at(pod: PodId, stage: u64) -> Report {
    let mut report = with_arbiter(healthy(3)).report(pod).unwrap().clone();
    (report.leader, report.configuration_index) = (Some(member(1)), ConfigurationIndex(20 + stage));
    let (arbiter, configuration) = (member(50), &mut report.configuration);
    if stage < FOUR_VOTERS {
        configuration.voters.remove(&arbiter);
        configuration.learners.extend((stage == 1).then_some(arbiter));
    } else if stage > FOUR_VOTERS {
        configuration.voters_outgoing = if stage == 3 { configuration.voters.clone() } else { [].into() };
        configuration.voters.remove(&member(2));
    }
    match stage {
        0 if pod == ARBITER => Report { phase: MemberPhase::Joining, ..empty(50) },
        4 if pod == PodId::main(2) => Report { phase: MemberPhase::Removed, ..empty(2) },
        _ => report,
    }
}

/// Only pods 0 and 1 are ready: the kubelet has not probed the arbiter yet, and pod 2 is leaving.
fn conversion(stage_of: impl Fn(usize) -> u64) -> Facts {
    let mut facts = with_arbiter(healthy(3));
    facts.pools[Pool::Main].replicas = 2;
    for (position, id) in PODS.into_iter().enumerate() {
        let mut fact = pod(report_at(id, stage_of(position)));
        fact.serves = position < 2;
        facts.pods.insert(id, fact);
    }
    facts
}

/// The operator's request has timed out, which does not change the pod's readiness.
fn time_out(facts: &mut Facts, pod: PodId, seconds: u64) {
    let serves = facts.pods[&pod].serves;
    silence(facts, pod);
    let fact = facts.pods.get_mut(&pod).unwrap();
    (fact.serves, fact.unhealthy_for) = (serves, Duration::from_secs(seconds));
}

#[test]
fn one_round_of_timeouts_loses_no_quorum_at_any_stage_of_a_conversion() {
    let has = |set: u8, position: usize| (set >> position) & 1 == 1;
    for (stage, ahead) in (0..4).flat_map(|stage| (0..16).map(move |ahead| (stage, ahead))) {
        for timed_out in 0..16 {
            let mut facts = conversion(|position| stage + u64::from(has(ahead, position)));
            for (_, pod) in PODS.into_iter().enumerate().filter(|(position, _)| has(timed_out, *position)) {
                time_out(&mut facts, pod, 0);
            }
            let status = status_after(&facts, &RaftClusterStatus::default());
            assert!(
                status.phase != Some(Phase::QuorumLost)
                    && !holds(&status, "QuorumLost")
                    && !holds(&status, "Stalled"),
                "stage {stage}, ahead {ahead:04b}, timed out {timed_out:04b}: {:?}",
                status.conditions
            );
        }
    }
}

#[test]
fn a_ready_member_that_follows_an_unreachable_leader_proves_the_quorum() {
    let mut facts = conversion(|_| FOUR_VOTERS);
    [LEADER, ARBITER].into_iter().for_each(|pod| time_out(&mut facts, pod, 3600));
    let previous = RaftClusterStatus::default();
    assert!(!is_lost(&facts, &previous));
    let doubts: [fn(&mut Facts); 4] = [
        |facts| edit(facts, 0, |report| report.leader = None),
        |facts| facts.pods.get_mut(&PodId::main(0)).unwrap().serves = false,
        |facts| edit(facts, 2, |report| report.term.0 += 1),
        |facts| drop(facts.pods.insert(LEADER, pod(empty(1)))),
    ];
    for (row, doubt) in doubts.into_iter().enumerate() {
        let mut facts = facts.clone();
        doubt(&mut facts);
        assert!(is_lost(&facts, &previous), "row {row}");
    }
}

#[test]
fn ready_pods_that_stay_unreachable_lose_the_quorum_and_a_new_operator_does_not_restore_it() {
    let unreachable_for = |seconds| {
        let mut facts = healthy(3);
        [LEADER, PodId::main(2)].into_iter().for_each(|pod| time_out(&mut facts, pod, seconds));
        facts
    };
    let previous = status_after(&healthy(3), &RaftClusterStatus::default());
    assert!(!is_lost(&unreachable_for(4), &previous));
    assert!(is_lost(&unreachable_for(5), &previous));
    assert!(is_lost(&unreachable_for(0), &status_after(&unreachable_for(5), &previous)));
}
