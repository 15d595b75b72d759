//! Compaction: refusing reads below a revision at once, and dropping the history behind it in steps.
//!
//! The versions to drop are found through the order of writes, so the cost of a compaction depends on what it drops, not on what
//! stays. Still, dropping a million versions at once would stall the applier for two seconds. They are dropped in steps: with the
//! commands that follow, or whenever the owner has time. The timing changes no answer, digest or snapshot, so members need not
//! agree on it.
//!
//! The writes *of* the compacted revision stay in the order of writes: a watch may start there.

use outrigger_mutants::mutant;

use crate::mvcc::response::KvRefusal;
use crate::mvcc::state::row::{Mark, Row};
use crate::mvcc::state::view::View;

impl View {
    /// Makes `revision` the oldest that can be read.
    pub(in crate::mvcc) fn compact(&mut self, revision: i64) -> Result<(), KvRefusal> {
        if revision <= self.compacted {
            return Err(KvRefusal::Compacted);
        }
        if revision > self.revision {
            return Err(KvRefusal::FutureRevision);
        }
        self.compacted = revision;
        if !mutant!(SummaryOutlivesCompact) {
            self.summary = None;
        }
        Ok(())
    }
}

/// How far the sweep of the dropped rows has come.
#[derive(Debug, Default)]
pub(in crate::mvcc) struct Sweeper {
    /// The first write that the sweep has not looked at; `None` if there is nothing to sweep.
    next: Option<Mark>,
}

impl Sweeper {
    /// Begins again after a compaction.
    ///
    /// Writes that an earlier sweep dropped are gone, so only those of the previously compacted revision are looked at twice.
    pub(in crate::mvcc) fn restart(&mut self) {
        self.next = Some(Mark::default());
    }

    /// Whether dropped rows remain.
    pub(in crate::mvcc) const fn has_work(&self) -> bool {
        self.next.is_some()
    }

    /// Looks at up to `budget` writes: drops the version that each one ended, and the write itself if it is below the compacted
    /// revision.
    pub(in crate::mvcc) fn sweep(&mut self, view: &mut View, budget: usize) {
        let Some(from) = self.next.filter(|_| budget > 0) else { return };
        let dropped = |row: &&Row| row.mark().revision <= view.compacted;
        let writes: Vec<Row> = view.log_from(from).take_while(dropped).take(budget).cloned().collect();
        let last = writes.last().filter(|_| writes.len() == budget).map(Row::mark);
        self.next = last.map(|last| Mark { sub: last.sub + 1, ..last });
        for row in writes {
            let mark = row.mark();
            view.forget_ended(row.key(), mark);
            if mark.revision < view.compacted {
                view.log.remove(|logged| logged.0.mark().cmp(&mark));
                if row.is_tombstone() {
                    view.size.remove(&row);
                }
            }
        }
    }
}
