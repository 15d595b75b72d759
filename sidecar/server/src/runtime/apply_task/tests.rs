//! The order of publishing and answering, and snapshots while tasks wait.

use bytes::Bytes;
use outrigger_core::applier::ApplyKind;
use outrigger_core::log::ConfState;
use outrigger_core::membership::Membership;
use outrigger_core::mvcc::{Command, Compact, DeleteRange, KeyRange, KeySpace, KvOp, Put};
use outrigger_core::roster::Route;
use outrigger_core::types::{ClusterId, Index, MemberId, ProposalId, Term};
use outrigger_core::watch::{Create, Events, Response};
use outrigger_storage::snapshot_store::SnapshotStore;
use outrigger_storage::testing::SimFs;

use super::*;
use crate::handle::watch::WatchThread;

const EIO: i32 = 5;
const ENOSPC: i32 = 28;
const CLUSTER: ClusterId = ClusterId(0xc1);
/// Set only in the test's child process: the error with which a snapshot's fsync fails there.
const SYNC_FAILS: &str = "OUTRIGGER_TEST_SNAPSHOT_SYNC_FAILS";

fn command(sequence: u64, op: KvOp) -> ApplyItem {
    let id = ProposalId { member: MemberId(1), boot: 1, nonce: 1, sequence };
    let kind = ApplyKind::Command { id, command: Command::new(op).encode_to_bytes(), is_awaited: true };
    ApplyItem { index: Index(sequence + 1), term: Term(1), kind }
}

/// The entry that makes member 1 known: commands of unknown members are not applied.
fn member_is_known() -> ApplyItem {
    let mut membership = Membership::default();
    membership.routes.insert(MemberId(1), Route { id: MemberId(1), ..Route::default() });
    let (membership, conf_state) = (Arc::new(membership), Arc::new(ConfState::default()));
    ApplyItem { index: Index(1), term: Term(1), kind: ApplyKind::Membership { membership, conf_state } }
}

fn wiring_in(
    dir: &std::path::Path,
    space: &Arc<Space>,
) -> (ApplyWiring, tokio::sync::mpsc::UnboundedReceiver<Event>) {
    let (answers, answered) = tokio::sync::mpsc::unbounded_channel();
    let wiring = ApplyWiring {
        answers,
        published: Arc::default(),
        snapshots: crate::runtime::snapshots::tests::in_dir(dir, CLUSTER),
        metrics: Arc::default(),
        space: Arc::clone(space),
    };
    (wiring, answered)
}

/// Two snapshots arrive while the thread is busy: the first one's file is purged once the log has marked the second.
#[test]
fn an_install_whose_file_a_later_one_has_purged_is_left_out() {
    let dir = tempfile::tempdir().unwrap();
    let (wiring, mut answered) = wiring_in(dir.path(), &Arc::new(Space::new(1 << 20)));
    let header = |index| SnapshotHeader {
        index: Index(index),
        term: Term(1),
        ..Applier::empty(CLUSTER, KeySpace::default()).header()
    };
    let second = header(9);
    let view = KeySpace::default().view();
    wiring.snapshots.write(&second, || KeySpace::snapshot_chunks(&view)).unwrap();
    let applier = Applier::empty(CLUSTER, KeySpace::default());
    let (thread, handle) = ApplyThread::start(applier, wiring).unwrap();

    let first = ApplyTask::Install { epoch: InstallEpoch(1), header: header(4) };
    let second = ApplyTask::Install { epoch: InstallEpoch(2), header: second };
    handle.announce(InstallEpoch(2));
    handle.submit(first);
    handle.submit(second);
    let Some(Event::Applied(applied)) = answered.blocking_recv() else { panic!("nothing was applied") };
    assert_eq!((applied.epoch, applied.index), (InstallEpoch(2), Index(9)));
    thread.stop();
}

