//! The key space at feature level 0.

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

#[test]
fn the_level_chooses_the_layout_and_no_layout_loses_data() {
    let mut raised = store();
    raised.set_level(Level::FIRST);
    let mut leased = store();
    leased.ok(grant(7));
    for (store, kinds) in
        [(store(), vec![1, 3, 4, 5]), (raised, vec![1, 4, 5, 6, 10]), (leased, vec![1, 2, 4, 5, 6, 10])]
    {
        let chunks = chunks(&store);
        assert_eq!(chunks.iter().map(|chunk| chunk[0]).collect::<Vec<_>>(), kinds);
        assert_eq!(KeySpace::digest(&restore(&chunks).unwrap()), KeySpace::digest(&store.now()));
    }
}

#[test]
fn the_end_chunk_decides_when_a_lease_chunk_is_valid_in_both_layouts() {
    let chunk = |kind: u8, numbers: &[u64]| -> Bytes {
        [kind].into_iter().chain(numbers.iter().flat_map(|number| number.to_le_bytes())).collect()
    };
    let start = [chunks(&KeySpace::default()).remove(0), chunk(2, &[1, 2, 3, 4, 5, 6])];
    let ids = |end: &[Bytes]| -> Vec<LeaseId> {
        restore(&[&start, end].concat()).unwrap().leases.iter().map(|lease| lease.id).collect()
    };
    assert_eq!(ids(&[chunk(5, &[3, 0, 0])]), [1, 3, 5].map(LeaseId));
    assert_eq!(ids(&[chunk(6, &[0; 10]), chunk(10, &[2, 0, 0, 0, 0, 0])]), [1, 4].map(LeaseId));
}

#[test]
fn a_first_layout_snapshot_with_a_lost_repeated_or_truncated_chunk_is_refused() {
    let whole = chunks(&store());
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
    store.set_level(Level::FIRST);
    assert_eq!(store.run_op(op).result, Err(KvRefusal::ComparesTooMuch));
}
