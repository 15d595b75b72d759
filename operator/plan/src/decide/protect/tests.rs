//! Tests of the order in which updates and storage class changes disrupt the application.

use super::*;
use crate::decide::fixture::*;
use crate::decide::tests::{act, wait};
use crate::decide::{Decision, Step, plan};
use crate::ids::{Index, Pool};
use crate::rollout::Down;
use crate::trackers::Topology;

/// Three voters, of which pod 1 leads raft, with these pods outdated.
fn updating(leader: &str, left: &[u8]) -> Facts {
    let mut facts = led_by(healthy(3), leader);
    facts.pods.iter_mut().for_each(|(pod, fact)| fact.outdated = left.contains(&pod.ordinal));
    facts.pools[Pool::Main].mixed_templates = left.len() < 3;
    facts
}

fn restart(pod: u8) -> Step {
    Step::RestartPod { pod: PodId::main(pod) }
}

/// Takes the plan's steps until it is settled, and returns the disrupted pods in order.
fn disrupted(mut facts: Facts) -> Vec<String> {
    let mut names = Vec::new();
    while plan(&facts) != Decision::Settled {
        let step = act(&facts);
        let (Step::RestartPod { pod } | Step::ReplaceVolume { pod, .. } | Step::Transfer { pod, .. }) = step
        else {
            panic!("{step:?}")
        };
        facts.pods.get_mut(&pod).unwrap().outdated = false;
        facts.volumes.other_class.remove(&pod);
        names.push(facts.name.pod(pod).replace("orders-", "").replace("learners-", "L"));
    }
    names
}

#[test]
fn updates_and_storage_moves_take_the_applications_leader_last() {
    for (leader, update, storage) in [
        ("orders-2", "L1 L0 0 1 2", "0 1 L1 L0 2"),
        ("orders-1", "L1 L0 2 0 1", "2 0 L1 L0 1"),
        ("orders-learners-1", "L0 2 0 1 L1", "2 0 1 L0 L1"),
    ] {
        let with = |change: fn(&mut Facts)| {
            let mut facts = led_by(with_learners(healthy(3), 2), leader);
            change(&mut facts);
            disrupted(facts).join(" ")
        };
        assert_eq!(with(|set| set.pods.values_mut().for_each(|pod| pod.outdated = true)), update);
        assert_eq!(with(|set| set.volumes.other_class = set.pods.keys().copied().collect()), storage);
    }
}

#[test]
fn the_applications_leader_waits_for_a_ready_learner_that_the_raft_leader_does_not_hear() {
    let mut facts = with_learners(updating("orders-2", &[2]), 1);
    assert_eq!(act(&facts), restart(2));
    edit(&mut facts, 1, |leader| leader.peers.last_mut().unwrap().progress.as_mut().unwrap().active = false);
    assert!(
        matches!(wait(&facts), Wait::ApplicationLeaderLast { pods, .. } if pods == ["orders-learners-0"])
    );
}

#[test]
fn no_standby_is_restarted_while_the_applications_leader_may_be_about_to_fail_over() {
    let mut facts = led_by(with_learners(updating("", &[2]), 1), "orders-learners-0");
    assert_eq!(act(&facts), restart(2));
    edit(&mut facts, 1, |leader| leader.peers.last_mut().unwrap().progress.as_mut().unwrap().active = false);
    assert_eq!(wait(&facts), Wait::AwaitingFailover);
}

#[test]
fn the_raft_leader_hands_over_to_a_pod_that_is_not_restarted_next() {
    let transfer = Step::Transfer { pod: PodId::main(1), cluster: cluster(A), to: PodId::main(0) };
    assert_eq!(act(&updating("orders-2", &[1, 2])), transfer);
}

#[test]
fn the_active_pod_goes_last_without_a_leader_service() {
    let mut facts = updating("", &[0, 1, 2]);
    (facts.rollout.leader, facts.rollout.active_standby) = (Leader::Untracked, Some(true));
    only_ready(&mut facts, &[2]);
    assert_eq!(disrupted(facts), ["0", "1", "2"]);
}

