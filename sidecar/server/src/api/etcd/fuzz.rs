//! Fuzzing of client requests without a member: any bytes are decoded, translated, checked, applied and answered.
//!
//! Only with the feature `fuzzing`.

use outrigger_core::mvcc::{self, Command, KeySpace, KvOp, OpAnswer, OpResponse};
use outrigger_core::state_machine::StateMachine as _;
use outrigger_core::types::{Index, Revision};
use outrigger_proto::etcdserverpb as pb;
use prost::Message as _;

pub use super::gateway::fuzz::json_stream;
use super::translate;

/// A range.
pub const RANGE: u8 = 0;
/// A put.
pub const PUT: u8 = 1;
/// A delete.
pub const DELETE_RANGE: u8 = 2;
/// A transaction.
pub const TXN: u8 = 3;
/// A compaction.
pub const COMPACT: u8 = 4;

/// Handles a request of the method with the number `method % 5`, and encodes its answer.
pub fn request(state: &mut KeySpace, index: Index, method: u8, bytes: &[u8]) {
    let op = match method % 5 {
        RANGE => return read(state, bytes),
        PUT => pb::PutRequest::decode(bytes).ok().map(|request| KvOp::Put(translate::put(request))),
        DELETE_RANGE => pb::DeleteRangeRequest::decode(bytes)
            .ok()
            .map(|request| KvOp::DeleteRange(translate::delete_range(request))),
        TXN => pb::TxnRequest::decode(bytes).ok().and_then(|request| {
            // The result does not matter: the call must not panic.
            translate::is_serializable(&request);
            translate::txn(request, mvcc::MAX_TXN_OPS).ok().map(KvOp::Txn)
        }),
        _ => pb::CompactionRequest::decode(bytes)
            .ok()
            .map(|request| KvOp::Compact(mvcc::Compact { revision: request.revision })),
    };
    let Some(command) = op.map(Command::new) else { return };
    if mvcc::validate(&command).is_err() {
        return;
    }
    if let Some(KvOp::Txn(txn)) = &command.op
        && txn.is_read_only()
    {
        drop(state.view().txn(txn).map(answered));
        return;
    }
    drop(
        state.apply((index, outrigger_core::types::Term(1)), &command.encode_to_bytes()).result.map(answered),
    );
}

fn read(state: &KeySpace, bytes: &[u8]) {
    let Ok(request) = pb::RangeRequest::decode(bytes) else { return };
    let range = translate::range(request);
    if mvcc::validate_range(&range).is_ok() {
        drop(state.view().lookup(range).map(|lookup| answered(OpAnswer::Range(Box::new(lookup)))));
    }
}

fn answered(answer: OpAnswer) -> Option<Vec<u8>> {
    let responses = answer.whole().map(|whole| (Revision(1), whole)).into_iter().collect();
    let response = OpResponse::Txn { succeeded: true, responses };
    Some(translate::txn_answer(response, pb::ResponseHeader::default())?.encode_to_vec())
}
