//! `etcdserverpb.Maintenance`: status, alarms, hashes, snapshots, and what else operators do with tools for etcd.
//!
//! Root is checked again here: the dispatcher checks the headers, and a client can hold back the body until it has lost its permission.

use std::sync::Arc;

use outrigger_core::admin::{AdminRequest, MemberSelector};
use outrigger_core::auth::Auth;
use outrigger_core::status::Role;
use outrigger_core::types::MemberId;
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::status_json::hex;
use pb::downgrade_request::DowngradeAction;
use tokio::sync::Mutex;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::caller::Caller;
use super::context::{ClientContext, header, leader_id};
use super::errors::ClientError;
use super::{alarm, hash_kv};
use crate::api::alarms::{self, Alarm};
use crate::etcd_file::STORAGE_VERSION;
use crate::handle::inbox::NodeHandle;

/// The version of etcd whose protocol is served; it is not the version of this software.
///
/// Clients compare it. kube-apiserver requests watch progress only from 3.4.31 on, and not from 3.5.0 to 3.5.12.
pub const PROTOCOL_VERSION: &str = "3.7.3";
/// The cluster's version in answers about downgrades.
const CLUSTER_VERSION: &str = "3.7";
/// The version that a downgrade of etcd 3.7 leads to: major and minor.
const DOWNGRADE_TARGET: [u64; 2] = [3, 6];

#[derive(Clone, Debug)]
pub(super) struct MaintenanceService {
    context: ClientContext,
    /// Held while the key space is hashed: hashing occupies a core, so one request is served at a time.
    hashing: Arc<Mutex<()>>,
}

impl MaintenanceService {
    pub(super) fn new(context: ClientContext) -> Self {
        Self { context, hashing: Arc::default() }
    }

    async fn transfer(&self, node: &NodeHandle, target: MemberId) -> Result<(), Status> {
        let status = node.status();
        // A client looks for the leader's endpoint and asks there; anywhere else the protocol answers "not leader".
        if status.role != Role::Leader {
            return Err(ClientError::NotLeader.into());
        }
        if !status.members.iter().any(|member| member.route.id == target && member.voter) {
            return Err(ClientError::BadTransferee.into());
        }
        let request = AdminRequest::Transfer { to: Some(MemberSelector::Id(target)) };
        node.admin(request).await.map_err(|refusal| self.context.refused(refusal))?;
        Ok(())
    }

    /// Hashes this member's own state at a revision; the header has the newest revision.
    async fn hashed(&self, caller: &Caller, revision: i64) -> Result<pb::HashKvResponse, ClientError> {
        let node = self.context.serving()?;
        self.context.authorize(&node, caller, Auth::check_admin).await?;
        let _one_at_a_time = self.hashing.lock().await;
        let published = self.context.view(&node, true).await?;
        let hashing = tokio::task::spawn_blocking(move || {
            let view = &published.kv;
            let hashed = hash_kv::hash(view, revision)?;
            Ok((hashed, view.revision().0, view.compacted_revision().0))
        });
        let hashed: Result<_, ClientError> = hashing.await.map_err(|_| ClientError::Mismatched)?;
        let (hashed, current, compacted) = hashed?;
        Ok(pb::HashKvResponse {
            header: Some(header(&node.status(), current)),
            hash: hashed.hash,
            compact_revision: compacted,
            hash_revision: hashed.revision,
        })
    }
}

/// Major and minor of a version of the form `3.6` or `3.6.1`.
fn major_and_minor(version: &str) -> Option<[u64; 2]> {
    let parts: Option<Vec<u64>> = version.split('.').map(|part| part.parse().ok()).collect();
    match parts?.as_slice() {
        [major, minor] | [major, minor, _] => Some([*major, *minor]),
        _ => None,
    }
}

