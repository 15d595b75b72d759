//! What verification reports without building the keyspace, and the size of files.

use std::collections::BTreeMap;

use outrigger_core::mvcc::View;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

fn applied(ops: impl IntoIterator<Item = KvOp>) -> View {
    let mut space = KeySpace::default();
    for (index, op) in (1..).zip(ops) {
        space.apply((Index(index), Term(1)), &Command::new(op).encode_to_bytes());
    }
    space.view()
}

fn put(key: u32, value_bytes: usize, lease: i64) -> KvOp {
    KvOp::Put(Put {
        key: key.to_string().into(),
        value: vec![7; value_bytes].into(),
        lease,
        ..Put::default()
    })
}

fn file_of(state: &SavedState) -> NamedTempFile {
    let mut file = NamedTempFile::new().unwrap();
    save(state, ORIGIN, file.as_file_mut()).unwrap();
    file
}

fn op() -> impl Strategy<Value = KvOp> {
    let delete = |key: u32| {
        let range = KeyRange { key: key.to_string().into(), end: bytes::Bytes::new() };
        KvOp::DeleteRange(DeleteRange { range, prev_kv: false })
    };
    prop_oneof![
        8 => (0..40_u32, 0..300_usize, 0..3_i64).prop_map(|(key, bytes, lease)| put(key, bytes, lease)),
        3 => (0..40_u32).prop_map(delete),
        1 => (1..3_i64).prop_map(|id| KvOp::LeaseGrant(LeaseGrant { id, ttl_seconds: 60 })),
        1 => (1..60_i64).prop_map(|revision| KvOp::Compact(Compact { revision })),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_history_restores_its_live_keys_in_exactly_the_reported_size(ops in prop::collection::vec(op(), 0..300)) {
        let view = applied(ops);
        let mut live: BTreeMap<_, _> = view.versions().map(Result::unwrap).map(|version| (version.key, version)).collect();
        live.retain(|_, version| version.content.is_some());
        let file = file_of(&SavedState { view: view.clone(), ..SavedState::default() });
        let found = read(file.path()).unwrap();
        let (_, restored) = restore(file.path(), Some(1), found.keyspace_bytes).unwrap();
        prop_assert_eq!((found.keys, found.keyspace_bytes), (view.len(), restored.view.size_bytes()));
        prop_assert_eq!(restored.view.versions().map(Result::unwrap).map(|version| (version.key, version)).collect::<BTreeMap<_, _>>(), live);
        if let Some(less) = found.keyspace_bytes.checked_sub(1) {
            let is_rejected = matches!(read_within(file.path(), less), Err(FileError::TooLarge { .. }));
            prop_assert!(is_rejected);
        }
    }
}

#[test]
fn the_minimum_quota_covers_the_keys_and_the_length_of_the_file() {
    const MIB: u64 = 1 << 20;
    assert_eq!(min_quota(0, 0), 16 * MIB);
    assert_eq!(min_quota(100 * MIB - 1, 0), 100 * MIB);
    assert_eq!(min_quota(100 * MIB, 0), 101 * MIB, "a full quota raises the alarm");
    assert_eq!(min_quota(0, longest(900 * MIB)), 900 * MIB);
    assert_eq!(min_quota(0, longest(900 * MIB) + 1), 901 * MIB);
}

#[test]
fn a_file_fits_in_the_space_that_is_checked_for_it() {
    let commands = AppLog::restored(None, vec![bytes::Bytes::from(vec![7; 2_100]); 1_000]);
    let keys = [16, 2_000, 4_100].map(|value_bytes| applied((0..1_000).map(|key| put(key, value_bytes, 0))));
    for view in keys.into_iter().chain([View::default().with_app_log(commands)]) {
        let state = SavedState { view, ..SavedState::default() };
        let (bytes, expected) =
            (file_of(&state).as_file().metadata().unwrap().len(), write::expected_bytes(&state));
        assert!(bytes <= expected + (64 << 10), "{bytes} bytes, expected at most {expected}");
    }
}
