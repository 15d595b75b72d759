//! Tests of rolls: which pod is restarted with another configuration, and when none is.

use std::time::Duration;

use super::fixture::*;
use super::tests::{act, wait};
use super::*;
use crate::facts::RaftRole;
use crate::ids::{ConfigurationIndex, Index, PodId, Pool};
use crate::readiness::ACTIVE_STANDBY_AFTER;
use crate::rollout::Down;

fn unhealthy(facts: &mut Facts, ordinal: u8) {
    facts.pods.get_mut(&PodId::main(ordinal)).unwrap().unhealthy_for = Duration::from_secs(5);
}

fn outdated(ordinals: &[u8]) -> Facts {
    let mut facts = healthy(3);
    for ordinal in ordinals {
        facts.pods.get_mut(&PodId::main(*ordinal)).unwrap().outdated = true;
    }
    facts.pools[Pool::Main].mixed_templates = (1..3).contains(&ordinals.len());
    facts
}

/// A rolling update with these pods left to restart, and the application ready in `ready`.
fn rolling(left: &[u8], ready: &[u8]) -> Facts {
    let mut facts = outdated(left);
    only_ready(&mut facts, ready);
    facts
}

fn stopped_at(ordinals: &[u8]) -> Wait {
    Wait::RestartedNotReady { pods: ordinals.iter().map(|ordinal| format!("orders-{ordinal}")).collect() }
}

#[test]
fn outdated_pods_restart_one_at_a_time_and_the_leader_last() {
    assert_eq!(act(&outdated(&[0, 1, 2])), Step::RestartPod { pod: PodId::main(2) });
    assert_eq!(act(&outdated(&[0, 1])), Step::RestartPod { pod: PodId::main(0) });
    assert_eq!(
        act(&outdated(&[1])),
        Step::Transfer { pod: PodId::main(1), cluster: cluster(A), to: PodId::main(2) }
    );
}

#[test]
fn the_template_is_not_blamed_while_its_pods_are_starting() {
    let mut facts = outdated(&[0, 1]);
    only_ready(&mut facts, &[0, 1]);
    assert_eq!(wait(&facts), stopped_at(&[2]));
    facts.rollout.starting = [PodId::main(2)].into();
    assert_eq!(
        wait(&facts).to_string(),
        "the rolling update waits until orders-2 is ready with the new template"
    );
    edit(&mut facts, 2, |report| report.tls_problem = "no key".to_owned());
    assert_eq!(wait(&facts), stopped_at(&[2]));
}

#[test]
fn only_updated_pods_must_have_been_ready_for_min_ready_seconds() {
    let mut facts = outdated(&[0, 1]);
    facts.rollout.not_available = [PodId::main(0), PodId::main(2)].into();
    assert_eq!(wait(&facts), Wait::MinReadySeconds { pods: vec!["orders-2".to_owned()] });
    facts.rollout.not_available = [PodId::main(0)].into();
    assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(0) });
}

#[test]
fn a_restart_waits_until_every_other_member_is_caught_up() {
    let mut facts = outdated(&[0, 1]);
    edit(&mut facts, 2, |report| report.applied = Index(1));
    assert_eq!(wait(&facts), Wait::MembersUnwell { pods: vec!["orders-2".to_owned()] });
}

#[test]
fn a_dead_outdated_pod_restarts_first_even_without_a_leader() {
    let mut facts = outdated(&[0, 1, 2]);
    silence(&mut facts, 0);
    edit(&mut facts, 1, |report| report.role = RaftRole::Follower);
    assert!(matches!(plan(&facts), Decision::Wait(_)), "one answer that did not come in time is no death");
    unhealthy(&mut facts, 0);
    assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(0) });
}

#[test]
fn a_pod_that_was_dead_for_a_moment_comes_back_with_its_old_configuration_while_the_present_one_may_be_deadly()
 {
    let mut facts = outdated(&[0, 1]);
    for ordinal in [0, 2] {
        silence(&mut facts, ordinal);
        unhealthy(&mut facts, ordinal);
    }
    facts.pods.get_mut(&PodId::main(0)).unwrap().unhealthy_for = Duration::from_secs(60);
    assert!(matches!(wait(&facts), Wait::MembersUnwell { .. }));
    facts.pods.get_mut(&PodId::main(0)).unwrap().unhealthy_for = Duration::from_secs(300);
    assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(0) }, "both configurations may be deadly");
    facts.pods.get_mut(&PodId::main(0)).unwrap().unhealthy_for = Duration::from_secs(60);
    facts.pods.get_mut(&PodId::main(2)).unwrap().lost_node = Some("b".to_owned());
    assert_eq!(
        act(&facts),
        Step::RestartPod { pod: PodId::main(0) },
        "its node is what killed the other one"
    );
}

