//! A member whose values cannot be read gets them from a peer.

use outrigger_core::mvcc::{Compare, CompareTarget, KeyRange, Scan, Txn};
use outrigger_core::values::{Access, Copies, Progress, ValueId};

use super::*;

/// A peer with the same values, which responds with `response` instead if that is set.
#[derive(Debug)]
struct Peer {
    view: View,
    response: Mutex<Option<Result<Bytes, NoCopy>>>,
    lent_views: AtomicU64,
    requests: AtomicU64,
}

impl Peers for Peer {
    fn fetch(&self, id: &ValueId, view: Option<&dyn Copies>, _: &StoreError) -> Result<Bytes, NoCopy> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.lent_views.fetch_add(view.is_some().into(), Ordering::Relaxed);
        self.response.lock().unwrap().clone().unwrap_or_else(|| self.view.copy_of(id).ok_or(NoCopy::Lost))
    }
}

type Damage = fn(&SimFs, &[PathBuf]);

fn flip(fs: &SimFs, files: &[PathBuf]) {
    let file = fs.open(&files[1], OpenMode::ReadWrite).unwrap();
    [5000, 20_000].iter().for_each(|offset| file.write_at(b"rot", *offset).unwrap());
}

fn remove(fs: &SimFs, files: &[PathBuf]) {
    fs.remove_file(&files[1]).unwrap();
}

/// Each kind of damage to the second file, with the number of values that it destroys.
const DAMAGE: [(Damage, u64); 5] = [
    (flip, 2),
    (remove, 33),
    (|fs, files| fs.open(&files[1], OpenMode::ReadWrite).unwrap().set_len(30_024).unwrap(), 3),
    (|fs, files| fs.open(&files[1], OpenMode::ReadWrite).unwrap().write_at(b"rot", 0).unwrap(), 0),
    (|fs, files| fs.open(&files[1], OpenMode::ReadWrite).unwrap().set_len(0).unwrap(), 33),
];

fn restart(fs: SimFs, index: u64) -> Result<Member, StoreError> {
    let store = store(&fs);
    store.values().open_damaged_files(true);
    Member::start_on(store, fs, index)
}

/// A member with 100 values in snapshot 2, started on the damaged disk.
fn damaged(damage: Damage) -> (Member, Arc<Peer>) {
    let mut healthy = Member::new();
    healthy.put(0..100);
    healthy.snapshot(2).unwrap();
    let fs = healthy.fs.copy();
    damage(&fs, &healthy.files());
    let member = restart(fs, 2).unwrap();
    let peer = Arc::new(Peer {
        view: healthy.space.view(),
        response: Mutex::default(),
        lent_views: 0.into(),
        requests: 0.into(),
    });
    member.store.repair_values_from(Arc::<Peer>::downgrade(&peer));
    (member, peer)
}

#[test]
fn each_damaged_value_is_fetched_once_and_the_next_snapshot_needs_no_peer() {
    for (damage, values) in DAMAGE {
        let (member, peer) = damaged(damage);
        let digest = KeySpace::digest(&peer.view);
        assert_eq!([member.digest(), member.digest()], [digest; 2]);
        let stats = member.store.values().stats();
        assert_eq!((stats.repairs, stats.damaged_files), (values, 1));
        member.snapshot(3).unwrap();
        assert_eq!(member.store.values().stats().damaged_files, 0);
        assert_eq!(Member::start(member.fs.crash(|| false), 3).unwrap().digest(), digest);
    }
}

#[test]
fn a_snapshot_repairs_the_values_of_a_damaged_file_that_nobody_has_read() {
    let (member, peer) = damaged(flip);
    let view = member.space.view();
    let first = view.stored_values().find(|value| value.file == 2 && value.extent.offset == 4024).unwrap();
    assert_eq!(view.copy_of(&first.id()), None, "a request of a peer starts no repair");
    member.snapshot(3).unwrap();
    member.store.purge(&mark(3)).unwrap();
    let file = member.files().remove(1);
    member.store.values().reclaim().unwrap();
    assert_eq!((member.store.values().stats().repairs, member.files().contains(&file)), (2, false));
    assert_eq!(Member::start(member.fs.crash(|| false), 3).unwrap().digest(), KeySpace::digest(&peer.view));
}