/// Takes a snapshot on a disk whose fsync fails with this error, and returns once the snapshot is put off.
fn put_off_a_snapshot(sync_fails: i32) {
    let dir = tempfile::tempdir().unwrap();
    let space = Arc::new(Space::new(1 << 20));
    let (wiring, _answered) = wiring_in(dir.path(), &space);
    let disk = SimFs::default();
    disk.with_faults(|faults| faults.sync_data = Some(std::io::Error::from_raw_os_error(sync_fails).kind()));
    let files = SnapshotStore::new(Arc::new(disk), dir.path(), CLUSTER);
    let wiring = ApplyWiring { snapshots: Snapshots::new(files), ..wiring };
    let applier = Applier::empty(CLUSTER, KeySpace::default());
    let (thread, handle) = ApplyThread::start(applier, wiring).unwrap();
    handle.submit(ApplyTask::TakeSnapshot);
    let patience = Instant::now() + Duration::from_secs(30);
    while !space.take_snapshot_failed() {
        assert!(Instant::now() < patience, "nothing came of it");
        std::thread::yield_now();
    }
    thread.stop();
}

#[test]
fn a_snapshot_whose_sync_fails_ends_the_process_and_a_full_disk_puts_it_off() {
    if let Ok(error) = std::env::var(SYNC_FAILS) {
        return put_off_a_snapshot(error.parse().unwrap());
    }
    let own = "a_snapshot_whose_sync_fails_ends_the_process_and_a_full_disk_puts_it_off";
    let ends_with = |error: i32| {
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", &format!("runtime::apply_task::tests::{own}")]);
        child.env(SYNC_FAILS, error.to_string()).output().unwrap().status.code()
    };
    assert_eq!(ends_with(EIO), Some(crate::process::fatal::EXIT_STATUS));
    assert_eq!(ends_with(ENOSPC), Some(0));
}

#[test]
fn a_value_of_the_largest_size_has_room_in_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let (wiring, mut answered) = wiring_in(dir.path(), &Arc::new(Space::new(1 << 30)));
    let applier = Applier::empty(CLUSTER, KeySpace::default());
    let (thread, handle) = ApplyThread::start(applier, wiring).unwrap();
    let value = bytes::Bytes::from(vec![7; crate::api::MAX_REQUEST_BYTES]);
    let put = command(1, KvOp::Put(Put { key: "k".into(), value, ..Put::default() }));
    handle.submit(ApplyTask::Entries { epoch: InstallEpoch(0), items: vec![member_is_known(), put] });
    handle.submit(ApplyTask::TakeSnapshot);
    let taken = std::iter::from_fn(|| answered.blocking_recv());
    let taken = taken.filter_map(|event| {
        let Event::SnapshotTaken { header, .. } = event else { return None };
        Some(header.index)
    });
    assert_eq!(taken.take(1).collect::<Vec<_>>(), [Index(2)]);
    thread.stop();
}

/// The caller may move the files away after `stop`: nothing may be written then, or fail because they are missing.
#[test]
fn a_snapshot_that_is_being_written_is_cut_off_before_the_thread_ends() {
    let dir = tempfile::tempdir().unwrap();
    let (wiring, mut answered) = wiring_in(dir.path(), &Arc::new(Space::new(1 << 30)));
    let applier = Applier::empty(CLUSTER, KeySpace::default());
    let (thread, handle) = ApplyThread::start(applier, wiring).unwrap();
    let value = bytes::Bytes::from(vec![7; 1 << 20]);
    let put = |n: u64| Put { key: n.to_be_bytes().to_vec().into(), value: value.clone(), ..Put::default() };
    let puts = (1..=64).map(|n| command(n, KvOp::Put(put(n))));
    let items = [member_is_known()].into_iter().chain(puts).collect();
    handle.submit(ApplyTask::Entries { epoch: InstallEpoch(0), items });
    answered.blocking_recv().unwrap();
    handle.submit(ApplyTask::TakeSnapshot);
    let files = || std::fs::read_dir(dir.path().join("snap")).map_or(0, |files| files.count());
    let patience = Instant::now() + Duration::from_secs(30);
    while files() == 0 {
        assert!(Instant::now() < patience, "no snapshot is begun");
        std::thread::yield_now();
    }
    thread.stop();
    std::fs::remove_dir_all(dir.path().join("snap")).unwrap();
    let told = answered.blocking_recv();
    assert!(told.is_none(), "it was not finished, and nobody is left who writes: {told:?}");
}

