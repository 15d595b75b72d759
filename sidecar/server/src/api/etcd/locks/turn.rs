//! The way of a call through the queue of a name: it enters, waits until it is first, and makes sure that it still is.
//!
//! A task of its own does this, so that the key of a caller that goes is deleted, whatever the call was doing then. Each call has
//! a place until it is answered and, if it fails, until its key is deleted.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use outrigger_core::auth::Principal;
use outrigger_core::error::Refusal;
use outrigger_core::mvcc::{Command, OpAnswer};
use outrigger_core::types::Revision;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;
use tonic::Request;

use super::queue::{self, Entry, Queue, Standing};
use super::watching::{Watching, deletions};
use super::{Calls, Failure};
use crate::api::etcd::access::ReadPermit;
use crate::api::etcd::caller::Caller;
use crate::api::etcd::connection;
use crate::api::etcd::context::without_leader;
use crate::api::etcd::errors::ClientError;
use crate::api::etcd::limits::Stream;
use crate::handle::inbox::NodeHandle;
use crate::net::listener::Requests;

/// The time between two attempts at what fails while there is no leader.
const RETRY: Duration = Duration::from_millis(100);

/// Who calls.
#[derive(Debug)]
pub(super) struct Waiter {
    caller: Caller,
    connection: Option<Requests>,
    /// How often there must be a leader; `None` if the caller does not mind.
    check: Option<Duration>,
}

impl Waiter {
    pub(super) fn of<T>(request: &Request<T>, calls: &Calls) -> Self {
        let connection = connection::requests(request.extensions());
        Self {
            caller: Caller::of(request),
            connection,
            check: calls.context.leader_check(request.metadata()),
        }
    }
}

/// What a caller asks for.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) name: Bytes,
    /// The session's lease; 0 for one that is granted now.
    pub(super) lease: i64,
    /// The value of the session's key; `None` to leave it as it is.
    pub(super) value: Option<Bytes>,
}

/// A session that is the first of its name.
#[derive(Debug)]
pub(super) struct Turn {
    pub(super) node: Arc<NodeHandle>,
    pub(super) entry: Entry,
    pub(super) lease: i64,
    /// The revision in which it was found to be first, if it had to wait.
    pub(super) waited_until: Option<Revision>,
}

/// A call, as long as it is under way or its key has to be deleted.
struct Call {
    place: Stream,
    _name: OwnedSemaphorePermit,
    /// Cancelled once nobody waits for the answer.
    has_gone: CancellationToken,
    /// As [`Waiter::check`].
    check: Option<Duration>,
}

impl Call {
    /// Resolves when the call has to end before its turn.
    async fn ended(&mut self, node: &NodeHandle) -> Refusal {
        tokio::select! {
            () = self.has_gone.cancelled() => Refusal::Stopped,
            () = self.place.stopped() => Refusal::Stopped,
            () = without_leader(node, self.check) => Refusal::NoLeader,
        }
    }
}

/// A session in the queue.
#[derive(Clone)]
struct Waiting {
    calls: Calls,
    node: Arc<NodeHandle>,
    queue: Queue,
    entry: Entry,
    /// To read the queue.
    permit: ReadPermit,
}

impl Calls {
    /// Waits until the candidate is the first of its name.
    ///
    /// # Errors
    /// `Expired` when its key is deleted before; `TooManyRequests` when too many calls wait; else why the node refuses.
    pub(super) async fn turn(&self, candidate: Candidate, waiter: Waiter) -> Result<Turn, Failure> {
        let node = self.context.serving()?;
        let permit =
            ReadPermit::new(&self.context, &node, &waiter.caller, Queue::of(&candidate.name).keys()).await?;
        let place = self.limits.lock_waiters.open(waiter.connection.as_ref(), &self.stop);
        let place = place.map_err(|refusal| self.context.refused(refusal))?;
        let has_gone = CancellationToken::new();
        let _until_dropped = has_gone.clone().drop_guard();
        let call = Call { place, _name: self.hold_name(&candidate.name)?, has_gone, check: waiter.check };
        let task = tokio::spawn(self.clone().carry_out(call, node, candidate, permit));
        task.await.unwrap_or_else(|_| Err(Refusal::Stopped.into()))
    }

