//! The queue of a name: each session has one key under `NAME/`, and the oldest key holds the lock or leads.

use std::ops::ControlFlow;

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::mvcc::{
    Compare, CompareTarget, DeleteRange, KeyRange, KvOp, KvRefusal, OpAnswer, Put, Range, SortOrder,
    SortTarget, Txn, TxnOp, TxnOperation, View,
};
use crate::types::Revision;

/// The keys of a name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Queue {
    /// The name, followed by a slash.
    prefix: Bytes,
}

/// A session's key, as a call has written it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// The key's create revision, which decides its place.
    pub created: Revision,
    /// The revision in which the call joined.
    pub written: Revision,
}

impl Queue {
    /// The queue of a lock or an election.
    #[must_use]
    pub fn of(name: &[u8]) -> Self {
        let mut prefix = BytesMut::with_capacity(name.len() + 1);
        prefix.put_slice(name);
        prefix.put_u8(b'/');
        Self { prefix: prefix.freeze() }
    }

    /// The key of a session: its lease in hexadecimal digits, with a sign if it is negative.
    #[must_use]
    pub fn key(&self, lease: i64) -> Bytes {
        let sign = if lease < 0 { "-" } else { "" };
        let lease = format!("{sign}{:x}", lease.unsigned_abs());
        [&self.prefix, lease.as_bytes()].concat().into()
    }

    /// All keys of the queue.
    #[must_use]
    pub fn keys(&self) -> KeyRange {
        let mut end = BytesMut::from(self.prefix.as_ref());
        // The first key after all that begin with the prefix.
        end.truncate(self.prefix.len() - 1);
        end.put_u8(b'/' + 1);
        KeyRange { key: self.prefix.clone(), end: end.freeze() }
    }

    /// The read of the oldest key.
    #[must_use]
    pub fn first(&self) -> Range {
        Range { limit: 1, ..self.by_age(SortOrder::Ascend) }
    }

    /// The read of the key that is directly ahead of the entry.
    pub(super) fn ahead_of(&self, entry: &Entry) -> Range {
        let max_create_revision = entry.created.0 - 1;
        Range { limit: 1, max_create_revision, keys_only: true, ..self.by_age(SortOrder::Descend) }
    }

    fn by_age(&self, order: SortOrder) -> Range {
        let (order, target) = (order as i32, SortTarget::Create as i32);
        Range { range: self.keys(), order, target, ..Range::default() }
    }
}

impl Entry {
    /// The entry that [`join`] wrote in this revision; `None` if the answer belongs to another command.
    pub(super) fn joined(key: Bytes, written: Revision, answer: OpAnswer) -> Option<Self> {
        let OpAnswer::Txn { succeeded, mut answers } = answer else { return None };
        if succeeded {
            return Some(Self { key, created: written, written });
        }
        let Some((_, OpAnswer::Put { mut before })) = answers.pop() else { return None };
        // The previous value is not needed, and may be on the disk.
        let mut created = None;
        before.next(|pair| {
            created = Some(Revision(pair.create_revision()));
            ControlFlow::Break(())
        });
        Some(Self { key, created: created?, written })
    }

    /// The key's mod revision; `None` if it is deleted. A key that was created again has another place, so it counts as deleted.
    pub(super) fn last_written(&self, view: &View) -> Result<Option<Revision>, KvRefusal> {
        let own = Range { range: point(self.key.clone()), keys_only: true, ..Range::default() };
        let found = view.range(&own)?.kvs.into_iter().next();
        let found = found.filter(|found| found.create_revision == self.created.0);
        Ok(found.map(|found| Revision(found.mod_revision)))
    }

    /// Whether the call created the key.
    pub(super) fn is_new(&self) -> bool {
        self.created == self.written
    }

    /// The revision for the header of a response. etcd does not write a key that exists, so that write is not counted.
    #[must_use]
    pub fn answered(&self) -> Revision {
        if self.is_new() { self.written } else { Revision(self.written.0 - 1) }
    }

    /// Writes the key again if it still exists, so that the [`Entry::leave`] of every call that has joined fails.
    pub(super) fn keep(&self) -> KvOp {
        if_created(self.key.clone(), self.created, TxnOp::Put(write_again(self.key.clone())))
    }

    /// Deletes the key, unless it was written after the call joined.
    pub(super) fn leave(&self) -> KvOp {
        let target = CompareTarget::ModRevision(self.written.0);
        only_if(self.key.clone(), target, TxnOp::DeleteRange(delete(self.key.clone())), Vec::new())
    }
}

/// Creates a session's key, or writes it again; a key keeps its value if none is given.
pub(super) fn join(key: Bytes, lease: i64, value: Option<Bytes>) -> KvOp {
    let again = match &value {
        Some(value) => Put { key: key.clone(), value: value.clone(), lease, ..Put::default() },
        None => write_again(key.clone()),
    };
    let new = Put { key: key.clone(), value: value.unwrap_or_default(), lease, ..Put::default() };
    let again = TxnOp::Put(Put { prev_kv: true, ..again });
    only_if(key, CompareTarget::CreateRevision(0), TxnOp::Put(new), vec![again])
}

/// The command of `Unlock`.
#[must_use]
pub fn unlock(key: Bytes) -> KvOp {
    KvOp::DeleteRange(delete(key))
}

/// The command of `Resign`: it deletes the key if that was created in this revision.
#[must_use]
pub fn resign(key: Bytes, created: Revision) -> KvOp {
    if_created(key.clone(), created, TxnOp::DeleteRange(delete(key)))
}

/// The command of `Proclaim`: it writes the key if that was created in this revision.
#[must_use]
pub fn proclaim(put: Put, created: Revision) -> KvOp {
    if_created(put.key.clone(), created, TxnOp::Put(put))
}

/// The range of one key.
#[must_use]
pub fn point(key: Bytes) -> KeyRange {
    KeyRange { key, end: Bytes::new() }
}

/// Writes a key without changing its value or lease.
fn write_again(key: Bytes) -> Put {
    Put { key, ignore_value: true, ignore_lease: true, ..Put::default() }
}

fn delete(key: Bytes) -> DeleteRange {
    DeleteRange { range: point(key), prev_kv: false }
}

fn if_created(key: Bytes, created: Revision, then: TxnOp) -> KvOp {
    only_if(key, CompareTarget::CreateRevision(created.0), then, Vec::new())
}

fn only_if(key: Bytes, is: CompareTarget, then: TxnOp, otherwise: Vec<TxnOp>) -> KvOp {
    let operation = |op| TxnOperation { op: Some(op) };
    KvOp::Txn(Txn {
        compare: vec![Compare { range: point(key), target: Some(is), ..Compare::default() }],
        success: vec![operation(then)],
        failure: otherwise.into_iter().map(operation).collect(),
    })
}