#[tonic::async_trait]
impl pb::maintenance_server::Maintenance for MaintenanceService {
    /// Answers before the cluster is formed, too: `errors` then says so.
    async fn status(
        &self,
        _request: Request<pb::StatusRequest>,
    ) -> Result<Response<pb::StatusResponse>, Status> {
        let node = self.context.node()?;
        let status = node.status();
        let published = node.summary().unwrap_or_default();
        let size = published.size_bytes;
        // etcd never reports an empty database, so etcdctl 3.7 divides by this size: 0 would crash it.
        let size = i64::try_from(size).unwrap_or(i64::MAX).max(1);
        let mut errors = Vec::new();
        if status.leader.is_none() {
            errors.push("etcdserver: no leader".to_owned());
        }
        if let Some(refusal) = status.unserved() {
            errors.push(format!("{refusal}: clients are not served"));
        }
        errors.extend(alarms::known(&node).await.iter().map(Alarm::text));
        Ok(Response::new(pb::StatusResponse {
            header: Some(header(&status, published.revision.0)),
            version: PROTOCOL_VERSION.to_owned(),
            db_size: size,
            leader: leader_id(&status),
            raft_index: status.commit.0,
            raft_term: status.term.0,
            raft_applied_index: status.applied.0,
            errors,
            db_size_in_use: size,
            is_learner: status.role == Role::Learner,
            storage_version: STORAGE_VERSION.to_owned(),
            db_size_quota: i64::try_from(self.context.identity.quota_bytes).unwrap_or(i64::MAX),
            downgrade_info: Some(pb::DowngradeInfo::default()),
        }))
    }

    async fn move_leader(
        &self,
        request: Request<pb::MoveLeaderRequest>,
    ) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        let node = self.context.serving()?;
        let caller = Caller::of(&request);
        let who = self.context.authorize(&node, &caller, Auth::check_admin).await?;
        let target = MemberId(request.into_inner().target_id);
        let details = serde_json::json!({ "member_id": hex(target.0) });
        self.context.audited(&caller, who.as_ref(), details, self.transfer(&node, target)).await?;
        // As in etcd, the answer has no header.
        Ok(Response::new(pb::MoveLeaderResponse::default()))
    }

    async fn alarm(&self, request: Request<pb::AlarmRequest>) -> Result<Response<pb::AlarmResponse>, Status> {
        Ok(Response::new(alarm::answer(&self.context, &Caller::of(&request), request.into_inner()).await?))
    }

    /// Has nothing to do, so that tools which defragment each member in turn succeed: a compaction gives its space back by
    /// itself.
    async fn defragment(
        &self,
        _request: Request<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        self.context.serving()?;
        Ok(Response::new(pb::DefragmentResponse::default()))
    }

    /// The hash of the keys at the newest revision; etcd's is that of its file.
    async fn hash(&self, request: Request<pb::HashRequest>) -> Result<Response<pb::HashResponse>, Status> {
        let pb::HashKvResponse { header, hash, .. } = self.hashed(&Caller::of(&request), 0).await?;
        Ok(Response::new(pb::HashResponse { header, hash }))
    }

    /// As in etcd, members are compared by asking each for the same revision.
    async fn hash_kv(
        &self,
        request: Request<pb::HashKvRequest>,
    ) -> Result<Response<pb::HashKvResponse>, Status> {
        Ok(Response::new(self.hashed(&Caller::of(&request), request.into_inner().revision).await?))
    }

    async fn snapshot(
        &self,
        request: Request<pb::SnapshotRequest>,
    ) -> Result<Response<BoxStream<pb::SnapshotResponse>>, Status> {
        self.context.snapshot(&Caller::of(&request)).await
    }

    /// Refuses to begin a downgrade: no version of etcd reads this data. There is never one to cancel.
    async fn downgrade(
        &self,
        request: Request<pb::DowngradeRequest>,
    ) -> Result<Response<pb::DowngradeResponse>, Status> {
        let request = request.into_inner();
        let node = self.context.serving()?;
        let action = DowngradeAction::try_from(request.action)
            .map_err(|_| ClientError::UnknownEnum { field: "action", value: request.action })?;
        match action {
            DowngradeAction::Validate | DowngradeAction::Enable => {
                let target = major_and_minor(&request.version).ok_or(ClientError::DowngradeFormat)?;
                let is_target = target == DOWNGRADE_TARGET;
                Err(if is_target { ClientError::NoDowngrade } else { ClientError::DowngradeTarget }.into())
            }
            DowngradeAction::Cancel => {
                let revision = node.summary().unwrap_or_default().revision;
                let header = Some(header(&node.status(), revision.0));
                Ok(Response::new(pb::DowngradeResponse { header, version: CLUSTER_VERSION.to_owned() }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_has_two_or_three_numbers() {
        assert_eq!(major_and_minor("3.6"), Some([3, 6]));
        assert_eq!(major_and_minor("3.6.12"), Some([3, 6]));
        for wrong in ["", "3", "3.x", "3.6.1.2", "v3.6", "3..6"] {
            assert_eq!(major_and_minor(wrong), None, "{wrong:?}");
        }
    }
}
