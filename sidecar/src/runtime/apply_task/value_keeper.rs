//! The thread that syncs value files early, deletes unused ones, and requests a snapshot when they hold much garbage.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use outrigger_shell::value_garbage::{Garbage, ValueSpace};

use super::ApplyWiring;

/// The longest time between two rounds.
const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct ValueKeeper {
    wake: mpsc::SyncSender<()>,
    thread: JoinHandle<()>,
}

impl ValueKeeper {
    pub(crate) fn start(wiring: ApplyWiring) -> std::io::Result<Self> {
        let (wake, woken) = mpsc::sync_channel(1);
        let thread = std::thread::Builder::new().name("values".to_string()).spawn(move || {
            let mut garbage = Garbage::new(wiring.snapshots.store().values().options().file_bytes);
            while woken.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Disconnected) {
                round(&wiring, &mut garbage);
            }
        })?;
        Ok(Self { wake, thread })
    }

    /// Starts a round now, unless one is already waiting.
    pub(crate) fn wake(&self) {
        self.wake.try_send(()).unwrap_or_default();
    }

    /// Joins the thread. The caller may then move the files away.
    pub(crate) fn stop(self) {
        drop(self.wake);
        drop(self.thread.join());
    }
}

fn round(wiring: &ApplyWiring, garbage: &mut Garbage) {
    let (values, space) = (wiring.snapshots.store().values(), &wiring.space);
    if values.is_sync_due() {
        values.sync();
    }
    if let Err(error) = values.reclaim() {
        tracing::warn!(error = outrigger_text::error_chain(&error), "an unused value file cannot be deleted");
    }
    let (disk_bytes, is_disk_full) = (values.stats().file_bytes, space.shortage().disk);
    if garbage.is_snapshot_due(ValueSpace { disk_bytes, live_bytes: space.stored_bytes(), is_disk_full }) {
        space.snapshot_is_due();
    }
}
