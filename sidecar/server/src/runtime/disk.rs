//! Adapters from the storage crate to the log's thread, the driver and the dialler.

mod unarchived;

use std::net::IpAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use outrigger_core::log::{Batch, Entry, SnapshotMark};
use outrigger_core::types::Index;
use outrigger_shell::reserve::{self, Found, Reserve};
use outrigger_storage::identity::DataDir;
use outrigger_storage::snapshot_store::SnapshotStore;
use outrigger_storage::{Appended, LogReader, Preparation, WriteError, Writer};

pub use self::unarchived::Unarchived;
use crate::metrics::Metrics;
use crate::net::discovery::Remember;
use crate::runtime::log_thread::{DiskError, DurableLog, ObserveSync, OldEntries, Prepared};
use crate::runtime::space::Space;

/// Room for a snapshot's header and checksums, beside the state.
const SNAPSHOT_OVERHEAD_BYTES: u64 = 4 << 20;

/// How often a delayed release is reconsidered.
const RELEASE_INTERVAL: Duration = Duration::from_millis(100);

/// The data directory, shared by the lifecycle and the dialler's memory.
pub type SharedDir = Arc<Mutex<DataDir>>;

/// The log's writer, which also deletes snapshots that a newer durable mark has replaced.
#[derive(Debug)]
pub struct WalLog {
    writer: Writer,
    /// The snapshots that the log's marks name.
    snapshots: SnapshotStore,
    /// Receives the log's size.
    metrics: Arc<Metrics>,
    /// Receives what the disk has no room for.
    space: Arc<Space>,
    reserve: Reserve,
    started: Instant,
    unarchived: Unarchived,
    /// A release that waits for an archiver, and when it was last tried.
    delayed: Option<(Index, Instant)>,
}

impl WalLog {
    /// Wraps an open log with segments of `segment_bytes`.
    #[must_use]
    pub fn new(
        writer: Writer,
        snapshots: SnapshotStore,
        segment_bytes: u64,
        metrics: Arc<Metrics>,
        space: Arc<Space>,
    ) -> Self {
        let log = Self {
            writer,
            snapshots,
            metrics,
            space,
            reserve: Reserve::new(segment_bytes, SNAPSHOT_OVERHEAD_BYTES),
            started: Instant::now(),
            unarchived: Unarchived::default(),
            delayed: None,
        };
        // Else it would be 0 until a segment is added or released.
        log.tell_size();
        log
    }

    /// Keeps the entries that an archiver needs.
    #[must_use]
    pub fn keeping(self, unarchived: Unarchived) -> Self {
        Self { unarchived, ..self }
    }

    /// Releases the entries below `unneeded`, except for those that wait for an archiver.
    fn release(&mut self, unneeded: Index) -> Result<(), DiskError> {
        let below = self.unarchived.release_below(unneeded, self.writer.usage().segment_bytes);
        self.release_now(below)?;
        self.delayed = (below < unneeded).then(|| (unneeded, Instant::now()));
        Ok(())
    }

    fn release_now(&mut self, below: Index) -> Result<(), DiskError> {
        let released = self.writer.release(below)?;
        tracing::debug!(segments = released.segments, first = released.first_index.0, "log released");
        self.tell_size();
        self.reserve.may_have_room(self.started.elapsed());
        Ok(())
    }

    /// Completes the reserve as far as the disk has room, and reports what is missing.
    fn keep_reserve(&mut self) -> Result<Found, DiskError> {
        if self.space.take_snapshot_failed() {
            self.reserve.was_used();
        }
        if let Some((unneeded, _)) = self.delayed.filter(|(_, tried)| tried.elapsed() >= RELEASE_INTERVAL) {
            self.release(unneeded)?;
        }
        let mut found = self.complete_reserve()?;
        // The archive gets a gap before a write is refused.
        if let Some((unneeded, _)) = self.delayed.take_if(|_| found.is_full) {
            self.release_now(unneeded)?;
            let again = self.complete_reserve()?;
            found = if again.is_full {
                Found { is_snapshot_due: found.is_snapshot_due, news: found.news, ..again }
            } else {
                again
            };
        }
        self.space.disk_measured(&found);
        if found.is_snapshot_due {
            self.space.snapshot_is_due();
        }
        match found.news.as_deref() {
            None => return Ok(found),
            Some("") => tracing::info!("the disk has space again: the reserve is complete"),
            Some(error) => tracing::warn!(
                error,
                "the disk is full: once writes need it for a majority, only reads, deletes and compactions are served until there is space again"
            ),
        }
        self.tell_size();
        Ok(found)
    }