#[test]
fn a_leader_whose_member_lags_does_not_go_first() {
    let mut facts = updating("orders-2", &[0, 1, 2]);
    edit(&mut facts, 2, |report| report.applied = Index(1));
    assert_eq!(wait(&facts), Wait::MembersUnwell { pods: vec!["orders-2".to_owned()] });
    facts.rollout.disruption_allowed = [PodId::main(2)].into();
    assert_eq!(act(&facts), restart(2));
}

#[test]
fn the_leader_waits_after_a_failover_or_a_removal_although_its_standbys_stayed_ready() {
    let after = updating("orders-2", &[2]);
    for (before, until) in [(updating("orders-0", &[2]), 130), (with_learners(after.clone(), 1), 115)] {
        let mut topology = Topology::default();
        let mut decide = |facts: &Facts, seconds| {
            let mut facts = facts.clone();
            topology.note(&mut facts, Duration::from_secs(seconds));
            plan(&facts)
        };
        decide(&before, 0);
        for seconds in [100, until - 1] {
            assert!(matches!(decide(&after, seconds), Decision::Wait(Wait::ApplicationLeaderLast { .. })));
        }
        assert_eq!(decide(&after, until), Decision::Act(restart(2)));
    }
}

#[test]
fn the_leader_waits_from_the_moment_that_a_standby_starts_to_terminate() {
    let (mut topology, mut facts) = (Topology::default(), with_learners(updating("orders-2", &[2]), 2));
    topology.note(&mut facts.clone(), Duration::ZERO);
    facts.pools[Pool::Learners].pods_wanted = 1;
    topology.note(&mut facts, Duration::from_secs(100));
    assert_eq!(facts.rollout.just_ready.len(), 5);
}

#[test]
fn the_leader_waits_until_a_standby_can_take_over_with_a_template_that_was_tried() {
    type Change = fn(&mut Facts);
    let rows: [(&str, Change); 5] = [
        ("a standby has just restarted", |facts| facts.rollout.just_ready = [PodId::main(0)].into()),
        ("a learner has", |facts| facts.rollout.just_ready = [Pool::Learners.pod(0)].into()),
        ("a learner is restarting", |facts| silence(facts, Pool::Learners.pod(0))),
        ("the spec was edited again", |facts| facts.rollout.spec_pending = true),
        ("the template was", |facts| facts.pools[Pool::Learners].template_pending = true),
    ];
    for (what, change) in rows {
        let mut facts = with_learners(updating("orders-2", &[2]), 1);
        facts.rollout.just_ready = [PodId::main(2)].into();
        assert_eq!(act(&facts), restart(2));
        change(&mut facts);
        assert!(!matches!(plan(&facts), Decision::Act(_)), "{what}");
    }
}

#[test]
fn an_update_waits_a_minute_for_a_failover_and_not_for_a_leader_that_never_was() {
    let mut facts = updating("orders-2", &[0, 1, 2]);
    facts.rollout.leader = Leader::Pending;
    assert_eq!(wait(&facts), Wait::AwaitingFailover, "the labels may be stale");
    lose_leader(&mut facts, Some(59));
    assert_eq!(wait(&facts), Wait::AwaitingFailover);
    for seconds in [Some(60), None] {
        lose_leader(&mut facts, seconds);
        assert_eq!(disrupted(facts.clone()), ["2", "0", "1"]);
    }
    lose_leader(&mut facts, Some(0));
    only_ready(&mut facts, &[0, 1]);
    facts.rollout.down = [(PodId::main(2), Down::Crashing)].into();
    assert_eq!(act(&facts), restart(2), "a crashing pod is not being promoted");
}

#[test]
fn a_crashed_leader_is_not_restarted_while_it_may_resume() {
    let mut facts = updating("orders-2", &[2]);
    lose_leader(&mut facts, Some(20));
    facts.rollout.leader = Leader::Pod { name: "orders-2".to_owned(), is_ready: false };
    only_ready(&mut facts, &[0, 1]);
    facts.rollout.down = [(PodId::main(2), Down::Crashing)].into();
    assert_eq!(wait(&facts), Wait::AwaitingFailover);
    facts.rollout.no_endpoint_for = Some(FAILOVER_WITHIN);
    assert_eq!(act(&facts), restart(2));
}

