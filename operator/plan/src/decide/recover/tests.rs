use super::check::REVISION_STEP;
use super::*;
use crate::decide::fixture::*;
use crate::decide::plan;
use crate::facts::{Exclusions, Previous, Survivor};
use crate::facts::{Report, Restore, Staged, Staging};
use crate::founding::Founding;
use crate::ids::{Index, PodId, Pool, Sha256, Term};
use crate::keep;
use crate::recovery::{Request, Verification};

const NEW: u64 = 0xf;

fn request(lost: &[u8]) -> Request {
    let lost = lost.iter().map(|pod| format!("orders-{pod}")).collect();
    Request { attempt: 1, cluster: cluster(A), backup: None, lost, exclude: None, cancel: false }
}

/// A restarted pod. Its volume has the old cluster's log up to `last`, or nothing.
fn restarted_pod(ordinal: u8, size: u8, last: Option<(u64, u64)>) -> Report {
    let survivor = last.map(|(term, index)| Survivor {
        member: member(ordinal),
        last: (Term(term), Index(index)),
        commit: Index(index),
        revision: index.cast_signed(),
        configuration: serving(ordinal, size).configuration,
        has_halted: false,
    });
    let previous = Previous { cluster: cluster(A), data: survivor.ok_or_else(|| "no data".to_owned()) };
    Report { member: member(ordinal + 50), previous: Some(previous), ..empty(ordinal) }
}

fn file(source: &str) -> Staged {
    Staged { sha256: Sha256([7; 32]), source: source.to_owned(), bytes: 1, keys: 1, revision: 5 }
}

/// Kubernetes and the sidecars, as far as a recovery sees them.
#[derive(Clone)]
struct World {
    facts: Facts,
    /// What each volume has after it is mounted again.
    volumes: Vec<Option<(u64, u64)>>,
    first_revision: Option<i64>,
}

impl World {
    /// Only the last pod runs a member, and the others were confirmed as lost.
    fn new(volumes: &[Option<(u64, u64)>]) -> Self {
        let size = u8::try_from(volumes.len()).unwrap();
        let before = |pod| if pod == size - 1 { serving(pod, size) } else { empty(pod) };
        let mut facts = facts(size, Founding::Latched(cluster(A)), before);
        facts.recovery.request = Some(request(&(0..size - 1).collect::<Vec<_>>()));
        Self { facts, volumes: volumes.to_vec(), first_revision: None }
    }

    fn record(&self) -> &Record {
        self.facts.recovery.record.as_ref().unwrap()
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "a recovery must take no other step")]
    fn apply(&mut self, step: Step) {
        let facts = &mut self.facts;
        match step {
            Step::Recover(RecoveryStep::Record(record)) => {
                facts.founding = record.register().unwrap_or_else(|| facts.founding.clone());
                facts.recovery.record = Some(*record);
            }
            Step::Recover(RecoveryStep::Verify { .. }) => facts.recovery.verification = Verification::Passed,
            Step::SetPods { to, .. } if to == facts.pools[Pool::Main].pods_wanted => {}
            Step::SetPods { to, .. } => {
                let start =
                    |(at, last): (u8, &Option<_>)| (PodId::main(at), pod(restarted_pod(at, to, *last)));
                (facts.pools[Pool::Main].pods_wanted, facts.pods) =
                    (to, (0..to).zip(&self.volumes).map(start).collect());
            }
            Step::Recover(RecoveryStep::StagePrevious { pod, source, .. }) => {
                edit(facts, pod.ordinal, |report| report.staged = Some(file(&source)));
            }
            Step::Stage { pod, .. } => {
                edit(facts, pod.ordinal, |report| report.staged = Some(file("backup")))
            }
            Step::Found { pod, permit, revision_bump, .. } => edit(facts, pod.ordinal, |report| {
                if let Some(staged) = report.staged.take() {
                    assert_eq!(permit.staged, Some(staged.sha256));
                    self.first_revision = Some(staged.revision + revision_bump);
                    (report.phase, report.cluster) = (MemberPhase::Member, Some(permit.cluster));
                    report.configuration.voters.insert(report.member);
                }
            }),
            other => panic!("{other:?}"),
        }
    }

    /// Takes up to `steps` steps, and returns what it stopped at: `None` if the recovery is over.
    fn run(&mut self, steps: usize) -> Option<Decision> {
        for _ in 0..steps {
            match recover(&self.facts)? {
                Decision::Act(step) => self.apply(step),
                wait @ (Decision::Wait(_) | Decision::Settled) => return Some(wait),
            }
        }
        recover(&self.facts)
    }

    fn finish(&mut self) -> Stage {
        assert_eq!(self.run(30), None);
        self.record().stage
    }

    fn blocked(&mut self) -> String {
        let found = self.run(30);
        let Some(Decision::Wait(Wait::RecoveryBlocked { why })) = found else { panic!("{found:?}") };
        why
    }

    fn ask_again(&mut self, change: impl FnOnce(&mut Request)) {
        let mut request = self.facts.recovery.request.clone().unwrap_or_else(|| request(&[]));
        request.attempt = self.record().attempt + 1;
        change(&mut request);
        self.facts.recovery.request = Some(request);
    }
}

