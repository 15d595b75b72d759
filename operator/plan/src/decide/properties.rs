//! Properties of every plan, tested with random facts that may contradict each other.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::fixture::*;
use super::*;
use crate::facts::{
    Answer, Configuration, FaultKind, MemberPhase, Peer, Pod, RaftRole, Repair, Report, Restore, Staged,
    Staging,
};
use crate::founding::Permit;
use crate::ids::{ClusterId, ConfigurationIndex, Index, MemberId, PodId, Pool, Sha256, Term};
use crate::rollout::Rollout;

const PODS: u8 = 5;

fn ids() -> impl Strategy<Value = std::collections::BTreeSet<MemberId>> {
    prop_oneof![
        4 => (1..=PODS).prop_map(|size| (0..size).map(member).collect()),
        1 => proptest::collection::btree_set((0..PODS + 1).prop_map(member), 0..6),
    ]
}

fn configuration() -> impl Strategy<Value = Configuration> {
    (ids(), prop_oneof![3 => Just(None), 1 => ids().prop_map(Some)], 0..8_u8).prop_map(
        |(voters, outgoing, learner)| {
            let learners = if learner < PODS && !voters.contains(&member(learner)) {
                [member(learner)].into()
            } else {
                [].into()
            };
            Configuration {
                voters,
                learners,
                voters_outgoing: outgoing.unwrap_or_default(),
                learners_next: [].into(),
            }
        },
    )
}

fn phase() -> impl Strategy<Value = MemberPhase> {
    prop_oneof![
        3 => Just(MemberPhase::Empty),
        1 => Just(MemberPhase::Joining),
        6 => Just(MemberPhase::Member),
        1 => Just(MemberPhase::Removed),
        1 => Just(MemberPhase::Faulted),
    ]
}

/// One of two files, from one of two sources.
fn file() -> impl Strategy<Value = (Sha256, String)> {
    (1..3_u8, 1..3_u8).prop_map(|(file, source)| (Sha256([file; 32]), format!("backup {source}")))
}

fn staged() -> impl Strategy<Value = Option<Staged>> {
    let staged = |(sha256, source)| Some(Staged { sha256, source, bytes: 4096, keys: 3, revision: 9 });
    prop_oneof![1 => Just(None), 1 => file().prop_map(staged)]
}

fn restore() -> impl Strategy<Value = Option<Restore>> {
    let staging = prop_oneof![
        2 => Just(Staging::Idle),
        1 => (0..PODS).prop_map(|pod| Staging::Running(member(pod))),
        1 => Just(Staging::ByHand),
        1 => Just(Staging::NoBackup),
        1 => Just(Staging::Failed("no such key".to_owned())),
    ];
    let restore = (file(), any::<bool>(), staging).prop_map(|((sha256, source), is_known, staging)| {
        Some(Restore { source, sha256: is_known.then_some(sha256), staging, ..Restore::default() })
    });
    prop_oneof![2 => Just(None), 1 => restore]
}

