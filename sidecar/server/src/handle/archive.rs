//! What a member offers to an archiver: its WAL, its applier's exact state, and a place for the archiver's progress.

use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use outrigger_core::mvcc::View;
use outrigger_core::snapshot::SnapshotHeader;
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
    /// The decisions in it that the archiver has not reached yet.
    pub look_ahead: Mutex<LookAhead>,
    /// The data directory, for temporary files.
    pub dir: PathBuf,
    applier: Box<dyn StateQueries>,
    report: Mutex<Option<(Instant, ArchiveStatus)>>,
}

impl ArchiveSource {
    /// A source without a report.
    #[must_use]
    pub fn new(log: LogReader, dir: PathBuf, applier: Box<dyn StateQueries>) -> Self {
        Self { log, look_ahead: Mutex::default(), dir, applier, report: Mutex::default() }
    }

    /// Asks the applier; `None` if it has stopped.
    pub async fn ask<T>(&self, query: fn(oneshot::Sender<T>) -> StateQuery) -> Option<T> {
        let (reply, response) = oneshot::channel();
        self.applier.send(query(reply));
        response.await.ok()
    }

    /// Replaces the archiver's report.
    pub fn set_report(&self, report: ArchiveStatus) {
        *self.report.lock().unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), report));
    }

    /// The archiver's report, if it is recent.
    #[must_use]
    pub fn report(&self) -> Option<ArchiveStatus> {
        let (at, report) = self.report.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        (at.elapsed() < REPORT_TTL).then_some(report)
    }
}
