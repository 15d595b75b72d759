//! The queue of a name, in the keys that etcd's clients use for it: one key a session below `NAME/`, of which the oldest leads.
//!
//! This module makes the commands and judges states; it waits for nothing.
//!
//! Several calls of one session share its key: a client whose call was cut off asks another member, while the first one still tries
//! to delete the key. So a call deletes the key only as it wrote it itself, a call that finds its session's key writes it again, and so
//! does one that is about to be told that it is first, unless the last write is its own. etcd does none of this.

use std::ops::ControlFlow;

use bytes::{BufMut as _, Bytes, BytesMut};
use outrigger_core::mvcc::{
    Answer, Compare, CompareTarget, DeleteRange, KeyRange, KeyValue, KvOp, KvRefusal, OpAnswer, Put, Range,
    SortOrder, SortTarget, Txn, TxnOp, TxnOperation, View,
};
use outrigger_core::types::Revision;

use crate::api::etcd::errors::ClientError;

/// The keys of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Queue {
    /// The name with a slash behind it.
    prefix: Bytes,
}

/// A session's key, as a call has written it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) key: Bytes,
    /// The revision of its creation, which decides its place.
    pub(super) created: Revision,
    /// The revision in which the call wrote it.
    pub(super) written: Revision,
}

/// Where a key stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It is deleted: its session has ended, or another call of the session has left.
    Gone,
    /// It comes next after another key.
    Behind {
        key: Bytes,
        /// The revision of the state in which it was so.
        seen: Revision,
    },
    First,
}

impl Queue {
    pub(super) fn of(name: &[u8]) -> Self {
        let mut prefix = BytesMut::with_capacity(name.len() + 1);
        prefix.put_slice(name);
        prefix.put_u8(b'/');
        Self { prefix: prefix.freeze() }
    }

    /// The key of a session: its lease in hexadecimal digits, with a sign if it is negative.
    pub(super) fn key(&self, lease: i64) -> Bytes {
        let sign = if lease < 0 { "-" } else { "" };
        let lease = format!("{sign}{:x}", lease.unsigned_abs());
        [&self.prefix, lease.as_bytes()].concat().into()
    }

    /// All keys of the queue.
    pub(super) fn keys(&self) -> KeyRange {
        let mut end = BytesMut::from(self.prefix.as_ref());
        // The first key behind all that begin with the prefix.
        end.truncate(self.prefix.len() - 1);
        end.put_u8(b'/' + 1);
        KeyRange { key: self.prefix.clone(), end: end.freeze() }
    }

    /// The read of the key that leads.
    pub(super) fn first(&self) -> Range {
        Range { limit: 1, ..self.by_age(SortOrder::Ascend) }
    }

    /// The read of the key that comes before the entry.
    pub(super) fn before(&self, entry: &Entry) -> Range {
        let max_create_revision = entry.created.0 - 1;
        Range { limit: 1, max_create_revision, keys_only: true, ..self.by_age(SortOrder::Descend) }
    }

    fn by_age(&self, order: SortOrder) -> Range {
        let (order, target) = (order as i32, SortTarget::Create as i32);
        Range { range: self.keys(), order, target, ..Range::default() }
    }

    /// Where the entry stands in a state that is not older than itself.
    ///
    /// # Errors
    /// Never for these reads; the type is that of all reads.
    pub(super) fn standing(&self, entry: &Entry, view: &View) -> Result<Standing, KvRefusal> {
        if entry.last_written(view)?.is_none() {
            return Ok(Standing::Gone);
        }
        let before = view.range(&self.before(entry))?.kvs.into_iter().next();
        let behind = |before: KeyValue| Standing::Behind { key: before.key, seen: view.revision() };
        Ok(before.map_or(Standing::First, behind))
    }
}

