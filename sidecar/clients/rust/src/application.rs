//! The handle of a running replica.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::callback::{self, Callback};
use crate::connection::{self, Shared};
use crate::error::{BulkError, Error};
use crate::link::{self, Link, lock};
use crate::machine::StateMachine;
use crate::member::{MAX_TIMEOUT, Member, TIMEOUT, may_retry};
use crate::proposer::{Options, Proposer};
use crate::wire::{ReadIndexRequest, WatchResponse};
use crate::{version, watch};

/// A replica of the state machine `M`, fed by the pod's member. It stops when this is dropped.
#[derive(Debug)]
pub struct Application<M> {
    proposer: Proposer,
    shared: Arc<Shared<M>>,
    tasks: [JoinHandle<()>; 2],
}

impl<M> Drop for Application<M> {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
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
    /// If the member refuses the [versions](StateMachine::supported_versions) of `M`, the replica logs an error, keeps its state and
    /// retries. Calls then time out with the member's explanation.
    ///
    /// # Errors
    /// [`Error::Address`], or [`Error::Refused`] if the range of versions is empty or `M` lacks a method that it requires.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn start(address: &str) -> Result<Self, Error> {
        let member = Member::new(address)?;
        callback::report_aborting_panics();
        let shared = Arc::new(Shared::<M>::new(member.clone()));
        version::check_declaration(&lock(&shared.replica).machine).map_err(Error::invalid)?;
        let proposer = Proposer::new(member);
        // The stream has its own connection, so calls that wait for the state machine cannot block it.
        let stream = tokio::spawn(connection::keep_running(Arc::clone(&shared)));
        let leader = tokio::spawn(connection::follow_leader(Arc::clone(&shared), proposer.stub.clone()));
        Ok(Self { proposer, shared, tasks: [stream, leader] })
    }

    /// Waits until the replica is connected and has replayed the commands from before its start.
    ///
    /// # Errors
    /// [`Error::Timeout`], with [`Error::is_already_connected`] if the member still has another replica.
    pub async fn wait_ready(&self) -> Result<(), Error> {
        self.wait_ready_within(TIMEOUT).await
    }

    /// Like [`wait_ready`](Self::wait_ready) with another timeout. Unlike dropping the call, this yields an error that gives the cause.
    ///
    /// # Errors
    /// As for `wait_ready`.
    pub async fn wait_ready_within(&self, timeout: Duration) -> Result<(), Error> {
        callback::forbid_reentry(&self.shared.member)?;
        let deadline = Instant::now() + timeout.min(MAX_TIMEOUT);
        link::wait_for(&self.shared.link, deadline, |link| link.is_ready().then_some(())).await
    }

    /// Has every replica apply the command, and returns this one's result. It is retried until [`TIMEOUT`], and applied at most once.
    ///
    /// # Errors
    /// [`Error`] says whether the command is applied.
    pub async fn propose(&self, command: &[u8]) -> Result<Bytes, Error> {
        self.propose_with(command, Options::new()).await
    }

    /// Proposes with an idempotency key of 1 to 256 bytes, such as an HTTP request's `Idempotency-Key`. A later call with the same key,
    /// at any member, returns the first result, or fails with [`Error::is_key_reused`] if its command differs.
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
        let result = self.proposer.propose(command, options, Some(&self.shared.link)).await;
        result.map_err(|error| lock(&self.shared.link).explain(error))
    }

    /// Applies the commands in their order, each at most once, and returns their results. `timeout` is for all of them.
    ///
    /// It is not atomic: other callers' commands may come between them, and a failure leaves the first ones applied.
    ///
    /// # Errors
    /// [`BulkError`] says which commands are applied.
    pub async fn propose_many(
        &self,
        commands: &[impl AsRef<[u8]> + Sync],
        timeout: Duration,
    ) -> Result<Vec<Bytes>, BulkError> {
        let commands = commands.iter().map(AsRef::as_ref).collect();
        self.propose_all(None, commands, timeout).await
    }

    /// Like [`propose_many`](Self::propose_many), with an idempotency key of 1 to 256 bytes.
    ///
    /// A later call with the same key and commands, at any member, applies only those that are missing, and returns the first results of the others.
    ///
    /// # Errors
    /// As [`propose_many`](Self::propose_many). The cause is [`Error::is_key_reused`] if the key was first used for other commands.
    pub async fn propose_many_as(
        &self,
        key: &[u8],
        commands: &[impl AsRef<[u8]> + Sync],
        timeout: Duration,
    ) -> Result<Vec<Bytes>, BulkError> {
        let commands = commands.iter().map(AsRef::as_ref).collect();
        self.propose_all(Some(key), commands, timeout).await
    }

    async fn propose_all(
        &self,
        key: Option<&[u8]>,
        commands: Vec<&[u8]>,
        timeout: Duration,
    ) -> Result<Vec<Bytes>, BulkError> {
        let results = self.proposer.propose_many(key, commands, timeout, Some(&self.shared.link)).await;
        results.map_err(|error| BulkError { cause: lock(&self.shared.link).explain(error.cause), ..error })
    }

    /// Returns the application version in force. It is linearizable: a command that is proposed afterwards is applied at this version
    /// or a higher one, unless a backup is restored.
    ///
    /// # Errors
    /// [`Error::Timeout`], for example without a quorum.
    pub async fn version(&self) -> Result<u32, Error> {
        callback::forbid_reentry(&self.shared.member)?;
        version::read(self.proposer.stub.clone())
            .await
            .map_err(|error| lock(&self.shared.link).explain(error))
    }

    /// Whether the local member leads, and this replica is connected to it and has replayed. It never blocks.
    ///
    /// It is a hint: two replicas can briefly both return true. Protect other systems with a
    /// [fencing token](crate::Context::fencing_token).
    #[must_use]
    pub fn is_leader(&self) -> bool {
        lock(&self.shared.link).is_leader()
    }

    /// Returns an opaque counter once it differs from `seen`. Pass 0 first, which returns at once, and then the last result, so that
    /// no change is missed.
    ///
    /// The counter rises when commands are applied, the state is loaded or reset, or [`is_leader`](Self::is_leader) changes.
    ///
    /// # Errors
    /// [`Error::Timeout`] if nothing changes within `timeout`.
    pub async fn wait_for_change(&self, seen: u64, timeout: Duration) -> Result<u64, Error> {
        callback::forbid_reentry(&self.shared.member)?;
        link::wait_for_change(&self.shared.link, seen, timeout).await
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
                let link = lock(&self.shared.link);
                return Err(link.refusal().unwrap_or_else(|| link.explain(Error::Timeout(why))));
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
