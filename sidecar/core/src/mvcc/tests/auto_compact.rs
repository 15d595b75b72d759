//! Automatic compaction and its summary, against a list of all writes.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::build::*;
use crate::mvcc::*;
use crate::state_machine::StateMachine;
use crate::types::Revision;

fn store() -> KeySpace {
    KeySpace::default()
}

fn chunks(view: &View) -> Vec<Bytes> {
    KeySpace::snapshot_chunks(view).collect()
}

fn restore(chunks: &[Bytes]) -> Option<KeySpace> {
    KeySpace::restore(&mut chunks.iter().cloned().map(Ok)).ok()
}

/// Writes one more key and compacts everything before it automatically. Returns the summary's size.
fn compact_all(store: &mut KeySpace) -> usize {
    let revision = store.put("~", "");
    let command = store.now().auto_compaction(revision, MAX_SUMMARY_BYTES);
    store.apply_command(&command).result.unwrap();
    let Some(KvOp::AutoCompact(auto)) = command.op else { panic!("{command:?}") };
    prost::Message::encoded_len(&auto.summary)
}

fn is_unchanged(store: &KeySpace, key: &str, end: &str, from: i64) -> bool {
    store.now().is_unchanged_in_compacted(&key_range(key, end), Revision(from))
}

#[test]
fn a_busy_prefix_fills_the_summary_without_affecting_quiet_keys() {
    let mut store = store();
    for number in 0..1000 {
        store.put(&format!("config/{number}"), "");
    }
    store.put("locks/1000-held", "");
    let from = store.put("pods/1000/spec", "") + 1;
    for round in 0..2 {
        for number in (round..20_000).step_by(2) {
            store.put(&format!("pods/{number}"), "");
            store.put(&format!("locks/{number}"), "");
            store.ok(KvOp::DeleteRange(delete(&format!("locks/{number}"), "")));
        }
        let size_bytes = compact_all(&mut store);
        assert!((MAX_SUMMARY_BYTES / 4..=MAX_SUMMARY_BYTES).contains(&size_bytes), "{size_bytes}");
    }
    assert!(is_unchanged(&store, "config/", "config0", from), "a large prefix");
    assert!(is_unchanged(&store, "missing", "", from), "a key that never existed");
    assert!(is_unchanged(&store, "locks/1000-held", "", from), "an existing key among deleted ones");
    assert!(is_unchanged(&store, "pods/1000/", "pods/10000", from), "a small prefix among written keys");
    assert!(!is_unchanged(&store, "config/", "config0", 1001));
    for number in 0..20_000 {
        assert!(!is_unchanged(&store, &format!("locks/{number}"), "", from), "created and deleted");
        assert!(!is_unchanged(&store, &format!("pods/{number}"), "", from));
    }
}

/// The command and the snapshot chunks of `auto_compact.hex`.
fn fixture() -> (Bytes, Vec<Bytes>) {
    let mut records = hex_records(include_str!("auto_compact.hex")).into_iter();
    (records.next().unwrap(), records.collect())
}

#[test]
fn the_stored_entry_and_snapshot_of_level_two_open() {
    let (command, snapshot) = fixture();
    let mut replayed = store();
    replayed.put("a", "1");
    replayed.put("b", "1");
    replayed.ok(KvOp::DeleteRange(delete("b", "")));
    replayed.put("c", "1");
    replayed.apply_command(&Command::from_bytes(&command).unwrap()).result.unwrap();
    assert_eq!(chunks(&replayed.now()), chunks(&restore(&snapshot).unwrap().now()));
    for store in [replayed, restore(&snapshot).unwrap()] {
        assert_eq!(pairs(&store.now().range(&get("a", "z")).unwrap()), ["a=1", "c=1"]);
        let first_quiet = |key| (1..5).find(|from| is_unchanged(&store, key, "", *from));
        assert_eq!(["a", "b", "z"].map(first_quiet), [Some(3), None, Some(2)]);
    }
}

