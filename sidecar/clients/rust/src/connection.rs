//! Feeds the replica from the member's `Apply` stream, and reconnects when the stream ends.
//!
//! Commands are applied on the stream's task. Saves, loads and digests can take seconds, so they run on blocking threads.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prost::Message as _;
use tokio::sync::{mpsc, watch};
use tokio::task::{spawn_blocking, yield_now};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::callback::{Callback, catch};
use crate::codec::Overrides;
use crate::error::Error;
use crate::link::{Link, lock};
use crate::machine::{self, StateMachine};
use crate::member::{Member, PAUSE, Stub, UNSUPPORTED_PAUSE};
use crate::replica::{Loaded, Position, Replica};
use crate::transfer::{self, Download};
use crate::wire::apply_request::Kind as Request;
use crate::wire::apply_response::Kind as Response;
use crate::wire::report_failure_request::Operation;
use crate::wire::{Answer, Answers, ApplyRequest, ApplyResponse, Command, LoadSnapshot, Pong, StateDigest};

/// The results in one message.
const ANSWERS_BYTES: usize = 1 << 20;
/// Results are sent after this time even in the middle of a message, because their callers wait.
const ANSWERS_AFTER: Duration = Duration::from_millis(100);
/// Callers and connections may share the thread, and must send and receive in time.
const YIELD_AFTER: Duration = Duration::from_millis(5);
/// A result is cut to this length, which the member reports as too large; a much longer one would end the stream.
const TOO_LARGE_BYTES: usize = (512 << 10) + 1;

/// What the stream shares with callers. Whoever takes both locks takes `replica` first.
#[derive(Debug)]
pub(crate) struct Shared<M> {
    pub(crate) member: Member,
    pub(crate) replica: Mutex<Replica<M>>,
    pub(crate) link: Mutex<Link>,
    overrides: Overrides,
    /// True while a save or digest holds `replica`. Readers wait on this instead of blocking a thread of the runtime.
    is_busy: watch::Sender<bool>,
}

impl<M: StateMachine> Shared<M> {
    pub(crate) fn new(member: Member) -> Self {
        Self {
            member,
            replica: Mutex::default(),
            link: Mutex::default(),
            overrides: Overrides::of::<M>(),
            is_busy: watch::Sender::new(false),
        }
    }

    /// Waits for a running save or digest.
    pub(crate) async fn wait_idle(&self, deadline: Instant) -> Result<(), Error> {
        let mut is_busy = self.is_busy.subscribe();
        let idle = timeout_at(deadline, is_busy.wait_for(|is_busy| !is_busy)).await;
        idle.map(drop).map_err(|_| Error::Timeout("the state machine is still in save or digest".to_owned()))
    }

    /// Changes the replica, and publishes its progress.
    fn update<T>(&self, change: impl FnOnce(&mut Replica<M>) -> T) -> T {
        let mut replica = lock(&self.replica);
        let result = change(&mut replica);
        lock(&self.link).progressed(replica.number(), replica.begun());
        result
    }

    /// Runs a save or a digest. A failure is reported and returns `None`.
    async fn inspect<T: Send + 'static>(
        self: &Arc<Self>,
        operation: Operation,
        look: fn(&Replica<M>) -> Result<T, String>,
    ) -> Option<T> {
        let callback = Callback::new(&self.member, operation, lock(&self.replica).number());
        let (shared, running) = (Arc::clone(self), callback.clone());
        self.is_busy.send_replace(true);
        let result = spawn_blocking(move || catch(|| running.run(|| look(&lock(&shared.replica))))?).await;
        self.is_busy.send_replace(false);
        result.ok()?.map_err(|error| tokio::spawn(async move { callback.report(error).await })).ok()
    }
}

