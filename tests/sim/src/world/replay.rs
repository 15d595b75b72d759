//! A replay of the committed log, entry by entry: the truth that the watches and the members are judged by.
//!
//! It has every value in memory. At a command that needs a value which may be lost, it waits until a member has applied that command, or the
//! log has decided it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use outrigger_core::applier::{Applier, ApplyItem, ApplyKind, ApplyTask};
use outrigger_core::mvcc::{Command, DeclareLoss, Event, KeySpace, View};
use outrigger_core::node::NodeConfig;
use outrigger_core::rebuild::Rebuild;
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::state_machine::StateMachine as _;
use outrigger_core::types::{ClusterId, Index, InstallEpoch, Revision};
use outrigger_shell::recovery::Recovered;
use outrigger_shell::snapshots::Snapshots;

use super::World;
use super::process::Running;
use super::repair::needs_lost_key;
use crate::observation::{Authorized, Leased, Observation, Watched};

/// By cluster, a state machine that is given each committed entry once.
#[derive(Debug, Default)]
pub(super) struct Replays(BTreeMap<ClusterId, Replay>);

#[derive(Debug)]
struct Replay {
    applier: Applier<KeySpace>,
    waiting: VecDeque<ApplyItem>,
    /// The commands that the log may yet decide.
    undecided: BTreeMap<Index, Command>,
    /// The highest index that any member has applied.
    reached: Index,
    /// The revision and the number of lost keys after each entry.
    outcomes: BTreeMap<Index, (Revision, usize)>,
}

impl Replay {
    fn new(applier: Applier<KeySpace>) -> Self {
        Self {
            applier,
            waiting: VecDeque::new(),
            undecided: BTreeMap::new(),
            reached: Index(0),
            outcomes: BTreeMap::new(),
        }
    }

    fn last(&self) -> Index {
        self.waiting.back().map_or(self.applier.applied(), |item| item.index)
    }

    fn take_next(&mut self) -> Option<ApplyItem> {
        self.waiting
            .front()
            .filter(|item| item.index <= self.reached || !self.undecided.contains_key(&item.index))?;
        self.waiting.pop_front()
    }
}

impl Replays {
    pub(super) fn applier(&self, cluster: ClusterId) -> Option<&Applier<KeySpace>> {
        self.0.get(&cluster).map(|replay| &replay.applier)
    }

    /// The revision after a committed entry, once the replay has reached it.
    pub(super) fn revision_at(&self, cluster: ClusterId, index: Index) -> Option<Revision> {
        Some(self.0.get(&cluster)?.outcomes.get(&index)?.0)
    }

    pub(super) fn view(&self, cluster: ClusterId) -> View {
        self.0.get(&cluster).map(|replay| replay.applier.view()).unwrap_or_default()
    }
}

impl World {
    /// Takes the entries that a starting member has found committed, and that nobody was handed before.
    pub(super) fn replay_recovered(&mut self, recovered: &Recovered, config: NodeConfig) -> Option<()> {
        let Recovered { log, reader, store, .. } = recovered;
        let cluster = config.cluster;
        self.replays.0.get(&cluster).filter(|replay| replay.last() < log.hard_state.commit)?;
        let header =
            log.snapshot.as_ref().and_then(|mark| Snapshots::new(store.clone()).header(mark.into()).ok());
        let mut rebuild = Rebuild::new(config, log.clone(), header).ok()?;
        let entries = reader.read(rebuild.wanted(), usize::MAX).ok()?;
        if let ApplyTask::Entries { items, .. } = rebuild.apply(entries).ok()? {
            items.iter().for_each(|item| self.replay(cluster, item));
        }
        Some(())
    }

