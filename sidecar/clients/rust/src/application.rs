//! A running state machine, and how callers use it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use outrigger_proto::Message as _;
use outrigger_proto::v1::consensus_client::ConsensusClient;
use outrigger_proto::v1::session_result::Status as Outcome;
use outrigger_proto::v1::{
    ProposeRequest, ProposeResponse, ReadIndexRequest, SessionCommand, SessionResult, WatchRequest,
    WatchResponse,
};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use crate::StateMachine;
use crate::connection::{self, State, lock};
use crate::sessions::MAX_NAME_BYTES;

/// How long a call tries. Whoever wants to wait less drops it, as `tokio::time::timeout` does.
pub const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_COMMAND_BYTES: usize = 1 << 20;
/// Between two tries.
const PAUSE: Duration = Duration::from_millis(50);
/// A dead member is noticed by pings, as the member notices a dead application.
const PING: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a call fails.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address is none.
    #[error("{address:?} is no address of a member: write HOST:PORT")]
    Address {
        /// What was given.
        address: String,
        /// The cause.
        #[source]
        source: tonic::transport::Error,
    },
    /// Nothing was applied, and another try changes nothing.
    #[error("the member refuses: {}", .0.message())]
    Refused(Status),
    /// Nothing was applied, or the state is not up to date, within [`TIMEOUT`].
    #[error("the member was not ready in time: {0}")]
    Timeout(String),
    /// The command may or may not be applied: look at the state, or propose it again with the same key.
    #[error("nobody knows whether the command is applied: {0}")]
    OutcomeUnknown(String),
    /// The command is applied, and its result is not kept any more, or was larger than 512 KiB.
    #[error("the command is applied, and its result is lost")]
    ResultLost,
}

#[derive(Debug)]
struct Shared<M> {
    state: Mutex<State<M>>,
    /// Sessions without a command under way, and the numbers of their last ones.
    idle: Mutex<Vec<(Bytes, u64)>>,
    /// Why there is no stream; empty while there is one.
    said: Mutex<String>,
}

/// A running state machine beside a member; it ends with this.
#[derive(Debug)]
pub struct Application<M> {
    member: ConsensusClient<Channel>,
    shared: Arc<Shared<M>>,
    task: JoinHandle<()>,
}

impl<M> Drop for Application<M> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<M: StateMachine> Application<M> {
    /// Starts beside the member whose `--listen-app` this is: `127.0.0.1:2382` in a pod, `OUTRIGGER_APP` with `outrigger-local`. The member need not
    /// be there yet.
    ///
    /// # Errors
    /// [`Error::Address`].
    pub fn start(address: &str) -> Result<Self, Error> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|source| Error::Address { address: address.to_owned(), source })?
            .http2_keep_alive_interval(PING)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true);
        let connect = || ConsensusClient::new(endpoint.connect_lazy()).max_decoding_message_size(4 << 20);
        let shared =
            Arc::new(Shared { state: Mutex::default(), idle: Mutex::default(), said: Mutex::default() });
        // Calls that wait for the state machine must not be in the way of its own stream.
        let running = tokio::spawn(keep_running(connect(), Arc::clone(&shared)));
        Ok(Self { member: connect(), shared, task: running })
    }

    /// Has all members apply the command; returns this one's result. It is tried again for as long as there is time, and applied once.
    ///
    /// # Errors
    /// [`Error`] says whether it is applied.
    pub async fn propose(&self, command: &[u8]) -> Result<Bytes, Error> {
        let new = || (Bytes::copy_from_slice(&rand::random::<u128>().to_le_bytes()), 0);
        let until = Instant::now() + TIMEOUT;
        let idle = lock(&self.shared.idle).pop();
        let (mut session, mut last) = idle.unwrap_or_else(new);
        loop {
            let answer = self.propose_in((session.clone(), last + 1), command, until).await?;
            if answer.status() != Outcome::Expired {
                lock(&self.shared.idle).push((session, last + 1));
                return result(answer.status(), answer.data);
            }
            // So many others have begun that this session was forgotten: a new one is known.
            forgotten(until).await?;
            (session, last) = new();
        }
    }

    /// The same for a command that a caller may send again, as an HTTP request with an `Idempotency-Key`: a later call with the same key, here or
    /// at another member, gives the same result again. A key has 1 to 256 bytes.
    ///
    /// # Errors
    /// As [`Application::propose`].
    pub async fn propose_as(&self, key: &[u8], command: &[u8]) -> Result<Bytes, Error> {
        if key.is_empty() || key.len() > MAX_NAME_BYTES {
            let said = format!("a key has 1 to {MAX_NAME_BYTES} bytes, and this one {}", key.len());
            return Err(Error::Refused(Status::invalid_argument(said)));
        }
        let until = Instant::now() + TIMEOUT;
        loop {
            let answer = self.propose_in((Bytes::copy_from_slice(key), 1), command, until).await?;
            if answer.status() != Outcome::Expired {
                return result(answer.status(), answer.data);
            }
            forgotten(until).await?;
        }
    }

    async fn propose_in(
        &self,
        (session, sequence): (Bytes, u64),
        command: &[u8],
        until: Instant,
    ) -> Result<SessionResult, Error> {
        let begun = self.begun(until).await?;
        let command = SessionCommand { session, sequence, data: Bytes::copy_from_slice(command), begun };
        let command = Bytes::from(command.encode_to_vec());
        if command.len() > MAX_COMMAND_BYTES {
            let said =
                format!("a command has at most 1 MiB with its key, and this one {} bytes", command.len());
            return Err(Error::Refused(Status::invalid_argument(said)));
        }
        let mut may_be_applied = false;
        loop {
            let mut member = self.member.clone();
            let call = member.propose(ProposeRequest { command: command.clone() });
            let status = match timeout_at(until, call).await {
                Ok(Ok(answer)) => return answered(answer.into_inner(), may_be_applied),
                Ok(Err(status)) => status,
                Err(_) => Status::deadline_exceeded("no answer in time"),
            };
            let outcome = status.metadata().get("outrigger-outcome").map(|outcome| outcome.as_bytes());
            may_be_applied |= outcome != Some(b"not-proposed");
            let is_final = [Code::InvalidArgument, Code::Unimplemented].contains(&status.code());
            if is_final && !may_be_applied {
                return Err(Error::Refused(status));
            }
            if is_final || Instant::now() + PAUSE >= until {
                let said = status.message().to_owned();
                return Err(if may_be_applied { Error::OutcomeUnknown(said) } else { Error::Timeout(said) });
            }
            sleep(PAUSE).await;
        }
    }

    /// How many sessions have begun, which a new process knows once it has the state.
    async fn begun(&self, until: Instant) -> Result<u64, Error> {
        loop {
            if let Some(begun) = lock(&self.shared.state).begun() {
                return Ok(begun);
            }
            if Instant::now() + PAUSE >= until {
                let said = lock(&self.shared.said).clone();
                let why = if said.is_empty() { "it has not given the whole state yet" } else { &said };
                return Err(Error::Timeout(why.to_owned()));
            }
            sleep(PAUSE).await;
        }
    }

    /// Who leads and who the members are, now and after each change. It is a hint: by the time that it is read, another member may lead.
    /// While the local member is unreachable, `leader_id` is 0.
    #[must_use]
    pub fn watch(&self) -> mpsc::Receiver<WatchResponse> {
        let (told, seen) = mpsc::channel(1);
        tokio::spawn(follow(self.member.clone(), told));
        seen
    }

    /// What `look` makes of the state machine, which has all that was acknowledged before this call.
    ///
    /// # Errors
    /// [`Error::Timeout`].
    pub async fn read<T>(&self, look: impl FnOnce(&M) -> T) -> Result<T, Error> {
        let until = Instant::now() + TIMEOUT;
        loop {
            let mut member = self.member.clone();
            let said = match timeout_at(until, member.read_index(ReadIndexRequest {})).await {
                Ok(Ok(answer)) => {
                    let state = lock(&self.shared.state);
                    if state.position.0 >= answer.into_inner().number {
                        return Ok(look(&state.machine));
                    }
                    "another process is the member's application".to_owned()
                }
                Ok(Err(status)) => status.message().to_owned(),
                Err(_) => "no answer in time".to_owned(),
            };
            if Instant::now() + PAUSE >= until {
                return Err(Error::Timeout(said));
            }
            sleep(PAUSE).await;
        }
    }
}

