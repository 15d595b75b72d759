use k8s_openapi::jiff::Timestamp;

use super::*;
use crate::cluster::facts::{Answer, Application, Restore, Staging};
use crate::cluster::founding::Founding;
use crate::cluster::ids::{ConfigurationIndex, Index, PodId, Pool};
use crate::cluster::plan::fixture::*;
use crate::cluster::plan::plan;
use crate::cluster::rollout::Down;
use crate::crd::{ApplicationState, Health, Lag, OperationType, Phase};

fn of(facts: &Facts, previous: &RaftClusterStatus, second: i64) -> RaftClusterStatus {
    let now = Time(Timestamp::from_second(second).unwrap());
    status(facts, &plan(facts), Context { previous, generation: Some(1), now: &now })
}

fn holds(status: &RaftClusterStatus, kind: &str) -> bool {
    status.conditions.iter().any(|condition| condition.type_ == kind && condition.status == "True")
}

#[test]
fn a_healthy_cluster_is_ready_and_says_who_leads() {
    let status = of(&healthy(3), &RaftClusterStatus::default(), 1);
    assert_eq!(status.phase, Some(Phase::Healthy));
    assert_eq!((status.voters, status.ready_replicas, status.quorum, status.fault_tolerance), (3, 3, 2, 1));
    assert_eq!(status.leader.as_ref().map(|leader| leader.name.as_str()), Some("orders-1"));
    assert!(holds(&status, "Ready") && holds(&status, "Available"));
    assert!(!holds(&status, "Degraded") && !holds(&status, "Reconciling") && !holds(&status, "Stalled"));
    assert_eq!(status.operation, None);
}

#[test]
fn the_version_is_the_members_and_shows_a_roll() {
    let mut facts = healthy(3);
    let version = |facts: &Facts| of(facts, &RaftClusterStatus::default(), 1).version;
    assert_eq!(version(&facts).as_deref(), Some("0.5.0"));
    if let Answer::Report(report) = &mut facts.pods.get_mut(&PodId::main(2)).unwrap().answer {
        report.version = "0.6.0".to_owned();
    }
    assert_eq!(version(&facts).as_deref(), Some("0.5.0, 0.6.0"));
    (0..3).for_each(|pod| silence(&mut facts, pod));
    assert_eq!(version(&facts), None);
}

#[test]
fn a_second_look_at_the_same_facts_writes_the_same_status() {
    let first = of(&healthy(3), &RaftClusterStatus::default(), 1);
    assert_eq!(of(&healthy(3), &first, 99), first);
}

#[test]
fn a_snapshot_that_cannot_be_had_needs_a_person_also_while_it_is_asked_for_again() {
    let mut facts = facts(3, Founding::Staging, empty);
    let mut staging = |staging| {
        let source = "backup monday".to_owned();
        facts.restore = Some(Restore { source, staging, ..Restore::default() });
        facts.clone()
    };
    let failed = of(&staging(Staging::Failed("no such key".to_owned())), &RaftClusterStatus::default(), 1);
    assert!(holds(&failed, "Stalled") && !holds(&failed, "Reconciling"));
    let again = [Staging::Idle, Staging::Running(member(0))].map(|now| of(&staging(now), &failed, 2));
    for status in again {
        assert!(holds(&status, "Stalled") && !holds(&status, "Reconciling"));
        assert!(condition(&status, "Stalled").contains("no such key"));
    }
    let now = Time(Timestamp::from_second(3).unwrap());
    let facts = staging(Staging::Idle);
    let edited = Context { previous: &failed, generation: Some(2), now: &now };
    assert!(!holds(&status(&facts, &plan(&facts), edited), "Stalled"), "the spec was mended");
}

#[test]
fn one_silent_voter_degrades_and_two_lose_the_quorum() {
    let mut facts = healthy(3);
    silence(&mut facts, 0);
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert_eq!((status.phase, status.fault_tolerance), (Some(Phase::Degraded), 0));
    assert!(holds(&status, "Available") && holds(&status, "Degraded") && !holds(&status, "Ready"));
    silence(&mut facts, 1);
    let status = of(&facts, &status, 2);
    assert_eq!(status.phase, Some(Phase::QuorumLost));
    assert!(holds(&status, "QuorumLost") && !holds(&status, "Available"));
    assert_eq!(status.operation, None, "nothing is under way");
}