const ONE_LEFT: [Option<(u64, u64)>; 3] = [None, None, Some((4, 90))];
/// Record, stop, record, start, export, record, bootstrap, record.
const STEPS: usize = 8;

#[test]
fn every_step_may_be_repeated_and_the_request_may_vanish_once_it_is_recorded() {
    for interrupted in 0..STEPS {
        let mut world = World::new(&ONE_LEFT);
        let Some(Decision::Act(step)) = world.run(interrupted) else {
            panic!("over after {interrupted} steps")
        };
        assert_eq!(world.facts.founding, Founding::Latched(cluster(A)));
        world.apply(step.clone());
        world.apply(step);
        if interrupted % 2 == 0 {
            // A GitOps tool replaces the manifest, and may set anything in the spec.
            (world.facts.recovery.request, world.facts.hibernated) = (None, true);
        }
        assert_eq!(world.finish(), Stage::Complete);
        assert_eq!(world.facts.founding, Founding::Latched(cluster(NEW)));
        assert_eq!(
            (&world.record().retired, world.first_revision),
            (&vec![cluster(A)], Some(90 + REVISION_STEP))
        );
    }
}

#[test]
fn a_cancellation_at_any_step_keeps_the_old_cluster() {
    for steps in 1..STEPS {
        let mut world = World::new(&ONE_LEFT);
        world.run(steps);
        let permitted: Vec<_> = world.record().permit.iter().map(|permit| permit.cluster).collect();
        world.ask_again(|request| request.cancel = true);
        assert_eq!(world.finish(), Stage::Canceled, "after {steps} steps");
        assert_eq!(world.facts.founding, Founding::Latched(cluster(A)));
        assert_eq!((&world.record().retired, world.record().resumed), (&permitted, Some(cluster(A))));
        assert_eq!(plan(&world.facts), Decision::Act(Step::SetPods { pool: Pool::Main, from: 0, to: 3 }));
    }
}

#[test]
fn nothing_happens_without_a_current_request() {
    let mut world = World::new(&ONE_LEFT);
    let stale = [Request { cluster: cluster(B), ..request(&[]) }, Request { attempt: 2, ..request(&[]) }];
    for request in stale.map(Some).into_iter().chain([None]) {
        world.facts.recovery.request = request;
        assert_eq!(recover(&world.facts), None);
    }
}

