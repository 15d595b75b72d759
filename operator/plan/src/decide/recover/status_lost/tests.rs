//! Loses the status after every step of a recovery, with every subset of the pods restarted, and then tries each command.

use std::collections::BTreeMap;

use super::*;
use crate::decide::fixture::*;
use crate::decide::{RecoveryStep, plan};
use crate::facts::{MemberPhase, Previous, RaftRole, Report, Restore, Staged, Survivor};
use crate::ids::{Index, Pool, Sha256, Term, quorum};
use crate::keep;
use crate::recovery::{Recovery, Request, Stage, Verification};

/// A volume, with the directories of a sidecar and the annotations of its PVC.
#[derive(Clone, Debug, Default)]
struct Volume {
    data: Option<ClusterId>,
    set_aside: BTreeSet<ClusterId>,
    staged: Option<Staged>,
    /// Its pod cannot be created.
    is_absent: bool,
    /// The cluster that its running pod's template retires last.
    previous: Option<ClusterId>,
    kept_for: Option<ClusterId>,
}

#[derive(Clone, Debug)]
struct World {
    facts: Facts,
    volumes: Vec<Volume>,
    /// The clusters that have served clients.
    formed: BTreeSet<ClusterId>,
    /// Bit N: pod N starts when it is wanted.
    starting: u8,
}

impl World {
    /// `D`: a volume with the old cluster's data. `A`: the same, but its pod is absent. `E`: a new, empty volume.
    fn new(volumes: &str) -> Self {
        let volume = |kind| Volume {
            data: (kind != 'E').then(|| cluster(A)),
            is_absent: kind == 'A',
            ..Volume::default()
        };
        let volumes: Vec<Volume> = volumes.chars().map(volume).collect();
        let mut facts = healthy(u8::try_from(volumes.len()).unwrap());
        facts.volume_clusters =
            (0..).zip(&volumes).filter_map(|(at, it)| Some((PodId::main(at), it.data?))).collect();
        facts.pods.clear();
        let mut world = Self { facts, volumes, formed: [cluster(A)].into(), starting: u8::MAX };
        world.observe();
        world
    }

    /// What `DataDir::open_unless_retired` does with the variables of the pod template.
    fn start(&mut self, at: u8) {
        let Facts { recovery, founding, .. } = &self.facts;
        let (mut retired, resumed) =
            recovery.record.clone().map(|it| (it.retired, it.resumed)).unwrap_or_default();
        if retired.is_empty() && resumed.is_none() {
            retired.extend(recovery.retired.iter().find(|kept| Some(**kept) != founding.cluster()));
        }
        assert!(resumed.is_none_or(|resumed| !retired.contains(&resumed)), "the sidecar would not start");
        let volume = &mut self.volumes[usize::from(at)];
        volume.set_aside.extend(volume.data.take_if(|data| retired.contains(data)));
        if volume.data.is_none() && resumed.is_some_and(|resumed| volume.set_aside.remove(&resumed)) {
            (volume.data, volume.staged) = (resumed, None);
        }
        volume.previous = retired.last().copied();
        self.facts.pods.insert(PodId::main(at), pod(empty(at)));
    }

    fn report(&self, at: u8) -> Report {
        let (volume, size) = (&self.volumes[usize::from(at)], self.facts.pools[Pool::Main].replicas);
        let previous = volume.previous.map(|old| {
            let survivor = Survivor {
                member: member(at),
                last: (Term(4), Index(90)),
                commit: Index(90),
                revision: 90,
                configuration: serving(at, size).configuration,
                has_halted: false,
            };
            let data =
                volume.set_aside.contains(&old).then_some(survivor).ok_or_else(|| "no data".to_owned());
            Previous { cluster: old, data }
        });
        let mut report =
            Report { member: member(at + 50), staged: volume.staged.clone(), previous, ..empty(at) };
        if volume.data == Some(cluster(A)) {
            let running = self.running(cluster(A));
            let leads = running.len() >= quorum(usize::from(size)) && running[0] == at;
            report = Report {
                role: if leads { RaftRole::Leader } else { RaftRole::Follower },
                ..serving(at, size)
            };
        } else if let Some(new) = volume.data {
            (report.phase, report.cluster, report.role) = (MemberPhase::Member, Some(new), RaftRole::Leader);
            report.formed = self.formed.contains(&new);
            report.configuration.voters.insert(report.member);
        }
        report
    }

    fn running(&self, cluster: ClusterId) -> Vec<u8> {
        let pods = self.facts.pods.keys().map(|pod| pod.ordinal);
        pods.filter(|at| self.volumes[usize::from(*at)].data == Some(cluster)).collect()
    }

