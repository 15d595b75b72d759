//! The conditions that make each transaction apply at most once, in order, and only while its writer may write.
//!
//! A request that has timed out can still be applied, even after later ones. So each transaction requires the head's revision that its
//! writer last saw, and each one that puts a key also rewrites the head. A late copy then fails. If a repeated transaction fails, the head
//! shows whether its first copy was applied.

use crate::layout::{Head, Keys};

/// An operation of etcd's API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Writes a key.
    Put {
        /// The key.
        key: String,
        /// Its value.
        value: Vec<u8>,
    },
    /// Deletes a key or a range.
    Delete {
        /// The first key.
        key: String,
        /// The end of the range; empty for one key.
        end: String,
    },
}

/// One step of a cut. [`Writer`] adds the conditions.
#[derive(Clone, Debug, Default)]
pub struct Transaction {
    /// The operations.
    pub operations: Vec<Operation>,
    /// The head to write with them. A transaction that only deletes garbage has none, so that a full quota accepts it.
    pub(crate) head: Option<Head>,
    /// The changes are stored once this transaction has succeeded.
    pub completes_cut: bool,
}

impl Transaction {
    /// An operation on a key that is no part of the state. It may be applied more than once.
    #[must_use]
    pub fn beside_files(operation: Operation) -> Self {
        Self { operations: vec![operation], ..Self::default() }
    }
}

/// The key whose existence entitles a process to write: a leader's election key, or an import's key.
#[derive(Clone, Debug)]
pub struct Fence {
    /// Its name.
    pub key: String,
    /// Its create revision. For an import's key it is the mod revision, because each step of an adoption writes that key again.
    pub token: i64,
}

/// A comparison of etcd's API. The revisions of a key that does not exist are 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The key has this create revision.
    Created(String, i64),
    /// The key has this mod revision.
    Modified(String, i64),
    /// No key with this prefix was created after this revision.
    NoneCreatedAfter(String, i64),
}

/// The writer may not write any more.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("another leader or an import has taken over the files")]
pub struct Superseded;

/// Guards the transactions of one run or import.
#[derive(Clone, Debug)]
pub struct Writer {
    keys: Keys,
    fence: Fence,
    head_revision: i64,
    sequence: u64,
    /// The head of the transaction in flight, if it writes one.
    sent_head: Option<Vec<u8>>,
}

impl Writer {
    /// `head_revision` is from a read that began after the fence was won.
    #[must_use]
    pub const fn new(keys: Keys, fence: Fence, head_revision: i64) -> Self {
        Self { keys, fence, head_revision, sequence: 0, sent_head: None }
    }

    /// The revision of the last transaction that wrote the head.
    #[must_use]
    pub const fn head_revision(&self) -> i64 {
        self.head_revision
    }

    /// The conditions of the next transaction. If they fail, it must read the head.
    #[must_use]
    pub fn conditions(&self) -> Vec<Condition> {
        let (Fence { key, token }, head) =
            (self.fence.clone(), Condition::Modified(self.keys.head(), self.head_revision));
        if key == self.keys.import() {
            return vec![Condition::Modified(key, token), head];
        }
        // An import has priority over the leader.
        vec![Condition::Created(key, token), head, Condition::Created(self.keys.import(), 0)]
    }

    /// The operations to send. The same request is repeated until it gets a response.
    pub fn begin(&mut self, Transaction { mut operations, head, .. }: Transaction) -> Vec<Operation> {
        self.sequence += 1;
        let head = head.map(|head| Head { writer: self.fence.token, sequence: self.sequence, ..head });
        self.sent_head = head.map(|head| serde_json::to_vec(&head).unwrap_or_default());
        let put = |value: Vec<u8>| Operation::Put { key: self.keys.head(), value };
        operations.extend(self.sent_head.clone().map(put));
        operations
    }

    /// The conditions held, and the response has this revision.
    pub fn succeeded(&mut self, revision: i64) {
        if self.sent_head.take().is_some() {
            self.head_revision = revision;
        }
    }

    /// The conditions failed, and the head has this value and mod revision.
    ///
    /// # Errors
    /// Unless an earlier copy of the transaction was applied.
    pub fn failed(&mut self, head: &[u8], head_revision: i64) -> Result<(), Superseded> {
        self.sent_head.take().filter(|sent| **sent == *head).ok_or(Superseded)?;
        self.head_revision = head_revision;
        Ok(())
    }
}
