//! A range's answer as a stream of messages, each with the next pairs; merged in their order, they are what `Range` answers.
//!
//! A message is encoded when the one before was taken, from the newest state as of the answer's revision. So a client that reads slowly
//! keeps no old state in memory, and a compaction of that revision ends its stream, as in etcd.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::{Buf as _, Bytes, BytesMut};
use outrigger_core::error::Refusal;
use outrigger_core::mvcc::{Paused, Selection, View};
use outrigger_core::values::Unreadable;
use outrigger_proto::etcdserverpb as pb;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};

use super::message::{RANGE_KVS, SHARED_BYTES, nested_len, put_pair, put_prefix, take_bytes};
use super::stream::{PIECE_BYTES, Source};
use super::{Answers, ClientError};
use crate::api::etcd::limits::{HeldValues, Unsent};
use crate::handle::inbox::NodeHandle;

/// Pairs of the first message: clients get something early (etcd's number).
const FIRST_PAIRS: usize = 10;
/// The field of `RangeStreamResponse`.
const RANGE_RESPONSE: u32 = 1;
/// The most that stands before the fields of a message's `RangeResponse`: gRPC's prefix, and a field's key and length.
const HEAD_BYTES: usize = 5 + 1 + 5;

/// The messages that are still to be sent.
#[derive(Debug)]
pub(super) struct Chunks {
    /// `None` after the last message.
    rest: Option<Paused>,
    /// What is left of the present message.
    unsent: VecDeque<Unsent>,
    /// The most pairs in the next message.
    pairs: usize,
    header: pb::ResponseHeader,
    node: Arc<NodeHandle>,
}

/// An answer of `Range` in parts, for one that is in memory already.
pub(super) fn split(mut answer: pb::RangeResponse) -> Vec<pb::RangeStreamResponse> {
    let rest = answer.kvs.split_off(answer.kvs.len().min(FIRST_PAIRS));
    let mut parts = Vec::new();
    if !rest.is_empty() {
        let kvs = std::mem::replace(&mut answer.kvs, rest);
        parts.push(pb::RangeResponse { kvs, ..pb::RangeResponse::default() });
    }
    parts.push(answer);
    parts.into_iter().map(|part| pb::RangeStreamResponse { range_response: Some(part) }).collect()
}

impl Chunks {
    pub(super) fn new(answer: Paused, header: pb::ResponseHeader, node: Arc<NodeHandle>) -> Self {
        Self { rest: Some(answer), unsent: VecDeque::new(), pairs: FIRST_PAIRS, header, node }
    }

    /// Encodes the next message, unless the present one is unfinished.
    fn advance(&mut self, view: &View, held: &Arc<HeldValues>) -> Result<(), ClientError> {
        let Some(rest) = self.rest.take_if(|_| self.unsent.is_empty()) else { return Ok(()) };
        let mut selection = rest.resume(view)?;
        self.unsent = encode(&mut selection, self.pairs, self.header, held)?;
        self.pairs = usize::MAX;
        self.rest = (!selection.is_over()).then(|| selection.pause());
        Ok(())
    }

    /// The rest of the present message, or the next part of its large value.
    fn take(&mut self) -> Result<Vec<Bytes>, Unreadable> {
        let mut chunks = Vec::new();
        while let Some(unsent) = self.unsent.front_mut() {
            chunks.push(unsent.take_chunk(PIECE_BYTES)?);
            if unsent.remaining() > 0 {
                break;
            }
            self.unsent.pop_front();
        }
        Ok(chunks)
    }
}

impl Source for Chunks {
    fn is_over(&self) -> bool {
        self.rest.is_none() && self.unsent.is_empty()
    }

    async fn next(mut self, answers: &Answers) -> Result<(Self, Vec<Bytes>), ClientError> {
        let published = self.node.view().await.ok_or(Refusal::Stopped)?;
        let held = Arc::clone(&answers.limits.held_values);
        // The end of a message is sent on its own, because the next message may fail.
        let pieces = if self.unsent.is_empty() { answers.pieces_in_a_turn() } else { 1 };
        let encode = move || {
            let mut chunks = Vec::new();
            for _ in 0..pieces {
                self.advance(&published.kv, &held)?;
                chunks.extend(self.take()?);
            }
            Ok((self, chunks))
        };
        answers.limits.encoders.run(encode).await?
    }
}

/// Encodes a message with the next pairs, at most `pairs`; the last one has the header and the numbers, too.
///
/// A value that is too large to be copied ends the message, so that everything before it is one buffer.
fn encode(
    selection: &mut Selection,
    mut pairs: usize,
    header: pb::ResponseHeader,
    held: &Arc<HeldValues>,
) -> Result<VecDeque<Unsent>, Unreadable> {
    let mut out = BytesMut::with_capacity(PIECE_BYTES + SHARED_BYTES);
    out.resize(HEAD_BYTES, 0);
    let mut shared = None;
    selection.read_next(|pair| {
        shared = put_pair(RANGE_KVS, pair, held, &mut out)?;
        pairs -= 1;
        let is_full = shared.is_some() || pairs == 0 || out.len() >= PIECE_BYTES;
        Ok(if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    let mut end = BytesMut::new();
    if selection.is_over() {
        let (more, count) = (selection.more(), selection.count());
        let last = pb::RangeResponse { header: Some(header), kvs: Vec::new(), more, count };
        last.encode_raw(if shared.is_some() { &mut end } else { &mut out });
    }
    let len = out.len() - HEAD_BYTES + shared.as_ref().map_or(0, Unsent::remaining) + end.len();
    let mut head = BytesMut::with_capacity(HEAD_BYTES);
    put_prefix(nested_len(RANGE_RESPONSE, len), &mut head);
    encode_key(RANGE_RESPONSE, WireType::LengthDelimited, &mut head);
    encode_varint(len as u64, &mut head);
    // The head's length is known last, so it is written to the end of the room that was left for it.
    out.advance(HEAD_BYTES - head.len());
    out.iter_mut().zip(&head).for_each(|(place, byte)| *place = *byte);
    let end = (!end.is_empty()).then(|| Unsent::Bytes(end.freeze()));
    Ok([Some(Unsent::Bytes(take_bytes(&mut out))), shared, end].into_iter().flatten().collect())
}
