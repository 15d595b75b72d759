//! Requests that were not received completely: how many of their bytes the client port holds, and for how long.
//!
//! Anyone who reaches the port can start requests and never finish them. Their received bytes stay in memory, so they
//! share [`Limits::bytes`]. Over the limit, a large request is rejected; a small one evicts the oldest. So
//! whoever fills the limit cannot block a put of a few KiB, which is complete moments after it began.
//!
//! From its first bytes on, a request counts with the length that it announces, because tonic allocates all of it at
//! once. If only received bytes counted, many requests could grow side by side and be rejected half-way, and leave the
//! allocator with more memory than the limit. A complete request is not counted; most are complete when they are polled
//! first.
//!
//! The last frame of a single request is withheld until the body ends. tonic would otherwise decompress and decode the
//! message, which can take a thousand times its size, and keep it uncounted while it waits for that end.
//!
//! A call with many requests lasts for as long as its client likes. So each of its requests counts by itself, from its
//! first byte on; between them, the call holds nothing here and has no time limit.
//!
//! [`Budget::count`] follows gRPC's framing. The gateway finds the end of a JSON request itself, and uses an [`Upload`].

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body as _, Frame};
use tokio::time::Sleep;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::Request;

use crate::api::MAX_REQUEST_BYTES;
use crate::api::etcd::connection::ConnectionInfo;
use crate::api::etcd::methods::Form;
use crate::metrics::Metrics;

/// What one connection may hold beyond half of the limit: the overhead of a request that has the size of that half.
const SHARE_SLACK_BYTES: usize = 256 << 10;
/// The largest JSON request: room for the largest value in base64, which is a third longer.
pub(in crate::api::etcd) const MAX_JSON_BYTES: usize = 24 << 20;
/// Up to this size, a request evicts others and ignores its connection's share.
///
/// A client may send a thousand such calls at once on one connection, and all their headers arrive before their bodies.
const SMALL_BYTES: usize = 32 << 10;
/// The largest announced length that is counted: the decoder's limit for the default `--max-request-bytes`.
const ANNOUNCED_BYTES: usize = 2 << 20;
/// gRPC's prefix of a message: a compression flag and the length (gRPC over HTTP/2, "Length-Prefixed-Message").
const PREFIX_BYTES: usize = 5;
/// Enough for 1.5 MiB at 150 KiB a second.
const WITHIN: Duration = Duration::from_secs(10);
/// The memory of an empty request: its task, the touched part of tonic's first buffer, and the bytes of its headers.
const REQUEST_BYTES: usize = 8 << 10;
/// The memory of a header's entry in its map, beside the header's bytes.
const HEADER_BYTES: usize = 128;

const TOO_MANY: &str = "etcdserver: too many requests: the bytes of unfinished ones are at their limit";
const TOO_LATE: &str = "etcdserver: the request did not come in whole in time";

/// The limits for incomplete requests.
#[derive(Clone, Copy, Debug)]
pub(in crate::api) struct Limits {
    /// The bytes of all incomplete requests together.
    pub(in crate::api) bytes: usize,
    /// The bytes of one connection's incomplete requests; over it, its large ones are rejected.
    pub(in crate::api) share_bytes: usize,
    /// The time within which a request must be complete.
    pub(in crate::api) within: Duration,
}

impl Limits {
    /// The limits for `bytes` in total. One connection gets half, so that it cannot block the others.
    pub(in crate::api::etcd) const fn new(bytes: usize) -> Self {
        Self { bytes, share_bytes: bytes / 2 + SHARE_SLACK_BYTES, within: WITHIN }
    }
}

/// The incomplete requests of all connections of the port.
#[derive(Debug)]
pub(in crate::api) struct Budget {
    limits: Limits,
    metrics: Arc<Metrics>,
    waiting: Mutex<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    bytes: usize,
    next: u64,
    /// By age: the first is the oldest.
    requests: BTreeMap<u64, Held>,
}

#[derive(Debug)]
struct Held {
    bytes: usize,
    share: ConnectionInfo,
    waker: Waker,
}

impl Waiting {
    /// Releases the bytes that `request` holds, unless it was evicted.
    fn give_back(&mut self, request: u64) -> Option<Waker> {
        let held = self.requests.remove(&request)?;
        self.bytes -= held.bytes;
        held.share.unfinished_bytes.fetch_sub(held.bytes, Ordering::Relaxed);
        Some(held.waker)
    }
}

