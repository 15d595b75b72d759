//! What every client call needs first: a serving node, its header, the settings.

use std::sync::Arc;
use std::time::Duration;

use outrigger_core::error::Refusal;
use outrigger_core::mvcc::{Answer, Command, ForeignWrite, KeyRange, KvOp, Range};
use outrigger_core::roster::Route;
use outrigger_core::status::NodeStatus;
use outrigger_core::types::MemberId;
use outrigger_proto::etcdserverpb as pb;
use tokio::sync::mpsc;
use tonic::codegen::http::{HeaderMap, HeaderName};
use tonic::metadata::MetadataMap;

use super::errors::ClientError;
use super::settings::{Capacity, GatewaySettings};
use crate::api::auth::Authenticator;
use crate::api::{Identity, NO_STATE, refusals};
use crate::audit::AuditLog;
use crate::handle::delete_budget::Reservation;
use crate::handle::inbox::NodeHandle;
use crate::handle::lifecycle_commands::LifecycleCommand;
use crate::handle::process_state::{Phase, ProcessHandle};
use crate::handle::publication::Published;
use crate::metrics::Metrics;
use crate::net::tls::ClientTls;

/// Metadata key of calls that fail without a leader; etcd's clients set it with `clientv3.WithRequireLeader`
/// (`rpctypes.MetadataRequireLeaderKey`).
pub(super) const REQUIRE_LEADER: &str = "hasleader";

/// Whether a call fails without a leader.
pub(super) fn requires_leader(headers: &HeaderMap) -> bool {
    static NAME: HeaderName = HeaderName::from_static(REQUIRE_LEADER);
    headers.get(&NAME).is_some_and(|value| value == "true")
}

/// What the client port's services need; cheap to clone.
#[derive(Clone, Debug)]
pub struct ClientContext {
    /// The member's phase, and its node if one runs.
    pub member: ProcessHandle,
    /// The member's own configuration.
    pub identity: Arc<Identity>,
    /// Where answers are counted.
    pub metrics: Arc<Metrics>,
    /// Receives the command to take a snapshot.
    pub lifecycle: mpsc::Sender<LifecycleCommand>,
    /// Largest request, in bytes of its encoding; etcd's default is 1.5 MiB.
    pub max_request_bytes: usize,
    /// The other limits and intervals.
    pub capacity: Capacity,
    /// Which HTTP requests the gateway accepts.
    pub gateway: Arc<GatewaySettings>,
    /// The port's certificates; `None` without TLS.
    pub tls: Option<Arc<ClientTls>>,
    /// Checks passwords and tokens.
    pub auth: Arc<Authenticator>,
    /// Records administrative requests, denials and chosen writes.
    pub audit: AuditLog,
}

impl ClientContext {
    /// The node, if clients are served.
    ///
    /// # Errors
    /// As [`ClientContext::node`], a refusal before the cluster is formed or upgraded, and `NotServing` before this member has the cluster's state.
    pub(super) fn serving(&self) -> Result<Arc<NodeHandle>, ClientError> {
        let node = self.node()?;
        if let Some(refusal) = node.status().unserved() {
            return Err(refusal.into());
        }
        // Without it, reads that need no leader would find no keys, and a watch would tell the whole history as news.
        if node.has_state() { Ok(node) } else { Err(ClientError::NotServing(NO_STATE.to_owned())) }
    }

    /// The node, formed or not.
    ///
    /// # Errors
    /// `NotServing`, with what the member waits for, or `Faulted`.
    pub(super) fn node(&self) -> Result<Arc<NodeHandle>, ClientError> {
        self.member.node().ok_or_else(|| why_not(&self.member))
    }

    /// Counts a refusal on its way to the client.
    pub(super) fn refused(&self, refusal: Refusal) -> ClientError {
        self.metrics.refused(refusals::reason(&refusal));
        refusal.into()
    }

    /// Proposes a command. A client's command goes through [`ClientContext::propose`], which checks its permissions.
    ///
    /// # Errors
    /// That it would damage a singleton's stored files, or why the node does not take it.
    pub(super) async fn submit(&self, node: &NodeHandle, command: Command) -> Result<Answer, ClientError> {
        match command.op.as_ref().and_then(KvOp::foreign_write) {
            None => self.submit_unchecked(node, command).await,
            Some(ForeignWrite::Delete) => Box::pin(self.submit_unless_files_exist(node, command)).await,
            Some(ForeignWrite::Put) => Err(ClientError::PutsFiles),
        }
    }

