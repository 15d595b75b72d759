//! What is refused while space is short, who decides it, and how far an applier may fall behind.

use super::*;
use crate::memory_pressure::Pressure;
use crate::mvcc::{Command, Compact, DeleteRange, KeyRange, KvOp, Put, Txn, TxnOp, TxnOperation};
use crate::node::progress::applying::MAX_BACKLOG_ENTRIES;
use crate::status::Shortage;

const NONE: Shortage =
    Shortage { disk: false, quota: false, log: false, log_allowance_bytes: 0, memory: Pressure::NONE };
const QUOTA: Shortage = Shortage { quota: true, ..NONE };
const DISK: Shortage = Shortage { disk: true, ..NONE };
const LOG: Shortage = Shortage { disk: true, log: true, ..NONE };

fn key() -> Bytes {
    Bytes::from_static(b"k")
}

fn put_op() -> Put {
    Put { key: key(), ..Put::default() }
}

fn put_command() -> Bytes {
    Command::new(KvOp::Put(put_op())).encode_to_bytes()
}

fn delete_op() -> DeleteRange {
    DeleteRange { range: KeyRange { key: key(), end: Bytes::new() }, prev_kv: false }
}

fn txn_op(op: TxnOp) -> KvOp {
    let operation = TxnOperation { op: Some(op) };
    KvOp::Txn(Txn { failure: vec![operation], ..Txn::default() })
}

impl Cluster {
    fn command(&mut self, at: u64, op: KvOp) -> Result<(), Refusal> {
        self.sequence += 1;
        let id = ProposalId { member: MemberId(at), boot: 1, nonce: 1, sequence: self.sequence };
        let command = Command::new(op).encode_to_bytes();
        self.event(MemberId(at), Event::Propose { id, command, deadline_ticks: 200 });
        self.until("a result", |c| c.outcome(at, id).is_some());
        self.outcome(at, id).unwrap().map(|_| ())
    }

    fn short(&mut self, at: u64, shortage: Shortage) {
        self.event(MemberId(at), Event::Shortage(shortage));
        // A follower tells its leader with the next tick.
        self.tick();
        self.tick();
    }
}

#[test]
fn without_space_only_what_does_not_grow_is_taken_in_wherever_it_enters() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.short(1, QUOTA);
    for at in 1..=3 {
        let nested = Txn { success: vec![TxnOperation { op: Some(TxnOp::Put(put_op())) }], ..Txn::default() };
        let refused = [KvOp::Put(put_op()), txn_op(TxnOp::Put(put_op())), txn_op(TxnOp::Txn(nested))];
        for op in refused {
            assert_eq!(cluster.command(at, op.clone()), Err(Refusal::NoSpace), "{op:?} at {at}");
        }
        let admitted = [
            KvOp::DeleteRange(delete_op()),
            KvOp::Compact(Compact { revision: 1 }),
            txn_op(TxnOp::DeleteRange(delete_op())),
        ];
        for op in admitted {
            assert_eq!(cluster.command(at, op.clone()), Ok(()), "{op:?} at {at}");
        }
        assert!(cluster.read(at).is_ok());
    }
    let set = |value: Option<&'static str>| AdminRequest::SetMetadata {
        key: "k".into(),
        value: value.map(|text| Bytes::from_static(text.as_bytes())),
    };
    assert_eq!(cluster.admin(2, set(Some("1"))), Err(Refusal::NoSpace));
    assert_eq!(cluster.admin(2, set(None)), Ok(AdminReply::Done));
    cluster.short(1, NONE);
    assert_eq!(cluster.command(3, KvOp::Put(put_op())), Ok(()));
}