#[test]
fn a_leader_that_refuses_writes_makes_the_cluster_read_only() {
    let mut facts = healthy(3);
    let refuses =
        |report: &mut crate::cluster::facts::Report| report.writes_refused = "it is full".to_owned();
    edit(&mut facts, 0, refuses);
    assert_eq!(of(&facts, &RaftClusterStatus::default(), 1).phase, Some(Phase::Healthy), "a follower's");
    edit(&mut facts, 1, refuses);
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert_eq!(status.phase, Some(Phase::ReadOnly));
    assert!(holds(&status, "Ready") && !holds(&status, "Available"));
    assert_eq!(condition(&status, "Available"), "it is full");
    // What is worse is said first.
    silence(&mut facts, 0);
    silence(&mut facts, 1);
    assert_eq!(of(&facts, &status, 2).phase, Some(Phase::QuorumLost));
}

#[test]
fn space_is_low_before_it_is_used_up_and_until_there_is_clearly_enough() {
    let at = |used: u64, previous: &RaftClusterStatus| {
        let mut facts = healthy(3);
        edit(&mut facts, 1, |report| report.space = (used << 20, 100 << 20));
        of(&facts, previous, 1)
    };
    let enough = at(79, &RaftClusterStatus::default());
    assert!(!holds(&enough, "SpaceLow"));
    let low = at(84, &enough);
    assert!(holds(&low, "SpaceLow") && holds(&low, "Ready"));
    assert!(condition(&low, "SpaceLow").starts_with("keys and history take more than 80 % of"));
    assert_eq!(at(81, &low), low, "nothing is written for each key");
    assert!(holds(&at(76, &low), "SpaceLow"));
    assert!(!holds(&at(74, &low), "SpaceLow"));
}

#[test]
fn low_memory_names_the_field_to_raise_until_writes_resume() {
    let mut facts = healthy(3);
    edit(&mut facts, 1, |report| {
        (report.space, report.writes_refused) = ((1, 100), outrigger_settings::memory::LOW_MEMORY.to_owned());
    });
    let low = of(&facts, &RaftClusterStatus::default(), 1);
    assert!(condition(&low, "SpaceLow").contains("resources.limits.memory") && !holds(&low, "Available"));
    edit(&mut facts, 1, |report| report.writes_refused.clear());
    assert!(!holds(&of(&facts, &low, 1), "SpaceLow"));
}

#[test]
fn a_full_disk_is_named_with_its_pod_while_writes_go_on() {
    let mut facts = healthy(3);
    edit(&mut facts, 1, |report| report.space = (84, 100));
    edit(&mut facts, 2, |report| report.disk_full = true);
    let full = of(&facts, &RaftClusterStatus::default(), 1);
    assert!(holds(&full, "SpaceLow") && holds(&full, "Available"));
    assert!(condition(&full, "SpaceLow").contains(&facts.name.pod(PodId::main(2))));
    edit(&mut facts, 2, |report| report.disk_full = false);
    assert!(condition(&of(&facts, &full, 1), "SpaceLow").starts_with("keys and history take"));
    edit(&mut facts, 1, |report| report.space = (76, 100));
    assert!(!holds(&of(&facts, &full, 1), "SpaceLow"), "a full disk says nothing of the quota");
}

