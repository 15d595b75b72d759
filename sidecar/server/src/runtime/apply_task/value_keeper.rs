//! The thread that syncs value files early,  deletes unused ones, and requests a snapshot when they waste space.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use outrigger_core::watch::Event;
use outrigger_storage::snapshot_store::StoreError;

use outrigger_shell::value_garbage::{Copies, Garbage, ValueSpace};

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
            let garbage = Garbage::new(*wiring.snapshots.store().values().options());
            let mut rounds = Rounds { wiring, garbage, copies: Copies::default() };
            while woken.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Disconnected) {
                rounds.next();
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

struct Rounds {
    wiring: ApplyWiring,
    garbage: Garbage,
    copies: Copies,
}

impl Rounds {
    /// Keeps a watcher that does not read from holding whole files for the few values in its events.
    fn move_unsent_values(&self, mut budget_bytes: u64) {
        let (values, unsent) = (self.wiring.snapshots.store().values(), self.wiring.published.unsent());
        unsent.prune();
        let files = values.kept_by_readers();
        if files.is_empty() {
            return;
        }
        for list in unsent.lists() {
            for value in
                list.iter().flat_map(Event::stored_values).filter(|value| files.contains(&value.file))
            {
                let Some(left) = budget_bytes.checked_sub(value.extent.len.into()) else { return };
                budget_bytes = left;
                values.move_value(value);
                if values.is_sync_due() {
                    values.sync();
                }
            }
        }
    }

    /// Deletes the files that nothing needs, and those that slow readers keep beyond their limit.
    fn free_files(&self) -> Result<(), StoreError> {
        let (values, space) = (self.wiring.snapshots.store().values(), &self.wiring.space);
        let limit_bytes = if space.shortage().disk {
            0
        } else {
            values.options().allowed_reader_bytes(values.used_bytes())
        };
        self.move_unsent_values(limit_bytes / 2);
        values.reclaim()?;
        let files = values.revoke_beyond(limit_bytes)?;
        if files > 0 {
            tracing::warn!(
                files,
                limit_bytes,
                "slow readers kept too many compacted values; their reads may fail"
            );
        }
        Ok(())
    }

    fn next(&mut self) {
        let (values, space) = (self.wiring.snapshots.store().values(), &self.wiring.space);
        if values.is_sync_due() {
            values.sync();
        }
        if let Err(error) = self.free_files() {
            tracing::warn!(
                error = outrigger_text::error_chain(&error),
                "an unused value file cannot be deleted"
            );
        }
        let stats = values.stats();
        self.wiring.metrics.set_value_stats(stats);
        let (disk_bytes, is_disk_full) = (stats.file_bytes, space.shortage().disk);
        let has_garbage = self.garbage.is_snapshot_due(ValueSpace {
            disk_bytes,
            live_bytes: space.stored_bytes(),
            is_disk_full,
        });
        if self.copies.is_snapshot_due(values.unlisted_bytes(), values.options().file_bytes) || has_garbage {
            space.snapshot_is_due();
        }
    }
}
