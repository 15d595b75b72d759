//! Answers whose size the client decides: other threads evaluate and encode them, and they are sent in pieces.
//!
//! The thread that serves connections also runs consensus, so it encodes only small answers. Each large one needs a slot,
//! and has a few pieces of [`stream::PIECE_BYTES`] in memory. A command whose answer may be large gets its slot before it is
//! proposed, so that the answer to a committed command is never refused.

mod chunks;
mod message;
mod stream;

use std::sync::Arc;

use outrigger_core::mvcc::{Effort, KvOp, OpAnswer, OpResponse, Selection, Txn, TxnOp};
use outrigger_proto::etcdserverpb as pb;

use super::errors::ClientError;
use super::limits::{PortLimits, ResponseSlot, Workers};
use super::translate;
use crate::handle::inbox::NodeHandle;
use crate::handle::publication::Published;
use chunks::Chunks;
use message::Message;
pub(super) use stream::{Streamed, patience};

/// Answers up to this size are encoded at once, on the calling thread.
const SMALL: Effort = Effort { rows: 64, bytes: 32 << 10 };
/// Answers up to this size do not wait even while clients leave many answers unread.
const TINY: Effort = Effort { rows: 1, bytes: 1 << 10 };
/// While at most [`FEW_RESPONSES`] large responses are in flight, the blocking pool encodes this many pieces at a time, which saves
/// thread wake-ups.
const PIECES_OF_FEW: usize = 4;
/// At most this many responses hold more pieces than the memory budget counts. The excess is under 1 MiB in total.
const FEW_RESPONSES: usize = 2;
/// gRPC gives a message's length in 32 bits.
const MAX_MESSAGE_BYTES: usize = u32::MAX as usize;

/// What a KV handler returns.
#[derive(Debug)]
pub(super) enum Reply<T> {
    /// The whole response, which is encoded at once.
    Small(T),
    /// The response is encoded while the client reads it.
    Large(Streamed),
}

/// Turns the keyspace's answers into responses.
#[derive(Clone, Debug)]
pub(super) struct Answers {
    pub(super) limits: Arc<PortLimits>,
}

impl Answers {
    /// Takes a slot for a command that is about to be proposed, if its answer may be large.
    ///
    /// # Errors
    /// `TooManyRequests` when no slot is free in time.
    pub(super) async fn slot_for(&self, op: &KvOp) -> Result<Option<ResponseSlot>, ClientError> {
        if may_be_large(op) { self.limits.large.slot().await.map(Some) } else { Ok(None) }
    }

    /// The reply with this answer: converted by `small` if it is small, else encoded while it is sent, in the slot
    /// from `slot`.
    ///
    /// # Errors
    /// `Mismatched` when the answer is of another kind than `small` takes; `AnswerTooLarge` for more than 4 GiB; those of
    /// `slot`.
    pub(super) async fn reply<T>(
        &self,
        answer: OpAnswer,
        header: pb::ResponseHeader,
        slot: impl Future<Output = Result<ResponseSlot, ClientError>>,
        small: impl FnOnce(OpResponse, pb::ResponseHeader) -> Option<T>,
    ) -> Result<Reply<T>, ClientError> {
        if self.is_small(&answer).await {
            return small(self.whole(answer).await?, header).map(Reply::Small).ok_or(ClientError::Mismatched);
        }
        let slot = slot.await?;
        let message = Box::pin(evaluate(&self.limits.evaluators, answer, header)).await?;
        if message.len() > MAX_MESSAGE_BYTES {
            return Err(ClientError::AnswerTooLarge);
        }
        Ok(Reply::Large(stream::start(self.clone(), message.framed(), slot)))
    }

    /// The reply with a range's answer in parts, which `node` gives the states for.
    ///
    /// # Errors
    /// `TooManyRequests` when no slot is free in time; `Mismatched` when the answer is no range's.
    pub(super) async fn reply_in_parts(
        &self,
        answer: OpAnswer,
        header: pb::ResponseHeader,
        node: Arc<NodeHandle>,
    ) -> Result<Reply<Vec<pb::RangeStreamResponse>>, ClientError> {
        if self.is_small(&answer).await {
            let whole =
                translate::range_answer(self.whole(answer).await?, header).ok_or(ClientError::Mismatched)?;
            return Ok(Reply::Small(chunks::split(whole)));
        }
        let OpAnswer::Range(lookup) = answer else { return Err(ClientError::Mismatched) };
        let slot = self.limits.large.slot().await?;
        let selected = self.limits.evaluators.run(|| lookup.select().map(Selection::pause)).await??;
        Ok(Reply::Large(stream::start(self.clone(), Chunks::new(selected, header, node), slot)))
    }

