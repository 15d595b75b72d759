//! `outrigger.v1.Admin` on the peer port and the admin socket: what the operator, the local runner and the command line ask of a member.

mod app_version;
mod application;
mod archive;
mod audit;
mod convert;
mod integrity;
mod leader;
mod lost;
mod migration;
mod singleton;
mod skip;
mod staging;
pub(crate) mod status;

use std::sync::Arc;

use futures::stream::BoxStream;
use outrigger_core::admin::{AdminReply, AdminRequest};
use outrigger_core::error::{MembershipRefusal, Refusal};
use outrigger_core::event::Event;
use outrigger_core::types::ClusterId;
use outrigger_proto::v1;
use outrigger_proto::v1::admin_server::{Admin, AdminServer};
use serde_json::json;
use tokio::sync::{mpsc, oneshot};
use tonic::{Code, Request, Response, Status, Streaming};

pub use self::application::ApplicationAdmin;
use self::audit::logged;
use super::audit::describe;
use super::{Identity, metadata, refusals};
use crate::handle::inbox::NodeHandle;
use crate::handle::lifecycle_commands::{self, LifecycleCommand, LifecycleRefusal, SnapshotFile};
use crate::handle::process_state::ProcessHandle;
use crate::metrics::Metrics;
use crate::net::listener::{Accepted, Requests};
use crate::net::tls::Caller;

/// What the admin service needs; cheap to clone.
#[derive(Clone, Debug)]
pub struct AdminContext {
    /// The member's phase, and its node if one runs.
    pub member: ProcessHandle,
    /// The member's own configuration.
    pub identity: Arc<Identity>,
    /// Source of the send failures and of the log's size.
    pub metrics: Arc<Metrics>,
    /// Receives the commands to found, to abandon and to take a snapshot.
    pub lifecycle: mpsc::Sender<LifecycleCommand>,
    /// The application's state machine.
    pub application: ApplicationAdmin,
}

/// The service, to be added to the peer port's router.
#[must_use]
pub fn service(context: AdminContext) -> AdminServer<AdminContext> {
    AdminServer::new(context)
}

impl AdminContext {
    fn node(&self) -> Result<Arc<NodeHandle>, Status> {
        self.member.node().ok_or_else(|| {
            Status::unavailable(format!("no node runs here: {}", self.member.standing().why_no_node()))
        })
    }

    async fn ask_node(&self, request: AdminRequest) -> Result<AdminReply, Status> {
        let node = self.node()?;
        node.admin(request).await.map_err(|refusal| self.refused(&refusal))
    }

    fn refused(&self, refusal: &Refusal) -> Status {
        self.metrics.refused(refusals::reason(refusal));
        refusals::admin_status(refusal)
    }

    /// Denies user data to an anonymous caller while authentication is enabled.
    fn check_data_access(&self, is_anonymous: bool, denial: &str) -> Result<(), Status> {
        if is_anonymous
            && self.member.node().and_then(|node| node.auth()).is_some_and(|auth| auth.is_enabled())
        {
            self.metrics.auth_refused("permission_denied");
            return Err(Status::permission_denied(format!(
                "authentication is enabled, so the plaintext peer port serves {denial}"
            )));
        }
        Ok(())
    }

    async fn admit_snapshot(&self, request: Request<v1::SnapshotRequest>) -> Result<(), Status> {
        let is_anonymous = is_anonymous(&request);
        if logged(request, audit::nothing).linearizable {
            self.node()?.read_barrier().await.map_err(|refusal| {
                self.metrics.refused(refusals::reason(&refusal));
                without_quorum(&refusal)
            })?;
        }
        self.check_data_access(
            is_anonymous,
            "no snapshot: turn on peer TLS, use the admin socket, or run `etcdctl snapshot save` as root",
        )
    }

