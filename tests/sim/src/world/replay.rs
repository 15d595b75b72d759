//! A replay of the committed log, entry by entry: the truth that the watches are judged by.

use std::collections::BTreeMap;
use std::sync::Arc;

use outrigger_core::applier::{Applier, ApplyItem, ApplyKind};
use outrigger_core::mvcc::{Event, KeySpace};
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::state_machine::StateMachine as _;
use outrigger_core::types::{ClusterId, InstallEpoch};

use super::World;
use super::process::Running;
use crate::observation::{Authorized, Leased, Observation, Watched};

/// By cluster, a state machine that is given each committed entry once.
#[derive(Debug, Default)]
pub(super) struct Replays(BTreeMap<ClusterId, Applier<KeySpace>>);

impl World {
    /// Begins where a recovered member stands, if it has applied what nobody was handed before: entries that it found committed.
    pub(super) fn replay_from(&mut self, running: &Running) {
        let known = self.replays.0.get(&running.cluster).map(Applier::applied);
        if known.is_some_and(|known| known >= running.applier.applied()) {
            return;
        }
        let header = SnapshotHeader { windows: running.applier.windows(), ..running.applier.header() };
        let mut chunks = KeySpace::snapshot_chunks(&running.view).map(Ok);
        match running.values.inspect(|| Applier::restore(&header, &mut chunks)) {
            Ok(Ok(applier)) => drop(self.replays.0.insert(running.cluster, applier)),
            Ok(Err(error)) => return self.broken("a snapshot can be restored", error.to_string()),
            Err(failure) => return self.see_unreadable(running.values.pod, &failure),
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

    /// Applies an entry that is handed to an applier for the first time, and tells the invariants what it wrote.
    pub(super) fn replay(&mut self, cluster: ClusterId, item: &ApplyItem) {
        let Some(applier) = self.replays.0.get_mut(&cluster) else { return };
        if item.index != applier.applied().next() {
            return;
        }
        applier.keep_events(matches!(item.kind, ApplyKind::Command { .. } | ApplyKind::Expiry(_)));
        let compacted = applier.view().compacted_revision();
        let before = self.schedule.auth.then(|| applier.view());
        let mut replayed = item.clone();
        if let ApplyKind::Command { is_awaited, .. } = &mut replayed.kind {
            *is_awaited = before.is_some();
        }
        let applied = applier.apply(InstallEpoch(0), vec![replayed]);
        let events = applier.take_events();
        if let Some(revision) = Some(applier.view().compacted_revision()).filter(|now| *now > compacted) {
            self.see_compaction(cluster, item, revision);
        }
        if let (Some(before), Some((_, output))) = (&before, applied.results.first()) {
            self.see_authorized(cluster, item, before, output);
        }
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
