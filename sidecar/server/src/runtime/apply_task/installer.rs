//! Connects a snapshot install to the rest of the member.

use std::sync::atomic::{AtomicU64, Ordering};

use outrigger_core::types::InstallEpoch;
use outrigger_shell::apply_loop::Member;
use outrigger_shell::publishing::Audience;
use outrigger_storage::LogReader;

use super::ApplyWiring;
use super::snapshot_taker::SnapshotTaker;
use crate::runtime::snapshots::Snapshots;

pub(super) struct Installer<'a> {
    pub(super) wiring: &'a mut ApplyWiring,
    pub(super) taker: &'a mut SnapshotTaker,
    pub(super) wal: Option<&'a LogReader>,
    pub(super) newest_install: &'a AtomicU64,
}

impl Member for Installer<'_> {
    fn snapshots(&self) -> &Snapshots {
        &self.wiring.snapshots
    }

    fn wal(&self) -> Option<&LogReader> {
        self.wal
    }

    fn newest_install(&self) -> InstallEpoch {
        InstallEpoch(self.newest_install.load(Ordering::Acquire))
    }

    fn cancel_snapshot(&mut self) {
        self.taker.cancel();
    }

    fn take_back_large_view(&mut self) -> bool {
        let is_large = self.wiring.space.is_state_large();
        if is_large {
            self.wiring.published.take_back();
        }
        is_large
    }

    fn audience(&mut self) -> &mut impl Audience {
        self.wiring
    }
}
