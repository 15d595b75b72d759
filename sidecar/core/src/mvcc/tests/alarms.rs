use super::build::*;
use crate::mvcc::*;
use crate::state_machine::StateMachine;

fn alarm(kind: AlarmKind, member: u64, is_raised: bool) -> KvOp {
    KvOp::SetAlarm(SetAlarm { kind: kind as i32, member, is_raised })
}

/// A command of each kind: a put, a transaction that may put, a grant, a delete, a compaction, a revoke, and a read.
fn commands() -> [KvOp; 7] {
    let branches = |op| KvOp::Txn(txn(vec![], vec![], vec![op]));
    [
        KvOp::Put(put("a", "1")),
        branches(TxnOp::Put(put("a", "1"))),
        grant(8),
        KvOp::DeleteRange(delete("x", "")),
        compact(2),
        KvOp::LeaseRevoke(LeaseRevoke { id: 7 }),
        branches(TxnOp::Range(get("a", ""))),
    ]
}

#[test]
fn an_alarm_of_any_member_refuses_what_it_is_about_until_it_is_cleared() {
    const SPACE: Option<KvRefusal> = Some(KvRefusal::NoSpace);
    const CORRUPT: Option<KvRefusal> = Some(KvRefusal::Corrupt);
    for (raised, expected) in [
        (vec![AlarmKind::NoSpace], [SPACE, SPACE, SPACE, None, None, None, None]),
        (vec![AlarmKind::Corrupt], [CORRUPT, CORRUPT, CORRUPT, CORRUPT, CORRUPT, CORRUPT, None]),
        // The graver one decides.
        (AlarmKind::ALL.to_vec(), [CORRUPT, CORRUPT, CORRUPT, CORRUPT, CORRUPT, CORRUPT, None]),
    ] {
        let mut store = KeySpace::default();
        store.ok(grant(7));
        store.put("x", "1");
        raised.iter().for_each(|kind| drop(store.ok(alarm(*kind, 9, true))));
        for (op, expected) in commands().into_iter().zip(expected) {
            assert_eq!(store.run_op(op.clone()).result.err(), expected, "{raised:?} {op:?}");
        }
        raised.iter().for_each(|kind| drop(store.ok(alarm(*kind, 9, false))));
        store.put("a", "1");
    }
}

#[test]
fn an_alarm_stands_once_for_each_member_and_changes_no_revision() {
    let mut store = KeySpace::default();
    for member in [2, 1, 2] {
        assert_eq!(store.run_op(alarm(AlarmKind::NoSpace, member, true)).revision, 1);
    }
    let members: Vec<u64> = store.now().alarms().iter().map(|(_, member)| member.0).collect();
    assert_eq!(members, [1, 2]);
    store.ok(alarm(AlarmKind::NoSpace, 1, false));
    assert_eq!(store.run_op(alarm(AlarmKind::NoSpace, 1, false)).result, Err(KvRefusal::AlarmNotFound));
    assert_eq!(store.run_op(KvOp::Put(put("a", "1"))).result, Err(KvRefusal::NoSpace));
}

#[test]
fn alarms_of_invented_members_are_bounded() {
    let mut store = KeySpace::default();
    (0..MAX_ALARMS as u64).for_each(|member| drop(store.ok(alarm(AlarmKind::Corrupt, member, true))));
    assert_eq!(store.run_op(alarm(AlarmKind::Corrupt, u64::MAX, true)).result, Err(KvRefusal::TooManyAlarms));
    store.ok(alarm(AlarmKind::Corrupt, 0, true));
    let unknown = KvOp::SetAlarm(SetAlarm { kind: 7, member: 1, is_raised: true });
    assert_eq!(store.run_op(unknown).result, Err(KvRefusal::UnknownCommand));
}

#[test]
fn alarms_are_part_of_snapshot_and_digest() {
    let mut store = KeySpace::default();
    let calm = KeySpace::digest(&store.now());
    AlarmKind::ALL.iter().for_each(|kind| drop(store.ok(alarm(*kind, 3, true))));
    assert_ne!(KeySpace::digest(&store.now()), calm);
    let chunks: Vec<_> = KeySpace::snapshot_chunks(&store.now()).collect();
    let restored = KeySpace::restore(&mut chunks.iter().cloned().map(Ok)).unwrap();
    assert_eq!(restored.now().alarms(), store.now().alarms());
    assert_eq!(KeySpace::digest(&restored.now()), KeySpace::digest(&store.now()));
    // Header, alarms, the application's log, end.
    assert_eq!(chunks.len(), 4);
    let without = [&chunks[0], &chunks[2], &chunks[3]].map(|chunk| Ok(chunk.clone()));
    assert!(KeySpace::restore(&mut without.into_iter()).is_err(), "the end counts them");
}
