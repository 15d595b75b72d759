//! Replicas that are upgraded and rolled back, while the production code raises the version and moves the leadership.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outrigger_core::app_log::AppLog;
use outrigger_core::event::Event;
use outrigger_core::mvcc::SetAppVersion;
use outrigger_core::status::{NodeStatus, ReplicaReport, Role};
use outrigger_shell::app::health::HealthMeter;
use outrigger_shell::app::rise::{self, Next, RiseTimer, When};
use outrigger_shell::app::version::Supported;

use super::App;
use crate::random::Random;
use crate::world::process::NodeInput;
use crate::world::{MS, SECOND, Time, World};

const PURPOSE: u64 = 0x0b1d;
const DELAY: Time = 4 * SECOND;
const OBSERVE_EVERY: Time = 200 * MS;
/// The time for a handover or a rise in a healed cluster.
const SETTLES_WITHIN: Time = 15 * SECOND;

/// The builds that the pods run, in the runs that have versions.
#[derive(Debug)]
pub(super) struct Upgrades {
    random: Random,
    is_on: bool,
    builds: BTreeMap<u8, Supported>,
    /// The highest version of any build.
    newest: u32,
    /// By member name and version, when its replica first supported that version.
    supported_at: BTreeMap<(String, u32), Time>,
    members: BTreeMap<u8, Member>,
    observed_at: Time,
    /// Pods whose replicas stay down.
    stopped: BTreeSet<u8>,
}

/// What one process keeps.
#[derive(Debug)]
struct Member {
    incarnation: u32,
    meter: HealthMeter,
    timer: RiseTimer,
}

impl Upgrades {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed, PURPOSE);
        Self {
            is_on: random.chance(500),
            random,
            builds: BTreeMap::new(),
            newest: 1,
            supported_at: BTreeMap::new(),
            members: BTreeMap::new(),
            observed_at: 0,
            stopped: BTreeSet::new(),
        }
    }

    pub(super) fn build(&self, pod: u8) -> Supported {
        self.builds.get(&pod).copied().unwrap_or(Supported { min: 0, max: self.is_on.into() })
    }

    pub(super) fn is_stopped(&self, pod: u8) -> bool {
        self.stopped.contains(&pod)
    }
}

impl World {
    fn node_status(&self, pod: u8) -> Option<NodeStatus> {
        Some(self.process(pod)?.running()?.node().status())
    }

    /// Now and then restarts a replica with another build, or proposes a version as a slow member would.
    pub(super) fn deploy_app(&mut self, pod: u8, app: &mut App, log: &AppLog) {
        let (upgrades, current) = (&mut self.apps.upgrades, log.versions().current());
        if !upgrades.is_on {
            return;
        }
        let before = upgrades.build(pod);
        let build = if self.nemesis.is_over {
            Supported { min: 0, max: upgrades.newest }
        } else if upgrades.random.chance(if app.feed.is_some() { 10 } else { 50 }) {
            let max = if upgrades.random.chance(700) {
                current + 1
            } else {
                current.saturating_sub(upgrades.random.chance(300).into())
            };
            Supported {
                min: if upgrades.random.chance(200) {
                    max.saturating_sub(upgrades.random.chance(700).into())
                } else {
                    0
                },
                max,
            }
        } else {
            before
        };
        if build != before {
            upgrades.builds.insert(pod, build);
            (upgrades.newest, app.feed) = (upgrades.newest.max(build.max), None);
            self.coverage
                .add("application was rolled back", u64::from((current..before.max).contains(&build.max)));
        }
        let is_late = !self.nemesis.is_over && upgrades.random.chance(5);
        if is_late || log.is_unused() {
            self.propose_command(pod, &SetAppVersion::initial(build.max));
            self.propose_command(pod, &SetAppVersion::raise(current.saturating_sub(1)));
        }
    }

    /// Checks the version of a command or a state that a replica gets.
    pub(super) fn check_version(&mut self, pod: u8, number: u64, log: &AppLog) {
        let (version, build) = (log.versions().at(number), self.apps.upgrades.build(pod));
        if !(build.min..=build.max).contains(&version) {
            self.broken(
                "a replica gets only versions that it supports",
                format!("{build:?} gets version {version} at command {number}"),
            );
        }
        let first = *self.apps.versions.entry(number).or_insert(version);
        let before = self.apps.versions.get(&(number - 1)).copied().unwrap_or(0);
        if version != first || version < before {
            self.broken(
                "a command has one version, which never falls",
                format!("command {number} has {version} here and {first} elsewhere, after {before}"),
            );
        }
    }

