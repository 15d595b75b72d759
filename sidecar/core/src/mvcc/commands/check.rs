//! What can be refused without looking at the state: missing keys, contradictory flags, too many operations, two
//! writes of one key in one transaction.
//!
//! The API asks before it proposes; applying asks again, because a log entry may have been proposed by another version.
//!
//! The rules are etcd's (`api/v3rpc/key.go`: `checkTxnRequest`, `checkIntervals`). As there, the branches of a transaction are
//! judged separately, and the limit of a nested list is reduced by the length of the longest list at each level above it.
//!
//! One gap of etcd's is closed. etcd overlooks that a delete without end overlaps a put of the same transaction. It does both,
//! and crashes if the put keeps the value or the lease of the deleted key. Here such a put is refused as a duplicate key; any
//! other put is allowed, too.

use std::collections::BTreeSet;

use super::alarm_command::{AlarmKind, SetAlarm};
use super::command::{
    Command, Compact, Compare, DeleteRange, KvOp, LeaseGrant, MAX_TXN_OPS, Put, Range, SortOrder, SortTarget,
    Txn, TxnOp, TxnOperation,
};
use super::span::{Span, SpanSet};
use crate::lease::MAX_TTL_SECONDS;
use crate::mvcc::response::KvRefusal;

/// As [`validate_within`], with the default limit of operations.
///
/// # Errors
/// As [`validate_within`].
pub fn validate(command: &Command) -> Result<(), KvRefusal> {
    validate_within(command, MAX_TXN_OPS)
}

/// Refuses a command that is illegal in every state.
///
/// `max_txn_ops` is a setting of the member that proposes. Applying has no such limit, because all members must get the same result.
///
/// # Errors
/// The refusal that the client gets.
pub fn validate_within(command: &Command, max_txn_ops: usize) -> Result<(), KvRefusal> {
    match &command.op {
        None => Err(KvRefusal::UnknownCommand),
        Some(KvOp::Put(put)) => check_put(put),
        Some(KvOp::DeleteRange(delete)) => check_delete(delete),
        Some(KvOp::Txn(txn)) => {
            check_txn(txn, max_txn_ops)?;
            // After the limits, so that the overlap check is bounded by them.
            overlaps(&txn.success)?;
            overlaps(&txn.failure)?;
            Ok(())
        }
        Some(KvOp::LeaseGrant(LeaseGrant { id, ttl_seconds })) => match (*id, *ttl_seconds) {
            (0, _) => Err(KvRefusal::LeaseNotFound),
            (_, ttl) if ttl > MAX_TTL_SECONDS => Err(KvRefusal::LeaseTtlTooLarge),
            (_, _) => Ok(()),
        },
        Some(KvOp::SetAlarm(SetAlarm { kind, .. })) if AlarmKind::from_i32(*kind).is_none() => {
            Err(KvRefusal::UnknownCommand)
        }
        Some(KvOp::Auth(auth)) => Ok(auth.op.as_ref().ok_or(KvRefusal::UnknownCommand)?.validate()?),
        Some(
            KvOp::Compact(Compact { revision: _ })
            | KvOp::AutoCompact(_)
            | KvOp::LeaseRevoke(_)
            | KvOp::SetAlarm(_)
            | KvOp::AppCommand(_)
            | KvOp::AppBatch(_)
            | KvOp::RememberKeys(_)
            | KvOp::Amend(_)
            | KvOp::SetAppLimit(_)
            | KvOp::SkipApp(_)
            | KvOp::DeclareLoss(_)
            | KvOp::SetAppVersion(_)
            | KvOp::SaveApp(_),
        ) => Ok(()),
    }
}

/// Like [`validate`], for a range that is read without going through the log.
///
/// # Errors
/// [`KvRefusal::EmptyKey`], [`KvRefusal::InvalidSortOption`].
pub fn validate_range(range: &Range) -> Result<(), KvRefusal> {
    if range.range.key.is_empty() {
        return Err(KvRefusal::EmptyKey);
    }
    if SortOrder::from_i32(range.order).is_none() || SortTarget::from_i32(range.target).is_none() {
        return Err(KvRefusal::InvalidSortOption);
    }
    Ok(())
}

