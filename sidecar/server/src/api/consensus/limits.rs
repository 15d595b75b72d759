//! Bounds the memory of the application port's requests and responses, with the mechanisms of the client port.
//!
//! The replica's own calls are counted apart, so that no caller can disconnect it.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, ok};
use futures::{FutureExt as _, TryFutureExt as _};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tower::{Layer, Service};

use super::not_proposed;
use crate::api::etcd::limits::incomplete::{Budget, Limits};
use crate::api::etcd::limits::unread;
use crate::api::etcd::methods::Form;
use crate::metrics::Metrics;
use crate::net::listener::{Accepted, Call, Requests};

/// Calls and proposals in flight, with the results that their callers have not read. Those may take half of it.
pub const CALLS_BYTES: usize = 48 << 20;
/// What ordinary proposals leave of that for reads, and for proposals that shrink the state.
const HEADROOM_BYTES: usize = 4 << 20;
/// The memory of a proposed command beside its bytes.
const COMMAND_BYTES: usize = 2 << 10;
/// Partially received requests of callers.
const PARTIAL_BYTES: usize = 16 << 20;
/// The same for replicas.
const REPLICA_PARTIAL_BYTES: usize = 8 << 20;
/// Two for each connection.
const REPLICA_CALLS: usize = 128;
const PARTIAL_TIMEOUT: Duration = Duration::from_secs(10);
/// The member itself stops reading a saved state while there is no leader.
const REPLICA_PARTIAL_TIMEOUT: Duration = Duration::from_secs(600);

/// Reserves the memory of a proposal.
pub(super) fn reserve(
    connection: &Requests,
    commands: usize,
    bytes: usize,
    shrinks: bool,
) -> Result<Call, Status> {
    let _headroom = connection.hold(if shrinks { 0 } else { HEADROOM_BYTES }).ok_or_else(full)?;
    connection.hold(commands * COMMAND_BYTES + bytes).ok_or_else(full)
}

fn full() -> Status {
    Status::resource_exhausted(format!(
        "the requests and unread results of this pod's callers have reached {} MiB: retry, or make fewer calls at once",
        CALLS_BYTES >> 20
    ))
}

/// The limits of one application port.
#[derive(Clone, Debug)]
pub struct LimitsLayer {
    partial: Arc<Budget>,
    replica_partial: Arc<Budget>,
    replica_calls: Arc<Semaphore>,
}

impl LimitsLayer {
    /// `metrics` counts the refusals.
    #[must_use]
    pub fn new(metrics: &Arc<Metrics>) -> Self {
        let budget =
            |bytes, within| Budget::new(Limits { bytes, share_bytes: bytes, within }, Arc::clone(metrics));
        Self {
            partial: budget(PARTIAL_BYTES, PARTIAL_TIMEOUT),
            replica_partial: budget(REPLICA_PARTIAL_BYTES, REPLICA_PARTIAL_TIMEOUT),
            replica_calls: Arc::new(Semaphore::new(REPLICA_CALLS)),
        }
    }
}

impl<S> Layer<S> for LimitsLayer {
    type Service = Limited<S>;

    fn layer(&self, inner: S) -> Limited<S> {
        Limited { limits: self.clone(), inner }
    }
}

/// A service behind [`LimitsLayer`].
#[derive(Clone, Debug)]
pub struct Limited<S> {
    limits: LimitsLayer,
    inner: S,
}

impl<S> Service<Request<Body>> for Limited<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error: Send + 'static, Future: Send + 'static>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Some(connection) = Accepted::<Requests>::info_in(request.extensions()).cloned() else {
            return self.inner.call(request).boxed();
        };
        let refuse =
            |status: Status| ok(unread::count(not_proposed(status).into_http(), &connection)).boxed();
        let form = match request.uri().path() {
            "/outrigger.v1.Consensus/Apply" | "/outrigger.v1.Consensus/SaveSnapshot" => {
                let Ok(slot) = Arc::clone(&self.limits.replica_calls).try_acquire_owned() else {
                    return refuse(Status::resource_exhausted(format!(
                        "{REPLICA_CALLS} replicas are connecting or saving: run one per pod"
                    )));
                };
                let request = self.limits.replica_partial.count(request, Form::Bidirectional);
                return self.inner.call(request).map_ok(|response| holding(response, slot, None)).boxed();
            }
            "/outrigger.v1.Batching/Propose" => Form::Bidirectional,
            _ => Form::Unary,
        };
        let Some(call) = connection.begin() else { return refuse(full()) };
        let mut request = self.limits.partial.count(request, form);
        if form == Form::Unary {
            request = request.map(|body| Body::new(body.map_err(not_received)));
        }
        self.inner.call(request).map_ok(|response| holding(response, call, Some(connection))).boxed()
    }
}

fn not_received(status: Status) -> Status {
    not_proposed(Status::resource_exhausted(status.message().trim_start_matches("etcdserver: ")))
}

/// The response, which keeps `guard` until it ends. Its messages count as unread on `connection` until they are written.
fn holding(
    response: Response<Body>,
    guard: impl Send + 'static,
    connection: Option<Requests>,
) -> Response<Body> {
    if response.body().is_end_stream() {
        return connection.iter().fold(response, unread::count);
    }
    response.map(|body| {
        Body::new(body.map_frame(move |frame| {
            let _held = &guard;
            frame.map_data(|data| connection.iter().fold(data, unread::counted))
        }))
    })
}
