//! Drives a `Lock` or `Campaign` call: [`Call`] decides each step, and this module carries it out.
//!
//! Each call runs in its own task, so that a canceled one still cleans up. It counts toward the limits until it has.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use outrigger_core::auth::Principal;
use outrigger_core::error::Refusal;
use outrigger_core::lock::{Call, Grant, Input, Queue, Step, point};
use outrigger_core::mvcc::{Command, View};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;
use tonic::Request;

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
    pub(super) lease: i64,
    pub(super) grant: Grant,
}

/// A call's share of the limits, and what can end the call early.
struct Admitted {
    place: Stream,
    _name: OwnedSemaphorePermit,
    /// Canceled once nobody waits for the response.
    has_gone: CancellationToken,
    /// As [`Waiter::check`].
    check: Option<Duration>,
}

/// What the steps of a call need.
struct Driver {
    calls: Calls,
    node: Arc<NodeHandle>,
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
        let admitted =
            Admitted { place, _name: self.hold_name(&candidate.name)?, has_gone, check: waiter.check };
        let task = tokio::spawn(Driver { calls: self.clone(), node, permit }.run(candidate, admitted));
        task.await.unwrap_or_else(|_| Err(Refusal::Stopped.into()))
    }
}

impl Driver {
    async fn run(self, candidate: Candidate, mut admitted: Admitted) -> Result<Turn, Failure> {
        let lease = self.calls.lease(&self.node, self.permit.caller(), candidate.lease).await?;
        let mut call = Call::new(Queue::of(&candidate.name), lease, candidate.value);
        match self.until_granted(&mut call, &mut admitted).await {
            Ok(grant) => Ok(Turn { node: self.node, lease, grant }),
            Err(failure) => {
                call.abort();
                tokio::spawn(self.clean_up(call, admitted));
                Err(failure)
            }
        }
    }

    async fn until_granted(&self, call: &mut Call, admitted: &mut Admitted) -> Result<Grant, Failure> {
        let Admitted { place, has_gone, check, .. } = admitted;
        let mut interrupted = pin!(async {
            tokio::select! {
                denied = self.permit.revoked() => denied,
                () = has_gone.cancelled() => Refusal::Stopped.into(),
                () = place.stopped() => Refusal::Stopped.into(),
                () = without_leader(&self.node, *check) => Refusal::NoLeader.into(),
            }
        });
        loop {
            if let Step::Respond(grant) = call.step() {
                return if has_gone.is_cancelled() { Err(Refusal::Stopped.into()) } else { Ok(grant) };
            }
            let is_interruptible = call.is_interruptible();
            tokio::select! {
                advanced = self.advance(call) => advanced?,
                error = &mut interrupted, if is_interruptible => return Err(error.into()),
            }
        }
    }

    async fn clean_up(self, mut call: Call, _admitted: Admitted) {
        while call.step() != Step::Done && self.advance(&mut call).await.is_ok() {}
    }

    /// Carries out one step, and passes its result or the node's refusal to the call.
    async fn advance(&self, call: &mut Call) -> Result<(), Failure> {
        match self.carry_out(call).await {
            Ok(handled) => handled,
            Err(ClientError::Refused(refusal)) => Ok(call.handle(Input::Refused(refusal))?),
            Err(error) => Err(error.into()),
        }
    }

    /// The outer error is that of the step, and the inner one is the call's decision.
    async fn carry_out(&self, call: &mut Call) -> Result<Result<(), Failure>, ClientError> {
        let Self { calls, node, permit } = self;
        let handled = match call.step() {
            Step::Propose(op) => {
                call.handle(Input::Applied(calls.context.propose(node, permit.caller(), op).await?))
            }
            Step::ReadLocal(range) => {
                let view = calls.context.view(node, true).await?.kv.clone();
                // A long queue is read on another thread.
                let mut next = call.clone();
                let read = move |view: &View| Ok((next.handle(Input::View(view)), next));
                let (handled, next) = calls.look(view, range, read).await?;
                *call = next;
                handled
            }
            Step::ReadLinearizable => {
                let view = calls.context.view(node, false).await?;
                permit.check()?;
                call.handle(Input::View(&view.kv))
            }
            Step::AwaitDeletion { keys, after } => {
                Watching::open(node, after, keys.map(|key| deletions(point(key)))).await?.next().await?;
                call.handle(Input::Woken)
            }
            Step::Pause => {
                tokio::time::sleep(RETRY).await;
                call.handle(Input::Woken)
            }
            Step::Leave(op) => {
                let who = node.auth().is_some_and(|auth| auth.is_enabled()).then(Principal::internal);
                call.handle(Input::Applied(node.propose(Command::by(op, who)).await?))
            }
            Step::Respond(_) | Step::Done => return Err(ClientError::Mismatched),
        };
        Ok(handled.map_err(Failure::from))
    }
}
