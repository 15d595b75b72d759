//! `v3lockpb.Lock` and `v3electionpb.Election`: recipes over keys and leases, carried out for clients that have none of their own.
//!
//! The keys are those of etcd's own clients, so both kinds of clients can share a name. Nothing is kept here: who owns a lock is
//! what the keys say.

mod election;
mod holder;
mod lock;
mod observe;
mod turn;
mod watching;

use std::sync::Arc;

use outrigger_core::error::Refusal;
use outrigger_core::lock::Failure as CallFailure;
use outrigger_core::mvcc::{self, KeyValue, KvOp, KvRefusal, LeaseGrant, View};
use outrigger_core::watch::Event;
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::v3electionpb::election_server::ElectionServer;
use outrigger_proto::v3lockpb::lock_server::LockServer;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::codec::CompressionEncoding::Gzip;

use super::caller::Caller;
use super::context::{ClientContext, header};
use super::errors::ClientError;
use super::limits::PortLimits;
use crate::handle::inbox::NodeHandle;
use election::ElectionService;
pub(in crate::api) use holder::Holder;
use lock::LockService;

/// The time to live of a lease that is granted for a caller without one, in seconds, as in etcd. Nobody renews it.
const TTL_SECONDS: i64 = 60;
/// A queue of more keys is read on another thread: everything whose key begins with the name and a slash is in it.
const ROWS_AT_ONCE: usize = 4096;

/// Both services.
#[derive(Clone, Debug)]
pub(super) struct Locks {
    pub(super) lock: LockServer<LockService>,
    pub(super) election: ElectionServer<ElectionService>,
}

impl Locks {
    /// The services of a server whose calls stop waiting with `stop`.
    pub(super) fn new(context: ClientContext, limits: Arc<PortLimits>, stop: CancellationToken) -> Self {
        let decoding_limit = limits.message_bytes;
        let calls = Calls { context, limits, stop };
        let lock = LockServer::new(LockService(calls.clone()))
            .max_decoding_message_size(decoding_limit)
            .accept_compressed(Gzip);
        let election = ElectionServer::new(ElectionService(calls));
        let election = election.max_decoding_message_size(decoding_limit).accept_compressed(Gzip);
        Self { lock, election }
    }
}

/// What the calls of both services share.
#[derive(Clone, Debug)]
struct Calls {
    context: ClientContext,
    limits: Arc<PortLimits>,
    stop: CancellationToken,
}

/// Why a call fails.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Failure {
    /// The session's key was deleted while it waited for a lock.
    Expired,
    /// The caller does not lead, or not any more.
    NotLeader,
    /// Nobody leads.
    NoLeader,
    /// The request does not say who leads.
    NoLeaderKey,
    Client(ClientError),
}

impl<E: Into<ClientError>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Client(error.into())
    }
}

impl From<CallFailure> for Failure {
    fn from(failure: CallFailure) -> Self {
        match failure {
            CallFailure::Expired => Self::Expired,
            CallFailure::Kv(refusal) => refusal.into(),
            CallFailure::Refused(refusal) => refusal.into(),
            CallFailure::Mismatched => ClientError::Mismatched.into(),
        }
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        let error = match failure {
            Failure::Expired => return Self::unknown("mutex: session is expired"),
            Failure::NotLeader => return Self::unknown("election: not leader"),
            Failure::NoLeader => return Self::unknown("election: no leader"),
            Failure::NoLeaderKey => return Self::unknown("\"leader\" field must be provided"),
            Failure::Client(error) => error,
        };
        error.of_lock_or_election()
    }
}

impl Calls {
    /// The caller's lease, or a new one if it has none.
    async fn lease(&self, node: &NodeHandle, caller: &Caller, id: i64) -> Result<i64, ClientError> {
        if id != 0 {
            return Ok(id);
        }
        let id = rand::random_range(1..=i64::MAX);
        self.context
            .propose(node, caller, KvOp::LeaseGrant(LeaseGrant { id, ttl_seconds: TTL_SECONDS }))
            .await?
            .result?;
        Ok(id)
    }

    /// Counts the name of a call that may wait.
    fn hold_name(&self, name: &[u8]) -> Result<OwnedSemaphorePermit, ClientError> {
        let bytes = u32::try_from(name.len()).unwrap_or(u32::MAX);
        let held = Arc::clone(&self.limits.lock_names).try_acquire_many_owned(bytes);
        held.map_err(|_| self.context.refused(Refusal::TooManyRequests))
    }

    /// The first pair of a range, from another thread if the range has many keys or the value must be read from the disk.
    async fn first(&self, view: View, range: mvcc::Range) -> Result<Option<KeyValue>, ClientError> {
        let lookup = view.lookup(range)?;
        let at_once = if lookup.rows() <= ROWS_AT_ONCE { lookup.try_whole() } else { None };
        let found = match at_once {
            Some(found) => found,
            None => self.limits.lock_readers.spawn(|| lookup.select()?.whole()).await??,
        };
        Ok(found.kvs.into_iter().next())
    }

    /// The pair that an event wrote, from another thread if the value must be read from the disk.
    async fn written(&self, event: Event) -> Result<KeyValue, ClientError> {
        match event.try_kv() {
            Some(pair) => Ok(pair),
            None => Ok(self.limits.lock_readers.spawn(move || event.kv()).await??),
        }
    }

    /// Reads keys without their values, on another thread if the range has many.
    async fn look<T: Send + 'static>(
        &self,
        view: View,
        range: mvcc::Range,
        read: impl FnOnce(&View) -> Result<T, KvRefusal> + Send + 'static,
    ) -> Result<T, ClientError> {
        if view.lookup(range)?.rows() <= ROWS_AT_ONCE {
            return Ok(read(&view)?);
        }
        Ok(self.limits.lock_readers.run(move || read(&view)).await??)
    }
}

fn answer_header(node: &NodeHandle, revision: i64) -> Option<pb::ResponseHeader> {
    Some(header(&node.status(), revision))
}

#[cfg(test)]
mod tests;
