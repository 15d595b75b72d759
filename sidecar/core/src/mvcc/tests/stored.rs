//! A keyspace with its values in a file behaves like one that has them in memory.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use proptest::prelude::*;

use super::build::{get, put};
use super::model::Model;
use super::properties::{apply, check, command};
use crate::level::Level;
use crate::mvcc::{
    Command, DeleteRange, ExpandedChunk, KeyRange, KeySpace, KvOp, OpAnswer, Range, SortTarget, StoredValue,
    Txn, TxnOp, TxnOperation, View,
};
use crate::state_machine::StateMachine;
use crate::values::{
    CacheSlot, Extent, NoCopy, Place, ValueFile, ValueFiles, ValueId, ValueRef, ValueSource, ValueStore,
    Values,
};

#[derive(Debug, Default)]
struct Contents {
    bytes: Mutex<Vec<u8>>,
    is_full: AtomicBool,
    is_cold: AtomicBool,
    single_reads: AtomicUsize,
    /// The offset that a read-ahead returns wrong.
    damaged: Mutex<Option<u32>>,
}

impl Contents {
    fn get(&self, extent: Extent) -> Bytes {
        let value = self.bytes.lock().unwrap()[extent.offset as usize..extent.end() as usize].to_vec();
        assert_eq!(crc32c::crc32c(&value), extent.crc);
        value.into()
    }
}

impl ValueSource for Contents {
    fn read_local(&self, extent: Extent) -> Result<Bytes, NoCopy> {
        self.single_reads.fetch_add(1, Ordering::Relaxed);
        Ok(self.get(extent))
    }

    fn read_ahead(&self, offset: u32, len: u32) -> Vec<u8> {
        assert!(len <= 64 << 10);
        let (bytes, damaged) = (self.bytes.lock().unwrap(), *self.damaged.lock().unwrap());
        (offset..offset + len).map(|at| bytes[at as usize] ^ u8::from(damaged == Some(at))).collect()
    }

    fn read(&self, value: ValueRef<'_>, _: &mut CacheSlot) -> Result<Bytes, NoCopy> {
        self.read_once(value)
    }

    fn try_read(&self, extent: Extent, _: &mut CacheSlot) -> Option<Bytes> {
        (!self.is_cold.load(Ordering::Relaxed)).then(|| self.get(extent))
    }
}

#[derive(Debug)]
struct Store {
    contents: Arc<Contents>,
    file: Arc<ValueFile>,
}

impl ValueStore for Store {
    fn max_inline_bytes(&self) -> usize {
        0
    }

    fn append(&self, value: &[u8]) -> Option<Place> {
        if self.contents.is_full.load(Ordering::Relaxed) {
            return None;
        }
        let mut bytes = self.contents.bytes.lock().unwrap();
        bytes.extend(value);
        Some(Place::new(Arc::clone(&self.file), (bytes.len() - value.len()) as u32))
    }
}

fn disk() -> (Arc<Contents>, Values) {
    let contents = Arc::new(Contents::default());
    let file = Arc::new(ValueFile { id: 7, source: contents.clone() });
    let files = ValueFiles::from([(7, Arc::clone(&file))]);
    (contents.clone(), Values { files, store: Some(Arc::new(Store { contents, file })) })
}

fn restore(chunks: impl Iterator<Item = Bytes>, values: &Values) -> KeySpace {
    KeySpace::restore_with(&mut chunks.map(Ok), Level::OLDEST, values.clone()).unwrap()
}

fn empty(values: &Values) -> KeySpace {
    restore(KeySpace::snapshot_chunks(&View::default()), values)
}

fn is_all_stored(view: &View) -> bool {
    let with_value = view.versions().filter_map(|version| version.unwrap().content);
    with_value.filter(|content| !content.value.is_empty()).count() == view.stored_values().count()
}

