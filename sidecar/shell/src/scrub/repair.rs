//! Tracks damaged files, and asks the node for the snapshots that replace them.
//!
//! A snapshot is written from memory and needs no new entry, so the repair works on an idle member and without a quorum.
//! Only a WAL segment with uncommitted entries has to wait, until they are applied or overwritten.

use std::time::Duration;

use outrigger_core::event::{Damage, Event};
use outrigger_core::types::Index;
use outrigger_storage::reader::Marked;
use outrigger_storage::snapshot_store::StoreError;
use outrigger_storage::{LogReader, ReadError};

use crate::snapshots::Snapshots;

/// A snapshot may fail to replace a file, as on a full disk. The time until the next request doubles between these bounds.
const MIN_RETRY: Duration = Duration::from_secs(10);
const MAX_RETRY: Duration = Duration::from_secs(600);

/// A file that was newly found damaged.
#[derive(Debug, thiserror::Error)]
pub enum Finding {
    /// A WAL segment.
    #[error(transparent)]
    Wal(ReadError),
    /// The marked snapshot.
    #[error(transparent)]
    Snapshot(StoreError),
}

/// Damage and repairs since the member started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Repairs {
    /// How often a file of this disk was newly found damaged.
    pub damage_events: u64,
    /// The files that are not durably repaired yet, except those whose only damage is lost values.
    pub damaged_files: u64,
    /// Values that were replaced by an intact copy.
    pub values: u64,
    /// WAL segments and snapshots that were replaced by a new snapshot.
    pub files: u64,
}

/// A member's files and their damage.
#[derive(Debug)]
pub(super) struct Files {
    pub(super) wal: LogReader,
    pub(super) snapshots: Snapshots,
    pub(super) findings: Vec<Finding>,
    pub(super) repairs: Repairs,
    /// See [`crate::repair::Findings::beyond_repair`].
    pub(super) beyond_repair: Option<u64>,
    /// The WAL segments and snapshots that were ever found damaged.
    found: u64,
    damaged_snapshot: Option<Marked>,
    /// The snapshot that was marked when a value file was last seen damaged. The repair is durable with the next one.
    before_value_repair: Option<Marked>,
    reported: Option<Damage>,
    request: Option<Request>,
}

/// The last request for a snapshot.
#[derive(Clone, Copy, Debug)]
struct Request {
    cause: Cause,
    at: Duration,
    retry: Duration,
}

/// When this changes, a snapshot can repair more than the last one did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cause {
    found: u64,
    /// The end of the damaged WAL, once it is applied.
    releasable: Option<Index>,
}

impl Files {
    pub(super) fn new(wal: LogReader, snapshots: Snapshots) -> Self {
        Self {
            wal,
            snapshots,
            findings: Vec::new(),
            repairs: Repairs::default(),
            beyond_repair: None,
            found: 0,
            damaged_snapshot: None,
            before_value_repair: None,
            reported: None,
            request: None,
        }
    }

    /// Records a failed read of a snapshot. Returns false if the error says nothing about the file.
    pub(super) fn snapshot_failed(&mut self, read: Marked, error: StoreError) -> bool {
        if matches!(&error, StoreError::Io(failure) if failure.is_exhaustion()) {
            return false;
        }
        // A snapshot is deleted only after a newer mark.
        if self.wal.marked() == Some(read) && self.damaged_snapshot.replace(read) != Some(read) {
            self.found += 1;
            self.findings.push(Finding::Snapshot(error));
        }
        true
    }

    /// Collects what any reader has found, and returns the events for the node.
    pub(super) fn poll(&mut self, now: Duration, applied: Index) -> Vec<Event> {
        let marked = self.wal.marked();
        if let Some((id, error)) = self.snapshots.take_damaged()
            && let Some(marked) = marked.filter(|marked| marked.id == id)
        {
            self.snapshot_failed(marked, error);
        }
        let (wal, values) = (self.wal.take_damage(), self.snapshots.store().values().stats());
        self.found += wal.new.len() as u64;
        self.findings.extend(wal.new.into_iter().map(Finding::Wal));
        self.damaged_snapshot.take_if(|damaged| Some(*damaged) != marked);
        self.before_value_repair =
            marked.filter(|_| values.damaged_files > 0 || self.before_value_repair == marked);
        let awaits_mark = values.damaged_files == 0 && self.before_value_repair.is_some();
        let replaceable = wal.segments as u64 + u64::from(self.damaged_snapshot.is_some());
        // A file with a lost value stays until that is overwritten and compacted. Nobody should wait for its repair.
        let is_beyond_repair = self.beyond_repair == Some(values.damage_events);
        let value_files = if is_beyond_repair { 0 } else { values.damaged_files as u64 };
        self.repairs = Repairs {
            damage_events: self.found + values.damage_events,
            damaged_files: replaceable + value_files + u64::from(awaits_mark),
            values: values.repairs,
            files: self.found - replaceable,
        };

        let mut events = Vec::new();
        let damage = (replaceable > 0 || self.before_value_repair.is_some())
            .then(|| Damage { wal_through: wal.through.unwrap_or_default() });
        if std::mem::replace(&mut self.reported, damage) != damage {
            events.push(Event::Damage(damage));
        }
        // The first snapshot does not wait for the entries to commit: that may need a follower that can only catch up from it.
        let cause =
            Cause { found: self.found, releasable: wal.through.filter(|through| *through <= applied) };
        if replaceable == 0 && !awaits_mark {
            self.request = None;
        } else if replaceable == 0 && self.request.is_none() {
            // The snapshot that emptied the value files is probably still being written.
            self.request = Some(Request { cause, at: now, retry: MIN_RETRY });
        } else if self.is_request_due(now, cause) {
            events.push(Event::SnapshotDue);
        }
        events
    }

    fn is_request_due(&mut self, now: Duration, cause: Cause) -> bool {
        let retry = match self.request.filter(|last| last.cause == cause) {
            Some(last) if now < last.at + last.retry => return false,
            Some(last) => MAX_RETRY.min(2 * last.retry),
            None => MIN_RETRY,
        };
        self.request = Some(Request { cause, at: now, retry });
        true
    }
}
