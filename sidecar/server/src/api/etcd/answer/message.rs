//! An answer between the key space and the connection: its length is known, but its rows are not encoded yet.
//!
//! gRPC sends the length before a message, and protobuf before each nested one. Both are computed from the rows; then
//! the message is encoded in pieces, so that a large answer is never whole in memory. Fields with pairs are written
//! last, which is allowed: decoders accept fields in any order.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use outrigger_core::mvcc::{Lookup, OpAnswer, Pair, Selection};
use outrigger_core::types::Revision;
use outrigger_core::values::Unreadable;
use outrigger_proto::etcdserverpb as pb;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};

use super::stream::{PIECE_BYTES, Source};
use super::{Answers, ClientError, translate};
use crate::api::etcd::limits::{HeldValues, Unsent};

/// Fields of the protocol that hold pairs, or messages with pairs in them.
pub(super) const RANGE_KVS: u32 = 2;
const PUT_PREV_KV: u32 = 2;
const DELETE_PREV_KVS: u32 = 3;
const TXN_RESPONSES: u32 = 3;
/// A list of up to this many rows is kept until it is sent, because making it again scans the whole range.
const KEPT_ROWS: usize = 1024;
/// A value of at least this size is not copied into a piece, but sent on its own.
pub(super) const SHARED_BYTES: usize = 16 << 10;

/// A message that is encoded as it is read.
#[derive(Debug, Default)]
pub(super) struct Message {
    parts: VecDeque<Part>,
    bytes: usize,
}

#[derive(Debug)]
enum Part {
    Encoded(BytesMut),
    Pairs {
        field: u32,
        pairs: Pairs,
    },
    /// The large value of the pair that was encoded last.
    Value(Unsent),
}

#[derive(Debug)]
enum Pairs {
    Selected(Selection),
    /// A range with a long list of rows: it is evaluated again when it is sent, so that only one such list is in
    /// memory.
    Later(Box<Lookup>),
}

impl Message {
    /// The answer of a command or of a read-only transaction, with its ranges evaluated.
    pub(super) fn answer(answer: OpAnswer, header: pb::ResponseHeader) -> Result<Self, Unreadable> {
        Ok(match answer {
            OpAnswer::Done | OpAnswer::Accepted(_) => Self::of(&header),
            OpAnswer::Range(lookup) => {
                let again = lookup.is_listed().then(|| lookup.clone());
                let selection = lookup.select()?;
                let later = again.filter(|_| selection.listed_rows() > KEPT_ROWS);
                let mut message = Self::of(&range_without_pairs(&selection, header));
                message.pairs(RANGE_KVS, &selection)?;
                message.then(RANGE_KVS, later.map_or_else(|| Pairs::Selected(selection), Pairs::Later));
                message
            }
            OpAnswer::Put { before } => {
                let mut message = Self::of(&pb::PutResponse { header: Some(header), prev_kv: None });
                message.pairs(PUT_PREV_KV, &before)?;
                message.then(PUT_PREV_KV, Pairs::Selected(before));
                message
            }
            OpAnswer::DeleteRange { deleted, before } => {
                let head = pb::DeleteRangeResponse { header: Some(header), deleted, prev_kvs: Vec::new() };
                let mut message = Self::of(&head);
                message.pairs(DELETE_PREV_KVS, &before)?;
                message.then(DELETE_PREV_KVS, Pairs::Selected(before));
                message
            }
            OpAnswer::Txn { succeeded, answers } => {
                let mut message = Self::txn(succeeded, header);
                for (revision, answer) in answers {
                    let (field, header) = operation(revision, &answer);
                    message.operation(field, Self::answer(answer, header)?);
                }
                message
            }
        })
    }

    /// A transaction's response without its operations.
    pub(super) fn txn(succeeded: bool, header: pb::ResponseHeader) -> Self {
        Self::of(&pb::TxnResponse { header: Some(header), succeeded, responses: Vec::new() })
    }

    /// Appends an operation's answer to a transaction's.
    pub(super) fn operation(&mut self, field: u32, answer: Self) {
        let mut response = Self::default();
        response.nested(field, answer);
        self.nested(TXN_RESPONSES, response);
    }

    fn of(head: &impl prost::Message) -> Self {
        let mut message = Self::default();
        message.encode(|out| head.encode_raw(out));
        message
    }

    /// The number of bytes that were not taken yet.
    pub(super) const fn len(&self) -> usize {
        self.bytes
    }

    /// The message behind gRPC's prefix.
    pub(super) fn framed(mut self) -> Self {
        let mut prefix = BytesMut::with_capacity(5);
        put_prefix(self.bytes, &mut prefix);
        self.bytes += prefix.len();
        self.parts.push_front(Part::Encoded(prefix));
        self
    }

