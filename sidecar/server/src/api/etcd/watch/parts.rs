//! The encoding of one event, and a large event on its way: its values are copied as the client reads.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::BytesMut;
use outrigger_core::mvcc::Pair;
use outrigger_core::values::{Access, Unreadable};
use outrigger_core::watch::{Event, EventKind};
use outrigger_proto::{Message as _, mvccpb};
use prost::encoding::{WireType, encode_key, encode_varint};

use crate::api::etcd::limits::{HeldValues, Unsent};

/// Fields of `mvccpb.Event`.
const KV: u32 = 2;
const PREV_KV: u32 = 3;

/// Appends the encoded event up to the value of `kv`, which is its pair.
pub(super) fn begin(event: &Event, kv: &Pair<'_>, out: &mut BytesMut) {
    let kind = match event.kind() {
        EventKind::Put => mvccpb::event::EventType::Put,
        EventKind::Delete => mvccpb::event::EventType::Delete,
    };
    mvccpb::Event { r#type: kind as i32, ..mvccpb::Event::default() }.encode_raw(out);
    begin_pair(KV, kv, out);
}

/// Appends the pair before the event up to its value.
pub(super) fn begin_before(before: &Pair<'_>, out: &mut BytesMut) {
    begin_pair(PREV_KV, before, out);
}

fn begin_pair(number: u32, pair: &Pair<'_>, out: &mut BytesMut) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(pair.encoded_len() as u64, out);
    pair.encode_up_to_value(out);
}

/// Why encoding stops before the end of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Pause {
    /// The piece has reached its size.
    Full,
    /// The length of the message is not known yet, and other tasks are due.
    Measuring,
    /// The next value must be read from the disk.
    Cold,
    /// The next value cannot be read, so the stream ends. Skipping the event would hide a write.
    Failed(Unreadable),
}

impl From<Unreadable> for Pause {
    fn from(error: Unreadable) -> Self {
        Self::Failed(error)
    }
}

/// What is left of an encoded event.
#[derive(Debug, Default)]
pub(super) struct Parts(VecDeque<Unsent>);

impl Parts {
    /// The whole event. Reads no value.
    pub(super) fn of(event: &Event, prev_kv: bool, held: &Arc<HeldValues>) -> Self {
        let (kv, before) = event.pairs();
        let mut head = BytesMut::new();
        begin(event, &kv, &mut head);
        let mut parts = VecDeque::from([Unsent::Bytes(head.split().freeze()), held.open(&kv)]);
        if let Some(before) = before.filter(|_| prev_kv) {
            begin_before(&before, &mut head);
            parts.extend([Unsent::Bytes(head.freeze()), held.open(&before)]);
        }
        Self(parts)
    }

    /// Appends what is left to `out`, until that has `limit` bytes.
    pub(super) fn write(&mut self, out: &mut BytesMut, limit: usize, access: Access) -> Result<(), Pause> {
        while let Some(part) = self.0.front_mut() {
            if part.remaining() == 0 {
                self.0.pop_front();
            } else if out.len() >= limit {
                return Err(Pause::Full);
            } else {
                let bytes = part.take(limit - out.len(), access)?.ok_or(Pause::Cold)?;
                out.extend_from_slice(&bytes);
            }
        }
        Ok(())
    }
}
