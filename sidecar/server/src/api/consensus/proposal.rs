//! One proposal, from its admission to its result.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use outrigger_core::error::Refusal;
use outrigger_core::mvcc::{Answer, AppBatch, AppCommand, Command, KvOp, KvRefusal, OpAnswer};
use outrigger_proto::v1;
use tonic::{Code, Status};

use super::admission::MemberState;
use super::backpressure::{Backpressure, Ticket};
use super::bulk_keys::{self, Decision};
use super::calls::{Call, Outcome};
use super::keys::{self, Prepared, Retry};
use super::queued::{ENTRY_BYTES, FRAMING_BYTES, Queued};
use super::{ConsensusContext, admission, not_proposed, with_outcome};
use crate::handle::inbox::NodeHandle;
use crate::net::listener;

/// An admitted command that is not in the log yet.
pub(super) struct Proposal {
    node: Arc<NodeHandle>,
    command: AppCommand,
    call: Call,
    /// The further commands of the same request, which share its entry.
    following: Vec<(AppCommand, Call)>,
    retry: Option<Box<Retry>>,
    ticket: Ticket,
    _memory: listener::Call,
}

/// Commits the commands in one entry. Returns the number of the first, or `None` if the log accepted none of them.
pub(super) async fn commit_together(
    backpressure: &Backpressure,
    node: &NodeHandle,
    commands: Vec<AppCommand>,
) -> Result<Option<u64>, Refusal> {
    let count = commands.len() as u64;
    match commit(backpressure, node, KvOp::AppBatch(AppBatch { commands })).await?.result {
        Ok(OpAnswer::Accepted(last)) => Ok(Some(last.number + 1 - count)),
        Ok(_) => Err(Refusal::OutcomeUnknown),
        Err(_) => Ok(None),
    }
}

async fn commit(backpressure: &Backpressure, node: &NodeHandle, op: KvOp) -> Result<Answer, Refusal> {
    let started = Instant::now();
    node.propose(Command::new(op)).await.inspect(|_| backpressure.committed(started.elapsed()))
}

impl Proposal {
    /// Waits for the proposal's turn, and for its results.
    pub(super) async fn run_in_turn(
        context: &ConsensusContext,
        queued: Queued,
    ) -> Result<v1::ProposeResponse, Status> {
        let queued = queued.wait(context).await?;
        let state = MemberState::now(context)?;
        let Some(first) = keys::decode_bulk(&queued.request.command) else {
            return Self::admit(context, &state, queued)?.replicate(context).await;
        };
        let offered = 1 + queued.request.following.len();
        let decision = {
            let log = state.node.app_log().borrow();
            bulk_keys::decide(&context.replica.keys(), log.keys(), &first, offered)
        };
        let fresh_below = match decision.map_err(not_proposed)? {
            Decision::Respond(response) => return Ok(response),
            Decision::Propose { fresh_below } => Some(fresh_below),
            Decision::Expire => None,
        };
        let prepare = |command: Bytes| match keys::decode_bulk(&command).zip(fresh_below) {
            Some((command, fresh_below)) => bulk_keys::prepare(command, fresh_below),
            None => Prepared::unchanged(command),
        };
        let first = prepare(queued.request.command.clone());
        Self::admit_prepared(context, &state, queued, first, prepare)?.replicate(context).await
    }

    /// Admits a proposal whose turn has come, unless it belongs to a bulk call with a key.
    pub(super) fn admit(
        context: &ConsensusContext,
        state: &MemberState,
        mut queued: Queued,
    ) -> Result<Self, Status> {
        let command = std::mem::take(&mut queued.request.command);
        let prepared = keys::decode(&command).map(|keyed| {
            let log = state.node.app_log().borrow();
            context.replica.keys().prepare(keyed, log.keys())
        });
        let first =
            prepared.transpose().map_err(not_proposed)?.flatten().unwrap_or(Prepared::unchanged(command));
        Self::admit_prepared(context, state, queued, first, Prepared::unchanged)
    }

    /// Admits the first command, and as many following ones as the ticket and the log allow.
    fn admit_prepared(
        context: &ConsensusContext,
        state: &MemberState,
        queued: Queued,
        mut first: Prepared,
        prepare: impl Fn(Bytes) -> Prepared,
    ) -> Result<Self, Status> {
        let Queued { request, ticket, memory } = queued;
        let admit = |Prepared { command, key, retry: _ }| {
            let command = admission::admit(context, state, command, request.shrinks)?;
            let call = context.calls.begin(state.member, Some(memory.connection().clone()));
            let call = call.ok_or_else(|| context.refused(&Refusal::TooManyRequests))?;
            Ok((AppCommand { member: state.member.0, call: call.number, key, ..command }, call))
        };
        let retry = first.retry.take();
        let (command, call) = admit(first).map_err(not_proposed)?;
        let more = ticket.commands() - 1;
        let mut bytes = entry_bytes(&command);
        let following = request.following.into_iter().take(more).map_while(|next| admit(prepare(next)).ok());
        let following = following
            .take_while(|(next, _)| {
                bytes += entry_bytes(next);
                bytes <= ENTRY_BYTES
            })
            .collect();
        context.has_waiter.notify_one();
        let node = Arc::clone(&state.node);
        Ok(Self { node, command, call, following, retry, ticket, _memory: memory })
    }