#[test]
fn one_follower_that_is_low_on_memory_stops_growth_until_it_recovers_or_is_long_gone() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    for (percent, outcome) in [(100, Err(Refusal::NoMemory(MemberId(3)))), (99, Ok(()))] {
        let memory = Pressure::from_percent(percent);
        cluster.short(3, Shortage { memory, ..NONE });
        assert_eq!(cluster.members[&MemberId(1)].node.status().memory_pressure, Some((MemberId(3), memory)));
        for at in 1..=3 {
            assert_eq!(cluster.command(at, KvOp::Put(put_op())), outcome);
            assert_eq!(cluster.command(at, KvOp::DeleteRange(delete_op())), Ok(()));
        }
    }
    cluster.short(3, Shortage { memory: Pressure::FULL, ..NONE });
    cluster.members.get_mut(&MemberId(3)).unwrap().down = true;
    assert!(cluster.command(1, KvOp::Put(put_op())).is_err(), "it may only be restarting");
    cluster
        .until("writes resume", |c| c.members[&MemberId(1)].node.intake().refuses(&put_command()).is_none());
}

/// Which of the members' disks are full, as the leader knows it.
fn full(cluster: &Cluster) -> Vec<bool> {
    let leader = cluster.leader().unwrap();
    let status = cluster.members[&leader].node.status();
    status.members.iter().map(|member| member.progress.unwrap().disk_full).collect()
}

#[test]
fn writes_go_on_wherever_they_enter_while_a_majority_of_the_disks_has_room() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.short(3, DISK);
    for at in 1..=3 {
        assert_eq!(cluster.command(at, KvOp::Put(put_op())), Ok(()), "two of three disks have room");
    }
    cluster.short(2, DISK);
    for at in 1..=3 {
        assert_eq!(cluster.command(at, KvOp::Put(put_op())), Err(Refusal::NoSpace), "one of three has");
        assert_eq!(cluster.command(at, KvOp::DeleteRange(delete_op())), Ok(()));
    }
    assert_eq!(full(&cluster), [false, true, true]);
    cluster.short(2, NONE);
    assert_eq!(full(&cluster), [false, false, true]);
    assert_eq!(cluster.command(1, KvOp::Put(put_op())), Ok(()));
    assert_eq!(cluster.members[&MemberId(3)].node.status().shortage, DISK);
}

#[test]
fn the_room_of_a_silent_member_does_not_count() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.short(3, DISK);
    cluster.members.get_mut(&MemberId(2)).unwrap().down = true;
    cluster.until("writes would need the full disk", |c| {
        c.members[&MemberId(1)].node.intake().refuses(&put_command()) == Some(Refusal::NoSpace)
    });
    assert_eq!(cluster.command(1, KvOp::DeleteRange(delete_op())), Ok(()));
    cluster.members.get_mut(&MemberId(2)).unwrap().down = false;
    cluster.until("heard again", |c| c.members[&MemberId(1)].node.intake().refuses(&put_command()).is_none());
}

#[test]
fn writes_without_a_silent_member_leave_most_of_a_full_disks_reserve() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.short(3, DISK);
    cluster.members.get_mut(&MemberId(2)).unwrap().down = true;
    (0..SILENT_AFTER_TICKS).for_each(|_| cluster.tick());
    let put = KvOp::Put(Put { value: vec![0; 512 << 10].into(), ..put_op() });
    let written = (0..40).take_while(|_| cluster.command(1, put.clone()).is_ok()).count();
    assert_eq!(written as u64, MAX_MISSED_BYTES / (512 << 10));
    assert_eq!(cluster.command(3, KvOp::DeleteRange(delete_op())), Ok(()));
}

#[test]
fn the_last_segment_takes_deletes_within_its_allowance() {
    for names in [&["a"][..], &["a", "b", "c"]] {
        let (mut cluster, last) = (Cluster::formed(names), names.len() as u64);
        (1..=last).rev().for_each(|id| cluster.short(id, Shortage { log_allowance_bytes: 8 << 10, ..LOG }));
        assert_eq!(cluster.command(last, KvOp::Put(put_op())), Err(Refusal::NoSpace));
        for _ in 0..5 {
            assert_eq!(cluster.command(last, KvOp::DeleteRange(delete_op())), Ok(()));
        }
        let range = KeyRange { key: vec![1; 8 << 10].into(), end: Bytes::new() };
        let large = KvOp::DeleteRange(DeleteRange { range, prev_kv: false });
        assert_eq!(cluster.command(1, large), Err(Refusal::TooManyRequests));
        cluster.short(1, LOG);
        assert_eq!(cluster.command(1, KvOp::DeleteRange(delete_op())), Err(Refusal::NoSpace));
    }
}

