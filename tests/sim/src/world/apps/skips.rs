//! An administrator who holds a command, collects the confirmations, and then skips the command or gives up.
//!
//! If a feed gave out a held command, one application would see it skipped and another would not, which the check of contexts reports.

use std::collections::BTreeSet;

use outrigger_core::app_log::AppLog;
use outrigger_core::mvcc::SkipApp;
use outrigger_core::types::Index;

use crate::world::{SECOND, Time, World};

/// After this time the hold is released.
const GIVES_UP_AFTER: Time = 2 * SECOND;

/// The administrator's state.
#[derive(Debug, Default)]
pub(super) struct Skips {
    /// The id of the current hold, and when it is given up.
    id: u64,
    until: Time,
    /// The pods whose logs have had this hold.
    confirmed: BTreeSet<u8>,
    /// The highest index at which a member had a hold.
    held_at: Index,
}

impl Skips {
    /// Whether a stream may begin at a member that has applied this index. It stands for the sidecar's ReadIndex before each stream.
    pub(super) fn is_known_at(&self, applied: Index) -> bool {
        applied >= self.held_at
    }
}

impl World {
    /// Now and then holds the command that this pod has just proposed.
    pub(super) fn maybe_hold(&mut self, pod: u8, log: &AppLog) {
        if self.now < self.apps.skips.until || !self.apps.random.chance(20) {
            return;
        }
        let (id, until) = (self.apps.random.id(), self.now + GIVES_UP_AFTER);
        self.apps.skips = Skips { id, until, confirmed: BTreeSet::new(), ..self.apps.skips };
        self.propose_command(pod, &SkipApp::hold(id, log.last().number + 1));
    }

    /// Confirms the hold that a pod's log has, and ends it when that is due.
    pub(super) fn continue_skip(&mut self, pod: u8, log: &AppLog, applied: Index) {
        let Some(hold) = log.hold() else { return };
        let skips = &mut self.apps.skips;
        skips.held_at = skips.held_at.max(applied);
        let was_given = self.apps.sequence.len() as u64 >= hold.number;
        if hold.id != skips.id || self.now >= skips.until || was_given {
            self.coverage.note("held command released");
            return self.propose_command(pod, &SkipApp::release(hold.id));
        }
        skips.confirmed.insert(pod);
        if self.apps.all.iter().all(|(pod, app)| app.feed.is_none() || skips.confirmed.contains(pod)) {
            self.propose_command(pod, &SkipApp::skip(hold.id, 0));
        }
    }
}