#[test]
fn a_stopped_update_stays_stopped_whatever_happens_to_the_other_pods() {
    let rows: [(&str, Facts, &[u8]); 5] = [
        ("the first updated pod fails", rolling(&[0, 1], &[0, 1]), &[2]),
        ("an old pod is busy", rolling(&[0, 1], &[1]), &[2]),
        ("all old pods are busy", rolling(&[0, 1], &[]), &[2]),
        ("an old pod was deleted and got the new template", rolling(&[1], &[1]), &[0, 2]),
        ("one of two updated pods still starts", rolling(&[1], &[0, 1]), &[2]),
    ];
    for (what, mut facts, failing) in rows {
        for observed in [None, Some(false)] {
            facts.rollout.observed_active_standby = observed;
            facts.rollout.one_ready_for = ACTIVE_STANDBY_AFTER;
            assert_eq!(wait(&facts), stopped_at(failing), "{what}, {observed:?}");
        }
        facts.may_roll = false;
        assert_eq!(wait(&facts), stopped_at(failing), "{what}, without a slot");
    }
}

#[test]
fn an_update_waits_for_an_updated_member_that_is_in_sync_but_unready() {
    let mut facts = outdated(&[0, 1]);
    facts.pods.get_mut(&PodId::main(2)).unwrap().serves = false;
    assert_eq!(wait(&facts), Wait::MembersUnwell { pods: vec!["orders-2".to_owned()] });
}

#[test]
fn a_fix_or_a_revert_replaces_the_failing_pod_first() {
    assert_eq!(act(&rolling(&[0, 1, 2], &[1, 2])), Step::RestartPod { pod: PodId::main(0) });
    assert_eq!(act(&rolling(&[2], &[1])), Step::RestartPod { pod: PodId::main(2) }, "while orders-0 is busy");
}

#[test]
fn an_active_standby_application_is_updated_while_its_updated_pods_run() {
    for (spec, observed) in [(Some(true), Some(false)), (None, Some(true))] {
        let standby = |left: &[u8]| {
            let mut facts = rolling(left, &[1]);
            (facts.rollout.active_standby, facts.rollout.observed_active_standby) = (spec, observed);
            facts
        };
        assert_eq!(act(&standby(&[0, 1])), Step::RestartPod { pod: PodId::main(0) });
        assert!(matches!(act(&standby(&[1])), Step::Transfer { .. }));
        for down in [Down::Starting, Down::Crashing] {
            let mut facts = standby(&[0, 1]);
            facts.rollout.down.insert(PodId::main(2), down);
            assert_eq!(wait(&facts), stopped_at(&[2]), "{down:?}");
        }
    }
    let mut facts = rolling(&[0, 1], &[1]);
    (facts.rollout.active_standby, facts.rollout.observed_active_standby) = (Some(false), Some(true));
    assert_eq!(wait(&facts), stopped_at(&[2]), "the spec overrides the observation");
}

/// This is the state after an upgrade from an operator that recorded no observation.
#[test]
fn an_update_does_not_begin_until_a_single_ready_pod_is_explained() {
    let mut facts = rolling(&[0, 1, 2], &[1]);
    assert_eq!(wait(&facts), Wait::ObservingReadiness);
    facts.rollout.one_ready_for = ACTIVE_STANDBY_AFTER;
    assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(2) });
}

#[test]
fn the_last_ready_pod_is_not_restarted_first_because_its_member_lags() {
    let mut facts = rolling(&[0, 1, 2], &[0]);
    facts.rollout.observed_active_standby = Some(false);
    edit(&mut facts, 0, |report| report.applied = Index(1));
    assert_eq!(wait(&facts), Wait::MembersUnwell { pods: vec!["orders-0".to_owned()] });
}

#[test]
fn a_sidecar_restart_does_not_cost_a_pod_its_working_template() {
    let mut facts = rolling(&[0, 1], &[0, 1]);
    silence(&mut facts, 0);
    unhealthy(&mut facts, 0);
    assert!(matches!(plan(&facts), Decision::Wait(_)), "{:?}", plan(&facts));
}

