//! Recovery: what is read back, and what cannot be.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use outrigger_core::level::Level;
use outrigger_core::log::{Batch, Entry, EntryKind, HardState};
use outrigger_core::roster::{RosterEntry, Route};
use outrigger_core::types::{BatchNumber, ClusterId, MemberId, Term};
use outrigger_shell::offline::{committed_state, last_state};
use outrigger_storage::fs::RealFs;
use outrigger_storage::segment::{file_name, wal_dir};

use outrigger_core::mvcc::{Command, KeySpace, KvOp, Put};
use outrigger_core::node::{Buffers, NodeConfig};
use outrigger_core::snapshot::SavedState;
use outrigger_core::state_machine::StateMachine as _;
use outrigger_core::types::Index;
use outrigger_shell::fault;
use outrigger_shell::founding::{Ground, found};
use outrigger_shell::recovery::{Recovered, RecoveryError, is_forming, recover};
use outrigger_shell::snapshots::{Snapshots, id_of};
use outrigger_storage::fs::FileSystem;
use outrigger_storage::identity::FaultKind;
use outrigger_storage::snapshot_store::{SnapshotStore, ValueOptions, snapshot_dir};
use outrigger_storage::testing::SimFs;
use outrigger_storage::{OpenError, Wal, WalOptions};

const CLUSTER: ClusterId = ClusterId(0xC1);
const MEMBER: MemberId = MemberId(5);
/// A membership entry (2) that holds an empty message in field 3: `Formed`.
const FORMED: &[u8] = &[2, 0x1a, 0];

fn options() -> WalOptions {
    WalOptions { segment_size_bytes: 8 << 20, must_exist: true, ..WalOptions::new(CLUSTER, MEMBER) }
}

fn entry(index: u64, term: u64, data: &'static [u8]) -> Entry {
    let (index, data, context) = (Index(index), Bytes::from_static(data), Bytes::new());
    Entry { index, term: Term(term), kind: EntryKind::Normal, data, context }
}

#[test]
fn a_log_is_forming_while_it_holds_the_entry_whether_it_is_applied_or_not() {
    let dir = tempfile::tempdir().unwrap();
    let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
    let own = Route { id: MEMBER, name: "orders-0".to_string(), ..Route::default() };
    let roster = [RosterEntry::voter(own.name.clone())];
    let (fs, path, segment_size_bytes) = (&fs, dir.path(), options().segment_size_bytes);
    let ground = Ground { fs, dir: path, cluster: CLUSTER, member: MEMBER, segment_size_bytes };
    found(ground, &own, &roster, &[], &SavedState::default()).unwrap();
    let forming = || is_forming(Arc::clone(fs), path, options()).unwrap();
    assert!(!forming(), "just founded");
    let append = |entries: Vec<Entry>| {
        let mut log = Wal::open(Arc::clone(fs), path, options()).unwrap();
        log.writer.append(&[Batch { number: BatchNumber(1), entries, ..Batch::default() }]).unwrap();
    };
    append(vec![entry(2, 2, b""), entry(3, 2, FORMED), entry(4, 2, b"")]);
    assert!(forming(), "appended and nowhere committed");
    append(vec![entry(3, 3, b"")]);
    assert!(!forming(), "overwritten by a leader that does not have it");
}