fn check_put(put: &Put) -> Result<(), KvRefusal> {
    if put.key.is_empty() {
        return Err(KvRefusal::EmptyKey);
    }
    if put.ignore_value && !put.value.is_empty() {
        return Err(KvRefusal::ValueProvided);
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(KvRefusal::LeaseProvided);
    }
    Ok(())
}

fn check_delete(delete: &DeleteRange) -> Result<(), KvRefusal> {
    if delete.range.key.is_empty() { Err(KvRefusal::EmptyKey) } else { Ok(()) }
}

fn check_txn(txn: &Txn, limit: usize) -> Result<(), KvRefusal> {
    let Txn { compare, success, failure } = txn;
    let longest = compare.len().max(success.len()).max(failure.len());
    let Some(limit_below) = limit.checked_sub(longest) else { return Err(KvRefusal::TooManyOps) };
    if compare.iter().any(|Compare { range, result: _, target: _ }| range.key.is_empty()) {
        return Err(KvRefusal::EmptyKey);
    }
    for TxnOperation { op } in success.iter().chain(failure) {
        match op {
            // etcd's answer to an empty operation.
            None => return Err(KvRefusal::KeyNotFound),
            Some(TxnOp::Range(range)) => validate_range(range)?,
            Some(TxnOp::Put(put)) => check_put(put)?,
            Some(TxnOp::DeleteRange(delete)) => check_delete(delete)?,
            Some(TxnOp::Txn(nested)) => check_txn(nested, limit_below)?,
        }
    }
    Ok(())
}

/// What a list of operations writes.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a [u8]>,
    /// The puts that keep the previous value or lease.
    keeping: BTreeSet<&'a [u8]>,
    deletes: SpanSet,
    /// The lowest start key of the delete ranges that have no upper bound.
    deletes_from: Option<&'a [u8]>,
}

impl<'a> Writes<'a> {
    fn add_delete(&mut self, span: Span<'a>) {
        match span {
            Span::Point(key) => self.deletes.add(key.to_vec(), [key, &[0]].concat()),
            Span::Between(start, end) => self.deletes.add(start.to_vec(), end.to_vec()),
            Span::From(start) => {
                self.deletes_from = Some(self.deletes_from.map_or(start, |lowest| lowest.min(start)));
            }
        }
    }

    fn add_deletes_of(&mut self, nested: Self) {
        self.deletes.add_all(nested.deletes);
        if let Some(start) = nested.deletes_from {
            self.add_delete(Span::From(start));
        }
    }

    fn add_put(&mut self, key: &'a [u8], keeping: bool, may_repeat: bool) -> Result<(), KvRefusal> {
        let is_deleted =
            self.deletes.contains(key) || (keeping && self.deletes_from.is_some_and(|start| key >= start));
        if is_deleted || (!self.puts.insert(key) && !may_repeat) {
            return Err(KvRefusal::DuplicateKey);
        }
        if keeping {
            self.keeping.insert(key);
        }
        Ok(())
    }
}

/// Collects the writes of a list, those of nested lists before its own puts.
///
/// As in etcd, a nested delete that comes after a sibling's nested put is not seen as an overlap: both are done in their order.
fn overlaps(list: &[TxnOperation]) -> Result<Writes<'_>, KvRefusal> {
    let mut writes = Writes::default();
    for operation in list {
        if let Some(TxnOp::DeleteRange(delete)) = &operation.op {
            writes.add_delete(Span::of(&delete.range));
        }
    }
    for operation in list {
        let Some(TxnOp::Txn(nested)) = &operation.op else { continue };
        let success = overlaps(&nested.success)?;
        let failure = overlaps(&nested.failure)?;
        for key in &success.puts {
            writes.add_put(key, success.keeping.contains(key), false)?;
        }
        for key in &failure.puts {
            // Only one of the two branches runs, so that both may put the same key.
            writes.add_put(key, failure.keeping.contains(key), success.puts.contains(key))?;
        }
        writes.add_deletes_of(success);
        writes.add_deletes_of(failure);
    }
    for operation in list {
        if let Some(TxnOp::Put(put)) = &operation.op {
            writes.add_put(&put.key, put.ignore_value || put.ignore_lease, false)?;
        }
    }
    Ok(writes)
}