    /// The next chunks, with about `max_bytes` together; empty at the end.
    ///
    /// The last pair may exceed `max_bytes`. May block.
    pub(super) fn take(
        &mut self,
        max_bytes: usize,
        held: &Arc<HeldValues>,
    ) -> Result<Vec<Bytes>, Unreadable> {
        let mut out = BytesMut::with_capacity(self.bytes.min(max_bytes).min(PIECE_BYTES) + SHARED_BYTES);
        let mut chunks = Vec::new();
        let mut taken = 0;
        while taken < max_bytes
            && let Some(part) = self.parts.pop_front()
        {
            match part {
                Part::Encoded(bytes) => {
                    taken += bytes.len();
                    out.extend_from_slice(&bytes);
                }
                Part::Pairs { field, pairs } => {
                    let mut selection = match pairs {
                        Pairs::Selected(selection) => selection,
                        Pairs::Later(lookup) => lookup.select()?,
                    };
                    let mut large = None;
                    selection.read_next(|pair| {
                        large = put_pair(field, pair, held, &mut out)?;
                        taken += nested_len(field, pair.encoded_len())
                            - large.as_ref().map_or(0, Unsent::remaining);
                        let has_room = large.is_none() && taken < max_bytes;
                        Ok(if has_room { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
                    })?;
                    if !selection.is_over() {
                        self.parts.push_front(Part::Pairs { field, pairs: Pairs::Selected(selection) });
                    }
                    if let Some(value) = large {
                        self.parts.push_front(Part::Value(value));
                    }
                }
                Part::Value(mut value) => {
                    let chunk = value.take_chunk(PIECE_BYTES)?;
                    taken += chunk.len();
                    if !out.is_empty() {
                        chunks.push(take_bytes(&mut out));
                    }
                    chunks.push(chunk);
                    if value.remaining() > 0 {
                        self.parts.push_front(Part::Value(value));
                    }
                }
            }
        }
        if !out.is_empty() {
            chunks.push(take_bytes(&mut out));
        }
        self.bytes = self.bytes.saturating_sub(taken);
        Ok(chunks)
    }

    /// Appends encoded bytes.
    fn encode(&mut self, encode: impl FnOnce(&mut BytesMut)) {
        if !matches!(self.parts.back(), Some(Part::Encoded(_))) {
            self.parts.push_back(Part::Encoded(BytesMut::new()));
        }
        if let Some(Part::Encoded(out)) = self.parts.back_mut() {
            let before = out.len();
            encode(out);
            self.bytes += out.len() - before;
        }
    }

    /// Adds the encoded length of the pairs to the message's length.
    ///
    /// Values in damaged files are read now: gRPC clients hide a status that arrives in the middle of a message.
    fn pairs(&mut self, field: u32, selection: &Selection) -> Result<(), Unreadable> {
        let mut outcome = Ok(());
        selection.each(|pair| {
            self.bytes += nested_len(field, pair.encoded_len());
            if outcome.is_ok() && pair.is_suspect() {
                outcome = pair.value().map(drop);
            }
        });
        outcome
    }

    fn then(&mut self, field: u32, pairs: Pairs) {
        self.parts.push_back(Part::Pairs { field, pairs });
    }

    fn nested(&mut self, field: u32, inner: Self) {
        self.encode(|out| {
            encode_key(field, WireType::LengthDelimited, out);
            encode_varint(inner.bytes as u64, out);
        });
        self.bytes += inner.bytes;
        for part in inner.parts {
            match (part, self.parts.back_mut()) {
                (Part::Encoded(bytes), Some(Part::Encoded(out))) => out.extend_from_slice(&bytes),
                (part, _) => self.parts.push_back(part),
            }
        }
    }
}

fn range_without_pairs(selection: &Selection, header: pb::ResponseHeader) -> pb::RangeResponse {
    let (more, count) = (selection.more(), selection.count());
    pb::RangeResponse { header: Some(header), kvs: Vec::new(), more, count }
}

/// The field of `ResponseOp` that holds the answer to an operation of a transaction, and this answer's header.
pub(super) fn operation(revision: Revision, answer: &OpAnswer) -> (u32, pb::ResponseHeader) {
    let field = match answer {
        OpAnswer::Range(_) | OpAnswer::Done | OpAnswer::Accepted(_) => 1,
        OpAnswer::Put { .. } => 2,
        OpAnswer::DeleteRange { .. } => 3,
        OpAnswer::Txn { .. } => 4,
    };
    (field, translate::operation_header(revision, matches!(answer, OpAnswer::Txn { .. })))
}

impl Source for Message {
    fn is_over(&self) -> bool {
        self.bytes == 0 || self.parts.is_empty()
    }

    async fn next(mut self, answers: &Answers) -> Result<(Self, Vec<Bytes>), ClientError> {
        let (held, pieces) = (Arc::clone(&answers.limits.held_values), answers.pieces_in_a_turn());
        let encode = move || {
            let piece = |_| (!self.is_over()).then(|| self.take(PIECE_BYTES, &held));
            let chunks = (0..pieces).map_while(piece).collect::<Result<Vec<_>, _>>()?;
            Ok((self, chunks.into_iter().flatten().collect()))
        };
        answers.limits.encoders.run(encode).await?
    }
}

/// Writes what gRPC has before a message of this length.
pub(super) fn put_prefix(len: usize, out: &mut BytesMut) {
    out.put_u8(0);
    out.put_u32(u32::try_from(len).unwrap_or(u32::MAX));
}

/// Takes what was encoded, without much room behind it: it stays in memory until the client has read it.
pub(super) fn take_bytes(out: &mut BytesMut) -> Bytes {
    if out.len() >= out.capacity() / 2 {
        return out.split().freeze();
    }
    let bytes = Bytes::copy_from_slice(out);
    out.clear();
    bytes
}

/// The length of a field with a nested message of this length.
pub(super) const fn nested_len(field: u32, len: usize) -> usize {
    key_len(field) + encoded_len_varint(len as u64) + len
}

/// Encodes a pair as a field.
///
/// Returns the value if it is so large that it is not copied: it follows what `out` has now.
pub(super) fn put_pair(
    field: u32,
    pair: &Pair<'_>,
    held: &Arc<HeldValues>,
    out: &mut BytesMut,
) -> Result<Option<Unsent>, Unreadable> {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(pair.encoded_len() as u64, out);
    pair.encode_up_to_value(out);
    if pair.value_len() >= SHARED_BYTES {
        return Ok(Some(held.open(pair)));
    }
    out.extend_from_slice(pair.value()?);
    Ok(None)
}