#[test]
fn a_request_is_refused_once_while_a_quorum_responds_or_the_survivor_would_vanish() {
    let mut healthy = World { facts: healthy(3), ..World::new(&ONE_LEFT) };
    healthy.facts.recovery.request = Some(request(&[0, 1]));
    let mut deleted = World::new(&ONE_LEFT);
    deleted.facts.terminating.insert(PodId::main(2));
    for mut world in [healthy, deleted] {
        assert_eq!(world.finish(), Stage::Refused);
        assert!(world.facts.pools[Pool::Main].pods_wanted == 3 && world.record().retired.is_empty());
        world.facts.terminating.clear();
        silence(&mut world.facts, 0);
        silence(&mut world.facts, 1);
        assert_eq!(recover(&world.facts), None, "a later outage must not revive the request");
    }
}

#[test]
fn a_volume_that_was_only_unmounted_restores_the_quorum_instead() {
    let mut world = World::new(&[None, Some((4, 80)), Some((4, 90))]);
    assert_eq!(world.finish(), Stage::Canceled);
    assert_eq!((world.record().resumed, world.first_revision), (Some(cluster(A)), None));
}

#[test]
fn halted_members_and_half_of_a_joint_configuration_are_no_quorum() {
    let changes: [fn(&mut Survivor); 2] = [
        |survivor| survivor.has_halted = true,
        |survivor| survivor.configuration.voters_outgoing = [2, 3, 4].map(member).into(),
    ];
    for change in changes {
        let mut world = World::new(&[None, Some((4, 80)), Some((4, 90))]);
        world.run(4);
        edit(&mut world.facts, 2, |report| change(report.previous.as_mut().unwrap().data.as_mut().unwrap()));
        assert_eq!(world.finish(), Stage::Complete);
    }
}

#[test]
fn the_highest_term_wins_even_on_a_volume_that_was_given_up() {
    let mut world = World::new(&[None, Some((5, 80)), None, None, Some((4, 90))]);
    assert_eq!(world.finish(), Stage::Complete);
    assert_eq!(world.record().permit.as_ref().unwrap().founder, "orders-1");
    assert_eq!(world.first_revision, Some(90 + REVISION_STEP));
}

#[test]
fn a_pod_that_was_not_given_up_is_never_skipped() {
    let mut world = World::new(&[None, None, None, Some((4, 80)), Some((4, 90))]);
    world.run(4);
    silence(&mut world.facts, 4);
    assert!(matches!(world.run(9), Some(Decision::Wait(Wait::Recovering { .. }))));
    world.facts.recovery.elapsed = PATIENCE;
    assert!(world.blocked().contains("--lost orders-4"));
    world.volumes[4] = None;
    world.ask_again(|_| {});
    assert!(world.blocked().contains("orders-4 may have the newest data, but no data"));
    world.ask_again(|request| drop(request.lost.replace("orders-4".to_owned())));
    assert_eq!(world.finish(), Stage::Complete);
}

#[test]
fn no_empty_cluster_is_founded() {
    let mut world = World::new(&[None, None, None]);
    world.facts.recovery.request = Some(request(&[0, 1, 2]));
    assert!(world.blocked().contains("--from-backup"));
    let mut replaced = World::new(&ONE_LEFT);
    replaced.run(6);
    replaced.volumes[2] = None;
    edit(&mut replaced.facts, 2, |report| {
        *report = Report { member: member(99), ..restarted_pod(2, 3, None) }
    });
    assert!(replaced.blocked().contains("--lost orders-2"));
    assert_eq!(replaced.record().retired, [cluster(NEW), cluster(A)]);
}