#[test]
fn a_sole_member_whose_volume_goes_with_its_pod_is_not_restarted() {
    let mut facts = healthy(1);
    facts.pods.get_mut(&PodId::main(0)).unwrap().outdated = true;
    facts.terminating.insert(PodId::main(0));
    assert_eq!(wait(&facts), Wait::VolumesTerminating { pods: vec!["orders-0".to_owned()] });
    silence(&mut facts, 0);
    unhealthy(&mut facts, 0);
    assert!(matches!(wait(&facts), Wait::QuorumSilent { .. }), "its volume is still there while its pod is");
    let mut facts = outdated(&[0]);
    facts.terminating.insert(PodId::main(0));
    assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(0) }, "two others have everything");
}

#[test]
fn voters_beyond_the_wanted_pods_are_started_one_by_one_until_somebody_leads() {
    let mut facts = healthy(3);
    (facts.pools[Pool::Main].replicas, facts.pools[Pool::Main].pods_wanted) = (1, 1);
    facts.pods.retain(|pod, _| pod.ordinal < 1);
    assert_eq!(act(&facts), Step::SetPods { pool: Pool::Main, from: 1, to: 2 });
    // Without the first one's word nobody knows who votes now.
    silence(&mut facts, 0);
    assert!(matches!(wait(&facts), Wait::QuorumSilent { .. }));
    let mut facts = healthy(3);
    (facts.pools[Pool::Main].replicas, facts.pools[Pool::Main].pods_wanted) = (1, 2);
    facts.pods.retain(|pod, _| pod.ordinal < 2);
    edit_all(&mut facts, |report| report.role = RaftRole::Follower);
    // This one has missed that the cluster shrank.
    edit(&mut facts, 0, |report| {
        report.configuration_index = ConfigurationIndex(10);
        report.configuration.voters = (0..5).map(member).collect();
    });
    edit(&mut facts, 1, |report| report.configuration.voters = (0..2).map(member).collect());
    assert_eq!(wait(&facts), Wait::NoLeader { answering: 2 });
}

#[test]
fn a_sole_member_is_restarted_without_a_successor() {
    let mut facts = healthy(1);
    facts.pods.get_mut(&PodId::main(0)).unwrap().outdated = true;
    assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(0) });
}

#[test]
fn a_silent_pod_that_serves_is_out_of_reach_and_not_restarted() {
    let mut facts = outdated(&[0, 1, 2]);
    for ordinal in 0..3 {
        silence(&mut facts, ordinal);
        unhealthy(&mut facts, ordinal);
        facts.pods.get_mut(&PodId::main(ordinal)).unwrap().serves = true;
    }
    assert!(matches!(plan(&facts), Decision::Wait(Wait::QuorumSilent { .. })), "{:?}", plan(&facts));
    facts.pods.get_mut(&PodId::main(1)).unwrap().serves = false;
    assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(1) });
}

#[test]
fn a_roll_waits_for_its_turn_and_a_dead_pod_does_not() {
    let mut facts = outdated(&[0, 1]);
    facts.may_roll = false;
    assert_eq!(wait(&facts), Wait::RollQueued);
    silence(&mut facts, 0);
    unhealthy(&mut facts, 0);
    assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(0) });
}

#[test]
fn outdated_pods_are_a_persons_under_on_delete() {
    let mut facts = outdated(&[0]);
    facts.restart_outdated = false;
    assert_eq!(wait(&facts), Wait::RestartByHand { pods: vec!["orders-0".to_owned()] });
}

#[test]
fn a_drained_member_is_offered_no_leadership() {
    let mut facts = outdated(&[1]);
    edit(&mut facts, 2, |report| report.draining = true);
    assert_eq!(act(&facts), Step::Transfer { pod: PodId::main(1), cluster: cluster(A), to: PodId::main(0) });
    edit(&mut facts, 0, |report| report.draining = true);
    assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(1) });
}

#[test]
fn an_update_stops_at_an_updated_pod_that_cannot_load_its_certificate() {
    let without_tls = |left: &[u8]| {
        let mut facts = outdated(left);
        let crate::facts::Answer::Report(report) = &mut facts.pods.get_mut(&PodId::main(2)).unwrap().answer
        else {
            panic!("pod 2 is healthy")
        };
        report.tls_problem = "tls.crt: the file is empty".to_owned();
        facts
    };
    assert_eq!(wait(&without_tls(&[0, 1])), stopped_at(&[2]));
    assert_eq!(act(&without_tls(&[2])), Step::RestartPod { pod: PodId::main(2) }, "a revert goes through");
}