    /// Starts the wanted pods, asks them, and annotates the PVCs as a reconcile does before its step.
    fn observe(&mut self) {
        for at in 0..self.facts.pools[Pool::Main].pods_wanted {
            let may_start = self.starting & (1 << at) != 0 && !self.volumes[usize::from(at)].is_absent;
            if may_start && !self.facts.pods.contains_key(&PodId::main(at)) {
                self.start(at);
            }
        }
        let pods: BTreeMap<_, _> =
            self.facts.pods.keys().map(|at| (*at, pod(self.report(at.ordinal)))).collect();
        self.facts.pods = pods;
        for (at, mark) in keep::changes(&self.facts) {
            let kept_for = mark.and_then(|mark| mark.strip_prefix("RETIRED/")?.parse().ok());
            self.volumes[usize::from(at.ordinal)].kept_for = kept_for;
        }
        let kept = || (0..).zip(&self.volumes).filter_map(|(at, it)| Some((PodId::main(at), it.kept_for?)));
        (self.facts.kept, self.facts.recovery.retired) = kept().unzip();
        if let Founding::Latched(cluster) = self.facts.founding {
            let marks: Vec<_> =
                self.running(cluster).into_iter().map(|at| (PodId::main(at), cluster)).collect();
            self.facts.volume_clusters.extend(marks);
        }
    }

    /// Takes one step. False if there is none, or if the step is ordinary work on a cluster that serves.
    #[allow(clippy::wildcard_enum_match_arm, reason = "other steps are not modeled")]
    fn step(&mut self) -> bool {
        self.observe();
        let Decision::Act(step) = plan(&self.facts) else { return false };
        let file = |source: &str| Staged {
            sha256: Sha256([7; 32]),
            source: source.to_owned(),
            bytes: 1,
            keys: 1,
            revision: 5,
        };
        let (facts, volumes) = (&mut self.facts, &mut self.volumes);
        match step {
            Step::WriteFounding { next, .. } => {
                assert!(next.is_latched(), "a cluster is bootstrapped over the old one: {next}");
                facts.founding = next;
            }
            Step::Recover(RecoveryStep::Record(record)) => {
                facts.founding = record.register().unwrap_or_else(|| facts.founding.clone());
                (facts.recovery.record, facts.recovery.request) = (Some(*record), None);
            }
            Step::Recover(RecoveryStep::Verify { .. }) => facts.recovery.verification = Verification::Passed,
            Step::Recover(RecoveryStep::StagePrevious { pod, source, .. }) => {
                volumes[usize::from(pod.ordinal)].staged = Some(file(&source));
            }
            Step::Stage { pod, .. } => volumes[usize::from(pod.ordinal)].staged = Some(file("backup")),
            Step::SetPods { to, .. } => {
                facts.pools[Pool::Main].pods_wanted = to;
                facts.pods.retain(|pod, _| pod.ordinal < to);
            }
            Step::Found { pod, permit, .. } => {
                (volumes[usize::from(pod.ordinal)].data, volumes[usize::from(pod.ordinal)].staged) =
                    (Some(permit.cluster), None);
                facts.fresh_cluster = cluster(permit.cluster.get() + 1);
            }
            Step::Abandon { pod, cluster } => {
                assert!(!self.formed.contains(&cluster), "a cluster that has served is abandoned");
                volumes[usize::from(pod.ordinal)].data = None;
            }
            Step::Form { cluster, .. } => drop(self.formed.insert(cluster)),
            _ => return false,
        }
        true
    }

    fn settle(&mut self) {
        assert!((0..40).any(|_| !self.step()), "the plan does not come to rest");
    }

    /// The request of `kubectl outrigger recover`, which gives up the pods without data.
    fn request(&mut self, backup: Option<&str>, cancel: bool) {
        let is_lost = |it: &Volume| {
            it.is_absent || (it.data != Some(cluster(A)) && !it.set_aside.contains(&cluster(A)))
        };
        let lost =
            (0..).zip(&self.volumes).filter(|(_, it)| is_lost(it)).map(|(at, _)| format!("orders-{at}"));
        self.facts.restore = backup.map(|_| Restore { source: "backup".to_owned(), ..Restore::default() });
        self.facts.recovery.elapsed = STARTS_WITHIN;
        self.facts.recovery.request = Some(Request {
            attempt: 1,
            cluster: cluster(A),
            backup: backup.map(str::to_owned),
            lost: lost.collect(),
            exclude: None,
            cancel,
        });
    }

    /// The RaftCluster is deleted and applied again.
    fn lose_status(&mut self) {
        let facts = &mut self.facts;
        facts.recovery = Recovery { retired: facts.recovery.retired.clone(), ..Recovery::default() };
        (facts.founding, facts.pools[Pool::Main].pods_wanted, facts.restore) = (Founding::None, 0, None);
        facts.pods.clear();
        self.starting = u8::MAX;
        self.settle();
    }

    fn after(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut world = self.clone();
        change(&mut world);
        world.settle();
        world
    }

    fn serves(&self) -> Option<ClusterId> {
        let cluster = self.facts.founding.cluster()?;
        self.facts.leader_of(cluster).is_some_and(|(_, leader)| leader.formed).then_some(cluster)
    }
}

