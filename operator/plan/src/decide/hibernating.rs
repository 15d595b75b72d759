//! Tests of hibernation: all pods stop and start again, and the cluster is the same.

use std::time::Duration;

use super::fixture::*;
use super::tests::{act, wait};
use super::*;
use crate::facts::{Archive, Integrity, RaftRole};
use crate::ids::{ConfigurationIndex, Index, PodId, Pool};

fn running() -> Facts {
    Facts { hibernated: true, ..healthy(3) }
}

fn hibernated() -> Facts {
    let mut facts = with_pods_wanted(running(), 0);
    facts.pods.clear();
    facts.pools[Pool::Main].hibernated_pods = 3;
    // One more was scaled away earlier.
    facts.volume_clusters = (0..5).map(|pod| (PodId::main(pod), cluster(A))).collect();
    facts
}

#[test]
fn all_pods_stop_once_every_member_is_in_step_and_has_the_configuration() {
    assert_eq!(act(&running()), Step::SetPods { pool: Pool::Main, from: 3, to: 0 });
    let mut silent = running();
    silence(&mut silent, 2);
    assert_eq!(wait(&silent), Wait::MembersUnwell { pods: vec!["orders-2".to_owned()] });
    let mut deleted = running();
    deleted.terminating.insert(PodId::main(1));
    assert_eq!(wait(&deleted), Wait::VolumesTerminating { pods: vec!["orders-1".to_owned()] });
    let mut volatile = running();
    edit_all(&mut volatile, |report| report.durable_configuration_index = ConfigurationIndex(19));
    assert!(matches!(wait(&volatile), Wait::ConfigurationNotDurable { .. }));
}

#[test]
fn a_cluster_that_waits_for_a_value_stops_without_its_missing_member_so_that_it_can_be_exported() {
    let mut facts = running();
    let waiting = Integrity { awaited_value: Some(Index(7)), ..Integrity::default() };
    edit_all(&mut facts, |report| report.integrity = Some(waiting));
    silence(&mut facts, 2);
    assert_eq!(act(&facts), Step::SetPods { pool: Pool::Main, from: 3, to: 0 });
    facts.terminating.insert(PodId::main(1));
    assert!(matches!(wait(&facts), Wait::VolumesTerminating { .. }));
}

#[test]
fn what_is_left_of_a_lost_quorum_stops_at_once_so_that_its_volumes_can_be_read() {
    let mut facts = running();
    silence(&mut facts, 0);
    silence(&mut facts, 1);
    edit(&mut facts, 2, |report| report.role = RaftRole::Follower);
    for pod in facts.pods.values_mut() {
        (pod.serves, pod.unhealthy_for) = (false, Duration::from_secs(60));
    }
    assert_eq!(act(&facts), Step::SetPods { pool: Pool::Main, from: 3, to: 0 });
    facts.terminating.insert(PodId::main(2));
    assert!(matches!(wait(&facts), Wait::VolumesTerminating { .. }), "it would vanish before it is read");
    facts.terminating.clear();
    facts.pods.get_mut(&PodId::main(1)).unwrap().serves = true;
    assert!(matches!(wait(&facts), Wait::QuorumSilent { .. }), "it may only be out of reach");
}

#[test]
fn nothing_is_done_while_it_is_hibernated_and_all_pods_come_back() {
    let mut facts = hibernated();
    assert_eq!(wait(&facts), Wait::Hibernated);
    facts.hibernated = false;
    assert_eq!(act(&facts), Step::SetPods { pool: Pool::Main, from: 0, to: 3 });
    facts.pools[Pool::Main].replicas = 1;
    assert_eq!(
        act(&facts),
        Step::SetPods { pool: Pool::Main, from: 0, to: 3 },
        "the quorum of before is needed to become one member"
    );
}

#[test]
fn a_cluster_that_does_not_exist_yet_is_founded_first() {
    let facts = Facts { hibernated: true, ..facts(3, Founding::None, empty) };
    assert!(matches!(act(&facts), Step::WriteFounding { .. }));
}

#[test]
fn the_pods_run_on_while_a_working_archiver_catches_up() {
    for (lag, problem, waits) in [(5, "", false), (16, "", true), (16, "no bucket", false)] {
        let mut facts = running();
        let archive =
            Archive { lag: Duration::from_secs(lag), problem: problem.to_owned(), ..Archive::default() };
        edit_all(&mut facts, |report| report.archive = Some(archive.clone()));
        assert_eq!(plan(&facts) == Decision::Wait(Wait::ArchiverCatchingUp), waits, "{archive:?}");
    }
}
