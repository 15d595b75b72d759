//! The values in a member's WAL. An entry that the member has not applied may hold a value's only copy, and an install discards it (ADR 14).

use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use outrigger_core::log::Entry;
use outrigger_core::mvcc::{LoggedValues, View};
use outrigger_core::types::{Index, Term};
use outrigger_core::values::{NO_FILE, NoCopy, ValueId};
use outrigger_mutants::mutant;
use outrigger_storage::snapshot_store::ValueLog;
use outrigger_storage::{LogReader, ReadError};

use crate::repair::Response;

/// The bytes of entries that are read at once.
const CHUNK_BYTES: usize = 1 << 20;
const SCAN_ATTEMPTS: u32 = 4;

/// The WAL does not continue the view: a snapshot waits to be installed, or the WAL has changed during the search.
struct Moved;

/// Serves values from the entries that a member has not applied.
#[derive(Debug)]
pub struct WalValues {
    wal: LogReader,
    /// Kept between requests, because the repair of one file asks for many values.
    scan: Mutex<Scan>,
}

impl WalValues {
    /// Reads nothing until a value is requested.
    #[must_use]
    pub fn new(wal: LogReader) -> Self {
        Self { wal, scan: Mutex::default() }
    }

    /// Completes the response from a view that is older than the value. `last` is the end of the node's log, durable or not. May block.
    #[must_use]
    pub fn complete(&self, response: Response, view: &View, last: Index, id: Option<&ValueId>) -> Response {
        let Some(id) = id.filter(|id| id.revision > response.revision && !mutant!(InstallDropsOnlyCopy))
        else {
            return response;
        };
        // A waiting member's log may never stop growing. It keeps that log, and `fill` searches it.
        let is_writing = last > self.wal.last_index() && response.waiting.is_none();
        match self.copy_after(view, response.applied, id) {
            Ok(Some(bytes)) => Response { copy: Ok(bytes), ..response },
            Ok(None) if !is_writing => response,
            Ok(None) | Err(Moved) => {
                Response { copy: Err(NoCopy::NotNow), revision: id.revision, ..response }
            }
        }
    }

    fn copy_after(&self, view: &View, applied: Index, id: &ValueId) -> Result<Option<Bytes>, Moved> {
        let mut scan = self.scan.lock().unwrap_or_else(PoisonError::into_inner);
        scan.cover(&self.wal, applied)?;
        let copy = scan.values.copy_after(view, applied, id, |index| entry(&self.wal, index));
        if copy.is_none() && self.wal.first_index() > applied.next() { Err(Moved) } else { Ok(copy) }
    }
}

/// Stores the values that a restored state lacks and the WAL has. Returns whether there were any. Blocks.
///
/// They are durable only after the next snapshot.
pub(crate) fn fill(view: &View, values: &ValueLog, wal: &LogReader) -> bool {
    if !values.has_absent_values() || mutant!(InstallDropsOnlyCopy) {
        return false;
    }
    let mut scan = Scan::default();
    // A release or a new leader's entries may interrupt the scan.
    for _ in 0..SCAN_ATTEMPTS {
        if scan.cover(wal, Index(wal.first_index().0.saturating_sub(1))).is_ok() {
            break;
        }
    }
    let mut has_filled = false;
    for value in view.stored_values().filter(|value| value.file == NO_FILE) {
        if let Some(bytes) = scan.values.copy_of(&value.id(), |index| entry(wal, index)) {
            has_filled |= values.repair(value.file, value.reference(), &bytes);
        }
    }
    values.restored();
    has_filled
}

/// The index of the entries in `after + 1..=last`.
#[derive(Debug, Default)]
struct Scan {
    values: LoggedValues,
    after: Index,
    last: Option<(Index, Term)>,
}

impl Scan {
    /// Indexes all entries after `applied`. A damaged entry is no copy.
    fn cover(&mut self, wal: &LogReader, applied: Index) -> Result<(), Moved> {
        if applied < self.after || !self.is_in(wal) || self.last.is_some_and(|(last, _)| last <= applied) {
            *self = Self::default();
        } else if applied > self.after {
            self.values.forget_through(applied);
        }
        self.after = applied;
        let (mut next, end) = (self.last.map_or(applied, |(last, _)| last).next(), wal.last_index().next());
        let mut is_damaged = false;
        while next < end {
            let entries = if is_damaged {
                Vec::from_iter(entry(wal, next))
            } else {
                match wal.read(next..end, CHUNK_BYTES) {
                    Ok(entries) => entries,
                    Err(ReadError::Compacted { .. } | ReadError::Unavailable { .. }) => return Err(Moved),
                    Err(ReadError::Corruption { .. } | ReadError::Record { .. } | ReadError::Io(_)) => {
                        is_damaged = true;
                        continue;
                    }
                }
            };
            if !self.is_in(wal) {
                return Err(Moved);
            }
            entries.iter().for_each(|entry| self.values.add(entry));
            self.last = entries.last().map(|entry| (entry.index, entry.term)).or(self.last);
            next = entries.last().map_or(next, |entry| entry.index).next();
        }
        Ok(())
    }

    /// Whether no leader has overwritten the indexed entries.
    fn is_in(&self, wal: &LogReader) -> bool {
        self.last.is_none_or(|(index, term)| entry(wal, index).is_some_and(|entry| entry.term == term))
    }
}

/// Reads twice, so that one failed call does not count as damage.
fn entry(wal: &LogReader, index: Index) -> Option<Entry> {
    let read = || wal.read(index..index.next(), 0);
    read().or_else(|_| read()).ok()?.pop()
}
