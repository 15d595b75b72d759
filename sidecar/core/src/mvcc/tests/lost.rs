//! Commands that need a value which cannot be read.

use std::sync::Arc;

use bytes::Bytes;

use super::build::{compare, hex_records, put, txn};
use crate::level::Level;
use crate::mvcc::*;
use crate::state_machine::StateMachine as _;
use crate::types::{Index, Term};
use crate::values::{CacheSlot, Extent, NO_FILE, NoCopy, ValueFile, ValueRef, ValueSource, Values};

#[derive(Debug)]
struct Missing;

impl ValueSource for Missing {
    fn read(&self, _: ValueRef<'_>, _: &mut CacheSlot) -> Result<Bytes, NoCopy> {
        Err(NoCopy::Lost)
    }

    fn try_read(&self, _: Extent, _: &mut CacheSlot) -> Option<Bytes> {
        None
    }

    fn read_local(&self, _: Extent) -> Result<Bytes, NoCopy> {
        Err(NoCopy::Lost)
    }
}

fn version(key: &'static str, revision: i64) -> Vec<KeyVersion> {
    vec![KeyVersion { key: key.into(), revision }]
}

fn fixture() -> (Vec<Bytes>, KeySpace) {
    let records = hex_records(include_str!("lost.hex"));
    let files = [(NO_FILE, Arc::new(ValueFile { id: NO_FILE, source: Arc::new(Missing) }))].into();
    let space = KeySpace::restore_with(
        &mut records[1..].iter().cloned().map(Ok),
        Level::THIRD,
        Values { files, store: None },
    );
    (records, space.unwrap())
}

/// The key `k` with the value `value`: unreadable, and intact.
fn members() -> [KeySpace; 2] {
    let (mut damaged, mut intact) = (fixture().1, KeySpace::default());
    damaged.ok(KvOp::DeclareLoss(DeclareLoss { found: version("k", 2), ..DeclareLoss::default() }));
    intact.set_level(Level::THIRD);
    intact.put("k", "value");
    [damaged, intact]
}

fn comparing(result: CompareResult, value: &'static str) -> KvOp {
    KvOp::Txn(txn(
        vec![compare("k", "", result, CompareTarget::Value(value.into()))],
        vec![TxnOp::Put(put("a", "b"))],
        vec![],
    ))
}

#[test]
fn the_stored_entry_and_snapshot_of_format_four_open() {
    let (records, space) = fixture();
    let loss = DeclareLoss { lost: version("k", 2), found: version("j", 3), entry: 9, by_checksum: true };
    assert_eq!(DeclareLoss::of(&records[0]).as_ref(), Some(&loss));
    assert_eq!(Command::from(loss).encode_to_bytes(), records[0]);
    let view = space.view();
    assert!(view.lost_values(&[]).map(|id| id.key == "k" && id.matches(b"value")).eq([true]));
    assert_eq!(view.chunks_referring(|_, _| true).map(Result::unwrap).collect::<Vec<_>>(), records[1..]);
}

#[test]
fn a_command_waits_or_has_the_same_outcome_with_and_without_the_value() {
    let decision = |by_checksum| {
        Command::from(DeclareLoss { lost: version("k", 2), by_checksum, ..DeclareLoss::default() })
            .encode_to_bytes()
    };
    let decisions = [None, Some(decision(false)), Some(decision(true))];
    // Whether it succeeds without a decision, after one to fail it, and by checksum.
    for (op, expected) in [
        (comparing(CompareResult::Equal, "value"), [None, Some(false), Some(true)]),
        (comparing(CompareResult::NotEqual, "other"), [Some(true), Some(false), Some(true)]),
        (comparing(CompareResult::Greater, "a"), [None, Some(false), Some(false)]),
        (KvOp::Put(Put { ignore_value: true, ..put("k", "") }), [None, Some(false), Some(true)]),
    ] {
        let command = Command::new(op).encode_to_bytes();
        for (decision, expected) in decisions.iter().zip(expected) {
            let [damaged, intact] = members().map(|mut space| {
                let answer = space.try_apply((Index(9), Term(1)), &command, &[], decision.as_deref());
                (answer.ok().map(|answer| answer.result.is_ok()), KeySpace::digest(&space.view()))
            });
            assert_eq!(damaged.0, expected);
            assert_eq!(
                damaged.1,
                if expected.is_some() { intact.1 } else { KeySpace::digest(&members()[1].view()) }
            );
        }
    }
}

