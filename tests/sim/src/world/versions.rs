//! Which version each pod runs: in some runs there are two, and the newer one understands a higher feature level.
//!
//! A pod begins with the older version. Each later process is of either, as while people upgrade pods and take some of that back.
//! Once the cluster's level has risen, a process of the older version stops, and the next one goes on with its disk.

use std::collections::{BTreeMap, BTreeSet};

use outrigger_core::applier::{ApplyItem, ApplyKind};
use outrigger_core::level::Level;
use outrigger_core::membership::Membership;
use outrigger_core::mvcc::Command;
use outrigger_core::types::{ClusterId, Index, MemberId};

use super::World;
use super::end::Ending;
use super::event::At;
use super::process::Running;
use crate::random::Random;

/// One above this build's level, so that an upgrade enables the test build's commands.
pub(super) const NEWER: Level = Level(Level::UNDERSTOOD.0 + 1);
/// The level of every pod in a run with one version.
const USUAL: Level = if cfg!(feature = "next-level") { NEWER } else { Level::UNDERSTOOD };

/// Every so many seeds, a run has two versions. The older one understands only [`Level::OLDEST`].
const MIXED_EVERY: u64 = 4;
/// Of 1000 processes after a pod's first, how many are of the newer version.
const UPGRADED: u32 = 800;

#[derive(Debug)]
pub(super) struct Versions {
    is_mixed: bool,
    /// The level of every pod, unless versions are mixed.
    usual: Level,
    /// Everything is healed: all pods get the newer version.
    is_over: bool,
    random: Random,
    /// What each pod's process understands.
    understood: BTreeMap<u8, Level>,
    /// Each level above the oldest that a cluster has reached, with the entry that set it. That is `None` if no applier was given the entry
    /// before a member was recovered behind it.
    raised: BTreeMap<ClusterId, BTreeMap<Level, Option<Index>>>,
    /// The arbiters after each membership entry.
    arbiters: BTreeMap<(ClusterId, Index), BTreeSet<MemberId>>,
}

impl Versions {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            is_mixed: seed.is_multiple_of(MIXED_EVERY),
            usual: USUAL,
            is_over: false,
            random: Random::new(seed, 0x1e7e1),
            understood: BTreeMap::new(),
            raised: BTreeMap::new(),
            arbiters: BTreeMap::new(),
        }
    }

    /// Makes every pod run the level that this build ships, the only one at which a stopped member's data can be read.
    pub(super) fn only_the_shipped_level(&mut self) {
        (self.is_mixed, self.usual) = (false, Level::UNDERSTOOD);
    }

    /// The highest feature level that the pod's process understands.
    pub(super) fn understood(&self, pod: u8) -> Level {
        self.understood.get(&pod).copied().unwrap_or(self.usual)
    }

    /// The level that a cluster has to reach once everything is healed.
    pub(super) fn due(&self) -> Level {
        if self.is_mixed { NEWER } else { self.usual }
    }
}

impl World {
    /// Chooses the version of a process that is about to start.
    pub(super) fn choose_version(&mut self, pod: u8) {
        let versions = &mut self.versions;
        if !versions.is_mixed {
            return;
        }
        let is_first = !versions.understood.contains_key(&pod);
        let is_newer = versions.is_over || (!is_first && versions.random.chance(UPGRADED));
        let chosen = if is_newer { NEWER } else { Level::OLDEST };
        if versions.understood.insert(pod, chosen).is_some_and(|before| before > chosen) {
            self.coverage.note("older version put back");
        }
    }

    /// Ends the processes of the older version, whose pods come back with the newer one.
    pub(super) fn upgrade_all(&mut self) {
        self.versions.is_over = true;
        let older: Vec<u8> = (0..self.pods.len() as u8)
            .filter(|pod| self.versions.understood(*pod) < self.versions.due())
            .collect();
        for pod in older {
            if self.process(pod).is_some() {
                self.end_process(pod, false);
                self.start_pod_after(pod, 200 * super::MS, 2 * super::SECOND);
            }
        }
    }

    /// Stops a process that met a feature level above its own; a person then gives its pod the newer version.
    pub(super) fn outdated(&mut self, at: At, why: &dyn std::fmt::Display) -> Ending {
        self.tell(Some(at), || format!("is outdated: {why}"), 12);
        if self.versions.understood(at.pod) >= self.versions.due() {
            self.broken("the newest version understands everything", format!("orders-{}: {why}", at.pod));
        }
        self.coverage.note("older version stopped at a level");
        Ending::Stopped
    }

    /// Notes the level of a member that was recovered, which may have applied the entry that raised it.
    pub(super) fn see_recovered_level(&mut self, running: &Running) {
        let level = running.node().status().level;
        if level > Level::OLDEST {
            self.versions.raised.entry(running.cluster).or_default().entry(level).or_insert(None);
        }
    }

    /// Checks that a member applies nothing that it does not understand, and no command that comes before its level.
    pub(super) fn see_levels(&mut self, running: &Running, items: &[ApplyItem]) {
        let (cluster, understood) = (running.cluster, running.own.level);
        for ApplyItem { index, kind, .. } in items {
            let raised = self.versions.raised.entry(cluster).or_default();
            let highest = |counts: &dyn Fn(Option<Index>) -> bool| {
                raised.iter().rfind(|(_, at)| counts(**at)).map_or(Level::OLDEST, |(level, _)| *level)
            };
            let allowed = highest(&|at| at.is_none_or(|at| at < *index));
            let needed = match kind {
                ApplyKind::Command { command, .. } => {
                    let needed =
                        Command::from_bytes(command).map_or(Level::OLDEST, |command| command.needs());
                    if needed > allowed {
                        let what = format!("{index} needs level {needed}, and the cluster has {allowed}");
                        self.broken("no command comes before its level", what);
                    }
                    needed
                }
                ApplyKind::Membership { membership, .. } => {
                    let (level, reached) =
                        (membership.level, highest(&|at| at.is_some_and(|at| at < *index)));
                    if level < reached {
                        self.broken(
                            "a level never falls",
                            format!("{index} lowers it from {reached} to {level}"),
                        );
                    } else if level > allowed && !raised.contains_key(&level) {
                        raised.insert(level, Some(*index));
                        self.coverage.note("feature level rose");
                    }
                    self.see_arbiters(*index, membership);
                    level
                }
                ApplyKind::Expiry(_) | ApplyKind::Empty => Level::OLDEST,
            };
            if needed > understood {
                let what =
                    format!("{} understands {understood}, and {index} needs {needed}", running.own.name);
                self.broken("nobody applies what it does not understand", what);
            }
        }
    }

    /// Checks that every member has the same arbiters after an entry.
    fn see_arbiters(&mut self, index: Index, membership: &Membership) {
        let arbiters = &membership.arbiters;
        self.coverage.add("arbiter recorded", (!arbiters.is_empty()).into());
        let first =
            self.versions.arbiters.entry((membership.cluster, index)).or_insert_with(|| arbiters.clone());
        if first != arbiters {
            let what = format!("{index} leaves {arbiters:?}, and elsewhere {first:?}");
            self.broken("all members record the same arbiters", what);
        }
    }
}