#[test]
fn the_space_that_a_compaction_frees_is_free_though_nothing_follows_it() {
    let dir = tempfile::tempdir().unwrap();
    let space = Arc::new(Space::new(1 << 20));
    let (wiring, mut answered) = wiring_in(dir.path(), &space);
    let applier = Applier::empty(CLUSTER, KeySpace::default());
    let (thread, handle) = ApplyThread::start(applier, wiring).unwrap();

    let key = |n: u64| bytes::Bytes::from(n.to_be_bytes().to_vec());
    let mut items = vec![member_is_known()];
    items.extend((1..=20_000).map(|n| command(n, KvOp::Put(Put { key: key(n), ..Put::default() }))));
    let all = KeyRange { key: key(0), end: bytes::Bytes::from_static(&[0]) };
    items.push(command(20_001, KvOp::DeleteRange(DeleteRange { range: all, prev_kv: false })));
    // A compaction keeps the writes of its own revision, so that revision has only one.
    items.push(command(20_002, KvOp::Put(Put { key: key(1), ..Put::default() })));
    handle.submit(ApplyTask::Entries { epoch: InstallEpoch(0), items });
    answered.blocking_recv().unwrap();
    assert!(space.shortage().quota, "40,000 rows are beyond the quota");
    let items = vec![command(20_003, KvOp::Compact(Compact { revision: 20_003 }))];
    handle.submit(ApplyTask::Entries { epoch: InstallEpoch(0), items });
    answered.blocking_recv().unwrap();
    let patience = Instant::now() + Duration::from_secs(30);
    while space.shortage().quota && Instant::now() < patience {
        std::thread::yield_now();
    }
    assert!(!space.shortage().quota);
    thread.stop();
}

/// The applier keeps events only while somebody watches, and decides that before each batch.
#[test]
fn who_begins_to_watch_during_a_batch_misses_no_write() {
    const ROUNDS: u64 = 300;
    let dir = tempfile::tempdir().unwrap();
    let (wiring, mut answered) = wiring_in(dir.path(), &Arc::new(Space::new(1 << 20)));
    let published = Arc::clone(&wiring.published);
    let (watch_thread, watches) =
        WatchThread::start(Arc::clone(&published), crate::metrics::WatchMetrics::default()).unwrap();
    let applier = Applier::empty(CLUSTER, KeySpace::default());
    let (thread, handle) = ApplyThread::start(applier, wiring).unwrap();
    let submit = |items| handle.submit(ApplyTask::Entries { epoch: InstallEpoch(0), items });
    submit(vec![member_is_known()]);
    assert!(answered.blocking_recv().is_some());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    for round in 1..=ROUNDS {
        let (requests, mut responses) = runtime.block_on(watches.open()).unwrap();
        let put = Put { key: "a".into(), value: "1".into(), ..Put::default() };
        submit(vec![command(round, KvOp::Put(put))]);
        let range = KeyRange { key: "a".into(), end: Bytes::new() };
        runtime.block_on(requests.create(Create { range, ..Create::default() }));
        assert!(answered.blocking_recv().is_some());
        let newest = published.summary().unwrap().revision;
        let mut next = || {
            let next = std::future::poll_fn(|cx| responses.poll_next(cx));
            let next = async { tokio::time::timeout(Duration::from_secs(10), next).await };
            runtime.block_on(next).expect("it comes in time").expect("the thread runs")
        };
        let Response::Created { revision, .. } = next() else { panic!("it is created first") };
        if revision < newest {
            let Response::Events(Events { events, .. }) = next() else { panic!("the write is missing") };
            assert_eq!(events.iter().map(|event| event.revision()).collect::<Vec<_>>(), [newest]);
        }
    }
    watch_thread.stop();
    thread.stop();
}
