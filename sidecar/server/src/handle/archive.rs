//! What a member offers to an archiver: its WAL, its applier's exact state, and a place for the archiver's progress.

use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use outrigger_core::mvcc::View;
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::types::Index;
use outrigger_proto::v1::ArchiveStatus;
use outrigger_shell::archive::{LookAhead, Position};
use outrigger_storage::LogReader;
use tokio::sync::oneshot;

/// How long a report counts.
const REPORT_TTL: Duration = Duration::from_secs(15);

/// A request to the applier's thread, which responds between two batches.
#[derive(Debug)]
pub enum StateQuery {
    /// The last applied entry.
    Position(oneshot::Sender<Position>),
    /// The whole state.
    Snapshot(oneshot::Sender<(SnapshotHeader, View)>),
}

/// The queue of the applier's thread.
pub trait StateQueries: Debug + Send + Sync {
    /// Queues a request. A stopped applier drops it.
    fn send(&self, query: StateQuery);
}

/// A running node, as the archive's requests see it.
#[derive(Debug)]
pub struct ArchiveSource {
    /// The WAL.
    pub log: LogReader,
    /// What earlier reads have learned about it.
    pub look_ahead: Mutex<LookAhead>,
    /// The data directory, for temporary files.
    pub dir: PathBuf,
    /// The archiver's progress.
    pub report: Arc<ArchiverReport>,
    applier: Box<dyn StateQueries>,
}

impl ArchiveSource {
    /// A source that has read nothing yet.
    #[must_use]
    pub fn new(
        log: LogReader,
        dir: PathBuf,
        applier: Box<dyn StateQueries>,
        report: Arc<ArchiverReport>,
    ) -> Self {
        Self { log, look_ahead: Mutex::default(), dir, applier, report }
    }

    /// Asks the applier; `None` if it has stopped.
    pub async fn ask<T>(&self, query: fn(oneshot::Sender<T>) -> StateQuery) -> Option<T> {
        let (reply, response) = oneshot::channel();
        self.applier.send(query(reply));
        response.await.ok()
    }
}

/// The last report of an archiver, for the member's status and for its WAL.
#[derive(Debug, Default)]
pub struct ArchiverReport(Mutex<Option<(Instant, ArchiveStatus)>>);

impl ArchiverReport {
    /// Replaces the report.
    pub fn set(&self, report: ArchiveStatus) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), report));
    }

    /// The report, if it is recent.
    #[must_use]
    pub fn get(&self) -> Option<ArchiveStatus> {
        let (at, report) = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        (at.elapsed() < REPORT_TTL).then_some(report)
    }

    /// The first entry that a running archiver may still read.
    #[must_use]
    pub fn first_needed(&self) -> Option<Index> {
        self.get()?.stored_index.map(Index)
    }
}