/// Runs one stream after another, until the task is aborted.
pub(crate) async fn keep_running<M: StateMachine>(shared: Arc<Shared<M>>) {
    let _abort = AbortOnPanic;
    let (stub, name) = (shared.member.connect(), machine::name::<M>());
    // A digest that fails on the empty state may still work later.
    let offers_digest = shared.inspect(Operation::Digest, |replica| Ok(replica.digest().is_some())).await;
    loop {
        let Err(status) = match Stream::open(&shared, stub.clone(), offers_digest.unwrap_or(true)).await {
            Ok(stream) => stream.run().await,
            Err(status) => Err(status),
        };
        if status.code() == Code::FailedPrecondition {
            // The state belongs to another cluster or history.
            shared.update(|replica| *replica = Replica::default());
        }
        let is_new = lock(&shared.link).disconnected(&status, &name);
        if is_new && status.code() == Code::AlreadyExists {
            tracing::error!(
                "{}; this one takes over when the other ends",
                Error::already_connected(status.message())
            );
        } else if is_new && [Code::DataLoss, Code::OutOfRange].contains(&status.code()) {
            tracing::error!("{}; retrying", status.message());
        } else if is_new {
            tracing::warn!(code = ?status.code(), error = status.message(), "not connected to the member, retrying");
        }
        sleep(if status.code() == Code::OutOfRange { UNSUPPORTED_PAUSE } else { PAUSE }).await;
    }
}

/// Tracks whether the local member leads, until the task is aborted.
pub(crate) async fn follow_leader<M>(shared: Arc<Shared<M>>, stub: Stub) {
    let mut clusters = crate::watch::start(stub);
    while let Some(cluster) = clusters.recv().await {
        let leads = cluster.members.iter().any(|member| member.is_self && member.id == cluster.leader_id);
        lock(&shared.link).set_member_leads(leads);
    }
}

struct Stream<'a, M> {
    shared: &'a Arc<Shared<M>>,
    stub: Stub,
    requests: mpsc::Sender<ApplyRequest>,
    responses: Streaming<ApplyResponse>,
    /// Messages that arrived between the pieces of a state. They refer to that state, so they wait until it is loaded.
    deferred: VecDeque<Response>,
}

impl<'a, M: StateMachine> Stream<'a, M> {
    async fn open(shared: &'a Arc<Shared<M>>, mut stub: Stub, offers_digest: bool) -> Result<Self, Status> {
        let (requests, receiver) = mpsc::channel(4);
        let hello = Request::Hello(lock(&shared.replica).hello(offers_digest));
        requests.send(ApplyRequest { kind: Some(hello) }).await.map_err(|_| closed())?;
        let responses = stub.apply(ReceiverStream::new(receiver)).await?.into_inner();
        Ok(Self { shared, stub, requests, responses, deferred: VecDeque::new() })
    }

    async fn run(mut self) -> Result<std::convert::Infallible, Status> {
        loop {
            let response = match self.deferred.pop_front() {
                Some(response) => response,
                None => self.receive().await?,
            };
            match response {
                Response::Welcome(welcome) => {
                    tracing::info!(member = welcome.name, "connected to the member");
                    self.shared.update(|replica| replica.welcome(&welcome));
                    lock(&self.shared.link).connected(welcome.replay_up_to);
                    self.answer(Vec::new()).await?;
                }
                Response::Commands(commands) => self.apply(commands.commands).await?,
                Response::LoadSnapshot(first) => self.load(first).await?,
                Response::TakeSnapshot(request) => self.save(request.save).await,
                Response::TakeDigest(_) => self.digest().await?,
                Response::Ping(_) => {
                    // A read callback that hangs blocks commands, so it must block the response too.
                    drop(lock(&self.shared.replica));
                    self.send(Request::Pong(Pong {})).await?;
                }
            }
        }
    }

    async fn receive(&mut self) -> Result<Response, Status> {
        loop {
            match self.responses.message().await?.ok_or_else(closed)?.kind {
                Some(response) => return Ok(response),
                None => tracing::warn!("the member speaks a newer protocol: update the client"),
            }
        }
    }

    async fn send(&mut self, request: Request) -> Result<(), Status> {
        if self.requests.send(ApplyRequest { kind: Some(request) }).await.is_ok() {
            return Ok(());
        }
        // The member's status says more than the closed channel.
        loop {
            self.receive().await?;
        }
    }

    async fn answer(&mut self, answers: Vec<Answer>) -> Result<(), Status> {
        let sessions_begun = Some(lock(&self.shared.replica).sessions_begun());
        self.send(Request::Answers(Answers { answers, sessions_begun })).await
    }

