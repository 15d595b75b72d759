//! Tests of two pods and an arbiter.

use std::time::Duration;

use super::fixture::*;
use super::tests::{act, next, wait};
use super::*;
use crate::facts::RaftRole;
use crate::ids::{PerPool, PodId};
use crate::readiness::{ACTIVE_STANDBY_AFTER, observed_active_standby};
use crate::recovery::Request;

fn two_and_one() -> Facts {
    with_arbiter(healthy(2))
}

fn wanting(mut facts: Facts, replicas: u8) -> Facts {
    facts.pools[Pool::Arbiter].replicas = replicas.is_multiple_of(2).into();
    with_replicas(facts, replicas)
}

/// Writes the roster that the plan asks for, and returns its names.
fn admit(facts: &mut Facts) -> String {
    let Step::Admit { roster, .. } = act(facts) else { panic!("{:?}", plan(facts)) };
    edit_all(facts, |report| report.roster.clone_from(&roster));
    Vec::from_iter(roster.into_keys()).join(" ").replace("orders-", "")
}

/// Resizes the pool that the plan asks for.
fn resize(facts: &mut Facts) -> (Pool, u8) {
    let Step::SetPods { pool, to, .. } = act(facts) else { panic!("{:?}", plan(facts)) };
    let decision = plan(facts);
    for pool in Pool::voting() {
        facts.pools[pool].hibernated_pods = hibernated_pods(facts, &decision, pool);
    }
    facts.pools[pool].pods_wanted = to;
    facts.pods.retain(|pod, _| pod.pool != pool || pod.ordinal < to);
    (pool, to)
}

#[test]
fn the_bootstrap_waits_for_the_arbiter_and_restarts_it_with_a_corrected_template() {
    let mut facts = wanting(facts(2, Founding::None, empty), 2);
    assert_eq!(resize(&mut facts), (Pool::Arbiter, 1));
    assert_eq!(wait(&facts), Wait::PodsSilent { pods: vec!["orders-arbiter-0".to_owned()] });
    facts.pods.insert(ARBITER, pod(empty(50)));
    assert!(matches!(next(&facts), Founding::Permitted(permit) if permit.size == PerPool::voters(2, 1)));
    silence(&mut facts, ARBITER);
    let pending = facts.pods.get_mut(&ARBITER).unwrap();
    (pending.outdated, pending.unhealthy_for) = (true, Duration::from_secs(10));
    assert_eq!(act(&facts), Step::RestartPod { pod: ARBITER });
}

#[test]
fn a_voter_stays_until_its_successor_votes_even_if_it_is_silent() {
    for (before, replicas, leaving, added) in
        [(healthy(3), 2, PodId::main(2), (Pool::Arbiter, 1)), (two_and_one(), 3, ARBITER, (Pool::Main, 3))]
    {
        let mut facts = wanting(before, replicas);
        silence(&mut facts, leaving);
        assert_eq!(admit(&mut facts), "0 1 2 arbiter-0");
        assert_eq!(resize(&mut facts), added);
        assert!(matches!(wait(&facts), Wait::Joining { .. }));
    }
    assert_eq!(admit(&mut wanting(with_arbiter(healthy(3)), 2)), "0 1 arbiter-0");
    assert_eq!(admit(&mut wanting(with_arbiter(healthy(3)), 3)), "0 1 2");
}

#[test]
fn the_arbiter_goes_last_and_not_while_the_applications_leader_holds_a_pod() {
    assert_eq!(admit(&mut wanting(led_by(two_and_one(), "orders-0"), 1)), "0 arbiter-0");
    let mut held = wanting(led_by(two_and_one(), "orders-1"), 1);
    assert_eq!(wait(&held).reason(), "RemovesApplicationLeader");
    silence(&mut held, ARBITER);
    assert!(matches!(plan(&held), Decision::Wait(_)));
}

#[test]
fn an_update_begins_with_the_arbiter_and_gives_it_no_leadership() {
    let mut facts = two_and_one();
    facts.pods.values_mut().for_each(|pod| pod.outdated = true);
    for pod in [ARBITER, PodId::main(0)] {
        assert_eq!(act(&facts), Step::RestartPod { pod });
        facts.pods.get_mut(&pod).unwrap().outdated = false;
    }
    assert_eq!(act(&facts), Step::Transfer { pod: PodId::main(1), cluster: cluster(A), to: PodId::main(0) });
    silence(&mut facts, ARBITER);
    assert_eq!(wait(&facts), Wait::MembersUnwell { pods: vec!["orders-arbiter-0".to_owned()] });
}

