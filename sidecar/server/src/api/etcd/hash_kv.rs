//! A hash of the key space at a revision, which is the same on every member, whatever each has compacted.
//!
//! It covers the living keys in order, each with its value, revisions, version and lease. It differs from etcd's hash,
//! which covers etcd's own encoding of the history: only members of one cluster are compared.

use bytes::{BufMut, BytesMut};
use outrigger_core::mvcc::{KvRefusal, Version, View};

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
    let (mut hash, mut numbers) = (0, BytesMut::new());
    for version in view.versions_at(revision)? {
        hash = append(hash, &version?, &mut numbers);
    }
    Ok(Hashed { hash, revision: if is_now { now } else { revision } })
}

/// Adds a pair to the hash.
///
/// Lengths come first, so that two different pairs never give the same bytes.
fn append(hash: u32, version: &Version<'_>, numbers: &mut BytesMut) -> u32 {
    let Version { key, revision, content: Some(content), .. } = version else { return hash };
    numbers.clear();
    numbers.put_u64_le(key.len() as u64);
    numbers.put_u64_le(content.value.len() as u64);
    for number in [content.create_revision, *revision, content.version, content.lease] {
        numbers.put_i64_le(number);
    }
    numbers.put_slice(key);
    crc32c::crc32c_append(crc32c::crc32c_append(hash, numbers), &content.value)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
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

    /// Members of two releases are compared during a rolling update.
    #[test]
    fn the_hash_is_that_of_earlier_releases() {
        let mut space = filled();
        put(&mut space, "key/0", "changed");
        assert_eq!(hash(&space.view(), 0).unwrap().hash, 2_252_915_399);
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