    /// Sends a command to the lifecycle and waits for its reply.
    async fn ask_lifecycle<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<Result<T, LifecycleRefusal>>) -> LifecycleCommand,
    ) -> Result<T, Status> {
        let answer = lifecycle_commands::ask(&self.lifecycle, command).await;
        answer.map_err(|refusal| convert::lifecycle_status(&refusal))
    }

    /// Checks the cluster id of a request whose `AdminRequest` carries none.
    fn check_cluster(&self, given: u64) -> Result<(), Status> {
        let actual = self.member.standing().cluster;
        if given == actual.0 {
            return Ok(());
        }
        let refusal = MembershipRefusal::WrongCluster { actual, given: ClusterId(given) };
        Err(refusals::admin_status(&refusal.into()))
    }
}

/// Whether a request came over a plaintext peer port. Callers with TLS or on the admin socket have proved who they are.
fn is_anonymous<T>(request: &Request<T>) -> bool {
    Accepted::<Requests>::info_in(request.extensions()).is_some()
}

/// The node's reply does not match the request: an internal bug, not the caller's error.
fn mismatched() -> Status {
    Status::internal("the response type does not match the request")
}

fn configuration(reply: &AdminReply) -> Result<u64, Status> {
    match reply {
        AdminReply::Configuration { index } => Ok(index.0),
        AdminReply::Joined { .. } | AdminReply::Done | AdminReply::Leader { .. } => Err(mismatched()),
    }
}

/// Why there is no snapshot with all acknowledged writes, and how one without them is had.
fn without_quorum(refusal: &Refusal) -> Status {
    let status = refusals::admin_status(refusal);
    if status.code() != Code::Unavailable {
        return status;
    }
    let said = format!(
        "no quorum confirms that this member has all acknowledged writes ({refusal}): try again once there is a leader, or take what \
         one member has (`outrigger backup save --stale`; `quorum: NotRequired` in a RaftBackup)"
    );
    Status::unavailable(said)
}

type FileStream = BoxStream<'static, Result<v1::SnapshotResponse, Status>>;

fn streamed(file: SnapshotFile) -> Response<FileStream> {
    let SnapshotFile { total_bytes, chunks } = file;
    let stream = futures::stream::unfold(chunks, |mut chunks| async move {
        chunks.recv().await.map(|chunk| (chunk, chunks))
    });
    let stream = futures::StreamExt::map(stream, move |chunk| match chunk {
        Ok(chunk) => Ok(v1::SnapshotResponse { total_bytes, chunk }),
        Err(error) => Err(Status::data_loss(format!("the snapshot file could not be read: {error}"))),
    });
    Response::new(futures::StreamExt::boxed(stream))
}

#[tonic::async_trait]
impl Admin for AdminContext {
    type SnapshotStream = FileStream;
    type BaseStream = FileStream;
    type WatchLeaderStream = BoxStream<'static, Result<v1::WatchLeaderResponse, Status>>;

    async fn status(
        &self,
        _request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        Ok(Response::new(status::response(&self.member, &self.identity, &self.metrics).await))
    }

    async fn found(&self, request: Request<v1::FoundRequest>) -> Result<Response<v1::FoundResponse>, Status> {
        let request = logged(request, |found| audit::roster(found.cluster_id, &found.roster));
        let founding = convert::founding(request)?;
        self.ask_lifecycle(|reply| LifecycleCommand::Found { founding, beginning: None, reply }).await?;
        Ok(Response::new(v1::FoundResponse {}))
    }

    async fn stage(
        &self,
        request: Request<Streaming<v1::StageRequest>>,
    ) -> Result<Response<v1::StageResponse>, Status> {
        let staged = staging::stage(self, logged(request, audit::nothing)).await?;
        Ok(Response::new(v1::StageResponse { staged: staged.map(convert::staged) }))
    }

    async fn stage_previous(
        &self,
        request: Request<v1::StagePreviousRequest>,
    ) -> Result<Response<v1::StagePreviousResponse>, Status> {
        staging::stage_previous(self, logged(request, audit::nothing)).await?;
        Ok(Response::new(v1::StagePreviousResponse {}))
    }

