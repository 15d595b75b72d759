//! Proposes a command in a session and retries it, so that it is applied at most once.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};
use tonic::{Code, ConnectError, Status};

use crate::batches::Batches;
use crate::callback;
use crate::error::Error;
use crate::link::{self, Link, Route, lock};
use crate::member::{MAX_TIMEOUT, Member, NOT_PROPOSED, OUTCOME_TRAILER, Stub, TIMEOUT, may_retry};
use crate::sessions::{self, MAX_NAME_BYTES};
use crate::wire::session_result::Status as Outcome;
use crate::wire::{ProposeRequest, ProposeResponse, SessionCommand, SessionResult};

const MAX_COMMAND_BYTES: usize = 1 << 20;
/// Concurrent proposals. Each needs a session, and each new session evicts an idempotency key.
const MAX_RUNNING: usize = 1024;

/// The options of one proposal, such as `Options::new().key(b"order 17").check_key()`.
#[derive(Clone, Copy, Debug, Default)]
#[must_use]
pub struct Options<'a> {
    key: Option<&'a [u8]>,
    check_key: bool,
    shrinks: bool,
    timeout: Option<Duration>,
}

impl<'a> Options<'a> {
    /// Returns the options of a plain `propose`.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets an idempotency key of 1 to 256 bytes. A later proposal with the same key, at any member, returns the first result.
    pub const fn key(mut self, key: &'a [u8]) -> Self {
        self.key = Some(key);
        self
    }

    /// Fails with [`Error::is_key_reused`] if the key was first used for another command.
    ///
    /// Both proposals must set this. An older sidecar or replica in the pod does not check, and returns the first result.
    pub const fn check_key(mut self) -> Self {
        self.check_key = true;
        self
    }

    /// Declares that the command makes the state smaller, so it may use the reserve when other commands are rejected for lack of
    /// space. It has no effect before feature level 2.
    pub const fn shrinks(mut self) -> Self {
        self.shrinks = true;
        self
    }

    /// Replaces [`TIMEOUT`]. Unlike dropping the call, this yields an error that says whether the command may be applied.
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

/// A session in use. It becomes idle however its call ends, because replicas drop a late command once a higher number is applied.
struct Session<'a> {
    name: Bytes,
    sequence: u64,
    /// `None` for a key, and for a session that certainly does not exist.
    idle: Option<&'a Mutex<Vec<(Bytes, u64)>>>,
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        if let Some(idle) = self.idle {
            lock(idle).push((std::mem::take(&mut self.name), self.sequence));
        }
    }
}

#[derive(Debug)]
pub(crate) struct Proposer {
    pub(crate) member: Member,
    pub(crate) stub: Stub,
    batches: Batches,
    slots: Semaphore,
    /// Proposals that wait for room in the log must not block one that makes room.
    shrinking_slots: Semaphore,
    /// The sessions that no call is using, with their last sequence numbers.
    idle: Mutex<Vec<(Bytes, u64)>>,
    /// The session count that the member last reported. A stale count is safe: the command expires instead of being applied.
    begun: AtomicU64,
}

impl Proposer {
    pub(crate) fn new(member: Member) -> Self {
        let channel = member.channel();
        let (stub, batches) = (Stub::new(channel.clone()), Batches::new(channel));
        let (slots, shrinking_slots) = (Semaphore::new(MAX_RUNNING), Semaphore::new(MAX_RUNNING));
        Self {
            member,
            stub,
            batches,
            slots,
            shrinking_slots,
            idle: Mutex::default(),
            begun: AtomicU64::new(0),
        }
    }

    /// `link` is that of this process's replica, if it has one.
    pub(crate) async fn propose(
        &self,
        command: &[u8],
        options: Options<'_>,
        link: Option<&Mutex<Link>>,
    ) -> Result<Bytes, Error> {
        callback::forbid_reentry(&self.member)?;
        if let Some(length) =
            options.key.map(<[u8]>::len).filter(|length| !(1..=MAX_NAME_BYTES).contains(length))
        {
            return Err(Error::invalid(format!(
                "a key has 1 to {MAX_NAME_BYTES} bytes, and this one {length}"
            )));
        }
        let digest = if options.check_key && options.key.is_some() { sessions::digest(command) } else { 0 };
        let deadline = Instant::now() + options.timeout.unwrap_or(TIMEOUT).min(MAX_TIMEOUT);
        let _slot = self.slot(options.shrinks, deadline).await?;
        let data = Bytes::copy_from_slice(command);
        let mut is_first = true;
        loop {
            let route = match link {
                Some(link) => link::wait_for(link, deadline, Link::route).await?,
                None => Route::Other,
            };
            let begun = match route {
                Route::Own { begun } => begun,
                Route::Other => self.begun.load(Ordering::Relaxed),
            };
            let mut session = self.session(options.key, is_first);
            let sequence = session.sequence;
            let command =
                SessionCommand { session: session.name.clone(), sequence, data: data.clone(), begun, digest };
            let request =
                ProposeRequest { command: command.encode_to_vec().into(), shrinks: options.shrinks };
            let sent = self.send(request, deadline).await;
            session.idle.take_if(|_| match &sent {
                Ok((_, result)) => result.status() == Outcome::Expired,
                Err(error) => sequence == 1 && matches!(error, Error::Timeout(_) | Error::Refused(_)),
            });
            let (response, result) = sent?;
            if let Some(begun) = response.sessions_begun {
                self.begun.store(begun, Ordering::Relaxed);
            }
            if result.status() != Outcome::Expired {
                return match (response.key_reused, result.status()) {
                    (true, _) => Err(Error::key_reused()),
                    (false, Outcome::Applied) => Ok(result.data),
                    (false, _) => Err(Error::ResultLost),
                };
            }
            // The command was certainly not applied, so it can be proposed again with a current count.
            if sequence == 1 && route == Route::Other && response.sessions_begun.is_none() {
                return Err(Error::unsupported());
            }
            if !std::mem::take(&mut is_first) && !may_retry(deadline).await {
                return Err(Error::Timeout(
                    "other proposals evicted this one's session repeatedly".to_owned(),
                ));
            }
        }
    }

