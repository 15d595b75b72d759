//! Transactions: every compare and every check first, on the state before; then the writes, which cannot fail.
//!
//! As in etcd, the compares of nested transactions are decided before anything is written too: a nested transaction
//! does not see what its parent writes, though its reads do (`server/etcdserver/txn/txn.go`, `compareToPath`).

use std::cmp::Ordering;

use super::reading::Reading;
use super::write::Writer;
use crate::level::Level;
use crate::mvcc::commands::command::{
    Compare, CompareResult, CompareTarget, DeleteRange, Put, Txn, TxnOp, TxnOperation,
};
use crate::mvcc::commands::span::Span;
use crate::mvcc::read::answer::OpAnswer;
use crate::mvcc::response::KvRefusal;
use crate::mvcc::state::row::Row;
use crate::mvcc::state::view::View;
use crate::mvcc::values::spill::Spill;
use crate::types::LeaseId;
use crate::values::Unreadable;

/// The most keys that a transaction's compares of ranges may look at: a few milliseconds of every member's applier.
///
/// etcd has no such limit.
pub const MAX_COMPARED_KEYS: usize = 10_000;
/// The bytes of a compared value that count as one more key.
const COMPARED_BYTES_A_KEY: usize = 1 << 10;

/// The stored bytes that [`View::try_txn`] compares at most: copying them takes time even if they are in the page cache.
const NONBLOCKING_BYTES: usize = 256 << 10;

/// The branch that a transaction takes, and those of the transactions nested in it, in order.
#[derive(Debug)]
pub(in crate::mvcc) struct Path {
    succeeded: bool,
    nested: Vec<Path>,
}

impl Path {
    /// Decides every compare.
    ///
    /// # Errors
    /// [`KvRefusal::ComparesTooMuch`] where they look at more than [`MAX_COMPARED_KEYS`]. Only living keys count, which are the same on
    /// every member.
    pub(in crate::mvcc) fn decide(
        view: &View,
        txn: &Txn,
        reading: &mut Reading<'_>,
    ) -> Result<Self, KvRefusal> {
        // Level 0 has no limit: its WAL may hold larger transactions that were acknowledged.
        let mut keys_left = if view.level == Level::ZERO { usize::MAX } else { MAX_COMPARED_KEYS };
        Self::decide_within(view, txn, &mut keys_left, reading)
    }

    fn decide_within(
        view: &View,
        txn: &Txn,
        keys_left: &mut usize,
        reading: &mut Reading<'_>,
    ) -> Result<Self, KvRefusal> {
        let mut succeeded = true;
        for compare in &txn.compare {
            if !holds(view, compare, keys_left, reading)? {
                succeeded = false;
                break;
            }
        }
        let nested =
            nested_of(branch(txn, succeeded)).map(|txn| Self::decide_within(view, txn, keys_left, reading));
        Ok(Self { succeeded, nested: nested.collect::<Result<_, _>>()? })
    }
}

fn branch(txn: &Txn, succeeded: bool) -> &[TxnOperation] {
    if succeeded { &txn.success } else { &txn.failure }
}

fn nested_of(list: &[TxnOperation]) -> impl Iterator<Item = &Txn> {
    list.iter().filter_map(|operation| match &operation.op {
        Some(TxnOp::Txn(txn)) => Some(txn),
        Some(TxnOp::Range(_) | TxnOp::Put(_) | TxnOp::DeleteRange(_)) | None => None,
    })
}

