//! Runs the whole plan against a model of the pods, their wrappers and the election, one second at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;

use super::super::fixture::{healthy, led_by, silence, with_arbiter};
use super::super::plan;
use super::*;
use crate::rollout::Down;
use crate::singleton::{Instance, Record};

const DEADLINE: u64 = 60;

/// How a version behaves. The number tells versions of one kind apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    Good(u8),
    /// It is ready at once, and exits after this many seconds.
    Crashes(u8),
    NeverReady,
}

#[derive(Debug)]
struct ModelPod {
    version: Version,
    uid: i64,
    /// When its container starts, unless it runs.
    starts_at: Option<u64>,
}

#[derive(Debug)]
struct World {
    now: u64,
    wanted: Version,
    pods: BTreeMap<PodId, ModelPod>,
    queue: Vec<(PodId, i64)>,
    active_since: u64,
    counter: i64,
    record: Record,
    /// Seconds in which no ready program ran.
    outage: u64,
    decision: Decision,
}

impl World {
    fn new(replicas: u8) -> Self {
        let pod = |uid: u8| ModelPod { version: Version::Good(0), uid: uid.into(), starts_at: Some(0) };
        let mut world = Self {
            now: 0,
            wanted: Version::Good(0),
            pods: Pool::Main.pods(replicas).map(|id| (id, pod(id.ordinal))).collect(),
            queue: Vec::new(),
            active_since: 0,
            counter: 10,
            record: Record::default(),
            outage: 0,
            decision: Decision::Settled,
        };
        world.run(5);
        world.outage = 0;
        world
    }

    fn active(&self) -> Option<Version> {
        self.queue.first().map(|(pod, _)| self.pods[pod].version)
    }

    fn is_ready(&self) -> bool {
        self.active().is_some_and(|version| version != Version::NeverReady) && self.now > self.active_since
    }

    /// Takes a pod out of the election for some seconds.
    fn stop(&mut self, pod: PodId, seconds: u64) {
        if self.queue.first().is_some_and(|(active, _)| *active == pod) {
            self.active_since = self.now;
        }
        self.queue.retain(|(other, _)| *other != pod);
        self.pods.get_mut(&pod).unwrap().starts_at = Some(self.now + seconds);
    }

    fn recreate(&mut self, pod: PodId) {
        self.stop(pod, 4);
        self.counter += 1;
        let found = self.pods.get_mut(&pod).unwrap();
        found.version = self.wanted;
        found.uid = self.counter;
    }

    fn facts(&self) -> Facts {
        let size = u8::try_from(self.pods.len()).unwrap();
        let mut facts = led_by(if size % 2 == 0 { with_arbiter(healthy(size)) } else { healthy(size) }, "");
        for (id, pod) in &self.pods {
            let fact = facts.pods.get_mut(id).unwrap();
            fact.outdated = pod.version != self.wanted;
            fact.containers_ready = pod.starts_at.is_none();
        }
        facts.rollout.observed_active_standby = Some(false);
        let leader =
            |(pod, _): &(PodId, i64)| Leader::Pod { name: facts.name.pod(*pod), is_ready: self.is_ready() };
        facts.rollout.leader = self.queue.first().map_or(Leader::Nobody, leader);
        let age = Duration::from_secs(self.now - self.active_since);
        facts.rollout.no_endpoint_for = (!self.is_ready()).then_some(age);
        let candidate = |(position, (pod, token)): (usize, &(PodId, i64))| Candidate {
            pod: Some(*pod),
            token: *token,
            program: Some(if position == 0 && self.is_ready() {
                Program::Verified
            } else {
                Program::NotReady
            }),
        };
        let instance = |pod: &ModelPod| Instance {
            version: format!("{:?}", pod.version),
            uid: pod.uid.to_string(),
            exit_code: Some(3),
        };
        let mut singleton = Singleton {
            queue: self.queue.iter().enumerate().map(candidate).collect(),
            pods: self.pods.iter().map(|(id, pod)| (*id, instance(pod))).collect(),
            unfit: BTreeSet::new(),
            stale: BTreeMap::new(),
            wanted: format!("{:?}", self.wanted),
            deadline: Duration::from_secs(DEADLINE),
            active_for: age,
            unchanged_for: age,
            record: self.record.clone(),
        };
        singleton.update_record(Duration::ZERO);
        facts.rollout.singleton = Some(singleton);
        facts
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now += 1;
            self.run_pods();
            self.outage += u64::from(!self.is_ready());
            let facts = self.facts();
            self.decision = plan(&facts);
            self.record = facts.rollout.singleton.unwrap().record_before(self.decision.requeued_token());
            // The fixture's raft leader never moves, so a transfer stands for the restart that follows it.
            if let Decision::Act(Step::Transfer { .. }) = self.decision {
                let mut facts = self.facts();
                super::super::fixture::edit_all(&mut facts, |report| report.draining = true);
                self.decision = plan(&facts);
                self.record = facts.rollout.singleton.unwrap().record_before(self.decision.requeued_token());
            }
            match self.decision.clone() {
                Decision::Act(Step::RestartPod { pod }) => self.recreate(pod),
                Decision::Act(Step::Requeue { pod, token }) => {
                    assert!(self.queue.contains(&(pod, token)));
                    self.stop(pod, 0);
                }
                Decision::Act(step) => panic!("{step:?}"),
                Decision::Wait(_) | Decision::Settled => {}
            }
            let has_good_pod = self.pods.values().any(|pod| matches!(pod.version, Version::Good(_)));
            assert!(has_good_pod, "the last working version was replaced: {self:#?}");
        }
    }

    fn run_pods(&mut self) {
        for (id, pod) in &mut self.pods {
            if pod.starts_at.take_if(|at| *at <= self.now).is_some() {
                self.counter += 1;
                self.active_since = if self.queue.is_empty() { self.now } else { self.active_since };
                self.queue.push((*id, self.counter));
            }
        }
        if matches!(self.active(), Some(Version::Crashes(after)) if self.now - self.active_since >= after.into())
        {
            self.stop(self.queue[0].0, 3);
        }
    }

    fn deploy(&mut self, version: Version, seconds: u64) {
        self.wanted = version;
        self.run(seconds);
    }

    fn problem(&self) -> &str {
        let Decision::Wait(Wait::NewVersionFailed { problem, .. }) = &self.decision else {
            panic!("{self:#?}")
        };
        problem
    }
}