impl Budget {
    pub(in crate::api) fn new(limits: Limits, metrics: Arc<Metrics>) -> Arc<Self> {
        Arc::new(Self { limits, metrics, waiting: Mutex::default() })
    }

    /// Counts the body of a call; a call without a body is left as it is.
    pub(in crate::api) fn count(self: &Arc<Self>, request: Request<Body>, form: Form) -> Request<Body> {
        if request.body().is_end_stream() {
            return request;
        }
        let upload = self.upload(&request, self.limits.share_bytes);
        request.map(|body| {
            Body::new(Unfinished {
                body,
                has_many: form == Form::Bidirectional,
                received: Received::default(),
                last_frame: None,
                has_ended: false,
                upload,
            })
        })
    }

    /// Starts to count a JSON request. A connection's share grows as its largest request does.
    pub(in crate::api::etcd) fn json_upload(self: &Arc<Self>, request: &Request<Body>) -> Upload {
        self.upload(request, self.limits.share_bytes + (MAX_JSON_BYTES - MAX_REQUEST_BYTES))
    }

    fn upload(self: &Arc<Self>, request: &Request<Body>, share_bytes: usize) -> Upload {
        Upload {
            overhead_bytes: REQUEST_BYTES + request.headers().len() * HEADER_BYTES,
            held: None,
            deadline: None,
            share: request.extensions().get::<ConnectionInfo>().cloned().unwrap_or_default(),
            share_bytes,
            budget: Arc::clone(self),
        }
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        // A panic leaves no change half done, so a poisoned lock can be used.
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reserves `bytes` in total for a request, and evicts older ones if it is small.
    ///
    /// Returns the request's number, or `None` if there is no room or the request was evicted.
    fn hold(&self, upload: &Upload, bytes: usize, waker: &Waker) -> Option<u64> {
        let (held, share) = (upload.held, &upload.share);
        let mut waiting = self.waiting();
        let request = held.unwrap_or(waiting.next);
        if held.is_none() {
            waiting.next += 1;
            waiting.requests.insert(request, Held { bytes: 0, share: share.clone(), waker: waker.clone() });
        }
        let one = waiting.requests.get_mut(&request)?;
        one.waker.clone_from(waker);
        let more = bytes.saturating_sub(one.bytes);
        one.bytes += more;
        waiting.bytes += more;
        let of_connection = share.unfinished_bytes.fetch_add(more, Ordering::Relaxed) + more;
        let is_over = waiting.bytes > self.limits.bytes || of_connection > upload.share_bytes;
        if is_over && bytes > SMALL_BYTES {
            waiting.give_back(request);
            return None;
        }
        let mut refused = Vec::new();
        while waiting.bytes > self.limits.bytes {
            let Some((&oldest, _)) = waiting.requests.first_key_value() else { break };
            refused.extend(waiting.give_back(oldest));
        }
        let is_held = waiting.requests.contains_key(&request);
        // A waker runs foreign code, which must not run under the lock.
        drop(waiting);
        refused.into_iter().for_each(Waker::wake);
        is_held.then_some(request)
    }
}

/// The memory and the time limit of one incomplete request; the next request of a stream reuses it.
pub(in crate::api::etcd) struct Upload {
    /// The memory of the call itself.
    overhead_bytes: usize,
    held: Option<u64>,
    deadline: Option<Pin<Box<Sleep>>>,
    share: ConnectionInfo,
    share_bytes: usize,
    budget: Arc<Budget>,
}

impl Upload {
    /// Counts a request with its received bytes, or its announced length if that is more.
    ///
    /// The task is woken when the request is evicted or its time is over.
    ///
    /// # Errors
    /// If the request must not wait for more bytes.
    pub(in crate::api::etcd) fn hold(
        &mut self,
        received: usize,
        announced: usize,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let bytes = (self.overhead_bytes + received).max(REQUEST_BYTES + announced.min(ANNOUNCED_BYTES));
        self.held = self.budget.hold(self, bytes, cx.waker());
        if self.held.is_none() {
            self.budget.metrics.refused("too_many_requests");
            return Err(Status::resource_exhausted(TOO_MANY));
        }
        let within = self.budget.limits.within;
        let deadline = self.deadline.get_or_insert_with(|| Box::pin(tokio::time::sleep(within)));
        if deadline.as_mut().poll(cx).is_ready() {
            self.budget.metrics.refused("unfinished");
            self.give_back();
            return Err(Status::deadline_exceeded(TOO_LATE));
        }
        Ok(())
    }

