//! The log's thread on a disk that fills up and empties again.

use bytes::Bytes;
use outrigger_core::log::EntryKind;
use outrigger_core::memory_pressure::Pressure;
use outrigger_core::status::Shortage;
use outrigger_core::types::{BatchNumber, ClusterId, MemberId, Term};
use outrigger_storage::testing::SimFs;
use outrigger_storage::{Wal, WalOptions};

use super::*;

const SEGMENT_BYTES: u64 = 1 << 20;
const CLUSTER: ClusterId = ClusterId(0xc1);

struct Bench {
    fs: SimFs,
    log: WalLog,
    space: Arc<Space>,
    next: u64,
}

fn open(fs: &SimFs, space: &Arc<Space>, metrics: &Arc<Metrics>) -> WalLog {
    let (shared, dir) = (fs.shared(), std::path::Path::new("/data"));
    let options = WalOptions { segment_size_bytes: SEGMENT_BYTES, ..WalOptions::new(CLUSTER, MemberId(1)) };
    let writer = Wal::open(Arc::clone(&shared), dir, options).unwrap().writer;
    let snapshots = SnapshotStore::new(shared, dir, CLUSTER);
    WalLog::new(writer, snapshots, SEGMENT_BYTES, Arc::clone(metrics), Arc::clone(space))
}

#[test]
fn its_size_is_told_from_the_start() {
    let Bench { fs, log, space, .. } = Bench::new();
    drop(log);
    let metrics = Arc::new(Metrics::new());
    let _log = open(&fs, &space, &metrics);
    assert!(metrics.wal_bytes() >= SEGMENT_BYTES, "{}", metrics.wal_bytes());
}

impl Bench {
    fn new() -> Self {
        let fs = SimFs::default();
        let space = Arc::new(Space::new(u64::MAX));
        let log = open(&fs, &space, &Arc::new(Metrics::new()));
        let mut bench = Self { fs, log, space, next: 1 };
        // The first append uses up a spare segment, too.
        bench.append(1);
        bench
    }

    /// Appends one entry of `kib` KiB.
    fn append(&mut self, kib: usize) {
        let entry = outrigger_core::log::Entry {
            index: Index(self.next),
            term: Term(1),
            kind: EntryKind::Normal,
            data: Bytes::from(vec![1; kib << 10]),
            context: Bytes::new(),
        };
        let number = BatchNumber(self.next);
        self.log.append(&[Batch { number, entries: vec![entry], ..Batch::default() }]).unwrap();
        self.next += 1;
    }

    /// Prepares spare segments, as the log's thread does when it is idle.
    fn idle(&mut self) -> Prepared {
        loop {
            match self.log.prepare_spare().unwrap() {
                Prepared::More => {}
                other @ (Prepared::Done | Prepared::Later(_)) => return other,
            }
        }
    }

    /// Makes the next retry due now.
    fn let_the_retry_come(&mut self) {
        self.log.reserve.may_have_room(self.log.started.elapsed());
    }

    fn snapshots_asked_for(&self) -> usize {
        usize::from(self.space.take_snapshot_due())
    }
}

const FULL: Shortage =
    Shortage { disk: true, quota: false, log: false, log_allowance_bytes: 0, memory: Pressure::NONE };

#[test]
fn an_idle_log_keeps_two_segments_and_the_room_of_a_snapshot() {
    let mut bench = Bench::new();
    bench.space.state_measured(0, 10 << 20);
    assert_eq!(bench.idle(), Prepared::Done);
    let usage = bench.log.writer.usage();
    assert!(usage.is_reserve_complete);
    assert!(
        bench.log.snapshots.reserved().unwrap()
            >= bench.log.reserve.snapshot_bytes(bench.space.snapshot_bytes())
    );
    assert_eq!(bench.space.shortage(), Shortage::default());
}

#[test]
fn a_full_disk_is_told_while_it_lasts_and_the_reserve_comes_back_by_itself() {
    let mut bench = Bench::new();
    assert_eq!(bench.idle(), Prepared::Done);
    bench.fs.with_faults(|faults| faults.allocate = Some(std::io::ErrorKind::StorageFull));
    bench.append(900);
    assert_eq!(bench.space.shortage(), Shortage::default(), "the reserve is whole: nothing is short yet");
    bench.append(900);
    assert_eq!(bench.space.shortage(), FULL, "told at once, though the log is not idle");
    assert_eq!(bench.snapshots_asked_for(), 1);
    assert_eq!(bench.idle(), Prepared::Later(reserve::RETRY), "and asked again without an append");
    bench.append(10);
    assert_eq!(bench.snapshots_asked_for(), 0, "one snapshot is enough for so little");
    bench.append(900);
    assert_eq!(bench.snapshots_asked_for(), 1);
    assert_eq!(bench.space.shortage(), Shortage { log: true, ..FULL }, "the rest of one segment is left");
    bench.fs.with_faults(|faults| faults.allocate = None);
    bench.let_the_retry_come();
    assert_eq!(bench.idle(), Prepared::Done);
    assert_eq!(bench.space.shortage(), Shortage::default());
    assert!(bench.log.writer.usage().is_reserve_complete);
}