#[test]
fn only_pods_that_were_given_up_are_force_deleted() {
    let mut world = World { facts: with_learners(healthy(3), 1), ..World::new(&ONE_LEFT) };
    world.facts.recovery.request = Some(Request { backup: Some("nightly".to_owned()), ..request(&[0]) });
    world.run(2);
    world.facts.pools[Pool::Main].pods_wanted = 0;
    assert_eq!(plan(&world.facts), Decision::Act(Step::SetPods { pool: Pool::Learners, from: 1, to: 0 }));
    world.facts.pools[Pool::Learners] = Default::default();
    world.facts.pods.retain(|pod, _| pod.votes());
    world.facts.pods.get_mut(&PodId::main(1)).unwrap().lost_node = Some("node-1".to_owned());
    assert!(world.blocked().contains("--lost orders-1"));
    world.facts.pods.get_mut(&PodId::main(0)).unwrap().lost_node = Some("node-0".to_owned());
    assert_eq!(
        plan(&world.facts),
        Decision::Act(Step::Recover(RecoveryStep::ForceDelete { pod: PodId::main(0) }))
    );
}

#[test]
fn a_sidecar_that_ignores_the_recovery_blocks_it() {
    let mut world = World::new(&ONE_LEFT);
    world.run(4);
    edit(&mut world.facts, 0, |report| *report = serving(0, 3));
    assert!(world.blocked().contains("spec.sidecar.image"));
    edit(&mut world.facts, 0, |report| *report = empty(0));
    world.facts.recovery.elapsed = PATIENCE;
    assert!(world.blocked().contains("spec.sidecar.image"));
}

#[test]
fn the_learners_start_again_after_a_cancellation_without_a_leader() {
    let mut world = World::new(&[None, Some((4, 80)), Some((4, 90))]);
    assert_eq!(world.finish(), Stage::Canceled);
    world.facts.pools[Pool::Main].pods_wanted = 3;
    world.facts.pools[Pool::Learners].replicas = 2;
    assert_eq!(plan(&world.facts), Decision::Act(Step::SetPods { pool: Pool::Learners, from: 0, to: 2 }));
}

#[test]
fn a_rollback_starts_beyond_every_earlier_revision() {
    let mut world = World { facts: healthy(3), ..World::new(&[Some((4, 90)); 3]) };
    let restore = |staging| Restore { source: "backup".to_owned(), staging, ..Restore::default() };
    world.facts.restore = Some(restore(Staging::Failed("access denied".to_owned())));
    world.facts.recovery.request = Some(Request { backup: Some("nightly".to_owned()), ..request(&[]) });
    assert!(world.blocked().contains("access denied"));
    world.facts.restore = Some(restore(Staging::Idle));
    world.facts.recovery.record.as_mut().unwrap().revision = 7 * REVISION_STEP;
    assert_eq!((world.finish(), world.first_revision), (Stage::Complete, Some(8 * REVISION_STEP)));
}

#[test]
fn the_old_volume_of_an_absent_pod_is_kept() {
    let mut world = World::new(&ONE_LEFT);
    world.facts.volume_clusters = [(PodId::main(0), cluster(A)), (PodId::main(2), cluster(A))].into();
    world.finish();
    silence(&mut world.facts, 0);
    assert_eq!(
        keep::changes(&world.facts),
        [(PodId::main(0), Some(format!("RETIRED/{}", cluster(A))))].into()
    );
}

fn rollback(exclude: Option<Exclusions>) -> World {
    let mut world = World { facts: healthy(3), ..World::new(&[Some((4, 90)); 3]) };
    world.facts.restore = Some(Restore { source: "backup".to_owned(), ..Restore::default() });
    world.facts.recovery.request =
        Some(Request { backup: Some("nightly".to_owned()), exclude, ..request(&[]) });
    world
}

#[test]
fn nothing_is_recorded_or_stopped_until_the_backup_is_verified() {
    let mut world = rollback(None);
    assert!(matches!(plan(&world.facts), Decision::Act(Step::Recover(RecoveryStep::Verify { .. }))));
    world.facts.recovery.verification = Verification::Running;
    assert!(matches!(plan(&world.facts), Decision::Wait(Wait::Recovering { .. })));
    let mut scaled = world.facts.clone();
    scaled.pools[Pool::Main].replicas = 5;
    assert!(matches!(plan(&scaled), Decision::Act(Step::Admit { .. })), "the old cluster is still managed");
    world.facts.recovery.verification = Verification::Failed("no such file".to_owned());
    assert_eq!((world.finish(), world.record().message.as_str()), (Stage::Refused, "no such file"));
    assert!(world.record().retired.is_empty() && plan(&world.facts) == Decision::Settled);
}

