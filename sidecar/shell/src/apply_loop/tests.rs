//! The values of an installed snapshot: one whose only copy is in the receiver's WAL, and one whose snapshot is purged.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use outrigger_core::applier::{ApplyItem, ApplyKind};
use outrigger_core::level::Level;
use outrigger_core::log::{Batch, Entry, EntryKind, SnapshotKind, SnapshotMark};
use outrigger_core::membership::Membership;
use outrigger_core::mvcc::{Command, KeySpace, KvOp, Put};
use outrigger_core::roster::Route;
use outrigger_core::types::{BatchNumber, ClusterId, Index, MemberId, ProposalId, Term};
use outrigger_core::values::{NoCopy, ValueId};
use outrigger_core::watch::Changes;
use outrigger_storage::fs::RealFs;
use outrigger_storage::snapshot_store::{Peers, SnapshotStore, StoreError, ValueOptions, snapshot_dir};
use outrigger_storage::{Opened, Wal, WalOptions};
use tempfile::TempDir;

use super::*;
use crate::repair::{Board, Response};
use crate::wal_values::WalValues;

const CLUSTER: ClusterId = ClusterId(7);
const PROPOSAL: ProposalId = ProposalId { member: MemberId(1), boot: 1, nonce: 1, sequence: 1 };
const VALUE: &[u8] = &[0xab; 1000];

fn id() -> ValueId {
    ValueId { key: "k".into(), revision: 2, len: 1000, crc: crc32c::crc32c(VALUE) }
}

fn put(value: &'static [u8]) -> Bytes {
    Command::new(KvOp::Put(Put { key: "k".into(), value: value.into(), ..Put::default() })).encode_to_bytes()
}

fn snapshots_in(dir: &Path) -> Snapshots {
    Snapshots::new(SnapshotStore::new(Arc::new(RealFs), dir, CLUSTER).with_values(ValueOptions::default()))
}

struct Receiver {
    dir: TempDir,
    snapshots: Snapshots,
    wal: Opened,
    batches: u64,
    view: View,
    is_large: bool,
}

impl Receiver {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let options = WalOptions { segment_size_bytes: 64 << 10, ..WalOptions::new(CLUSTER, MemberId(2)) };
        let wal = Wal::open(Arc::new(RealFs), dir.path(), options).unwrap();
        let view = KeySpace::default().view();
        Self { snapshots: snapshots_in(dir.path()), dir, wal, batches: 0, view, is_large: false }
    }

    fn write(&mut self, batch: Batch) {
        self.batches += 1;
        self.wal.writer.append(&[Batch { number: BatchNumber(self.batches), ..batch }]).unwrap();
    }

    fn log_put(&mut self, index: u64, term: u64, value: &'static [u8]) {
        // A command's entry starts with its kind and its proposal ID.
        let data = [&[1; 33][..], &put(value)].concat().into();
        let (index, term, kind) = (Index(index), Term(term), EntryKind::Normal);
        let entries = vec![Entry { index, term, kind, data, context: Bytes::new() }];
        self.write(Batch { entries, ..Batch::default() });
    }

    /// The copy, and whether the sender may leave the value out.
    fn respond(&self, values: &WalValues, last: u64) -> (Result<Bytes, NoCopy>, bool) {
        let response = Response::of(&self.view, Index(0), Index(1), &Board::default(), Some(&id()));
        let response = values.complete(response, &self.view, Index(last), Some(&id()));
        let may_omit = response.copy.is_err() && response.revision < id().revision;
        (response.copy, may_omit)
    }
}

impl Audience for Receiver {
    fn is_watched(&self) -> bool {
        false
    }

    fn publish(&mut self, _: Index, view: View) {
        self.view = view;
    }

    fn hand_over(&mut self, _: Changes) {}
}

impl Member for Receiver {
    fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    fn wal(&self) -> Option<&LogReader> {
        Some(&self.wal.reader)
    }

    fn newest_install(&self) -> InstallEpoch {
        InstallEpoch(0)
    }

    fn cancel_snapshot(&mut self) {}

    fn take_back_large_view(&mut self) -> bool {
        self.is_large
    }

    fn audience(&mut self) -> &mut impl Audience {
        self
    }
}

#[derive(Debug)]
struct NoCopies;

impl Peers for NoCopies {
    fn fetch(&self, _: &ValueId, _: &StoreError) -> Result<Bytes, NoCopy> {
        Err(NoCopy::NotNow)
    }

    fn has_copy(&self, _: MemberId, _: &ValueId) -> Option<bool> {
        Some(false)
    }
}

/// Transfers a snapshot from a member whose copy of the value is damaged.
fn send_without_value(to: &Snapshots) -> SnapshotHeader {
    send(to, true)
}

