//! An amended keyspace equals one that was imported with the same keys.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::app_stamps::{chunks, restore};
use crate::lease::Lease;
use crate::mvcc::{Amend, Command, Compact, KeySpace, KeyValue, KvOp, KvRefusal, Put, View};
use crate::state_machine::StateMachine;
use crate::types::{Index, LeaseId, Term};

const FIRST_REVISION: i64 = 1000;
const LEASE: Lease = Lease { id: LeaseId(7), ttl_seconds: 5, granted_at: Index(1) };

fn migrated() -> KeySpace {
    let view = View::of_versions(FIRST_REVISION, [LEASE], []).unwrap();
    restore(&Vec::from_iter(KeySpace::snapshot_chunks(&view))).unwrap()
}

fn amend(space: &mut KeySpace, index: u64, pairs: Vec<KeyValue>) -> Result<(), KvRefusal> {
    let command = Command::new(KvOp::Amend(Amend { revision: FIRST_REVISION, pairs }));
    space.apply((Index(index), Term(1)), &command.encode_to_bytes()).result.map(drop)
}

fn pair(key: u8, mod_revision: i64, version: i64, lease: i64) -> KeyValue {
    let value = vec![key; version.unsigned_abs() as usize].into();
    KeyValue { key: vec![key].into(), create_revision: 2, mod_revision, version, value, lease }
}

#[test]
fn a_cluster_with_a_history_or_a_key_from_its_future_is_refused() {
    let mut space = migrated();
    assert_eq!(
        amend(&mut space, 2, vec![pair(1, 5, 1, 0), pair(2, FIRST_REVISION, 1, 0)]),
        Err(KvRefusal::NotAmendable)
    );
    let first = KeyValue { create_revision: 1, ..pair(1, 1, 1, 0) };
    assert_eq!(amend(&mut space, 2, vec![first]), Err(KvRefusal::NotAmendable), "no write has revision 1");
    assert!(space.view().is_empty());
    for op in [
        KvOp::Put(Put { key: "k".into(), ..Put::default() }),
        KvOp::Compact(Compact { revision: FIRST_REVISION + 1 }),
    ] {
        space.apply_command(&Command::new(op)).result.unwrap();
        assert_eq!(amend(&mut space, 3, vec![pair(1, 5, 1, 0)]), Err(KvRefusal::NotAmendable));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_last_amendment_of_each_key_is_all_that_remains(
        commands in prop::collection::vec(prop::collection::vec((0..6_u8, 2..5_i64, 0..3_i64, any::<bool>()), 1..5), 1..10),
    ) {
        let (mut space, mut model) = (migrated(), BTreeMap::new());
        for (index, pairs) in (2..).zip(commands) {
            let pairs = pairs.into_iter().map(|(key, revision, version, is_leased)| pair(key, revision, version, 7 * i64::from(is_leased)));
            let pairs = Vec::from_iter(pairs);
            model.extend(pairs.iter().map(|pair| (pair.key.to_vec(), pair.clone())));
            amend(&mut space, index, pairs).unwrap();
        }
        model.retain(|_, pair| pair.version > 0);
        let view = space.view();
        // The export of a backup needs distinct writes, and an import checks that.
        let imported = View::of_versions(FIRST_REVISION, [LEASE], view.versions().map(Result::unwrap)).unwrap();
        prop_assert_eq!((KeySpace::digest(&view), view.size_bytes()), (KeySpace::digest(&imported), imported.size_bytes()));
        prop_assert_eq!(KeySpace::digest(&restore(&chunks(&space)).unwrap().view()), KeySpace::digest(&view));
        let found = BTreeMap::from_iter(view.versions().map(Result::unwrap).map(|version| {
            let content = version.content.unwrap();
            (version.key.to_vec(), pair(version.key[0], version.revision, content.version, content.lease))
        }));
        prop_assert_eq!(found, model);
    }
}
