mod received;
mod repair;
mod scan;

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use outrigger_core::level::Level;
use outrigger_core::log::{SnapshotKind, SnapshotMark};
use outrigger_core::mvcc::{Command, Compact, KeySpace, KvOp, Put, View};
use outrigger_core::state_machine::StateMachine;
use outrigger_core::types::{Index, MemberId, Term};

use super::super::{SnapshotStore, Transfer, snapshot_dir};
use super::*;
use crate::fs::OpenMode;
use crate::testing::{CLUSTER, Faults, SimFs, data_dir};

const FILE_BYTES: u64 = 32 << 10;
const VALUE_BYTES: usize = 1000;

struct Member {
    fs: SimFs,
    store: SnapshotStore,
    space: KeySpace,
}

fn mark(index: u64) -> SnapshotMark {
    SnapshotMark { kind: SnapshotKind::Installed, index: Index(index), term: Term(1) }
}

fn id(index: u64) -> SnapshotId {
    (&mark(index)).into()
}

fn store(fs: &SimFs) -> SnapshotStore {
    let options = ValueOptions { file_bytes: FILE_BYTES, ..ValueOptions::default() };
    SnapshotStore::new(fs.shared(), &data_dir(), CLUSTER).with_values(options)
}

/// The digest of a copy, so that every value is read.
fn read_digest(view: &View) -> u64 {
    KeySpace::digest(
        &KeySpace::restore(&mut view.chunks_referring(|_, _| false).map(|chunk| Ok(chunk?))).unwrap().view(),
    )
}

impl Member {
    /// An empty keyspace, with snapshot 1.
    fn new() -> Self {
        let fs = SimFs::new();
        Self { store: store(&fs), fs: fs.clone(), space: KeySpace::default() }.snapshot(1).unwrap();
        Self::start(fs, 1).unwrap()
    }

    fn start(fs: SimFs, index: u64) -> Result<Self, StoreError> {
        Self::start_on(store(&fs), fs, index)
    }

    fn start_on(store: SnapshotStore, fs: SimFs, index: u64) -> Result<Self, StoreError> {
        store.discard_unmarked(Some(&mark(index)))?;
        let file = store.open(id(index))?;
        let mut chunks = file.chunks().map(|chunk| Ok(chunk?));
        let space = KeySpace::restore_with(&mut chunks, Level::THIRD, store.values_of(&file)?).unwrap();
        Ok(Self { fs, store, space })
    }

    fn put(&mut self, keys: impl Iterator<Item = u32>) {
        for key in keys {
            let seed = self.space.view().revision().0 as usize;
            let value: Bytes = (0..VALUE_BYTES).map(|at| (seed + at * (seed % 251)) as u8).collect();
            let put = Put { key: key.to_string().into(), value, ..Put::default() };
            self.space.apply_command(&Command::new(KvOp::Put(put))).result.unwrap();
        }
    }

    /// Fills four files, of which a quarter stays live.
    fn sparse() -> Self {
        let mut member = Self::new();
        member.put((0..128).map(|number| if number % 4 == 0 { number } else { 0 }));
        member.snapshot(2).unwrap();
        member.store.purge(&mark(2)).unwrap();
        let revision = member.space.view().revision().0;
        member.space.apply_command(&Command::new(KvOp::Compact(Compact { revision }))).result.unwrap();
        member
    }

    fn snapshot(&self, index: u64) -> Result<u64, StoreError> {
        let view = self.space.view();
        let list = self.store.prepare_values(&view, 0, || Ok::<_, StoreError>(()))?;
        let mut file = self.store.begin_with(id(index), b"header", &list)?;
        view.chunks_referring(|file, extent| list.covers(file, extent))
            .try_for_each(|chunk| file.chunk(&chunk?))?;
        Ok(file.finish()?.len)
    }

    fn digest(&self) -> u64 {
        read_digest(&self.space.view())
    }

    fn files(&self) -> Vec<PathBuf> {
        let dir = snapshot_dir(&data_dir());
        let names = self.fs.list(&dir).unwrap().into_iter().map(|entry| entry.name);
        names.filter(|name| parse_id(name).is_some()).map(|name| dir.join(name)).collect()
    }

    fn used_bytes(&self) -> usize {
        self.store.usage().unwrap().bytes as usize
    }
}

#[test]
fn a_write_needs_no_sync_and_a_snapshot_rewrites_no_value() {
    let mut member = Member::new();
    let before = member.fs.counts();
    member.put(0..100);
    let after = member.fs.counts();
    assert_eq!(
        (after.sync_data, after.sync_all, after.sync_dir),
        (before.sync_data, before.sync_all, before.sync_dir)
    );
    assert!(member.snapshot(2).unwrap() < 100 * 50);
    let stats = member.store.values().stats();
    member.snapshot(3).unwrap();
    assert_eq!(member.store.values().stats(), stats);
    assert_eq!((stats.files, stats.file_reads), (4, 0));
}