#[test]
fn a_format_two_snapshot_with_a_lost_repeated_or_truncated_chunk_is_refused() {
    let (_, whole) = fixture();
    for (at, chunk) in whole.iter().enumerate() {
        let with = |instead: &[Bytes]| restore(&[&whole[..at], instead, &whole[at + 1..]].concat());
        assert!(with(&[]).is_none(), "without chunk {at}");
        assert!(with(&[chunk.clone(), chunk.clone()]).is_none(), "chunk {at} twice");
        for len in 0..chunk.len() {
            assert!(with(&[chunk.slice(..len)]).is_none(), "chunk {at} cut to {len} bytes");
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// One revision with these operations.
    Write(Vec<TxnOp>),
    /// A client compacts so many revisions back.
    Compact(i64),
    /// An automatic compaction is computed; a negative distance is in the future.
    Propose(i64),
    /// The oldest computed one is applied.
    Apply,
    Restart,
}

/// Few keys, so that ranges overlap. Long ones are on both sides of the length at which a summary truncates.
fn key(is_long: bool) -> impl Strategy<Value = String> {
    "[ab\\x00]{1,3}".prop_map(move |key| if is_long { "k".repeat(254) + &key } else { format!("k{key}") })
}

fn range(is_long: bool) -> impl Strategy<Value = KeyRange> {
    let end = prop_oneof![4 => Just(String::new()), 1 => Just("\0".to_owned()), 3 => key(is_long)];
    (key(is_long), end).prop_map(|(key, end)| key_range(&key, &end))
}

fn step(is_long: bool) -> impl Strategy<Value = Step> {
    let write = prop_oneof![
        3 => key(is_long).prop_map(|key| TxnOp::Put(put(&key, ""))),
        1 => range(is_long).prop_map(|range| TxnOp::DeleteRange(DeleteRange { range, prev_kv: false })),
    ];
    prop_oneof![
        30 => prop::collection::vec(write, 1..3).prop_map(Step::Write),
        1 => (0_i64..8).prop_map(Step::Compact),
        6 => (-2_i64..5).prop_map(Step::Propose),
        6 => Just(Step::Apply),
        2 => Just(Step::Restart),
    ]
}

/// Checks every range from every compacted revision, after every compaction and restart.
fn check(steps: Vec<Step>, ranges: &[KeyRange], summary_bytes: usize, is_exact: bool) {
    let (mut store, mut writes, mut by_client) = (store(), Vec::new(), 0);
    let mut proposed = std::collections::VecDeque::new();
    for step in steps {
        let newest = store.now().revision().0;
        match step {
            Step::Write(ops) => {
                store.keep_events(true);
                store.run_op(KvOp::Txn(txn(Vec::new(), ops, Vec::new())));
                writes.extend(store.take_events());
                continue;
            }
            Step::Propose(back) => {
                proposed.extend(store.now().auto_compaction(newest - back, summary_bytes).op);
                continue;
            }
            Step::Compact(back) => {
                if store.run_op(compact(newest - back)).result.is_ok() {
                    by_client = newest - back;
                }
            }
            Step::Apply => drop(proposed.pop_front().map(|op| store.run_op(op))),
            Step::Restart => {
                let before = store.now();
                store = restore(&chunks(&before)).unwrap();
                assert_eq!(KeySpace::digest(&store.now()), KeySpace::digest(&before));
            }
        }
        let view = store.now();
        let compacted = view.compacted_revision().0;
        for range in ranges {
            let dropped = writes.iter().filter(|event| event.revision().0 < compacted);
            let last =
                dropped.filter(|event| Span::of(range).contains(event.key())).map(Event::revision).max();
            for from in (1..compacted).map(Revision) {
                let is_quiet = from.0 >= by_client && last < Some(from);
                let answer = view.is_unchanged_in_compacted(range, from);
                assert!(answer == is_quiet || (is_quiet && !is_exact), "{range:?} from {from}: {answer}");
            }
        }
    }
}

fn case(is_long: bool) -> impl Strategy<Value = (Vec<Step>, Vec<KeyRange>)> {
    (prop::collection::vec(step(is_long), 1..80), prop::collection::vec(range(is_long), 20))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, rng_seed: RngSeed::Fixed(2), ..ProptestConfig::default() })]

    #[test]
    fn a_summary_within_its_limit_is_exact((steps, ranges) in case(false)) {
        check(steps, &ranges, MAX_SUMMARY_BYTES, true);
    }

    #[test]
    fn a_merged_summary_never_hides_a_write((steps, ranges) in case(false), summary_bytes in 0_usize..500) {
        check(steps, &ranges, summary_bytes, false);
    }

    #[test]
    fn truncated_keys_never_hide_a_write((steps, ranges) in case(true), summary_bytes in 0_usize..8000) {
        check(steps, &ranges, summary_bytes, false);
    }
}
