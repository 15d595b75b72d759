//! Proposes a command in a session and retries it, so that it is applied at most once.

mod bulk;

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
/// Concurrent proposals. Each needs a place in the session table.
const MAX_RUNNING: usize = 1024;
/// A proposal counts once more for each this many bytes.
const SLOT_BYTES: usize = 8 << 10;
/// The results of one request of `propose_many`.
const MAX_RESPONSE_BYTES: usize = 17 << 20;

/// When a call ends.
#[derive(Clone, Copy, Debug)]
struct Deadline {
    end: Instant,
    /// When the replica must have applied the command. The rest of the time is for the response.
    apply_by: Instant,
}

impl Deadline {
    fn after(timeout: Duration) -> Self {
        let end = Instant::now() + timeout.min(MAX_TIMEOUT);
        Self { end, apply_by: end - (timeout / 10).min(Duration::from_secs(1)) }
    }

    fn timeout_ms(self) -> u32 {
        u32::try_from(self.apply_by.saturating_duration_since(Instant::now()).as_millis())
            .unwrap_or(u32::MAX)
            .max(1)
    }
}

/// The response to a request.
struct Sent {
    response: ProposeResponse,
    /// An earlier attempt may have been applied.
    is_in_doubt: bool,
}

/// The options of one proposal, such as `Options::new().key(b"order 17").shrinks()`.
#[derive(Clone, Copy, Debug, Default)]
#[must_use]
pub struct Options<'a> {
    key: Option<&'a [u8]>,
    shrinks: bool,
    timeout: Option<Duration>,
}

impl<'a> Options<'a> {
    /// Returns the options of a plain `propose`.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets an idempotency key of 1 to 256 bytes. A later proposal with the same key, at any member, returns the first result,
    /// or fails with [`Error::is_key_reused`] if its command differs.
    pub const fn key(mut self, key: &'a [u8]) -> Self {
        self.key = Some(key);
        self
    }

    /// Deprecated: it has no effect, because the commands of a key are always compared.
    pub const fn check_key(self) -> Self {
        self
    }

    /// Declares that the command makes the state smaller, so it may use the reserve when other commands are rejected for lack of
    /// space.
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
        let (stub, batches) =
            (Stub::new(channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES), Batches::new(channel));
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
        check_key(options.key)?;
        let digest = options.key.map_or(0, |_| sessions::digest(command));
        let deadline = Deadline::after(options.timeout.unwrap_or(TIMEOUT));
        let _slot = self.slot(command.len(), options.shrinks, deadline.apply_by).await?;
        let (data, is_key) = (Bytes::copy_from_slice(command), options.key.is_some());
        let mut command = SessionCommand { data, digest, is_key, ..SessionCommand::default() };
        let mut is_first = true;
        loop {
            let (route, begun) = self.route(link, deadline.end).await?;
            let mut session = self.session(options.key, is_first);
            let sequence = session.sequence;
            (command.session, command.sequence, command.begun) = (session.name.clone(), sequence, begun);
            let request = ProposeRequest {
                command: command.encode_to_vec().into(),
                shrinks: options.shrinks,
                ..ProposeRequest::default()
            };
            let sent = self
                .send(request, deadline, false)
                .await
                .and_then(|sent| Ok((decode(&sent.response, sent.is_in_doubt)?, sent.response)));
            session.idle.take_if(|_| match &sent {
                Ok((result, _)) => result.status() == Outcome::Expired,
                Err(error) => sequence == 1 && matches!(error, Error::Timeout(_) | Error::Refused(_)),
            });
            let (result, response) = sent?;
            if result.status() != Outcome::Expired {
                return match (response.key_reused, result.status()) {
                    (true, _) => Err(Error::key_reused()),
                    (false, Outcome::Applied) => Ok(result.data),
                    (false, _) => Err(Error::ResultLost),
                };
            }
            start_over(
                &response,
                sequence == 1 && route == Route::Other,
                std::mem::take(&mut is_first),
                deadline,
            )
            .await?;
        }
    }

    /// Waits until a command may be proposed, and returns the session count for it.
    async fn route(&self, link: Option<&Mutex<Link>>, deadline: Instant) -> Result<(Route, u64), Error> {
        let route = match link {
            Some(link) => link::wait_for(link, deadline, Link::route).await?,
            None => Route::Other,
        };
        let begun = match route {
            Route::Own { begun } => begun,
            Route::Other => self.begun.load(Ordering::Relaxed),
        };
        Ok((route, begun))
    }

    async fn slot(
        &self,
        bytes: usize,
        shrinks: bool,
        deadline: Instant,
    ) -> Result<SemaphorePermit<'_>, Error> {
        check_length(bytes)?;
        let slots = if shrinks { &self.shrinking_slots } else { &self.slots };
        let count = 1 + (bytes / SLOT_BYTES) as u32;
        if let Ok(slot) = slots.try_acquire_many(count) {
            return Ok(slot);
        }
        let slot = timeout_at(deadline, slots.acquire_many(count)).await.ok().and_then(Result::ok);
        slot.filter(|_| Instant::now() < deadline).ok_or_else(|| {
            Error::Timeout(format!("this client is overloaded: {MAX_RUNNING} earlier proposals, or 8 MiB of them, were still running"))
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
        // Boxing keeps the future of a batched proposal small.
        let response =
            Box::pin(async { timeout_at(deadline, self.stub.clone().propose(request.clone())).await });
        let response = response.await;
        Ok(response.map_err(|_| Status::deadline_exceeded("no answer in time"))??.into_inner())
    }

    /// Sends the same commands until there is a response. `may_be_applied` says that an earlier request has left the first in doubt.
    async fn send(
        &self,
        mut request: ProposeRequest,
        deadline: Deadline,
        mut may_be_applied: bool,
    ) -> Result<Sent, Error> {
        check_length(request.command.len())?;
        let mut is_in_doubt = false;
        loop {
            request.timeout_ms = deadline.timeout_ms();
            let status = match self.attempt(&request, deadline.end).await {
                Ok(response) => {
                    if let Some(begun) = response.sessions_begun {
                        self.begun.store(begun, Ordering::Relaxed);
                    }
                    return Ok(Sent { response, is_in_doubt });
                }
                Err(status) => status,
            };
            is_in_doubt |= !is_not_proposed(&status);
            may_be_applied |= is_in_doubt;
            let is_too_late = status.code() == Code::DeadlineExceeded && is_not_proposed(&status);
            let is_final = [Code::InvalidArgument, Code::Unimplemented].contains(&status.code());
            if is_final && !may_be_applied {
                return Err(Error::Refused(status));
            }
            if is_final
                || is_too_late
                || !may_retry(if may_be_applied { deadline.end } else { deadline.apply_by }).await
            {
                let text = status.message().to_owned();
                return Err(if may_be_applied { Error::OutcomeUnknown(text) } else { Error::Timeout(text) });
            }
        }
    }
}