/// Each state in which the status can be lost, with its description.
fn interruptions() -> Vec<(String, World)> {
    let mut found = Vec::new();
    let of_backup = ["D", "DDD", "DAD", "EEA"].map(|volumes| (volumes, Some("nightly")));
    for (volumes, backup) in
        of_backup.into_iter().chain(["DAA", "EED", "ADE", "AEDDA"].map(|volumes| (volumes, None)))
    {
        for (steps, starting, cancels) in
            (0..16).flat_map(|steps| (0..16).map(move |n| (steps, n / 2, n % 2 == 1)))
        {
            let mut world = World::new(volumes);
            world.request(backup, false);
            world.starting = starting | !7;
            (0..steps).for_each(|_| _ = world.step());
            if cancels && let Some(attempt) = world.facts.recovery.active().map(|active| active.attempt + 1) {
                world.request(None, true);
                world.facts.recovery.request.as_mut().unwrap().attempt = attempt;
                (0..=steps % 3).for_each(|_| _ = world.step());
            }
            world.observe();
            let stage = world.facts.recovery.record.as_ref().map(|record| record.stage);
            found.push((
                format!("{stage:?}: {volumes} from {backup:?} after {steps} steps, pods {starting:03b}"),
                world,
            ));
        }
    }
    found
}

#[test]
fn every_command_works_wherever_the_status_is_lost() {
    let mut stages = BTreeSet::new();
    for (what, mut world) in interruptions() {
        let (stage, before) =
            (world.facts.recovery.record.clone().map(|it| it.stage), world.facts.founding.clone());
        stages.insert(format!("{stage:?}"));
        world.lose_status();
        let hibernated = world.after(|world| world.facts.hibernated = true);
        if stage == Some(Stage::Complete) {
            assert_eq!((&world.facts.founding, world.serves()), (&before, before.cluster()), "{what}");
            assert_eq!(world.running(cluster(A)), [], "{what}: the replaced cluster runs again");
            continue;
        }
        assert!(world.facts.founding.cluster().is_none_or(|adopted| adopted == cluster(A)), "{what}");
        let has_data = |it: &&Volume| {
            !it.is_absent && (it.data == Some(cluster(A)) || it.set_aside.contains(&cluster(A)))
        };
        let (survivors, needed) =
            (world.volumes.iter().filter(has_data).count(), quorum(world.volumes.len()));

        let rolled_back = world.after(|world| world.request(Some("nightly"), false));
        assert!(
            rolled_back.serves().is_some_and(|new| new != cluster(A)),
            "{what}: {:?}",
            plan(&rolled_back.facts)
        );
        if world.serves().is_some() || survivors == 0 {
            continue;
        }
        assert_eq!(hibernated.facts.pools[Pool::Main].pods_wanted, 0, "{what}");
        let canceled = world.after(|world| world.request(None, true));
        assert_eq!(canceled.facts.founding, Founding::Latched(cluster(A)), "{what}");
        assert_eq!(canceled.running(cluster(A)).len(), survivors, "{what}");
        let recovered = world.after(|world| world.request(None, false));
        let keeps_its_id = recovered.serves().map(|serving| serving == cluster(A));
        assert_eq!(keeps_its_id, Some(survivors >= needed), "{what}: {:?}", plan(&recovered.facts));
    }
    assert_eq!(stages.len(), 7, "every stage but Refused, and no record: {stages:?}");
}

#[test]
fn one_member_and_its_pvc_commit_the_cluster_once_the_other_pods_had_time_to_start() {
    let mut world = World::new("DAA");
    world.lose_status();
    assert!(matches!(plan(&world.facts), Decision::Wait(Wait::QuorumSilent { .. })));
    let mut facts = Facts { founding: Founding::None, ..world.facts };
    facts.pods.insert(PodId::main(1), pod(empty(1)));
    silence(&mut facts, 1);
    assert_eq!(adopt(&facts), None);
    facts.pods.get_mut(&PodId::main(1)).unwrap().unhealthy_for = STARTS_WITHIN;
    assert_eq!(adopt(&facts), Some(commit(&facts, cluster(A))));
    let changes: [fn(&mut Facts); 3] = [
        |facts| _ = facts.terminating.insert(PodId::main(0)),
        |facts| _ = facts.volume_clusters.insert(PodId::main(2), cluster(B)),
        |facts| _ = facts.recovery.retired.insert(cluster(A)),
    ];
    for change in changes {
        let mut doubtful = facts.clone();
        change(&mut doubtful);
        assert_eq!(adopt(&doubtful), None);
    }
}

#[test]
fn a_recovery_after_the_loss_keeps_earlier_clusters_retired() {
    let mut world = World::new("DAA");
    world.volumes[2].kept_for = Some(cluster(B));
    world.lose_status();
    let recovered = world.after(|world| world.request(None, false));
    assert_eq!(recovered.facts.recovery.record.unwrap().retired, [cluster(B), cluster(A)]);
}
