//! The archiver's state, without IO or a clock: what is read, sealed and stored, and what follows from it.

use std::collections::{BTreeMap, VecDeque};

use outrigger_backup::archive::{self, Base, Point};
use outrigger_backup::catalog::Catalog;
use outrigger_backup::name::Checksum;
use outrigger_backup::plan::predict;
use outrigger_backup::succession::Previous;
use outrigger_proto::ancestry::cluster_id;
use outrigger_proto::v1::{ArchiveStatus, LogLink, ReadLogResponse};
use outrigger_shell::archive::{Batch, Link};
use prost::Message as _;

use crate::base::End;

/// A segment is sealed at this age, which leaves as long for its upload.
const SEGMENT_MILLIS: i64 = 5_000;
/// With one more batch, a segment still goes up in a single request.
const SEGMENT_BYTES: usize = 4 << 20;
/// Reading pauses while this much waits for the store.
const SPOOL_BYTES: u64 = 256 << 20;
/// What even a tiny file takes on the disk.
const BLOCK_BYTES: u64 = 4096;
/// These bound the length of a replay.
const BASE_EVERY_MILLIS: i64 = 86_400_000;
const BASE_EVERY_BYTES: u64 = 1 << 30;

/// What can fail on its own. The first one's error is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Upload,
    Reading,
    Listing,
}

/// A segment that waits for the store.
pub(super) struct Sealed<F> {
    pub(super) cluster: u64,
    pub(super) name: archive::Segment,
    pub(super) file: F,
    bytes: u64,
    /// Its commits are later than this.
    since: i64,
}

/// A batch in the open segment.
struct Added {
    seen_millis: i64,
    in_sync_millis: i64,
    bytes: usize,
}

/// The archive of the current cluster ID.
#[derive(Default)]
struct Current {
    cluster: u64,
    is_resumed: bool,
    /// The name of the open segment, which ends with the last entry that was read.
    head: Option<archive::Segment>,
    stored: Point,
    /// Oldest first.
    bases: Vec<Base>,
    bytes_since_base: u64,
    in_sync: i64,
    /// When the last confirmed request was sent. The archiver was in sync then, once it has read all that the member had.
    confirmed: i64,
    gap_after: i64,
    /// The bases before this point do not lead to the end, because the store has lost a segment.
    unbroken_after: Point,
    restore_problem: Option<String>,
}

/// `F` is a sealed segment's file. Times are Unix times in milliseconds.
pub(super) struct Progress<F> {
    started: i64,
    /// The fingerprint of the keys that segments are encrypted to.
    recipients: Option<String>,
    current: Current,
    pub(super) previous: Option<Previous>,
    /// The batches of the open segment. The first one of a chain has none.
    open: Option<Vec<Added>>,
    sealed: VecDeque<Sealed<F>>,
    sealed_bytes: u64,
    pub(super) problems: BTreeMap<Part, String>,
}

impl<F> Progress<F> {
    pub(super) fn new(started: i64, recipients: Option<String>) -> Self {
        Self {
            started,
            recipients,
            current: Current::default(),
            previous: None,
            open: None,
            sealed: VecDeque::new(),
            sealed_bytes: 0,
            problems: BTreeMap::new(),
        }
    }

    pub(super) const fn follows(&self, cluster: u64) -> bool {
        self.current.cluster == cluster && self.current.is_resumed
    }

    /// No segment may be open.
    pub(super) fn switch_to(&mut self, cluster: u64) {
        if let Some(head) = self.current.head.filter(|_| cluster != self.current.cluster) {
            self.previous =
                Some(Previous { cluster: cluster_id(self.current.cluster), index: head.end.index });
        }
        self.current = Current { cluster, ..Current::default() };
    }

    pub(super) fn resume(&mut self, bases: Vec<Base>, end: &End) {
        let stored = end.segment.map(|last| last.end).unwrap_or_default();
        self.current = Current {
            is_resumed: true,
            head: end.segment,
            stored,
            bases,
            bytes_since_base: end.bytes,
            in_sync: stored.millis,
            ..std::mem::take(&mut self.current)
        };
    }

    /// The last entry that was read.
    pub(super) fn cursor(&self) -> Option<LogLink> {
        self.current.head.map(|head| LogLink {
            index: head.end.index,
            term: head.term,
            checksum: head.entry_checksum,
        })
    }

