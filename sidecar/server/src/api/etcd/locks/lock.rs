//! `v3lockpb.Lock`: a lock belongs to the session whose key is the first of its name.

use outrigger_core::lock::{Grant, unlock};
use outrigger_proto::v3lockpb::lock_server::Lock;
use outrigger_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::{Request, Response, Status};

use super::turn::{Candidate, Waiter};
use super::{Calls, Failure, answer_header};
use crate::api::etcd::caller::Caller;

#[derive(Clone, Debug)]
pub(in crate::api::etcd) struct LockService(pub(super) Calls);

#[tonic::async_trait]
impl Lock for LockService {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let waiter = Waiter::of(&request, &self.0);
        let LockRequest { name, lease } = self.0.context.take(request).map_err(Failure::from)?;
        let turn = self.0.turn(Candidate { name, lease, value: None }, waiter).await?;
        let Grant { entry, waited_until } = turn.grant;
        let revision = waited_until.unwrap_or_else(|| entry.answered());
        let header = answer_header(&turn.node, revision.0);
        Ok(Response::new(LockResponse { header, key: entry.key }))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        Ok(Response::new(self.release(request).await?))
    }
}

impl LockService {
    /// Deletes the key. As in etcd, one that is not there is no error.
    async fn release(&self, request: Request<UnlockRequest>) -> Result<UnlockResponse, Failure> {
        let caller = Caller::of(&request);
        let UnlockRequest { key } = self.0.context.take(request)?;
        let node = self.0.context.serving()?;
        let answer = self.0.context.propose(&node, &caller, unlock(key)).await?;
        answer.result?;
        Ok(UnlockResponse { header: answer_header(&node, answer.revision) })
    }
}