/// Sends what the member tells until nobody listens.
async fn follow(mut member: ConsensusClient<Channel>, told: mpsc::Sender<WatchResponse>) {
    while !told.is_closed() {
        if let Ok(stream) = member.watch(WatchRequest {}).await {
            let mut stream = stream.into_inner();
            let mut leaderless = None;
            loop {
                let seen = tokio::select! {
                    seen = stream.message() => seen,
                    () = told.closed() => return,
                };
                let Ok(Some(seen)) = seen else { break };
                leaderless = Some(WatchResponse { leader_id: 0, ..seen.clone() });
                if told.send(seen).await.is_err() {
                    return;
                }
            }
            if let Some(leaderless) = leaderless
                && told.send(leaderless).await.is_err()
            {
                return;
            }
        }
        sleep(PAUSE).await;
    }
}

/// Waits a moment before another session begins, if there is time.
async fn forgotten(until: Instant) -> Result<(), Error> {
    if Instant::now() + PAUSE >= until {
        let said = "so many others propose that this session is forgotten again and again";
        return Err(Error::Timeout(said.to_owned()));
    }
    sleep(PAUSE).await;
    Ok(())
}

fn answered(answer: ProposeResponse, may_be_applied: bool) -> Result<SessionResult, Error> {
    if answer.result_too_large {
        return Err(Error::ResultLost);
    }
    let result = SessionResult::decode(answer.result);
    let result = result.map_err(|error| Error::Refused(Status::data_loss(error.to_string())))?;
    if result.status() == Outcome::Expired && may_be_applied {
        let said = "so many others have proposed since that nobody remembers";
        return Err(Error::OutcomeUnknown(said.to_owned()));
    }
    Ok(result)
}

fn result(status: Outcome, data: Bytes) -> Result<Bytes, Error> {
    if status == Outcome::Applied { Ok(data) } else { Err(Error::ResultLost) }
}

/// Connects again whenever a stream has ended.
async fn keep_running<M: StateMachine>(mut member: ConsensusClient<Channel>, shared: Arc<Shared<M>>) {
    let _abort = AbortOnPanic;
    loop {
        let connected = || lock(&shared.said).clear();
        if let Err(status) = connection::run(&mut member, &shared.state, connected).await {
            if status.code() == Code::FailedPrecondition {
                // The state is of another history: begin anew.
                *lock(&shared.state) = State::default();
            }
            let mut said = lock(&shared.said);
            if status.message() != *said {
                status.message().clone_into(&mut said);
                tracing::warn!(code = ?status.code(), said = *said, "not connected to the member, trying on");
            }
        }
        sleep(PAUSE).await;
    }
}

/// Ends the process if the state machine panics.
struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            std::process::abort();
        }
    }
}
