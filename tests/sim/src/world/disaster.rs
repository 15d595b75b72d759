//! A run in which a majority is lost or a backup is restored, and a person recovers the cluster under the same name.
//!
//! Clients call throughout. Operators and sidecars crash, lost nodes return at any time, and the person may cancel and start again.

use std::collections::HashMap;

use outrigger_core::types::{ClusterId, Revision};
use outrigger_plan::decide::Decision;
use outrigger_plan::founding::Founding;
use outrigger_plan::ids;
use outrigger_plan::recovery::{Request, Stage};

use super::calls::{DELETED_KEY, stored};
use super::event::Happening;
use super::process::Running;
use super::value_checks::in_memory;
use super::{MS, Outcome, SECOND, Time, World, restores};
use crate::generate::{self, Shape};
use crate::history::{self, KeyId, Operation};
use crate::linearizability::acknowledged;
use crate::random::Random;
use crate::schedule::Schedule;

const PURPOSE: u64 = 0xd15a;
/// The ordinary faults last this long.
const BEFORE: u32 = 30;
/// How long the recovery is disturbed.
const DISTURBED: Time = 60 * SECOND;
const SETTLES_WITHIN: Time = 300 * SECOND;
const STEP: Time = 250 * MS;
/// Invariants that a recovery breaks on purpose: it forms a second cluster, on new data directories.
const SUSPENDED: [&str; 2] = ["one cluster is ever formed", "what a disk abandoned it never knows again"];

/// What the new cluster has to keep.
#[derive(Debug)]
pub(super) struct Expected {
    old: ClusterId,
    /// Writes that every member had before the disaster.
    writes: Vec<Operation>,
    /// Whether a new cluster has served, and was compared with `writes`.
    is_checked: bool,
}

impl World {
    /// Runs the recovery that a seed describes. With `log`, everything that happens is kept as text.
    #[must_use]
    pub fn run_recovery(seed: u64, log: bool) -> Outcome {
        let drawn = generate::without_database(seed, Shape { seconds: BEFORE, replicas: None });
        let mut world = Self::new(Schedule { restores: false, apps: false, auth: false, ..drawn }, log);
        world.versions.only_the_shipped_level();
        // The model of watching clients cannot change clusters.
        world.queue.retain(|scheduled| !matches!(scheduled.happening, Happening::Watcher(_)));
        world.run_until(u64::from(BEFORE) * SECOND);
        world.heal();
        world.cure_lost_key();
        world.wait_for_rest();
        world.check_repairs();
        if let (None, Founding::Latched(old)) = (&world.violation, world.operator.register.clone()) {
            world.disaster(old, &mut Random::new(seed, PURPOSE));
        }
        world.outcome()
    }

    fn disaster(&mut self, old: ids::ClusterId, random: &mut Random) {
        let from_backup = self.operator.replicas == 1 || random.chance(250);
        self.expect_kept(ClusterId(old.get()));
        let lost = self.strike(from_backup, random);
        let request = Request {
            attempt: 0,
            cluster: old,
            backup: from_backup.then(|| "monday".to_owned()),
            lost: lost.iter().map(|pod| self.name_of(*pod)).collect(),
            exclude: None,
            cancel: false,
        };
        self.run_until(self.now + 5 * SECOND);
        self.ask(&request);
        let (end, returns) = (self.now + DISTURBED, random.within(1, 12) as u32);
        while self.now < end && self.violation.is_none() {
            self.disturb(&request, returns, random);
            self.run_until(self.now + STEP);
        }
        self.heal();
        if from_backup && self.operator.register == Founding::Latched(old) {
            self.ask(&request);
        }
        self.finish_recovery(&request);
        for pod in lost {
            self.node_returns(pod);
        }
        self.wait_for_rest();
        self.judge_recovery(&request);
    }

    /// Notes the writes so far, waits until every member has them, and takes the backup.
    fn expect_kept(&mut self, old: ClusterId) {
        let is_lasting = |operation: &&Operation| operation.key != KeyId(DELETED_KEY as u32);
        let writes = self.clients.history.iter().filter(is_lasting).copied().collect();
        self.run_until(self.now + 2 * SECOND);
        let running = self.process(0).and_then(|process| process.running());
        let view = running.map(|running| running.values.inspect(|| in_memory(&running.view)));
        self.recoveries.files.extend(view.map(|view| (restores::FILE, view)));
        self.expected = Some(Expected { old, writes, is_checked: false });
        for invariants in self.invariants.values_mut() {
            invariants.retain(|invariant| !SUSPENDED.contains(&invariant.name()));
        }
    }

    /// Takes voters away, each with its volume or with its node, and returns them. Only a rollback leaves a quorum.
    fn strike(&mut self, from_backup: bool, random: &mut Random) -> Vec<u8> {
        let all = self.operator.voters();
        let voters = all.len() as u64;
        let count =
            if from_backup { random.within(0, voters) } else { random.within(voters / 2 + 1, voters) };
        let first = random.within(0, voters);
        let lost: Vec<u8> = all.into_iter().cycle().skip(first as usize).take(count as usize).collect();
        for pod in &lost {
            if random.chance(500) {
                self.replace_volume(*pod);
            } else {
                self.recoveries.away.insert(*pod);
                self.end_process(*pod, true);
            }
        }
        lost
    }