    async fn restore(
        &self,
        request: Request<v1::RestoreRequest>,
    ) -> Result<Response<v1::FoundResponse>, Status> {
        let (founding, beginning) = convert::beginning(logged(request, audit::restore))?;
        let (founding, beginning) = (convert::founding(founding)?, Some(beginning));
        self.ask_lifecycle(|reply| LifecycleCommand::Found { founding, beginning, reply }).await?;
        Ok(Response::new(v1::FoundResponse {}))
    }

    async fn form(&self, request: Request<v1::FormRequest>) -> Result<Response<v1::FormResponse>, Status> {
        let request = logged(request, |request| audit::cluster(request.cluster_id));
        let cluster = convert::cluster(request.cluster_id)?;
        self.ask_node(AdminRequest::Form { cluster }).await?;
        Ok(Response::new(v1::FormResponse {}))
    }

    async fn abandon(
        &self,
        request: Request<v1::AbandonRequest>,
    ) -> Result<Response<v1::AbandonResponse>, Status> {
        let request = logged(request, |request| audit::cluster(request.cluster_id));
        let cluster = convert::cluster(request.cluster_id)?;
        self.ask_lifecycle(|reply| LifecycleCommand::Abandon { cluster, reply }).await?;
        Ok(Response::new(v1::AbandonResponse {}))
    }

