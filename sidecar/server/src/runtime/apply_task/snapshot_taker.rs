//! Takes the applier's snapshots: one at a time, each on a thread of its own, from the state's immutable view.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use outrigger_core::applier::Applier;
use outrigger_core::event::Event;
use outrigger_core::mvcc::View;
use outrigger_core::state_machine::StateMachine;
use outrigger_shell::snapshot_pace::SnapshotPace;
use outrigger_shell::snapshots::RETRY;
use outrigger_storage::snapshot_store::SnapshotWriter;

use super::ApplyWiring;
use crate::runtime::snapshots::SnapshotError;

/// Requests a snapshot again after a delay.
type Again = Arc<dyn Fn(Duration) + Send + Sync>;

pub(crate) struct SnapshotTaker {
    wiring: ApplyWiring,
    again: Again,
    is_taking: Arc<AtomicBool>,
    is_stopped: Arc<AtomicBool>,
    /// The thread of the last snapshot, which may have ended.
    thread: Option<JoinHandle<()>>,
}

impl SnapshotTaker {
    pub(crate) fn new(wiring: ApplyWiring, again: impl Fn(Duration) + Send + Sync + 'static) -> Self {
        Self {
            wiring,
            again: Arc::new(again),
            is_taking: Arc::default(),
            is_stopped: Arc::default(),
            thread: None,
        }
    }

    /// Writes a snapshot from the state's immutable view on a thread of its own, while applying goes on.
    ///
    /// If the disk is full, this is tried again later; if the disk fails, the process ends.
    pub(crate) fn take<S: StateMachine<View = View>>(&mut self, applier: &Applier<S>) {
        if outrigger_storage::fail_point::are_snapshots_held() {
            return (self.again)(RETRY);
        }
        if self.is_taking.swap(true, Ordering::AcqRel) {
            return;
        }
        self.wiring.snapshots.store().values().seal();
        let (header, view) = (applier.header(), applier.view());
        let (wiring, again) = (self.wiring.clone(), Arc::clone(&self.again));
        let (is_taking, is_stopped) = (Arc::clone(&self.is_taking), Arc::clone(&self.is_stopped));
        let write = move || {
            let started = Instant::now();
            let mut pace = SnapshotPace::new(wiring.metrics.wal_written_bytes());
            let go_on = |file: Option<&mut SnapshotWriter>| {
                if is_stopped.load(Ordering::Acquire) {
                    return Err(SnapshotError::CutOff);
                }
                let Some(file) = file else {
                    let values = wiring.snapshots.store().values();
                    if values.is_sync_due() {
                        values.sync();
                    }
                    return Ok(());
                };
                // On a full disk, writes are refused until this snapshot has released the WAL.
                if !wiring.space.shortage().disk
                    && pace.is_sync_due(started.elapsed(), file.bytes(), wiring.metrics.wal_written_bytes())
                {
                    file.sync()?;
                    std::thread::sleep(pace.pause(started.elapsed()));
                }
                Ok(())
            };
            let written = wiring.snapshots.write_view(&header, &view, go_on);
            is_taking.store(false, Ordering::Release);
            match written {
                Ok(size_bytes) => {
                    wiring.metrics.snapshot_durable(header.index.0, size_bytes, Some(started.elapsed()));
                    drop(wiring.answers.send(Event::SnapshotTaken { header, size_bytes }));
                }
                Err(SnapshotError::CutOff) => {}
                // As with the log: after a failed fsync the kernel marks the pages clean, so nobody knows what is on
                // the disk.
                Err(error) if error.is_of_the_disk() && !error.is_no_space() => {
                    crate::process::fatal::exit("a snapshot cannot be written", &error)
                }
                Err(error) => {
                    wiring.space.snapshot_failed();
                    let error = outrigger_text::error_chain(&error);
                    tracing::error!(
                        index = header.index.0,
                        error,
                        "a snapshot cannot be written; trying again"
                    );
                    again(RETRY);
                }
            }
        };
        match std::thread::Builder::new().name("snapshot".to_string()).spawn(write) {
            Ok(thread) => self.thread = Some(thread),
            Err(error) => {
                self.is_taking.store(false, Ordering::Release);
                tracing::error!(%error, "no thread for a snapshot");
                (self.again)(RETRY);
            }
        }
    }

    /// Cancels the running snapshot and joins its thread.
    ///
    /// The caller may then move the files away. A snapshot that failed because they are missing would be taken for a
    /// failing disk.
    pub(crate) fn cancel(&mut self) {
        self.is_stopped.store(true, Ordering::Release);
        drop(self.thread.take().map(JoinHandle::join));
        self.is_stopped.store(false, Ordering::Release);
    }
}
