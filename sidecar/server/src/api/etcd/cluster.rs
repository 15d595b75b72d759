//! `etcdserverpb.Cluster`: the list of members, which only the roster can change.

use outrigger_core::status::{MemberStatus, NodeStatus};
use outrigger_proto::etcdserverpb as pb;
use tonic::{Request, Response, Status};

use super::context::{ClientContext, header};

#[derive(Clone, Debug)]
pub(super) struct ClusterService {
    pub(super) context: ClientContext,
}

impl ClusterService {
    fn member(&self, status: &NodeStatus, member: &MemberStatus) -> pb::Member {
        let route = &member.route;
        pb::Member {
            id: route.id.0,
            name: route.name.clone(),
            peer_ur_ls: vec![format!("{}://{}", self.context.identity.peer_scheme, route.address)],
            client_ur_ls: vec![self.context.client_url(route.id == status.member, route)],
            is_learner: member.learner,
        }
    }
}

const SCALE: &str = "etcdserver: the cluster's size decides who is a member: `kubectl scale rcl/NAME --replicas=N`; \
                     `outrigger member remove` drops one that is lost";
const ADDRESS: &str = "etcdserver: a member announces its own address: restart it with another --advertise-peer; \
                       `outrigger member list` shows what it announced";
const PROMOTION: &str = "etcdserver: the leader promotes a new voter once it has caught up; `outrigger member list` shows when. \
                         The members of spec.learners are never promoted: raise spec.replicas for more voters";

#[tonic::async_trait]
impl pb::cluster_server::Cluster for ClusterService {
    async fn member_list(
        &self,
        request: Request<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        let node = self.context.serving()?;
        if request.into_inner().linearizable {
            node.read_barrier().await.map_err(|refusal| self.context.refused(refusal))?;
        }
        let status = node.status();
        let mut members: Vec<pb::Member> =
            status.members.iter().map(|member| self.member(&status, member)).collect();
        members.sort_by_key(|member| member.id);
        // As in etcd, the revision is 0 in answers about members.
        Ok(Response::new(pb::MemberListResponse { header: Some(header(&status, 0)), members }))
    }

    async fn member_add(
        &self,
        _request: Request<pb::MemberAddRequest>,
    ) -> Result<Response<pb::MemberAddResponse>, Status> {
        Err(Status::failed_precondition(SCALE))
    }

    async fn member_remove(
        &self,
        _request: Request<pb::MemberRemoveRequest>,
    ) -> Result<Response<pb::MemberRemoveResponse>, Status> {
        Err(Status::failed_precondition(SCALE))
    }

    async fn member_update(
        &self,
        _request: Request<pb::MemberUpdateRequest>,
    ) -> Result<Response<pb::MemberUpdateResponse>, Status> {
        Err(Status::failed_precondition(ADDRESS))
    }

    async fn member_promote(
        &self,
        _request: Request<pb::MemberPromoteRequest>,
    ) -> Result<Response<pb::MemberPromoteResponse>, Status> {
        Err(Status::failed_precondition(PROMOTION))
    }
}