fn check_key(key: Option<&[u8]>) -> Result<(), Error> {
    match key.map(<[u8]>::len).filter(|length| !(1..=MAX_NAME_BYTES).contains(length)) {
        Some(length) => {
            Err(Error::invalid(format!("a key has 1 to {MAX_NAME_BYTES} bytes, and this one {length}")))
        }
        None => Ok(()),
    }
}

fn check_length(length: usize) -> Result<(), Error> {
    if length > MAX_COMMAND_BYTES {
        return Err(Error::invalid(format!(
            "a command has at most 1 MiB with its key, and this one {length} bytes"
        )));
    }
    Ok(())
}

/// Waits until a command that has expired, and so was certainly not applied, may be proposed with a current count.
async fn start_over(
    response: &ProposeResponse,
    needs_count: bool,
    is_first: bool,
    deadline: Deadline,
) -> Result<(), Error> {
    if needs_count && response.sessions_begun.is_none() {
        return Err(Error::unsupported());
    }
    if !is_first && !may_retry(deadline.apply_by).await {
        return Err(Error::Timeout("other proposals evicted this one's session repeatedly".to_owned()));
    }
    Ok(())
}

/// Whether the member says that it did not propose the command, or the request never left this process.
fn is_not_proposed(status: &Status) -> bool {
    let mut causes = std::iter::successors(std::error::Error::source(status), |cause| cause.source());
    status.metadata().get(OUTCOME_TRAILER).is_some_and(|outcome| outcome == NOT_PROPOSED)
        || causes.any(|cause| cause.is::<ConnectError>())
}

/// `Expired` is returned only if no attempt can have been applied.
fn decode(response: &ProposeResponse, may_be_applied: bool) -> Result<SessionResult, Error> {
    if response.result_too_large {
        return Err(Error::ResultLost);
    }
    // A replica without a client library may answer anything, but it has applied the command.
    let result = SessionResult::decode(response.result.clone());
    let result = result.map_err(|_| Error::ResultLost)?;
    if result.status() == Outcome::Expired && may_be_applied {
        return Err(Error::OutcomeUnknown("its session expired before a retry was answered".to_owned()));
    }
    Ok(result)
}
