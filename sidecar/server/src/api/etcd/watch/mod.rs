//! `etcdserverpb.Watch`: a client's requests go to the node's watches, whose responses become the body of the answer.

mod body;
mod guard;
mod message;
mod parts;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use outrigger_core::error::Refusal;
use outrigger_core::mvcc::KeyRange;
use outrigger_core::types::Revision;
use outrigger_core::watch::Create;
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::etcdserverpb::watch_create_request::FilterType;
use outrigger_proto::etcdserverpb::watch_request::RequestUnion;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tonic::body::Body;
use tonic::{Code, Request, Status, Streaming};

use super::caller::Caller;
use super::context::{ClientContext, without_leader};
use super::errors::ClientError;
use super::limits::PortLimits;
use crate::handle::inbox::NodeHandle;
use crate::handle::watch::Requests;
use body::WatchBody;
use guard::Guard;

/// Requests of one stream that are passed on before the stream's answers have their turn.
const REQUESTS_AT_ONCE: u32 = 16;

#[derive(Clone, Debug)]
pub(super) struct WatchService {
    context: Arc<ClientContext>,
    limits: Arc<PortLimits>,
}

impl WatchService {
    pub(super) fn new(context: ClientContext, limits: Arc<PortLimits>) -> Self {
        Self { context: Arc::new(context), limits }
    }

    /// Opens a watch stream, and returns the body with its responses.
    pub(super) async fn watch(self, request: Request<Streaming<pb::WatchRequest>>) -> Result<Body, Status> {
        let node = self.context.serving()?;
        let (requests, responses) = node.watch().await.map_err(|refusal| self.context.refused(refusal))?;
        let check = self.context.leader_check(request.metadata());
        let caller = Caller::of(&request);
        let caller = self.context.stream_caller(&node, caller).await;
        let guard = Arc::new(Guard::new(Arc::clone(&self.context), Arc::clone(&node), caller));
        let listening = Listening {
            guard: Arc::clone(&guard),
            node: Arc::clone(&node),
            requests,
            check,
            progress_interval: self.context.capacity.progress_interval,
        };
        let ended = Box::pin(listening.run(request.into_inner()));
        Ok(Body::new(WatchBody::new(node, responses, guard, ended, self.limits)))
    }
}

/// Why a stream ends, once it does.
type Ended = Pin<Box<dyn Future<Output = Status> + Send>>;

/// Reads a client's requests, and watches over its stream.
struct Listening {
    node: Arc<NodeHandle>,
    requests: Requests,
    guard: Arc<Guard>,
    /// How often there must be a leader; `None` if the client does not mind.
    check: Option<Duration>,
    /// As in etcd, up to a tenth is added at random, so that not all streams report at once.
    progress_interval: Duration,
}

impl Listening {
    /// Resolves with the status that ends the stream.
    ///
    /// A client that sends nothing more still gets its events, as from etcd: `curl` ends its request at once. Unlike in etcd, its
    /// stream ends once no watcher is left, because nothing more can come of it.
    async fn run(self, mut messages: Streaming<pb::WatchRequest>) -> Status {
        let interval = self.progress_interval.mul_f64(1.0 + rand::random::<f64>() / 10.0);
        let mut progress = interval_at(Instant::now() + interval, interval);
        progress.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut leaderless = std::pin::pin!(without_leader(&self.node, self.check));
        let mut auth_changes = self.node.auth_changes();
        let (mut is_listening, mut passed_on) = (true, 0);
        loop {
            tokio::select! {
                message = messages.message(), if is_listening => match message {
                    Ok(Some(message)) => {
                        self.pass_on(message).await;
                        passed_on = (passed_on + 1) % REQUESTS_AT_ONCE;
                        if passed_on == 0 {
                            tokio::task::yield_now().await;
                        }
                    }
                    Ok(None) => {
                        is_listening = false;
                        self.requests.finish().await;
                    }
                    // tonic's code for a message that is too long; in this protocol, it is about revisions.
                    Err(status) if status.code() == Code::OutOfRange => {
                        return Status::resource_exhausted(status.message());
                    }
                    Err(status) => return status,
                },
                Ok(()) = auth_changes.changed() => self.guard.refresh(),
                revoked = self.guard.revoked() => match revoked {
                    Ok(watchers) => {
                        for id in watchers {
                            self.requests.cancel(id).await;
                        }
                    }
                    Err(status) => return status,
                },
                _ = progress.tick() => self.requests.notify_progress().await,
                () = &mut leaderless => return ClientError::from(Refusal::NoLeader).into(),
            }
        }
    }

    async fn pass_on(&self, message: pb::WatchRequest) {
        match message.request_union {
            Some(RequestUnion::CreateRequest(request)) => {
                // Boxed, so that an idle stream does not keep the memory of the check.
                let request = Box::pin(self.guard.admit(create(request))).await;
                self.requests.create(request).await;
            }
            Some(RequestUnion::CancelRequest(request)) => self.requests.cancel(request.watch_id).await,
            Some(RequestUnion::ProgressRequest(_)) => self.requests.request_progress().await,
            // As in etcd, a request without content is ignored.
            None => {}
        }
    }
}

/// Converts a request to watch. An empty key stands for the smallest one; unknown filters are ignored.
fn create(request: pb::WatchCreateRequest) -> Create {
    let has = |filter: FilterType| request.filters.contains(&(filter as i32));
    let (without_puts, without_deletes) = (has(FilterType::Noput), has(FilterType::Nodelete));
    let key = if request.key.is_empty() { bytes::Bytes::from_static(b"\0") } else { request.key };
    Create {
        range: KeyRange { key, end: request.range_end },
        start: Revision(request.start_revision),
        id: request.watch_id,
        without_puts,
        without_deletes,
        prev_kv: request.prev_kv,
        progress_notify: request.progress_notify,
        fragment: request.fragment,
    }
}

#[cfg(test)]
mod tests;
