//! The handle of a running replica.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::callback::{self, Callback};
use crate::connection::{self, Shared};
use crate::error::Error;
use crate::link::{self, Link, lock};
use crate::machine::StateMachine;
use crate::member::{Member, TIMEOUT, may_retry};
use crate::proposer::{Options, Proposer};
use crate::watch;
use crate::wire::{ReadIndexRequest, WatchResponse};

/// A replica of the state machine `M`, fed by the pod's member. It stops when this is dropped.
#[derive(Debug)]
pub struct Application<M> {
    proposer: Proposer,
    shared: Arc<Shared<M>>,
    task: JoinHandle<()>,
}

impl<M> Drop for Application<M> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<M: StateMachine> Application<M> {
    /// Starts the replica and returns at once; the member need not be running yet. `address` is the member's `--listen-app`:
    /// `127.0.0.1:2382` in a pod, or `OUTRIGGER_APP` under `outrigger-local`.
    ///
    /// A member feeds one replica. A second one logs an error and takes over when the first one ends. Its calls wait for that, and
    /// fail with [`Error::is_already_connected`] when their time is over. If the first replica's type has the same name as `M`,
    /// proposals wait only 1 s: then that replica computes their results.
    ///
    /// # Errors
    /// [`Error::Address`].
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn start(address: &str) -> Result<Self, Error> {
        let member = Member::new(address)?;
        callback::report_aborting_panics();
        let shared = Arc::new(Shared::new(member.clone()));
        // The stream has its own connection, so calls that wait for the state machine cannot block it.
        let task = tokio::spawn(connection::keep_running(Arc::clone(&shared)));
        Ok(Self { proposer: Proposer::new(member), shared, task })
    }

    /// Waits until the replica is connected and has replayed the commands from before its start.
    ///
    /// # Errors
    /// [`Error::Timeout`], with [`Error::is_already_connected`] if the member still has another replica.
    pub async fn wait_ready(&self) -> Result<(), Error> {
        callback::forbid_reentry(&self.shared.member)?;
        link::wait_for(&self.shared.link, Instant::now() + TIMEOUT, |link| link.is_ready().then_some(()))
            .await
    }

    /// Has every replica apply the command, and returns this one's result. It is retried until [`TIMEOUT`], and applied at most once.
    ///
    /// # Errors
    /// [`Error`] says whether the command is applied.
    pub async fn propose(&self, command: &[u8]) -> Result<Bytes, Error> {
        self.propose_with(command, Options::new()).await
    }

    /// Proposes with an idempotency key of 1 to 256 bytes, such as an HTTP request's `Idempotency-Key`. A later call with the same key,
    /// at any member, returns the first result.
    ///
    /// # Errors
    /// [`Error`] says whether the command is applied.
    pub async fn propose_as(&self, key: &[u8], command: &[u8]) -> Result<Bytes, Error> {
        self.propose_with(command, Options::new().key(key)).await
    }

    /// Proposes with [`Options`].
    ///
    /// # Errors
    /// [`Error`] says whether the command is applied.
    pub async fn propose_with(&self, command: &[u8], options: Options<'_>) -> Result<Bytes, Error> {
        self.proposer.propose(command, options, Some(&self.shared.link)).await
    }

    /// Reports the leader and the members, now and after each change. It is a hint: another member may lead by the time it is read.
    /// While the local member is unreachable, `leader_id` is 0.
    #[must_use]
    pub fn watch(&self) -> mpsc::Receiver<WatchResponse> {
        watch::start(self.proposer.stub.clone())
    }

    /// A linearizable read: calls `look` with a state that has every command acknowledged before this call. Commands wait while
    /// `look` runs, so keep it short.
    ///
    /// # Errors
    /// [`Error::Timeout`], for example without a quorum.
    pub async fn read<T>(&self, look: impl FnOnce(&M) -> T) -> Result<T, Error> {
        callback::forbid_reentry(&self.shared.member)?;
        let (mut stub, deadline) = (self.proposer.stub.clone(), Instant::now() + TIMEOUT);
        loop {
            link::wait_for(&self.shared.link, deadline, |link| (!link.stands_by()).then_some(())).await?;
            let why = match timeout_at(deadline, stub.read_index(ReadIndexRequest {})).await {
                Ok(Ok(index)) => {
                    self.shared.wait_idle(deadline).await?;
                    let replica = lock(&self.shared.replica);
                    if replica.number() >= index.into_inner().number {
                        return Ok(Callback::read(&self.shared.member).run(|| look(&replica.machine)));
                    }
                    "the replica is loading a state, or another process is the member's application"
                        .to_owned()
                }
                Ok(Err(status)) => status.message().to_owned(),
                Err(_) => "no answer in time".to_owned(),
            };
            if !may_retry(deadline).await {
                return Err(lock(&self.shared.link).refusal().unwrap_or(Error::Timeout(why)));
            }
        }
    }

    /// Reads this process's state without asking the member, so it works without a quorum and **may be arbitrarily stale**.
    ///
    /// It never sees a partial state: it waits for the replay after a start, which needs a quorum, and for a load in progress.
    ///
    /// # Errors
    /// [`Error::Timeout`].
    pub async fn read_local<T>(&self, look: impl FnOnce(&M) -> T) -> Result<T, Error> {
        callback::forbid_reentry(&self.shared.member)?;
        let deadline = Instant::now() + TIMEOUT;
        let is_readable = |link: &Link| link.begun.filter(|_| !link.stands_by());
        loop {
            link::wait_for(&self.shared.link, deadline, is_readable).await?;
            self.shared.wait_idle(deadline).await?;
            let replica = lock(&self.shared.replica);
            // A load may have begun since the check.
            if replica.begun().is_some() {
                return Ok(Callback::read(&self.shared.member).run(|| look(&replica.machine)));
            }
        }
    }
}