#[test]
fn a_good_version_costs_one_handover() {
    for replicas in 2..=5 {
        let mut world = World::new(replicas);
        world.deploy(Version::Good(1), 100);
        assert_eq!(world.decision, Decision::Settled);
        assert!(world.outage <= 1, "{world:#?}");
    }
}

#[test]
fn an_update_stops_at_a_ready_standby_that_is_unfit_and_names_it() {
    for wanted in [Version::Good(0), Version::Good(1)] {
        let (leader, standby) = (PodId::main(0), PodId::main(1));
        let mut world = World::new(2);
        world.wanted = wanted;
        world.pods.get_mut(&standby).unwrap().version = wanted;
        world.queue.retain(|(pod, _)| *pod == leader);
        let mut facts = world.facts();
        facts.pods.get_mut(&leader).unwrap().outdated = true;
        facts.rollout.singleton.as_mut().unwrap().unfit.insert(standby);
        let stopped = Wait::RestartedNotReady { pods: vec![facts.name.pod(standby)] };
        assert_eq!(plan(&facts), Decision::Wait(stopped), "{wanted:?}");
    }
}

#[test]
fn a_scale_down_moves_the_program_to_a_pod_that_stays_with_one_handover() {
    let mut world = World::new(5);
    world.queue.reverse();
    let shrinking = |world: &World| {
        let mut facts = world.facts();
        facts.pools[Pool::Main].replicas = 3;
        facts
    };
    let mut unwell = shrinking(&world);
    silence(&mut unwell, 1);
    assert!(!matches!(plan(&unwell), Decision::Act(Step::Requeue { .. })));
    for ordinal in [3, 4] {
        let facts = shrinking(&world);
        let Decision::Act(Step::Requeue { pod, token }) = plan(&facts) else { panic!("{:?}", plan(&facts)) };
        assert_eq!(pod, PodId::main(ordinal));
        assert_eq!(facts.rollout.singleton.unwrap().record_before(Some(token)).trial, None);
        world.stop(pod, 0);
        world.run(2);
    }
    assert_eq!(world.queue[0].0, PodId::main(2));
    assert!(matches!(plan(&shrinking(&world)), Decision::Act(Step::Admit { .. })));
}