/// Whether a compare holds. A missing key has 0 for everything, but no value: a compare of its value never holds.
fn holds(
    view: &View,
    compare: &Compare,
    keys_left: &mut usize,
    reading: &mut Reading<'_>,
) -> Result<bool, KvRefusal> {
    // etcd's wire format names the target in an enum and in a oneof; without the oneof, it is a version of 0.
    let target = compare.target.as_ref().unwrap_or(&CompareTarget::Version(0));
    let relation = CompareResult::from_i32(compare.result);
    let is_equality = matches!(relation, Some(CompareResult::Equal | CompareResult::NotEqual));
    let mut relates = |row: Option<&Row>| -> Result<bool, Unreadable> {
        let meta = row.map(Row::meta);
        let meta = |of: fn(&crate::mvcc::state::row::Meta) -> i64| meta.as_ref().map_or(0, of);
        let order = match target {
            CompareTarget::Version(given) => meta(|meta| meta.version).cmp(given),
            CompareTarget::CreateRevision(given) => meta(|meta| meta.create_revision).cmp(given),
            CompareTarget::ModRevision(given) => row.map_or(0, |row| row.mark().revision).cmp(given),
            CompareTarget::Lease(given) => meta(|meta| meta.lease).cmp(given),
            CompareTarget::Value(given) => match row {
                Some(row) if !is_equality => match reading.order(view, row, given) {
                    Ok(order) => order,
                    Err(error) => return reading.assume(error),
                },
                Some(row) if reading.equals(view, row, given)? => Ordering::Equal,
                Some(_) => Ordering::Less,
                None => return Ok(false),
            },
        };
        Ok(match relation {
            Some(CompareResult::Equal) => order == Ordering::Equal,
            Some(CompareResult::Greater) => order == Ordering::Greater,
            Some(CompareResult::Less) => order == Ordering::Less,
            Some(CompareResult::NotEqual) => order != Ordering::Equal,
            // As in etcd, an unknown relation holds.
            None => true,
        })
    };
    let span = Span::of(&compare.range);
    if let Span::Point(key) = span {
        return Ok(relates(view.row(key))?);
    }
    let mut rows = view.rows_between(span, view.revision).peekable();
    if rows.peek().is_none() {
        return Ok(relates(None)?);
    }
    for row in rows {
        let compared_bytes = if matches!(target, CompareTarget::Value(_)) { row.value_len() } else { 0 };
        let cost = 1 + compared_bytes / COMPARED_BYTES_A_KEY;
        *keys_left = keys_left.checked_sub(cost).ok_or(KvRefusal::ComparesTooMuch)?;
        if !relates(Some(row))? {
            return Ok(false);
        }
    }
    Ok(true)
}

impl View {
    /// Answers a transaction that only reads, as if it were applied here and now.
    ///
    /// The writes of any other transaction are lost: propose it instead. May block.
    ///
    /// # Errors
    /// [`KvRefusal`], as for the same transaction applied.
    pub fn txn(&self, txn: &Txn) -> Result<OpAnswer, KvRefusal> {
        self.answer_txn(txn, &mut Reading::Repairing)
    }

    /// As [`View::txn`], unless its compares would wait for the disk or read much.
    #[must_use]
    pub fn try_txn(&self, txn: &Txn) -> Option<Result<OpAnswer, KvRefusal>> {
        let answer = self.answer_txn(txn, &mut Reading::NonBlocking { bytes_left: NONBLOCKING_BYTES });
        (!matches!(answer, Err(KvRefusal::Unreadable(_)))).then_some(answer)
    }

    fn answer_txn(&self, txn: &Txn, reading: &mut Reading<'_>) -> Result<OpAnswer, KvRefusal> {
        let path = Path::decide(self, txn, reading)?;
        check_txn(self, txn, &path, reading)?;
        Ok(do_txn(&mut Writer::new(&mut self.clone(), &mut Spill::default()), txn, &path))
    }
}

/// Whether any compare asks if a value is greater or less, which a checksum cannot tell.
pub(in crate::mvcc) fn orders_values(txn: &Txn) -> bool {
    let orders = |compare: &Compare| {
        matches!(compare.target, Some(CompareTarget::Value(_)))
            && !matches!(
                CompareResult::from_i32(compare.result),
                Some(CompareResult::Equal | CompareResult::NotEqual)
            )
    };
    txn.compare.iter().any(orders)
        || nested_of(&txn.success).chain(nested_of(&txn.failure)).any(orders_values)
}