    async fn admit(&self, request: Request<v1::AdmitRequest>) -> Result<Response<v1::AdmitResponse>, Status> {
        let request = logged(request, |admit| audit::roster(admit.cluster_id, &admit.roster));
        let reply = self
            .ask_node(AdminRequest::Admit {
                cluster: convert::cluster(request.cluster_id)?,
                expected: convert::expected(request.expected_configuration_index),
                roster: convert::roster(request.roster)?,
            })
            .await?;
        Ok(Response::new(v1::AdmitResponse { configuration_index: configuration(&reply)? }))
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::JoinResponse>, Status> {
        // The cluster trusts a member under the name that it joined with, so the caller's certificate must hold that
        // name.
        Caller::of(&request).vouch_for(&request.get_ref().name).map_err(|status| {
            self.metrics.peer_refused("wrong_certificate");
            *status
        })?;
        let reply = self.ask_node(convert::join(request.get_ref().clone())?).await?;
        // A new member asks until it is admitted, so its earlier attempts are not audited.
        logged(request, |join| audit::member(join.member_id, &join.name));
        match reply {
            AdminReply::Joined { cluster, members } => Ok(Response::new(v1::JoinResponse {
                cluster_id: cluster.0,
                members: members.into_iter().map(convert::member).collect(),
            })),
            AdminReply::Configuration { .. } | AdminReply::Done | AdminReply::Leader { .. } => {
                Err(mismatched())
            }
        }
    }

    async fn remove(
        &self,
        request: Request<v1::RemoveRequest>,
    ) -> Result<Response<v1::RemoveResponse>, Status> {
        let request = logged(request, |remove| audit::member(remove.member_id, &remove.name));
        let target = convert::selector(request.member_id, request.name)?;
        let target =
            target.ok_or_else(|| Status::invalid_argument("name a member: set member_id or name"))?;
        let reply = self
            .ask_node(AdminRequest::Remove {
                cluster: convert::cluster(request.cluster_id)?,
                target,
                expected: convert::expected(request.expected_configuration_index),
            })
            .await?;
        Ok(Response::new(v1::RemoveResponse { configuration_index: configuration(&reply)? }))
    }

    async fn transfer(
        &self,
        request: Request<v1::TransferRequest>,
    ) -> Result<Response<v1::TransferResponse>, Status> {
        let request = logged(request, |transfer| audit::member(transfer.to, &transfer.to_name));
        self.check_cluster(request.cluster_id)?;
        let to = convert::selector(request.to, request.to_name)?;
        match self.ask_node(AdminRequest::Transfer { to }).await? {
            AdminReply::Leader { id } => Ok(Response::new(v1::TransferResponse { leader_id: id.0 })),
            AdminReply::Configuration { .. } | AdminReply::Joined { .. } | AdminReply::Done => {
                Err(mismatched())
            }
        }
    }

    /// Succeeds without a node, too: there is nothing to drain, and the pod's preStop hook must not fail.
    async fn drain(&self, request: Request<v1::DrainRequest>) -> Result<Response<v1::DrainResponse>, Status> {
        logged(request, audit::nothing);
        if let Some(node) = self.member.node() {
            let told = node.notify(Event::Drain).await;
            told.map_err(|refusal: Refusal| refusals::admin_status(&refusal))?;
        }
        Ok(Response::new(v1::DrainResponse {}))
    }

    async fn snapshot(
        &self,
        request: Request<v1::SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        self.admit_snapshot(request).await?;
        self.ask_lifecycle(|reply| LifecycleCommand::Snapshot { reply }).await.map(streamed)
    }

    async fn base(&self, request: Request<v1::SnapshotRequest>) -> Result<Response<FileStream>, Status> {
        self.admit_snapshot(request).await?;
        archive::base(self).await.map(streamed)
    }

    async fn read_log(
        &self,
        request: Request<v1::ReadLogRequest>,
    ) -> Result<Response<v1::ReadLogResponse>, Status> {
        archive::read_log(self, request).await.map(Response::new)
    }

    async fn report_archive(
        &self,
        request: Request<v1::ArchiveStatus>,
    ) -> Result<Response<v1::ReportArchiveResponse>, Status> {
        archive::report(self, request.into_inner()).map(|()| Response::new(v1::ReportArchiveResponse {}))
    }

    async fn list_metadata(
        &self,
        _request: Request<v1::ListMetadataRequest>,
    ) -> Result<Response<v1::ListMetadataResponse>, Status> {
        let keys = metadata::keys(&*self.node()?);
        Ok(Response::new(v1::ListMetadataResponse { keys }))
    }

    async fn get_metadata(
        &self,
        request: Request<v1::GetMetadataRequest>,
    ) -> Result<Response<v1::GetMetadataResponse>, Status> {
        let key = request.into_inner().key;
        let value = self.node()?.status().metadata.get(&key).cloned();
        let value = value.ok_or_else(|| Status::not_found(format!("there is no metadata key {key:?}")))?;
        Ok(Response::new(v1::GetMetadataResponse { value }))
    }

    async fn set_metadata(
        &self,
        request: Request<v1::SetMetadataRequest>,
    ) -> Result<Response<v1::SetMetadataResponse>, Status> {
        let v1::SetMetadataRequest { key, value } =
            logged(request, |set| metadata::audited(&set.key, set.value.is_some()));
        if let Some(value) = &value {
            metadata::check(&key, value).map_err(|problem| Status::invalid_argument(problem.to_string()))?;
        }
        let node = self.node()?;
        metadata::set(&node, &key, value).await.map_err(|refusal| self.refused(&refusal))?;
        Ok(Response::new(v1::SetMetadataResponse {}))
    }

    async fn watch_leader(
        &self,
        request: Request<v1::WatchLeaderRequest>,
    ) -> Result<Response<Self::WatchLeaderStream>, Status> {
        let (node, is_anonymous) = (self.node()?, is_anonymous(&request));
        self.check_cluster(request.get_ref().cluster_id)?;
        leader::watch(node, request.into_inner(), is_anonymous).map(Response::new)
    }

    async fn singleton(
        &self,
        request: Request<v1::SingletonRequest>,
    ) -> Result<Response<v1::SingletonResponse>, Status> {
        self.check_data_access(is_anonymous(&request), "no candidates: turn on peer TLS")?;
        let node = self.node()?;
        self.check_cluster(request.get_ref().cluster_id)?;
        singleton::candidates(&node).await.map(Response::new)
    }

    async fn direct_singleton(
        &self,
        request: Request<v1::DirectSingletonRequest>,
    ) -> Result<Response<v1::DirectSingletonResponse>, Status> {
        singleton::direct(logged(request, audit::directive).directive).await?;
        Ok(Response::new(v1::DirectSingletonResponse {}))
    }

    async fn singleton_files(
        &self,
        request: Request<v1::SingletonRequest>,
    ) -> Result<Response<v1::SingletonFilesResponse>, Status> {
        self.check_data_access(is_anonymous(&request), "no report: turn on peer TLS")?;
        self.check_cluster(request.get_ref().cluster_id)?;
        singleton::files().await.map(Response::new)
    }

    async fn show_command(
        &self,
        request: Request<v1::ShowCommandRequest>,
    ) -> Result<Response<v1::ShowCommandResponse>, Status> {
        self.check_data_access(
            is_anonymous(&request),
            "no command: turn on peer TLS, or use the admin socket",
        )?;
        let request = logged(request, |show| json!({ "number": show.number }));
        application::show(self, request.number).map(Response::new)
    }

    async fn skip_command(
        &self,
        request: Request<v1::SkipCommandRequest>,
    ) -> Result<Response<v1::SkipCommandResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        describe(&extensions, || json!({ "number": request.number }));
        let response = skip::attempt(self, request).await?;
        describe(&extensions, || json!({ "number": request.number, "skipped": response.skipped }));
        Ok(Response::new(response))
    }