#[test]
fn a_state_machine_that_is_not_up_to_date_is_named_with_its_pod() {
    let mut facts = healthy(3);
    assert!(!holds(&of(&facts, &RaftClusterStatus::default(), 1), "StateMachineNotReady"));
    assert_eq!(of(&facts, &RaftClusterStatus::default(), 1).ready_applications, None);
    edit_machine(&mut facts, 0, |machine| machine.state = Application::Absent);
    edit_machine(&mut facts, 1, |machine| machine.state = Application::Well);
    edit_machine(&mut facts, 2, |machine| machine.state = Application::Crashing(7));
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert_eq!(
        condition(&status, "StateMachineNotReady"),
        "the application's state machine: orders-0 is not connected, orders-2 crashes on command 7; \
         deploy a version that can apply the command, or run `kubectl outrigger app show orders 7` and \
         `kubectl outrigger app skip orders 7`"
    );
    assert!(status.conditions.iter().any(|one| one.reason == "Crashing"));
    assert_eq!(status.ready_applications, Some(1));
    let states: Vec<_> = status.members.iter().filter_map(|member| member.application).collect();
    assert_eq!(states, [ApplicationState::Absent, ApplicationState::Live, ApplicationState::Crashing]);
    assert!(holds(&status, "Ready") && holds(&status, "Available"), "the cluster itself is well");
}

#[test]
fn an_error_that_all_applications_report_is_quoted_once() {
    let mut facts = healthy(3);
    edit_all(&mut facts, |report| {
        report.application.get_or_insert_default().state = Application::NotSaved;
        report.application_failure = "save failed: disk on fire".to_owned();
    });
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    let message = condition(&status, "StateMachineNotReady");
    assert!(
        message.ends_with("orders-2 does not save its state; orders-0: save failed: disk on fire"),
        "{message}"
    );
}

#[test]
fn a_scale_up_is_an_operation_that_keeps_its_start() {
    let mut facts = healthy(3);
    facts.pools[Pool::Main].replicas = 5;
    let first = of(&facts, &RaftClusterStatus::default(), 1);
    edit_all(&mut facts, |report| report.roster = roster(5));
    let second = of(&facts, &first, 9);
    let operation = second.operation.unwrap();
    assert_eq!(operation.kind, OperationType::ScaleUp);
    assert_eq!(operation.started_at, first.operation.unwrap().started_at);
}

#[test]
fn a_wiped_member_on_its_way_back_is_a_repair() {
    let mut facts = healthy(3);
    edit(&mut facts, 2, |report| *report = empty(50));
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    let operation = status.operation.unwrap();
    assert_eq!((operation.kind, operation.member.as_deref()), (OperationType::Repair, Some("orders-2")));
    assert_eq!(status.members[2].health, Health::Waiting);
}

#[test]
fn what_only_a_person_can_end_is_stalled() {
    let mut facts = facts(3, Founding::None, empty);
    facts.volume_clusters.insert(PodId::main(0), cluster(A));
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert!(holds(&status, "Stalled") && !holds(&status, "Reconciling"));
    assert_eq!(status.phase, Some(Phase::Stalled));
}

fn condition<'a>(status: &'a RaftClusterStatus, kind: &str) -> &'a str {
    &status.conditions.iter().find(|condition| condition.type_ == kind).unwrap().message
}

/// The follower answers and has applied all that it knows of: only the leader can tell that its log is a different one.
#[test]
fn a_follower_that_the_leader_cannot_match_is_lost_and_named() {
    let mut facts = healthy(3);
    seen_by_the_leader(&mut facts, 2, |seen| {
        seen.matched = Index(0);
        seen.lag = 30;
    });
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert_eq!(status.phase, Some(Phase::Degraded));
    assert_eq!((status.ready_replicas, status.fault_tolerance), (2, 0));
    assert!(holds(&status, "Degraded") && holds(&status, "Available") && !holds(&status, "Ready"));
    let said = condition(&status, "Degraded");
    assert!(said.contains("2 of 3 voters are in sync; orders-2: the leader has not matched"), "{said}");
    assert_eq!((status.members[2].health, status.members[2].lag), (Health::OutOfStep, Lag::Unknown));
    assert!(status.members[2].message.as_ref().unwrap().contains("not matched"));
}

#[test]
fn a_member_that_starts_or_is_let_in_is_catching_up_and_not_out_of_step() {
    let mut facts = healthy(3);
    seen_by_the_leader(&mut facts, 2, |seen| seen.active = false);
    edit(&mut facts, 2, |report| report.waiting_for = "replaying the log".to_owned());
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert_eq!((status.phase, status.fault_tolerance), (Some(Phase::Degraded), 0));
    assert_eq!(status.members[2].health, Health::CatchingUp);
    assert_eq!(status.members[2].message.as_deref(), Some("replaying the log"));
}