    /// Releases the memory of a complete request, and restarts the time limit for the next one.
    pub(in crate::api::etcd) fn complete(&mut self) {
        self.give_back();
        self.deadline = None;
        if let Some(requests) = &self.share.requests {
            requests.note();
        }
    }

    fn give_back(&mut self) {
        if let Some(held) = self.held.take() {
            // The waker is dropped after the lock is released.
            let _waker = self.budget.waiting().give_back(held);
        }
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.give_back();
    }
}

/// What has arrived of a message: of its prefix, whose bytes may arrive one by one, and in total.
#[derive(Debug, Default)]
struct Received {
    length: u32,
    bytes: usize,
}

impl Received {
    /// Adds bytes of this message.
    fn add(&mut self, data: &[u8]) {
        for byte in data.iter().take(PREFIX_BYTES.saturating_sub(self.bytes)) {
            // The first byte is the compression flag: the last one shifts it out.
            self.length = self.length << 8 | u32::from(*byte);
        }
        self.bytes += data.len();
    }

    /// The message's length, or 0 until the prefix is complete.
    fn length(&self) -> usize {
        if self.bytes < PREFIX_BYTES { 0 } else { usize::try_from(self.length).unwrap_or(usize::MAX) }
    }

    fn is_complete(&self) -> bool {
        self.bytes >= PREFIX_BYTES.saturating_add(self.length())
    }

    /// Adds bytes of this message and of those that follow it. Afterwards this is the last one, if it is incomplete.
    ///
    /// Returns whether a message was completed.
    fn add_messages(&mut self, mut data: &[u8]) -> bool {
        let mut is_any_complete = false;
        while !data.is_empty() {
            let missing = PREFIX_BYTES.saturating_add(self.length()) - self.bytes;
            let (part, rest) = data.split_at(missing.min(data.len()));
            self.add(part);
            if self.is_complete() {
                *self = Self::default();
                is_any_complete = true;
            }
            data = rest;
        }
        is_any_complete
    }
}

/// The body of a call, counted from the first poll that finds a request incomplete.
struct Unfinished {
    body: Body,
    /// Whether the body has many requests.
    has_many: bool,
    received: Received,
    /// The frame that completes a single request, until the body ends. Later frames are discarded.
    last_frame: Option<Frame<Bytes>>,
    has_ended: bool,
    upload: Upload,
}

impl Unfinished {
    /// Counts received bytes. A request that is complete holds nothing any more.
    fn receive(&mut self, data: &[u8]) {
        if !self.has_many {
            self.received.add(data);
        } else if self.received.add_messages(data) {
            self.upload.complete();
        }
    }

    /// Releases the memory of a body that has ended, and returns its withheld frame, if any.
    fn end(&mut self) -> Option<Frame<Bytes>> {
        self.has_ended = true;
        self.upload.complete();
        self.last_frame.take()
    }
}

impl http_body::Body for Unfinished {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if this.has_ended {
            return Poll::Ready(None);
        }
        let polled = loop {
            let frame = match Pin::new(&mut this.body).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) => frame,
                Poll::Ready(None) => return Poll::Ready(this.end().map(Ok)),
                Poll::Ready(Some(Err(status))) => {
                    this.upload.give_back();
                    return Poll::Ready(Some(Err(status)));
                }
                Poll::Pending => break Poll::Pending,
            };
            if let Some(data) = frame.data_ref() {
                this.receive(data);
            }
            if this.body.is_end_stream() {
                return Poll::Ready(Some(Ok(this.end().unwrap_or(frame))));
            }
            if this.has_many || !this.received.is_complete() {
                break Poll::Ready(Some(Ok(frame)));
            }
            this.last_frame.get_or_insert(frame);
        };
        let is_between = this.has_many && this.received.bytes == 0;
        if !is_between && let Err(status) = this.upload.hold(this.received.bytes, this.received.length(), cx)
        {
            return Poll::Ready(Some(Err(status)));
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended
    }
}

#[cfg(test)]
mod tests;
