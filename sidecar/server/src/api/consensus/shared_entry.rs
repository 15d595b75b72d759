//! The proposals of one message that share a log entry.
//!
//! A replica answers commands in order, so only the first unanswered proposal waits, and none needs a future of its own.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::future::{BoxFuture, MaybeDone, maybe_done};
use futures::{FutureExt as _, Stream};
use outrigger_core::error::Refusal;
use outrigger_proto::v1;
use tonic::Status;

use super::proposal::{Proposal, commit_together, failed};
use super::queued::ENTRY_BYTES;
use super::{ConsensusContext, OUTCOME};
use crate::handle::inbox::NodeHandle;

/// A proposal of a stream.
pub(super) struct Batched {
    pub(super) id: u64,
    pub(super) proposal: Proposal,
}

/// Dropping it cancels its proposals.
pub(super) struct SharedEntry {
    context: Arc<ConsensusContext>,
    first_number: MaybeDone<BoxFuture<'static, Result<Option<u64>, Refusal>>>,
    /// The proposals without an outcome, each with its position in the entry.
    unanswered: VecDeque<(u64, Batched)>,
}

pub(super) enum Progress {
    Answered(Vec<v1::BatchedOutcome>),
    /// The log accepted none of these. Each must be proposed alone, to get its own outcome.
    Rejected(Vec<Batched>),
}

/// How many of the first proposals fit into one shared entry.
pub(super) fn fitting(proposals: &[Batched]) -> usize {
    let mut bytes = 0;
    let fits = |batched: &&Batched| {
        bytes += batched.proposal.entry_bytes();
        bytes <= ENTRY_BYTES
    };
    proposals.iter().take_while(fits).count()
}

impl SharedEntry {
    /// The entry is proposed when this is first polled.
    pub(super) fn new(
        context: Arc<ConsensusContext>,
        node: Arc<NodeHandle>,
        proposals: impl Iterator<Item = Batched>,
    ) -> Self {
        let mut unanswered: VecDeque<_> = (0..).zip(proposals).collect();
        let commands = unanswered.iter_mut().map(|(_, batched)| batched.proposal.share()).collect();
        let backpressure = Arc::clone(&context.backpressure);
        let first_number = async move { commit_together(&backpressure, &node, commands).await };
        Self { context, first_number: maybe_done(first_number.boxed()), unanswered }
    }

    /// Cancels the proposals that are no longer wanted. Poll the entry again afterwards, because another proposal may be first now.
    pub(super) fn retain(mut self, is_wanted: impl Fn(u64) -> bool) -> Self {
        self.unanswered.retain(|(_, batched)| is_wanted(batched.id));
        self.unanswered.shrink_to_fit();
        self
    }

    fn poll_answers(&mut self, first_number: u64, cx: &mut Context<'_>) -> Poll<Progress> {
        let mut outcomes = Vec::new();
        while let Some((position, Batched { id, proposal })) = self.unanswered.front_mut()
            && let Poll::Ready(result) = proposal.poll_shared(&self.context, first_number + *position, cx)
        {
            outcomes.push(outcome(*id, result));
            self.unanswered.pop_front();
        }
        if outcomes.is_empty() { Poll::Pending } else { Poll::Ready(Progress::Answered(outcomes)) }
    }
}

impl Stream for SharedEntry {
    type Item = Progress;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Progress>> {
        let this = self.get_mut();
        if this.unanswered.is_empty() {
            return Poll::Ready(None);
        }
        ready!(this.first_number.poll_unpin(cx));
        let committed = Pin::new(&mut this.first_number).output_mut().cloned();
        if let Some(Ok(Some(first_number))) = committed {
            return this.poll_answers(first_number, cx).map(Some);
        }
        let all = this.unanswered.drain(..).map(|(_, batched)| batched);
        Poll::Ready(committed.map(|committed| match committed {
            Ok(_) => Progress::Rejected(all.collect()),
            Err(refusal) => Progress::Answered(
                all.map(|batched| outcome(batched.id, Err(failed(&this.context, &refusal)))).collect(),
            ),
        }))
    }
}

pub(super) fn outcome(id: u64, result: Result<v1::ProposeResponse, Status>) -> v1::BatchedOutcome {
    match result {
        Ok(response) => v1::BatchedOutcome { id, response: Some(response), error: None },
        Err(status) => {
            let outcome = status.metadata().get(OUTCOME).and_then(|outcome| outcome.to_str().ok());
            let error = v1::ProposalError {
                code: status.code().into(),
                message: status.message().to_owned(),
                outcome: outcome.unwrap_or("unknown").to_owned(),
            };
            v1::BatchedOutcome { id, response: None, error: Some(error) }
        }
    }
}
