//! Tells the writes of a singleton's wrapper from ordinary ones, which would destroy its stored files.
//!
//! Whoever writes the files of an election compares the mod revision of that election's key `head`, and no ordinary client does. This
//! protects against mistakes, not against a client that imitates a wrapper. It is decided before a proposal, so applying is unchanged.

use bytes::Bytes;

use super::commands::command::{
    Compare, CompareResult, CompareTarget, KeyRange, KvOp, Put, Txn, TxnOp, TxnOperation,
};
use super::commands::span::Span;
use super::read::answer::OpAnswer;
use super::state::view::View;

/// What the keys of all stored files begin with. The election's name and a slash follow.
pub const FILES_PREFIX: &str = "outrigger.dev/files/";
/// The first key after them.
pub const FILES_END: &str = "outrigger.dev/files0";

/// All keys of stored files.
pub const FILES_RANGE: KeyRange = KeyRange {
    key: Bytes::from_static(FILES_PREFIX.as_bytes()),
    end: Bytes::from_static(FILES_END.as_bytes()),
};

/// A write to the keys of stored files by a client that does not own them. A request with both kinds counts as the greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ForeignWrite {
    /// A delete whose range overlaps them. It is harmless while no files are stored.
    Delete,
    /// A put.
    Put,
}

impl KvOp {
    /// What it may do to stored files that it does not own. Both branches of a transaction count.
    #[must_use]
    pub fn foreign_write(&self) -> Option<ForeignWrite> {
        if let Self::Put(put) = self {
            foreign_put(put, None)
        } else if let Self::DeleteRange(delete) = self {
            foreign_delete(&delete.range, None)
        } else if let Self::Txn(txn) = self {
            foreign_in(txn)
        } else {
            None
        }
    }

    /// A transaction that carries out this delete or transaction only if no files are stored when it is applied.
    ///
    /// Its sender needs to read [`FILES_RANGE`]. [`OpAnswer::of_guarded`] takes the operation's own answer out.
    #[must_use]
    pub fn unless_files_exist(self) -> Self {
        let op = if let Self::DeleteRange(delete) = self {
            TxnOp::DeleteRange(delete)
        } else if let Self::Txn(txn) = self {
            TxnOp::Txn(txn)
        } else {
            return self;
        };
        let target = Some(CompareTarget::CreateRevision(0));
        Self::Txn(Txn {
            compare: vec![Compare { range: FILES_RANGE, result: CompareResult::Equal as i32, target }],
            success: vec![TxnOperation { op: Some(op) }],
            failure: Vec::new(),
        })
    }
}

impl OpAnswer {
    /// The answer to the operation within [`KvOp::unless_files_exist`]; `None` if files were stored.
    #[must_use]
    pub fn of_guarded(self) -> Option<Self> {
        let Self::Txn { succeeded: true, mut answers } = self else { return None };
        answers.pop().map(|(_, answer)| answer)
    }
}

impl View {
    /// Whether any key of stored files exists.
    #[must_use]
    pub fn has_files(&self) -> bool {
        self.count_at(Span::of(&FILES_RANGE), self.revision) > 0
    }

    /// Whether the operation only deletes a record beside the files whose value is lost, which the next run writes again.
    ///
    /// The head and the contents do not count. Deleting them would end the report of the loss, and leave the files damaged.
    #[must_use]
    pub fn deletes_lost_record(&self, op: &KvOp) -> bool {
        let KvOp::DeleteRange(delete) = op else { return false };
        let Span::Point(key) = Span::of(&delete.range) else { return false };
        matches!(split(key), Some((_, b"versions" | b"run"))) && self.has_lost(key)
    }
}

fn foreign_in(txn: &Txn) -> Option<ForeignWrite> {
    let of = |operation: &TxnOperation, conditions: Option<&[Compare]>| match operation.op.as_ref()? {
        TxnOp::Put(put) => foreign_put(put, conditions),
        TxnOp::DeleteRange(delete) => foreign_delete(&delete.range, conditions),
        TxnOp::Txn(nested) => foreign_in(nested),
        TxnOp::Range(_) => None,
    };
    let success = txn.success.iter().filter_map(|operation| of(operation, Some(&txn.compare)));
    success.chain(txn.failure.iter().filter_map(|operation| of(operation, None))).max()
}

/// `conditions` are the compares that hold when the put is carried out; `None` outside of a transaction's `success` branch.
fn foreign_put(put: &Put, conditions: Option<&[Compare]>) -> Option<ForeignWrite> {
    if !put.key.starts_with(FILES_PREFIX.as_bytes()) {
        return None;
    }
    let is_own = split(&put.key).zip(conditions).is_some_and(|((election, name), conditions)| match name {
        b"import" => pins(conditions, election, b"import") || pins(conditions, election, b"head"),
        // The end of the lease would delete the key.
        _ if put.lease != 0 => false,
        // These two are no part of the files, and their writers compare nothing of the files.
        b"owner" | b"hold" => true,
        _ => pins(conditions, election, b"head"),
    });
    (!is_own).then_some(ForeignWrite::Put)
}

fn foreign_delete(range: &KeyRange, conditions: Option<&[Compare]>) -> Option<ForeignWrite> {
    let span = Span::of(range);
    let first = span.start().max(FILES_PREFIX.as_bytes());
    if !first.starts_with(FILES_PREFIX.as_bytes()) || !span.contains(first) {
        return None;
    }
    let is_own = split(&range.key).zip(conditions).is_some_and(|((election, name), conditions)| match span {
        Span::Point(_) if name == b"import" && pins(conditions, election, name) => true,
        Span::Point(_) => pins(conditions, election, b"head"),
        Span::Between(_, end) => {
            *end <= *[FILES_PREFIX.as_bytes(), election, b"0"].concat() && pins(conditions, election, b"head")
        }
        Span::From(_) => false,
    });
    (!is_own).then_some(ForeignWrite::Delete)
}

/// Whether a condition fixes the mod revision of this key of the election.
fn pins(conditions: &[Compare], election: &[u8], name: &[u8]) -> bool {
    conditions.iter().any(|Compare { range, result, target }| {
        *result == CompareResult::Equal as i32
            && matches!(target, Some(CompareTarget::ModRevision(_)))
            && range.end.is_empty()
            && split(&range.key) == Some((election, name))
    })
}

/// The election of a key of stored files, and the key's name within it.
fn split(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut parts = key.strip_prefix(FILES_PREFIX.as_bytes())?.splitn(2, |byte| *byte == b'/');
    parts.next().zip(parts.next())
}