#[test]
fn a_revert_restores_the_quorum_although_the_application_is_not_ready_without_one() {
    let dead_for = |seconds, down: &[(PodId, Down)]| {
        let mut facts = updating("", &[0, 1]);
        lose_leader(&mut facts, None);
        only_ready(&mut facts, &[]);
        facts.rollout.down = down.iter().copied().collect();
        edit(&mut facts, 2, |report| report.leader = None);
        for pod in [0, 1] {
            silence(&mut facts, pod);
            facts.pods.get_mut(&PodId::main(pod)).unwrap().unhealthy_for = Duration::from_secs(seconds);
        }
        plan(&facts)
    };
    assert!(matches!(dead_for(59, &[]), Decision::Wait(_)));
    assert_eq!(dead_for(60, &[]), Decision::Act(restart(0)));
    assert!(matches!(dead_for(299, &[(PodId::main(2), Down::Crashing)]), Decision::Wait(_)));
}

#[test]
fn a_fix_reaches_every_pod_of_an_application_that_needs_a_leader_to_be_ready() {
    let mut facts = updating("", &[0, 1]);
    only_ready(&mut facts, &[]);
    lose_leader(&mut facts, Some(60));
    assert_eq!(disrupted(facts.clone()), ["0", "1"]);
    facts.rollout.down = [(PodId::main(2), Down::Crashing)].into();
    assert!(matches!(wait(&facts), Wait::RestartedNotReady { .. }), "this template is worse");
}

#[test]
fn the_leaders_dead_sidecar_gets_a_minute_unless_it_is_last_or_the_quorum_needs_it() {
    let dead_for = |left: &[u8], dead: &[u8], seconds| {
        let mut facts = updating("orders-0", left);
        for pod in dead {
            silence(&mut facts, *pod);
            facts.pods.get_mut(&PodId::main(*pod)).unwrap().unhealthy_for = Duration::from_secs(seconds);
        }
        plan(&facts)
    };
    assert!(matches!(dead_for(&[0, 1, 2], &[0], 59), Decision::Wait(Wait::MembersUnwell { .. })));
    assert_eq!(dead_for(&[0, 1, 2], &[0], 60), Decision::Act(restart(0)));
    assert_eq!(dead_for(&[0], &[0], 5), Decision::Act(restart(0)));
    assert_eq!(dead_for(&[0, 1, 2], &[0, 1], 5), Decision::Act(restart(1)));
}

#[test]
fn the_leaders_dead_sidecar_keeps_its_minute_if_the_raft_leader_misses_one_request() {
    let mut facts = updating("orders-0", &[0, 1, 2]);
    silence(&mut facts, 0);
    facts.pods.get_mut(&PodId::main(0)).unwrap().unhealthy_for = Duration::from_secs(10);
    silence(&mut facts, 1);
    facts.pods.get_mut(&PodId::main(1)).unwrap().serves = true;
    assert!(matches!(plan(&facts), Decision::Wait(_)), "{:?}", plan(&facts));
}

#[test]
fn a_storage_move_waits_for_the_application_unless_it_repairs_a_member() {
    let replace = Step::ReplaceVolume { pod: PodId::main(2), lost_node: false };
    let mut facts = led_by(healthy(3), "orders-0");
    facts.volumes.other_class = [PodId::main(2)].into();
    only_ready(&mut facts, &[0, 2]);
    assert!(matches!(wait(&facts), Wait::OtherPodsNotReady { pods, .. } if pods == ["orders-1"]));
    lose_leader(&mut facts, None);
    assert!(matches!(wait(&facts), Wait::NoApplicationLeader { .. }));
    let mut allowed = facts.clone();
    allowed.rollout.disruption_allowed = [PodId::main(2)].into();
    assert_eq!(act(&allowed), replace);
    silence(&mut facts, 2);
    assert_eq!(act(&facts), replace);
}