    /// Starts a chain at the member's position. No segment may be open.
    pub(super) fn start_chain(&mut self, at: &ReadLogResponse, now: i64) {
        let (current, LogLink { index, term, checksum }) = (&mut self.current, at.last.unwrap_or_default());
        let before = current
            .head
            .map(|head| head.end)
            .max(current.bases.last().map(|base| base.point))
            .unwrap_or_default();
        let end = Point {
            chain: now.cast_unsigned().max(before.chain + 1),
            index,
            revision: at.revision,
            millis: now,
        };
        current.head =
            Some(archive::Segment { end, after: index, term, entry_checksum: checksum, ..<_>::default() });
        (current.gap_after, current.in_sync, self.open) = (before.millis, now, Some(Vec::new()));
    }

    /// Takes the response to a request for the entries after [`Self::cursor`]. Returns the batch to append to the open segment.
    pub(super) fn add(&mut self, response: ReadLogResponse, sent: i64, now: i64) -> Option<Batch> {
        let ReadLogResponse { entries, last, revision, confirmed, has_decisions, later_decisions } = response;
        let mut batch = None;
        if let (Some(head), Some(last), false) = (&mut self.current.head, last, entries.is_empty()) {
            if self.open.is_none() {
                (head.after, head.has_decisions) = (head.end.index, false);
            }
            let after = Link { index: head.end.index, term: head.term, checksum: head.entry_checksum };
            let (seen_millis, in_sync_millis) = (now, self.current.in_sync);
            let bytes = batch
                .insert(Batch { after, entries, seen_millis, in_sync_millis, revision, later_decisions })
                .encoded_len();
            self.open.get_or_insert_default().push(Added { seen_millis, in_sync_millis, bytes });
            head.end = Point {
                index: last.index,
                revision: revision.max(head.end.revision),
                millis: now,
                ..head.end
            };
            (head.term, head.entry_checksum) = (last.term, last.checksum);
            head.has_decisions |= has_decisions;
        }
        if confirmed {
            self.current.confirmed = sent;
        }
        if revision != 0 && self.current.confirmed != 0 {
            self.current.in_sync = std::mem::take(&mut self.current.confirmed);
        }
        batch
    }

    /// Opens an empty segment, which shows that there was no commit since the last one. No segment may be open.
    ///
    /// Otherwise only the next batch would record that, and an archiver that stops never sees it.
    pub(super) fn record_idle_time(&mut self) {
        let in_sync = self.current.in_sync;
        if let Some(head) = self.current.head.as_mut().filter(|head| head.end.millis < in_sync) {
            (head.after, head.has_decisions, head.end.millis) = (head.end.index, false, in_sync);
            self.open = Some(Vec::new());
        }
    }

    /// Whether the open segment must be sealed.
    pub(super) fn is_due(&self, now: i64) -> bool {
        let Some(batches) = &self.open else { return false };
        let Some(first) = batches.first() else { return true };
        // Commits that waited for a failover or a restart have used up their time.
        let is_late = first.seen_millis - first.in_sync_millis > SEGMENT_MILLIS / 2;
        let wait = if is_late { SEGMENT_MILLIS / 5 } else { SEGMENT_MILLIS };
        !(0..wait).contains(&(now - first.seen_millis))
            || batches.iter().map(|batch| batch.bytes).sum::<usize>() >= SEGMENT_BYTES
    }

    /// Passes the open segment's cluster ID to `write`, and queues the file.
    pub(super) fn seal<E>(&mut self, write: impl FnOnce(u64) -> Result<(F, Checksum), E>) -> Result<(), E> {
        let (Some(batches), Some(head)) = (self.open.take(), self.current.head) else { return Ok(()) };
        let (cluster, since) =
            (self.current.cluster, batches.first().map_or(head.end.millis, |first| first.in_sync_millis));
        let bytes = BLOCK_BYTES.max(batches.iter().map(|batch| batch.bytes as u64).sum());
        let (file, checksum) = write(cluster)?;
        self.sealed.push_back(Sealed {
            cluster,
            name: archive::Segment { checksum, ..head },
            file,
            bytes,
            since,
        });
        self.sealed_bytes += bytes;
        Ok(())
    }

    pub(super) const fn is_full(&self) -> bool {
        self.sealed_bytes >= SPOOL_BYTES
    }

    pub(super) fn next_upload(&self) -> Option<&Sealed<F>> {
        self.sealed.front()
    }

    /// The store has [`Self::next_upload`].
    pub(super) fn uploaded(&mut self) {
        let Some(Sealed { cluster, name, bytes, .. }) = self.sealed.pop_front() else { return };
        self.sealed_bytes -= bytes;
        if cluster == self.current.cluster {
            self.current.stored = self.current.stored.max(name.end);
            self.current.bytes_since_base += bytes;
        }
    }