    /// Decides the compares of a read-only transaction: on this thread, unless a value must be read from the disk.
    ///
    /// # Errors
    /// The keyspace's refusal; `Stopped` when the member stops.
    pub(super) async fn read_only_txn(
        &self,
        published: Arc<Published>,
        txn: Txn,
    ) -> Result<OpAnswer, ClientError> {
        if let Some(answer) = published.kv.try_txn(&txn) {
            return Ok(answer?);
        }
        Ok(Box::pin(self.limits.value_readers.run(move || published.kv.txn(&txn))).await??)
    }

    /// Evaluates a small answer: on this thread, unless a value must be read from the disk.
    async fn whole(&self, answer: OpAnswer) -> Result<OpResponse, ClientError> {
        match answer.try_whole() {
            Some(whole) => Ok(whole),
            None => Ok(Box::pin(self.limits.value_readers.run(|| answer.whole())).await??),
        }
    }

    /// Whether the answer is encoded at once; if so, it waits while clients leave much unread.
    async fn is_small(&self, answer: &OpAnswer) -> bool {
        let is_small = answer.within(SMALL).is_some();
        if is_small && self.limits.load.is_high() && answer.within(TINY).is_none() {
            Box::pin(self.limits.load.lowered()).await;
        }
        is_small
    }

    /// How many pieces the next turn may encode.
    fn pieces_in_a_turn(&self) -> usize {
        if self.limits.large.in_flight() <= FEW_RESPONSES { PIECES_OF_FEW } else { 1 }
    }
}

/// Evaluates an answer.
///
/// Each operation of a large transaction has a turn of its own, so that other answers are evaluated in between. When the
/// client disconnects, evaluation stops at the next turn.
async fn evaluate(
    workers: &Workers,
    answer: OpAnswer,
    header: pb::ResponseHeader,
) -> Result<Message, ClientError> {
    if answer.within(SMALL).is_none()
        && let OpAnswer::Txn { succeeded, answers } = answer
    {
        let mut message = Message::txn(succeeded, header);
        for (revision, answer) in answers {
            let (field, header) = message::operation(revision, &answer);
            message.operation(field, Box::pin(evaluate(workers, answer, header)).await?);
        }
        return Ok(message);
    }
    Ok(workers.run(move || Message::answer(answer, header)).await??)
}

/// Whether the answer may hold more than a few pairs.
///
/// Operations on single keys do not count: each returns at most one value, which is not read before it is sent.
fn may_be_large(op: &KvOp) -> bool {
    match op {
        KvOp::DeleteRange(delete) => delete.prev_kv && !delete.range.end.is_empty(),
        KvOp::Txn(txn) => may_read_much(txn),
        KvOp::Put(_)
        | KvOp::Compact(_)
        | KvOp::AutoCompact(_)
        | KvOp::LeaseGrant(_)
        | KvOp::LeaseRevoke(_)
        | KvOp::SetAlarm(_)
        | KvOp::AppCommand(_)
        | KvOp::AppBatch(_)
        | KvOp::RememberKeys(_)
        | KvOp::Amend(_)
        | KvOp::SetAppLimit(_)
        | KvOp::Auth(_)
        | KvOp::SkipApp(_)
        | KvOp::DeclareLoss(_)
        | KvOp::SetAppVersion(_)
        | KvOp::SaveApp(_) => false,
    }
}

fn may_read_much(txn: &Txn) -> bool {
    txn.success.iter().chain(&txn.failure).any(|operation| match &operation.op {
        Some(TxnOp::Range(range)) => !range.count_only && !range.range.end.is_empty(),
        Some(TxnOp::DeleteRange(delete)) => delete.prev_kv && !delete.range.end.is_empty(),
        Some(TxnOp::Txn(inner)) => may_read_much(inner),
        Some(TxnOp::Put(_)) | None => false,
    })
}

#[cfg(test)]
mod tests;
