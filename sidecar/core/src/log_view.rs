//! The log as raft-rs sees it: `raft::Storage` over what is in memory, with older entries fetched asynchronously.
//!
//! Two things are always in memory: the entries that were not handed to the applier, and the terms of the whole log. Building a
//! Ready and campaigning need them at once; raft-rs panics if they have to wait for a fetch. A limited number of newer
//! entries stay cached beyond that while a follower lacks them. Older entries are needed only to send appends; raft-rs asks for them with a context that
//! allows "temporarily unavailable".

use outrigger_mutants::mutant;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;

use raft::eraftpb;
use raft::{GetEntriesContext, RaftState, StorageError};

use crate::effects::Fetch;
use crate::log::{ConfState, Entry, HardState};
use crate::raft_types;
use crate::snapshot::SnapshotHeader;
use crate::types::{FetchId, Index, MemberId, Term};

/// Entries that stay in memory although no follower needs them, in bytes: the next leader sends them without a fetch.
const RECENT_BYTES: usize = 512 << 10;
/// The newest entries whose weights are known, whatever the size of the cache. Only those are kept below a snapshot.
const WEIGHED_BYTES: usize = 8 << 20;
/// Largest fetch, in bytes; an append is no larger either.
const FETCH_BYTES: usize = 1 << 20;
/// The log writes in units of this size (`wal-format.md`): an entry that is written alone takes a whole unit.
pub(crate) const WRITE_UNIT_BYTES: u64 = 4096;
/// Largest number of fetches under way; raft-rs repeats the others at the next heartbeat.
///
/// It exceeds the 28 peers of the largest cluster, so that learners that catch up cannot keep a voter waiting.
const MAX_FETCHES: usize = 32;
/// Largest number of appends that wait for the same fetch.
const MAX_WAITERS: usize = 16;

/// Fetches that raft-rs waits for.
#[derive(Debug, Default)]
struct Fetches {
    last_id: u64,
    waiting: Vec<(Fetch, Vec<GetEntriesContext>)>,
    unsent: Vec<Fetch>,
    snapshot_wanted: bool,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct LogView {
    /// The index and term of the entry before the first one: an append to the log's start is matched against them.
    truncated: (Index, Term),
    /// (first index of the run, its term), ascending, over everything above `truncated`.
    runs: VecDeque<(Index, Term)>,
    last: Index,
    /// The entries in memory: contiguous, ending at `last`.
    window: VecDeque<Entry>,
    window_bytes: usize,
    /// The weights of the entries just before the window that were dropped early, oldest first, and their sum.
    ///
    /// With them, the log that is kept below a snapshot depends neither on the followers' progress nor on the memory budget.
    dropped: VecDeque<u32>,
    dropped_bytes: usize,
    /// The disk space of the entries that were appended since the last snapshot; it decides when the next one is due.
    pub(crate) bytes_since_snapshot: u64,
    initial: (HardState, ConfState),
    /// The newest durable snapshot of this member.
    snapshot: Option<SnapshotHeader>,
    fetches: RefCell<Fetches>,
    /// The entries of a fetch, while raft-rs reads them.
    fetched: VecDeque<Entry>,
}

impl LogView {
    /// The log as recovery found it; `tail` has the entries that stay in memory, and ends at `last`.
    pub(crate) fn new(
        truncated: (Index, Term),
        runs: Vec<(Index, Term)>,
        tail: Vec<Entry>,
        last: Index,
        initial: (HardState, ConfState),
    ) -> Self {
        let window_bytes = tail.iter().map(Entry::weight).sum();
        Self {
            truncated,
            runs: runs.into(),
            last,
            window: tail.into(),
            window_bytes,
            dropped: VecDeque::new(),
            dropped_bytes: 0,
            bytes_since_snapshot: 0,
            initial,
            snapshot: None,
            fetches: RefCell::default(),
            fetched: VecDeque::new(),
        }
    }

    pub(crate) fn set_snapshot(&mut self, header: SnapshotHeader) {
        self.snapshot = Some(header);
    }

    pub(crate) fn snapshot_header(&self) -> Option<&SnapshotHeader> {
        self.snapshot.as_ref()
    }

    pub(crate) fn first(&self) -> Index {
        self.truncated.0.next()
    }

    fn window_first(&self) -> Index {
        self.window.front().map_or(self.last.next(), |entry| entry.index)
    }