#[test]
fn a_follower_without_a_reserve_forwards_a_delete_and_gets_a_snapshot_from_an_idle_leader() {
    for changes_leader in [false, true] {
        let mut cluster = Cluster::formed(&["a", "b", "c"]);
        cluster.short(3, LOG);
        cluster.put(1, "too much").unwrap();
        let before = cluster.journal(1).len();
        assert_ne!(cluster.command(3, KvOp::DeleteRange(delete_op())), Err(Refusal::NoSpace));
        assert_eq!(cluster.journal(1).len(), before + 1);
        if changes_leader {
            cluster.event(MemberId(1), Event::Drain);
            cluster.until("handed over", |c| c.leader() == Some(MemberId(2)));
        }
        cluster.until("a snapshot", |c| c.journal(3) == c.journal(1));
    }
}

#[test]
fn a_snapshot_that_does_not_fit_is_followed_by_newer_ones_at_growing_intervals() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    let snapshot = |c: &Cluster| c.members[&MemberId(1)].node.status().snapshot;
    let set_follower = |c: &mut Cluster, down, smallest_fitting| {
        let follower = c.members.get_mut(&MemberId(3)).unwrap();
        (follower.down, follower.smallest_fitting) = (down, smallest_fitting);
    };
    set_follower(&mut cluster, true, Index(u64::MAX));
    let lacked = cluster.members[&MemberId(1)].node.status().last.next();
    cluster.put(1, &"x".repeat(4 << 10)).unwrap();
    assert!(first_after(&mut cluster, 100 << 20) > lacked, "the follower needs a snapshot");
    set_follower(&mut cluster, false, Index(u64::MAX));
    let mut taken = BTreeSet::from([snapshot(&cluster)]);
    for _ in 0..100 {
        cluster.put(1, "x").unwrap();
        cluster.tick();
        taken.insert(snapshot(&cluster));
    }
    assert_eq!(taken.len(), 3, "one at once, and one after four election timeouts");
    cluster.command(1, KvOp::DeleteRange(delete_op())).unwrap();
    let after_delete = cluster.members[&MemberId(1)].node.status().last;
    set_follower(&mut cluster, false, after_delete);
    cluster.until("a snapshot that fits", |c| c.journal(3) == c.journal(1));
}

#[test]
fn a_leader_on_a_full_disk_hands_over_to_a_member_with_room() {
    for shortage in [DISK, LOG] {
        let mut cluster = Cluster::formed(&["a", "b", "c"]);
        cluster.short(3, DISK);
        cluster.short(1, shortage);
        cluster.until("handed over", |c| c.leader() == Some(MemberId(2)));
        cluster.short(3, NONE);
        assert_eq!(cluster.command(2, KvOp::Put(put_op())), Ok(()));
    }
}

#[test]
fn a_leader_on_a_full_disk_goes_on_when_no_other_has_room() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    for id in 1..=3 {
        cluster.short(id, DISK);
    }
    let term = cluster.members[&MemberId(1)].node.term();
    for _ in 0..200 {
        cluster.tick();
    }
    assert_eq!((cluster.leader(), cluster.members[&MemberId(1)].node.term()), (Some(MemberId(1)), term));
    assert_eq!(cluster.command(1, KvOp::DeleteRange(delete_op())), Ok(()));
}