    /// Lets each member report its replica, and the leader raise the version.
    pub(super) fn observe_replicas(&mut self) {
        if !self.apps.upgrades.is_on || self.now < self.apps.upgrades.observed_at + OBSERVE_EVERY {
            return;
        }
        self.apps.upgrades.observed_at = self.now;
        for pod in 0..self.pods.len() as u8 {
            let Some(process) = self.process(pod) else { continue };
            let Some(running) = process.running() else { continue };
            let (incarnation, name) = (process.at.incarnation, running.own.name.clone());
            let (status, current) = (running.node().status(), running.view.app_log().versions().current());
            let upgrades = &mut self.apps.upgrades;
            let known = upgrades.members.remove(&pod).filter(|member| member.incarnation == incarnation);
            let timer = RiseTimer::new(Some(Duration::from_micros(DELAY)));
            let mut member = known.unwrap_or(Member { incarnation, meter: HealthMeter::default(), timer });
            let app = self
                .apps
                .all
                .get(&pod)
                .filter(|app| app.feed.as_ref().is_some_and(|(of, _)| *of == incarnation));
            let version = app.map(|_| upgrades.build(pod).max);
            for version in 1..=version.unwrap_or(0) {
                upgrades.supported_at.entry((name.clone(), version)).or_insert(self.now);
            }
            let silent_for =
                app.map(|app| Duration::from_micros(app.hung_at.map_or(0, |since| self.now - since)));
            let now = Duration::from_micros(self.now);
            let report = ReplicaReport { health: member.meter.observe(now, silent_for), version };
            let next = member.timer.observe(now, &status, current);
            upgrades.members.insert(pod, member);
            if !self.is_arbiter(pod) {
                self.with_process(pod, |world, process| {
                    world.node_inputs(process, [NodeInput::Event(Event::Replica(report))])
                });
            }
            if let Some(next) = next {
                self.raise_app_version(pod, &status, &next);
            }
        }
    }

    fn raise_app_version(&mut self, pod: u8, status: &NodeStatus, next: &Next) {
        let version = next.version;
        if next.when == When::Now {
            // Reports may be arbitrarily stale, so only the first support is certain.
            let since = |name: &String| self.apps.upgrades.supported_at.get(&(name.clone(), version));
            let mut names = status
                .members
                .iter()
                .map(|member| &member.route.name)
                .filter(|name| !name.contains("arbiter"));
            if let Some(name) = names.find(|name| since(name).is_none_or(|since| self.now < since + DELAY)) {
                self.broken(
                    "the version rises after all replicas have supported it",
                    format!("{name} has not supported {version} for the delay"),
                );
            }
            self.coverage.note("application's version rose");
        } else if self.nemesis.is_over
            || !self.apps.upgrades.random.chance(10)
            || rise::check(status, version, true).is_err()
        {
            return;
        }
        self.propose_command(pod, &SetAppVersion::raise(version));
    }

    fn app_leader(&self) -> Option<(u8, NodeStatus)> {
        let mut statuses =
            self.operator.pods().into_iter().filter_map(|pod| Some((pod, self.node_status(pod)?)));
        statuses.find(|(_, status)| status.role == Role::Leader)
    }

    /// Checks that a healed cluster reaches the newest version, and that its leadership follows the live replicas.
    pub(super) fn check_upgrades(&mut self) {
        if !self.schedule.apps || !self.apps.upgrades.is_on {
            return;
        }
        self.run_until(self.now + SETTLES_WITHIN);
        let Some((leader, status)) = self.app_leader().filter(|_| self.violation.is_none()) else { return };
        let version = self
            .process(leader)
            .and_then(|process| Some(process.running()?.view.app_log().versions().current()));
        if version != Some(self.apps.upgrades.newest) {
            return self.broken(
                "the version rises once all replicas support it",
                format!("it is {version:?}, not {}", self.apps.upgrades.newest),
            );
        }
        self.apps.upgrades.stopped.insert(leader);
        self.run_until(self.now + SETTLES_WITHIN);
        let leadership = |world: &Self| world.app_leader().map(|(pod, status)| (pod, status.term));
        let next = leadership(self);
        if status.conf_state.voters.len() > 1 && next.is_none_or(|(pod, _)| pod == leader) {
            return self.broken(
                "the leadership follows a live replica",
                format!("orders-{leader} has none, and the leader is {next:?}"),
            );
        }
        self.apps.upgrades.stopped.extend(self.operator.pods());
        self.run_until(self.now + SETTLES_WITHIN);
        if leadership(self) != next {
            self.broken("the leadership stays while all replicas are down", format!("it has left {next:?}"));
        }
    }
}
