//! The target for a snapshot's file from a peer.
//!
//! Pieces are late, early, damaged or forged, streams break, the receiver loses its power, the disk fails.

use std::path::PathBuf;
use std::sync::OnceLock;

use bytes::Bytes;
use outrigger_core::types::{ClusterId, Index, Term};
use outrigger_sim::disk::{SimDisk, lose_power};
use outrigger_sim::random::Random;
use outrigger_storage::fs::FileSystem as _;
use outrigger_storage::snapshot_store::{Incoming, SnapshotId, SnapshotStore, StoreError, Transfer};

use crate::edited;

const CLUSTER: ClusterId = ClusterId(0xc1);
const ID: SnapshotId = SnapshotId { index: Index(7), term: Term(2) };
/// The largest piece; small, so that a file has several.
const PIECE_BYTES: usize = 700;
/// Streams that an honest sender needs at most: one finds that the data already there is wrong, one sends everything.
const HONEST_STREAMS: usize = 2;

fn dir() -> PathBuf {
    PathBuf::from("/data")
}

fn store(disk: &SimDisk) -> SnapshotStore {
    SnapshotStore::new(disk.shared(), &dir(), CLUSTER)
}

fn content(store: &SnapshotStore, id: SnapshotId) -> Result<Bytes, StoreError> {
    let reader = store.open(id)?;
    for chunk in reader.chunks() {
        drop(chunk?);
    }
    reader.read_range(0, 1 << 20)
}

/// The file that a member has written.
fn original() -> &'static Bytes {
    static ORIGINAL: OnceLock<Bytes> = OnceLock::new();
    ORIGINAL.get_or_init(|| {
        let store = store(&SimDisk::default());
        let write = || {
            let mut writer = store.begin(ID, b"header")?;
            (1..=9_u8).try_for_each(|n| writer.chunk(&vec![n; 137 * usize::from(n)]))?;
            writer.finish()?;
            content(&store, ID)
        };
        write().unwrap_or_default()
    })
}

/// The sender's file and the transfer that it announces, which mostly match.
fn announced(script: &[u8]) -> (Bytes, Transfer) {
    let of = |file: &Bytes| Transfer { id: ID, crc: crc32c::crc32c(file), len: file.len() as u64 };
    let (file, truth) = (original().clone(), of(original()));
    let (what, value) = (script.first().copied().unwrap_or(0), script.get(1).copied().unwrap_or(0));
    let edges = [0, 1, truth.len - 1, truth.len + 1, truth.len * 2, 1 << 40, i64::MAX as u64, u64::MAX];
    let edge = edges.get(usize::from(value) % edges.len()).copied().unwrap_or(0);
    match what % 8 {
        4 => (file, Transfer { crc: truth.crc ^ 1, ..truth }),
        5 => (file, Transfer { len: edge, ..truth }),
        6 if value & 0x80 == 0 => (file, Transfer { id: SnapshotId { index: Index(edge), ..ID }, ..truth }),
        6 => (file, Transfer { id: SnapshotId { term: Term(edge), ..ID }, ..truth }),
        7 => {
            let file = Bytes::from(edited(&file, script.get(2..).unwrap_or_default()));
            let transfer = of(&file);
            (file, transfer)
        }
        _ => (file, truth),
    }
}

/// The receiver, and the sender that the script plays.
struct Receipt {
    disk: SimDisk,
    /// That of the current process, which remembers how far a large transfer is unpacked.
    store: SnapshotStore,
    file: Bytes,
    transfer: Transfer,
    /// `None` if the disk failed when the stream began.
    incoming: Option<Incoming>,
    chance: Random,
}

impl Receipt {
    fn begin_stream(&mut self) {
        self.incoming = self.store.incoming(self.transfer).ok();
    }

    fn offset(&self) -> u64 {
        self.incoming.as_ref().map_or(0, Incoming::offset)
    }

    /// The next bytes of the file, or filler at its end.
    fn due(&self, len: usize, filler: u8) -> Bytes {
        let offset = usize::try_from(self.offset()).unwrap_or(usize::MAX);
        match self.file.get(offset..(offset.saturating_add(len)).min(self.file.len())) {
            Some(piece) if !piece.is_empty() => Bytes::copy_from_slice(piece),
            Some(_) | None => Bytes::from(vec![filler; len]),
        }
    }

    /// Sends a piece: it is accepted if and only if it is due, intact and within the file; a rejected piece changes nothing.
    fn piece(&mut self, offset: u64, piece: &[u8], crc: u32) {
        let (before, len) = (self.offset(), self.transfer.len);
        let Some(incoming) = &mut self.incoming else { return };
        let end = before.saturating_add(piece.len() as u64);
        let is_good = offset == before && crc32c::crc32c(piece) == crc && end <= len;
        match incoming.write_at(offset, piece, crc) {
            Ok(()) => assert!(is_good && incoming.offset() == end, "a piece was taken that is not due"),
            Err(StoreError::OutOfOrder { .. }) => {
                assert!(offset != before, "a piece that is due is refused")
            }
            Err(StoreError::BadPiece { .. }) => assert!(!is_good, "a good piece is refused"),
            // A transfer that is announced as large is checked while it arrives, and then starts again.
            Err(StoreError::Damaged { .. }) if len > 2 * original().len() as u64 => {
                assert!(is_good && incoming.offset() == 0, "a damaged transfer goes on");
            }
            Err(error) => assert!(matches!(error, StoreError::Io(_)), "{error}"),
        }
        assert!(is_good || incoming.offset() == before, "a piece that was refused counts");
    }

