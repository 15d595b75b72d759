//! The limits that the calls of the client port share.
//!
//! A call has one [`Reservation`] from its headers to its response. A service that needs more takes it from [`PortLimits`], and creates
//! no shared limit of its own. The listener bounds the connections and counts the memory of calls, because it chooses the connection to close.

pub(super) mod gzip;
mod held_values;
pub(in crate::api) mod incomplete;
mod large;
mod reservation;
mod streams;
pub(in crate::api) mod unread;
mod workers;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use tokio::sync::Semaphore;
use tonic::body::Body;
use tonic::codegen::http::Request;

use super::context::ClientContext;
use super::methods::{Form, Method, Service};
use crate::net::listener::Load;
use gzip::Pacer;
pub(super) use held_values::{HeldValues, Unsent};
use incomplete::Budget;
pub(super) use incomplete::{MAX_JSON_BYTES, Upload};
use large::LargeResponses;
pub(super) use large::ResponseSlot;
pub(super) use reservation::{CallMemory, Reservation};
pub(super) use streams::Stream;
use streams::Streams;
pub(super) use workers::Workers;

/// Room for the envelope beyond the request limit, so that a request a little too large is decoded and refused with
/// the protocol's own text; etcd leaves as much.
const DECODE_SLACK_BYTES: usize = 512 << 10;
/// The threads of each pool that computes. A sort takes 16 bytes a row on each.
const COMPUTE_THREADS: usize = 2;
/// The threads of the pools that wait for the disk.
const VALUE_READ_THREADS: usize = 16;
const EVENT_READ_THREADS: usize = 8;
/// Keepalives in flight that all streams share, beyond the one that each always has. A client that does not read keeps them.
const SHARED_KEEPALIVES: usize = 32_768;
/// The names of all waiting calls together: each is watched twice, and half of the memory for watched keys is left to clients.
const NAMES_BYTES: usize = 2 << 20;

/// The limits of one member, which gRPC, the gateway and the admin socket share.
#[derive(Debug)]
pub(super) struct PortLimits {
    /// The size of the largest message that is decoded.
    pub(super) message_bytes: usize,
    pub(super) incomplete: Arc<Budget>,
    pacer: Pacer,

    watch_streams: Streams,
    keepalive_streams: Streams,
    other_streams: Streams,
    /// Calls that wait for a lock or an election.
    pub(super) lock_waiters: Streams,
    /// The bytes of their names. Over the limit, a call is refused.
    pub(super) lock_names: Arc<Semaphore>,
    /// Over this limit, a stream renews one lease at a time.
    pub(super) keepalives: Arc<Semaphore>,

    /// The small responses that clients have not read.
    pub(super) load: Load,
    pub(super) large: LargeResponses,
    pub(super) held_values: Arc<HeldValues>,
    /// The watch responses that clients have not read. Over the maximum, each stream sends one small piece at a time.
    pub(super) unread_watch_bytes: AtomicUsize,
    pub(super) max_unread_watch_bytes: usize,

    /// Decode large JSON requests.
    pub(super) json_decoders: Workers,
    /// Evaluate large responses.
    pub(super) evaluators: Workers,
    /// Encode the pieces of large responses, which must not wait for the evaluation of others.
    pub(super) encoders: Workers,
    /// Read the values of small responses from the disk.
    pub(super) value_readers: Workers,
    /// Read the values of watch events from the disk.
    pub(super) event_readers: Workers,
    /// Read the long queues of locks and elections, and their values.
    pub(super) lock_readers: Workers,
}

impl PortLimits {
    pub(super) fn new(context: &ClientContext, load: Load) -> Arc<Self> {
        let (watch_streams, buffers) = (context.capacity.watch_streams, context.capacity.buffers);
        Arc::new(Self {
            message_bytes: context.max_request_bytes.saturating_add(DECODE_SLACK_BYTES),
            incomplete: Budget::new(
                incomplete::Limits::new(buffers.partial_bytes),
                Arc::clone(&context.metrics),
            ),
            pacer: Pacer::default(),
            watch_streams: Streams::of_watches(watch_streams),
            keepalive_streams: Streams::of_keepalives(watch_streams),
            other_streams: Streams::new(load.clone(), buffers.waiting_calls()),
            lock_waiters: Streams::of_waiting_calls(buffers.waiting_calls()),
            lock_names: Arc::new(Semaphore::new(NAMES_BYTES)),
            keepalives: Arc::new(Semaphore::new(SHARED_KEEPALIVES)),
            load,
            large: LargeResponses::new(&buffers),
            held_values: HeldValues::new(buffers.held_value_bytes),
            unread_watch_bytes: AtomicUsize::new(0),
            max_unread_watch_bytes: buffers.unread_watch_bytes,
            json_decoders: Workers::new(COMPUTE_THREADS),
            evaluators: Workers::new(COMPUTE_THREADS),
            encoders: Workers::new(COMPUTE_THREADS),
            value_readers: Workers::new(VALUE_READ_THREADS),
            event_readers: Workers::new(EVENT_READ_THREADS),
            lock_readers: Workers::new(COMPUTE_THREADS),
        })
    }

    /// The limits for a service that a test calls directly.
    #[cfg(test)]
    pub(super) fn without_port(context: &ClientContext) -> Arc<Self> {
        Self::new(context, Load::without_port())
    }

    /// Bounds the memory and the time of a gRPC request's body, and paces it if it is compressed.
    pub(super) fn limit_body(&self, request: Request<Body>, form: Form) -> Request<Body> {
        let request = if gzip::is_compressed(request.headers()) { self.pacer.pace(request) } else { request };
        self.incomplete.count(request, form)
    }

    /// The streams among which a call needs a slot.
    fn streams(&self, method: &Method) -> Option<&Streams> {
        match method.form {
            Form::Unary => None,
            // A streamed range ends by itself, and a large one has a slot among the large responses.
            Form::ServerStreaming if method.service == Service::Kv => None,
            Form::Bidirectional if method.service == Service::Watch => Some(&self.watch_streams),
            Form::Bidirectional if method.service == Service::Lease => Some(&self.keepalive_streams),
            Form::ServerStreaming | Form::Bidirectional => Some(&self.other_streams),
        }
    }
}
