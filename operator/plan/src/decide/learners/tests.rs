use std::time::Duration;

use super::*;
use crate::decide::fixture::*;
use crate::decide::plan;
use crate::decide::tests::{act, wait};
use crate::facts::{FaultKind, MemberPhase, RaftRole, Report, Roster};
use crate::ids::Pool;

fn three_and_two() -> Facts {
    with_learners(healthy(3), 2)
}

fn restart_learner(pod: u8) -> Step {
    Step::RestartPod { pod: Pool::Learners.pod(pod) }
}

fn restart(pod: u8) -> Step {
    Step::RestartPod { pod: PodId::main(pod) }
}

fn named(pod: u8) -> Vec<String> {
    vec![format!("orders-learners-{pod}")]
}

fn roster_with(voters: u8, learners: u8) -> Roster {
    let learners = (0..learners).map(|pod| (format!("orders-learners-{pod}"), RosterRole::Learner));
    crate::decide::fixture::roster(voters).into_iter().chain(learners).collect()
}

fn admitted(facts: &Facts) -> Roster {
    let Step::Admit { roster: names, .. } = act(facts) else { panic!("{:?}", act(facts)) };
    names
}

fn outdate(facts: &mut Facts, pool: Pool, pods: &[u8]) {
    for (id, pod) in facts.pods.iter_mut().filter(|(id, _)| id.pool == pool) {
        pod.outdated = pods.contains(&id.ordinal);
    }
}

fn halt(facts: &mut Facts, pod: impl Into<PodId>, kind: FaultKind) {
    let pod = pod.into();
    edit(facts, pod, |report| (report.phase, report.fault_kind) = (MemberPhase::Faulted, kind));
    facts.pods.get_mut(&pod).unwrap().unhealthy_for = Duration::from_secs(300);
}

#[test]
fn scaling_up_writes_the_roster_and_then_adds_pods() {
    assert_eq!(plan(&three_and_two()), Decision::Settled);
    let mut facts = three_and_two();
    facts.pools[Pool::Learners].replicas = 3;
    assert_eq!(admitted(&facts), roster_with(3, 3));
    edit_all(&mut facts, |report| report.roster = roster_with(3, 3));
    assert_eq!(act(&facts), Step::SetPods { pool: Pool::Learners, from: 2, to: 3 });
    facts.pools[Pool::Learners].pods_wanted = 3;
    assert_eq!(wait(&facts), Wait::Joining { pods: vec![], absent: named(2) });
}

#[test]
fn scaling_down_removes_pods_after_their_members() {
    let mut facts = three_and_two();
    facts.pools[Pool::Learners].replicas = 1;
    assert_eq!(admitted(&facts), roster_with(3, 1));
    edit_all(&mut facts, |report| report.roster = roster_with(3, 1));
    assert_eq!(wait(&facts), Wait::Leaving { pods: named(1) });
    edit_all(&mut facts, |report| report.configuration.learners = [learner(0)].into());
    assert_eq!(act(&facts), Step::SetPods { pool: Pool::Learners, from: 2, to: 1 });
    facts.pools[Pool::Learners] = Default::default();
    facts.pods.retain(|pod, _| pod.votes());
    assert_eq!(admitted(&facts), roster_with(3, 0), "names without a StatefulSet");
}

#[test]
fn unhealthy_learners_delay_neither_scaling_nor_repair_of_voters() {
    let mut facts = three_and_two();
    silence(&mut facts, Pool::Learners.pod(0));
    assert_eq!(wait(&facts), Wait::MembersUnwell { pods: named(0) });
    assert!(crate::decide::are_voters_settled(&facts));
    halt(&mut facts, Pool::Learners.pod(1), FaultKind::RolledBack);
    assert!(matches!(wait(&facts), Wait::RepairByHand { pod, .. } if pod == "orders-learners-1"));
    assert_eq!(admitted(&with_replicas(facts.clone(), 5)), roster_with(5, 2));
    halt(&mut facts, 2, FaultKind::Damaged);
    assert_eq!(act(&facts), Step::ReplaceVolume { pod: PodId::main(2), lost_node: false });
}

#[test]
fn a_learner_that_blocks_a_rolling_update_reports_its_manual_repair() {
    for outdated_learners in [&[][..], &[0]] {
        let mut facts = three_and_two();
        outdate(&mut facts, Pool::Main, &[0, 1, 2]);
        outdate(&mut facts, Pool::Learners, outdated_learners);
        halt(&mut facts, Pool::Learners.pod(1), FaultKind::Identity);
        assert!(matches!(wait(&facts), Wait::RepairByHand { pod, .. } if pod == "orders-learners-1"));
    }
}

#[test]
fn an_unhealthy_voter_does_not_delay_scaling_of_learners() {
    let mut facts = three_and_two();
    silence(&mut facts, 2);
    assert_eq!(wait(&facts), Wait::MembersUnwell { pods: vec!["orders-2".to_owned()] });
    facts.pools[Pool::Learners].replicas = 20;
    assert_eq!(admitted(&facts), roster_with(3, 20));
}