#[test]
fn an_old_sidecar_refuses_exclusions_before_pods_stop_or_blocks_before_the_bootstrap() {
    let leased = Exclusions { leased_keys: true, ..Exclusions::default() };
    let make_old =
        |world: &mut World| edit_all(&mut world.facts, |report| report.version = "0.4.0".to_owned());
    for (exclude, stage) in [(leased.clone(), Stage::Refused), (Exclusions::default(), Stage::Complete)] {
        let mut world = rollback(Some(exclude));
        make_old(&mut world);
        assert_eq!(world.finish(), stage);
        let message = &world.record().message;
        assert_eq!(message.contains("set spec.hibernated to true"), stage == Stage::Refused, "{message}");
    }
    // Without a quorum, only the recovery can give outdated pods the new image.
    let mut world = World::new(&ONE_LEFT);
    world.facts.recovery.request.as_mut().unwrap().exclude = Some(leased.clone());
    make_old(&mut world);
    world.facts.pods.values_mut().for_each(|pod| pod.outdated = true);
    world.run(4);
    make_old(&mut world);
    assert!(world.blocked().contains("update spec.sidecar.image"));
    edit_all(&mut world.facts, |report| {
        (report.version, report.excluded_keys) = ("0.5.0".to_owned(), Some(4));
    });
    assert!(matches!(world.run(1), Some(Decision::Act(Step::Found { exclude, .. })) if exclude == leased));
    assert!(world.finish() == Stage::Complete && world.record().message.ends_with("excluded keys: 4"));
}

#[test]
fn a_sidecar_whose_version_cannot_be_read_is_not_trusted_with_exclusions() {
    let leased = Exclusions { leased_keys: true, ..Exclusions::default() };
    for version in ["", "v0.4.0", "1"] {
        let obscure =
            |world: &mut World| edit_all(&mut world.facts, |report| report.version = version.to_owned());
        for (exclude, stage) in [(leased.clone(), Stage::Refused), (Exclusions::default(), Stage::Complete)] {
            let mut world = rollback(Some(exclude));
            obscure(&mut world);
            assert_eq!(world.finish(), stage, "{version:?}");
            let message = &world.record().message;
            assert_eq!(message.contains("which cannot be read"), stage == Stage::Refused, "{message}");
        }
        let mut world = World::new(&ONE_LEFT);
        world.facts.recovery.request.as_mut().unwrap().exclude = Some(leased.clone());
        world.run(4);
        obscure(&mut world);
        assert!(world.blocked().contains("which cannot be read"), "{version:?}");
    }
}

#[test]
fn the_first_revision_is_the_floor_unless_the_clock_is_behind_the_data() {
    let now = 1_800_000_000_000_000;
    for (earlier, first) in [(0, now), (now - 1, now), (now, now + REVISION_STEP)] {
        let mut world = World::new(&ONE_LEFT);
        world.facts.revision_floor = now;
        world.run(1);
        world.facts.recovery.record.as_mut().unwrap().revision = earlier;
        assert_eq!((world.finish(), world.first_revision), (Stage::Complete, Some(first)));
    }
}

#[test]
fn a_cancellation_without_a_recovery_restarts_nothing_unless_a_pod_lacks_its_data() {
    let mut silent = healthy(3);
    (0..2).for_each(|pod| silence(&mut silent, pod));
    for facts in [healthy(3), silent] {
        let mut world = World { facts, ..World::new(&ONE_LEFT) };
        world.facts.recovery.request = Some(Request { cancel: true, ..request(&[]) });
        assert_eq!((world.finish(), world.facts.pools[Pool::Main].pods_wanted), (Stage::Refused, 3));
    }
}