#[test]
fn a_power_loss_keeps_the_values_of_the_snapshot_and_later_files_are_deleted() {
    let mut member = Member::new();
    member.put(0..40);
    member.snapshot(2).unwrap();
    let (digest, files) = (member.digest(), member.files());
    member.put(0..100);
    for disk in [member.fs.crash(|| false), member.fs.kill()] {
        let restarted = Member::start(disk, 2).unwrap();
        assert_eq!((restarted.digest(), restarted.files()), (digest, files.clone()));
    }
}

#[test]
fn no_snapshot_needs_the_bytes_that_a_killed_process_did_not_sync() {
    let mut member = Member::new();
    member.put(0..28);
    member.snapshot(2).unwrap();
    let digest = member.digest();
    // The first file grows, but stays more than two thirds live.
    member.put(28..40);
    let restarted = Member::start(member.fs.kill(), 2).unwrap();
    restarted.snapshot(3).unwrap();
    let list = |index| restarted.store.open(id(index)).unwrap().value_list().unwrap();
    assert_eq!(list(3), list(2));
    assert_eq!(Member::start(restarted.fs.crash(|| false), 3).unwrap().digest(), digest);
}

#[test]
fn a_sparse_file_is_deleted_once_no_snapshot_view_or_transfer_needs_it() {
    let mut member = Member::sparse();
    let (view, digest) = (member.space.view(), member.digest());
    member.snapshot(3).unwrap();
    assert_eq!(member.store.values().reclaim().unwrap(), 0, "snapshot 2 is still the marked one");
    let transfer = member.store.outgoing(id(2), MemberId(2)).unwrap();
    member.store.purge(&mark(3)).unwrap();
    assert_eq!(member.store.values().reclaim().unwrap(), 0);
    drop(transfer);
    assert_eq!(member.store.values().reclaim().unwrap(), 4);
    assert_eq!((member.files().len(), read_digest(&view)), (1, digest));
    assert_eq!(Member::start(member.fs.crash(|| false), 3).unwrap().digest(), digest);

    member.put((0..128).step_by(4));
    let revision = member.space.view().revision().0;
    member.space.apply_command(&Command::new(KvOp::Compact(Compact { revision }))).result.unwrap();
    member.snapshot(4).unwrap();
    member.store.purge(&mark(4)).unwrap();
    assert_eq!((member.store.values().reclaim().unwrap(), read_digest(&view)), (0, digest));
    drop(view);
    assert_eq!(member.store.values().reclaim().unwrap(), 1);
}

#[test]
fn a_crash_at_any_step_of_moving_values_leaves_the_marked_snapshot_whole() {
    for stop_at in 0.. {
        let member = Member::sparse();
        let (before, after) = (Member::start(member.fs.copy(), 2).unwrap().digest(), member.digest());
        member.fs.set_faults(Faults { stop_at: Some(stop_at), ..Faults::default() });
        let is_written = matches!(catch_unwind(AssertUnwindSafe(|| member.snapshot(3))), Ok(Ok(_)));
        assert_eq!(Member::start(member.fs.crash(|| true), 2).unwrap().digest(), before);
        if is_written {
            assert_eq!(Member::start(member.fs.crash(|| false), 3).unwrap().digest(), after);
            assert!(stop_at > 5);
            break;
        }
    }
}

#[test]
fn a_full_disk_loses_no_value() {
    let mut member = Member::new();
    member.put(0..10);
    member.fs.set_faults(Faults { capacity: Some(member.used_bytes()), ..Faults::default() });
    member.put(10..100);
    let (view, digest) = (member.space.view(), member.digest());
    assert!((1..50).contains(&view.stored_values().count()), "the others are in memory");
    let list = member.store.prepare_values(&view, 0, || Ok::<_, StoreError>(())).unwrap();
    assert_eq!(list, ValueList::default(), "a snapshot must contain what could not be written");
    member.fs.set_faults(Faults::default());
    member.snapshot(2).unwrap();
    assert_eq!(Member::start(member.fs.crash(|| false), 2).unwrap().digest(), digest);
}

#[test]
fn on_a_full_disk_values_move_into_the_reserve() {
    let member = Member::sparse();
    member.store.reserve(64 << 10).unwrap();
    member.fs.set_faults(Faults { capacity: Some(member.used_bytes()), ..Faults::default() });
    let list =
        member.store.prepare_values(&member.space.view(), 8 << 10, || Ok::<_, StoreError>(())).unwrap();
    assert_eq!(
        (list.0.into_keys().collect::<Vec<_>>(), member.store.reserved().unwrap()),
        (vec![5], 8 << 10)
    );
}