#[test]
fn a_ready_arbiter_says_nothing_about_the_application() {
    let mut facts = two_and_one();
    only_ready(&mut facts, &[0]);
    facts.rollout.one_ready_for = ACTIVE_STANDBY_AFTER;
    assert_eq!(observed_active_standby(&facts), Some(true));
    only_ready(&mut facts, &[]);
    facts.pods.get_mut(&PodId::main(0)).unwrap().outdated = true;
    assert_eq!(wait(&facts), Wait::RestartedNotReady { pods: vec!["orders-1".to_owned()] });
    facts.pods.iter_mut().for_each(|(pod, fact)| fact.outdated = pod.is_arbiter());
    assert_eq!(act(&facts), Step::RestartPod { pod: ARBITER });
}

#[test]
fn a_hibernated_arbiter_comes_back_whatever_the_spec_says_and_a_removed_one_does_not() {
    let mut facts = Facts { hibernated: true, ..two_and_one() };
    assert_eq!([resize(&mut facts), resize(&mut facts)], [(Pool::Main, 0), (Pool::Arbiter, 0)]);
    assert_eq!(wait(&facts), Wait::Hibernated);
    let mut facts = wanting(Facts { hibernated: false, ..facts }, 1);
    assert_eq!([resize(&mut facts), resize(&mut facts)], [(Pool::Main, 2), (Pool::Arbiter, 1)]);

    let mut facts = healthy(3);
    facts.pools[Pool::Arbiter].pods_wanted = 1;
    assert_eq!(resize(&mut facts), (Pool::Arbiter, 0));
    edit_all(&mut facts, |report| report.role = RaftRole::Follower);
    assert_eq!(wait(&facts), Wait::NoLeader { answering: 3 });
}

#[test]
fn a_recovery_reads_the_volume_of_an_arbiter_that_only_the_members_know() {
    let mut facts = wanting(two_and_one(), 3);
    facts.pools[Pool::Arbiter].pods_wanted = 0;
    facts.pods.retain(|pod, _| *pod == PodId::main(0));
    facts.recovery.request = Some(Request {
        attempt: 1,
        cluster: cluster(A),
        backup: None,
        lost: [].into(),
        exclude: None,
        cancel: false,
    });
    assert!(
        matches!(act(&facts), Step::Recover(RecoveryStep::Record(record)) if record.pods == PerPool::voters(3, 1))
    );
}

#[test]
fn a_new_cluster_can_give_up_an_arbiter_that_never_started() {
    let mut facts = facts(3, Founding::None, empty);
    facts.pools[Pool::Arbiter].pods_wanted = 1;
    let mut with_data = facts.clone();
    with_data.volume_clusters.insert(ARBITER, cluster(A));
    assert!(matches!(wait(&with_data), Wait::PodsSilent { .. }));
    assert_eq!(resize(&mut facts), (Pool::Arbiter, 0));
    assert!(matches!(next(&facts), Founding::Permitted(_)));
}

#[test]
fn corrections_reach_an_arbiter_that_cannot_join() {
    let mut facts = wanting(healthy(3), 2);
    admit(&mut facts);
    resize(&mut facts);
    facts.pods.insert(ARBITER, pod(empty(50)));
    assert!(matches!(wait(&facts), Wait::Joining { .. }));
    facts.volumes.other_class.insert(ARBITER);
    assert_eq!(act(&facts), Step::ReplaceVolume { pod: ARBITER, lost_node: false });
    facts.pods.get_mut(&ARBITER).unwrap().outdated = true;
    assert_eq!(act(&facts), Step::RestartPod { pod: ARBITER });
}

#[test]
fn only_one_surplus_voter_waits_for_each_newcomer() {
    assert_eq!(admit(&mut wanting(healthy(5), 2)), "0 1 2 arbiter-0");
}

#[test]
fn a_stopped_arbiter_starts_before_a_scale_up() {
    let mut facts = wanting(two_and_one(), 4);
    facts.pools[Pool::Arbiter].pods_wanted = 0;
    facts.pods.remove(&ARBITER);
    assert_eq!(resize(&mut facts), (Pool::Arbiter, 1));
}
