//! Automatic compactions. Any member proposes them here, so summaries are also computed from stale views.

use outrigger_core::applier::{ApplyItem, ApplyKind};
use outrigger_core::mvcc::{Command, KvOp, MAX_SUMMARY_BYTES};
use outrigger_core::types::{ClusterId, Revision};

use super::World;
use super::calls::What;
use super::process::Process;
use crate::observation::{Observation, Watched};

/// One compaction in so many stays a client's.
const CLIENT_EVERY: i64 = 8;
/// Room for four keys in each list, of about fifteen that are written.
const SMALL_SUMMARY_BYTES: usize = 240;

impl World {
    /// Turns most compactions into automatic ones.
    pub(super) fn auto_compaction(&self, process: &Process, what: What) -> Option<Command> {
        let What::Compact(revision) = what else { return None };
        let view = &process.running().filter(|_| revision % CLIENT_EVERY != 0)?.view;
        let bytes = if self.watchers.has_small_summaries { SMALL_SUMMARY_BYTES } else { MAX_SUMMARY_BYTES };
        Some(view.auto_compaction(revision, bytes))
    }

    /// Tells the invariants if the entry that compacted at `revision` may cancel quiet watchers.
    pub(super) fn see_compaction(&mut self, cluster: ClusterId, item: &ApplyItem, revision: Revision) {
        let ApplyKind::Command { command, .. } = &item.kind else { return };
        let op = Command::from_bytes(command).and_then(|command| command.op);
        if self.watchers.has_small_summaries || !matches!(op, Some(KvOp::AutoCompact(_))) {
            self.observe(cluster, &Observation::Watched(Watched::Unsummarized { revision }));
        }
    }
}