fn report(ordinal: u8) -> impl Strategy<Value = Report> {
    let phase = (phase(), proptest::sample::select(&FaultKind::ALL[..]));
    let identity =
        (phase, prop_oneof![6 => Just(A), 1 => Just(B)], prop_oneof![5 => Just(0_u64), 1 => 1..3_u64]);
    let raft = (
        prop_oneof![
            Just(RaftRole::Leader),
            Just(RaftRole::Follower),
            Just(RaftRole::Candidate),
            Just(RaftRole::Learner)
        ],
        3..6_u64,
        any::<bool>(),
    );
    let indexes = (19..22_u64, 19..22_u64, 900..1_001_u64);
    (identity, raft, indexes, configuration(), 1..=PODS, any::<bool>(), staged()).prop_map(
        move |(
            ((phase, fault_kind), id, wiped),
            (role, term, formed),
            (index, durable, applied),
            configuration,
            rostered,
            gave_up,
            staged,
        )| {
            let blank = matches!(phase, MemberPhase::Empty | MemberPhase::Joining);
            let peers = (0..PODS).map(|peer| Peer {
                id: member(peer),
                name: format!("orders-{peer}"),
                address: String::new(),
                progress: Some(in_step()),
            });
            Report {
                phase,
                fault_kind,
                cluster: (!blank).then(|| cluster(id)),
                member: if wiped == 0 {
                    member(ordinal)
                } else {
                    MemberId::from_wire(1_000 * wiped + u64::from(ordinal)).unwrap()
                },
                role: if phase == MemberPhase::Member { role } else { RaftRole::None },
                term: Term(term),
                formed: formed && !blank,
                commit: Index(1_000),
                applied: Index(applied),
                configuration_index: ConfigurationIndex(index),
                durable_configuration_index: ConfigurationIndex(durable),
                configuration,
                peers: peers.collect(),
                roster: roster(rostered),
                abandoned: if gave_up { [cluster(A)].into() } else { [].into() },
                staged: staged.filter(|_| phase == MemberPhase::Empty),
                ..empty(ordinal)
            }
        },
    )
}

fn a_pod(ordinal: u8) -> impl Strategy<Value = Option<Pod>> {
    let answer = prop_oneof![
        8 => report(ordinal).prop_map(|report| Answer::Report(Box::new(report))),
        1 => Just(Answer::Silent("timed out".to_owned())),
    ];
    let pod = (answer, prop_oneof![4 => Just(false), 1 => Just(true)], 0..600_u64);
    prop_oneof![
        9 => pod.prop_map(|(answer, outdated, seconds)| {
            let unhealthy_for = Duration::from_secs(seconds);
            Some(Pod { answer, outdated, unhealthy_for, stuck_for: Duration::ZERO, serves: false, containers_ready: true, lost_node: None })
        }),
        1 => Just(None),
    ]
}

fn register() -> impl Strategy<Value = Founding> {
    let permit = || {
        let size = prop_oneof![Just(1), Just(3), Just(5)];
        let staged = prop_oneof![2 => Just(None), 1 => file().prop_map(|(sha256, _)| Some(sha256))];
        (size, staged).prop_map(|(size, staged)| Permit { staged, ..permit(size) })
    };
    prop_oneof![
        2 => Just(Founding::None),
        1 => Just(Founding::Staging),
        2 => permit().prop_map(Founding::Permitted),
        1 => permit().prop_map(Founding::Abandoning),
        5 => Just(Founding::Latched(cluster(A))),
    ]
}

fn any_facts() -> impl Strategy<Value = Facts> {
    let pods = (a_pod(0), a_pod(1), a_pod(2), a_pod(3), a_pod(4));
    let marks = prop_oneof![9 => Just(false), 1 => Just(true)];
    let sizes = (prop_oneof![Just(1_u8), Just(3), Just(5)], 0..=PODS);
    let spec = (any::<bool>(), prop_oneof![4 => Just(false), 1 => Just(true)], restore());
    (register(), pods, sizes, marks, spec).prop_map(
        |(founding, (a, b, c, d, e), (replicas, pods_wanted), marked, (by_hand, hibernated, restore))| {
            let all = [a, b, c, d, e].into_iter().enumerate();
            let pods =
                all.filter_map(|(at, pod)| Some((PodId::main(u8::try_from(at).ok()?), pod?))).collect();
            let volume_clusters: BTreeMap<PodId, ClusterId> =
                if marked { [(PodId::main(1), cluster(A))].into() } else { [].into() };
            let repair = if by_hand { Repair::ByHand } else { Repair::After(Duration::from_secs(300)) };
            let found = with_pods_wanted(with_replicas(facts(3, founding, empty), replicas), pods_wanted);
            Facts { pods, volume_clusters, repair, hibernated, restore, ..found }
        },
    )
}