    async fn slot(&self, shrinks: bool, deadline: Instant) -> Result<SemaphorePermit<'_>, Error> {
        let slots = if shrinks { &self.shrinking_slots } else { &self.slots };
        if let Ok(slot) = slots.try_acquire() {
            return Ok(slot);
        }
        let slot = timeout_at(deadline, slots.acquire()).await.ok().and_then(Result::ok);
        slot.filter(|_| Instant::now() < deadline).ok_or_else(|| {
            Error::Timeout(format!("{MAX_RUNNING} earlier proposals of this client were still running"))
        })
    }

    /// Returns a session with the sequence number of its next command.
    fn session(&self, key: Option<&[u8]>, may_reuse: bool) -> Session<'_> {
        if let Some(key) = key {
            return Session { name: Bytes::copy_from_slice(key), sequence: 1, idle: None };
        }
        let idle = may_reuse.then(|| lock(&self.idle).pop()).flatten();
        let (name, last) =
            idle.unwrap_or_else(|| (Bytes::copy_from_slice(&rand::random::<u128>().to_le_bytes()), 0));
        Session { name, sequence: last + 1, idle: Some(&self.idle) }
    }

    async fn attempt(&self, request: &ProposeRequest, deadline: Instant) -> Result<ProposeResponse, Status> {
        if let Some(outcome) = self.batches.propose(request, deadline).await {
            return outcome;
        }
        let response = timeout_at(deadline, self.stub.clone().propose(request.clone())).await;
        Ok(response.map_err(|_| Status::deadline_exceeded("no answer in time"))??.into_inner())
    }

    /// Sends the same bytes until there is a result. `Expired` is returned only if no attempt can have been applied.
    async fn send(
        &self,
        request: ProposeRequest,
        deadline: Instant,
    ) -> Result<(ProposeResponse, SessionResult), Error> {
        let length = request.command.len();
        if length > MAX_COMMAND_BYTES {
            return Err(Error::invalid(format!(
                "a command has at most 1 MiB with its key, and this one {length} bytes"
            )));
        }
        let mut may_be_applied = false;
        loop {
            let status = match self.attempt(&request, deadline).await {
                Ok(response) => return decode(response, may_be_applied),
                Err(status) => status,
            };
            may_be_applied |= !is_not_proposed(&status);
            let is_final = [Code::InvalidArgument, Code::Unimplemented].contains(&status.code());
            if is_final && !may_be_applied {
                return Err(Error::Refused(status));
            }
            if is_final || !may_retry(deadline).await {
                let text = status.message().to_owned();
                return Err(if may_be_applied { Error::OutcomeUnknown(text) } else { Error::Timeout(text) });
            }
        }
    }
}

/// Whether the member says that it did not propose the command, or the request never left this process.
fn is_not_proposed(status: &Status) -> bool {
    let mut causes = std::iter::successors(std::error::Error::source(status), |cause| cause.source());
    status.metadata().get(OUTCOME_TRAILER).is_some_and(|outcome| outcome == NOT_PROPOSED)
        || causes.any(|cause| cause.is::<ConnectError>())
}

fn decode(
    response: ProposeResponse,
    may_be_applied: bool,
) -> Result<(ProposeResponse, SessionResult), Error> {
    if response.result_too_large {
        return Err(Error::ResultLost);
    }
    // A replica without a client library may answer anything, but it has applied the command.
    let result = SessionResult::decode(response.result.clone());
    let result = result.map_err(|_| Error::ResultLost)?;
    if result.status() == Outcome::Expired && may_be_applied {
        return Err(Error::OutcomeUnknown("its session expired before a retry was answered".to_owned()));
    }
    Ok((response, result))
}
