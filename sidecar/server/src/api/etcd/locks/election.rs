//! `v3electionpb.Election`: who is first of a name leads, and the value of its key is what it proclaims.

use outrigger_core::lock::{Queue, proclaim, resign};
use outrigger_core::mvcc::{KvOp, OpAnswer, Put};
use outrigger_core::types::Revision;
use outrigger_proto::v3electionpb::election_server::Election;
use outrigger_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::observe::Observer;
use super::turn::{Candidate, Waiter};
use super::{Calls, Failure, answer_header};
use crate::api::etcd::access::{ReadPermit, may_read};
use crate::api::etcd::caller::Caller;
use crate::api::etcd::context::without_leader;
use crate::api::etcd::lease::until;
use crate::api::etcd::translate;
use crate::handle::inbox::NodeHandle;

#[derive(Clone, Debug)]
pub(in crate::api::etcd) struct ElectionService(pub(super) Calls);

#[tonic::async_trait]
impl Election for ElectionService {
    async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        let waiter = Waiter::of(&request, &self.0);
        let request = self.0.context.take(request).map_err(Failure::from)?;
        let CampaignRequest { name, lease, value } = request;
        let candidate = Candidate { name: name.clone(), lease, value: Some(value) };
        // Whose session has ended does not lead, although etcd answers so.
        let told = |failure| if failure == Failure::Expired { Failure::NotLeader } else { failure };
        let turn = self.0.turn(candidate, waiter).await.map_err(told)?;
        let entry = turn.grant.entry;
        // As in etcd, the header is from before the wait.
        let header = answer_header(&turn.node, entry.answered().0);
        let (key, rev, lease) = (entry.key, entry.created.0, turn.lease);
        Ok(Response::new(CampaignResponse { header, leader: Some(LeaderKey { name, key, rev, lease }) }))
    }

    async fn proclaim(
        &self,
        request: Request<ProclaimRequest>,
    ) -> Result<Response<ProclaimResponse>, Status> {
        Ok(Response::new(self.publish(request).await?))
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Result<Response<LeaderResponse>, Status> {
        Ok(Response::new(self.find(&Caller::of(&request), request.into_inner()).await?))
    }

    async fn observe(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<BoxStream<LeaderResponse>>, Status> {
        let node = self.0.context.serving()?;
        let check = self.0.context.leader_check(request.metadata());
        let (caller, queue) = (Caller::of(&request), Queue::of(&request.into_inner().name));
        let permit =
            ReadPermit::new(&self.0.context, &node, &caller, queue.keys()).await.map_err(Failure::from)?;
        let changes = Observer::new(self.0.clone(), node.clone(), queue).changes(permit);
        let lost = async move { without_leader(&node, check).await };
        Ok(Response::new(Box::pin(until(changes, lost))))
    }

    async fn resign(&self, request: Request<ResignRequest>) -> Result<Response<ResignResponse>, Status> {
        Ok(Response::new(self.step_down(&Caller::of(&request), request.into_inner()).await?))
    }
}

impl ElectionService {
    /// Does something as the leader; says whether the caller is the one, and the revision afterwards.
    async fn as_leader(
        &self,
        node: &NodeHandle,
        caller: &Caller,
        op: KvOp,
    ) -> Result<(bool, Revision), Failure> {
        let answer = self.0.context.propose(node, caller, op).await?;
        let does_lead = matches!(answer.result?, OpAnswer::Txn { succeeded: true, .. });
        Ok((does_lead, Revision(answer.revision)))
    }

    async fn publish(&self, request: Request<ProclaimRequest>) -> Result<ProclaimResponse, Failure> {
        let caller = Caller::of(&request);
        let ProclaimRequest { leader, value } = self.0.context.take(request)?;
        let leader = leader.ok_or(Failure::NoLeaderKey)?;
        let node = self.0.context.serving()?;
        let lease = self.0.lease(&node, &caller, leader.lease).await?;
        let put = Put { key: leader.key, value, lease, ..Put::default() };
        let (does_lead, revision) =
            self.as_leader(&node, &caller, proclaim(put, Revision(leader.rev))).await?;
        if !does_lead {
            return Err(Failure::NotLeader);
        }
        Ok(ProclaimResponse { header: answer_header(&node, revision.0) })
    }

    /// As in etcd, it is no error if the caller does not lead.
    async fn step_down(&self, caller: &Caller, request: ResignRequest) -> Result<ResignResponse, Failure> {
        let leader = request.leader.ok_or(Failure::NoLeaderKey)?;
        let node = self.0.context.serving()?;
        let (_, revision) = self.as_leader(&node, caller, resign(leader.key, Revision(leader.rev))).await?;
        Ok(ResignResponse { header: answer_header(&node, revision.0) })
    }

    async fn find(&self, caller: &Caller, request: LeaderRequest) -> Result<LeaderResponse, Failure> {
        let node = self.0.context.serving()?;
        let first = Queue::of(&request.name).first();
        let view = self
            .0
            .context
            .authorized_view(&node, caller, false, |view, who| may_read(view.auth(), who, &first.range));
        let view = view.await?.kv.clone();
        let revision = view.revision();
        let leader = self.0.first(view, first).await?.ok_or(Failure::NoLeader)?;
        let kv = Some(translate::key_value(leader));
        Ok(LeaderResponse { header: answer_header(&node, revision.0), kv })
    }
}
