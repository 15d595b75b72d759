//! One stream of an application: it says what it has, gets the commands after that, and answers them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use outrigger_core::app_log::AppLog;
use outrigger_core::status::NodeStatus;
use outrigger_proto::v1;
use outrigger_shell::app::backlog::Progress;
use outrigger_shell::app::feed::AppFeed;
use outrigger_shell::app::saver::AppSaver;
use tokio::sync::mpsc::Sender;
use tokio::sync::watch;
use tonic::metadata::MetadataValue;
use tonic::{Status, Streaming};

use super::calls::Outcome;
use super::digests::Digests;
use super::outgoing::Outgoing;
use super::pacing::Pacing;
use super::{ConsensusContext, hello, key_sync};
use crate::net::listener::Requests;

/// How often it is looked whether the application has to save its state.
const LOOK: Duration = Duration::from_secs(1);
/// The largest result, in bytes.
const MAX_RESULT_BYTES: usize = 512 << 10;
/// The trailer of `ALREADY_EXISTS` that has the connected replica's `AppHello.machine`.
const MACHINE: &str = "outrigger-machine-bin";

type Answers = Sender<Result<v1::ApplyResponse, Status>>;

/// Says that no application is there once its stream has ended, however that happens.
struct Present<'a>(&'a ConsensusContext);

impl<'a> Present<'a> {
    /// Makes this stream the member's replica.
    fn new(
        context: &'a ConsensusContext,
        status: &NodeStatus,
        hello: &v1::AppHello,
        feed: &mut AppFeed,
        log: &AppLog,
    ) -> Self {
        context.calls.resumed(status.member, feed.position());
        context.replica.keys().connected(status.cluster);
        context.replica.keys().counted(feed.position(), None);
        // A worker may retry a key that the replica has yet to replay.
        key_sync::resumed(context, log, log.last().number.max(feed.position()));
        context.position.send_replace(Some(feed.position()));
        context.replica.evidence().connected(feed.position());
        feed.one_by_one(context.metrics.application().connected(hello));
        tracing::info!(instance = hello.instance, position = feed.position(), "an application is connected");
        let present = Self(context);
        present.measure(feed, log, 0);
        present
    }

    /// As [`Outgoing::refill`], unless delivery is paused.
    fn refill(
        &self,
        outgoing: &mut Outgoing,
        feed: &mut AppFeed,
        log: &AppLog,
        pacing: &mut Pacing,
    ) -> Option<u64> {
        if pacing.is_paused() {
            return None;
        }
        let before = feed.sent();
        let loaded = outgoing.refill(feed, log);
        if let Some(number) = loaded {
            key_sync::resumed(self.0, log, number);
        } else if feed.sent() > before {
            self.0.replica.keys().sent(outgoing.last_commands(), log.keys());
        }
        if loaded.is_none() && feed.sent() == log.last().number && self.0.calls.is_empty() {
            pacing.caught_up(feed.sent() - before);
        }
        loaded
    }

    /// Publishes how far the replica is. It is fed from `log` or a later one from now on.
    fn fed(&self, feed: &AppFeed, log: &AppLog) {
        self.0.metrics.application().answered(feed.position(), feed.sent());
        self.0.replica.evidence().fed(feed.position(), feed.sent(), log.hold());
    }

    /// Passes the results to their callers.
    fn deliver(
        &self,
        message: v1::Answers,
        feed: &mut AppFeed,
        digests: &Digests<'_>,
        log: &watch::Receiver<AppLog>,
    ) -> Result<(), Status> {
        let delivered = message.answers.into_iter().try_fold(0, |count, answer| {
            let is_repeat = self.0.replica.keys().is_repeat(answer.number);
            answered(self.0, feed, digests, answer, message.sessions_begun)
                .map(|()| count + usize::from(!is_repeat))
        });
        self.0.replica.keys().counted(feed.position(), message.sessions_begun);
        // Callers have the results before an invalid answer, so those commands must not be skipped.
        self.fed(feed, &log.borrow());
        let count = delivered?;
        self.0.position.send_replace(Some(feed.position()));
        self.measure(feed, &log.borrow(), count);
        Ok(())
    }

