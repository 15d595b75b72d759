//! What a transaction may do, judged by both of its branches and without the state.

use super::command::{KeyRange, Txn, TxnOp, TxnOperation};

impl Txn {
    /// Whether neither branch writes, so that a view can answer it ([`crate::mvcc::View::txn`]); an operation of a newer version might
    /// write.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|operation| match &operation.op {
            Some(TxnOp::Range(_)) => true,
            Some(TxnOp::Txn(inner)) => inner.is_read_only(),
            Some(TxnOp::Put(_) | TxnOp::DeleteRange(_)) | None => false,
        })
    }

    /// How many operations and compares it has, those of nested transactions included.
    #[must_use]
    pub fn operations(&self) -> usize {
        let own = self.compare.len() + self.success.len() + self.failure.len();
        let nested = self.success.iter().chain(&self.failure).filter_map(|operation| match &operation.op {
            Some(TxnOp::Txn(inner)) => Some(inner.operations()),
            Some(TxnOp::Range(_) | TxnOp::Put(_) | TxnOp::DeleteRange(_)) | None => None,
        });
        own + nested.sum::<usize>()
    }

    pub(super) fn deleted_keys(&self, count: &impl Fn(&KeyRange) -> u64) -> u64 {
        let deleted = |operation: &TxnOperation| match &operation.op {
            Some(TxnOp::DeleteRange(delete)) => count(&delete.range),
            Some(TxnOp::Txn(inner)) => inner.deleted_keys(count),
            Some(TxnOp::Range(_) | TxnOp::Put(_)) | None => 0,
        };
        u64::max(self.success.iter().map(deleted).sum(), self.failure.iter().map(deleted).sum())
    }

    pub(super) fn grows(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|operation| match &operation.op {
            None | Some(TxnOp::Put(_)) => true,
            Some(TxnOp::Txn(inner)) => inner.grows(),
            Some(TxnOp::Range(_) | TxnOp::DeleteRange(_)) => false,
        })
    }
}
