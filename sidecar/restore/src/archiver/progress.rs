//! The archiver's state, without IO or a clock: what is read, sealed and stored, and what follows from it.

use std::collections::{BTreeMap, VecDeque};

use outrigger_backup::archive::{self, Base, Point};
use outrigger_backup::name::Checksum;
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
}

/// `F` is a sealed segment's file. Times are Unix times in milliseconds.
pub(super) struct Progress<F> {
    started: i64,
    /// The fingerprint of the keys that segments are encrypted to.
    recipients: Option<String>,
    current: Current,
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
            ..self.current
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

    pub(super) fn status(&self, now: i64) -> ArchiveStatus {
        let Current {
            cluster, head, stored, bases, bytes_since_base, in_sync, gap_after, is_resumed, ..
        } = &self.current;
        let chain = head.map(|head| head.end.chain);
        let has_other_keys = |base: &Base| base.recipients() != self.recipients.as_deref();
        // The window is what the current keys can restore.
        let readable = bases.rsplit(|base| base.recipients().is_some() && has_other_keys(base)).next();
        let own = || readable.into_iter().flatten().filter(|base| Some(base.point.chain) == chain);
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
            stored_index: Some(stored.index),
            problem: self.problems.values().next().cloned().unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use outrigger_backup::Stored;

    use super::*;

    fn response(index: u64, bytes: usize) -> ReadLogResponse {
        let last = Some(LogLink { index, term: 1, checksum: 0 });
        ReadLogResponse {
            entries: vec![0; bytes].into(),
            last,
            revision: index as i64,
            confirmed: true,
            ..ReadLogResponse::default()
        }
    }

    fn seal(progress: &mut Progress<()>) {
        progress.seal(|_| Ok::<_, ()>(((), Checksum::default()))).unwrap();
    }

    fn base(chain: u64) -> Vec<Base> {
        vec![Base {
            point: Point { chain, index: 5, revision: 5, millis: 1_000 },
            file: Stored { key: String::new(), bytes: 1, modified: 1 },
        }]
    }

    fn following() -> Progress<()> {
        let mut progress = Progress::new(0, None);
        progress.switch_to(7);
        progress.resume(Vec::new(), &End::default());
        progress.start_chain(&response(5, 0), 1_000);
        seal(&mut progress);
        assert!(!progress.status(1_000).needs_base, "the Job would not find the chain yet");
        progress.uploaded();
        assert!(progress.status(1_000).needs_base);
        progress.set_bases(7, base(1_000));
        progress
    }

    #[test]
    fn an_idle_cluster_needs_neither_segments_nor_bases() {
        let (mut progress, now) = (following(), 3 * BASE_EVERY_MILLIS);
        progress.add(response(5, 0), now - 1_000, now);
        let status = progress.status(now);
        assert_eq!((progress.is_due(now), status.needs_base, status.lag_millis), (false, false, 0));
        progress.add(response(6, 1), now, now);
        assert_eq!([4_999, 5_000, -60_000].map(|later| progress.is_due(now + later)), [false, true, true]);
        seal(&mut progress);
        progress.uploaded();
        assert!(progress.status(now).needs_base);
    }

    #[test]
    fn a_store_outage_shows_as_lag_and_fills_a_bounded_spool() {
        let mut progress = following();
        for index in 6..70 {
            assert!(!progress.is_full());
            progress.add(response(index, SEGMENT_BYTES), 2_000, 2_000);
            assert!(progress.is_due(2_000));
            seal(&mut progress);
        }
        let status = progress.status(61_000);
        assert_eq!((progress.is_full(), status.lag_millis, status.revision), (true, 60_000, 5));
        progress.uploaded();
        assert_eq!((progress.is_full(), progress.status(61_000).revision), (false, 6));
    }

    #[test]
    fn a_member_without_a_quorum_does_not_prove_that_the_cluster_is_idle() {
        let mut progress = following();
        progress.add(ReadLogResponse { confirmed: false, ..response(5, 0) }, 30_000, 31_000);
        assert_eq!(progress.status(31_000).lag_millis, 30_000);
        progress.add(response(6, 1), 31_000, 31_000);
        assert!(progress.is_due(32_000));
    }

    #[test]
    fn other_recipients_need_a_base_and_start_a_new_window() {
        let mut progress = following();
        progress.recipients = Some("new".to_owned());
        let mut bases = Vec::new();
        for (name, expected) in
            [("a.base", (true, 1)), ("a.to-old.base", (true, 0)), ("a.to-new.base", (false, 3))]
        {
            let mut next = base(1_000).remove(0);
            (next.file.key, next.point.millis) = (name.to_owned(), bases.len() as i64 + 1);
            bases.push(next);
            progress.set_bases(7, bases.clone());
            let status = progress.status(1_000);
            assert_eq!((status.needs_base, status.window_start_millis), expected, "{name}");
        }
    }

    #[test]
    fn a_confirmation_counts_once_the_same_member_has_sent_everything() {
        for (changes_member, expected) in [(false, 2_000), (true, 1_000)] {
            let mut progress = following();
            progress.add(ReadLogResponse { revision: 0, ..response(6, 1) }, 2_000, 2_100);
            if changes_member {
                progress.change_member();
            }
            let rest = progress.add(ReadLogResponse { confirmed: false, ..response(7, 1) }, 2_100, 2_200);
            assert_eq!((rest.unwrap().in_sync_millis, progress.current.in_sync), (1_000, expected));
        }
    }

    #[test]
    fn an_emptied_store_is_read_again() {
        let mut progress = following();
        progress.set_bases(7, Vec::new());
        assert!(!progress.follows(7));
    }

    #[test]
    fn a_gap_closes_the_window_and_a_later_chain_is_joined() {
        let mut progress = following();
        progress.start_chain(&response(90, 0), 500);
        let status = progress.status(500);
        assert_eq!(
            (status.window_start_millis, status.window_end_millis, status.gap_after_millis),
            (0, 0, 1_000)
        );
        progress.set_bases(7, base(1_001));
        assert!(progress.follows(7) && progress.status(500).window_start_millis > 0);
        progress.set_bases(7, base(2_000));
        assert!(!progress.follows(7));
    }
}
