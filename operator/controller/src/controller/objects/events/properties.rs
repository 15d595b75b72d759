//! Events, conditions and the phase are compared with the true state of a model cluster, over random histories.
//!
//! The model carries out the real plan's steps. Only the status survives from one reconcile to the next, as after an operator restart.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use outrigger_resources::cluster::facts::{Facts, RaftRole};
use outrigger_resources::cluster::ids::{PodId, Pool};
use outrigger_resources::cluster::plan::fixture::{edit, healthy, in_step, silence};
use outrigger_resources::cluster::rollout::Down;
use outrigger_resources::cluster::status::{Context, decide};
use outrigger_resources::crd::Phase;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};

use super::*;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum App {
    #[default]
    Works,
    NeverReady,
    Crashes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Template {
    revision: u8,
    app: App,
}

#[derive(Clone, Copy, Debug)]
enum Action {
    Edit(Template),
    StartPods,
    StopPod(u8),
    DeletePod(u8),
    SetBusy(u8, bool),
    Pause(bool),
    Hibernate(bool),
    Sleep(i64),
}

#[derive(Clone, Copy, Debug, Default)]
struct ModelPod {
    template: Template,
    is_up: bool,
    is_busy: bool,
}

impl ModelPod {
    fn is_ready(&self) -> bool {
        self.is_up && !self.is_busy && self.template.app == App::Works
    }
}

#[derive(Debug, Default)]
struct Model {
    template: Template,
    /// The StatefulSet controller sees an edit one reconcile late.
    is_edit_pending: bool,
    paused: bool,
    hibernated: bool,
    pods: BTreeMap<u8, ModelPod>,
    preferred_leader: u8,
    now: i64,
    /// When the pods were started after hibernation, until they have a quorum.
    woken_at: Option<i64>,
    status: RaftClusterStatus,
}

fn action() -> impl Strategy<Value = Action> {
    let app = prop_oneof![2 => Just(App::Works), 1 => Just(App::NeverReady), 1 => Just(App::Crashes)];
    prop_oneof![
        2 => (0..2_u8, app).prop_map(|(revision, app)| Action::Edit(Template { revision, app })),
        10 => Just(Action::StartPods),
        3 => (0..3_u8).prop_map(Action::StopPod),
        1 => (0..3_u8).prop_map(Action::DeletePod),
        2 => (0..3_u8, proptest::bool::weighted(0.3)).prop_map(|(pod, busy)| Action::SetBusy(pod, busy)),
        2 => proptest::bool::weighted(0.25).prop_map(Action::Pause),
        3 => proptest::bool::weighted(0.3).prop_map(Action::Hibernate),
        2 => (1..700_i64).prop_map(Action::Sleep),
    ]
}

impl Model {
    fn new() -> Self {
        let pods = (0..3).map(|pod| (pod, ModelPod { is_up: true, ..ModelPod::default() })).collect();
        Self { pods, ..Self::default() }
    }

    fn apply(&mut self, action: Action) {
        match action {
            Action::Edit(template) => (self.template, self.is_edit_pending) = (template, true),
            Action::StartPods => self.pods.values_mut().for_each(|pod| pod.is_up = true),
            Action::StopPod(pod) => self.change(pod, |pod| pod.is_up = false),
            Action::DeletePod(pod) => self.recreate(pod),
            Action::SetBusy(pod, is_busy) => self.change(pod, |pod| pod.is_busy = is_busy),
            Action::Pause(paused) => self.paused = paused,
            Action::Hibernate(hibernated) => self.hibernated = hibernated,
            Action::Sleep(seconds) => self.now += seconds,
        }
    }

    fn change(&mut self, pod: u8, change: impl FnOnce(&mut ModelPod)) {
        self.pods.entry(pod).and_modify(change);
    }

    fn recreate(&mut self, pod: u8) {
        let new = ModelPod { template: self.template, ..ModelPod::default() };
        self.change(pod, |pod| *pod = new);
    }

    fn leader(&self) -> Option<u8> {
        let up: Vec<u8> =
            self.pods.iter().filter(|(_, pod)| pod.is_up).map(|(ordinal, _)| *ordinal).collect();
        (up.len() >= 2)
            .then(|| if up.contains(&self.preferred_leader) { self.preferred_leader } else { up[0] })
    }

    fn facts(&self) -> Facts {
        let mut facts = Facts { paused: self.paused, hibernated: self.hibernated, ..healthy(3) };
        facts.pools[Pool::Main].hibernated_pods =
            u8::try_from(self.status.hibernated_pods.unwrap_or(0)).unwrap();
        facts.pools[Pool::Main].pods_wanted = u8::try_from(self.pods.len()).unwrap();
        facts.pods.retain(|pod, _| self.pods.contains_key(&pod.ordinal));
        facts.rollout.observed_active_standby = self.status.observed_active_standby;
        facts.pools[Pool::Main].template_pending = self.is_edit_pending;
        facts.pools[Pool::Main].mixed_templates =
            self.pods.values().any(|pod| pod.template != self.pods[&0].template);
        for (&ordinal, pod) in &self.pods {
            edit(&mut facts, ordinal, |report| {
                report.role =
                    if self.leader() == Some(ordinal) { RaftRole::Leader } else { RaftRole::Follower };
                report.peers.iter_mut().for_each(|peer| peer.progress = Some(in_step()));
            });
            if !pod.is_up {
                silence(&mut facts, ordinal);
                facts.rollout.down.insert(PodId::main(ordinal), Down::Starting);
            } else if pod.template.app == App::Crashes {
                facts.rollout.down.insert(PodId::main(ordinal), Down::Crashing);
            }
            let fact = facts.pods.get_mut(&PodId::main(ordinal)).unwrap();
            fact.outdated = pod.template != self.template && !self.is_edit_pending;
            fact.containers_ready = pod.is_ready();
            fact.unhealthy_for = std::time::Duration::from_secs(if pod.is_up { 0 } else { 60 });
        }
        facts
    }

    /// Runs one reconcile and checks it. Returns the reasons of its Events.
    fn reconcile(&mut self) -> Result<Vec<String>, TestCaseError> {
        let now = Time(Timestamp::from_second(self.now).unwrap());
        let (decision, status) =
            decide(&self.facts(), Context { previous: &self.status, generation: Some(1), now: &now });
        let events: Vec<String> = turned(&self.status, &status).into_iter().map(|note| note.reason).collect();
        self.woken_at = self.woken_at.filter(|_| self.leader().is_none());
        self.check(&status, &events)?;
        (self.status, self.is_edit_pending) = (status, false);
        if let Decision::Act(step) = decision {
            self.execute(step)?;
        }
        Ok(events)
    }

    fn check(&self, status: &RaftClusterStatus, events: &[String]) -> Result<(), TestCaseError> {
        let was_sent = |reason: &str| events.iter().any(|event| event == reason);
        let has_quorum = self.leader().is_some();
        let is_waking = self.woken_at.is_some_and(|since| self.now - since < 300);
        let is_lost = !has_quorum && !self.pods.is_empty() && !is_waking;
        let is_updated = self.pods.len() == 3 && self.pods.values().all(|pod| pod.template == self.template);
        let ready = self.pods.values().filter(|pod| pod.is_ready()).count();
        prop_assert_eq!(holds(status, conditions::QUORUM_LOST), is_lost);
        prop_assert_eq!(status.phase == Some(Phase::QuorumLost), is_lost && !self.paused);
        prop_assert_eq!(was_sent("QuorumLost"), is_lost && !holds(&self.status, conditions::QUORUM_LOST));
        prop_assert_eq!(
            was_sent("QuorumRestored"),
            has_quorum && holds(&self.status, conditions::QUORUM_LOST)
        );
        prop_assert!(!was_sent("UpdateEnded") || (is_updated && ready == 3));
        prop_assert!(!was_sent("UpdateBegun") || !is_updated);
        prop_assert!(!was_sent("RolloutStuck") || self.is_edit_pending || !(is_updated && ready == 3));
        prop_assert!(!holds(status, conditions::AVAILABLE) || has_quorum);
        prop_assert!(!holds(status, conditions::APPLICATION_UNAVAILABLE) || ready == 0);
        prop_assert!(holds(status, conditions::APPLICATION_UNAVAILABLE) || ready > 0 || !has_quorum);
        prop_assert!(status.phase != Some(Phase::Hibernated) || self.pods.is_empty());
        if status.phase == Some(Phase::Healthy) {
            prop_assert!(is_updated && ready > 0 && self.pods.values().all(|pod| pod.is_up));
        }
        Ok(())
    }

    fn execute(&mut self, step: Step) -> Result<(), TestCaseError> {
        if let Step::RestartPod { pod } = step {
            let another_is_ready =
                self.pods.iter().any(|(other, found)| *other != pod.ordinal && found.is_ready());
            prop_assert!(
                another_is_ready || !self.pods[&pod.ordinal].is_ready(),
                "the last ready pod is restarted"
            );
            self.recreate(pod.ordinal);
        } else if let Step::Transfer { to, .. } = step {
            self.preferred_leader = to.ordinal;
        } else if let Step::SetPods { to, .. } = step {
            self.woken_at = (to > 0).then_some(self.now);
            self.pods = (0..to)
                .map(|pod| (pod, ModelPod { template: self.template, ..ModelPod::default() }))
                .collect();
        } else {
            prop_assert!(false, "the model has no {step:?}");
        }
        Ok(())
    }
}

#[test]
fn events_conditions_and_the_phase_agree_with_what_happened() {
    let config =
        Config { cases: 150, failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..Config::default() };
    let seen = RefCell::new(BTreeSet::new());
    let outcome = TestRunner::new(config).run(&proptest::collection::vec(action(), 1..80), |actions| {
        let mut model = Model::new();
        model.reconcile()?;
        for action in actions {
            model.apply(action);
            seen.borrow_mut().extend(model.reconcile()?);
        }
        Ok(())
    });
    outcome.unwrap();
    for reason in ["QuorumLost", "QuorumRestored", "UpdateBegun", "UpdateEnded", "RolloutStuck"] {
        assert!(seen.borrow().contains(reason), "no history led to {reason}");
    }
}