    /// Begins with the state of a cluster's first member.
    pub(super) fn replay_from(&mut self, running: &Running) {
        let known = self.replays.0.get(&running.cluster).map(Replay::last);
        if known.is_some_and(|known| known >= running.applier.applied()) {
            return;
        }
        let header = SnapshotHeader { windows: running.applier.windows(), ..running.applier.header() };
        let mut chunks = KeySpace::snapshot_chunks(&running.view).map(Ok);
        match running.values.inspect(|| Applier::restore(&header, &mut chunks)) {
            Ok(applier) => drop(self.replays.0.insert(running.cluster, Replay::new(applier))),
            Err(error) => return self.broken("a snapshot can be restored", error.to_string()),
        }
        let seen = Observation::Watched(Watched::Written {
            revision: running.view.revision(),
            events: Arc::new([]),
        });
        self.observe(running.cluster, &seen);
        self.observe(running.cluster, &Observation::Leased(Leased::Unknown));
        let records = running.view.auth().records().collect();
        self.observe(running.cluster, &Observation::Authorized(Authorized::Recovered(records)));
    }

    /// Takes an entry that is handed to an applier for the first time.
    pub(super) fn replay(&mut self, cluster: ClusterId, item: &ApplyItem) {
        let Some(replay) = self.replays.0.get_mut(&cluster).filter(|it| item.index == it.last().next())
        else {
            return;
        };
        replay.waiting.push_back(item.clone());
        if let ApplyKind::Command { command, .. } = &item.kind {
            if let Some(loss) = DeclareLoss::of(command) {
                if let Some(decided) = replay.undecided.remove(&Index(loss.entry)) {
                    let was_applied = loss.entry <= replay.reached.0;
                    replay.applier.decide(loss.clone());
                    self.see_decision(&loss, &decided, was_applied);
                }
                self.see_declaration(&loss);
            } else if self.damage.may_lose {
                replay
                    .undecided
                    .extend(Command::from_bytes(command).filter(needs_lost_key).map(|it| (item.index, it)));
            }
        }
        self.advance_replay(cluster);
    }

    /// Checks a member that has applied entries or restored a state.
    pub(super) fn compare_with_replay(&mut self, running: &Running) {
        let Running { cluster, view, view_index: index, .. } = running;
        let Some(replay) = self.replays.0.get_mut(cluster) else { return };
        replay.reached = replay.reached.max(*index);
        self.advance_replay(*cluster);
        let found = (view.revision(), view.lost_count());
        let due = self.replays.0.get(cluster).and_then(|replay| replay.outcomes.get(index));
        if let Some(due) = due.filter(|due| **due != found) {
            let what = format!(
                "{} has {found:?} as revision and lost keys at {index}, not {due:?}",
                running.own.name
            );
            self.broken("an entry has one outcome", what);
        }
    }

    fn advance_replay(&mut self, cluster: ClusterId) {
        while let Some(item) = self.replays.0.get_mut(&cluster).and_then(Replay::take_next) {
            self.apply_in_replay(cluster, &item);
        }
    }

    /// Applies an entry, and tells the invariants what it wrote.
    fn apply_in_replay(&mut self, cluster: ClusterId, item: &ApplyItem) {
        let Some(Replay { applier, outcomes, .. }) = self.replays.0.get_mut(&cluster) else { return };
        applier.keep_events(matches!(item.kind, ApplyKind::Command { .. } | ApplyKind::Expiry(_)));
        let compacted = applier.view().compacted_revision();
        let before = self.schedule.auth.then(|| applier.view());
        let mut replayed = item.clone();
        if let ApplyKind::Command { is_awaited, .. } = &mut replayed.kind {
            *is_awaited = before.is_some();
        }
        let applied = applier.apply(InstallEpoch(0), vec![replayed]);
        let events = applier.take_events();
        let after = applier.view();
        outcomes.insert(item.index, (after.revision(), after.lost_count()));
        if let Some(revision) = Some(after.compacted_revision()).filter(|now| *now > compacted) {
            self.see_compaction(cluster, item, revision);
        }
        if let (Some(before), Some((_, output))) = (&before, applied.results.first()) {
            self.see_authorized(cluster, item, before, output);
        }
        self.see_locks(cluster, item, &events);
        self.see_leases(cluster, &applied.leases);
        for events in events.chunk_by(|one, next| one.revision() == next.revision()) {
            let Some(revision) = events.first().map(Event::revision) else { continue };
            self.observe(
                cluster,
                &Observation::Watched(Watched::Written { revision, events: events.into() }),
            );
        }
    }
}