/// A cluster that is about to be founded: every pod that answers is empty and has forgotten what was given up.
fn newborn_facts() -> impl Strategy<Value = Facts> {
    any_facts().prop_map(|mut facts| {
        if matches!(facts.founding, Founding::Latched(_)) {
            facts.founding = Founding::Staging;
        }
        facts.pools[Pool::Main].pods_wanted = PODS;
        edit_all(&mut facts, |report| {
            (report.phase, report.cluster, report.formed) = (MemberPhase::Empty, None, false);
            report.abandoned = [cluster(A)].into();
        });
        facts
    })
}

/// A latched cluster of which every pod that answers is a member, to be scaled down.
fn latched_facts() -> impl Strategy<Value = Facts> {
    any_facts().prop_map(|mut facts| {
        facts.founding = Founding::Latched(cluster(A));
        facts.pools[Pool::Main].replicas = facts.pools[Pool::Main].replicas.min(3);
        facts.pools[Pool::Main].pods_wanted = PODS;
        let target = roster(facts.pools[Pool::Main].replicas);
        edit_all(&mut facts, |report| {
            report.phase = MemberPhase::Member;
            report.cluster = Some(cluster(A));
            report.formed = true;
            report.roster.clone_from(&target);
        });
        facts
    })
}

/// A cluster that serves, with members that halted, one on a lost node, and any marks on volumes.
fn wounded_facts() -> impl Strategy<Value = Facts> {
    let halted =
        proptest::collection::btree_map(0..PODS, proptest::sample::select(&FaultKind::ALL[..]), 0..3);
    let kept = proptest::collection::btree_set((0..PODS).prop_map(PodId::main), 0..2);
    (prop_oneof![Just(3_u8), Just(5)], halted, kept, 0..2 * PODS, 200..600_u64).prop_map(
        |(size, halted, kept, lost, seconds)| {
            let mut facts = Facts { kept, ..healthy(size) };
            for (pod, kind) in halted.into_iter().filter(|(pod, _)| *pod < size) {
                edit(&mut facts, pod, |report| {
                    (report.phase, report.fault_kind) = (MemberPhase::Faulted, kind)
                });
            }
            if lost < size {
                silence(&mut facts, lost);
                facts.pods.get_mut(&PodId::main(lost)).unwrap().lost_node = Some("node-7".to_owned());
            }
            facts.pods.values_mut().for_each(|pod| pod.unhealthy_for = Duration::from_secs(seconds));
            facts
        },
    )
}

/// A cluster at any point of a rolling update, with any pods ready, and perhaps a member that lags or is down.
fn rolling_facts() -> impl Strategy<Value = Facts> {
    let pods = proptest::collection::vec((any::<bool>(), proptest::bool::weighted(0.3)), usize::from(PODS));
    let standby = || prop_oneof![2 => Just(None), 2 => Just(Some(false)), 1 => Just(Some(true))];
    let sizes = prop_oneof![3 => Just(3_u8), 1 => Just(5)];
    (sizes, pods, standby(), standby(), 0..3 * PODS).prop_map(|(size, pods, spec, observed, trouble)| {
        let mut facts = healthy(size);
        for (pod, (outdated, ready)) in facts.pods.values_mut().zip(pods) {
            (pod.outdated, pod.containers_ready) = (outdated, ready);
        }
        facts.rollout =
            Rollout { active_standby: spec, observed_active_standby: observed, ..Rollout::default() };
        facts.pools[Pool::Main].mixed_templates = facts.pods.values().any(|pod| !pod.outdated);
        match (trouble / size, trouble % size) {
            (0, pod) => edit(&mut facts, pod, |report| report.applied = Index(1)),
            (1, pod) => {
                silence(&mut facts, pod);
                facts.pods.get_mut(&PodId::main(pod)).unwrap().unhealthy_for = Duration::from_secs(600);
            }
            _ => {}
        }
        facts
    })
}

