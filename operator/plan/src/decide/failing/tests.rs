use super::*;
use crate::decide::fixture::*;
use crate::decide::plan;
use crate::facts::{Facts, FaultKind, Integrity, MemberPhase, Repair};
use crate::ids::{Index, Pool};

type Change = fn(&mut Facts);

const HOUR: Duration = Duration::from_secs(3600);

fn integrity(facts: &mut Facts, pod: impl Into<PodId>, change: impl FnOnce(&mut Integrity)) {
    edit(facts, pod, |report| change(report.integrity.get_or_insert_default()));
}

/// All members have just completed a scrub. Pod 1 leads.
fn failing(size: u8, pods: &[u8]) -> Facts {
    let mut facts = healthy(size);
    for pod in 0..size {
        integrity(&mut facts, pod, |found| {
            found.last_scrub = Some(Scrub::default());
            found.failing_for = pods.contains(&pod).then_some(5 * HOUR);
        });
    }
    facts
}

fn replaces(pod: u8) -> Step {
    Step::ReplaceVolume { pod: PodId::main(pod), lost_node: false }
}

fn reason(facts: &Facts) -> Option<&'static str> {
    if let Decision::Wait(wait) = plan(facts) { Some(wait.reason()) } else { None }
}

#[test]
fn a_failing_volume_is_replaced_after_a_recent_scrub_of_every_other_voter() {
    let too_early = Scrub { started_ago: 6 * HOUR, ended_ago: Duration::ZERO };
    for scrub in [None, Some(too_early), Some(Scrub { started_ago: 2 * HOUR, ended_ago: HOUR })] {
        let mut facts = failing(3, &[2]);
        assert_eq!(plan(&facts), Decision::Act(replaces(2)));
        integrity(&mut facts, 0, |found| found.last_scrub = scrub);
        assert_eq!(plan(&facts), Decision::Act(Step::Scrub { pod: PodId::main(0) }));
        integrity(&mut facts, 0, |found| found.is_scrubbing = true);
        assert_eq!(reason(&facts), Some("Scrubbing"));
    }
}

#[test]
fn failing_volumes_go_one_at_a_time_and_the_leader_transfers_leadership() {
    assert!(matches!(
        plan(&failing(3, &[1])),
        Decision::Act(Step::Transfer { pod: PodId { pool: Pool::Main, ordinal: 1 }, .. })
    ));
    assert_eq!(plan(&failing(3, &[1, 2])), Decision::Act(replaces(2)));
    let mut facts = failing(5, &[0, 2]);
    facts.terminating = [PodId::main(2)].into();
    assert_eq!(plan(&facts), Decision::Act(replaces(2)));
    silence(&mut facts, 2);
    assert_eq!(reason(&facts), Some("MembersUnwell"));
}

#[test]
fn a_failing_volume_stays_while_its_deletion_could_cost_data_or_the_application() {
    let rows: [(&str, Change); 8] = [
        ("RepairByHand", |facts| facts.repair = Repair::ByHand),
        ("RepairByHand", |facts| facts.kept = [PodId::main(2)].into()),
        ("RepairByHand", |facts| edit(facts, 0, |report| report.integrity = None)),
        ("RepairLater", |facts| facts.repair = Repair::After(6 * HOUR)),
        ("MembersUnwell", |facts| seen_by_the_leader(facts, 0, |seen| seen.lag = 5_000)),
        ("OtherPodsNotReady", |facts| only_ready(facts, &[1, 2])),
        ("NoApplicationLeader", |facts| lose_leader(facts, Some(1))),
        ("ApplicationLeaderLast", |facts| facts.rollout.just_ready = [PodId::main(0)].into()),
    ];
    for (expected, change) in rows {
        let mut facts = led_by(failing(3, &[2]), "orders-2");
        change(&mut facts);
        assert_eq!(reason(&facts), Some(expected));
    }
    for size in [1, 2] {
        assert_eq!(plan(&failing(size, &[0])), Decision::Settled);
    }
}

#[test]
fn the_voters_are_scrubbed_before_a_learner_loses_its_volume() {
    let mut facts = with_learners(failing(3, &[]), 1);
    integrity(&mut facts, Pool::Learners.pod(0), |found| found.failing_for = Some(HOUR));
    assert_eq!(
        plan(&facts),
        Decision::Act(Step::ReplaceVolume { pod: Pool::Learners.pod(0), lost_node: false })
    );
    integrity(&mut facts, 0, |found| found.last_scrub = None);
    assert_eq!(plan(&facts), Decision::Act(Step::Scrub { pod: PodId::main(0) }));
}

#[test]
fn no_copy_is_given_up_while_a_remaining_voter_needs_a_repair_but_lost_keys_block_nothing() {
    let rows: [(&str, Change); 7] = [
        ("failing", |facts| {
            integrity(facts, 2, |found| (found.failing_for, found.damaged_files) = (Some(HOUR), 1))
        }),
        ("halted", |facts| {
            edit(facts, 2, |report| {
                (report.phase, report.fault_kind) = (MemberPhase::Faulted, FaultKind::Damaged)
            })
        }),
        ("lost node", |facts| {
            silence(facts, 2);
            facts.pods.get_mut(&PodId::main(2)).unwrap().lost_node = Some("node-3".to_owned());
        }),
        ("scale-down", |facts| facts.pools[Pool::Main].replicas = 1),
        ("storage class", |facts| facts.volumes.other_class = [PodId::main(2)].into()),
        ("fewer learners", |facts| facts.pools[Pool::Learners].replicas = 0),
        ("a learner's storage class", |facts| facts.volumes.other_class = [Pool::Learners.pod(0)].into()),
    ];
    for (what, change) in rows {
        let mut facts = with_learners(failing(3, &[]), 1);
        facts.repair = Repair::After(Duration::ZERO);
        change(&mut facts);
        integrity(&mut facts, 0, |found| found.lost_keys = 1);
        assert!(matches!(plan(&facts), Decision::Act(_)), "{what}");
        for damage in [(1, None), (0, Some(Index(7)))] {
            integrity(&mut facts, 0, |found| (found.damaged_files, found.awaited_value) = damage);
            assert_eq!(reason(&facts), Some("CopiesNeeded"), "{what}");
        }
    }
}

#[test]
fn a_failing_volume_stays_while_another_member_is_unready() {
    let mut facts = failing(3, &[2]);
    facts.pods.get_mut(&PodId::main(0)).unwrap().serves = false;
    assert_ne!(plan(&facts), Decision::Act(replaces(2)));
}