#[test]
fn versions_share_reads_and_a_damaged_value_is_read_again() {
    let (contents, values) = disk();
    let mut keyspace = empty(&values);
    let written: Vec<_> = (0..200).map(|number| format!("{number:1000}")).collect();
    for value in &written {
        apply(&mut keyspace, &Command::new(KvOp::Put(put(value.trim(), value))));
    }
    *contents.damaged.lock().unwrap() = Some(70_500);
    let view = keyspace.view();
    let read = view.versions().map(|version| version.unwrap().content.unwrap().value.into_owned());
    assert!(read.eq(written.into_iter().map(String::into_bytes)));
    assert_eq!(contents.single_reads.load(Ordering::Relaxed), 1);
}

#[test]
fn a_sort_by_value_shares_reads_in_whatever_order_the_keys_were_written() {
    let (contents, values) = disk();
    let mut keyspace = empty(&values);
    for number in 0..200 {
        let (key, value) = (format!("{:03}", number * 77 % 200), format!("{:<1000}", 1000 - number));
        apply(&mut keyspace, &Command::new(KvOp::Put(put(&key, &value))));
    }
    let range = KeyRange { key: Bytes::from_static(b"0"), end: Bytes::from_static(b"2") };
    let request = Range { range, target: SortTarget::Value.into(), keys_only: true, ..Range::default() };
    let sorted = keyspace.view().range(&request).unwrap().kvs;
    // "1000" sorts before "801".
    let expected = [0].into_iter().chain((1..200).rev()).map(|number| format!("{:03}", number * 77 % 200));
    assert!(sorted.iter().map(|kv| kv.key.clone()).eq(expected));
    assert!(contents.single_reads.load(Ordering::Relaxed) <= 2);
}

proptest! {
    #[test]
    fn stored_values_change_no_response_digest_or_size(
        commands in prop::collection::vec((command(), prop::bool::weighted(0.2)), 1..40),
    ) {
        let (contents, values) = disk();
        let (mut stored, mut plain, mut model) = (empty(&values), KeySpace::default(), Model::default());
        for (command, is_full) in &commands {
            contents.is_full.store(*is_full, Ordering::Relaxed);
            prop_assert_eq!(apply(&mut stored, command), model.apply(command));
            apply(&mut plain, command);
        }
        let view = stored.view();
        check(&view, &model);
        prop_assert_eq!(view.size_bytes(), plain.view().size_bytes());
        let digest = KeySpace::digest(&plain.view());
        prop_assert_eq!(KeySpace::digest(&view), digest);

        let referring: Vec<Bytes> = view.chunks_referring(|_, extent| extent.offset % 3 > 0).map(Result::unwrap).collect();
        let expanded = referring.iter().flat_map(|chunk| ExpandedChunk::of(chunk, &values.files, |_| false).unwrap());
        let expanded: Vec<_> = expanded.map(|chunk| (chunk.bytes(), Bytes::from(chunk.read().unwrap()))).collect();
        let expected: Vec<_> = KeySpace::snapshot_chunks(&plain.view()).map(|chunk| (chunk.len(), chunk)).collect();
        prop_assert_eq!(expanded, expected);

        contents.is_full.store(false, Ordering::Relaxed);
        let restored = restore(referring.into_iter(), &values).view();
        prop_assert_eq!(KeySpace::digest(&restored), digest);
        prop_assert!(is_all_stored(&restored));
        check(&restored, &model);
    }

    #[test]
    fn a_peer_finds_every_version_that_is_not_compacted(commands in prop::collection::vec(command(), 1..60)) {
        let (_, values) = disk();
        let (mut stored, mut plain) = (empty(&values), KeySpace::default());
        let mut written: Vec<ValueId> = Vec::new();
        for command in &commands {
            apply(&mut stored, command);
            apply(&mut plain, command);
            written.extend(stored.view().stored_values().map(StoredValue::id));
        }
        let view = stored.view();
        let needed: Vec<ValueId> = view.stored_values().map(StoredValue::id).collect();
        for id in written {
            prop_assert!(view.copy_of(&id).map_or_else(|reason| reason == NoCopy::Compacted, |value| id.matches(&value)));
        }
        for (id, peer) in needed.iter().flat_map(|id| [(id, view.clone()), (id, plain.view())]) {
            prop_assert!(peer.copy_of(id).is_ok_and(|value| id.matches(&value)), "{:?}", id);
            for other in [ValueId { crc: !id.crc, ..id.clone() }, ValueId { revision: i64::MAX, ..id.clone() }] {
                prop_assert!(peer.copy_of(&other).is_err());
            }
        }
    }

    #[test]
    fn all_values_move_to_the_file_once_the_disk_has_room(commands in prop::collection::vec(command(), 1..60)) {
        let (contents, values) = disk();
        let mut space = empty(&values);
        contents.is_full.store(true, Ordering::Relaxed);
        // An alarm would refuse the put that finds the room.
        for command in commands.iter().filter(|command| !matches!(command.op, Some(KvOp::SetAlarm(_)))) {
            apply(&mut space, command);
        }
        contents.is_full.store(false, Ordering::Relaxed);
        let was_full = space.view();
        space.put("room", &"v".repeat(100));
        let before = space.view();
        while space.sweep(1) {}
        prop_assert!(is_all_stored(&space.view()));
        prop_assert_eq!(KeySpace::digest(&space.view()), KeySpace::digest(&before));
        prop_assert_eq!(space.view().size_bytes(), before.size_bytes());
        prop_assert_eq!(was_full.stored_values().count(), 0, "a view never changes");
    }
}