#[test]
fn learners_are_no_part_of_a_quorum() {
    let mut facts = with_learners(healthy(3), 5);
    silence(&mut facts, 0);
    silence(&mut facts, 2);
    edit(&mut facts, 1, |report| report.role = RaftRole::Follower);
    assert!(matches!(wait(&facts), Wait::QuorumSilent { answering: 1, needed: 2, .. }));
}

#[test]
fn a_damaged_or_lost_volume_is_replaced_while_a_quorum_has_its_data() {
    let mut facts = three_and_two();
    halt(&mut facts, Pool::Learners.pod(1), FaultKind::Damaged);
    assert_eq!(act(&facts), Step::ReplaceVolume { pod: Pool::Learners.pod(1), lost_node: false });
    let mut lagging = facts.clone();
    [0, 2].into_iter().for_each(|pod| seen_by_the_leader(&mut lagging, pod, |seen| seen.active = false));
    assert!(matches!(plan(&lagging), Decision::Wait(_)));
    halt(&mut facts, 2, FaultKind::Diverged);
    assert!(matches!(wait(&facts), Wait::Diverged { .. }));

    let mut facts = three_and_two();
    silence(&mut facts, Pool::Learners.pod(0));
    let pod = facts.pods.get_mut(&Pool::Learners.pod(0)).unwrap();
    (pod.lost_node, pod.unhealthy_for) = (Some("node-1".to_owned()), Duration::from_secs(300));
    assert_eq!(act(&facts), Step::ReplaceVolume { pod: Pool::Learners.pod(0), lost_node: true });
}

#[test]
fn a_volume_of_another_cluster_is_left_to_a_person() {
    let mut facts = three_and_two();
    edit(&mut facts, Pool::Learners.pod(0), |report: &mut Report| report.cluster = Some(cluster(B)));
    assert!(matches!(wait(&facts), Wait::ForeignCluster { pod, .. } if pod == "orders-learners-0"));
}

#[test]
fn a_rolling_update_restarts_the_learners_first_and_one_at_a_time() {
    let mut facts = three_and_two();
    outdate(&mut facts, Pool::Main, &[0, 1, 2]);
    facts.pools[Pool::Learners].template_pending = true;
    assert_eq!(plan(&facts), Decision::Settled, "it is not known yet which learners are outdated");
    facts.pools[Pool::Learners].template_pending = false;
    outdate(&mut facts, Pool::Learners, &[0, 1]);
    assert_eq!(act(&facts), restart_learner(1));
    outdate(&mut facts, Pool::Learners, &[0]);
    let mut restarting = facts.clone();
    restarting.pods.remove(&Pool::Learners.pod(1));
    assert_eq!(wait(&restarting), Wait::MembersUnwell { pods: named(1) });
    let mut recent = facts.clone();
    recent.rollout.not_available = [Pool::Learners.pod(1)].into();
    assert_eq!(wait(&recent), Wait::MinReadySeconds { pods: named(1) });
    assert_eq!(act(&facts), restart_learner(0));
    outdate(&mut facts, Pool::Learners, &[]);
    assert_eq!(act(&facts), restart(2));
}

#[test]
fn a_template_that_fails_in_a_learner_reaches_no_voter_and_can_be_reverted() {
    for outdated in [&[0][..], &[]] {
        let mut facts = three_and_two();
        outdate(&mut facts, Pool::Main, &[0, 1, 2]);
        outdate(&mut facts, Pool::Learners, outdated);
        facts.pods.get_mut(&Pool::Learners.pod(1)).unwrap().containers_ready = false;
        assert_eq!(wait(&facts), Wait::RestartedNotReady { pods: named(1) });
        outdate(&mut facts, Pool::Main, &[]);
        outdate(&mut facts, Pool::Learners, &[1]);
        assert_eq!(act(&facts), restart_learner(1));
    }
}

#[test]
fn a_rolling_update_waits_neither_for_a_lost_learner_nor_to_repair_a_voter() {
    let mut facts = three_and_two();
    outdate(&mut facts, Pool::Main, &[0, 1, 2]);
    silence(&mut facts, Pool::Learners.pod(0));
    let mut failing = facts.clone();
    only_ready(&mut failing, &[1, 2]);
    assert_eq!(act(&failing), restart(0));
    facts.pods.get_mut(&Pool::Learners.pod(0)).unwrap().lost_node = Some("node-1".to_owned());
    assert_eq!(act(&facts), restart(2));
}

#[test]
fn learners_hibernate_first_and_wake_up_once_there_is_a_leader() {
    let mut facts = Facts { hibernated: true, ..three_and_two() };
    assert_eq!(act(&facts), Step::SetPods { pool: Pool::Learners, from: 2, to: 0 });
    facts.pools[Pool::Learners].pods_wanted = 0;
    facts.pods.retain(|pod, _| pod.votes());
    assert_eq!(act(&facts), Step::SetPods { pool: Pool::Main, from: 3, to: 0 });
    facts.hibernated = false;
    assert_eq!(act(&facts), Step::SetPods { pool: Pool::Learners, from: 0, to: 2 });
    edit_all(&mut facts, |report| report.role = RaftRole::Follower);
    assert_eq!(wait(&facts), Wait::NoLeader { answering: 3 });
}