    /// Updates the backlog after this many answers to new commands, and fits the next messages to the replica's speed.
    fn measure(&self, feed: &mut AppFeed, log: &AppLog, answers: usize) {
        let progress = Progress { last: log.last().number, sent: feed.sent(), answered: feed.position() };
        feed.limit_messages(self.0.backpressure.progressed(progress, answers));
    }
}

impl Drop for Present<'_> {
    fn drop(&mut self) {
        self.0.position.send_replace(None);
        self.0.backpressure.disconnected();
        self.0.asked.clear();
        self.0.replica.keys().disconnected();
        self.0.replica.evidence().disconnected();
        self.0.replica.demand.disconnected();
        // Last, so that a skip or a save that follows this status also finds the replica gone.
        self.0.metrics.application().ended();
    }
}

/// Runs until the application or the node has gone, or the application does what it must not. `requests` are those of its connection, which is not evicted
/// while the stream is open.
pub(super) async fn run(
    context: &ConsensusContext,
    mut asked: Streaming<v1::ApplyRequest>,
    answers: &Answers,
    requests: Requests,
) -> Result<(), Status> {
    let hello = hello::receive(&mut asked).await?;
    let node = context.serving()?;
    // Checked first, so that a second application also learns that its state is of another history.
    let (mut feed, version) = hello::begin(context, &node, &hello).await?;
    let _place = context.place.try_acquire().map_err(|_| already_connected(context, &hello))?;
    let (_open, unread) = (requests.open_stream(), requests.load());
    let mut log = node.app_log().clone();
    let status = node.status();
    let present = Present::new(context, &status, &hello, &mut feed, &log.borrow());
    let welcome = v1::Welcome {
        cluster_id: status.cluster.0,
        member_id: status.member.0,
        name: context.name.to_string(),
        replay_up_to: log.borrow().last().number,
        version,
    };
    let mut digests = Digests::connected(context.metrics.application(), &hello, welcome.replay_up_to);
    let (mut outgoing, mut sessions_begun) = (Outgoing::new(welcome), None);
    let saver = AppSaver::early(context.save_after_commands, &log.borrow());
    let (mut saves, mut looks) =
        (Saves { context, saver, started: Instant::now() }, tokio::time::interval(LOOK));

    // This process may run another node afterwards, of another member.
    let mut ended = std::pin::pin!(ended(node.status_changes()));
    let mut pacing = Pacing::default();
    loop {
        if let Some(number) = present.refill(&mut outgoing, &mut feed, &log.borrow_and_update(), &mut pacing)
        {
            tracing::info!(number, "the application gets a saved state");
            context.calls.resumed(status.member, number);
            digests.loading(number);
        }
        // The replica retries, and its next hello is reported in the status.
        feed.version(&log.borrow()).map_err(|refusal| hello::refuse(context, refusal))?;
        digests.interleave(&mut outgoing);
        present.fed(&feed, &log.borrow());
        present.measure(&mut feed, &log.borrow(), 0);
        // Answers are read whatever waits to be sent: an application may send all of its answers before it reads on.
        tokio::select! {
            () = &mut ended => return Err(Status::unavailable("this member has stopped: connect again")),
            place = answers.reserve(), if !outgoing.is_empty() => {
                let place = place.map_err(|_| Status::cancelled("the application has gone"))?;
                place.send(Ok(v1::ApplyResponse { kind: outgoing.pop() }));
            }
            () = pacing.resume(&context.has_waiter, node.app_log()), if pacing.is_paused() => {}
            changed = log.changed(), if outgoing.is_empty() && !pacing.is_paused() => {
                changed.map_err(|_| Status::unavailable("this member has stopped: connect again"))?;
            }
            _ = looks.tick() => {
                let (log, status) = (log.borrow().clone(), node.status());
                digests.tick(&mut outgoing, &feed, &status, &log);
                if hello.answers_pings && context.metrics.application().begin_ping() {
                    outgoing.push(v1::apply_response::Kind::Ping(v1::Ping {}));
                }
                saves.ask_if_due(&mut outgoing, &feed, &log, digests.turn(&status));
            }
            message = asked.message() => {
                let Some(message) = message? else { return Ok(()) };
                let answers = answers_of(context, message, &mut digests)?;
                sessions_begun = answers.sessions_begun.or(sessions_begun);
                present.deliver(v1::Answers { sessions_begun, ..answers }, &mut feed, &digests, &log)?;
                // Batches can fill the rest of the log before the next tick.
                if is_nearly_full(&log.borrow()) {
                    let log = log.borrow().clone();
                    saves.ask_if_due(&mut outgoing, &feed, &log, digests.turn(&node.status()));
                }
                unread.drained().await;
            }
        }
    }
}