#[test]
fn without_a_reserve_moved_values_leave_room_for_the_snapshot() {
    let kept_bytes: u64 = 8 << 10;
    for free_bytes in (0..64_u64 << 10).step_by(4 << 10) {
        let member = Member::sparse();
        let capacity = member.used_bytes() + free_bytes as usize;
        member.fs.set_faults(Faults { capacity: Some(capacity), ..Faults::default() });
        member.store.prepare_values(&member.space.view(), kept_bytes, || Ok::<_, StoreError>(())).unwrap();
        let room_bytes = (capacity - member.used_bytes()) as u64 + member.store.reserved().unwrap();
        assert!(room_bytes >= kept_bytes.min(free_bytes), "{room_bytes} of {free_bytes} bytes are left");
    }
}

#[test]
fn a_peer_gets_a_self_contained_file_from_any_offset() {
    let mut member = Member::new();
    member.put(0..600);
    member.snapshot(2).unwrap();
    let mut outgoing = member.store.outgoing(id(2), MemberId(2)).unwrap();
    let other = SimFs::new();
    let mut incoming = store(&other).incoming(Transfer::from(outgoing.info())).unwrap();
    while incoming.offset() < outgoing.info().len {
        outgoing.read_range(incoming.offset() + 300_000, 1).unwrap();
        let piece = outgoing.read_range(incoming.offset(), 70_001).unwrap();
        incoming.write_at(incoming.offset(), &piece, crc32c::crc32c(&piece)).unwrap();
    }
    incoming.finish().unwrap();
    let peer = Member::start(other, 2).unwrap();
    assert_eq!(
        (peer.digest(), peer.space.view().stored_bytes()),
        (member.digest(), 600 * VALUE_BYTES as u64)
    );
}

#[test]
fn a_file_that_refers_to_values_is_not_accepted_from_a_peer() {
    let member = Member::sparse();
    let file = member.store.open(id(2)).unwrap();
    let bytes = file.read_range(0, usize::MAX).unwrap();
    let mut incoming = store(&SimFs::new()).incoming(file.info().into()).unwrap();
    incoming.write_at(0, &bytes, crc32c::crc32c(&bytes)).unwrap();
    assert!(incoming.finish().unwrap_err().to_string().contains("value files of another member"));
}

#[test]
fn readers_keep_compacted_files_only_up_to_the_limit_and_newer_values_are_never_revoked() {
    let mut member = Member::sparse();
    let mut transfer = member.store.outgoing(id(2), MemberId(2)).unwrap();
    member.store.values().seal();
    let view = member.space.view();
    member.put(1000..1100);
    let list = member.store.prepare_values(&view, 0, || Ok::<_, StoreError>(())).unwrap();
    member.store.begin_with(id(3), b"header", &list).unwrap().finish().unwrap();
    let (values, digest, before) = (member.store.values(), member.digest(), member.used_bytes());
    assert_eq!(values.revoke_beyond(0).unwrap(), 0, "snapshot 2 is still the marked one");
    member.store.purge(&mark(3)).unwrap();
    assert_eq!([2 * FILE_BYTES, 0].map(|limit| values.revoke_beyond(limit).unwrap()), [2, 1]);
    assert!(member.used_bytes() < before - 3 * FILE_BYTES as usize);
    assert!(transfer.read_range(0, usize::MAX).is_err());
    assert_eq!((member.digest(), values.stats().damage_events), (digest, 0));
}

#[test]
fn the_cache_is_bounded_and_saves_reads() {
    let mut member = Member::new();
    member.put(0..2000);
    let view = member.space.view();
    let read = |key: u32| {
        let range = outrigger_core::mvcc::KeyRange { key: key.to_string().into(), end: Bytes::new() };
        assert_eq!(
            view.range(&outrigger_core::mvcc::Range { range, ..Default::default() }).unwrap().kvs.len(),
            1
        );
    };
    (0..10).for_each(|_| (0..3).for_each(read));
    assert_eq!(member.store.values().stats().file_reads, 3);
    (0..2000).for_each(read);
    let cache_bytes = member.store.values().stats().cache_bytes;
    assert!((1 << 19..=1 << 20).contains(&cache_bytes), "{cache_bytes}");
}

#[test]
fn scratch_files_take_what_exceeds_their_share_of_memory_and_have_no_name() {
    let member = Member::new();
    let dir = snapshot_dir(&data_dir());
    let names = || member.fs.shared().list(&dir).unwrap().len();
    let (before, scratch) = (names(), Scratch::new(member.fs.shared(), dir.clone()));
    assert!(scratch.append(&vec![1; 16 << 20]).is_none());
    let value = vec![2; 300 << 10];
    let [first, _] = [(); 2].map(|()| scratch.append(&value).unwrap());
    let extent = Extent { offset: first.offset, len: value.len() as u32, crc: crc32c::crc32c(&value) };
    assert!(first.file.source.read_local(extent).unwrap() == value);
    assert_eq!(names(), before);
}