    async fn remembered_keys(
        &self,
        request: Request<v1::RememberedKeysRequest>,
    ) -> Result<Response<v1::RememberedKeysResponse>, Status> {
        self.check_data_access(is_anonymous(&request), "no idempotency keys: turn on peer TLS")?;
        Ok(Response::new(self.application.replica.remembered_keys(request.into_inner().cluster_id)))
    }

    async fn confirm_skip(
        &self,
        request: Request<v1::ConfirmSkipRequest>,
    ) -> Result<Response<v1::ConfirmSkipResponse>, Status> {
        skip::confirm(self, request.into_inner()).await.map(Response::new)
    }

    async fn scrub(&self, request: Request<v1::ScrubRequest>) -> Result<Response<v1::ScrubResponse>, Status> {
        logged(request, audit::nothing);
        Ok(Response::new(v1::ScrubResponse { request: self.node()?.scrub().request() }))
    }

    async fn lost_values(
        &self,
        request: Request<v1::LostValuesRequest>,
    ) -> Result<Response<v1::LostValuesResponse>, Status> {
        if request.get_ref().confirm {
            describe(request.extensions(), || json!({ "confirm": true }));
        }
        lost::respond(&*self.node()?, request.into_inner()).await.map(Response::new)
    }

    async fn amend(&self, request: Request<v1::AmendRequest>) -> Result<Response<v1::AmendResponse>, Status> {
        self.check_data_access(is_anonymous(&request), "no migration: use the admin socket")?;
        migration::amend(self, logged(request, |amend| json!({ "keys": amend.pairs.len() }))).await?;
        Ok(Response::new(v1::AmendResponse {}))
    }

    async fn application_version(
        &self,
        request: Request<v1::ApplicationVersionRequest>,
    ) -> Result<Response<v1::ApplicationVersionResponse>, Status> {
        if let v1::ApplicationVersionRequest { raise_to: Some(version), force, forwarded } = request.get_ref()
        {
            let details = || json!({ "raise_to": version, "force": force, "forwarded": forwarded });
            describe(request.extensions(), details);
        }
        app_version::respond(self, request.into_inner()).await.map(Response::new)
    }

    async fn save_application(
        &self,
        request: Request<v1::SaveApplicationRequest>,
    ) -> Result<Response<v1::SaveApplicationResponse>, Status> {
        logged(request, audit::nothing);
        application::save(self).await.map(Response::new)
    }
}

#[cfg(test)]
mod tests;