#[test]
fn a_bad_version_is_tried_once_in_one_pod_and_a_revert_does_not_touch_the_program() {
    for replicas in 2..=5 {
        for (version, problem, longest_outage) in [
            (Version::Crashes(0), "exited with code 3", 2),
            (Version::Crashes(9), "exited with code 3", 2),
            (Version::NeverReady, "was not ready after 60 s", DEADLINE + 1),
        ] {
            let mut world = World::new(replicas);
            world.deploy(version, 1000);
            assert!(world.problem().starts_with(problem), "{world:#?}");
            assert!(world.outage <= longest_outage, "{world:#?}");
            assert_eq!(world.pods.values().filter(|pod| pod.version == version).count(), 1);
            let active = world.queue[0];
            world.deploy(Version::Good(0), 6);
            assert_eq!(world.decision, Decision::Settled);
            assert_eq!(world.queue[0], active);
        }
    }
}

#[test]
fn a_revert_during_the_trial_needs_no_waiting() {
    let mut world = World::new(2);
    world.deploy(Version::NeverReady, 20);
    assert_eq!(world.active(), Some(Version::NeverReady));
    world.deploy(Version::Good(0), 1);
    assert_eq!(world.active(), Some(Version::Good(0)));
}

#[test]
fn deleting_the_updated_pod_or_a_longer_deadline_allows_another_trial() {
    let mut world = World::new(2);
    world.deploy(Version::NeverReady, 100);
    let mut singleton = world.facts().rollout.singleton.unwrap();
    assert!(singleton.record.trial.is_some());
    singleton.deadline *= 2;
    singleton.update_record(Duration::ZERO);
    assert_eq!(singleton.record.trial, None);
    world.recreate(world.queue[1].0);
    world.run(20);
    assert_eq!(world.active(), Some(Version::NeverReady));
}

#[test]
fn a_sidecar_restart_does_not_cost_the_last_pod_its_proven_version() {
    let mut world = World::new(2);
    world.deploy(Version::Crashes(0), 100);
    let kept = world.queue[0].0;
    let restarts = |seconds: u64| {
        let mut facts = world.facts();
        silence(&mut facts, kept);
        facts.pods.get_mut(&kept).unwrap().unhealthy_for = Duration::from_secs(seconds);
        plan(&facts) == Decision::Act(Step::RestartPod { pod: kept })
    };
    assert_eq!([restarts(299), restarts(300)], [false, true]);
}

#[test]
fn a_revert_replaces_a_broken_standby_at_once_while_the_program_runs_nowhere() {
    let (active, standby) = (PodId::main(0), PodId::main(1));
    let mut world = World::new(2);
    world.pods.get_mut(&standby).unwrap().version = Version::Good(1);
    world.stop(standby, 1000);
    let restarts = |world: &World, unreachable: PodId| {
        let mut facts = world.facts();
        facts.rollout.down.insert(standby, Down::Starting);
        silence(&mut facts, unreachable);
        plan(&facts) == Decision::Act(Step::RestartPod { pod: standby })
    };
    assert!(!restarts(&world, Pool::Arbiter.pod(0)), "losing the quorum would stop the running program");
    world.stop(active, 1000);
    assert!(restarts(&world, active));
}

#[test]
fn a_single_pod_has_no_standby_to_try_the_version_in() {
    let mut world = World::new(1);
    world.deploy(Version::Good(1), 20);
    assert_eq!(world.active(), Some(Version::Good(1)));
}

fn version() -> impl Strategy<Value = Version> {
    prop_oneof![
        (0..3_u8).prop_map(Version::Good),
        (0..10_u8).prop_map(Version::Crashes),
        Just(Version::NeverReady)
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn after_any_edits_and_crashes_a_working_version_serves(
        replicas in 2..=4_u8,
        steps in prop::collection::vec((version(), 0..30_u64, prop::option::of((0..4_u8, 0..20_u64))), 1..8),
    ) {
        let mut world = World::new(replicas);
        for (version, seconds, crash) in steps {
            world.deploy(version, seconds);
            if let Some((ordinal, down_for)) = crash {
                world.stop(PodId::main(ordinal % replicas), down_for);
            }
        }
        world.run(250);
        let outage = world.outage;
        world.run(20);
        prop_assert!(world.outage == outage && matches!(world.active(), Some(Version::Good(_))), "{world:#?}");
        if matches!(world.wanted, Version::Good(_)) {
            // A crash of the pod in its trial counts against the version.
            if let Decision::Wait(Wait::NewVersionFailed { pod, .. }) = &world.decision {
                world.recreate(world.facts().name.pod_id(pod).unwrap());
                world.run(100);
            }
            prop_assert_eq!(&world.decision, &Decision::Settled, "{:#?}", world);
        } else {
            world.problem();
        }
    }
}
