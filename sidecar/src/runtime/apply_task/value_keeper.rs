//! The thread that syncs value files early, verifies them, deletes unused ones, and requests a snapshot when they waste space or are damaged.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use outrigger_core::watch::Event;
use outrigger_shell::scrub::Scrub;
use outrigger_shell::value_garbage::{Copies, Damage, Garbage, ValueSpace};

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
            let garbage = Garbage::new(wiring.snapshots.store().values().options().file_bytes);
            let mut rounds = Rounds {
                wiring,
                started: Instant::now(),
                garbage,
                copies: Copies::default(),
                damage: Damage::default(),
                scrub: Scrub::default(),
            };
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
    started: Instant,
    garbage: Garbage,
    copies: Copies,
    damage: Damage,
    scrub: Scrub,
}

impl Rounds {
    /// Keeps a watcher that does not read from holding whole files for the few values in its events.
    fn move_unsent_values(&self) {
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
                values.move_value(value);
                if values.is_sync_due() {
                    values.sync();
                }
            }
        }
    }

    fn next(&mut self) {
        let (values, space) = (self.wiring.snapshots.store().values(), &self.wiring.space);
        if values.is_sync_due() {
            values.sync();
        }
        if let Err(error) = values.reclaim() {
            tracing::warn!(
                error = outrigger_text::error_chain(&error),
                "an unused value file cannot be deleted"
            );
        }
        self.move_unsent_values();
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
        let now = self.started.elapsed();
        if self.damage.is_snapshot_due(stats.damaged_files, now) {
            space.snapshot_is_due();
        }
        if self.scrub.is_due(now)
            && let Some(published) = self.wiring.published.try_view()
        {
            self.scrub.step(now, &published.kv);
        }
    }
}