    /// Appends the entries of a Ready; entries at or above the first one's index are overwritten.
    pub(crate) fn append(&mut self, entries: &[Entry]) {
        let entries = if mutant!(OverwrittenKept) {
            entries.get(entries.partition_point(|entry| entry.index <= self.last)..).unwrap_or_default()
        } else {
            entries
        };
        let Some(first) = entries.first() else { return };
        while self.last >= first.index {
            match self.window.pop_back() {
                Some(entry) => self.window_bytes -= entry.weight(),
                // The window has every entry that was not handed to the applier, and a committed entry is never overwritten.
                None => assert!(self.last < first.index, "an entry outside of memory is overwritten"),
            }
            self.last = self.last.previous();
        }
        while self.runs.back().is_some_and(|(start, _)| *start >= first.index) {
            self.runs.pop_back();
        }
        let weight: u64 = entries.iter().map(|entry| entry.weight() as u64).sum();
        self.bytes_since_snapshot += weight.next_multiple_of(WRITE_UNIT_BYTES);
        for entry in entries {
            assert!(entry.index == self.last.next(), "the log has a gap");
            if self.runs.back().is_none_or(|(_, term)| *term != entry.term) {
                self.runs.push_back((entry.index, entry.term));
            }
            self.last = entry.index;
            self.window_bytes += entry.weight();
            self.window.push_back(entry.clone());
        }
    }

    /// Drops entries up to `handed_over` from memory while there are more than `cache_bytes`.
    pub(crate) fn evict(&mut self, handed_over: Index, cache_bytes: usize) {
        self.drop_entries(handed_over, cache_bytes);
        while self.window_bytes + self.dropped_bytes > WEIGHED_BYTES && self.forget_dropped() {}
    }

    /// Drops entries up to `unneeded` from memory while there are more than [`RECENT_BYTES`].
    pub(crate) fn evict_unneeded(&mut self, unneeded: Index) {
        self.drop_entries(unneeded, RECENT_BYTES);
    }

    fn drop_entries(&mut self, up_to: Index, kept_bytes: usize) {
        while self.window_bytes > kept_bytes
            && self.window_first() <= up_to
            && let Some(entry) = self.window.pop_front()
        {
            let weight = u32::try_from(entry.weight()).unwrap_or(u32::MAX);
            self.window_bytes -= entry.weight();
            self.dropped.push_back(weight);
            self.dropped_bytes += weight as usize;
        }
    }

    /// Forgets the oldest weight of a dropped entry; false if there is none.
    fn forget_dropped(&mut self) -> bool {
        self.dropped.pop_front().inspect(|weight| self.dropped_bytes -= *weight as usize).is_some()
    }

    /// The first index whose weight is known.
    fn first_weighed(&self) -> Index {
        Index(self.window_first().0 - self.dropped.len() as u64)
    }

    /// Drops the log up to and including `index`.
    pub(crate) fn truncate_to(&mut self, index: Index) {
        if index <= self.truncated.0 || index > self.last {
            return;
        }
        let Some(term) = self.term_of(index) else { return };
        self.truncated = (index, term);
        while self.runs.get(1).is_some_and(|(start, _)| *start <= index.next()) {
            self.runs.pop_front();
        }
        if let Some((start, _)) = self.runs.front_mut()
            && *start <= index
        {
            *start = index.next();
        }
        while self.first_weighed() <= index && self.forget_dropped() {}
        while self.window.front().is_some_and(|entry| entry.index <= index) {
            if let Some(entry) = self.window.pop_front() {
                self.window_bytes -= entry.weight();
            }
        }
    }

    /// Replaces the whole log with an installed snapshot.
    pub(crate) fn install(&mut self, header: SnapshotHeader) {
        self.truncated = (header.index, header.term);
        self.runs.clear();
        self.window.clear();
        self.window_bytes = 0;
        self.dropped.clear();
        self.dropped_bytes = 0;
        self.bytes_since_snapshot = 0;
        self.last = header.index;
        self.snapshot = Some(header);
        let mut fetches = self.fetches.borrow_mut();
        fetches.waiting.clear();
        fetches.unsent.clear();
    }

    /// The index to truncate the log to, so that at most `bytes` of entries up to `below` stay; only entries of known weight can stay.
    pub(crate) fn trailing(&self, below: Index, bytes: usize) -> Index {
        let mut sum = 0;
        let weights =
            self.dropped.iter().map(|weight| *weight as usize).chain(self.window.iter().map(Entry::weight));
        let newest_first = (0..=self.last.0).rev().map(Index).zip(weights.rev());
        for (index, weight) in newest_first.skip_while(|(index, _)| *index > below) {
            sum += weight;
            if sum > bytes {
                return index;
            }
        }
        self.first_weighed().previous().max(self.truncated.0).min(below)
    }

    fn term_of(&self, index: Index) -> Option<Term> {
        if index == self.truncated.0 {
            return Some(self.truncated.1);
        }
        if index < self.truncated.0 || index > self.last {
            return None;
        }
        let after = self.runs.partition_point(|(start, _)| *start <= index);
        after.checked_sub(1).and_then(|at| self.runs.get(at)).map(|(_, term)| *term)
    }

    /// Whether the entry at `index` is known to be of `term`.
    pub(crate) fn matches(&self, index: Index, term: Term) -> bool {
        self.term_of(index) == Some(term)
    }