    /// Ends a stream; returns whether the file was received, which must then survive a power cut.
    fn finish(&mut self) -> bool {
        let Some(incoming) = self.incoming.take() else { return false };
        let is_whole = incoming.offset() >= self.transfer.len;
        match incoming.finish() {
            Ok(info) => {
                assert_eq!(Transfer::from(info), self.transfer, "another file than was announced");
                self.is_there();
                lose_power(&self.disk, &mut self.chance);
                self.is_there();
                true
            }
            Err(StoreError::Incomplete { have, want }) => {
                assert!(!is_whole && have < want, "all of it is there");
                false
            }
            Err(_) => {
                let finished = store(&self.disk).list().unwrap_or_default();
                // If the disk failed after the rename, the file has its name although it was not reported as received.
                let has_failed = self.disk.counts().failed_syncs + self.disk.counts().burnt > 0;
                assert!(finished.is_empty() || has_failed, "what was refused has a name");
                false
            }
        }
    }

    fn is_there(&self) {
        let found = content(&store(&self.disk), self.transfer.id);
        let is_it = found.as_ref().is_ok_and(|bytes| {
            (bytes.len() as u64, crc32c::crc32c(bytes)) == (self.transfer.len, self.transfer.crc)
        });
        assert!(is_it, "a snapshot that was received is not there: {:?}", found.map(|bytes| bytes.len()));
    }

    fn end_process(&mut self, loses_power: bool) {
        self.incoming = None;
        if loses_power {
            lose_power(&self.disk, &mut self.chance);
        } else {
            self.disk.end_process();
        }
        self.store = store(&self.disk);
        self.begin_stream();
        assert!(self.offset() <= self.transfer.len, "more is there than was announced");
    }

    /// Runs a step of the script; returns whether the file was received.
    fn step(&mut self, [what, high, low, value]: [u8; 4]) -> bool {
        let number = u16::from_be_bytes([high, low]);
        let due = self.due(1 + usize::from(number) % PIECE_BYTES, value);
        let crc = crc32c::crc32c(&due);
        match what % 16 {
            0..=5 => self.piece(self.offset(), &due, crc),
            6 => self.piece(self.offset().wrapping_add(u64::from(value)), &due, crc),
            7 => self.piece(u64::MAX - u64::from(value), &due, crc),
            8 => self.piece(self.offset(), &due, crc ^ u32::from(value)),
            9 => {
                let wrong: Vec<u8> = due.iter().map(|byte| byte ^ value).collect();
                self.piece(self.offset(), &wrong, crc32c::crc32c(&wrong));
            }
            10 => self.piece(self.offset(), &[], 0),
            11 => {
                let before = self.incoming.take().map(|stream| stream.offset());
                self.begin_stream();
                let after = self.incoming.as_ref().map(Incoming::offset);
                // A failed disk leaves no offset to compare.
                let goes_on = before.is_none() || after.is_none() || before == after;
                assert!(goes_on, "a stream begins at {after:?}, not where it broke off: {before:?}");
            }
            12 => self.end_process(value & 1 == 0),
            13 => self.disk.with_faults(|faults| match value & 1 {
                0 => faults.failing_sync = true,
                _ => faults.stop_at = Some(u64::from(low) % 16),
            }),
            14 => {
                // Another sender begins to send a different file under the same name.
                let other = Transfer { crc: !self.transfer.crc, ..self.transfer };
                if let Ok(mut other) = store(&self.disk).incoming(other) {
                    drop(other.write_at(other.offset(), &due, crc));
                }
            }
            _ => {
                let is_there = self.finish();
                if !is_there {
                    self.begin_stream();
                }
                return is_there;
            }
        }
        false
    }

    /// Checks that an honest sender succeeds, whatever was sent before.
    fn end_honestly(&mut self) {
        self.disk.end_process();
        for _ in 0..HONEST_STREAMS {
            self.begin_stream();
            while self.offset() < self.transfer.len {
                let piece = self.due(PIECE_BYTES, 0);
                self.piece(self.offset(), &piece, crc32c::crc32c(&piece));
            }
            if self.finish() {
                return;
            }
        }
        assert!(self.file != *original(), "a whole snapshot does not get across");
    }
}

/// Receives a snapshot's file as a script says, and at the end from an honest sender.
pub fn snapshot(script: &[u8]) {
    let (file, transfer) = announced(script);
    let chance = Random::new(u64::from(crc32c::crc32c(script)), 0);
    let disk = SimDisk::default();
    // The data directory is durable before anything is received.
    if disk.create_dir(&dir()).and_then(|()| disk.sync_dir(&PathBuf::from("/"))).is_err() {
        return;
    }
    if let [what @ 0x80..=0xff, after, ..] = script {
        // An earlier process ended before it received anything, maybe while it began to.
        disk.with_faults(|faults| faults.stop_at = Some(u64::from(*after % 8)));
        drop(store(&disk).incoming(transfer));
        if what & 0x40 == 0 {
            disk.end_process()
        } else {
            lose_power(&disk, &mut Random::new(u64::from(*what), 1))
        }
    }
    let mut receipt = Receipt { store: store(&disk), disk, file, transfer, incoming: None, chance };
    receipt.begin_stream();
    let steps = script.get(2..).unwrap_or_default().chunks_exact(4);
    let mut steps = steps.filter_map(|step| step.first_chunk::<4>().copied());
    let is_there = steps.any(|step| receipt.step(step));
    let is_true = transfer.len == receipt.file.len() as u64
        && transfer.crc == crc32c::crc32c(&receipt.file)
        && transfer.id == ID;
    if !is_there && is_true {
        receipt.end_honestly();
    }
}