/// Refuses a put that the state makes illegal.
pub(in crate::mvcc) fn check_put(view: &View, put: &Put, reading: &mut Reading<'_>) -> Result<(), KvRefusal> {
    if put.lease != 0 && view.leases.get(LeaseId(put.lease)).is_none() {
        return Err(KvRefusal::LeaseNotFound);
    }
    if put.ignore_value || put.ignore_lease {
        let row = view.row(&put.key).ok_or(KvRefusal::KeyNotFound)?;
        if put.ignore_value {
            reading.keeps(view, row)?;
        }
    }
    Ok(())
}

/// Refuses a transaction whose chosen operations the state makes illegal.
pub(in crate::mvcc) fn check_txn(
    view: &View,
    txn: &Txn,
    path: &Path,
    reading: &mut Reading<'_>,
) -> Result<(), KvRefusal> {
    let mut nested = path.nested.iter();
    for TxnOperation { op } in branch(txn, path.succeeded) {
        match op {
            Some(TxnOp::Range(range)) => check_revision(view, range.revision)?,
            Some(TxnOp::Put(put)) => check_put(view, put, reading)?,
            Some(TxnOp::Txn(txn)) => {
                if let Some(path) = nested.next() {
                    check_txn(view, txn, path, reading)?;
                }
            }
            Some(TxnOp::DeleteRange(_)) | None => {}
        }
    }
    Ok(())
}

/// etcd's `checkRange`: unlike a plain range, one in a transaction may not name a negative revision below the
/// compacted one.
fn check_revision(view: &View, revision: i64) -> Result<(), KvRefusal> {
    if revision == 0 {
        Ok(())
    } else if revision > view.revision {
        Err(KvRefusal::FutureRevision)
    } else if revision < view.compacted {
        Err(KvRefusal::Compacted)
    } else {
        Ok(())
    }
}

/// Does a put that was checked.
pub(in crate::mvcc) fn do_put(writer: &mut Writer<'_>, put: &Put) -> OpAnswer {
    let kept = (put.ignore_value || put.ignore_lease).then(|| writer.view().row(&put.key).cloned()).flatten();
    let lease = if put.ignore_lease { kept.as_ref().map_or(0, |row| row.meta().lease) } else { put.lease };
    let before = match kept.filter(|_| put.ignore_value) {
        Some(row) => match row.local_value() {
            Ok(value) => writer.put(&put.key, &value, lease),
            Err(_) => writer.put_sharing(&row, lease),
        },
        None => writer.put(&put.key, &put.value, lease),
    };
    OpAnswer::Put { before: before.filter(|_| put.prev_kv).into() }
}

/// Does a delete.
pub(in crate::mvcc) fn do_delete(writer: &mut Writer<'_>, delete: &DeleteRange) -> OpAnswer {
    let rows = writer.delete(Span::of(&delete.range));
    let deleted = i64::try_from(rows.len()).unwrap_or(i64::MAX);
    let before = if delete.prev_kv { rows } else { Vec::new() };
    OpAnswer::DeleteRange { deleted, before: before.into() }
}

/// Does a transaction that was checked.
///
/// Its reads are not evaluated here: every member applies it, and only the one with the caller needs the answer.
pub(in crate::mvcc) fn do_txn(writer: &mut Writer<'_>, txn: &Txn, path: &Path) -> OpAnswer {
    let mut nested = path.nested.iter();
    let mut answers = Vec::new();
    for TxnOperation { op } in branch(txn, path.succeeded) {
        let answer = match op {
            Some(TxnOp::Range(range)) => {
                let view = writer.view();
                let at = if range.revision <= 0 { view.revision } else { range.revision };
                OpAnswer::Range(Box::new(view.lookup_at(range.clone(), at)))
            }
            Some(TxnOp::Put(put)) => do_put(writer, put),
            Some(TxnOp::DeleteRange(delete)) => do_delete(writer, delete),
            Some(TxnOp::Txn(txn)) => match nested.next() {
                Some(path) => do_txn(writer, txn, path),
                None => continue,
            },
            None => continue,
        };
        answers.push((writer.view().revision(), answer));
    }
    OpAnswer::Txn { succeeded: path.succeeded, answers }
}