fn only_what_is_proven_worthless_is_replaced(facts: &Facts) -> Result<(), TestCaseError> {
    if let Decision::Act(Step::ReplaceVolume { pod, .. }) = plan(facts) {
        let halted = facts
            .halted(RosterRole::Voter)
            .find(|(other, _)| *other == pod)
            .map(|(_, report)| report.fault_kind);
        prop_assert!(halted.is_none_or(|kind| kind == FaultKind::Damaged), "{pod:?} halted: {halted:?}");
        prop_assert!(!facts.kept.contains(&pod), "{pod:?} is kept");
        prop_assert!(facts.diverged(RosterRole::Voter).is_none(), "no quorum has everything");
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_register_only_ever_goes_a_lawful_way_and_nowhere_after_the_latch(facts in any_facts()) {
        if let Decision::Act(Step::WriteFounding { expected, next }) = plan(&facts) {
            prop_assert_eq!(&expected, &facts.founding);
            prop_assert!(expected.may_become(&next), "{} → {}", expected, next);
        }
    }

    #[test]
    fn nothing_is_permitted_unless_every_pod_answers_and_is_empty(facts in any_facts()) {
        if let Decision::Act(Step::WriteFounding { next: Founding::Permitted(permit), .. }) = plan(&facts) {
            prop_assert!(facts.silent().is_empty());
            let adopted = facts.reports().any(|(_, report)| report.cluster == Some(permit.cluster));
            if !adopted {
                prop_assert_eq!(permit.cluster, facts.fresh_cluster);
                prop_assert!(facts.reports().all(|(_, report)| report.phase == MemberPhase::Empty));
                prop_assert!(facts.volume_clusters.is_empty());
            }
        }
    }

    #[test]
    fn where_a_restore_is_wanted_or_was_begun_only_the_file_that_the_founder_has_is_permitted(
        facts in newborn_facts(),
    ) {
        if let Decision::Act(Step::WriteFounding { next: Founding::Permitted(permit), .. }) = plan(&facts) {
            let begun = matches!(&facts.founding, Founding::Abandoning(before) if before.staged.is_some());
            let founder = facts.report(PodId::main(0)).and_then(|report| report.staged.as_ref());
            let is_none = |restore: &&Restore| restore.staging == Staging::NoBackup && permit.staged.is_none();
            let restore = facts.restore.as_ref().filter(|restore| !is_none(restore));
            prop_assert_eq!(permit.staged.is_some(), restore.is_some() || begun);
            if let Some(restore) = restore {
                prop_assert!(founder.is_some_and(|staged| restore.wants(staged)));
                prop_assert_eq!(permit.staged, founder.map(|staged| staged.sha256));
            }
        }
    }

    #[test]
    fn a_founder_is_told_of_the_very_file_that_it_has_and_of_none_if_it_has_none(facts in any_facts()) {
        if let Decision::Act(Step::Found { pod, permit, .. }) = plan(&facts) {
            let staged = facts.report(pod).and_then(|report| report.staged.as_ref());
            prop_assert_eq!(permit.staged, staged.map(|staged| staged.sha256));
        }
    }

    #[test]
    fn no_disk_gets_a_snapshot_unless_the_register_says_so_and_no_cluster_is_there(facts in newborn_facts()) {
        if let Decision::Act(Step::Stage { pod, member }) = plan(&facts) {
            let begun = matches!(&facts.founding, Founding::Abandoning(before) if before.staged.is_some());
            prop_assert!(begun || facts.founding == Founding::Staging, "{}", facts.founding);
            prop_assert!(facts.restore.is_some() && facts.silent().is_empty());
            prop_assert!(facts.reports().all(|(_, report)| report.phase == MemberPhase::Empty));
            prop_assert_eq!(facts.report(pod).map(|report| report.member), Some(member));
        }
    }

    #[test]
    fn no_disk_is_told_to_forget_the_latched_cluster_or_one_that_any_member_says_served(facts in any_facts()) {
        if let Decision::Act(Step::Abandon { pod, cluster }) = plan(&facts) {
            prop_assert_ne!(&facts.founding, &Founding::Latched(cluster));
            prop_assert!(facts.report(pod).is_some());
            let served = facts.reports().any(|(_, report)| report.formed && report.cluster == Some(cluster));
            prop_assert!(!served, "a member says that {} served", cluster);
        }
    }

    #[test]
    fn no_pod_goes_while_a_member_that_stays_has_it_in_its_configuration(facts in latched_facts()) {
        if let Decision::Act(Step::SetPods { pool: Pool::Main, from, to }) = plan(&facts) {
            prop_assert!(to < from);
            for (_, report) in facts.reports().filter(|(pod, _)| pod.ordinal < to) {
                for gone in to..from {
                    prop_assert!(!report.configuration.names(member(gone)), "orders-{gone} is in {report:?}");
                }
            }
        }
    }

    #[test]
    fn pods_go_only_with_a_majority_of_those_that_stay_on_disk(facts in latched_facts()) {
        only_what_is_proven_worthless_is_replaced(&facts)?;
        if let Decision::Act(Step::SetPods { .. } | Step::ReplaceVolume { .. }) = plan(&facts) {
            let Some((_, leader)) = facts.leader_of(cluster(A)) else {
                // What is left of a lost quorum stops with all its volumes.
                let stops = matches!(plan(&facts), Decision::Act(Step::SetPods { to: 0, .. }));
                prop_assert!(facts.hibernated && stops);
                return Ok(());
            };
            let voters = &leader.configuration.voters;
            let durable = facts.reports().filter(|(_, report)| {
                voters.contains(&report.member)
                    && report.configuration_index >= leader.configuration_index
                    && report.durable_configuration_index >= leader.configuration_index
            });
            prop_assert!(durable.count() > voters.len() / 2);
        }
    }

    #[test]
    fn no_volume_that_may_be_the_only_copy_is_replaced_without_a_person(facts in wounded_facts()) {
        only_what_is_proven_worthless_is_replaced(&facts)?;
    }

    #[test]
    fn before_the_latch_pods_are_only_ever_added(mut facts in any_facts()) {
        if matches!(facts.founding, Founding::Latched(_)) {
            facts.founding = Founding::None;
        }
        if let Decision::Act(Step::SetPods { pool: Pool::Main, from, to }) = plan(&facts) {
            prop_assert!(to > from);
        }
    }

    #[test]
    fn the_same_facts_give_the_same_decision(facts in any_facts()) {
        prop_assert_eq!(plan(&facts), plan(&facts.clone()));
    }

    #[test]
    fn paused_never_acts(mut facts in any_facts()) {
        facts.paused = true;
        prop_assert_eq!(plan(&facts), Decision::Wait(Wait::Paused));
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2_000, failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default()
    })]

    #[test]
    fn the_last_ready_pod_never_gets_a_template_that_is_not_ready_unless_active_standby(facts in rolling_facts()) {
        let standby = facts.rollout.active_standby.or(facts.rollout.observed_active_standby) == Some(true);
        if let Decision::Act(Step::RestartPod { pod } | Step::Transfer { pod, .. }) = plan(&facts) {
            let restarted = &facts.pods[&pod];
            let another_is_ready = facts.pods.iter().any(|(other, fact)| *other != pod && fact.containers_ready);
            prop_assert!(standby || another_is_ready || !(restarted.serves && restarted.containers_ready));
        }
    }

    #[test]
    fn no_serving_pod_gets_a_template_that_fails_wherever_it_runs_unless_active_standby(facts in rolling_facts()) {
        let standby = facts.rollout.active_standby.or(facts.rollout.observed_active_standby) == Some(true);
        let updated: Vec<&Pod> = facts.pods.values().filter(|pod| !pod.outdated).collect();
        let fails = !updated.is_empty() && updated.iter().all(|pod| !pod.containers_ready);
        if let Decision::Act(Step::RestartPod { pod }) = plan(&facts) {
            prop_assert!(standby || !fails || !facts.pods[&pod].serves);
        }
    }
}
