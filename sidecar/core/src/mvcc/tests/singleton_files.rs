//! Which writes may touch a singleton's stored files.

use super::build::{compare, delete, put, txn};
use crate::mvcc::*;

fn key(name: &str) -> String {
    format!("{FILES_PREFIX}{name}")
}

fn modified(name: &str) -> Compare {
    compare(&key(name), "", CompareResult::Equal, CompareTarget::ModRevision(7))
}

fn created(name: &str) -> Compare {
    compare(&key(name), "", CompareResult::Equal, CompareTarget::CreateRevision(0))
}

fn puts(name: &str, lease: i64) -> TxnOp {
    TxnOp::Put(Put { lease, ..put(&key(name), "v") })
}

fn deletes(name: &str, end: &str) -> TxnOp {
    TxnOp::DeleteRange(delete(&key(name), &if end.is_empty() { String::new() } else { key(end) }))
}

#[test]
fn an_ordinary_write_is_foreign_if_its_range_overlaps_the_files() {
    for (start, end, overlaps) in [
        ("\0", "\0", true),
        ("a", "z", true),
        ("outrigger.dev/", "outrigger.dev0", true),
        (FILES_PREFIX, FILES_END, true),
        ("outrigger.dev/files/_/head", "", true),
        ("outrigger.dev/files/_/t", "\0", true),
        ("\0", FILES_PREFIX, false),
        (FILES_END, "\0", false),
        ("a", "", false),
        ("outrigger.dev/files", "", false),
        ("z", "a", false),
        ("outrigger.dev/files/b", "outrigger.dev/files/a", false),
    ] {
        let found = KvOp::DeleteRange(delete(start, end)).foreign_write();
        assert_eq!(found, overlaps.then_some(ForeignWrite::Delete), "{start:?} to {end:?}");
    }
    for name in ["", "_", "_/head", "_/owner", "_/import", "_/t001"] {
        assert_eq!(KvOp::Put(put(&key(name), "v")).foreign_write(), Some(ForeignWrite::Put), "{name}");
    }
    assert_eq!(KvOp::Put(put(FILES_END, "v")).foreign_write(), None);
}

/// These are the transactions of 0.5.0, and the removal.
#[test]
fn wrappers_imports_and_adoptions_own_their_election() {
    for (conditions, operations) in [
        (
            vec![modified("_/head"), created("_/import")],
            vec![puts("_/t001", 0), deletes("_/t000", ""), deletes("_/t002", "_/u"), puts("_/head", 0)],
        ),
        (vec![modified("_/head")], vec![puts("_/versions", 0), deletes("_/slots/", "_/t001")]),
        (vec![modified("_/import")], vec![puts("_/import", 5)]),
        (vec![modified("_/import")], vec![deletes("_/import", "")]),
        (vec![], vec![puts("_/owner", 0)]),
        (
            vec![compare("election/1", "", CompareResult::Equal, CompareTarget::CreateRevision(3))],
            vec![puts("_/hold", 0)],
        ),
        (vec![modified("job/head")], vec![deletes("job/", "job0")]),
    ] {
        let op = KvOp::Txn(txn(conditions, operations, vec![]));
        assert_eq!(op.foreign_write(), None, "{op:?}");
    }
}

#[test]
fn any_other_transaction_is_foreign() {
    let head = || vec![modified("_/head")];
    let nested = |op| TxnOp::Txn(txn(vec![], vec![], vec![op]));
    let everything = || TxnOp::DeleteRange(delete("\0", "\0"));
    let differs = Compare { result: CompareResult::NotEqual as i32, ..modified("_/head") };
    for (op, expected) in [
        (txn(vec![created("_/head")], vec![puts("_/head", 0)], vec![]), ForeignWrite::Put),
        (txn(vec![differs], vec![puts("_/head", 0)], vec![]), ForeignWrite::Put),
        (txn(vec![modified("_/t001")], vec![puts("_/t001", 0)], vec![]), ForeignWrite::Put),
        (txn(vec![modified("_/import")], vec![puts("_/t001", 0)], vec![]), ForeignWrite::Put),
        (txn(head(), vec![puts("_/t001", 5)], vec![]), ForeignWrite::Put),
        (txn(vec![], vec![puts("_/owner", 5)], vec![]), ForeignWrite::Put),
        (txn(head(), vec![puts("job/head", 0)], vec![]), ForeignWrite::Put),
        (txn(head(), vec![], vec![puts("_/head", 0)]), ForeignWrite::Put),
        (txn(vec![], vec![everything()], vec![nested(puts("_/head", 0))]), ForeignWrite::Put),
        (txn(vec![], vec![nested(nested(everything()))], vec![]), ForeignWrite::Delete),
        (txn(head(), vec![everything()], vec![]), ForeignWrite::Delete),
        (txn(head(), vec![deletes("_/", "job0")], vec![]), ForeignWrite::Delete),
        (txn(vec![modified("_/import")], vec![deletes("_/import", "_0")], vec![]), ForeignWrite::Delete),
        (txn(vec![], vec![deletes("_/owner", "")], vec![]), ForeignWrite::Delete),
    ] {
        assert_eq!(KvOp::Txn(op.clone()).foreign_write(), Some(expected), "{op:?}");
    }
}

#[test]
fn of_the_lost_keys_only_records_beside_the_files_may_be_deleted() {
    let mut space = KeySpace::default();
    for (name, may_go) in [("_/versions", true), ("_/run", true), ("_/head", false), ("_/t001", false)] {
        let (revision, op) = (space.put(&key(name), "v"), KvOp::DeleteRange(delete(&key(name), "")));
        assert!(!space.now().deletes_lost_record(&op), "{name} is not lost yet");
        let lost = vec![KeyVersion { key: key(name).into(), revision }];
        space.ok(KvOp::DeclareLoss(DeclareLoss { lost, ..DeclareLoss::default() }));
        assert_eq!(space.now().deletes_lost_record(&op), may_go, "{name}");
    }
    assert!(!space.now().deletes_lost_record(&KvOp::DeleteRange(delete(&key("_/run"), FILES_END))));
    let head = compare(&key("_/head"), "", CompareResult::Equal, CompareTarget::ModRevision(4));
    space.ok(KvOp::Txn(txn(vec![head], vec![deletes("_/", "_0")], vec![])));
    assert_eq!((space.now().has_files(), space.now().lost_count()), (false, 0), "a removal needs no value");
}
