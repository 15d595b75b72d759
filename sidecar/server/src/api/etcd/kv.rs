//! `etcdserverpb.KV`: writes are proposed, reads are answered from the published view.

use std::sync::Arc;

use outrigger_core::auth::Principal;
use outrigger_core::mvcc::{self, Command, KvOp, OpAnswer, OpResponse, SortOrder, SortTarget, View};
use outrigger_proto::etcdserverpb as pb;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::{Request, Status};

use super::access::{Allowed, may_read};
use super::adapter::{Outgoing, Pending, server_streaming, unary};
use super::answer::{Answers, Reply};
use super::caller::Caller;
use super::context::{ClientContext, header};
use super::errors::ClientError;
use super::limits::CallMemory;
use super::settings::Capacity;
use super::{methods, translate};
use crate::handle::inbox::NodeHandle;
use crate::handle::publication::Published;

/// What an operation of a transaction takes until it is answered, beside its own bytes.
const OPERATION_BYTES: usize = 320;

impl Capacity {
    /// The memory that the longest transaction holds beside its own bytes.
    #[must_use]
    pub fn operations_bytes(&self) -> usize {
        translate::max_ops_in_all(self.max_txn_ops) * OPERATION_BYTES
    }
}

#[derive(Clone, Debug)]
pub(super) struct KvService {
    pub(super) context: ClientContext,
    pub(super) answers: Answers,
}

impl KvService {
    /// Validates the command, proposes it, and returns its answer with a full header.
    async fn propose<T>(
        &self,
        caller: &Caller,
        op: KvOp,
        small: impl FnOnce(OpResponse, pb::ResponseHeader) -> Option<T>,
    ) -> Result<Reply<T>, ClientError> {
        let command = Command::new(op);
        mvcc::validate_within(&command, self.context.capacity.max_txn_ops)?;
        let node = self.context.serving()?;
        let slot = match &command.op {
            Some(op) => self.answers.slot_for(op).await?,
            None => None,
        };
        let answer = self.context.propose_valid(&node, caller, command).await?;
        let header = header(&node.status(), answer.revision);
        self.answers
            .reply(answer.result?, header, self.answers.limits.large.slot_after_commit(slot), small)
            .await
    }

    /// The published view that the rule lets the caller read, and the header of answers from it.
    ///
    /// It needs no entry in the log, and no leader if it is serializable.
    async fn read(
        &self,
        node: &NodeHandle,
        caller: &Caller,
        serializable: bool,
        rule: impl Fn(&View, Option<&Principal>) -> Allowed,
    ) -> Result<(Arc<Published>, pb::ResponseHeader), ClientError> {
        let published = self.context.authorized_view(node, caller, serializable, rule).await?;
        let header = header(&node.status(), published.kv.revision().0);
        Ok((published, header))
    }

    async fn look_up(
        &self,
        node: &NodeHandle,
        caller: &Caller,
        serializable: bool,
        range: mvcc::Range,
    ) -> Result<(OpAnswer, pb::ResponseHeader), ClientError> {
        let (published, header) = self
            .read(node, caller, serializable, |view, who| may_read(view.auth(), who, &range.range))
            .await?;
        Ok((OpAnswer::Range(Box::new(published.kv.lookup(range)?)), header))
    }
}

/// Refuses what etcd does not answer as a stream: an order or a choice that needs all rows.
///
/// As there, a target without an order is no order for this check, but sorts the answer.
fn check_streamed(range: &mvcc::Range) -> Result<(), ClientError> {
    match (range.order(), range.target()) {
        (SortOrder::None, _) | (SortOrder::Ascend, SortTarget::Key) => {}
        (SortOrder::Ascend | SortOrder::Descend, _) => return Err(ClientError::StreamSorted),
    }
    if range.has_filters() { Err(ClientError::StreamFiltered) } else { Ok(()) }
}