fn send(to: &Snapshots, is_damaged: bool) -> SnapshotHeader {
    let dir = tempfile::tempdir().unwrap();
    let (from, peers) = (snapshots_in(dir.path()), Arc::new(NoCopies));
    from.store().repair_values_from(Arc::<NoCopies>::downgrade(&peers));
    let empty = Applier::empty(CLUSTER, KeySpace::default());
    let view = empty.view();
    let mut chunks = KeySpace::snapshot_chunks(&view).map(Ok);
    let mut applier: Applier<KeySpace> =
        Applier::restore_with(&empty.header(), &mut chunks, from.store().new_values()).unwrap();
    let mut membership = Membership { cluster: CLUSTER, level: Level::THIRD, ..Membership::default() };
    membership.routes.insert(MemberId(1), Route { id: MemberId(1), ..Route::default() });
    let kinds = [
        ApplyKind::Membership { membership: Arc::new(membership), conf_state: Arc::default() },
        ApplyKind::Command { id: PROPOSAL, command: put(VALUE), is_awaited: false },
    ];
    let items = (1..).zip(kinds).map(|(index, kind)| ApplyItem { index: Index(index), term: Term(1), kind });
    std::fs::create_dir(snapshot_dir(dir.path())).unwrap();
    applier.apply(InstallEpoch(0), items.collect());
    let (header, view) = (applier.header(), applier.view());
    from.write_view(&header, &view, |_| Ok(())).unwrap();

    if is_damaged {
        let value = view.live_value(&id()).unwrap();
        std::fs::write(snapshot_dir(dir.path()).join(format!("values-{:020}", value.file)), []).unwrap();
        assert_eq!(value.read_local(), Err(NoCopy::Lost));
    }
    let mut outgoing = from.outgoing(id_of(&header), MemberId(2)).unwrap();
    let bytes = outgoing.read_range(0, 1 << 20).unwrap();
    let mut incoming = to.store().incoming(outgoing.info().into()).unwrap();
    incoming.write_at(0, &bytes, crc32c::crc32c(&bytes)).unwrap();
    incoming.finish().unwrap();
    header
}

#[test]
fn a_peers_state_gets_the_values_that_it_lacks_from_the_wal_before_it_is_reported() {
    for (logged, is_large, expected) in [
        (VALUE, false, Ok(Bytes::from(VALUE))),
        (VALUE, true, Ok(Bytes::from(VALUE))),
        (&b"another"[..], false, Err(NoCopy::Lost)),
    ] {
        let mut member = Receiver { is_large, ..Receiver::new() };
        let header = send_without_value(&member.snapshots);
        member.log_put(1, 1, b"first");
        member.log_put(2, 1, logged);
        let mut applier = Applier::empty(CLUSTER, KeySpace::default());
        let mut apply_loop = ApplyLoop::default();
        let install = apply_loop.begin_install(&mut applier, InstallEpoch(0), header.clone(), &mut member);
        let install = install.unwrap().unwrap();
        let applied = apply_loop.finish_install(&mut applier, install, &mut member, Duration::default);
        assert_eq!(applied.unwrap().unwrap().index, Index(2));
        assert_eq!(member.view.copy_of(&id()), expected);
        let restarted = snapshots_in(member.dir.path()).restore::<KeySpace>(&header).unwrap();
        assert_eq!(restarted.view().copy_of(&id()), expected);
    }
}

#[test]
fn an_install_keeps_its_values_when_a_later_snapshot_purges_its_own() {
    let mut member = Receiver::new();
    // With this quota, a snapshot is unpacked into value files as it arrives.
    let options = ValueOptions { quota_bytes: 0, ..ValueOptions::default() };
    let store = SnapshotStore::new(Arc::new(RealFs), member.dir.path(), CLUSTER).with_values(options);
    member.snapshots = Snapshots::new(store.clone());
    let header = send(&member.snapshots, false);
    let (mut applier, mut apply_loop) = (Applier::empty(CLUSTER, KeySpace::default()), ApplyLoop::default());
    // A snapshot of the old state finds the received file unused.
    store.values().seal();
    member.snapshots.write_view(&applier.header(), &applier.view(), |_| Ok(())).unwrap();
    let install = apply_loop.begin_install(&mut applier, InstallEpoch(1), header, &mut member);

    store.purge(&SnapshotMark { kind: SnapshotKind::Installed, index: Index(9), term: Term(1) }).unwrap();
    assert_eq!(store.values().reclaim().unwrap(), 0);
    assert_eq!(store.values().revoke_beyond(0).unwrap(), 0);
    apply_loop
        .finish_install(&mut applier, install.unwrap().unwrap(), &mut member, Duration::default)
        .unwrap();
    assert_eq!(member.view.copy_of(&id()), Ok(Bytes::from(VALUE)));
    assert_eq!(store.values().stats().damage_events, 0);
}

#[test]
fn a_sender_may_leave_a_value_out_only_after_the_whole_log_was_searched() {
    let mut member = Receiver::new();
    let values = WalValues::new(member.wal.reader.clone());
    let (absent, unknown) = ((Err(NoCopy::NotNow), true), (Err(NoCopy::NotNow), false));
    member.log_put(1, 1, b"another");
    assert_eq!(member.respond(&values, 1), absent);
    assert_eq!(member.respond(&values, 2), unknown, "an entry is being written");
    member.log_put(1, 2, VALUE);
    assert_eq!(member.respond(&values, 1), (Ok(VALUE.into()), false), "a new leader has replaced the entry");
    member.log_put(1, 3, b"another");
    assert_eq!(member.respond(&values, 1), absent);
    let mark = Some(SnapshotMark { kind: SnapshotKind::Installed, index: Index(9), term: Term(3) });
    member.write(Batch { mark, ..Batch::default() });
    assert_eq!(member.respond(&values, 9), unknown, "a snapshot waits for the applier");
}

#[test]
fn a_damaged_entry_hides_no_other_and_delays_no_transfer() {
    for (last, expected) in [(VALUE, (Ok(VALUE.into()), false)), (b"another", (Err(NoCopy::NotNow), true))] {
        let mut member = Receiver::new();
        member.log_put(1, 1, b"to be damaged");
        member.log_put(2, 1, last);
        for file in std::fs::read_dir(member.dir.path().join("wal")).unwrap() {
            let path = file.unwrap().path();
            let mut bytes = std::fs::read(&path).unwrap();
            if let Some(at) = bytes.windows(7).position(|bytes| bytes == b"damaged") {
                bytes[at] = 0;
                std::fs::write(path, bytes).unwrap();
            }
        }
        assert!(member.wal.reader.read(Index(1)..Index(2), 0).is_err());
        assert_eq!(member.respond(&WalValues::new(member.wal.reader.clone()), 2), expected);
    }
}
