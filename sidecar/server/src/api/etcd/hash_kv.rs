//! A hash of the key space at a revision, which is the same on every member, whatever each has compacted.
//!
//! It covers the living keys in order, each with its value, revisions, version and lease. It differs from etcd's hash,
//! which covers etcd's own encoding of the history: only members of one cluster are compared.

use std::ops::ControlFlow;

use bytes::{BufMut, Bytes, BytesMut};
use outrigger_core::mvcc::{KeyRange, KeyValue, KvRefusal, Range, View};

/// The protocol's mark for a range without a start or an end.
const NO_END: Bytes = Bytes::from_static(&[0]);

/// A hash and its revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hashed {
    /// The hash: CRC-32C.
    pub(super) hash: u32,
    /// The revision that was hashed.
    pub(super) revision: i64,
}

/// Hashes the key space at a revision; as in etcd, 0 or less means the current one.
///
/// # Errors
/// [`KvRefusal::Compacted`], [`KvRefusal::FutureRevision`].
pub(super) fn hash(view: &View, revision: i64) -> Result<Hashed, KvRefusal> {
    let now = view.revision().0;
    let is_now = revision <= 0 || revision == now;
    let range = KeyRange { key: NO_END, end: NO_END };
    let mut pairs = view.lookup(Range { range, revision, ..Range::default() })?.select()?;
    let (mut hash, mut numbers) = (0, BytesMut::new());
    pairs.read_next(|pair| {
        pair.load_uncached()?;
        hash = append(hash, &pair.to_key_value()?, &mut numbers);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(Hashed { hash, revision: if is_now { now } else { revision } })
}

/// Adds a pair to the hash.
///
/// Lengths come first, so that two different pairs never give the same bytes.
fn append(hash: u32, kv: &KeyValue, numbers: &mut BytesMut) -> u32 {
    numbers.clear();
    numbers.put_u64_le(kv.key.len() as u64);
    numbers.put_u64_le(kv.value.len() as u64);
    for number in [kv.create_revision, kv.mod_revision, kv.version, kv.lease] {
        numbers.put_i64_le(number);
    }
    let hash = crc32c::crc32c_append(hash, numbers);
    crc32c::crc32c_append(crc32c::crc32c_append(hash, &kv.key), &kv.value)
}

#[cfg(test)]
mod tests {
    use outrigger_core::mvcc::{Command, Compact, KeySpace, KvOp, Put};
    use outrigger_core::state_machine::StateMachine;

    use super::*;

    fn put(space: &mut KeySpace, key: &str, value: &str) {
        let (key, value) = (Bytes::from(key.to_owned()), Bytes::from(value.to_owned()));
        let op = Some(KvOp::Put(Put { key, value, ..Put::default() }));
        space.apply_command(&Command { op, principal: None }).result.unwrap();
    }

    fn filled() -> KeySpace {
        let mut space = KeySpace::default();
        for number in 0..2500 {
            put(&mut space, &format!("key/{number}"), "v");
        }
        space
    }

    #[test]
    fn members_at_one_revision_agree_whatever_one_has_written_since_or_compacted() {
        let mut space = filled();
        let before = space.view();
        let then = hash(&before, 0).unwrap();
        assert_eq!(then.revision, before.revision().0);
        put(&mut space, "key/0", "changed");
        let now = hash(&space.view(), 0).unwrap();
        assert_ne!(now.hash, then.hash);
        assert_eq!(hash(&space.view(), then.revision).unwrap(), then, "the past is as it was");
        let op = Some(KvOp::Compact(Compact { revision: now.revision }));
        space.apply_command(&Command { op, principal: None }).result.unwrap();
        assert_eq!(hash(&space.view(), 0).unwrap(), now);
        assert_eq!(hash(&space.view(), then.revision), Err(KvRefusal::Compacted));
        assert_eq!(hash(&space.view(), now.revision + 1), Err(KvRefusal::FutureRevision));
    }

    #[test]
    fn a_change_of_any_key_even_the_last_changes_the_hash() {
        let filled = filled();
        let base = hash(&filled.view(), 0).unwrap().hash;
        for key in ["key/0", "key/999", "zzz"] {
            let mut space = self::filled();
            put(&mut space, key, "w");
            assert_ne!(hash(&space.view(), 0).unwrap().hash, base, "{key}");
        }
        let (mut one, mut other) = (KeySpace::default(), KeySpace::default());
        put(&mut one, "ab", "c");
        put(&mut other, "a", "bc");
        assert_ne!(hash(&one.view(), 0).unwrap().hash, hash(&other.view(), 0).unwrap().hash);
    }
}