#[test]
fn a_replicas_lag_is_shown_in_steps() {
    let (mut facts, behind) = (healthy(3), Some("its state machine is over 10 s behind"));
    for (seconds, message) in [(2, None), (10, behind), (29, behind)] {
        edit(&mut facts, 2, |report| report.application.get_or_insert_default().lag_seconds = seconds);
        assert_eq!(of(&facts, &RaftClusterStatus::default(), 1).members[2].message.as_deref(), message);
    }
}

#[test]
fn a_log_that_stands_still_is_out_of_step_however_little_it_lacks() {
    let mut facts = healthy(3);
    seen_by_the_leader(&mut facts, 0, |seen| seen.lag = 1);
    assert_eq!(of(&facts, &RaftClusterStatus::default(), 1).phase, Some(Phase::Healthy));
    facts.pods.get_mut(&PodId::main(0)).unwrap().stuck_for = std::time::Duration::from_secs(2);
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert_eq!((status.phase, status.fault_tolerance), (Some(Phase::Degraded), 0));
    assert_eq!((status.members[0].health, status.members[0].lag), (Health::OutOfStep, Lag::Small));
}

#[test]
fn a_halted_member_says_on_what() {
    let mut facts = healthy(3);
    edit(&mut facts, 2, |report| {
        report.phase = crate::cluster::facts::MemberPhase::Faulted;
        report.fault = "000001.wal: damaged at 4096".to_owned();
    });
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert_eq!((status.phase, status.fault_tolerance), (Some(Phase::Degraded), 0));
    assert_eq!(status.members[2].health, Health::Faulted);
    assert_eq!(status.members[2].message.as_deref(), Some("000001.wal: damaged at 4096"));
    assert!(condition(&status, "Degraded").contains("orders-2: halted on a fault"));
    assert!(status.members[2].id.is_some());
    edit(&mut facts, 2, |report| report.cluster = None);
    let status = of(&facts, &RaftClusterStatus::default(), 2);
    assert_eq!(status.members[2].id, None, "a damaged identity is no id to show");
}

#[test]
fn a_diverged_member_has_a_condition_of_its_own_whatever_else_is_the_matter() {
    use crate::cluster::facts::{FaultKind, MemberPhase};
    let mut facts = healthy(3);
    edit(&mut facts, 2, |report| {
        (report.phase, report.fault_kind) = (MemberPhase::Faulted, FaultKind::Diverged);
        report.fault = "entry 7 is committed here".to_owned();
    });
    facts.paused = true;
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert!(condition(&status, "Diverged").starts_with("orders-2 may have the only copy"));
    let after = of(&healthy(3), &status, 2);
    assert!(!after.conditions.iter().any(|found| found.type_ == "Diverged"), "its volume was replaced");
}

/// A drained member votes, so writes survive the loss of any other member; but if all others are drained, none of them can succeed the
/// leader.
#[test]
fn a_drained_member_is_shown_and_is_nobody_to_fail_over_to() {
    let mut facts = healthy(3);
    edit(&mut facts, 2, |report| report.draining = true);
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert_eq!((status.phase, status.ready_replicas, status.fault_tolerance), (Some(Phase::Healthy), 3, 1));
    assert_eq!(status.members[2].health, Health::Draining);
    assert!(status.members[2].message.as_ref().unwrap().starts_with("drained"));
    edit(&mut facts, 0, |report| report.draining = true);
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert_eq!(status.fault_tolerance, 0);
    let said = condition(&status, "Available");
    assert!(said.ends_with("; orders-0: drained, may not lead; orders-2: drained, may not lead"), "{said}");
}

/// Facts with these voters, these voters of the outgoing half, and this many pods.
fn between(replicas: u8, pods: u8, voters: std::ops::Range<u8>, outgoing: std::ops::Range<u8>) -> Facts {
    let mut facts = facts(pods, Founding::Latched(cluster(A)), |ordinal| serving(ordinal, pods));
    facts.pools[Pool::Main].replicas = replicas;
    edit_all(&mut facts, |report| {
        report.roster = roster(replicas);
        report.configuration.voters = voters.clone().map(member).collect();
        report.configuration.voters_outgoing = outgoing.clone().map(member).collect();
    });
    facts
}

