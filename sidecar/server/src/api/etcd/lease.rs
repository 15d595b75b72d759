//! `etcdserverpb.Lease`: grants and revokes are commands like puts; the time of a lease is asked of the leader, who counts it.

mod permissions;

use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use outrigger_core::auth::Access;
use outrigger_core::error::Refusal;
use outrigger_core::lease::LeaseRequest;
use outrigger_core::mvcc::{KvOp, LeaseGrant, LeaseRevoke};
use outrigger_core::types::LeaseId;
use outrigger_proto::etcdserverpb as pb;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::caller::Caller;
use super::context::{ClientContext, header, without_leader};
use super::errors::ClientError;
use super::limits::{CallMemory, PortLimits};
use crate::handle::inbox::NodeHandle;
use permissions::{check_listing, check_renewing};

/// Keepalives of one stream that are asked of the leader at a time; they are answered in order.
const KEEPALIVES_AT_ONCE: usize = 1024;
/// What a key in an answer costs besides its bytes, while the answer is made.
const KEY_BYTES: usize = 64;
/// Rows of an answer that are gathered without a break.
const GATHERED_AT_ONCE: usize = 4096;
/// The same in bytes: keys may be long.
const GATHERED_BYTES: usize = 1 << 20;
/// What a lease in an answer costs while the answer is made.
const LEASE_BYTES: usize = 32;

#[derive(Clone, Debug)]
pub(super) struct LeaseService {
    context: ClientContext,
    shared_keepalives: Arc<Semaphore>,
}

impl LeaseService {
    pub(super) fn new(context: ClientContext, limits: &PortLimits) -> Self {
        Self { context, shared_keepalives: Arc::clone(&limits.keepalives) }
    }

    async fn propose(&self, caller: &Caller, op: KvOp) -> Result<pb::ResponseHeader, ClientError> {
        let node = self.context.serving()?;
        let answer = self.context.propose(&node, caller, op).await?;
        let header = header(&node.status(), answer.revision);
        answer.result?;
        Ok(header)
    }

    /// Gathers the rows of an answer whose size the client's own leases decide, and reserves memory for them.
    ///
    /// There may be millions. Consensus runs on the same thread, and goes on in between.
    async fn gather<T: Send>(
        &self,
        memory: &CallMemory,
        rows: impl Iterator<Item = T> + Send,
        size_bytes: impl Fn(&T) -> usize + Send + Sync,
    ) -> Result<Vec<T>, ClientError> {
        let (mut gathered, mut bytes) = (Vec::new(), 0);
        for row in rows {
            bytes += size_bytes(&row);
            gathered.push(row);
            if gathered.len() % GATHERED_AT_ONCE == 0 || bytes >= GATHERED_BYTES {
                self.context.reserve(memory, std::mem::take(&mut bytes))?;
                tokio::task::yield_now().await;
            }
        }
        self.context.reserve(memory, bytes)?;
        Ok(gathered)
    }

    /// The shortest TTL that is granted, in seconds: one and a half election timeouts, so that a lease outlives a leader.
    fn shortest_ttl(&self) -> i64 {
        let identity = &self.context.identity;
        let shortest = identity.heartbeat_interval * identity.election_ticks * 3 / 2;
        i64::try_from(shortest.as_millis().div_ceil(1000)).unwrap_or(i64::MAX)
    }
}

