//! Watchers that are behind read the log together: one pass over it, a *sweep*, serves all of them.
//!
//! A sweep begins at the oldest position among the waiting watchers and ends at the newest revision, where its watchers are
//! synced. Who falls behind meanwhile joins it if the sweep still comes to its position, and otherwise waits for the next one. So
//! nobody waits for more than one sweep, however many watchers begin far back.

use outrigger_mutants::mutant;

use super::hub::{Hub, Place};
use super::{Event, Response, WatcherNumber};
use crate::mvcc::{Mark, View};
use crate::types::Revision;

/// The writes that one slice of a sweep looks at, in about a millisecond; it goes on to the end of a revision.
pub(super) const SLICE_ROWS: usize = 1000;
/// The bytes of events after which a slice ends: little, because a stream that nobody reads keeps one response.
pub(super) const SLICE_BYTES: usize = 256 << 10;

impl Hub {
    /// Whether watchers wait for [`Hub::catch_up`].
    #[must_use]
    pub fn is_behind(&self) -> bool {
        !self.waiting.is_empty() || !self.sweep.watchers.is_empty()
    }

    /// Reads a slice of the log for the watchers that are behind, and says how many revisions it had.
    ///
    /// The view must be at least as new as all changes that were distributed.
    pub fn catch_up(&mut self, view: &View) -> i64 {
        if self.sweep.watchers.is_empty() {
            self.begin_sweep();
        }
        self.cancel_compacted(view);
        if self.sweep.watchers.is_empty() {
            self.report_progress();
            return 0;
        }
        let newest = self.distributed.min(view.revision());
        let (events, upto) = self.read_slice(view, newest);
        let header = if mutant!(HeaderAhead) { self.distributed } else { upto };
        self.deliver(&events, Place::Sweeping, header);
        let read = upto.0 - std::mem::replace(&mut self.sweep.upto, upto).0;
        if upto >= self.distributed {
            for number in self.sweep.watchers.clone() {
                self.resume(number, Revision(upto.0 + 1));
            }
        }
        self.report_progress();
        read
    }

    fn begin_sweep(&mut self) {
        let position = |number: &WatcherNumber| self.watchers.get(number).map(|watcher| watcher.next);
        let Some(first) = self.waiting.iter().filter_map(position).min() else { return };
        self.sweep.upto = Revision(first.0 - 1);
        for number in std::mem::take(&mut self.waiting) {
            if let Some(next) = self.watchers.get(&number).map(|watcher| watcher.next) {
                self.move_to(number, Place::Sweeping, next);
            }
        }
    }

    /// Ends the watchers that may lack events below the compacted revision. Those *of* that revision are still in the log.
    fn cancel_compacted(&mut self, view: &View) {
        let compacted = view.compacted_revision();
        let first_unread = Revision(self.sweep.upto.0 + 1);
        if first_unread >= compacted {
            return;
        }
        for number in self.sweep.watchers.clone() {
            let Some(watcher) = self.watchers.get(&number) else { continue };
            let next = watcher.next.max(first_unread);
            let is_quiet =
                || view.is_unchanged_in_compacted(&watcher.request.range, next) && !mutant!(SummaryIgnored);
            if next < compacted && !is_quiet() {
                let (stream, id) = (watcher.stream, watcher.request.id);
                self.move_to(number, Place::Ended, Revision(0));
                self.counts.compacted += 1;
                self.respond(stream, Response::Compacted { id, compacted });
            }
        }
        // The view can be ahead of the hub, and a sweep never is.
        self.sweep.upto = Revision(compacted.0 - 1).min(self.distributed);
    }

    /// The events of the next whole revisions that anybody in the sweep may want, and the last of these revisions.
    fn read_slice(&self, view: &View, newest: Revision) -> (Vec<Event>, Revision) {
        let mut events = Vec::new();
        let (mut rows, mut bytes, mut read) = (0, 0, self.sweep.upto);
        for row in view.log_from(Mark::start_of(read.0 + 1)) {
            let revision = Revision(row.mark().revision);
            if revision > newest {
                break;
            }
            let is_end = revision > read || mutant!(HalfRevisionDropped);
            if is_end && (rows >= self.limits.slice_rows || bytes >= self.limits.slice_bytes) {
                return (events, read);
            }
            (rows, read) = (rows + 1, revision);
            if self.sweep.index.concerns(row.key()) {
                let event = Event::of(view, row);
                bytes += event.size_bytes();
                events.push(event);
            }
        }
        (events, newest)
    }
}