#[test]
fn a_change_is_named_by_what_the_configuration_goes_from_and_to() {
    use OperationType::{Repair, ScaleDown, ScaleUp, Update};
    let mut not_admitted = healthy(3);
    not_admitted.pools[Pool::Main].replicas = 5;
    let mut admitted = between(5, 3, 0..3, 0..0);
    admitted.pools[Pool::Main].pods_wanted = 3;
    let mut swap = between(3, 3, 0..3, 1..4);
    edit(&mut swap, 1, |leader| leader.peers.retain(|peer| peer.id != member(3)));
    let mut outdated = healthy(3);
    outdated.pods.get_mut(&PodId::main(0)).unwrap().outdated = true;
    edit_all(&mut outdated, |report| report.durable_configuration_index = ConfigurationIndex(0));
    let mut dropped = between(3, 5, 0..5, 0..0);
    dropped.pools[Pool::Main].pods_wanted = 5;
    let rows = [
        ("3 → 5, not admitted yet", not_admitted, Some(ScaleUp)),
        ("3 → 5, no pods yet", admitted, Some(ScaleUp)),
        ("3 → 5, joining", between(5, 5, 0..3, 0..0), Some(ScaleUp)),
        ("3 → 5, joint", between(5, 5, 0..5, 0..3), Some(ScaleUp)),
        ("3 → 5, through", between(5, 5, 0..5, 0..0), None),
        ("5 → 3, dropped from the roster", dropped, Some(ScaleDown)),
        ("5 → 3, joint", between(3, 5, 0..3, 0..5), Some(ScaleDown)),
        ("5 → 3, pods still there", between(3, 5, 0..3, 0..0), Some(ScaleDown)),
        ("1 → 3, joint", between(3, 3, 0..3, 0..1), Some(ScaleUp)),
        ("3 → 5 joint, and taken back to 3", between(3, 5, 0..5, 0..3), Some(ScaleUp)),
        ("one for one", swap, Some(Repair)),
        ("outdated, before its restart", outdated, Some(Update)),
    ];
    for (what, facts, wanted) in rows {
        let found = of(&facts, &RaftClusterStatus::default(), 1).operation.map(|operation| operation.kind);
        assert_eq!(found, wanted, "{what}: {:?}", plan(&facts));
    }
}

#[test]
fn a_paused_cluster_is_ready_only_if_nothing_is_left_to_do_and_calls_nobody_silent_who_was_never_asked_for() {
    let mut facts = healthy(3);
    facts.paused = true;
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert_eq!(status.phase, Some(Phase::Paused));
    assert!(holds(&status, "Ready"), "as the spec says");
    facts.pools[Pool::Main].replicas = 5;
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert!(!holds(&status, "Ready") && holds(&status, "Available"), "the scale is not done");
    let available = status.conditions.iter().find(|condition| condition.type_ == "Available").unwrap();
    assert_eq!(available.message, "3 of 3 voters are in sync");
}

#[test]
fn without_any_pod_the_quorum_is_lost_though_pods_are_asked_for_again() {
    let mut facts = healthy(3);
    facts.pods.clear();
    facts.pools[Pool::Main].pods_wanted = 0;
    let status = of(&facts, &RaftClusterStatus::default(), 1);
    assert_eq!(status.phase, Some(Phase::QuorumLost));
    assert!(holds(&status, "QuorumLost") && !holds(&status, "Available"));
}

