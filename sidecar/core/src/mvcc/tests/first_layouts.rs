//! Snapshots of format 1, which has two layouts, and the entries of feature level 0.

use bytes::Bytes;

use super::build::*;
use crate::level::Level;
use crate::mvcc::*;
use crate::state_machine::StateMachine;
use crate::types::LeaseId;

fn store() -> KeySpace {
    let mut store = KeySpace::default();
    store.set_level(Level::ZERO);
    for key in ["a", "b", "c", "b"] {
        store.put(key, "value");
    }
    store.ok(compact(4));
    store.ok(KvOp::DeleteRange(delete("c", "")));
    store
}

fn chunks(store: &KeySpace) -> Vec<Bytes> {
    KeySpace::snapshot_chunks(&store.now()).collect()
}

fn restore(chunks: &[Bytes]) -> Option<View> {
    KeySpace::restore(&mut chunks.iter().cloned().map(Ok)).ok().map(|store| store.now())
}

fn chunk(kind: u8, numbers: &[u64]) -> Bytes {
    [kind].into_iter().chain(numbers.iter().flat_map(|number| number.to_le_bytes())).collect()
}

fn header(store: &KeySpace) -> Bytes {
    [&[1, 1], &chunks(store)[0][2..]].concat().into()
}

/// The snapshot of [`store`]. Rows are the same in every layout.
fn first_layout() -> Vec<Bytes> {
    let current = chunks(&store());
    let rows = |kind: u8, at: usize| Bytes::from([&[kind], &current[at][1..]].concat());
    vec![header(&store()), rows(3, 1), rows(4, 2), chunk(5, &[0, 2, 3])]
}

#[test]
fn both_layouts_open_and_are_written_in_the_current_one() {
    let current = chunks(&store());
    let second = [&[header(&store())], &current[1..4], &[chunk(10, &[0, 0, 2, 3, 0, 0])]].concat();
    for stored in [first_layout(), second] {
        let view = restore(&stored).unwrap();
        assert_eq!(KeySpace::snapshot_chunks(&view).collect::<Vec<_>>(), current);
    }
    assert_eq!(current[0][..2], [1, 4], "a header with format 4, whatever the level");
}

#[test]
fn the_end_chunk_decides_when_a_lease_chunk_is_valid_in_both_layouts() {
    let start = [header(&KeySpace::default()), chunk(2, &[1, 2, 3, 4, 5, 6])];
    let ids = |end: &[Bytes]| -> Vec<LeaseId> {
        restore(&[&start, end].concat()).unwrap().leases.iter().map(|lease| lease.id).collect()
    };
    assert_eq!(ids(&[chunk(5, &[3, 0, 0])]), [1, 3, 5].map(LeaseId));
    assert_eq!(ids(&[chunk(6, &[0; 10]), chunk(10, &[2, 0, 0, 0, 0, 0])]), [1, 4].map(LeaseId));
}

#[test]
fn a_first_layout_snapshot_with_a_lost_repeated_or_truncated_chunk_is_refused() {
    let whole = first_layout();
    for (at, chunk) in whole.iter().enumerate() {
        let with = |instead: &[Bytes]| restore(&[&whole[..at], instead, &whole[at + 1..]].concat());
        assert!(with(&[]).is_none(), "without chunk {at}");
        assert!(with(&[chunk.clone(), chunk.clone()]).is_none(), "chunk {at} twice");
        for len in 0..chunk.len() {
            assert!(with(&[chunk.slice(..len)]).is_none(), "chunk {at} cut to {len} bytes");
        }
    }
}

#[test]
fn the_compare_limit_starts_at_level_one() {
    let mut store = store();
    store.put("large", &"v".repeat(MAX_COMPARED_KEYS * 1024));
    let compare = compare("l", "m", CompareResult::NotEqual, CompareTarget::Value("v".into()));
    let op = KvOp::Txn(txn(vec![compare], vec![TxnOp::Put(put("done", "yes"))], vec![]));
    assert!(matches!(store.ok(op.clone()), OpResponse::Txn { succeeded: true, .. }));
    store.set_level(Level(1));
    assert_eq!(store.run_op(op).result, Err(KvRefusal::ComparesTooMuch));
}
