//! Snapshots that are unpacked as they arrive.

use super::*;

const KEYS: u32 = 600;

/// A member with snapshot 2, and the file that its leader sends as snapshot 9, in which every value differs.
struct Lagging {
    member: Member,
    transfer: Transfer,
    file: Bytes,
    leader_digest: u64,
}

impl Lagging {
    fn new(keys: u32) -> Self {
        let mut leader = Member::new();
        leader.put(0..keys);
        leader.snapshot(2).unwrap();
        let fs = leader.fs.copy();
        leader.put(0..keys);
        let revision = leader.space.view().revision().0;
        leader.space.apply_command(&Command::new(KvOp::Compact(Compact { revision }))).result.unwrap();
        leader.snapshot(9).unwrap();
        let mut outgoing = leader.store.outgoing(id(9), MemberId(2)).unwrap();
        let options = ValueOptions { file_bytes: FILE_BYTES, quota_bytes: 0, ..ValueOptions::default() };
        let store = SnapshotStore::new(fs.shared(), &data_dir(), CLUSTER).with_values(options);
        Self {
            member: Member::start_on(store, fs, 2).unwrap(),
            transfer: outgoing.info().into(),
            file: outgoing.read_range(0, usize::MAX).unwrap(),
            leader_digest: leader.digest(),
        }
    }

    /// Sends each piece in a stream of its own.
    fn send(&self, file: &[u8], piece_bytes: usize, last: u64) -> Result<(), StoreError> {
        loop {
            let mut incoming = self.member.store.incoming(self.transfer)?;
            incoming.log_ends_at(Index(last));
            let Some(piece) = file[incoming.offset() as usize..].chunks(piece_bytes).next() else {
                return incoming.finish().map(drop);
            };
            incoming.write_at(incoming.offset(), piece, crc32c::crc32c(piece))?;
        }
    }

    fn assert_installs(&self) {
        self.member.store.verify(&mark(9)).unwrap();
        let installed = Member::start(self.member.fs.crash(|| false), 9).unwrap();
        assert_eq!((installed.digest(), installed.store.values().unlisted_bytes()), (self.leader_digest, 0));
    }
}

#[test]
fn the_values_are_stored_once_whatever_the_pieces() {
    for (keys, piece_bytes) in [(0, 1), (3, 7), (KEYS, 70_001)] {
        let test = Lagging::new(keys);
        let before = test.member.used_bytes();
        // The second is a sender that has missed the confirmation.
        for _ in 0..2 {
            test.send(&test.file, piece_bytes, 2).unwrap();
        }
        test.member.store.values().reclaim().unwrap();
        assert!(test.member.used_bytes() - before < test.file.len() / 8 * 9 + (8 << 10));
        test.assert_installs();
    }
}

#[test]
fn a_full_disk_gives_up_the_old_values_only_if_the_log_ends_before_the_snapshot() {
    let test = Lagging::new(KEYS);
    let (member, digest) = (&test.member, test.member.digest());
    member.fs.set_faults(Faults { capacity: Some(member.used_bytes() / 4 * 5), ..Faults::default() });
    assert!(test.send(&test.file, 70_001, 9).unwrap_err().is_no_space());
    assert_eq!(member.digest(), digest);
    test.send(&test.file, 70_001, 8).unwrap();
    let stats = member.store.values().stats();
    assert!(stats.damaged_files > 0 && stats.damage_events == 0, "{stats:?}");
    test.assert_installs();
    let unmarked = Member::start(member.fs.kill(), 2).unwrap();
    assert_eq!(unmarked.store.values().stats().damaged_files, stats.damaged_files);
}

#[test]
fn a_damaged_or_obsolete_transfer_leaves_nothing() {
    let test = Lagging::new(1);
    let before = test.member.used_bytes();
    for at in 0..test.file.len() {
        let mut file = test.file.to_vec();
        file[at] ^= 1;
        assert!(test.send(&file, 500, 2).is_err(), "byte {at}");
        assert_eq!(test.member.used_bytes(), before, "byte {at}");
    }
    let test = Lagging::new(KEYS);
    let before = test.member.used_bytes();
    assert!(matches!(test.send(&test.file[..500_000], 70_001, 2), Err(StoreError::Incomplete { .. })));
    assert_eq!(test.member.store.discard_transfers(id(9)).unwrap(), 1);
    assert_eq!(test.member.used_bytes(), before);
}

#[test]
fn the_deleted_files_of_a_purged_snapshot_are_not_damage() {
    let test = Lagging::new(KEYS);
    let store = &test.member.store;
    test.send(&test.file, 70_001, 2).unwrap();
    let file = store.open(id(9)).unwrap();
    store.purge(&mark(10)).unwrap();
    assert!(store.values().reclaim().unwrap() > 0);
    assert!(matches!(store.values_of(&file), Err(StoreError::NotFound { .. })));
    assert_eq!(store.values().stats().damage_events, 0);
}
