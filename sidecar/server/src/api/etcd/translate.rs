//! Conversions between etcd's messages and the key space's commands.
//!
//! Keys and values are moved, not copied: the only copy is made when the command is encoded for the log, which also
//! frees the connection's receive buffer.

use bytes::Bytes;
use outrigger_core::mvcc;
use outrigger_core::types::Revision;
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb;

use super::errors::ClientError;

/// Converts a read.
///
/// Sort order and target keep the protocol's numbers (a test compares them); `validate_range` refuses unknown ones.
pub(crate) fn range(request: pb::RangeRequest) -> mvcc::Range {
    mvcc::Range {
        range: key_range(request.key, request.range_end),
        // The protocol takes anything at or below zero for "all" and "now".
        limit: request.limit.max(0),
        revision: request.revision.max(0),
        order: request.sort_order,
        target: request.sort_target,
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod_revision: request.min_mod_revision,
        max_mod_revision: request.max_mod_revision,
        min_create_revision: request.min_create_revision,
        max_create_revision: request.max_create_revision,
    }
}

pub(crate) fn put(request: pb::PutRequest) -> mvcc::Put {
    mvcc::Put {
        key: request.key,
        value: request.value,
        lease: request.lease,
        prev_kv: request.prev_kv,
        ignore_value: request.ignore_value,
        ignore_lease: request.ignore_lease,
    }
}

pub(crate) fn delete_range(request: pb::DeleteRangeRequest) -> mvcc::DeleteRange {
    mvcc::DeleteRange { range: key_range(request.key, request.range_end), prev_kv: request.prev_kv }
}

/// Transactions that may stand within one another.
///
/// Messages are decoded 100 deep. A transaction takes two, the log's command around them all and the innermost operation one each: no
/// member could read a deeper one back from its log.
const MAX_NESTED_TXNS: usize = 48;

/// The bounds on all operations and compares of a transaction, including nested ones: 16 times `--max-txn-ops`, within these.
///
/// Each takes memory until the client has read the response. etcd limits only the lists, so that nested transactions can have
/// hundreds of thousands in all.
const MIN_OPS_IN_ALL: usize = 2_048;
const MAX_OPS_IN_ALL: usize = 131_072;

/// What a transaction may still have.
struct Room {
    nested: usize,
    ops: usize,
}

/// Converts a transaction and its nested ones.
///
/// # Errors
/// `UnknownEnum` for an unknown compare result or target; `TooManyOps` for more than [`MAX_NESTED_TXNS`] levels, or too many
/// operations in all ([`MAX_OPS_IN_ALL`]). `mvcc::validate_within` checks the length of each list.
pub(crate) fn txn(request: pb::TxnRequest, max_txn_ops: usize) -> Result<mvcc::Txn, ClientError> {
    let ops = max_ops_in_all(max_txn_ops);
    txn_within(request, &mut Room { nested: MAX_NESTED_TXNS, ops })
}

/// The most operations and comparisons in a transaction, with its nested ones.
pub(super) fn max_ops_in_all(max_txn_ops: usize) -> usize {
    max_txn_ops.saturating_mul(16).clamp(MIN_OPS_IN_ALL, MAX_OPS_IN_ALL)
}

fn txn_within(request: pb::TxnRequest, room: &mut Room) -> Result<mvcc::Txn, ClientError> {
    let own = request.compare.len() + request.success.len() + request.failure.len();
    room.ops = room.ops.checked_sub(own).ok_or(mvcc::KvRefusal::TooManyOps)?;
    Ok(mvcc::Txn {
        compare: request.compare.into_iter().map(compare).collect::<Result<_, _>>()?,
        success: request.success.into_iter().map(|op| operation(op, room)).collect::<Result<_, _>>()?,
        failure: request.failure.into_iter().map(|op| operation(op, room)).collect::<Result<_, _>>()?,
    })
}

/// Whether every operation of both branches is a serializable range: then the transaction is one, too (etcd's
/// `IsTxnSerializable`).
pub(crate) fn is_serializable(request: &pb::TxnRequest) -> bool {
    use pb::request_op::Request;
    let mut operations = request.success.iter().chain(&request.failure);
    operations.all(|op| matches!(&op.request, Some(Request::RequestRange(range)) if range.serializable))
}

fn operation(op: pb::RequestOp, room: &mut Room) -> Result<mvcc::TxnOperation, ClientError> {
    use pb::request_op::Request;
    let op = match op.request {
        // `validate` refuses it after it has checked the limits, so that errors come in etcd's order.
        None => return Ok(mvcc::TxnOperation { op: None }),
        Some(Request::RequestRange(request)) => mvcc::TxnOp::Range(range(request)),
        Some(Request::RequestPut(request)) => mvcc::TxnOp::Put(put(request)),
        Some(Request::RequestDeleteRange(request)) => mvcc::TxnOp::DeleteRange(delete_range(request)),
        Some(Request::RequestTxn(request)) => {
            room.nested = room.nested.checked_sub(1).ok_or(mvcc::KvRefusal::TooManyOps)?;
            let nested = txn_within(request, room)?;
            room.nested += 1;
            mvcc::TxnOp::Txn(nested)
        }
    };
    Ok(mvcc::TxnOperation { op: Some(op) })
}