    /// The end of the last segment that the store has accepted.
    pub(super) fn stored(&self) -> Option<Point> {
        Some(self.current.stored).filter(|stored| stored.chain != 0)
    }

    /// Makes the archiver read again where the store ends.
    pub(super) const fn forget_store(&mut self) {
        self.current.is_resumed = false;
    }

    /// Forgets a confirmation, because it holds only for the member that gave it.
    pub(super) const fn change_member(&mut self) {
        self.current.confirmed = 0;
    }

    pub(super) fn has_dropped_encryption(&self) -> bool {
        self.recipients.is_none() && self.current.bases.iter().any(|base| base.recipients().is_some())
    }

    /// The finding of the last audit, unless the archive is still waiting for its first base.
    pub(super) fn restore_problem(&self) -> Option<&str> {
        self.current.restore_problem.as_deref().filter(|_| !self.current.bases.is_empty())
    }

    pub(super) fn set_bases(&mut self, cluster: u64, bases: Vec<Base>) {
        let current = &mut self.current;
        if cluster != current.cluster {
            return;
        }
        if bases.last() != current.bases.last() {
            current.bytes_since_base = 0;
        }
        // Another archiver has started a later chain, and bases only go to that one.
        if bases.last().zip(current.head).is_some_and(|(base, head)| base.point.chain > head.end.chain) {
            current.is_resumed = false;
        }
        // The store may have been emptied, and a base needs the first segment of its chain.
        current.is_resumed &= !bases.is_empty() || current.bases.is_empty();
        current.bases = bases;
    }

    /// Takes a listing of the cluster's name, which began when the store had accepted the point `stored`.
    pub(super) fn audit(&mut self, cluster: u64, catalog: &Catalog, stored: Point) {
        let (current, id) = (&mut self.current, cluster_id(cluster));
        if cluster != current.cluster {
            return;
        }
        current.restore_problem = predict(catalog, &id);
        let mut chains = catalog.history(&id).into_iter().flat_map(|history| &history.chains);
        if let Some(chain) = chains.find(|chain| chain.end().chain == stored.chain) {
            let index = chain.unbroken_after(stored.index);
            current.unbroken_after = Point { chain: stored.chain, index, ..Point::default() };
        }
    }

    pub(super) fn status(&self, now: i64) -> ArchiveStatus {
        let Current {
            cluster, head, stored, bases, bytes_since_base, in_sync, gap_after, is_resumed, ..
        } = &self.current;
        let chain = head.map(|head| head.end.chain);
        let has_other_keys = |base: &Base| base.recipients() != self.recipients.as_deref();
        // The window is what the current keys can restore.
        let readable = bases.rsplit(|base| base.recipients().is_some() && has_other_keys(base)).next();
        let own = || {
            readable
                .into_iter()
                .flatten()
                .filter(|base| Some(base.point.chain) == chain && base.point >= self.current.unbroken_after)
        };
        let end = own().next_back().map(|base| base.point.max(*stored)).unwrap_or_default();
        let is_outdated = |base: &Base| {
            stored.index > base.point.index
                && (now - base.point.millis >= BASE_EVERY_MILLIS
                    || *bytes_since_base >= BASE_EVERY_BYTES.max(base.file.bytes))
        };
        let open = self.open.iter().flatten().next().map(|batch| batch.in_sync_millis);
        let blind = Some(*in_sync).filter(|in_sync| now - in_sync > SEGMENT_MILLIS);
        let oldest = self.sealed.front().map(|sealed| sealed.since).or(open).or(blind);
        ArchiveStatus {
            cluster_id: *cluster,
            window_start_millis: own().next().map_or(0, |base| base.point.millis),
            window_end_millis: end.millis,
            revision: end.revision,
            // An idle cluster's last segment says nothing about the time before this process.
            lag_millis: oldest.map_or(0, |oldest| (now - oldest.max(self.started)).max(1).cast_unsigned()),
            needs_base: *is_resumed
                && chain == Some(stored.chain)
                && own().next_back().is_none_or(|base| is_outdated(base) || has_other_keys(base)),
            gap_after_millis: *gap_after,
            restore_problem: self.restore_problem().unwrap_or_default().to_owned(),
            stored_index: Some(stored.index),
            problem: self.problems.values().next().cloned().unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests;