#[test]
fn a_member_whose_log_has_no_room_takes_no_entry_in_and_catches_up_when_it_has() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.short(3, LOG);
    let last = cluster.members[&MemberId(3)].node.status().last;
    assert_eq!(cluster.command(3, KvOp::Put(put_op())), Err(Refusal::NoSpace));
    for n in 0..5 {
        cluster.put(1, &format!("{n}")).unwrap();
    }
    let status = cluster.members[&MemberId(3)].node.status();
    assert_eq!((status.last, status.leader, status.campaigns), (last, Some(MemberId(1)), 0));
    cluster.short(3, NONE);
    cluster.until("caught up", |c| c.journal(3) == c.journal(1));
}

#[test]
fn on_a_full_disk_a_snapshot_is_taken_when_it_is_due_and_the_whole_log_below_it_released() {
    let mut cluster = Cluster::formed(&["a"]);
    for n in 0..10 {
        cluster.put(1, &format!("{n}")).unwrap();
    }
    let first = cluster.members[&MemberId(1)].node.status().first;
    assert_eq!(first, Index(2), "nothing was released yet");
    cluster.short(1, DISK);
    cluster.event(MemberId(1), Event::SnapshotDue);
    cluster.settle();
    let status = cluster.members[&MemberId(1)].node.status();
    assert_eq!(status.snapshot, status.last);
    assert_eq!(status.first, status.last.next(), "all of it went");
}

#[test]
fn a_due_snapshot_covers_the_entries_that_came_during_the_last_one() {
    let mut cluster = Cluster::formed(&["a"]);
    cluster.put(1, "during").unwrap();
    // The end of a snapshot resets the count.
    cluster.members.get_mut(&MemberId(1)).unwrap().node.raw.mut_store().bytes_since_snapshot = 0;
    cluster.event(MemberId(1), Event::SnapshotDue);
    cluster.settle();
    let status = cluster.members[&MemberId(1)].node.status();
    assert_eq!(status.snapshot, status.last);
}

/// A leader that streams its newest snapshot to a new member, and the log's first index then.
fn streaming() -> (Cluster, Index) {
    let mut cluster = Cluster::formed(&["a"]);
    cluster.put(1, "before").unwrap();
    let node = &mut cluster.members.get_mut(&MemberId(1)).unwrap().node;
    let newest = node.status().snapshot;
    node.space.stream_begins(MemberId(9), newest);
    (cluster, newest.next())
}

/// Makes the node believe that its log grew by so many bytes, so that it takes a snapshot; gives the log's first index.
fn first_after(cluster: &mut Cluster, bytes: u64) -> Index {
    let node = &mut cluster.members.get_mut(&MemberId(1)).unwrap().node;
    node.raw.mut_store().bytes_since_snapshot += bytes;
    cluster.put(1, &"x".repeat(4 << 10)).unwrap();
    cluster.settle();
    let status = cluster.members[&MemberId(1)].node.status();
    assert!(status.snapshot.0 + 2 > status.last.0, "a snapshot was taken");
    status.first
}

#[test]
fn a_slow_stream_keeps_the_log_behind_its_snapshot_up_to_a_bound() {
    let (mut cluster, pinned) = streaming();
    for _ in 0..2 {
        assert_eq!(first_after(&mut cluster, 100 << 20), pinned);
    }
    assert!(first_after(&mut cluster, 100 << 20) > pinned, "300 MiB are too much, in however many snapshots");
}

#[test]
fn on_a_full_disk_no_stream_keeps_the_log() {
    let (mut cluster, pinned) = streaming();
    assert_eq!(first_after(&mut cluster, 100 << 20), pinned);
    cluster.short(1, DISK);
    let status = cluster.members[&MemberId(1)].node.status();
    assert_eq!(status.first, status.snapshot.next(), "without another snapshot");
}

