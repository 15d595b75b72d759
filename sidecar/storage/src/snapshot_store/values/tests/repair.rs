//! A member whose values cannot be read gets them from a peer.

use outrigger_core::mvcc::{KeyRange, KvRefusal, Range};
use outrigger_core::values::{Access, NoCopy, Progress, ValueId};

use super::*;

/// A peer with the same values, which fails with `response` instead if that is set.
#[derive(Debug)]
struct Peer {
    view: View,
    response: Mutex<Option<NoCopy>>,
    requests: AtomicU64,
}

impl Peers for Peer {
    /// Member 2 is new, member 3 has every value, and the others are unreachable.
    fn has_copy(&self, member: MemberId, _: &ValueId) -> Option<bool> {
        matches!(member.0, 2 | 3).then_some(member.0 == 3)
    }

    fn fetch(&self, id: &ValueId, _: &StoreError) -> Result<Bytes, NoCopy> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.response.lock().unwrap().map_or_else(|| self.view.copy_of(id), Err)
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

fn read_all(member: &Member) -> Result<usize, KvRefusal> {
    let range = KeyRange { key: vec![0].into(), end: vec![0].into() };
    Ok(member.space.view().range(&Range { range, ..Range::default() })?.kvs.len())
}

/// A new member that has received snapshot 2.
fn transferred(member: &Member) -> Member {
    let (mut outgoing, other) = (member.store.outgoing(id(2), MemberId(2)).unwrap(), SimFs::new());
    let mut incoming = store(&other).incoming(outgoing.info().into()).unwrap();
    let bytes = outgoing.read_range(0, usize::MAX).unwrap();
    incoming.write_at(0, &bytes, crc32c::crc32c(&bytes)).unwrap();
    incoming.finish().unwrap();
    Member::start(other, 2).unwrap()
}

/// A member with 100 values in snapshot 2, started on the damaged disk.
fn damaged(damage: Damage) -> (Member, Arc<Peer>) {
    let mut healthy = Member::new();
    healthy.put(0..100);
    healthy.snapshot(2).unwrap();
    let fs = healthy.fs.copy();
    damage(&fs, &healthy.files());
    let member = Member::start(fs, 2).unwrap();
    let peer = Arc::new(Peer { view: healthy.space.view(), response: Mutex::default(), requests: 0.into() });
    member.store.repair_values_from(Arc::<Peer>::downgrade(&peer));
    (member, peer)
}

#[test]
fn each_damaged_value_is_fetched_once_and_the_next_snapshot_needs_no_peer() {
    for (damage, values) in DAMAGE {
        let (member, peer) = damaged(damage);
        let digest = KeySpace::digest(&peer.view);
        assert_eq!((read_all(&member), member.digest()), (Ok(100), digest));
        assert_eq!(peer.requests.load(Ordering::Relaxed), values);
        let stats = member.store.values().stats();
        assert_eq!((stats.repairs, stats.damaged_files), (values, 1));
        member.snapshot(3).unwrap();
        assert_eq!(member.store.values().stats().damaged_files, 0);
        assert_eq!(Member::start(member.fs.crash(|| false), 3).unwrap().digest(), digest);
    }
}

#[test]
fn a_snapshot_transfer_sends_the_repaired_values() {
    let (member, peer) = damaged(remove);
    assert_eq!(transferred(&member).digest(), KeySpace::digest(&peer.view));
}

#[test]
fn a_read_without_a_copy_fails_and_does_not_fault_the_volume() {
    for damage in [flip, remove] {
        let (member, peer) = damaged(damage);
        for reason in [NoCopy::Lost, NoCopy::NotNow] {
            *peer.response.lock().unwrap() = Some(reason);
            assert!(matches!(read_all(&member), Err(KvRefusal::Unreadable(error)) if error.cause == reason));
            assert!(Member::start(member.fs.copy(), 2).is_ok());
        }
    }
}

#[test]
fn a_value_file_that_is_marked_as_damaged_faults_the_volume_and_can_be_exported() {
    let (member, _peer) = damaged(flip);
    let file = data_dir().join("snap/values-00000000000000000002");
    member.fs.rename(&file, &file.with_extension("damaged")).unwrap();
    assert!(Member::start(member.fs.copy(), 2).err().unwrap().to_string().contains(".damaged"));
    let exported =
        Member::start_on(SnapshotStore::new(member.fs.shared(), &data_dir(), CLUSTER), member.fs.clone(), 2);
    assert!((2..=33).contains(&exported.unwrap().space.view().damaged_values().len()));
}

#[test]
fn a_snapshot_succeeds_without_a_copy_and_a_later_one_has_the_repairs() {
    for reason in [NoCopy::NotNow, NoCopy::Lost] {
        let (member, peer) = damaged(remove);
        *peer.response.lock().unwrap() = Some(reason);
        member.snapshot(3).unwrap();
        assert_eq!(
            Member::start(member.fs.crash(|| false), 3).unwrap().store.values().stats().damaged_files,
            1
        );
        *peer.response.lock().unwrap() = None;
        read_all(&member).unwrap();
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
    assert_eq!(source.read_part(value.reference(), &mut progress, 100, Access::NonBlocking), Ok(None));
    let parts = [979, 21].map(|len| {
        source.read_part(value.reference(), &mut progress, len, Access::Blocking).unwrap().unwrap()
    });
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
    assert_eq!(part(10), Err(NoCopy::NotNow));
}

#[test]
fn a_snapshot_never_releases_the_wal_that_has_the_only_intact_copy() {
    for reason in [NoCopy::NotNow, NoCopy::Lost] {
        let (mut member, peer) = damaged(|_, _| ());
        *peer.response.lock().unwrap() = Some(reason);
        member.put(100..140);
        let view = member.space.view();
        let newest = view.stored_values().find(|value| value.id().key == "100").unwrap();
        let file = member.fs.open(&member.files()[newest.file as usize - 1], OpenMode::ReadWrite).unwrap();
        file.write_at(b"rot", newest.extent.offset.into()).unwrap();
        assert_eq!(view.copy_of(&newest.id()), Err(NoCopy::NotNow));
        assert!(catch_unwind(AssertUnwindSafe(|| member.snapshot(3))).is_err());
        assert_eq!(Member::start(member.fs.kill(), 2).unwrap().digest(), KeySpace::digest(&peer.view));
    }
}

#[test]
fn a_transfer_leaves_out_no_value_whose_last_copy_the_receiver_may_have() {
    let (member, peer) = damaged(remove);
    *peer.response.lock().unwrap() = Some(NoCopy::NotNow);
    let is_sent = |to| member.store.outgoing(id(2), MemberId(to)).unwrap().read_range(0, usize::MAX).is_ok();
    assert_eq!([2, 3, 4].map(is_sent), [true, false, false]);
}

#[test]
fn a_received_snapshot_that_lacks_values_is_not_forwarded_over_a_copy() {
    let (member, peer) = damaged(remove);
    *peer.response.lock().unwrap() = Some(NoCopy::NotNow);
    let relay = transferred(&member);
    relay.store.repair_values_from(Arc::<Peer>::downgrade(&peer));
    let is_sent = |to| relay.store.outgoing(id(2), MemberId(to)).unwrap().read_range(0, usize::MAX).is_ok();
    assert_eq!([2, 3, 4].map(is_sent), [true, false, false]);
    *peer.response.lock().unwrap() = None;
    assert_eq!(read_all(&transferred(&relay)), Ok(100));
}

#[test]
fn a_transfer_fails_while_no_copy_is_reachable_and_resumes_whole() {
    let (member, peer) = damaged(flip);
    let mut outgoing = member.store.outgoing(id(2), MemberId(2)).unwrap();
    *peer.response.lock().unwrap() = Some(NoCopy::NotNow);
    assert!(outgoing.read_range(0, usize::MAX).is_err());
    *peer.response.lock().unwrap() = None;
    let whole = member.store.outgoing(id(2), MemberId(2)).unwrap().read_range(0, usize::MAX).unwrap();
    assert!(outgoing.read_range(500, usize::MAX).unwrap() == whole[500..]);
}

#[test]
fn a_transfer_waits_for_unreachable_members_once_and_the_receiver_repairs_what_it_left_out() {
    let (member, peer) = damaged(remove);
    *peer.response.lock().unwrap() = Some(NoCopy::NotNow);
    let receiver = transferred(&member);
    assert_eq!(peer.requests.load(Ordering::Relaxed), 1);
    receiver.snapshot(3).unwrap();

    let receiver = Member::start(receiver.fs.crash(|| false), 3).unwrap();
    let values = receiver.store.values();
    values.restored();
    assert_eq!((values.stats().damaged_files, receiver.space.view().damaged_values().len()), (1, 33));
    *peer.response.lock().unwrap() = None;
    receiver.store.repair_values_from(Arc::<Peer>::downgrade(&peer));
    assert_eq!((read_all(&receiver), receiver.digest()), (Ok(100), KeySpace::digest(&peer.view)));
    assert_eq!((values.stats().damaged_files, values.stats().damage_events), (0, 0));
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