#[test]
fn a_snapshot_transfer_sends_the_repaired_values() {
    let (member, peer) = damaged(remove);
    let (mut outgoing, other) = (member.store.outgoing(id(2)).unwrap(), SimFs::new());
    let mut incoming = store(&other).incoming(outgoing.info().into()).unwrap();
    let bytes = outgoing.read_range(0, usize::MAX).unwrap();
    incoming.write_at(0, &bytes, crc32c::crc32c(&bytes)).unwrap();
    incoming.finish().unwrap();
    assert_eq!(Member::start(other, 2).unwrap().digest(), KeySpace::digest(&peer.view));
}

#[test]
fn the_applier_decides_with_the_repaired_value_and_lends_its_view_meanwhile() {
    let (mut member, peer) = damaged(remove);
    let value = |key: &str| {
        let id = peer.view.stored_values().map(|value| value.id()).find(|id| id.key == key).unwrap();
        peer.view.copy_of(&id).unwrap()
    };
    let range = KeyRange { key: "40".into(), end: Bytes::new() };
    let compare = Compare { range, target: Some(CompareTarget::Value(value("40"))), ..Compare::default() };
    let keep = Put { key: "41".into(), ignore_value: true, ..Put::default() };
    let success =
        vec![outrigger_core::mvcc::TxnOperation { op: Some(outrigger_core::mvcc::TxnOp::Put(keep)) }];
    let txn = Txn { compare: vec![compare], success, ..Txn::default() };
    member.space.apply_command(&Command::new(KvOp::Txn(txn))).result.unwrap();
    let written = member.space.view().stored_values().last().unwrap().id();
    assert!(written.revision > peer.view.revision().0 && written.matches(&value("41")));
    assert_eq!(peer.lent_views.load(Ordering::Relaxed), 2);
}

#[test]
fn only_a_value_that_no_member_has_faults_the_next_start() {
    let wrong = Ok(Bytes::from(vec![0; VALUE_BYTES]));
    for damage in [flip, remove] {
        for (response, is_faulted) in
            [(Err(NoCopy::Lost), true), (wrong.clone(), true), (Err(NoCopy::NotNow), false)]
        {
            let (member, peer) = damaged(damage);
            *peer.response.lock().unwrap() = Some(response);
            assert!(catch_unwind(AssertUnwindSafe(|| member.digest())).is_err());
            assert_eq!(restart(member.fs.kill(), 2).is_err(), is_faulted);
        }
    }
}

#[test]
fn a_snapshot_succeeds_without_a_copy_and_a_later_one_repairs() {
    for reason in [NoCopy::NotNow, NoCopy::Lost] {
        let (member, peer) = damaged(remove);
        *peer.response.lock().unwrap() = Some(Err(reason));
        member.snapshot(3).unwrap();
        assert_eq!(restart(member.fs.crash(|| false), 3).unwrap().store.values().stats().damaged_files, 1);
        *peer.response.lock().unwrap() = None;
        member.snapshot(4).unwrap();
        assert_eq!(
            Member::start(member.fs.crash(|| false), 4).unwrap().digest(),
            KeySpace::digest(&peer.view)
        );
    }
}

#[test]
fn a_value_that_is_read_in_parts_is_repaired_before_its_first_part() {
    let (member, peer) = damaged(flip);
    let (view, entries) = (member.space.view(), member.store.values().table.entries().clone());
    let value = view.stored_values().find(|value| value.file == 2 && value.extent.offset == 19_024).unwrap();
    let (source, mut progress) = (&entries[&2].handle.source, Progress::default());
    assert_eq!(source.read_part(value.reference(), &mut progress, 100, Access::NonBlocking), None);
    let parts = [979, 21]
        .map(|len| source.read_part(value.reference(), &mut progress, len, Access::Blocking).unwrap());
    assert_eq!(parts.concat(), peer.view.copy_of(&value.id()).unwrap());
}