    /// The most that the command adds to a shared entry.
    pub(super) fn entry_bytes(&self) -> usize {
        entry_bytes(&self.command)
    }

    /// Returns the command for a shared entry. From now on it may be in the log.
    pub(super) fn share(&mut self) -> AppCommand {
        self.ticket.is_unanswered = true;
        self.command.clone()
    }

    /// Polls for the result of a command that was committed under this number in a shared entry.
    pub(super) fn poll_shared(
        &mut self,
        context: &ConsensusContext,
        number: u64,
        cx: &mut Context<'_>,
    ) -> Poll<Result<v1::ProposeResponse, Status>> {
        let outcome = ready!(self.call.poll_outcome(number, cx));
        let result = self.result(context, number, outcome, "not-proposed");
        Poll::Ready(result.map(|response| self.complete(context, response)))
    }

    /// Proposes the commands, and waits for the results from this member's replica.
    pub(super) async fn replicate(
        mut self,
        context: &ConsensusContext,
    ) -> Result<v1::ProposeResponse, Status> {
        self.ticket.is_unanswered = true;
        let (mut commands, mut calls): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.following).into_iter().unzip();
        let mut first = None;
        if !commands.is_empty() {
            commands.insert(0, self.command.clone());
            // Boxing keeps the future of a single command small.
            let committed = Box::pin(commit_together(&context.backpressure, &self.node, commands)).await;
            first = committed.map_err(|refusal| failed(context, &refusal))?;
        }
        let number = if let Some(number) = first {
            number
        } else {
            calls.clear();
            Box::pin(commit_alone(context, &self.node, std::mem::take(&mut self.command))).await?
        };
        // The commands beside a skipped one are applied.
        let if_skipped = if calls.is_empty() { "not-proposed" } else { "unknown" };
        let outcome = self.call.outcome(number).await;
        let mut response = self.result(context, number, outcome, if_skipped)?;
        for (number, mut call) in (number + 1..).zip(calls) {
            let outcome = call.outcome(number).await;
            response.following.push(self.result(context, number, outcome, if_skipped)?);
        }
        Ok(self.complete(context, response))
    }

    fn result(
        &self,
        context: &ConsensusContext,
        number: u64,
        outcome: Outcome,
        if_skipped: &'static str,
    ) -> Result<v1::ProposeResponse, Status> {
        match outcome {
            Outcome::Answered(response) => Ok(response),
            Outcome::Lost if !self.node.app_log().borrow().command(number).is_some_and(|it| it.skipped) => {
                Err(lost(context, number))
            }
            Outcome::Lost | Outcome::Skipped => Err(with_outcome(admission::skipped(number), if_skipped)),
        }
    }

    fn complete(
        &mut self,
        context: &ConsensusContext,
        mut response: v1::ProposeResponse,
    ) -> v1::ProposeResponse {
        self.ticket.is_unanswered = false;
        if let Some(retry) = &self.retry {
            let log = self.node.app_log().borrow();
            context.replica.keys().complete(retry, log.keys(), &mut response);
        }
        response
    }
}

fn entry_bytes(command: &AppCommand) -> usize {
    command.command.len()
        + FRAMING_BYTES
        + command.key.as_ref().map_or(0, |key| key.name.len() + FRAMING_BYTES)
}

fn lost(context: &ConsensusContext, number: u64) -> Status {
    context.metrics.application().result_lost();
    let message =
        format!("command {number} was applied, and its result was lost when the application connected anew");
    with_outcome(Status::new(Code::Aborted, message), "applied")
}

/// Commits a command in an entry of its own, and returns its number.
async fn commit_alone(
    context: &ConsensusContext,
    node: &NodeHandle,
    command: AppCommand,
) -> Result<u64, Status> {
    let answer = commit(&context.backpressure, node, KvOp::AppCommand(command)).await;
    match answer.map_err(|refusal| failed(context, &refusal))?.result {
        Ok(OpAnswer::Accepted(at)) => Ok(at.number),
        Ok(other) => Err(Status::internal(format!("the answer to a command is {other:?}"))),
        Err(KvRefusal::AppLogFull) => Err(not_proposed(admission::log_full(&node.app_log().borrow()))),
        Err(KvRefusal::AppCommandSkipped) => Err(not_proposed(admission::blocked())),
        Err(KvRefusal::AppKeyRejected) => Err(not_proposed(keys::first_use_is_pending())),
        Err(refusal) => Err(not_proposed(Status::failed_precondition(refusal.to_string()))),
    }
}

pub(super) fn failed(context: &ConsensusContext, refusal: &Refusal) -> Status {
    // A node that stops may have proposed the command.
    let is_open = matches!(refusal, Refusal::Timeout | Refusal::OutcomeUnknown | Refusal::Stopped);
    with_outcome(context.refused(refusal), if is_open { "unknown" } else { "not-proposed" })
}
