//! Builds and queries the summary of compacted history.
//!
//! A summary has one entry per written key until it reaches its size limit. Then entries are merged into the gap before them,
//! starting with those whose neighbors share the longest prefix. A busy prefix shrinks to a few entries, and other prefixes stay
//! exact. Merging only raises a key's revision, so a summary never hides a write.

use std::cmp::Reverse;

use bytes::Bytes;
use outrigger_mutants::mutant;

use crate::mvcc::commands::auto_compact_command::{HistorySummary, SummaryEntry};
use crate::mvcc::commands::span::Span;
use crate::mvcc::state::row::Row;

/// The size limit of a summary. Every automatic compaction writes one to the WAL.
pub const MAX_SUMMARY_BYTES: usize = 128 << 10;
/// Longer keys are truncated. This is part of the stored format.
const SUMMARY_KEY_BYTES: usize = 256;
/// The most that an entry's encoding adds to its key: four tags, two lengths and two revisions.
const ENTRY_BYTES: usize = 4 + 2 * 2 + 2 * 9;
/// The most that the encoding of `since` takes.
const SINCE_BYTES: usize = 1 + 9;
/// Writes that are sorted and merged at once. This bounds the memory used.
const BATCH_WRITES: usize = 8192;

impl HistorySummary {
    /// Adds the writes that follow those already covered, in revision order.
    ///
    /// The result encodes to at most `max_bytes`, except that the first and last key of each list always stay.
    pub(in crate::mvcc) fn extended<'a>(
        &'a self,
        writes: impl Iterator<Item = &'a Row>,
        max_bytes: usize,
    ) -> Self {
        let half = max_bytes.saturating_sub(SINCE_BYTES) / 2;
        let (mut puts, mut deletes) = (Builder::new(&self.puts, half), Builder::new(&self.deletes, half));
        for row in writes {
            if !row.is_tombstone() {
                puts.add(row);
            } else if !mutant!(DeletesNotSummarized) {
                deletes.add(row);
            }
        }
        Self { since: self.since, puts: puts.finish(), deletes: deletes.finish() }
    }
}

/// Whether the entries prove that no key of the span was written at or after revision `from`.
pub(in crate::mvcc) fn is_unwritten(entries: &[SummaryEntry], span: Span<'_>, from: i64) -> bool {
    let start = truncated(span.start());
    let (before, rest) = entries.split_at(entries.partition_point(|entry| entry.key.as_ref() < start));
    let starts_in_gap = rest.first().is_none_or(|entry| entry.key != start);
    if starts_in_gap && before.last().is_some_and(|entry| entry.gap_revision >= from) {
        return false;
    }
    let is_point = matches!(span, Span::Point(_));
    let mut within = rest.iter().take_while(|entry| !span.ends_before(&entry.key));
    within.all(|entry| entry.revision < from && (is_point || entry.gap_revision < from))
}

fn truncated(key: &[u8]) -> &[u8] {
    key.get(..SUMMARY_KEY_BYTES).unwrap_or(key)
}

/// A [`SummaryEntry`] that borrows its key: most keys are merged away and never copied.
#[derive(Clone, Copy)]
struct Entry<'a> {
    key: &'a [u8],
    revision: i64,
    gap_revision: i64,
}

impl Entry<'_> {
    const fn size_bytes(&self) -> usize {
        ENTRY_BYTES + self.key.len()
    }
}

/// Builds one list of a summary.
struct Builder<'a> {
    entries: Vec<Entry<'a>>,
    /// The keys and revisions that are not in `entries` yet.
    batch: Vec<(&'a [u8], i64)>,
    max_bytes: usize,
}

impl<'a> Builder<'a> {
    fn new(entries: &'a [SummaryEntry], max_bytes: usize) -> Self {
        let entries = entries.iter().map(|entry| Entry {
            key: &entry.key,
            revision: entry.revision,
            gap_revision: entry.gap_revision,
        });
        Self { entries: entries.collect(), batch: Vec::new(), max_bytes }
    }

    fn add(&mut self, row: &'a Row) {
        self.batch.push((truncated(row.key()), row.mark().revision));
        if self.batch.len() == BATCH_WRITES {
            self.insert_batch();
            self.shrink();
        }
    }

    fn finish(mut self) -> Vec<SummaryEntry> {
        self.insert_batch();
        self.shrink();
        let owned = |Entry { key, revision, gap_revision }| SummaryEntry {
            key: Bytes::copy_from_slice(key),
            revision,
            gap_revision,
        };
        self.entries.into_iter().map(owned).collect()
    }

    fn insert_batch(&mut self) {
        self.batch.sort_unstable();
        let mut old = std::mem::take(&mut self.entries).into_iter().peekable();
        for (key, revision) in self.batch.drain(..) {
            self.entries.extend(std::iter::from_fn(|| old.next_if(|entry| entry.key <= key)));
            match self.entries.last_mut() {
                Some(entry) if entry.key == key => entry.revision = revision,
                before => {
                    // The key splits a gap, and both halves keep its revision.
                    let gap_revision = before.map_or(0, |entry| entry.gap_revision);
                    self.entries.push(Entry { key, revision, gap_revision });
                }
            }
        }
        self.entries.extend(old);
    }

    /// Merges entries into the gaps before them until the list fits.
    fn shrink(&mut self) {
        let mut size_bytes: usize = self.entries.iter().map(Entry::size_bytes).sum();
        if size_bytes <= self.max_bytes {
            return;
        }
        // The narrowest gaps are created first. Among equals, the oldest write goes first: it concerns the fewest watchers.
        let rank = |(three, place): (&[Entry<'_>], usize)| {
            let [before, entry, after] = three else { return None };
            let shared = before.key.iter().zip(after.key).take_while(|(one, other)| one == other).count();
            Some((Reverse(shared), entry.revision, place))
        };
        let mut candidates: Vec<_> = self.entries.windows(3).zip(1..).filter_map(rank).collect();
        candidates.sort_unstable();
        let mut entries: Vec<_> = self.entries.drain(..).map(|entry| (entry, false)).collect();
        for (_, _, place) in candidates {
            let Some((entry, is_merged)) = entries.get_mut(place).filter(|_| size_bytes > self.max_bytes)
            else {
                break;
            };
            size_bytes -= entry.size_bytes();
            *is_merged = true;
        }
        for (entry, is_merged) in entries {
            match self.entries.last_mut().filter(|_| is_merged) {
                Some(kept) => {
                    kept.gap_revision = kept.gap_revision.max(entry.revision).max(entry.gap_revision)
                }
                None => self.entries.push(entry),
            }
        }
    }
}