#[test]
fn a_stopped_member_with_a_damaged_value_is_reported_as_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
    let own = Route { id: MEMBER, name: "orders-0".to_string(), ..Route::default() };
    let (roster, state) = ([RosterEntry::voter(own.name.clone())], SavedState::default());
    let (fs, path, segment_size_bytes) = (&fs, dir.path(), options().segment_size_bytes);
    let ground = Ground { fs, dir: path, cluster: CLUSTER, member: MEMBER, segment_size_bytes };
    found(ground, &own, &roster, &[], &state).unwrap();

    // The founder's snapshot is written again, with a stored value.
    let header = state.founding_header(CLUSTER, &own, &roster);
    let store = SnapshotStore::new(Arc::clone(fs), path, CLUSTER).with_values(ValueOptions::default());
    let values = store.values_of(&store.open(id_of(&header)).unwrap()).unwrap();
    let mut chunks = KeySpace::snapshot_chunks(&state.view).map(Ok);
    let mut space = KeySpace::restore_with(&mut chunks, Level::OLDEST, values).unwrap();
    let put = Put { key: "k".into(), value: vec![7; 1000].into(), ..Put::default() };
    space.apply_command(&Command::new(KvOp::Put(put))).result.unwrap();
    Snapshots::new(store).write_view(&header, &space.view(), |_| Ok(())).unwrap();
    let (_, intact) = committed_state(Arc::clone(fs), path, options()).unwrap();
    assert_eq!(intact.view().stored_bytes(), 1000);

    let file = snapshot_dir(path).join(format!("values-{:020}", 1));
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[500] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    let inspected = committed_state(Arc::clone(fs), path, options()).map(drop);
    for read in [inspected, last_state(Arc::clone(fs), path, options()).unwrap().whole().map(drop)] {
        assert_eq!(read.map_err(|error| fault::of_recovery(&error)), Err(FaultKind::Damaged));
    }
}

fn recover_from(fs: &SimFs, dir: &Path) -> Result<Recovered, RecoveryError> {
    let own = Route { id: MemberId(1), name: "a".into(), ..Route::default() };
    let config = NodeConfig {
        cluster: CLUSTER,
        own,
        nonce: 1,
        boot: 1,
        election_ticks: 10,
        max_pending: 10,
        max_command_bytes: 1 << 20,
        max_forwarded_bytes: 1 << 20,
        snapshot_every_bytes: 1 << 20,
        understands: Level::UNDERSTOOD,
        tick: std::time::Duration::from_millis(100),
        raise_level_after_ticks: 100,
        trailing_bytes: 0,
        max_pinned_bytes: 256 << 20,
        is_arbiter: false,
        buffers: Buffers::FULL,
    };
    let options =
        WalOptions { segment_size_bytes: 1 << 20, must_exist: true, ..WalOptions::new(CLUSTER, MemberId(1)) };
    recover(Arc::new(fs.clone()), dir, options, config, Default::default())
}

/// A log of three frames.
fn written(fs: &SimFs, dir: &Path) {
    let options = WalOptions { segment_size_bytes: 1 << 20, ..WalOptions::new(CLUSTER, MemberId(1)) };
    let mut writer = Wal::open(fs.shared(), dir, options).unwrap().writer;
    for number in 1..=3 {
        let entry = Entry {
            index: Index(number),
            term: Term(1),
            kind: EntryKind::Normal,
            data: Bytes::new(),
            context: Bytes::new(),
        };
        let hard_state = Some(HardState { term: Term(1), vote: MemberId(1), commit: Index(number) });
        let entries = vec![entry];
        writer
            .append(&[Batch { number: BatchNumber(number), entries, hard_state, ..Batch::default() }])
            .unwrap();
    }
}

#[test]
fn a_disk_that_cannot_be_read_ends_the_process_and_damage_does_not() {
    let (fs, dir) = (SimFs::default(), Path::new("/data"));
    let path = wal_dir(dir).join(file_name(MemberId(1), 1));
    written(&fs, dir);
    recover_from(&fs, dir).unwrap();
    assert!(fs.fail_reads(&path, 0..usize::MAX));
    let unreadable = recover_from(&fs, dir).unwrap_err();
    assert!(unreadable.is_of_the_disk(), "{unreadable:?}");
    assert!(fs.heal(&path));

    // The first frame's payload, with two valid frames behind it.
    assert!(fs.flip(&path, 4096 + 100, 0));
    let damaged = recover_from(&fs, dir).unwrap_err();
    assert!(matches!(damaged, RecoveryError::Open(OpenError::Corruption { .. })), "{damaged:?}");
    assert!(!damaged.is_of_the_disk(), "the member stays up to say what is broken");
}