#[test]
fn a_command_that_checksums_decide_leaves_the_state_that_its_value_would() {
    let with_value = |result| compare("k", "", result, CompareTarget::Value("value".into()));
    let whole = KeyRange { key: "k".into(), end: Bytes::new() };
    let read = TxnOp::Range(Range { range: whole.clone(), ..Range::default() });
    let branches = [
        vec![read.clone()],
        vec![read, TxnOp::Put(put("a", "b"))],
        vec![TxnOp::Put(Put { prev_kv: true, ..put("k", "new") })],
        vec![TxnOp::Put(Put { prev_kv: true, ignore_value: true, ..put("k", "") })],
        vec![TxnOp::DeleteRange(DeleteRange { range: whole, prev_kv: true })],
        vec![TxnOp::Txn(txn(
            vec![with_value(CompareResult::Equal)],
            vec![TxnOp::Put(put("a", "b"))],
            vec![],
        ))],
        vec![TxnOp::Txn(txn(vec![with_value(CompareResult::Less)], vec![], vec![TxnOp::Put(put("a", "b"))]))],
    ];
    let decision =
        Command::from(DeclareLoss { by_checksum: true, ..DeclareLoss::default() }).encode_to_bytes();
    let mut decided = 0;
    for result in [CompareResult::Equal, CompareResult::NotEqual, CompareResult::Greater] {
        for branch in &branches {
            let command =
                Command::new(KvOp::Txn(txn(vec![with_value(result)], branch.clone(), branch.clone())));
            let ([mut damaged, mut intact], bytes) = (members(), command.encode_to_bytes());
            damaged.try_apply((Index(9), Term(1)), &bytes, &[], Some(&decision)).unwrap();
            intact.try_apply((Index(9), Term(1)), &bytes, &[], None).unwrap().result.unwrap();
            let is_same = KeySpace::digest(&damaged.view()) == KeySpace::digest(&intact.view());
            assert_eq!(is_same, command.is_decided_by_checksums(), "{command:?}");
            decided += usize::from(is_same);
        }
    }
    assert_eq!(decided, 13);
}

#[test]
fn assumed_results_count_in_order_and_only_for_unreadable_values() {
    let greater = || vec![compare("k", "", CompareResult::Greater, CompareTarget::Value("a".into()))];
    let inner = |name: [&'static str; 2]| {
        vec![TxnOp::Txn(txn(
            greater(),
            vec![TxnOp::Put(put(name[0], ""))],
            vec![TxnOp::Put(put(name[1], ""))],
        ))]
    };
    let command =
        Command::new(KvOp::Txn(txn(greater(), inner(["tt", "tf"]), inner(["ft", "ff"])))).encode_to_bytes();
    let decision =
        Command::from(DeclareLoss { by_checksum: true, ..DeclareLoss::default() }).encode_to_bytes();
    for (results, expected) in
        [(&[][..], None), (&[true], Some("tt")), (&[false], Some("ff")), (&[false, true], Some("ft"))]
    {
        let written = members().map(|mut space| {
            space.assume(results.to_vec());
            space.try_apply((Index(9), Term(1)), &command, &[], Some(&decision)).ok()?;
            ["tt", "tf", "ft", "ff"].into_iter().find(|key| space.view().row(key.as_bytes()).is_some())
        });
        assert_eq!(written, [expected, Some("tt")], "{results:?}");
    }
}

#[test]
fn a_member_that_can_read_a_lost_value_fails_like_the_others_until_the_key_is_written() {
    for mut space in members() {
        let declaration = KvOp::DeclareLoss(DeclareLoss { lost: version("k", 2), ..DeclareLoss::default() });
        space.ok(declaration.clone());
        assert!(
            matches!(space.run_op(comparing(CompareResult::Greater, "a")).result, Err(KvRefusal::Unreadable(error)) if error.cause == NoCopy::Lost)
        );
        space.put("k", "new");
        space.ok(declaration);
        space.ok(comparing(CompareResult::Greater, "a"));
    }
}