    /// As [`ClientContext::submit`], whichever keys the command writes.
    pub(super) async fn submit_unchecked(
        &self,
        node: &NodeHandle,
        command: Command,
    ) -> Result<Answer, ClientError> {
        let deletes_range = command.deleted_keys(&|range| u64::from(!range.end.is_empty())) > 0;
        let _reserved = if deletes_range && node.deletes().is_limited() {
            Some(Box::pin(self.reserve_delete(node, &command)).await?)
        } else {
            None
        };
        node.propose(command).await.map_err(|refusal| {
            self.metrics.etcd().proposal_failed();
            self.refused(refusal)
        })
    }

    async fn reserve_delete<'a>(
        &self,
        node: &'a NodeHandle,
        command: &Command,
    ) -> Result<Reservation<'a>, ClientError> {
        let view = self.view(node, true).await?;
        let count = |range: &KeyRange| {
            let request = Range { range: range.clone(), count_only: true, ..Range::default() };
            view.kv.range(&request).map_or(0, |found| found.count.unsigned_abs())
        };
        let keys = command.deleted_keys(&count);
        node.deletes().reserve(keys).map_err(|most| {
            self.metrics.refused("no_space");
            ClientError::DeletesTooMany { keys, most }
        })
    }

    /// The published view; unless `serializable`, it has every write that was acknowledged before the call.
    ///
    /// # Errors
    /// As [`NodeHandle::read_barrier`]; `NoLeader` before the first view is published.
    pub(super) async fn view(
        &self,
        node: &NodeHandle,
        serializable: bool,
    ) -> Result<Arc<Published>, ClientError> {
        if !serializable {
            node.read_barrier().await.map_err(|refusal| self.refused(refusal))?;
        }
        node.view().await.ok_or_else(|| self.refused(Refusal::NoLeader))
    }

    /// How often a call must find a leader to go on; `None` if its client does not mind.
    pub(super) fn leader_check(&self, metadata: &MetadataMap) -> Option<Duration> {
        requires_leader(metadata.as_ref())
            .then(|| self.identity.heartbeat_interval * self.identity.election_ticks)
    }

    /// The URL at which clients reach a member.
    ///
    /// If another member has announced none, it is the host of its peer address with this member's client port, because
    /// all pods of a set are made from one template.
    pub(super) fn client_url(&self, own: bool, route: &Route) -> String {
        if own {
            return self.identity.client_url.clone();
        }
        if !route.client_url.is_empty() {
            return route.client_url.clone();
        }
        let peer_address = route.address.as_str();
        let host = peer_address.rsplit_once(':').map_or(peer_address, |(host, _)| host);
        let (scheme, port) = split_url(&self.identity.client_url);
        format!("{scheme}://{host}:{port}")
    }
}

/// Checks without a leader, one each election timeout, after which a stream that requires one ends; as etcd.
const CHECKS_WITHOUT_LEADER: u32 = 3;

/// Resolves when a stream that requires a leader had none for too long; `check` is the time between two looks, `None` if the
/// client does not mind.
pub(super) async fn without_leader(node: &NodeHandle, check: Option<Duration>) {
    let Some(interval) = check else { return std::future::pending().await };
    let mut missing = 0;
    while missing < CHECKS_WITHOUT_LEADER {
        tokio::time::sleep(interval).await;
        missing = if node.status().leader.is_none() { missing + 1 } else { 0 };
    }
}

fn split_url(url: &str) -> (&str, &str) {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    (scheme, rest.rsplit_once(':').map_or("2379", |(_, port)| port))
}

fn why_not(member: &ProcessHandle) -> ClientError {
    let standing = member.standing();
    if !standing.fault.is_empty() {
        return ClientError::Faulted(standing.fault);
    }
    if !standing.waiting_for.is_empty() {
        return ClientError::NotServing(standing.waiting_for);
    }
    let why = match standing.phase {
        Phase::Empty => "this member is waiting for bootstrap, or for a member to join through",
        Phase::Joining => "this member is waiting to be admitted",
        Phase::Member => "this member is starting or stopping",
        Phase::Removed => "this member was removed from the cluster",
        Phase::Faulted => "this member halted because its data cannot be used: see `outrigger status`",
    };
    ClientError::NotServing(why.to_owned())
}

/// The header of an answer; `revision` is 0 in answers about members.
pub(super) fn header(status: &NodeStatus, revision: i64) -> pb::ResponseHeader {
    pb::ResponseHeader {
        cluster_id: status.cluster.0,
        member_id: status.member.0,
        revision,
        raft_term: status.term.0,
    }
}

/// The leader's id as the wire has it: 0 for none.
pub(super) fn leader_id(status: &NodeStatus) -> u64 {
    status.leader.unwrap_or(MemberId(0)).0
}