impl Entry {
    /// The entry that [`join`] made.
    ///
    /// # Errors
    /// The key space's refusal.
    pub(super) fn joined(key: Bytes, answer: Answer) -> Result<Self, ClientError> {
        let written = Revision(answer.revision);
        let OpAnswer::Txn { succeeded, mut answers } = answer.result? else {
            return Err(ClientError::Mismatched);
        };
        if succeeded {
            return Ok(Self { key, created: written, written });
        }
        let Some((_, OpAnswer::Put { mut before })) = answers.pop() else {
            return Err(ClientError::Mismatched);
        };
        // The previous value is not needed, and may be on the disk.
        let mut created = None;
        before.next(|pair| {
            created = Some(Revision(pair.create_revision()));
            ControlFlow::Break(())
        });
        Ok(Self { key, created: created.ok_or(ClientError::Mismatched)?, written })
    }

    /// The last write of the key; `None` if it is gone. A key that was created again is another one, because its place is.
    ///
    /// # Errors
    /// As [`Queue::standing`].
    pub(super) fn last_written(&self, view: &View) -> Result<Option<Revision>, KvRefusal> {
        let own = Range { range: point(self.key.clone()), keys_only: true, ..Range::default() };
        let found = view.range(&own)?.kvs.into_iter().next();
        let found = found.filter(|found| found.create_revision == self.created.0);
        Ok(found.map(|found| Revision(found.mod_revision)))
    }

    /// Whether the call has created the key, so that no earlier call of the session may own the name by it.
    pub(super) fn is_new(&self) -> bool {
        self.created == self.written
    }

    /// The revision that the answer to the call names: as in etcd, the one before the call found its session's key.
    pub(super) fn answered(&self) -> Revision {
        if self.is_new() { self.written } else { Revision(self.written.0 - 1) }
    }

    /// Writes the key again if it is still there, so that no other call of the session deletes it.
    pub(super) fn keep(&self) -> KvOp {
        if_created(self.key.clone(), self.created.0, TxnOp::Put(write_again(self.key.clone())))
    }

    /// Deletes the key, unless another call of the session has written it since.
    pub(super) fn leave(&self) -> KvOp {
        let target = CompareTarget::ModRevision(self.written.0);
        only_if(self.key.clone(), target, delete(self.key.clone()), Vec::new())
    }
}

/// Writes a key without a change of its value and lease.
fn write_again(key: Bytes) -> Put {
    Put { key, ignore_value: true, ignore_lease: true, ..Put::default() }
}

/// Creates a session's key, or writes the one that is there; a key keeps its value if none is given.
pub(super) fn join(key: Bytes, lease: i64, value: Option<Bytes>) -> KvOp {
    let again = match &value {
        Some(value) => Put { key: key.clone(), value: value.clone(), lease, ..Put::default() },
        None => write_again(key.clone()),
    };
    let new = Put { key: key.clone(), value: value.unwrap_or_default(), lease, ..Put::default() };
    let again = TxnOp::Put(Put { prev_kv: true, ..again });
    only_if(key, CompareTarget::CreateRevision(0), TxnOp::Put(new), vec![again])
}

/// Does something with a key that was created in this revision.
pub(super) fn if_created(key: Bytes, created: i64, then: TxnOp) -> KvOp {
    only_if(key, CompareTarget::CreateRevision(created), then, Vec::new())
}

pub(super) fn delete(key: Bytes) -> TxnOp {
    TxnOp::DeleteRange(DeleteRange { range: point(key), prev_kv: false })
}

pub(super) fn point(key: Bytes) -> KeyRange {
    KeyRange { key, end: Bytes::new() }
}

fn only_if(key: Bytes, is: CompareTarget, then: TxnOp, otherwise: Vec<TxnOp>) -> KvOp {
    let operation = |op| TxnOperation { op: Some(op) };
    KvOp::Txn(Txn {
        compare: vec![Compare { range: point(key), target: Some(is), ..Compare::default() }],
        success: vec![operation(then)],
        failure: otherwise.into_iter().map(operation).collect(),
    })
}

#[cfg(test)]
mod tests {
    use outrigger_core::mvcc::{Command, KeySpace, LeaseGrant};
    use outrigger_core::state_machine::StateMachine as _;

