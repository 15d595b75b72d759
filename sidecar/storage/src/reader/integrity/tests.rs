use std::path::Path;

use outrigger_core::log::SnapshotKind;
use outrigger_core::types::Term;

use super::*;
use crate::Opened;
use crate::fs::FileSystem as _;
use crate::testing::{MEMBER, SimFs, batch, entry, mark_batch, open, segment_path, segments, write_snapshot};

type Damage = fn(&SimFs, &Path) -> bool;

const DAMAGES: [(&str, Damage); 7] = [
    ("header", |fs, path| fs.flip(path, 20, 0)),
    ("frame", |fs, path| fs.flip(path, 8192 + 40, 0)),
    ("unreadable frame", |fs, path| fs.fail_reads(path, 8192..8193)),
    ("unreadable end", |fs, path| fs.fail_reads(path, 65_000..65_001)),
    ("truncated end", |fs, path| fs.truncate(path, 65_000)),
    ("lost", |fs, path| fs.lose(path)),
    ("deleted", |fs, path| fs.remove_file(path).is_ok()),
];

/// Segments 1 to 3 end with the entries 15, 30 and 35.
fn filled(fs: &SimFs) -> Opened {
    let mut wal = open(fs).unwrap();
    for index in 1..=35 {
        wal.writer.append(&[batch(index, index..index + 1, 2, 100)]).unwrap();
    }
    wal
}

fn finish(mut scan: WalScan, wal: &Opened) -> WalDamage {
    while scan.step(&wal.reader).is_some() {}
    wal.reader.take_damage()
}

/// Marks a snapshot, and asks for the release of the whole log.
fn snapshot(fs: &SimFs, wal: &mut Opened, index: u64) {
    write_snapshot(fs, index, 2);
    wal.writer.append(&[mark_batch(wal.writer.durable().0 + 1, SnapshotKind::Taken, index, 2)]).unwrap();
    wal.writer.release(Index(99)).unwrap();
}

#[test]
fn a_damaged_segment_is_released_once_a_snapshot_covers_it_and_the_vote_and_later_entries_stay() {
    for (what, damage) in DAMAGES {
        for (segment, through) in [(1, 15), (2, 30), (3, 35)] {
            let fs = SimFs::new();
            let mut wal = filled(&fs);
            assert!(damage(&fs, &segment_path(segment)));
            let found = finish(WalScan::new(&wal.reader), &wal);
            assert_eq!((found.new.len(), found.through), (1, Some(Index(through))), "{what} {segment}");
            wal.writer.append(&[batch(36, 36..37, 2, 100)]).unwrap();
            snapshot(&fs, &mut wal, through - 1);
            let again = finish(WalScan::new(&wal.reader), &wal);
            assert_eq!((again.new.len(), again.segments), (0, 1), "{what} {segment}");
            snapshot(&fs, &mut wal, through);
            assert_eq!(wal.reader.take_damage().segments, 0, "{what} {segment}");
            let dir = &wal.writer.setup.dir;
            assert!(!fs.files(dir).iter().any(|name| fs.is_damaged(&dir.join(name))), "{what} was recycled");

            let Opened { recovered, reader, .. } = open(&fs.crash(|| false)).unwrap();
            assert_eq!((recovered.hard_state.term, recovered.hard_state.vote), (Term(2), MEMBER));
            let kept = Vec::from_iter((through + 1..37).map(|index| entry(index, 2, 100)));
            assert_eq!(reader.read(Index(through + 1)..Index(37), usize::MAX).unwrap(), kept);
        }
    }
}

#[test]
fn a_release_during_a_scan_is_no_damage_and_tolerates_a_missing_file() {
    let fs = SimFs::new();
    let mut wal = filled(&fs);
    let scan = WalScan::new(&wal.reader);
    fs.remove_file(&segment_path(1)).unwrap();
    snapshot(&fs, &mut wal, 30);
    assert_eq!((finish(scan, &wal).new.len(), segments(&fs)), (0, vec![3]));
}

#[test]
fn a_header_that_the_start_has_accepted_is_no_damage() {
    let fs = SimFs::new();
    drop(filled(&fs));
    assert!(fs.flip(&segment_path(3), 20, 0));
    let wal = open(&fs.crash(|| false)).unwrap();
    assert_eq!(finish(WalScan::new(&wal.reader), &wal).segments, 0);
}
