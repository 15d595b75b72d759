//! A response of a watch as its client gets it.
//!
//! A message is everything but its events, followed by the events: encoded fields are joined by writing one behind the other. So an
//! event is encoded once for all its watchers. A response may have the events of a deletion of a million keys, and a value may have
//! megabytes, so a large message is never whole in memory: its length is computed from the rows of the key space, and then it is
//! encoded as its client reads it.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{BufMut as _, BytesMut};
use outrigger_core::mvcc::{EventPart, StoredValue};
use outrigger_core::status::NodeStatus;
use outrigger_core::values::{Access, NoCopy};
use outrigger_core::watch::{Event, EventKind, Events, Refusal, Response};
use outrigger_proto::{Message as _, etcdserverpb as pb};
use prost::encoding::{encode_varint, encoded_len_varint};

use super::parts::{self, Parts, Pause};
use crate::api::etcd::context::header;
use crate::api::etcd::limits::HeldValues;

/// The id in responses that are not about one watcher.
const NO_WATCHER: i64 = -1;
/// A response of a watcher that agrees to it is sent in parts below this size (etcd's request limit and its overhead).
const FRAGMENT_BYTES: usize = (1536 + 512) << 10;
/// Events of this size in memory are encoded at once.
const SMALL_BYTES: usize = 8 << 10;
/// Encoded events are kept for other watchers up to this size of a response: a client that stops reading in the middle keeps them.
const SHARED_BYTES: usize = 1 << 20;
/// Events whose lengths are computed at once: a deletion may have millions, and consensus waits meanwhile.
const MEASURED_AT_ONCE: usize = 4096;
/// The key of the field `events`: number 11, with a length.
const EVENTS: u8 = 11 << 3 | 2;

/// The encoded header that responses of the same revision share.
#[derive(Debug)]
pub(super) struct Header {
    status: Arc<NodeStatus>,
    revision: i64,
    encoded: Vec<u8>,
}

impl Header {
    pub(super) const fn new(status: Arc<NodeStatus>) -> Self {
        Self { status, revision: 0, encoded: Vec::new() }
    }

    /// Takes the node's present status for the next headers.
    pub(super) fn update(&mut self, status: Arc<NodeStatus>) {
        if !Arc::ptr_eq(&self.status, &status) {
            *self = Self::new(status);
        }
    }

    fn of(&mut self, revision: i64) -> &[u8] {
        if self.encoded.is_empty() || self.revision != revision {
            let header = Some(header(&self.status, revision));
            self.revision = revision;
            self.encoded.clear();
            pb::WatchResponse { header, ..pb::WatchResponse::default() }.encode_raw(&mut self.encoded);
        }
        &self.encoded
    }
}

/// Appends the response to `out`; gives back one that is large or needs the disk, which is not encoded yet.
///
/// `cancel_reason` replaces the reason of the hub.
pub(super) fn encode(
    response: Response,
    cancel_reason: Option<String>,
    header: &mut Header,
    out: &mut BytesMut,
) -> Option<Message> {
    let (revision, mut head) = match &response {
        Response::Created { id, revision } => (revision.0, pb::WatchResponse { created: true, ..of(*id) }),
        Response::Refused { revision, refusal } => {
            let cancel_reason = reason(*refusal).to_owned();
            let head = pb::WatchResponse { created: true, canceled: true, cancel_reason, ..of(NO_WATCHER) };
            (revision.0, head)
        }
        Response::Canceled { id, revision } => (revision.0, pb::WatchResponse { canceled: true, ..of(*id) }),
        // As in etcd, the header of this one has no revision.
        Response::Compacted { id, compacted } => {
            (0, pb::WatchResponse { canceled: true, compact_revision: compacted.0, ..of(*id) })
        }
        Response::Progress { id, revision } => (revision.0, of(id.unwrap_or(NO_WATCHER))),
        Response::Events(events) => (events.revision.0, of(events.id)),
    };
    if let Some(reason) = cancel_reason {
        head.cancel_reason = reason;
    }
    let header = header.of(revision);
    let Response::Events(events) = response else {
        encode_small(header, &head, None, out);
        return None;
    };
    if events.size_bytes <= SMALL_BYTES && encode_small(header, &head, Some(&events), out) {
        return None;
    }
    let head = [header, &head.encode_to_vec()].concat();
    Some(Message {
        head,
        events,
        next: 0,
        part_end: 0,
        measured: None,
        without_previous: BTreeSet::new(),
        parts: Parts::default(),
    })
}