    use super::*;

    /// A key space with the leases 1 to 3.
    fn store() -> KeySpace {
        let mut store = KeySpace::default();
        for id in 1..=3 {
            run(&mut store, KvOp::LeaseGrant(LeaseGrant { id, ttl_seconds: 60 }));
        }
        store
    }

    fn run(store: &mut KeySpace, op: KvOp) -> Answer {
        store.apply_command(&Command::new(op))
    }

    fn enter(store: &mut KeySpace, lease: i64) -> Entry {
        let key = Queue::of(b"n").key(lease);
        let answer = run(store, join(key.clone(), lease, None));
        Entry::joined(key, answer).unwrap()
    }

    fn standing(store: &KeySpace, entry: &Entry) -> Standing {
        Queue::of(b"n").standing(entry, &store.view()).unwrap()
    }

    fn behind(store: &KeySpace, before: &Entry) -> Standing {
        Standing::Behind { key: before.key.clone(), seen: store.view().revision() }
    }

    #[test]
    fn keys_are_those_of_etcds_clients() {
        let queue = Queue::of(b"a/b");
        for (lease, key) in [(0x1a, "a/b/1a"), (-0x1a, "a/b/-1a"), (i64::MIN, "a/b/-8000000000000000")] {
            assert_eq!(queue.key(lease), key);
        }
        assert_eq!(queue.keys(), KeyRange { key: "a/b/".into(), end: "a/b0".into() });
        assert_eq!(Queue::of(b"").keys(), KeyRange { key: "/".into(), end: "0".into() });
    }

    #[test]
    fn sessions_follow_one_another_in_the_order_of_their_keys_creation() {
        let mut store = store();
        let [third, first, second] = [3, 1, 2].map(|lease| enter(&mut store, lease));
        let found = [&third, &first, &second].map(|entry| standing(&store, entry));
        assert_eq!(found, [Standing::First, behind(&store, &third), behind(&store, &first)]);
        run(&mut store, first.leave());
        let found = [&third, &first, &second].map(|entry| standing(&store, entry));
        assert_eq!(found, [Standing::First, Standing::Gone, behind(&store, &third)]);
        run(&mut store, third.leave());
        assert_eq!(standing(&store, &second), Standing::First);
    }

    #[test]
    fn a_session_that_asks_again_keeps_its_place_and_an_earlier_call_cannot_take_it_away() {
        let mut store = store();
        let (first, earlier) = (enter(&mut store, 1), enter(&mut store, 2));
        let later = enter(&mut store, 2);
        assert_eq!((later.created, later.answered()), (earlier.created, earlier.written));
        run(&mut store, earlier.leave());
        assert_eq!(standing(&store, &later), behind(&store, &first));
        run(&mut store, later.leave());
        assert_eq!(standing(&store, &later), Standing::Gone);
    }

    #[test]
    fn a_call_that_is_told_to_be_first_keeps_the_key_whatever_others_of_its_session_do() {
        let mut store = store();
        let (owner, told, other) = (enter(&mut store, 1), enter(&mut store, 2), enter(&mut store, 2));
        run(&mut store, owner.leave());
        assert_eq!(told.last_written(&store.view()), Ok(Some(other.written)));
        run(&mut store, told.keep());
        run(&mut store, other.leave());
        assert_eq!(standing(&store, &told), Standing::First);
    }

    #[test]
    fn a_key_that_was_created_again_is_another_one() {
        let mut store = store();
        let old = enter(&mut store, 1);
        run(&mut store, old.leave());
        let new = enter(&mut store, 1);
        assert_eq!((standing(&store, &old), standing(&store, &new)), (Standing::Gone, Standing::First));
    }

    #[test]
    fn without_its_lease_nobody_enters() {
        let (mut store, key) = (store(), Bytes::from("n/4"));
        let answer = run(&mut store, join(key.clone(), 4, None));
        assert_eq!(Entry::joined(key, answer), Err(KvRefusal::LeaseNotFound.into()));
    }
}
