//! Runs with a database beside each member: the spec, and what the StatefulSets and the kubelets do with its pods.
//!
//! `patroni` is the database, `facts` is what the operator sees of it, and `checks` judges the operator's steps.
//! `faults` impairs disks and the network, and `requests` finds out what a member still does for its database.

mod checks;
mod facts;
mod faults;
mod patroni;
mod requests;

use std::collections::BTreeMap;

use outrigger_plan::decide::{Decision, Wait};

pub(super) use self::checks::Restart;
use self::patroni::{PODS, Patroni, Role};
use super::event::Happening;
use super::{MS, SECOND, Time, World};
use crate::random::Random;
use crate::schedule::{ARBITER, Container, DatabaseFault};

const PURPOSE: u64 = 0xda7a;
const TICK: Time = 500 * MS;

#[derive(Debug)]
pub(super) struct Database {
    random: Random,
    patroni: Patroni,
    has_arbiter: bool,
    /// What the user asks for.
    spec: Spec,
    /// What the operator has written to the StatefulSets.
    applied: Spec,
    /// The last template that was not broken.
    working: Template,
    hibernated_until: Time,
    /// `whenScaled: Delete`.
    deletes_volumes: bool,
    pods: BTreeMap<u8, DatabasePod>,
    /// Until when removed pods are terminating.
    terminating: BTreeMap<u8, Time>,
    status: facts::Status,
    history: checks::History,
    faults: faults::Faults,
    requests: requests::Requests,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Spec {
    template: Template,
    has_second_class: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Template {
    database: Image,
    sidecar: Image,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Image {
    version: u64,
    is_broken: bool,
}

/// A pod that a StatefulSet asks for.
#[derive(Clone, Copy, Debug, Default)]
struct DatabasePod {
    template: Template,
    database_starts_at: Time,
    sidecar_starts_at: Time,
    /// The sidecar's start was due and has not happened.
    is_sidecar_held: bool,
    is_ready: bool,
    /// When `is_ready` changed.
    changed_at: Time,
    /// When the database was last running.
    ran_at: Time,
}

impl Template {
    fn is_broken(self) -> bool {
        self.database.is_broken || self.sidecar.is_broken
    }
}

impl Database {
    pub(super) fn new(seed: u64, has_arbiter: bool) -> Self {
        let mut random = Random::new(seed, PURPOSE);
        Self {
            patroni: Patroni::new(Random::new(random.bits(), PURPOSE)),
            deletes_volumes: random.chance(700),
            random,
            has_arbiter,
            spec: Spec::default(),
            applied: Spec::default(),
            working: Template::default(),
            hibernated_until: 0,
            pods: BTreeMap::new(),
            terminating: BTreeMap::new(),
            status: facts::Status::default(),
            history: checks::History::default(),
            faults: faults::Faults::default(),
            requests: requests::Requests::default(),
        }
    }

    /// The arbiter's template has no database.
    fn template_of(&self, pod: u8, spec: Spec) -> Template {
        if self.has_arbiter && pod == ARBITER {
            Template { database: Image::default(), ..spec.template }
        } else {
            spec.template
        }
    }

    /// Whether the pod's sidecar cannot start now. It is started once it can.
    pub(super) fn holds_sidecar(&mut self, pod: u8, now: Time) -> bool {
        self.pods.get_mut(&pod).is_some_and(|there| {
            there.is_sidecar_held = there.template.sidecar.is_broken || now < there.sidecar_starts_at;
            there.is_sidecar_held
        })
    }

    /// The user reverts a broken template and ends a hibernation.
    pub(super) fn heal(&mut self) {
        (self.spec.template, self.hibernated_until) = (self.working, 0);
        self.pods.values_mut().for_each(|pod| (pod.database_starts_at, pod.sidecar_starts_at) = (0, 0));
    }

    /// Replaces a pod by one of the StatefulSet's template, or creates it.
    fn recreate(&mut self, pod: u8, now: Time) {
        self.patroni.stop(pod, now);
        let fresh = DatabasePod {
            template: self.template_of(pod, self.applied),
            database_starts_at: now + self.random.within(3 * SECOND, 10 * SECOND),
            is_sidecar_held: self.pods.get(&pod).is_some_and(|old| old.is_sidecar_held),
            changed_at: now,
            ..DatabasePod::default()
        };
        self.pods.insert(pod, fresh);
        self.terminating.remove(&pod);
    }

    /// Gives a pod the StatefulSet's template. Returns true if only its sidecar restarts.
    fn update(&mut self, pod: u8, now: Time) -> bool {
        let template = self.template_of(pod, self.applied);
        match self.pods.get_mut(&pod).filter(|there| there.template.database == template.database) {
            Some(there) => {
                (there.template, there.sidecar_starts_at) = (template, 0);
                true
            }
            None => {
                self.recreate(pod, now);
                false
            }
        }
    }
}

impl World {
    pub(super) fn start_database(&mut self) {
        if self.schedule.database {
            self.after(TICK, Happening::Database);
        }
    }

    pub(super) fn database_acts(&mut self) {
        let (now, primary) = (self.now, self.database.patroni.primary());
        for pod in 0..PODS {
            self.follow_faults(pod);
            self.run_containers(pod);
        }
        let has_quorum = (0..PODS).any(|pod| self.database.patroni.node(pod).has_store);
        self.database.patroni.tick(now, has_quorum);
        let is_demoted = |pod: &u8| self.database.patroni.node(*pod).role == Role::Standby;
        if let Some(pod) = primary.filter(is_demoted) {
            if self.is_impaired() && self.database.requests.is_ready(pod) {
                self.coverage.note("primary demoted beside a running member");
            }
            self.diary.note(|| "-".to_owned(), || format!("database: pod {pod} demotes itself"));
        }
        self.database.terminating.retain(|_, until| now < *until);
        if let Some(promoted) = self.database.patroni.primary().filter(|pod| Some(*pod) != primary) {
            self.coverage.note("database promoted");
            self.tell(None, || format!("database: pod {promoted} is the primary"), u64::from(promoted));
        }
        self.follow_history(has_quorum);
        // A person follows the advice in the status after a while, and at once when the cluster has to settle.
        let is_asked =
            matches!(self.operator.last, Some(Decision::Wait(Wait::RemovesApplicationLeader { .. })));
        if is_asked && (self.nemesis.is_over || self.database.random.chance(15)) {
            let to = self.database.random.pick(&self.operator.pods()).copied().unwrap_or(0);
            if self.database_fault(DatabaseFault::Switchover { to }) {
                self.coverage.note("scale-down waited for a switchover");
                self.tell(None, || format!("database: a person switches over to pod {to}"), 0);
            }
        }
        self.after(TICK, Happening::Database);
    }

    /// Starts a pod's containers when they are due, and probes them.
    fn run_containers(&mut self, pod: u8) {
        let (now, is_arbiter) = (self.now, self.is_arbiter(pod));
        let member = self.probe_member(pod);
        let has_sidecar = self.process(pod).is_some_and(|process| !process.is_stopping);
        let is_cut_off = |primary| !self.passes(pod, primary) || !self.passes(primary, pod);
        let is_cut_off = self.database.patroni.primary().is_some_and(is_cut_off);
        let Database { patroni, pods, .. } = &mut self.database;
        patroni.change(pod, |node| {
            (node.has_store, node.can_write) = (member.renews, member.writes);
            node.cut_off_at = is_cut_off.then(|| node.cut_off_at.unwrap_or(now));
        });
        let Some(there) = pods.get_mut(&pod) else { return };
        if patroni.node(pod).role != Role::Stopped {
            there.ran_at = now;
        } else if !is_arbiter
            && has_sidecar
            && there.database_starts_at <= now
            && !there.template.database.is_broken
        {
            patroni.start(pod, now);
        }
        let is_ready = member.is_ready && (is_arbiter || patroni.is_ready(pod, now));
        if std::mem::replace(&mut there.is_ready, is_ready) != is_ready {
            there.changed_at = now;
        }
        if there.is_sidecar_held && !self.database.holds_sidecar(pod, now) {
            self.start_pod_after(pod, 200 * MS, 2 * SECOND);
        }
    }

    /// Creates and deletes the database's pods as the StatefulSets ask.
    pub(super) fn follow_stateful_sets(&mut self) {
        for pod in (0..PODS).filter(|_| self.schedule.database) {
            let (now, is_wanted) = (self.now, self.pods.get(usize::from(pod)).is_some_and(|pod| pod.wanted));
            let database = &mut self.database;
            if is_wanted && !database.pods.contains_key(&pod) {
                database.recreate(pod, now);
            } else if !is_wanted && database.pods.remove(&pod).is_some() {
                database.patroni.stop(pod, now);
                database.terminating.insert(pod, now + database.random.within(SECOND, 12 * SECOND));
            }
        }
    }

    /// Carries a fault out; `false` if there was nothing that it could happen to.
    pub(super) fn database_fault(&mut self, fault: DatabaseFault) -> bool {
        let (now, database) = (self.now, &mut self.database);
        match fault {
            DatabaseFault::Edit { container, broken } => {
                let (image, mut template) = (Image { version: now, is_broken: broken }, database.working);
                match container {
                    Container::Database => template.database = image,
                    Container::Sidecar => template.sidecar = image,
                }
                database.spec.template = template;
                database.working = if broken { database.working } else { template };
            }
            DatabaseFault::Revert => {
                return std::mem::replace(&mut database.spec.template, database.working) != database.working;
            }
            DatabaseFault::StorageClass => database.spec.has_second_class ^= true,
            DatabaseFault::Hibernate { ms } => database.hibernated_until = now + u64::from(ms) * MS,
            DatabaseFault::Switchover { to } => {
                database.history.disturb(now);
                return database.patroni.switch_over(to, now);
            }
            DatabaseFault::Crash { target, container, ms } => {
                let pod = self.find_target(target);
                return pod.is_some_and(|pod| self.crash_container(pod, container, now + u64::from(ms) * MS));
            }
            DatabaseFault::Impair { target, how, ms } => {
                return self.find_target(target).is_some_and(|pod| self.impair(pod, how, ms));
            }
        }
        true
    }

    fn crash_container(&mut self, pod: u8, container: Container, until: Time) -> bool {
        let Some(there) = self.database.pods.get_mut(&pod) else { return false };
        self.database.history.disturb(self.now);
        match container {
            Container::Database => {
                there.database_starts_at = until;
                self.database.patroni.kill(pod);
                true
            }
            Container::Sidecar => {
                there.sidecar_starts_at = until;
                self.crash(pod, false)
            }
        }
    }
}