#[test]
fn a_roll_is_one_operation_from_its_first_pod_to_its_last() {
    let outdated = |pods: &[u8]| {
        let mut facts = healthy(3);
        for pod in pods {
            facts.pods.get_mut(&PodId::main(*pod)).unwrap().outdated = true;
        }
        facts
    };
    let begun = of(&outdated(&[0, 1, 2]), &RaftClusterStatus::default(), 1);
    let mut away = outdated(&[0, 1]);
    silence(&mut away, 2);
    let coming = of(&away, &begun, 5);
    let operation = coming.operation.clone().unwrap();
    assert_eq!(operation.kind, crate::crd::OperationType::Update);
    assert_eq!(operation.started_at, begun.operation.unwrap().started_at, "it is the same one");
    assert!(
        operation.step.starts_with("1 of 3 pods run the new template; orders-2 is not in sync"),
        "{operation:?}"
    );
    let mut dead = healthy(3);
    silence(&mut dead, 2);
    assert_eq!(of(&dead, &RaftClusterStatus::default(), 1).operation, None, "that a member dies is no roll");
    assert!(of(&dead, &coming, 9).operation.is_some(), "its last pod is still coming up");
    assert_eq!(of(&healthy(3), &coming, 10).operation, None);
}

#[test]
fn a_cluster_without_a_working_application_is_not_healthy() {
    let down = |down: Down| (0..3).map(|pod| (PodId::main(pod), down)).collect();
    let rows = [
        ("standbys", &[1_u8][..], Default::default(), Phase::Healthy, true),
        ("failing probes", &[], Default::default(), Phase::Degraded, true),
        ("starting", &[], down(Down::Starting), Phase::Reconciling, true),
        ("crashing", &[], down(Down::Crashing), Phase::Degraded, false),
    ];
    for (what, ready, down, phase, is_ready) in rows {
        let mut facts = healthy(3);
        only_ready(&mut facts, ready);
        facts.rollout.down = down;
        let status = of(&facts, &RaftClusterStatus::default(), 1);
        assert_eq!((status.phase, holds(&status, "Ready")), (Some(phase), is_ready), "{what}");
        assert_eq!(holds(&status, "ApplicationUnavailable"), ready.is_empty(), "{what}");
        assert!(holds(&status, "Available"), "{what}");
        assert_eq!(of(&facts, &status, 2), status, "{what}: nothing is written again");
    }
    let mut facts = healthy(3);
    edit_all(&mut facts, |report| {
        report.application.get_or_insert_default().state = Application::Crashing(7)
    });
    assert_eq!(of(&facts, &RaftClusterStatus::default(), 1).phase, Some(Phase::Degraded));
}

#[test]
fn an_update_is_stuck_after_ten_minutes_without_progress_and_a_pause_does_not_count() {
    let mut facts = healthy(3);
    facts.pods.values_mut().take(2).for_each(|pod| pod.outdated = true);
    only_ready(&mut facts, &[0, 1]);
    let stopped = of(&facts, &RaftClusterStatus::default(), 0);
    assert!(!holds(&of(&facts, &stopped, 599), "RolloutStuck"));
    let stuck = of(&facts, &stopped, 600);
    assert!(holds(&stuck, "RolloutStuck") && condition(&stuck, "RolloutStuck").contains("orders-2"));
    let paused = of(&Facts { paused: true, ..facts.clone() }, &stuck, 700);
    assert!(!holds(&paused, "RolloutStuck") && !holds(&of(&facts, &paused, 5_000), "RolloutStuck"));
    facts.pods.values_mut().for_each(|pod| pod.outdated = false);
    let last_pod = of(&facts, &stuck, 700);
    assert!(!holds(&last_pod, "RolloutStuck") && holds(&of(&facts, &last_pod, 1_300), "RolloutStuck"));
    assert_eq!(of(&healthy(3), &last_pod, 1_300).rollout, None);
}

#[test]
fn a_finding_degrades_a_healthy_cluster_and_does_not_hide_a_lost_voter() {
    let (mut facts, previous, now) = (healthy(3), RaftClusterStatus::default(), Time(Timestamp::UNIX_EPOCH));
    for is_shown in [true, false] {
        let mut findings = Findings::default();
        findings.degrade(crate::users::local::LocalAccess::NoSpec.lockout());
        let context = Context { previous: &previous, generation: None, now: &now };
        let mut status = draft(&facts, &plan(&facts), &mut findings, context);
        findings.write(&mut status, context);
        assert!(holds(&status, "Degraded") && status.phase == Some(Phase::Degraded));
        assert_eq!(status.conditions.iter().any(|found| found.reason == "AuthNotInSpec"), is_shown);
        silence(&mut facts, 2);
    }
}