    fn complete_reserve(&mut self) -> Result<Found, DiskError> {
        let disk = (&mut self.writer, &self.snapshots);
        self.reserve.keep(self.started.elapsed(), disk, self.space.snapshot_bytes())
    }

    fn tell_size(&self) {
        let usage = self.writer.usage();
        self.metrics.wal_size(usage.segment_bytes + usage.spare_bytes, usage.segments);
    }

    /// Deletes replaced snapshots on a thread of its own, because deleting a large file takes long.
    fn purge(&self, mark: SnapshotMark) {
        let store = self.snapshots.clone();
        let purge = move || {
            if let Err(error) = store.purge(&mark) {
                tracing::warn!(%error, "old snapshots cannot be deleted; the next one tries again");
            }
        };
        if let Err(error) = std::thread::Builder::new().name("purge".to_string()).spawn(purge) {
            tracing::warn!(%error, "no thread to delete old snapshots; the next one tries again");
        }
    }
}

impl DurableLog for WalLog {
    fn append(&mut self, batches: &[Batch]) -> Result<Appended, DiskError> {
        let appended = self.writer.append(batches)?;
        if let Some(mark) = batches.iter().rev().find_map(|batch| batch.mark) {
            self.purge(mark);
            self.reserve.was_used();
        }
        // Also done here, because under load the log is never idle.
        self.keep_reserve()?;
        Ok(appended)
    }

    fn prepare_spare(&mut self) -> Result<Prepared, DiskError> {
        if self.keep_reserve()?.is_full {
            return Ok(Prepared::Later(reserve::RETRY));
        }
        match self.writer.prepare_spare() {
            Ok(Preparation::More) => Ok(Prepared::More),
            Ok(Preparation::Done) if self.delayed.is_some() => Ok(Prepared::Later(RELEASE_INTERVAL)),
            Ok(Preparation::Done) => Ok(Prepared::Done),
            // The reserve is allocated, but on a copy-on-write file system even writing zeros may need more room.
            Err(WriteError::NoSpace(_)) => Ok(Prepared::Later(reserve::RETRY)),
            Err(error) => Err(error.into()),
        }
    }

    fn release_below(&mut self, index: Index) -> Result<(), DiskError> {
        self.release(index)?;
        self.keep_reserve()?;
        Ok(())
    }
}

impl OldEntries for LogReader {
    fn read(&self, range: Range<Index>, max_bytes: usize) -> Result<Vec<Entry>, DiskError> {
        Ok(self.read_for_follower(range, max_bytes)?)
    }
}

/// Tells the metrics what the log's thread measures.
#[derive(Clone, Debug)]
pub struct SyncMetrics(pub Arc<Metrics>);

impl ObserveSync for SyncMetrics {
    fn synced(&self, took: Duration, appended: Appended) {
        if appended.frames > 0 {
            self.0.frame_persisted(took, appended.bytes);
        }
    }
}

/// Remembers in the data directory where peers were reached.
#[derive(Clone, Debug)]
pub struct RememberOnDisk {
    dir: SharedDir,
    /// Held while the file is written: the last writer writes the newest content.
    writer: Arc<Mutex<()>>,
}

impl RememberOnDisk {
    /// Remembers in this directory.
    #[must_use]
    pub fn new(dir: SharedDir) -> Self {
        Self { dir, writer: Arc::default() }
    }
}

impl Remember for RememberOnDisk {
    fn recall(&self, host: &str) -> Vec<IpAddr> {
        let dir = self.dir.lock().unwrap_or_else(PoisonError::into_inner);
        dir.resolved().get(host).cloned().unwrap_or_default()
    }

    fn note(&self, host: &str, addresses: &[IpAddr]) {
        if !self.dir.lock().unwrap_or_else(PoisonError::into_inner).note_resolved(host, addresses) {
            return;
        }
        // Not on this thread, which runs consensus: a slow disk would cost a leader its place.
        let (this, host) = (self.clone(), host.to_owned());
        tokio::task::spawn_blocking(move || {
            let _writer = this.writer.lock().unwrap_or_else(PoisonError::into_inner);
            let file = this.dir.lock().unwrap_or_else(PoisonError::into_inner).resolved_file();
            if let Err(error) = file.write() {
                tracing::warn!(host, %error, "a peer's address cannot be remembered");
            }
        });
    }
}

#[cfg(test)]
mod address_cache_tests;
#[cfg(test)]
mod tests;