    async fn apply(&mut self, commands: Vec<Command>) -> Result<(), Status> {
        let (mut answers, mut size) = (Vec::with_capacity(commands.len()), 0);
        let (mut answered, mut yielded) = (Instant::now(), Instant::now());
        for command in commands {
            if yielded.elapsed() >= YIELD_AFTER {
                if answered.elapsed() >= ANSWERS_AFTER {
                    self.answer(std::mem::take(&mut answers)).await?;
                    (size, answered) = (0, Instant::now());
                }
                yield_now().await;
                yielded = Instant::now();
            }
            let number = command.number;
            let callback = Callback::new(&self.shared.member, Operation::Apply, number);
            // The lock is held until the abort, so nobody reads a half-changed state.
            let (result, key_reused) = self.shared.update(|replica| {
                catch(|| callback.run(|| replica.apply(command)))
                    .unwrap_or_else(|panic| callback.abort(panic))
            });
            let mut result = result.encode_to_vec();
            result.truncate(TOO_LARGE_BYTES);
            if size + result.len() > ANSWERS_BYTES && !answers.is_empty() {
                self.answer(std::mem::take(&mut answers)).await?;
                size = 0;
            }
            size += result.len();
            answers.push(Answer { number, result: result.into(), key_reused });
        }
        self.answer(answers).await
    }

    async fn load(&mut self, first: LoadSnapshot) -> Result<(), Status> {
        let position = Position { number: first.number, term: first.term, version: first.version };
        let callback = Callback::new(&self.shared.member, Operation::Load, position.number);
        let (pieces, mut download) = Download::new();
        let (shared, running) = (Arc::clone(self.shared), callback.clone());
        let loading = spawn_blocking(move || {
            let loaded = catch(|| {
                running.run(|| {
                    shared.update(|replica| replica.unload(position.number));
                    let loaded = Loaded::read(&mut download, position.version, shared.overrides)
                        .map_err(|error| error.to_string())?;
                    shared.update(|replica| replica.install(loaded, position));
                    Ok(())
                })
            });
            match loaded {
                Err(panic) if !download.is_interrupted => running.abort(panic),
                Err(error) | Ok(Err(error)) => Err(error),
                Ok(Ok(())) => Ok(()),
            }
        });
        let forwarded = self.forward(first, pieces).await;
        // Awaited even if the stream broke: the next hello must see the replica's final position.
        let loaded = loading.await.map_err(|_| closed())?;
        forwarded?;
        if let Err(error) = loaded {
            let status = Status::data_loss(format!("the application cannot load its saved state: {error}"));
            // `keep_running` logs it, once for all retries.
            self.shared.member.report(callback.failure(error)).await;
            return Err(status);
        }
        self.answer(vec![Answer { number: position.number, ..Answer::default() }]).await
    }

    /// Passes on the pieces of a state, up to the last one or until the load has failed.
    async fn forward(
        &mut self,
        mut piece: LoadSnapshot,
        pieces: mpsc::Sender<LoadSnapshot>,
    ) -> Result<(), Status> {
        loop {
            let is_last = piece.last;
            if pieces.send(piece).await.is_err() || is_last {
                return Ok(());
            }
            piece = loop {
                let response = self.receive().await?;
                if let Response::LoadSnapshot(next) = response {
                    break next;
                }
                self.deferred.push_back(response);
            };
        }
    }

    async fn save(&mut self, save: u64) {
        let saved =
            self.shared.inspect(Operation::Save, |replica| replica.save().map_err(|error| error.to_string()));
        let Some(saved) = saved.await else { return };
        let callback =
            Callback::new(&self.shared.member, Operation::Save, lock(&self.shared.replica).number());
        let upload = transfer::upload(self.stub.clone(), save, saved);
        tokio::spawn(async move {
            if let Err(error) = upload.await {
                callback.report(format!("cannot read the state from its temporary file: {error}")).await;
            }
        });
    }

    async fn digest(&mut self) -> Result<(), Status> {
        let digest = self.shared.inspect(Operation::Digest, |replica| Ok(replica.digest())).await;
        let number = lock(&self.shared.replica).number();
        self.send(Request::Digest(StateDigest {
            number,
            digest: digest.flatten().unwrap_or_default().into(),
        }))
        .await
    }
}

fn closed() -> Status {
    Status::unavailable("the stream is closed")
}

/// Ends the process if the task panics, as it does when the state machine's `Default` or `Drop` panics.
struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            std::process::abort();
        }
    }
}