/// Appends a whole response unless that would block, and says whether it did.
fn encode_small(
    header: &[u8],
    head: &pb::WatchResponse,
    events: Option<&Events>,
    out: &mut BytesMut,
) -> bool {
    let start = out.len();
    out.put_bytes(0, PREFIX_BYTES);
    out.put_slice(header);
    head.encode_raw(out);
    if let Some(of) = events
        && of
            .events
            .iter()
            .any(|event| encode_event(event, of, of.prev_kv, Access::NonBlocking, out).is_err())
    {
        out.truncate(start);
        return false;
    }
    let len = out.len() - start - PREFIX_BYTES;
    if let Some(prefix) = out.get_mut(start + 1..start + PREFIX_BYTES) {
        prefix.copy_from_slice(&u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes());
    }
    true
}

/// gRPC's prefix of a message: a flag, and the length in four bytes.
const PREFIX_BYTES: usize = 5;

fn of(watch_id: i64) -> pb::WatchResponse {
    pb::WatchResponse { watch_id, ..pb::WatchResponse::default() }
}

/// A response that is encoded piece by piece.
#[derive(Debug)]
pub(super) struct Message {
    /// Everything but the events and the flag of a part.
    head: Vec<u8>,
    events: Events,
    /// The first event that is not encoded yet, and the end of the present part.
    next: usize,
    part_end: usize,
    /// While the next part is measured: its length so far, and the first event that is not in it.
    measured: Option<(usize, usize)>,
    /// The events whose previous value is gone. As after a compaction in etcd, they are sent without it.
    without_previous: BTreeSet<usize>,
    /// What is left of a large event.
    parts: Parts,
}

impl Message {
    /// Appends the rest of the message to `out`, until that has `limit` bytes.
    pub(super) fn encode(
        &mut self,
        out: &mut BytesMut,
        limit: usize,
        held: &Arc<HeldValues>,
        access: Access,
    ) -> Result<(), Pause> {
        loop {
            self.parts.write(out, limit, access)?;
            let Some(event) = self.events.events.get(self.next) else { return Ok(()) };
            if out.len() >= limit {
                return Err(Pause::Full);
            }
            if self.next == self.part_end {
                let measured = self.measure(access)?;
                self.begin_part(measured, out);
                continue;
            }
            let prev_kv = self.events.prev_kv && !self.without_previous.contains(&self.next);
            if event.is_small() {
                encode_event(event, &self.events, prev_kv, access, out)?;
            } else {
                begin_event(event_len(event, prev_kv), out);
                self.parts = Parts::of(event, prev_kv, held);
            }
            self.next += 1;
        }
    }

    /// The length and the end of the next part, which is the whole message unless it is sent in parts.
    ///
    /// Values in damaged files are read now: gRPC clients hide a status that arrives in the middle of a message.
    fn measure(&mut self, access: Access) -> Result<(usize, usize), Pause> {
        let Events { events, prev_kv, fragment: may_split, .. } = &self.events;
        let (mut len, mut end) = self.measured.take().unwrap_or((self.head.len(), self.next));
        for event in events.iter().skip(end).take(MEASURED_AT_ONCE) {
            let has_previous =
                check_values(event, *prev_kv, access).inspect_err(|_| self.measured = Some((len, end)))?;
            let with_event = len + nested(event_len(event, has_previous));
            if *may_split && end > self.next && with_event >= FRAGMENT_BYTES {
                return Ok((len, end));
            }
            if has_previous != *prev_kv {
                self.without_previous.insert(end);
            }
            (len, end) = (with_event, end + 1);
        }
        if end < events.len() {
            self.measured = Some((len, end));
            return Err(Pause::Measuring);
        }
        Ok((len, end))
    }

