//! One proposal, from its admission to its result. Proposals that arrive together share a log entry.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use outrigger_core::error::Refusal;
use outrigger_core::level::Level;
use outrigger_core::mvcc::{AppBatch, AppCommand, Command, KvOp, KvRefusal, OpAnswer};
use outrigger_proto::v1;
use tonic::{Code, Status};

use super::calls::{Call, Outcome};
use super::{ConsensusContext, admission, not_proposed, with_outcome};
use crate::handle::inbox::NodeHandle;

/// The largest command, in bytes.
const MAX_COMMAND_BYTES: usize = 1 << 20;
/// The largest shared entry. Members accept this size whatever their `--max-request-bytes`.
const ENTRY_BYTES: usize = 64 << 10;
/// More than a command's encoding adds to its bytes.
const FRAMING_BYTES: usize = 56;

/// An admitted command that is not in the log yet.
pub(super) struct Proposal {
    node: Arc<NodeHandle>,
    command: AppCommand,
    call: Call,
    share: Option<Share>,
}

/// A command's place in a shared entry.
struct Share {
    /// The number of the entry's last command, or `None` if the log accepted none of them.
    last_number: Shared<BoxFuture<'static, Result<Option<u64>, Refusal>>>,
    commands_after: u64,
}

/// Packs the proposals into as few log entries as their sizes and the feature level allow.
pub(super) fn share_entries<'a>(proposals: impl Iterator<Item = &'a mut Proposal>) {
    let (mut group, mut bytes) = (Vec::new(), 0);
    for proposal in proposals {
        let size = proposal.command.command.len() + FRAMING_BYTES;
        if bytes + size > ENTRY_BYTES {
            share_entry(std::mem::take(&mut group));
            bytes = 0;
        }
        bytes += size;
        group.push(proposal);
    }
    share_entry(group);
}

fn share_entry(group: Vec<&mut Proposal>) {
    let [first, .., last] = group.as_slice() else { return };
    if first.node.status().level < Level::THIRD || !Arc::ptr_eq(&first.node, &last.node) {
        return;
    }
    let node = Arc::clone(&first.node);
    let commands = group.iter().map(|proposal| proposal.command.clone()).collect();
    let last_number = async move {
        match node.propose(Command::new(KvOp::AppBatch(AppBatch { commands }))).await?.result {
            Ok(OpAnswer::Accepted(last)) => Ok(Some(last.number)),
            Ok(_) => Err(Refusal::OutcomeUnknown),
            Err(_) => Ok(None),
        }
    };
    let last_number = last_number.boxed().shared();
    for (commands_after, proposal) in (0..).zip(group.into_iter().rev()) {
        proposal.share = Some(Share { last_number: last_number.clone(), commands_after });
    }
}

impl Proposal {
    pub(super) fn admit(context: &ConsensusContext, request: v1::ProposeRequest) -> Result<Self, Status> {
        let size = request.command.len();
        if size == 0 || size > MAX_COMMAND_BYTES {
            let message = format!("the command has {size} bytes: 1 to {MAX_COMMAND_BYTES} are allowed");
            return Err(not_proposed(Status::invalid_argument(message)));
        }
        let node = context.serving().map_err(not_proposed)?;
        let command = admission::admit(context, &node, request).map_err(not_proposed)?;
        let too_many = || not_proposed(context.refused(&Refusal::TooManyRequests));
        let member = node.status().member;
        let call = context.calls.begin(member).ok_or_else(too_many)?;
        context.has_waiter.notify_one();
        let command = AppCommand { member: member.0, call: call.number, ..command };
        Ok(Self { node, command, call, share: None })
    }

    /// Proposes the command, and waits for the result from this member's replica.
    pub(super) async fn replicate(self, context: &ConsensusContext) -> Result<v1::ProposeResponse, Status> {
        let Self { node, command, call, share } = self;
        let number = if let Some(Share { last_number, commands_after }) = share
            && let Some(last) = last_number.await.map_err(|refusal| failed(context, &refusal))?
        {
            // It shares the request's receive buffer.
            drop(command);
            last - commands_after
        } else {
            // After a refused batch, this gives each command its own outcome. Boxing keeps the future of a batched command small.
            Box::pin(commit_alone(context, &node, command)).await?
        };
        match call.outcome(number).await {
            Outcome::Answered(response) => Ok(response),
            Outcome::Skipped => Err(not_proposed(admission::skipped(number))),
            Outcome::Lost => {
                if node.app_log().borrow().command(number).is_some_and(|command| command.skipped) {
                    return Err(not_proposed(admission::skipped(number)));
                }
                context.metrics.application().result_lost();
                let message = format!(
                    "command {number} was applied, and its result was lost when the application connected anew"
                );
                Err(with_outcome(Status::new(Code::Aborted, message), "applied"))
            }
        }
    }
}

/// Commits a command in an entry of its own, and returns its number.
async fn commit_alone(
    context: &ConsensusContext,
    node: &NodeHandle,
    command: AppCommand,
) -> Result<u64, Status> {
    let answer = node.propose(Command::new(KvOp::AppCommand(command))).await;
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
