//! Automatic compaction: unlike a client's, it lets a watch resume below it if the watched keys did not change.

use std::sync::Arc;

use super::summary::is_unwritten;
use crate::mvcc::commands::auto_compact_command::{AutoCompact, HistorySummary};
use crate::mvcc::commands::command::{Command, KeyRange, KvOp};
use crate::mvcc::commands::span::Span;
use crate::mvcc::response::KvRefusal;
use crate::mvcc::state::row::Mark;
use crate::mvcc::state::view::View;
use crate::types::Revision;

/// The most keys that are read for one watcher when the summary is not exact. All watchers wait meanwhile.
const MAX_CHECKED_KEYS: usize = 256;

impl View {
    /// The command that compacts automatically at `revision`, with a summary of at most `summary_bytes`.
    ///
    /// This reads every write that is to be dropped, so it can take seconds.
    #[must_use]
    pub fn auto_compaction(&self, revision: i64, summary_bytes: usize) -> Command {
        // A summary cannot cover writes that this view does not have.
        let revision = revision.min(self.revision);
        let empty = HistorySummary { since: self.summarized_since(), ..HistorySummary::default() };
        let writes = self.log_from(Mark::start_of(self.compacted));
        let dropped = writes.take_while(|row| row.mark().revision < revision);
        let summary = self.summary.as_deref().unwrap_or(&empty).extended(dropped, summary_bytes);
        Command::new(KvOp::AutoCompact(AutoCompact { revision, summary }))
    }

    /// Whether it is certain that no key of the range was written from `from` up to the compacted revision, exclusive.
    ///
    /// `from` must be below the compacted revision. Below a client's compaction the answer is always no.
    #[must_use]
    pub fn is_unchanged_in_compacted(&self, range: &KeyRange, from: Revision) -> bool {
        let (span, from) = (Span::of(range), from.0);
        let Some(summary) = self.summary.as_ref().filter(|summary| from >= summary.since) else {
            return false;
        };
        // A key that exists knows its last write. This case is a waiting lock, and never depends on the summary's precision.
        if let Span::Point(key) = span
            && let Some(row) = self.row_at(key, self.compacted)
            && row.mark().revision < from
        {
            return true;
        }
        is_unwritten(&summary.deletes, span, from)
            && (is_unwritten(&summary.puts, span, from) || self.has_only_older_keys(span, from))
    }

    pub(in crate::mvcc) fn auto_compact(&mut self, command: &AutoCompact) -> Result<(), KvRefusal> {
        // A client may have compacted since the summary was computed.
        let since = command.summary.since.max(self.summarized_since());
        self.compact(command.revision)?;
        self.summary = Some(Arc::new(HistorySummary { since, ..command.summary.clone() }));
        Ok(())
    }

    /// The revision of the last compaction that left no summary.
    fn summarized_since(&self) -> i64 {
        self.summary.as_ref().map_or(self.compacted_revision().0, |summary| summary.since)
    }

    /// Whether every key that the span had just before the compacted revision was last put before `from`.
    fn has_only_older_keys(&self, span: Span<'_>, from: i64) -> bool {
        // A key that the compacted revision itself deleted is no longer among the rows.
        let writes = self.log_from(Mark::start_of(self.compacted));
        let mut writes = writes.take_while(|row| row.mark().revision == self.compacted).enumerate();
        self.rows_looked_at(span, self.compacted) <= MAX_CHECKED_KEYS
            && self.rows_between(span, self.compacted).all(|row| row.mark().revision < from)
            && writes.all(|(count, row)| count < MAX_CHECKED_KEYS && !span.contains(row.key()))
    }
}
