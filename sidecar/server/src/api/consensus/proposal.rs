//! One proposal, from its admission to its result. Proposals that arrive together share a log entry.

use std::sync::Arc;
use std::time::Instant;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use outrigger_core::error::Refusal;
use outrigger_core::level::Level;
use outrigger_core::mvcc::{Answer, AppBatch, AppCommand, Command, KvOp, KvRefusal, OpAnswer};
use outrigger_proto::v1;
use tonic::{Code, Status};

use super::backpressure::{Backpressure, Ticket};
use super::calls::{Call, Outcome};
use super::keys::{self, Retry};
use super::queued::{ENTRY_BYTES, FRAMING_BYTES, Queued};
use super::{ConsensusContext, admission, not_proposed, with_outcome};
use crate::handle::inbox::NodeHandle;
use crate::net::listener;

/// An admitted command that is not in the log yet.
pub(super) struct Proposal {
    node: Arc<NodeHandle>,
    command: AppCommand,
    call: Call,
    share: Option<Share>,
    /// The calls of the commands that follow it in its shared entry, for the same request.
    following: Vec<Call>,
    retry: Option<Box<Retry>>,
    ticket: Ticket,
    memory: listener::Call,
}

/// The number of a shared entry's last command, or `None` if the log accepted none of them.
type LastNumber = Shared<BoxFuture<'static, Result<Option<u64>, Refusal>>>;

/// A command's place in a shared entry.
struct Share {
    last_number: LastNumber,
    commands_after: u64,
}

/// Packs the proposals into as few log entries as their sizes and the feature level allow.
pub(super) fn share_entries<'a>(
    context: &ConsensusContext,
    proposals: impl Iterator<Item = &'a mut Proposal>,
) {
    let (mut group, mut bytes) = (Vec::new(), 0);
    for proposal in proposals {
        let size = proposal.command.command.len() + FRAMING_BYTES;
        if bytes + size > ENTRY_BYTES {
            share_entry(context, std::mem::take(&mut group));
            bytes = 0;
        }
        bytes += size;
        group.push(proposal);
    }
    share_entry(context, group);
}

fn share_entry(context: &ConsensusContext, group: Vec<&mut Proposal>) {
    let [first, .., last] = group.as_slice() else { return };
    if first.node.status().level < Level::THIRD || !Arc::ptr_eq(&first.node, &last.node) {
        return;
    }
    let commands = group.iter().map(|proposal| proposal.command.clone()).collect();
    let last_number = commit_together(context, &first.node, commands);
    for (commands_after, proposal) in (0..).zip(group.into_iter().rev()) {
        proposal.share = Some(Share { last_number: last_number.clone(), commands_after });
    }
}

fn commit_together(
    context: &ConsensusContext,
    node: &Arc<NodeHandle>,
    commands: Vec<AppCommand>,
) -> LastNumber {
    let (backpressure, node) = (Arc::clone(&context.backpressure), Arc::clone(node));
    let last_number = async move {
        match commit(&backpressure, &node, KvOp::AppBatch(AppBatch { commands })).await?.result {
            Ok(OpAnswer::Accepted(last)) => Ok(Some(last.number)),
            Ok(_) => Err(Refusal::OutcomeUnknown),
            Err(_) => Ok(None),
        }
    };
    last_number.boxed().shared()
}

async fn commit(backpressure: &Backpressure, node: &NodeHandle, op: KvOp) -> Result<Answer, Refusal> {
    let started = Instant::now();
    node.propose(Command::new(op)).await.inspect(|_| backpressure.committed(started.elapsed()))
}

impl Proposal {
    /// Admits a proposal whose turn has come, with as many following commands as its ticket and the log allow.
    pub(super) fn admit(context: &ConsensusContext, queued: Queued) -> Result<Self, Status> {
        let Queued { request, ticket, memory } = queued;
        let node = context.serving().map_err(not_proposed)?;
        let status = node.status();
        let admit = |command| {
            let command = admission::admit(context, &node, command, request.shrinks)?;
            let call = context.calls.begin(status.member, Some(memory.connection().clone()));
            let call = call.ok_or_else(|| context.refused(&Refusal::TooManyRequests))?;
            Ok((AppCommand { member: status.member.0, call: call.number, ..command }, call))
        };
        let retry =
            keys::decode(&request.command).map(|keyed| context.replica.keys().retry(keyed)).transpose();
        let (replacement, retry) = retry.map_err(not_proposed)?.flatten().unzip();
        let (command, call) = admit(replacement.unwrap_or(request.command)).map_err(not_proposed)?;
        let more = if status.level >= Level::THIRD { ticket.commands() - 1 } else { 0 };
        let (mut commands, following): (Vec<_>, Vec<_>) =
            request.following.into_iter().take(more).map_while(|next| admit(next).ok()).unzip();
        let share = (!following.is_empty()).then(|| {
            commands.insert(0, command.clone());
            Share {
                last_number: commit_together(context, &node, commands),
                commands_after: following.len() as u64,
            }
        });
        context.has_waiter.notify_one();
        Ok(Self { node, command, call, share, following, retry: retry.map(Box::new), ticket, memory })
    }

    /// Proposes the commands, and waits for the results from this member's replica.
    pub(super) async fn replicate(self, context: &ConsensusContext) -> Result<v1::ProposeResponse, Status> {
        let Self { node, command, call, share, mut following, retry, mut ticket, memory: _memory } = self;
        ticket.is_unanswered = true;
        let number = if let Some(Share { last_number, commands_after }) = share
            && let Some(last) = last_number.await.map_err(|refusal| failed(context, &refusal))?
        {
            drop(command);
            last - commands_after
        } else {
            following.clear();
            // After a refused batch, this gives each command its own outcome. Boxing keeps the future of a batched command small.
            Box::pin(commit_alone(context, &node, command)).await?
        };
        // The commands beside a skipped one are applied.
        let if_skipped = if following.is_empty() { "not-proposed" } else { "unknown" };
        let result = |number, outcome| match outcome {
            Outcome::Answered(response) => Ok(response),
            Outcome::Lost if !node.app_log().borrow().command(number).is_some_and(|it| it.skipped) => {
                Err(lost(context, number))
            }
            Outcome::Lost | Outcome::Skipped => Err(with_outcome(admission::skipped(number), if_skipped)),
        };
        let mut response = result(number, call.outcome(number).await)?;
        for (number, call) in (number + 1..).zip(following) {
            response.following.push(result(number, call.outcome(number).await)?);
        }
        ticket.is_unanswered = false;
        drop(ticket);
        if let Some(retry) = retry {
            context.replica.keys().complete(&retry, &mut response);
        }
        Ok(response)
    }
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
        Err(KvRefusal::AppLogFull) => {
            let level = node.status().level;
            Err(not_proposed(admission::log_full(&node.app_log().borrow(), level)))
        }
        Err(KvRefusal::AppCommandSkipped) => Err(not_proposed(admission::blocked())),
        Err(refusal) => Err(not_proposed(Status::failed_precondition(refusal.to_string()))),
    }
}

fn failed(context: &ConsensusContext, refusal: &Refusal) -> Status {
    // A node that stops may have proposed the command.
    let is_open = matches!(refusal, Refusal::Timeout | Refusal::OutcomeUnknown | Refusal::Stopped);
    with_outcome(context.refused(refusal), if is_open { "unknown" } else { "not-proposed" })
}