#[test]
fn a_value_is_never_completed_after_a_damaged_part() {
    let (member, _peer) = damaged(|_, _| ());
    let (view, entries) = (member.space.view(), member.store.values().table.entries().clone());
    let value = view.stored_values().find(|value| value.file == 2 && value.extent.offset == 19_024).unwrap();
    let mut progress = Progress::default();
    let mut part =
        |len| entries[&2].handle.source.read_part(value.reference(), &mut progress, len, Access::Blocking);
    part(100).unwrap();
    flip(&member.fs, &member.files());
    part(890).unwrap();
    assert!(catch_unwind(AssertUnwindSafe(|| part(10))).is_err());
}

#[test]
fn a_snapshot_never_releases_the_wal_that_has_the_only_intact_copy() {
    for reason in [NoCopy::NotNow, NoCopy::Lost] {
        let (mut member, peer) = damaged(|_, _| ());
        *peer.response.lock().unwrap() = Some(Err(reason));
        member.put(100..140);
        let view = member.space.view();
        let newest = view.stored_values().find(|value| value.id().key == "100").unwrap();
        let file = member.fs.open(&member.files()[newest.file as usize - 1], OpenMode::ReadWrite).unwrap();
        file.write_at(b"rot", newest.extent.offset.into()).unwrap();
        assert_eq!(view.copy_of(&newest.id()), None);
        assert!(catch_unwind(AssertUnwindSafe(|| member.snapshot(3))).is_err());
        assert_eq!(Member::start(member.fs.kill(), 2).unwrap().digest(), KeySpace::digest(&peer.view));
    }
}

#[test]
fn the_scrub_notes_a_lost_value_without_ending_the_member() {
    let (member, peer) = damaged(flip);
    *peer.response.lock().unwrap() = Some(Err(NoCopy::Lost));
    let (mut scan, view) = (Scan::default(), member.space.view());
    while !scan.is_over() {
        scan.verify_next(&view);
    }
    assert_eq!(member.store.values().stats().damaged_files, 1);
}

#[test]
fn a_transfer_fails_while_no_copy_is_reachable_and_resumes_whole() {
    let (member, peer) = damaged(flip);
    let mut outgoing = member.store.outgoing(id(2)).unwrap();
    *peer.response.lock().unwrap() = Some(Err(NoCopy::NotNow));
    assert!(outgoing.read_range(0, usize::MAX).is_err());
    *peer.response.lock().unwrap() = None;
    let whole = member.store.outgoing(id(2)).unwrap().read_range(0, usize::MAX).unwrap();
    assert!(outgoing.read_range(500, usize::MAX).unwrap() == whole[500..]);
}

#[test]
fn a_snapshot_waits_for_unreachable_members_once() {
    let (member, peer) = damaged(|fs, files| files.iter().for_each(|file| fs.remove_file(file).unwrap()));
    *peer.response.lock().unwrap() = Some(Err(NoCopy::NotNow));
    member.snapshot(3).unwrap();
    assert_eq!(peer.requests.load(Ordering::Relaxed), 1);
}

#[test]
fn a_file_that_a_snapshot_is_about_to_list_outlives_its_last_value() {
    let mut member = Member::new();
    member.put(0..40);
    let (view, log) = (member.space.view(), member.store.values());
    let list = member.store.prepare_values(&view, 0, || Ok::<_, StoreError>(())).unwrap();
    view.stored_values().for_each(|value| log.move_value(value));
    assert_eq!(log.reclaim().unwrap(), 0);
    member.store.begin_with(id(2), b"header", &list).unwrap().finish().unwrap();
}