    /// Writes gRPC's prefix and the head of a part.
    fn begin_part(&mut self, (mut len, end): (usize, usize), out: &mut BytesMut) {
        let events = &self.events.events;
        self.part_end = end;
        let flag = pb::WatchResponse { fragment: end < events.len(), ..pb::WatchResponse::default() };
        len += flag.encoded_len();
        out.put_u8(0);
        out.put_u32(u32::try_from(len).unwrap_or(u32::MAX));
        out.put_slice(&self.head);
        flag.encode_raw(out);
    }
}

/// The length of a field whose number is below 16, with a nested message of this length.
fn nested(len: usize) -> usize {
    1 + encoded_len_varint(len as u64) + len
}

/// Reads the event's values that are in damaged files, and returns whether the previous pair is sent.
fn check_values(event: &Event, prev_kv: bool, access: Access) -> Result<bool, Pause> {
    if !event.stored_values().any(StoredValue::is_suspect) {
        return Ok(prev_kv);
    }
    if access == Access::NonBlocking {
        return Err(Pause::Cold);
    }
    let (kv, before) = event.pairs();
    kv.value()?;
    match before.filter(|_| prev_kv).map(|before| before.load(access)) {
        Some(Err(error)) if error.cause == NoCopy::NotNow => Err(error.into()),
        Some(Err(_)) => Ok(false),
        Some(Ok(_)) | None => Ok(prev_kv),
    }
}

fn event_len(event: &Event, prev_kv: bool) -> usize {
    let (kv, before) = event.pairs();
    let before = before.filter(|_| prev_kv).map_or(0, |before| nested(before.encoded_len()));
    kind_len(event) + nested(kv.encoded_len()) + before
}

fn kind_len(event: &Event) -> usize {
    if event.kind() == EventKind::Delete { 2 } else { 0 }
}

fn begin_event(len: usize, out: &mut BytesMut) {
    out.put_u8(EVENTS);
    encode_varint(len as u64, out);
}

/// Appends a small event, or nothing if `access` does not allow reading its values.
fn encode_event(
    event: &Event,
    of: &Events,
    prev_kv: bool,
    access: Access,
    out: &mut BytesMut,
) -> Result<(), Pause> {
    let encoded = |part| match event.encoding(part) {
        Some(shared) => Ok(Cow::Borrowed(shared)),
        None if of.size_bytes <= SHARED_BYTES => {
            Ok(Cow::Borrowed(event.share_encoding(part, encode_part(event, part, access)?.into())))
        }
        None => encode_part(event, part, access).map(Cow::Owned),
    };
    let write = encoded(EventPart::Write)?;
    let previous = if prev_kv { encoded(EventPart::Previous)? } else { Cow::Borrowed(&[][..]) };
    begin_event(write.len() + previous.len(), out);
    out.put_slice(&write);
    out.put_slice(&previous);
    Ok(())
}

fn encode_part(event: &Event, part: EventPart, access: Access) -> Result<Vec<u8>, Pause> {
    let (kv, before) = event.pairs();
    let (pair, mut out) = match (part, before) {
        (EventPart::Write, _) => {
            let mut out = BytesMut::with_capacity(kind_len(event) + nested(kv.encoded_len()));
            parts::begin(event, &kv, &mut out);
            (kv, out)
        }
        (EventPart::Previous, Some(before)) => {
            let mut out = BytesMut::with_capacity(nested(before.encoded_len()));
            parts::begin_before(&before, &mut out);
            (before, out)
        }
        (EventPart::Previous, None) => return Ok(Vec::new()),
    };
    if !pair.load(access)? {
        return Err(Pause::Cold);
    }
    out.put_slice(pair.value()?);
    Ok(out.into())
}

/// Why no watcher was created, in etcd's words where it has any.
fn reason(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::Compacted => "etcdserver: mvcc: required revision has been compacted",
        Refusal::EmptyRange => "mvcc: watcher range is empty",
        Refusal::DuplicateId => "mvcc: duplicate watch ID provided on the WatchStream",
        Refusal::TooManyWatchers => {
            "etcdserver: too many watchers: a stream may have 16384, a member 100000, with keys of 8 MiB; a low memory limit allows fewer"
        }
    }
}
