//! The install of a snapshot on the applier's thread. Loading the state takes time, and a large old state is dropped first.

use std::time::Duration;

use outrigger_core::event::Event;
use outrigger_core::mvcc::View;
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::types::InstallEpoch;
use outrigger_core::values::NO_FILE;
use outrigger_shell::apply_loop::{Install, Member};
use outrigger_shell::publishing::Audience;
use outrigger_shell::snapshots::{SnapshotError, Snapshots};
use outrigger_storage::LogReader;

use super::end::{Ending, boundary};
use super::event::At;
use super::process::Running;
use super::watches::Readers;
use super::{MS, Time, World};

/// How long loading a state takes at most, and now and then.
const LOADED_WITHIN: Time = 5 * MS;
const LOADED_LATE_WITHIN: Time = 500 * MS;

/// The rest of a member, as an install sees it.
struct Installer<'a> {
    snapshots: &'a Snapshots,
    wal: &'a LogReader,
    newest_install: InstallEpoch,
    snapshot: &'a mut Option<(SnapshotHeader, View)>,
    readers: Readers<'a>,
    is_large: bool,
}

impl Member for Installer<'_> {
    fn snapshots(&self) -> &Snapshots {
        self.snapshots
    }

    fn wal(&self) -> Option<&LogReader> {
        Some(self.wal)
    }

    fn newest_install(&self) -> InstallEpoch {
        self.newest_install
    }

    fn cancel_snapshot(&mut self) {
        *self.snapshot = None;
    }

    fn take_back_large_view(&mut self) -> bool {
        self.is_large
    }

    fn audience(&mut self) -> &mut impl Audience {
        self.readers.install();
        &mut self.readers
    }
}

/// Borrows the fields of a [`Running`] that an [`Installer`] needs, and leaves the applier and its loop to the caller.
macro_rules! installer {
    ($running:ident, $is_large:expr) => {
        Installer {
            snapshots: &$running.snapshots,
            wal: &$running.reader,
            newest_install: $running.newest_install,
            snapshot: &mut $running.snapshot,
            readers: Readers {
                view: &mut $running.view,
                view_index: &mut $running.view_index,
                watching: &mut $running.watching,
            },
            is_large: $is_large,
        }
    };
}

impl World {
    pub(super) fn begin_install(
        &mut self,
        at: At,
        running: &mut Running,
        epoch: InstallEpoch,
        header: SnapshotHeader,
    ) -> Result<(), Ending> {
        let is_large = running.values.random.chance(500);
        let mut member = installer!(running, is_large);
        let install = running.apply_loop.begin_install(&mut running.applier, epoch, header, &mut member);
        running.install = install.map_err(|error| self.install_failed(at, &error))?;
        if running.install.is_none() {
            return Ok(());
        }
        if is_large {
            self.coverage.note("state dropped before an install");
            running.repairs.network().take_back();
        }
        let random = &mut running.values.random;
        let longest = if random.chance(200) { LOADED_LATE_WITHIN } else { LOADED_WITHIN };
        let delay = random.within(0, longest);
        self.keep_applier_busy(at, running, delay);
        Ok(())
    }

    /// Returns the report for the node.
    pub(super) fn finish_install(
        &mut self,
        at: At,
        running: &mut Running,
        install: Install,
    ) -> Result<Option<Event>, Ending> {
        let what =
            if running.apply_loop.keeps_log(&install) { "state replaced" } else { "snapshot installed" };
        let (mut member, now) = (installer!(running, false), Duration::from_micros(self.now));
        let applied = running.apply_loop.finish_install(&mut running.applier, install, &mut member, || now);
        let Some(applied) = applied.map_err(|error| self.install_failed(at, &error))? else {
            return Ok(None);
        };
        self.coverage.note(what);
        self.wake_for_retry(at, running);
        let index = applied.index;
        let absent = running.view.stored_values().filter(|value| value.file == NO_FILE).count();
        self.coverage.add("snapshot installed without some values", (absent > 0).into());
        self.tell(Some(at), || format!("{what} at {index}, without {absent} values"), index.0);
        self.see_state(running);
        Ok(Some(Event::Applied(applied)))
    }

    fn install_failed(&mut self, at: At, error: &SnapshotError) -> Ending {
        if is_of_the_disk(error) {
            return Ending::Crash(boundary::INSTALL);
        }
        let text = outrigger_text::error_chain(error);
        self.broken("a received snapshot can be restored", format!("orders-{}: {text}", at.pod));
        Ending::Stopped
    }
}

/// Whether a call to the disk failed, which says nothing about the data on it.
fn is_of_the_disk(error: &dyn std::error::Error) -> bool {
    std::iter::successors(error.source(), |error| error.source()).any(|error| error.is::<std::io::Error>())
}