/// Decides when one stream's replica is asked for its state.
struct Saves<'a> {
    context: &'a ConsensusContext,
    saver: AppSaver,
    started: Instant,
}

impl Saves<'_> {
    fn ask_if_due(&mut self, outgoing: &mut Outgoing, feed: &AppFeed, log: &AppLog, turn: Option<u32>) {
        let (context, now, number) = (self.context, self.started.elapsed(), feed.sent());
        let mut is_due = || turn.is_some_and(|turn| self.saver.is_due(now, log, (turn, number)));
        if context.asked.is_free() && (is_demanded(context, outgoing, number) || is_due()) {
            outgoing.push(v1::apply_response::Kind::TakeSnapshot(context.asked.ask(number, log)));
        }
    }
}

/// A save frees half of the log, so a quarter of it has been filled since.
const fn is_nearly_full(log: &AppLog) -> bool {
    log.size_bytes() > log.limit_bytes() / 4 * 3
}

/// Whether an administrator or the retry of a failed save wants the state after command `sent`.
fn is_demanded(context: &ConsensusContext, outgoing: &Outgoing, sent: u64) -> bool {
    !outgoing.is_loading()
        && context.metrics.application().divergence().check_save().is_ok()
        && context.replica.demand.take(sent)
}

/// Refuses a second state machine.
fn already_connected(context: &ConsensusContext, hello: &v1::AppHello) -> Status {
    context.replica.evidence().offered(hello.position);
    let (instance, machine) = context.metrics.application().refuse(hello);
    let mut status = Status::already_exists(format!(
        "another application is connected here ({instance:?}): a member has one state machine; stop the other one"
    ));
    status.metadata_mut().insert_bin(MACHINE, MetadataValue::from_bytes(machine.as_bytes()));
    status
}

/// Resolves when the node has ended.
pub(super) async fn ended(mut statuses: watch::Receiver<Arc<NodeStatus>>) {
    while statuses.changed().await.is_ok() {}
}

fn answers_of(
    context: &ConsensusContext,
    message: v1::ApplyRequest,
    digests: &mut Digests<'_>,
) -> Result<v1::Answers, Status> {
    match message.kind {
        Some(v1::apply_request::Kind::Answers(answers)) => {
            digests.progressed();
            Ok(answers)
        }
        Some(v1::apply_request::Kind::Digest(state)) => {
            digests.received(&state).map(|()| v1::Answers::default())
        }
        Some(v1::apply_request::Kind::Pong(_)) => {
            context.metrics.application().end_ping();
            Ok(v1::Answers::default())
        }
        Some(v1::apply_request::Kind::Hello(_)) => {
            Err(Status::invalid_argument("there is one hello, the first message"))
        }
        None => Err(Status::invalid_argument("the message is of a kind that this version does not know")),
    }
}

fn answered(
    context: &ConsensusContext,
    feed: &mut AppFeed,
    digests: &Digests<'_>,
    answer: v1::Answer,
    sessions_begun: Option<u64>,
) -> Result<(), Status> {
    let number = answer.number;
    let is_skipped = feed.is_skipped(number);
    let (at, caller) =
        feed.answered(number).map_err(|problem| Status::invalid_argument(problem.to_string()))?;
    context.replica.keys().answered(&answer, sessions_begun.is_some());
    let v1::Answer { result, key_reused, .. } = answer;
    let result_too_large = result.len() > MAX_RESULT_BYTES;
    digests.answered(number, (!is_skipped && !result_too_large).then_some(result.as_ref()));
    let outcome = Outcome::Answered(v1::ProposeResponse {
        number,
        term: at.term.0,
        result: if result_too_large { Bytes::new() } else { result },
        result_too_large,
        key_reused,
        sessions_begun,
        following: Vec::new(),
    });
    context.calls.answer(caller, if is_skipped { Outcome::Skipped } else { outcome });
    Ok(())
}