    fn held(&self, range: Range<Index>, max_bytes: u64) -> Option<Vec<eraftpb::Entry>> {
        let entries = if range.start >= self.window_first() { &self.window } else { &self.fetched };
        let skipped = usize::try_from(range.start.0.checked_sub(entries.front()?.index.0)?).ok()?;
        let (mut found, mut bytes) = (Vec::new(), 0);
        for entry in entries.iter().skip(skipped).take_while(|entry| entry.index < range.end) {
            bytes += entry.weight() as u64;
            if !found.is_empty() && bytes > max_bytes {
                break;
            }
            found.push(raft_types::entry_to_raft(entry));
        }
        (!found.is_empty()).then_some(found)
    }

    fn want(&self, range: Range<Index>, max_bytes: u64, context: GetEntriesContext) {
        let mut fetches = self.fetches.borrow_mut();
        let same = fetches.waiting.iter_mut().find(|(fetch, _)| fetch.range.start == range.start);
        if let Some((_, contexts)) = same {
            if contexts.len() < MAX_WAITERS {
                contexts.push(context);
            }
            return;
        }
        if fetches.waiting.len() >= MAX_FETCHES {
            return;
        }
        fetches.last_id += 1;
        // The entries in memory may not be on the disk yet, and a read of entries that the disk does not have fails.
        let range = range.start..range.end.min(self.window_first());
        let max_bytes = usize::try_from(max_bytes).unwrap_or(FETCH_BYTES).min(FETCH_BYTES);
        let fetch = Fetch { id: FetchId(fetches.last_id), range, max_bytes };
        fetches.unsent.push(fetch.clone());
        fetches.waiting.push((fetch, vec![context]));
    }

    /// Takes the fetches that were not sent to the disk yet.
    pub(crate) fn take_fetches(&self) -> Vec<Fetch> {
        std::mem::take(&mut self.fetches.borrow_mut().unsent)
    }

    /// Asks for a new snapshot, because the newest one cannot be used.
    pub(crate) fn want_snapshot(&self) {
        self.fetches.borrow_mut().snapshot_wanted = true;
    }

    /// Whether a new snapshot was asked for since the last call.
    pub(crate) fn take_snapshot_wanted(&self) -> bool {
        std::mem::take(&mut self.fetches.borrow_mut().snapshot_wanted)
    }

    /// Takes in the entries of a fetch, and gives the contexts that raft-rs must be told of.
    ///
    /// Call [`LogView::forget_fetched`] afterwards.
    pub(crate) fn fetched(&mut self, id: FetchId, entries: Vec<Entry>) -> Vec<GetEntriesContext> {
        let mut fetches = self.fetches.borrow_mut();
        let at = fetches.waiting.iter().position(|(fetch, _)| fetch.id == id);
        let Some(at) = at else { return Vec::new() };
        let (_, contexts) = fetches.waiting.swap_remove(at);
        // Entries that were overwritten during the fetch are useless; raft-rs asks again at the next heartbeat.
        let holds = entries.iter().all(|entry| self.matches(entry.index, entry.term));
        self.fetched = if holds { entries.into() } else { VecDeque::new() };
        if self.fetched.is_empty() { Vec::new() } else { contexts }
    }

    pub(crate) fn forget_fetched(&mut self) {
        self.fetched = VecDeque::new();
    }
}

impl raft::Storage for LogView {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let (hard_state, conf_state) = &self.initial;
        Ok(RaftState::new(
            raft_types::hard_state_to_raft(hard_state),
            raft_types::conf_state_to_raft(conf_state),
        ))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<eraftpb::Entry>> {
        let range = Index(low)..Index(high);
        if range.start < self.first() {
            return Err(StorageError::Compacted.into());
        }
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let max_bytes = max_size.into().unwrap_or(u64::MAX);
        if let Some(entries) = self.held(range.clone(), max_bytes) {
            return Ok(entries);
        }
        if context.can_async() {
            self.want(range, max_bytes, context);
            return Err(StorageError::LogTemporarilyUnavailable.into());
        }
        Err(StorageError::Unavailable.into())
    }

    fn term(&self, idx: u64) -> raft::Result<u64> {
        match self.term_of(Index(idx)) {
            Some(term) => Ok(term.0),
            None if Index(idx) < self.truncated.0 => Err(StorageError::Compacted.into()),
            None => Err(StorageError::Unavailable.into()),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.first().0)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last.0)
    }

    /// Gives the newest snapshot only if its configuration has the receiver and it reaches the log's start; else asks for a new
    /// one.
    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<eraftpb::Snapshot> {
        let usable = self.snapshot.as_ref().filter(|header| {
            header.index.0 >= request_index
                && header.index >= self.truncated.0
                && header.conf_state.contains(MemberId(to))
        });
        let Some(header) = usable else {
            self.fetches.borrow_mut().snapshot_wanted = true;
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        };
        let metadata = eraftpb::SnapshotMetadata {
            conf_state: Some(raft_types::conf_state_to_raft(&header.conf_state)),
            index: header.index.0,
            term: header.term.0,
        };
        Ok(eraftpb::Snapshot { data: header.encode().to_vec(), metadata: Some(metadata) })
    }
}

#[cfg(test)]
mod tests;