#[tonic::async_trait]
impl pb::lease_server::Lease for LeaseService {
    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        let caller = Caller::of(&request);
        let pb::LeaseGrantRequest { id, ttl } = request.into_inner();
        // Positive ids of 63 random bits: two are never the same.
        let id = if id == 0 { rand::random_range(1..=i64::MAX) } else { id };
        let ttl = ttl.max(self.shortest_ttl());
        let header = self.propose(&caller, KvOp::LeaseGrant(LeaseGrant { id, ttl_seconds: ttl })).await?;
        Ok(Response::new(pb::LeaseGrantResponse { header: Some(header), id, ttl, error: String::new() }))
    }

    async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        let caller = Caller::of(&request);
        let id = request.into_inner().id;
        let header = self.propose(&caller, KvOp::LeaseRevoke(LeaseRevoke { id })).await?;
        Ok(Response::new(pb::LeaseRevokeResponse { header: Some(header) }))
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<BoxStream<pb::LeaseKeepAliveResponse>>, Status> {
        let node = self.context.serving()?;
        let check = self.context.leader_check(request.metadata());
        let (context, caller) = (self.context.clone(), Caller::of(&request));
        let caller = context.stream_caller(&node, caller).await;
        let asked = Arc::clone(&node);
        let keep = move |message| keep_alive(context.clone(), Arc::clone(&asked), caller.clone(), message);
        // A client that does not read its answers is not read from.
        let answers = in_order(request.into_inner().map(keep), Arc::clone(&self.shared_keepalives));
        let lost = async move { without_leader(&node, check).await };
        Ok(Response::new(Box::pin(until(answers, lost))))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let (memory, caller) = (CallMemory::of(&request), Caller::of(&request));
        let pb::LeaseTimeToLiveRequest { id, keys } = request.into_inner();
        let node = self.context.serving()?;
        let asked = node.lease(LeaseRequest { id: LeaseId(id), renews: false }).await;
        let lifetime = asked.map_err(|refusal| self.context.refused(refusal))?;
        let view = self.context.view(&node, !keys).await?;
        if keys {
            self.context.enforce(&caller, view.kv.auth(), |who| {
                view.kv.authorize_lease(who, Access::Read, LeaseId(id))
            })?;
        }
        let header = Some(header(&node.status(), view.kv.revision().0));
        // With keys, the view may be newer than what the leader told of the time.
        let is_there = !keys || view.kv.leases().get(LeaseId(id)).is_some();
        let Some(lifetime) = lifetime.filter(|_| is_there) else {
            return Ok(Response::new(pb::LeaseTimeToLiveResponse {
                header,
                id,
                ttl: -1,
                ..Default::default()
            }));
        };
        let attached = keys.then(|| view.kv.leases().keys(LeaseId(id))).into_iter().flatten();
        let attached = attached.map(Bytes::copy_from_slice);
        let keys = self.gather(&memory, attached, |key| key.len() + KEY_BYTES).await?;
        let (ttl, granted_ttl) = (lifetime.left_seconds, lifetime.ttl_seconds);
        Ok(Response::new(pb::LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys }))
    }

    async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        let (memory, caller) = (CallMemory::of(&request), Caller::of(&request));
        let node = self.context.serving()?;
        let view = self.context.view(&node, false).await?;
        check_listing(&self.context, &caller, &view.kv).await?;
        let header = Some(header(&node.status(), view.kv.revision().0));
        let leases = view.kv.leases().iter().map(|lease| pb::LeaseStatus { id: lease.id.0 });
        let leases = self.gather(&memory, leases, |_| LEASE_BYTES).await?;
        Ok(Response::new(pb::LeaseLeasesResponse { header, leases }))
    }
}

/// Runs a stream's keepalives concurrently, as far as the `shared` permits allow, and yields their results in order.
fn in_order<F: Future + Send>(
    keepalives: impl Stream<Item = F> + Send,
    shared: Arc<Semaphore>,
) -> impl Stream<Item = F::Output> + Send
where
    F::Output: Send,
{
    let own = Arc::new(Semaphore::new(1));
    let admit = move |keepalive: F| {
        let permit = either_permit(Arc::clone(&own), Arc::clone(&shared));
        permit.map(|permit| keepalive.map(|result| (result, permit)))
    };
    keepalives.then(admit).buffered(KEEPALIVES_AT_ONCE).map(|(result, _permit)| result)
}

/// Neither semaphore is ever closed.
async fn either_permit(own: Arc<Semaphore>, shared: Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
    let free = Arc::clone(&own).try_acquire_owned().or_else(|_| shared.try_acquire_owned());
    match free {
        Ok(permit) => Some(permit),
        Err(_) => own.acquire_owned().await.ok(),
    }
}

/// Renews one lease. The header is from before that, so that a client never skips a write by it.
async fn keep_alive(
    context: ClientContext,
    node: Arc<NodeHandle>,
    caller: Caller,
    message: Result<pb::LeaseKeepAliveRequest, Status>,
) -> Result<pb::LeaseKeepAliveResponse, Status> {
    let id = message?.id;
    check_renewing(&context, &node, &caller, LeaseId(id)).await?;
    let revision = node.summary().map_or(0, |summary| summary.revision.0);
    let header = Some(header(&node.status(), revision));
    let kept = node.lease(LeaseRequest { id: LeaseId(id), renews: true }).await;
    let lifetime = kept.map_err(|refusal| context.refused(refusal))?;
    if lifetime.is_some() {
        context.metrics.lease_renewed();
    }
    Ok(pb::LeaseKeepAliveResponse { header, id, ttl: lifetime.map_or(0, |lifetime| lifetime.ttl_seconds) })
}

/// The answers, until `lost` resolves: then the stream ends with `no leader`.
pub(super) fn until<T: Send + 'static>(
    answers: impl Stream<Item = Result<T, Status>> + Send + 'static,
    lost: impl Future<Output = ()> + Send + 'static,
) -> impl Stream<Item = Result<T, Status>> + Send + 'static {
    let state = (Box::pin(answers), Box::pin(lost.fuse()));
    stream::unfold(state, |(mut answers, mut lost)| async move {
        let answer = tokio::select! {
            biased;
            answer = answers.next() => answer?,
            () = &mut lost => Err(ClientError::from(Refusal::NoLeader).into()),
        };
        Some((answer, (answers, lost)))
    })
}

#[cfg(test)]
mod tests;