fn compare(compare: pb::Compare) -> Result<mvcc::Compare, ClientError> {
    use pb::compare::{CompareResult, CompareTarget as Target, TargetUnion as Given};
    if CompareResult::try_from(compare.result).is_err() {
        return Err(ClientError::UnknownEnum { field: "compare result", value: compare.result });
    }
    let target = Target::try_from(compare.target)
        .map_err(|_| ClientError::UnknownEnum { field: "compare target", value: compare.target })?;
    // A value of another kind than the target's counts as zero, as in etcd.
    let target = match (target, compare.target_union) {
        (Target::Version, Some(Given::Version(given))) => mvcc::CompareTarget::Version(given),
        (Target::Version, _) => mvcc::CompareTarget::Version(0),
        (Target::Create, Some(Given::CreateRevision(given))) => mvcc::CompareTarget::CreateRevision(given),
        (Target::Create, _) => mvcc::CompareTarget::CreateRevision(0),
        (Target::Mod, Some(Given::ModRevision(given))) => mvcc::CompareTarget::ModRevision(given),
        (Target::Mod, _) => mvcc::CompareTarget::ModRevision(0),
        (Target::Value, Some(Given::Value(given))) => mvcc::CompareTarget::Value(given),
        (Target::Value, _) => mvcc::CompareTarget::Value(Bytes::new()),
        (Target::Lease, Some(Given::Lease(given))) => mvcc::CompareTarget::Lease(given),
        (Target::Lease, _) => mvcc::CompareTarget::Lease(0),
    };
    Ok(mvcc::Compare {
        range: key_range(compare.key, compare.range_end),
        result: compare.result,
        target: Some(target),
    })
}

fn key_range(key: Bytes, end: Bytes) -> mvcc::KeyRange {
    mvcc::KeyRange { key, end }
}

/// The response to a range; `None` if the answer is of another kind.
pub(crate) fn range_answer(
    response: mvcc::OpResponse,
    header: pb::ResponseHeader,
) -> Option<pb::RangeResponse> {
    let mvcc::OpResponse::Range(response) = response else { return None };
    Some(pb::RangeResponse {
        header: Some(header),
        kvs: response.kvs.into_iter().map(key_value).collect(),
        more: response.more,
        count: response.count,
    })
}

/// The response to a put; `None` if the answer is of another kind.
pub(crate) fn put_answer(response: mvcc::OpResponse, header: pb::ResponseHeader) -> Option<pb::PutResponse> {
    let mvcc::OpResponse::Put { prev_kv } = response else { return None };
    Some(pb::PutResponse { header: Some(header), prev_kv: prev_kv.map(key_value) })
}

/// The response to a delete; `None` if the answer is of another kind.
pub(crate) fn delete_range_answer(
    response: mvcc::OpResponse,
    header: pb::ResponseHeader,
) -> Option<pb::DeleteRangeResponse> {
    let mvcc::OpResponse::DeleteRange { deleted, prev_kvs } = response else { return None };
    let prev_kvs = prev_kvs.into_iter().map(key_value).collect();
    Some(pb::DeleteRangeResponse { header: Some(header), deleted, prev_kvs })
}

/// The response to a transaction; `None` if the answer is of another kind.
pub(crate) fn txn_answer(response: mvcc::OpResponse, header: pb::ResponseHeader) -> Option<pb::TxnResponse> {
    let mvcc::OpResponse::Txn { succeeded, responses } = response else { return None };
    let responses = responses
        .into_iter()
        .map(|(revision, response)| {
            let header = operation_header(revision, matches!(response, mvcc::OpResponse::Txn { .. }));
            op_answer(response, header).map(|response| pb::ResponseOp { response: Some(response) })
        })
        .collect::<Option<_>>()?;
    Some(pb::TxnResponse { header: Some(header), succeeded, responses })
}

/// The header in the answer to an operation of a transaction, after which the store was at `revision`.
///
/// As in etcd, it has only that revision, and in the answer to a nested transaction nothing.
pub(crate) fn operation_header(revision: Revision, is_txn: bool) -> pb::ResponseHeader {
    let revision = if is_txn { 0 } else { revision.0 };
    pb::ResponseHeader { revision, ..pb::ResponseHeader::default() }
}

fn op_answer(response: mvcc::OpResponse, header: pb::ResponseHeader) -> Option<pb::response_op::Response> {
    use pb::response_op::Response;
    match &response {
        mvcc::OpResponse::Done | mvcc::OpResponse::Accepted(_) => None,
        mvcc::OpResponse::Range(_) => range_answer(response, header).map(Response::ResponseRange),
        mvcc::OpResponse::Put { .. } => put_answer(response, header).map(Response::ResponsePut),
        mvcc::OpResponse::DeleteRange { .. } => {
            delete_range_answer(response, header).map(Response::ResponseDeleteRange)
        }
        mvcc::OpResponse::Txn { .. } => txn_answer(response, header).map(Response::ResponseTxn),
    }
}

pub(crate) fn key_value(kv: mvcc::KeyValue) -> mvccpb::KeyValue {
    let mvcc::KeyValue { key, create_revision, mod_revision, version, value, lease } = kv;
    mvccpb::KeyValue { key, create_revision, mod_revision, version, value, lease }
}

#[cfg(test)]
#[path = "translate_tests.rs"]
mod tests;