#[test]
fn a_peer_finds_a_value_that_its_own_transaction_deleted() {
    let (_, values) = disk();
    let mut space = empty(&values);
    let delete = DeleteRange { range: KeyRange { key: "a".into(), end: "\0".into() }, prev_kv: false };
    let success =
        [TxnOp::Put(put("b", "value")), TxnOp::DeleteRange(delete)].map(|op| TxnOperation { op: Some(op) });
    apply(&mut space, &Command::new(KvOp::Txn(Txn { success: success.into(), ..Txn::default() })));
    let view = space.view();
    assert_eq!(view.copy_of(&view.stored_values().next().unwrap().id()).unwrap(), "value");
}

#[test]
fn values_that_a_full_disk_left_in_memory_move_after_the_next_write() {
    let (contents, values) = disk();
    let mut space = empty(&values);
    for (key, is_full, stored_bytes) in [("a", true, 0), ("b", false, 10)] {
        contents.is_full.store(is_full, Ordering::Relaxed);
        apply(&mut space, &Command::new(KvOp::Put(put(key, "value"))));
        assert!(!space.tidy());
        assert_eq!(space.view().stored_bytes(), stored_bytes);
    }
}

#[test]
fn only_an_answer_with_values_waits_for_the_disk() {
    let (contents, values) = disk();
    let mut space = empty(&values);
    apply(&mut space, &Command::new(KvOp::Put(put("a", "value"))));
    let answer = |keys_only| {
        let range = crate::mvcc::Range { keys_only, ..get("a", "b") };
        OpAnswer::Range(Box::new(space.view().lookup(range).unwrap()))
    };
    assert_eq!(answer(false).try_whole(), Some(answer(false).whole().unwrap()));
    contents.is_cold.store(true, Ordering::Relaxed);
    assert_eq!(answer(false).try_whole(), None);
    assert_eq!(answer(true).try_whole(), Some(answer(true).whole().unwrap()));
}

#[test]
fn a_snapshot_that_refers_to_an_unlisted_file_is_refused() {
    let (_, values) = disk();
    let mut space = empty(&values);
    apply(&mut space, &Command::new(KvOp::Put(put("a", "value"))));
    let view = space.view();
    assert!(
        KeySpace::restore(&mut view.chunks_referring(|_, _| true).map(|chunk| Ok(chunk.unwrap()))).is_err()
    );
}
