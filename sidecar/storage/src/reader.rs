//! Reading entries back: for the replay at start, and for followers that need entries no longer held in memory.
//!
//! Entries can be read from any thread while the writer writes.

mod integrity;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use outrigger_core::log::{Entry, SnapshotKind};
use outrigger_core::types::{ClusterId, Index, MemberId};

use crate::fs::{FileSystem, IoFailure, Naming};
use crate::index::{LogIndex, Stretch};
use crate::record::{EntryRef, Record, RecordError, records};
use crate::segment::{BlockReader, Place};

pub use crate::index::Marked;
pub use integrity::{WalDamage, WalScan};

/// Why entries could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The entries were released; send the snapshot that covers them instead.
    #[error("entry {index} was released: the log begins at {first}, a snapshot holds what came before")]
    Compacted {
        /// The first index asked for.
        index: Index,
        /// The first index held.
        first: Index,
    },
    /// The entries are not, or no longer, in the log.
    #[error("entries up to {end} were asked for, but the log ends at {last}")]
    Unavailable {
        /// The end of the range asked for, exclusive.
        end: Index,
        /// The last index held.
        last: Index,
    },
    /// A frame that was durable no longer validates.
    #[error(
        "{} is corrupt at byte {offset}: a frame written and synced no longer validates",
        path.display()
    )]
    Corruption {
        /// The segment.
        path: PathBuf,
        /// Where the frame begins.
        offset: u64,
    },
    /// A record inside a valid frame does not decode, which is fatal.
    #[error("{} holds a frame at byte {offset} that this version cannot read", path.display())]
    Record {
        /// The segment.
        path: PathBuf,
        /// Where the frame begins.
        offset: u64,
        /// The record that does not decode.
        #[source]
        source: RecordError,
    },
    /// The disk failed.
    #[error(transparent)]
    Io(#[from] IoFailure),
}

/// What the writer and all readers share.
#[derive(Debug)]
pub(crate) struct Shared {
    index: Mutex<LogIndex>,
    /// One error for each newly damaged segment, until the scrub takes them. Locked only while the index is.
    new_damage: Mutex<Vec<ReadError>>,
}

impl Shared {
    pub(crate) fn new(index: LogIndex) -> Arc<Self> {
        Arc::new(Self { index: Mutex::new(index), new_damage: Mutex::default() })
    }

    fn new_damage(&self) -> MutexGuard<'_, Vec<ReadError>> {
        self.new_damage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the index.
    ///
    /// A poisoned lock is ignored: every change is one method call that cannot panic half-way, and the process ends on
    /// a panic anyway.
    pub(crate) fn lock(&self) -> MutexGuard<'_, LogIndex> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads entries by range; clones share one index with the writer.
#[derive(Clone, Debug)]
pub struct LogReader {
    shared: Arc<Shared>,
    fs: Arc<dyn FileSystem>,
    cluster: ClusterId,
    member: MemberId,
}

impl LogReader {
    pub(crate) fn new(
        shared: Arc<Shared>,
        fs: Arc<dyn FileSystem>,
        cluster: ClusterId,
        member: MemberId,
    ) -> Self {
        Self { shared, fs, cluster, member }
    }

    const fn place(&self, segment: u64) -> Place {
        Place { cluster: self.cluster, member: self.member, segment }
    }

    /// The first index held; the one after the last if none is.
    #[must_use]
    pub fn first_index(&self) -> Index {
        self.shared.lock().first()
    }

    /// The last durable index.
    #[must_use]
    pub fn last_index(&self) -> Index {
        self.shared.lock().last
    }

    /// The entries of `range` from its start on, as many as fit in `max_bytes` (by [`Entry::weight`]), but at least one
    /// unless the range is empty.
    ///
    /// Fewer entries than asked for are no error: continue after the last one.
    ///
    /// Only durable entries are returned. If the writer overwrites entries during the read, the answer may hold the
    /// older ones: compare the terms.
    ///
    /// # Errors
    /// [`ReadError::Compacted`] and [`ReadError::Unavailable`] only say that the range is not in the log; the others
    /// are fatal.
    pub fn read(&self, range: Range<Index>, max_bytes: usize) -> Result<Vec<Entry>, ReadError> {
        if range.start >= range.end {
            return Ok(Vec::new());
        }
        let stretches = {
            let index = self.shared.lock();
            if range.start < index.first() {
                return Err(ReadError::Compacted { index: range.start, first: index.first() });
            }
            if range.end > index.last.next() {
                return Err(ReadError::Unavailable { end: range.end, last: index.last });
            }
            index.stretches(&range, max_bytes as u64)
        };
        let mut budget = Budget { entries: Vec::new(), weight: 0, max: max_bytes };
        for stretch in &stretches {
            if !self.read_stretch(stretch, &range, &mut budget)? {
                break;
            }
        }
        Ok(budget.entries)
    }

    fn read_stretch(
        &self,
        stretch: &Stretch,
        range: &Range<Index>,
        budget: &mut Budget,
    ) -> Result<bool, ReadError> {
        let place = self.place(stretch.segment);
        let bytes = stretch.frames.iter().map(|(_, bytes, _)| bytes).sum();
        let mut reader = BlockReader::for_stretch(&*stretch.file, bytes);
        for (offset, _, live) in &stretch.frames {
            let frame = reader.frame(&place, *offset).naming("read", &stretch.path)?;
            let Some((_, payload)) = frame else {
                return Err(ReadError::Corruption { path: stretch.path.clone(), offset: *offset });
            };
            let wanted = range.start.max(live.start)..range.end.min(live.end);
            let found = live_entries(payload, &wanted).map_err(|source| ReadError::Record {
                path: stretch.path.clone(),
                offset: *offset,
                source,
            })?;
            for entry in found {
                if !budget.take(&entry) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

struct Budget {
    entries: Vec<Entry>,
    weight: usize,
    max: usize,
}

impl Budget {
    fn take(&mut self, entry: &EntryRef<'_>) -> bool {
        let weight = entry.data.len() + entry.context.len() + 48;
        if !self.entries.is_empty() && self.weight + weight > self.max {
            return false;
        }
        self.weight += weight;
        self.entries.push(entry.to_entry());
        true
    }
}

/// The wanted entries of one frame after all overwrites inside it.
fn live_entries<'a>(payload: &'a [u8], wanted: &Range<Index>) -> Result<Vec<EntryRef<'a>>, RecordError> {
    let mut found: Vec<EntryRef<'a>> = Vec::new();
    for record in records(payload) {
        match record? {
            Record::Entry(entry) => {
                while found.last().is_some_and(|held| held.index >= entry.index) {
                    found.pop();
                }
                if wanted.contains(&entry.index) {
                    found.push(entry);
                }
            }
            Record::Mark(mark) => match mark.kind {
                SnapshotKind::Installed => found.clear(),
                SnapshotKind::Taken => {}
            },
            Record::Preamble(_) | Record::HardState(_) | Record::ConfState(..) | Record::Seeds(_) => {}
        }
    }
    Ok(found)
}