/// The gRPC methods.
impl KvService {
    /// Routes a request of at most `limit` bytes to its handler.
    pub(super) fn call(self: Arc<Self>, request: http::Request<Body>, limit: usize) -> Pending {
        match request.uri().path() {
            "/etcdserverpb.KV/Range" => unary(request, limit, |request| self.range(request)),
            "/etcdserverpb.KV/Put" => unary(request, limit, |request| self.put(request)),
            "/etcdserverpb.KV/Txn" => unary(request, limit, |request| self.txn(request)),
            "/etcdserverpb.KV/DeleteRange" => unary(request, limit, |request| self.delete_range(request)),
            "/etcdserverpb.KV/Compact" => unary(request, limit, |request| self.compact(request)),
            "/etcdserverpb.KV/RangeStream" => {
                server_streaming(request, limit, |request| self.range_stream(request))
            }
            path => {
                let status = methods::not_served(path, "the KV service has no such method");
                Box::pin(std::future::ready(Outgoing::from(status)))
            }
        }
    }

    async fn range(
        self: Arc<Self>,
        request: Request<pb::RangeRequest>,
    ) -> Result<Reply<pb::RangeResponse>, Status> {
        let caller = Caller::of(&request);
        let request = self.context.take(request)?;
        let serializable = request.serializable;
        let range = translate::range(request);
        mvcc::validate_range(&range).map_err(ClientError::from)?;
        let node = self.context.serving()?;
        let (answer, header) = self.look_up(&node, &caller, serializable, range).await?;
        Ok(self
            .answers
            .reply(answer, header, self.answers.limits.large.slot(), translate::range_answer)
            .await?)
    }

    async fn range_stream(
        self: Arc<Self>,
        request: Request<pb::RangeRequest>,
    ) -> Result<Reply<Vec<pb::RangeStreamResponse>>, Status> {
        let caller = Caller::of(&request);
        let request = self.context.take(request)?;
        let serializable = request.serializable;
        let range = translate::range(request);
        mvcc::validate_range(&range).map_err(ClientError::from)?;
        check_streamed(&range)?;
        let node = self.context.serving()?;
        let (answer, header) = self.look_up(&node, &caller, serializable, range).await?;
        Ok(self.answers.reply_in_parts(answer, header, node).await?)
    }

    async fn put(
        self: Arc<Self>,
        request: Request<pb::PutRequest>,
    ) -> Result<Reply<pb::PutResponse>, Status> {
        let caller = Caller::of(&request);
        let request = self.context.take(request)?;
        Ok(self.propose(&caller, KvOp::Put(translate::put(request)), translate::put_answer).await?)
    }

    async fn delete_range(
        self: Arc<Self>,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Reply<pb::DeleteRangeResponse>, Status> {
        let caller = Caller::of(&request);
        let request = self.context.take(request)?;
        let op = KvOp::DeleteRange(translate::delete_range(request));
        Ok(self.propose(&caller, op, translate::delete_range_answer).await?)
    }

    async fn txn(
        self: Arc<Self>,
        request: Request<pb::TxnRequest>,
    ) -> Result<Reply<pb::TxnResponse>, Status> {
        let memory = CallMemory::of(&request);
        let caller = Caller::of(&request);
        let request = self.context.take(request)?;
        let serializable = translate::is_serializable(&request);
        let txn = translate::txn(request, self.context.capacity.max_txn_ops)?;
        // An operation of ten bytes takes much more while its answer waits for a slot.
        self.context.reserve(&memory, txn.operations() * OPERATION_BYTES)?;
        if !txn.is_read_only() {
            return Ok(self.propose(&caller, KvOp::Txn(txn), translate::txn_answer).await?);
        }
        let command = Command::new(KvOp::Txn(txn));
        mvcc::validate_within(&command, self.context.capacity.max_txn_ops).map_err(ClientError::from)?;
        let Some(KvOp::Txn(txn)) = command.op else { return Err(ClientError::Mismatched.into()) };
        let node = self.context.serving()?;
        let (published, header) =
            self.read(&node, &caller, serializable, |view, who| view.authorize_txn(who, &txn)).await?;
        let answer = self.answers.read_only_txn(published, txn).await?;
        Ok(self
            .answers
            .reply(answer, header, self.answers.limits.large.slot(), translate::txn_answer)
            .await?)
    }

    async fn compact(
        self: Arc<Self>,
        request: Request<pb::CompactionRequest>,
    ) -> Result<Reply<pb::CompactionResponse>, Status> {
        let caller = Caller::of(&request);
        // `physical` asks to wait until the space is free: here a compaction is done when it is applied.
        let revision = request.into_inner().revision;
        let done = |_, header| Some(pb::CompactionResponse { header: Some(header) });
        Ok(self.propose(&caller, KvOp::Compact(mvcc::Compact { revision }), done).await?)
    }
}