#[test]
fn a_follower_whose_applier_stands_still_takes_in_no_more_than_the_bound_and_stays_a_follower() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.members.get_mut(&MemberId(3)).unwrap().stalled = Some(Vec::new());
    let big = "x".repeat(1 << 20);
    for _ in 0..150 {
        cluster.put(1, &big).unwrap();
    }
    let behind = |c: &Cluster| {
        let held = c.members[&MemberId(3)].stalled.as_ref().unwrap();
        held.iter()
            .map(|task| match task {
                ApplyTask::Entries { items, .. } => items.len() as u64,
                ApplyTask::Install { .. } | ApplyTask::TakeSnapshot | ApplyTask::ReadLeases { .. } => 0,
            })
            .sum::<u64>()
    };
    let waiting = behind(&cluster) << 20;
    assert!(waiting <= Buffers::FULL.backlog_bytes + (4 << 20), "{waiting} bytes wait for the applier");
    let status = cluster.members[&MemberId(3)].node.status();
    assert_eq!((status.leader, status.campaigns), (Some(MemberId(1)), 0), "it heard its leader all along");
    let held = cluster.members.get_mut(&MemberId(3)).unwrap().stalled.take().unwrap();
    cluster.carry_out(MemberId(3), held);
    cluster.until("caught up", |c| c.journal(3) == c.journal(1));
}

#[test]
fn a_leader_whose_applier_stands_still_refuses_what_is_forwarded_too() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.members.get_mut(&MemberId(1)).unwrap().stalled = Some(Vec::new());
    let big = "x".repeat(1 << 20);
    let refused = (0..150).find_map(|_| cluster.put(2, &big).err());
    assert_eq!(refused, Some(Refusal::TooManyRequests));
}

#[test]
fn who_applies_slower_than_others_write_refuses_its_own_callers() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.members.get_mut(&MemberId(1)).unwrap().stalled = Some(Vec::new());
    for _ in 0..=MAX_BACKLOG_ENTRIES / 64 {
        let last = (0..64).map(|_| cluster.start_put(2, "x")).last().unwrap();
        cluster.until("written elsewhere", |c| c.outcome(2, last).is_some());
        assert!(std::mem::take(&mut cluster.members.get_mut(&MemberId(2)).unwrap().replies).len() >= 64);
    }
    assert_eq!(cluster.put(1, "x"), Err(Refusal::TooManyRequests));
    let held = cluster.members.get_mut(&MemberId(1)).unwrap().stalled.take().unwrap();
    cluster.carry_out(MemberId(1), held);
    cluster.until("caught up", |c| c.journal(1) == c.journal(2));
    assert!(cluster.put(1, "x").is_ok());
}

/// A message that is larger than a peer accepts breaks the stream, and messages that exceed transport's queue are dropped.
#[test]
fn however_much_is_due_it_goes_in_pieces_and_a_follower_not_far_ahead_of_the_answers() {
    const LARGE: usize = 900 << 10;
    let text = "x".repeat(LARGE);
    for at in [1, 2] {
        let mut cluster = Cluster::formed(&["a", "b", "c"]);
        let ids: Vec<ProposalId> = (0..40).map(|_| cluster.start_put(at, &text)).collect();
        cluster.run(MemberId(at));
        let sent_bytes: usize = cluster.wires.iter().map(|(_, _, bytes)| bytes.len()).sum();
        if at == 2 {
            assert!(
                (20 << 20..25 << 20).contains(&sent_bytes),
                "{sent_bytes} bytes of 35 MiB are handed over"
            );
        }
        while ids.iter().any(|id| cluster.outcome(at, *id).is_none()) {
            let mut moved = false;
            for id in [1, 2, 3].map(MemberId) {
                moved |= cluster.run(id) | cluster.write(id);
            }
            let largest = cluster.wires.iter().map(|(_, _, bytes)| bytes.len()).max();
            assert!(largest < Some(2 << 20), "one message of {largest:?} bytes");
            for (from, to, bytes) in std::mem::take(&mut cluster.wires) {
                moved = true;
                cluster.event(to, Event::Peer { from, bytes });
            }
            assert!(moved, "not all is done, and nothing moves");
        }
        assert!(ids.iter().all(|id| cluster.outcome(at, *id).unwrap().is_ok()));
    }
}