    async fn carry_out(
        self,
        mut call: Call,
        node: Arc<NodeHandle>,
        candidate: Candidate,
        permit: ReadPermit,
    ) -> Result<Turn, Failure> {
        let lease = self.lease(&node, permit.caller(), candidate.lease).await?;
        let queue = Queue::of(&candidate.name);
        let key = queue.key(lease);
        let answer = self
            .context
            .propose(&node, permit.caller(), queue::join(key.clone(), lease, candidate.value))
            .await?;
        let waiting = Waiting { calls: self, node, queue, entry: Entry::joined(key, answer)?, permit };
        let at_once = waiting.standing().await;
        let has_to_wait = matches!(at_once, Ok(Standing::Behind { .. }));
        let turn = match at_once {
            Ok(Standing::First) => Ok(None),
            Ok(standing) => tokio::select! {
                turn = waiting.until_first(standing) => turn.map(Some),
                denied = waiting.permit.revoked() => Err(denied.into()),
                refusal = call.ended(&waiting.node) => Err(refusal.into()),
            },
            Err(failure) => Err(failure),
        };
        // Unless it is new, the key of a session that is first may be the one by which an earlier call owns the name.
        let is_unowned = waiting.entry.is_new() || has_to_wait && turn.is_err();
        if is_unowned && (turn.is_err() || call.has_gone.is_cancelled()) {
            tokio::spawn(waiting.clone().leave(call));
        }
        let Waiting { node, entry, .. } = waiting;
        Ok(Turn { node, entry, lease, waited_until: turn? })
    }
}

impl Waiting {
    /// Resolves once the entry is first, with the revision in which that was seen.
    async fn until_first(&self, mut standing: Standing) -> Result<Revision, Failure> {
        loop {
            match standing {
                Standing::Gone => return Err(Failure::Expired),
                Standing::First => return self.confirmed().await,
                Standing::Behind { key, seen } => {
                    let deletions = [key, self.entry.key.clone()].map(|key| deletions(queue::point(key)));
                    Watching::open(&self.node, seen, deletions).await?.next().await?;
                }
            }
            standing = self.standing().await?;
        }
    }

    /// Where the entry stands in the member's own state, which has it already: nobody comes before it any more.
    async fn standing(&self) -> Result<Standing, Failure> {
        let view = self.calls.context.view(&self.node, true).await?.kv.clone();
        let (queue, entry) = (self.queue.clone(), self.entry.clone());
        let range = self.queue.before(&self.entry);
        Ok(self.calls.look(view, range, move |view| queue.standing(&entry, view)).await?)
    }

    /// Makes sure that the entry is still there, and that no other call of the session deletes it; returns the revision of that.
    ///
    /// This member may be behind, and the session may have ended meanwhile.
    async fn confirmed(&self) -> Result<Revision, Failure> {
        loop {
            match self.confirm().await {
                Err(Failure::Client(ClientError::Refused(refusal))) if refusal != Refusal::Stopped => {
                    tokio::time::sleep(RETRY).await;
                }
                confirmed => return confirmed,
            }
        }
    }

    async fn confirm(&self) -> Result<Revision, Failure> {
        let view = self.calls.context.view(&self.node, false).await?.kv.clone();
        self.permit.check()?;
        let written = self.entry.last_written(&view)?.ok_or(Failure::Expired)?;
        if written == self.entry.written {
            return Ok(view.revision());
        }
        drop(view);
        let answer = self.calls.context.propose(&self.node, self.permit.caller(), self.entry.keep()).await?;
        let revision = Revision(answer.revision);
        let is_there = matches!(answer.result?, OpAnswer::Txn { succeeded: true, .. });
        if is_there { Ok(revision) } else { Err(Failure::Expired) }
    }

    /// Deletes the key of a call that has failed or whose caller has gone.
    ///
    /// It is tried until it succeeds. Where the lease has ended meanwhile, there is nothing left to delete. It needs no
    /// permission, because the caller may have lost its own, and the key would block the queue.
    async fn leave(self, _call: Call) {
        loop {
            let who = self.node.auth().is_some_and(|auth| auth.is_enabled()).then(Principal::internal);
            let command = Command::by(self.entry.leave(), who);
            match self.node.propose(command).await {
                Ok(answer) if answer.result.is_ok() => return,
                Err(Refusal::Stopped) => return,
                Ok(_) | Err(_) => tokio::time::sleep(RETRY).await,
            }
        }
    }
}