#[test]
fn the_first_half_of_the_last_segment_is_for_entries() {
    let mut bench = Bench::new();
    assert_eq!(bench.idle(), Prepared::Done);
    bench.fs.with_faults(|faults| faults.allocate = Some(std::io::ErrorKind::StorageFull));
    for kib in [900, 900, 300] {
        bench.append(kib);
    }
    assert_eq!(
        bench.space.shortage(),
        Shortage { log: true, log_allowance_bytes: SEGMENT_BYTES / 4, ..FULL }
    );
    bench.append(250);
    assert_eq!(bench.space.shortage(), Shortage { log: true, ..FULL });
}

#[test]
fn a_state_that_outgrows_the_snapshots_reserve_is_told_before_a_snapshot_needs_it() {
    let mut bench = Bench::new();
    assert_eq!(bench.idle(), Prepared::Done);
    bench.fs.with_faults(|faults| faults.allocate = Some(std::io::ErrorKind::StorageFull));
    bench.space.state_measured(0, 100 << 20);
    bench.append(1);
    assert_eq!(bench.space.shortage(), FULL);
    assert_eq!(bench.snapshots_asked_for(), 0, "it would only use up what is reserved for it");
    bench.space.state_measured(0, 64 << 10);
    bench.let_the_retry_come();
    assert_eq!(bench.idle(), Prepared::Done);
    assert_eq!(bench.space.shortage(), Shortage::default(), "deletes and a compaction are a way out, too");
}

#[test]
fn a_snapshot_that_failed_has_its_reserve_looked_at_anew() {
    let mut bench = Bench::new();
    assert_eq!(bench.idle(), Prepared::Done);
    let id = outrigger_storage::snapshot_store::SnapshotId { index: Index(1), term: Term(1) };
    drop(bench.log.snapshots.begin_in_reserve(id, b"h", &Default::default()).unwrap());
    bench.log.snapshots.discard_unfinished(id).unwrap();
    bench.space.snapshot_failed();
    assert_eq!(bench.idle(), Prepared::Done);
    assert!(
        bench.log.snapshots.reserved().unwrap()
            >= bench.log.reserve.snapshot_bytes(bench.space.snapshot_bytes())
    );
}

#[test]
fn the_reserve_shrinks_with_the_state_but_not_while_the_state_is_unknown() {
    let mut bench = Bench::new();
    for (bytes, mebibytes) in [(32 << 20, 42), (0, 42), (24 << 20, 42), (4 << 20, 9)] {
        bench.space.state_measured(0, bytes);
        assert_eq!(bench.idle(), Prepared::Done);
        assert_eq!(bench.log.snapshots.reserved().unwrap() >> 20, mebibytes);
    }
}

#[test]
fn unarchived_segments_stay_until_they_are_stored_or_the_disk_is_full() {
    let mut bench = Bench::new();
    bench.log.unarchived.dir = std::env::temp_dir();
    let report = Arc::clone(&bench.log.unarchived.report);
    let stored = |index| {
        report.set(outrigger_proto::v1::ArchiveStatus { stored_index: Some(index), ..<_>::default() })
    };
    (0..8).for_each(|_| bench.append(900));
    let mark =
        SnapshotMark { kind: outrigger_core::log::SnapshotKind::Taken, index: Index(9), term: Term(1) };
    let hard_state = outrigger_core::log::HardState { term: Term(1), vote: MemberId(0), commit: Index(9) };
    let batch =
        Batch { number: BatchNumber(10), mark: Some(mark), hard_state: Some(hard_state), ..<_>::default() };
    bench.log.append(&[batch]).unwrap();
    stored(3);
    bench.log.release_below(Index(9)).unwrap();
    assert_eq!(bench.log.writer.usage().segments, 7);

    stored(5);
    bench.log.delayed.as_mut().unwrap().1 -= RELEASE_INTERVAL;
    assert_eq!((bench.idle(), bench.log.writer.usage().segments), (Prepared::Later(RELEASE_INTERVAL), 5));

    let used = bench.fs.used_bytes();
    bench.fs.with_faults(|faults| faults.capacity = Some(used));
    bench.space.state_measured(0, SEGMENT_BYTES);
    assert_eq!((bench.idle(), bench.log.writer.usage().segments), (Prepared::Done, 1));
    assert_eq!(bench.space.shortage(), Shortage::default());
}
