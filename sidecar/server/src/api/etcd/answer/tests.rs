use std::time::Duration;

use bytes::Bytes;
use outrigger_core::mvcc::{
    Command, DeleteRange, KeyRange, KeySpace, Put, Range, SortOrder, SortTarget, TxnOperation,
};
use prost::Message as _;

use super::*;
use crate::api::etcd::limits::HeldValues;
use crate::api::etcd::translate;

const HEADER: pb::ResponseHeader =
    pb::ResponseHeader { cluster_id: 0xc1, member_id: 1, revision: 42, raft_term: 7 };

fn put(key: String, value: usize) -> KvOp {
    KvOp::Put(Put { key: key.into(), value: vec![7; value].into(), ..Put::default() })
}

/// Small and large values, of which some are longer than a piece.
fn filled() -> KeySpace {
    let mut space = KeySpace::default();
    let keys = (0..300).map(|number| (format!("key/{number:03}"), [0, 1, 300, 20_000, 100_000][number % 5]));
    for (key, value) in keys.chain([("other".to_owned(), 9)]) {
        let op = Some(put(key, value));
        space.apply_command(&Command { op, principal: None }).result.unwrap();
    }
    space
}

fn all(change: impl FnOnce(&mut Range)) -> TxnOp {
    let range = KeyRange { key: "key/".into(), end: "key0".into() };
    let mut range = Range { range, ..Range::default() };
    change(&mut range);
    TxnOp::Range(range)
}

fn txn(ops: Vec<TxnOp>) -> Txn {
    let success = ops.into_iter().map(|op| TxnOperation { op: Some(op) }).collect();
    Txn { success, ..Txn::default() }
}

#[test]
fn a_message_in_pieces_says_what_it_says_whole() {
    let mut space = filled();
    let everything =
        DeleteRange { range: KeyRange { key: "key/".into(), end: "key0".into() }, prev_kv: true };
    let again = Put { key: "other".into(), value: "new".into(), prev_kv: true, ..Put::default() };
    let op = Some(KvOp::Txn(txn(vec![
        all(|_| {}),
        TxnOp::Put(again),
        all(|range| (range.limit, range.keys_only) = (7, true)),
        TxnOp::Txn(txn(vec![all(|range| {
            (range.target, range.order) = (SortTarget::Value as i32, SortOrder::Descend as i32);
        })])),
        TxnOp::DeleteRange(everything),
        all(|range| range.count_only = true),
        all(|range| range.revision = 200),
    ])));
    let answer = space.apply_command(&Command { op, principal: None }).result.unwrap();
    let whole = translate::txn_answer(answer.clone().whole().unwrap(), HEADER).unwrap();
    for piece in [1, 1000, stream::PIECE_BYTES, usize::MAX] {
        let mut message = Message::answer(answer.clone(), HEADER).unwrap();
        let announced = message.len();
        let mut bytes = Vec::new();
        while message.len() > 0 {
            let chunks = message.take(piece, &HeldValues::new(0)).unwrap().concat();
            assert!(!chunks.is_empty(), "{} bytes are missing", message.len());
            assert!(chunks.len() <= piece.saturating_add(100_100), "{} bytes at once", chunks.len());
            bytes.extend(chunks);
        }
        assert_eq!(bytes.len(), announced);
        assert_eq!(pb::TxnResponse::decode(&bytes[..]).unwrap(), whole);
    }
}

#[test]
fn a_large_value_is_not_copied() {
    let space = filled();
    let view = outrigger_core::state_machine::StateMachine::view(&space);
    let range = KeyRange { key: "key/004".into(), end: Bytes::new() };
    let lookup = view.lookup(Range { range, ..Range::default() }).unwrap();
    let stored = lookup.clone().select().unwrap().whole().unwrap().kvs.remove(0).value;
    let mut message = Message::answer(OpAnswer::Range(Box::new(lookup)), HEADER).unwrap();
    let chunks = message.take(usize::MAX, &HeldValues::new(0)).unwrap();
    assert!(chunks.iter().any(|chunk| chunk.as_ptr() == stored.as_ptr()));
}

#[test]
fn only_what_names_a_range_and_gives_its_pairs_needs_room() {
    let delete = |end: &'static str, prev_kv| {
        TxnOp::DeleteRange(DeleteRange { range: KeyRange { key: "a".into(), end: end.into() }, prev_kv })
    };
    for (op, is_large) in [
        (all(|_| {}), true),
        (all(|range| range.count_only = true), false),
        (all(|range| range.range.end.clear()), false),
        (delete("b", true), true),
        (delete("b", false), false),
        (delete("", true), false),
        (TxnOp::Txn(txn(vec![delete("b", true)])), true),
    ] {
        assert_eq!(may_be_large(&KvOp::Txn(txn(vec![op.clone()]))), is_large, "{op:?}");
    }
}

/// tokio's paused clock stands still while a blocking task runs, and advances only when every task waits.
#[tokio::test(start_paused = true)]
async fn others_have_their_turn_between_the_operations_of_a_transaction() {
    let mut space = filled();
    let op = Some(KvOp::Txn(txn(vec![
        TxnOp::Put(Put { key: "other".into(), ..Put::default() }),
        all(|_| {}),
        all(|_| {}),
    ])));
    let answer = space.apply_command(&Command { op, principal: None }).result.unwrap();
    let turns = Workers::new(1);
    let first_turn = turns.occupy().await.unwrap();
    let mut transaction = std::pin::pin!(evaluate(&turns, answer, HEADER));
    let mut other = std::pin::pin!(turns.occupy());
    // Polling queues them in this order.
    assert!(futures::poll!(&mut transaction).is_pending());
    assert!(futures::poll!(&mut other).is_pending());
    drop(first_turn);
    let is_done = tokio::select! {
        _ = &mut transaction => true,
        _other_turn = &mut other => tokio::time::timeout(Duration::from_secs(5), &mut transaction).await.is_ok(),
    };
    assert!(!is_done, "the whole transaction was one turn");
}