    fn disturb(&mut self, request: &Request, returns: u32, random: &mut Random) {
        let pod = random.below(self.pods.len()) as u8;
        match random.below(200) {
            0..=2 => self.operator_crashes(0),
            3 if self.operator.second_until <= self.now => self.second_operator(self.now + 10 * SECOND),
            4 => self.operator.slow = (self.now + 5 * SECOND, 2 * SECOND),
            5..=8 => drop(self.crash(pod, random.chance(500))),
            9..=20 => drop(self.light_fuse(pod, random.within(0, 30) as u32, random.chance(500))),
            21 if random.chance(500) => self.ask(&Request { cancel: true, ..request.clone() }),
            // A second run of the command.
            22 => self.ask(request),
            // A GitOps tool replaces the manifest.
            23 => self.recoveries.request = None,
            _ => {}
        }
        if random.chance(returns * 2) {
            self.node_returns(pod);
        }
    }

    fn ask(&mut self, request: &Request) {
        let attempt = self.recoveries.record.as_ref().map_or(0, |record| record.attempt) + 1;
        self.recoveries.request = Some(Request { attempt, ..request.clone() });
        self.operator.version += 1;
    }

    /// Repeats the command until the cluster is replaced, or has its quorum back.
    fn finish_recovery(&mut self, request: &Request) {
        let end = self.now + SETTLES_WITHIN;
        while self.violation.is_none() {
            self.run_until(self.now + 10 * SECOND);
            match self.recoveries.record.as_ref() {
                Some(record) if record.stage.is_active() => {}
                _ if self.operator.register != Founding::Latched(request.cluster) => return,
                Some(record) if record.stage == Stage::Refused && record.message.contains("quorum") => return,
                Some(_) | None => self.ask(request),
            }
            if self.now >= end {
                self.broken("a recovery ends", format!("{:?}; {}", self.recoveries.record, self.all_shown()));
            }
            // After a cancellation, the old members need time to start.
            if self.recoveries.record.as_ref().is_some_and(|record| record.stage == Stage::Canceling) {
                self.run_until(self.now + 10 * SECOND);
            }
        }
    }

    fn node_returns(&mut self, pod: u8) {
        if self.recoveries.away.remove(&pod) {
            self.recoveries.terminating.remove(&pod);
            self.start_pod_after(pod, 100 * MS, SECOND);
        }
    }

    /// Waits until the operator is at rest and clients have written.
    fn wait_for_rest(&mut self) {
        self.run_until(self.now + 10 * SECOND);
        self.clients.hurry(&self.operator.pods());
        let end = self.now + SETTLES_WITHIN;
        while self.violation.is_none() {
            self.run_until(self.now + STEP);
            if self.operator.last == Some(Decision::Settled) && self.clients.answered.written >= 10 {
                return;
            }
            if self.now >= end {
                self.broken("a recovered cluster settles", self.all_shown());
            }
        }
    }

    fn judge_recovery(&mut self, request: &Request) {
        if self.operator.register == Founding::Latched(request.cluster) {
            self.coverage.note("old cluster kept");
            self.clients.stop();
            self.run_until(self.now + 10 * SECOND);
            return self.judge();
        }
        let founder =
            self.recoveries.record.as_ref().and_then(|record| Some(&record.permit.as_ref()?.founder));
        self.coverage
            .add("recovered on the arbiter", founder.is_some_and(|pod| pod.contains("arbiter")).into());
        self.coverage.note(if request.backup.is_some() { "rolled back" } else { "recovered from a member" });
        if self.expected.as_ref().is_some_and(|expected| !expected.is_checked) {
            self.broken("a recovered cluster serves", self.all_shown());
        }
    }

    /// Checks a member that answers a client.
    pub(super) fn see_recovered(&mut self, running: &Running) {
        let Some(expected) = &mut self.expected else { return };
        let name = &running.own.name;
        if self.operator.register.cluster().map(ids::ClusterId::get) != Some(running.cluster.0) {
            let what = format!(
                "{name} serves cluster {}, and the register says {}",
                running.cluster, self.operator.register
            );
            return self.broken("one cluster serves behind the name", what);
        }
        if running.cluster == expected.old || std::mem::replace(&mut expected.is_checked, true) {
            return;
        }
        let state: HashMap<_, _> = running.values.inspect(|| stored(&running.view).collect());
        if let Err(lost) = acknowledged::check(&expected.writes, &state) {
            return self.broken("a recovered cluster is not empty", lost.to_string());
        }
        let written = |operation: &Operation| {
            if let history::Outcome::Written { revision } = operation.outcome { Some(revision) } else { None }
        };
        let newest: Revision = self.clients.history.iter().filter_map(written).max().unwrap_or_default();
        if running.view.revision() <= newest {
            self.broken(
                "revisions never go back",
                format!("{name} is at {}, after {newest}", running.view.revision()),
            );
        }
    }
}
