//! Sends proposals in batches on one stream. A batch is whatever is queued, so no proposal waits for another.
//!
//! A proposal that the stream has not sent becomes a unary call. That reports connection errors exactly.

use std::collections::{HashMap, VecDeque};
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::link::lock;
use crate::member::{NOT_PROPOSED, OUTCOME_TRAILER};
use crate::wire::batching_client::BatchingClient;
use crate::wire::{
    BatchedOutcome, BatchedProposal, OutcomeBatch, ProposalBatch, ProposeRequest, ProposeResponse,
};

/// The member's limit for one stream. Further proposals wait in the queue.
const MAX_IN_FLIGHT: usize = 1024;
/// A larger command gains little from a batch, and would delay the others.
const MAX_BATCHED_BYTES: usize = 16 << 10;
/// A message takes no further command once it has this size.
const MESSAGE_BYTES: usize = 256 << 10;
/// How long proposals are unary calls after a stream has failed.
const REOPEN_AFTER: Duration = Duration::from_secs(1);

type Outcome = Result<ProposeResponse, Status>;

/// The stream opens on first use, and ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Batches {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    /// There may be something to send.
    changed: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    is_paused: bool,
    last_id: u64,
    /// In the order of their ids, and bounded by the number of waiting callers.
    unsent: VecDeque<(BatchedProposal, oneshot::Sender<Outcome>)>,
    in_flight: HashMap<u64, oneshot::Sender<Outcome>>,
    cancelled: Vec<u64>,
}

impl Batches {
    pub(crate) fn new(channel: Channel) -> Self {
        let shared = Arc::<Shared>::default();
        Self { task: tokio::spawn(Arc::clone(&shared).keep_running(channel)), shared }
    }

    /// Makes one attempt. Returns `None` if nothing was sent and the caller must make a unary call.
    pub(crate) async fn propose(&self, request: &ProposeRequest, deadline: Instant) -> Option<Outcome> {
        let (id, outcome) = lock(&self.shared.queue).push(request)?;
        let mut waiting = Waiting { shared: &self.shared, id: Some(id) };
        self.shared.changed.notify_one();
        if let Ok(outcome) = timeout_at(deadline, outcome).await {
            waiting.id = None;
            return outcome.ok();
        }
        let outcome = if waiting.cancel() { NOT_PROPOSED } else { "unknown" };
        Some(Err(with_outcome(Status::deadline_exceeded("no answer in time"), outcome)))
    }
}

impl Drop for Batches {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Cancels a proposal whose caller stops waiting.
struct Waiting<'a> {
    shared: &'a Shared,
    id: Option<u64>,
}

impl Waiting<'_> {
    /// Returns whether the proposal was still unsent.
    fn cancel(&mut self) -> bool {
        let Some(id) = self.id.take() else { return false };
        let mut queue = lock(&self.shared.queue);
        if queue.in_flight.remove(&id).is_some() {
            queue.cancelled.push(id);
            self.shared.changed.notify_one();
        }
        let place = queue.unsent.binary_search_by_key(&id, |(proposal, _)| proposal.id);
        place.is_ok_and(|place| queue.unsent.remove(place).is_some())
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.cancel();
    }
}

impl Shared {
    async fn keep_running(self: Arc<Self>, channel: Channel) {
        loop {
            while lock(&self.queue).unsent.is_empty() {
                self.changed.notified().await;
            }
            let Err(status) = self.run(channel.clone()).await;
            lock(&self.queue).pause(&status);
            sleep(REOPEN_AFTER).await;
            lock(&self.queue).is_paused = false;
        }
    }

    async fn run(&self, channel: Channel) -> Result<Infallible, Status> {
        let (requests, receiver) = mpsc::channel(1);
        let mut responses =
            BatchingClient::new(channel).propose(ReceiverStream::new(receiver)).await?.into_inner();
        // Nothing is sent until the member accepts the stream, so a refusal leaves no proposal in doubt.
        responses.message().await?.ok_or_else(closed)?;
        tokio::select! {
            biased;
            ended = self.receive(responses) => ended,
            never = self.send(requests) => match never {},
        }
    }

    async fn send(&self, requests: mpsc::Sender<ProposalBatch>) -> Infallible {
        while let Ok(permit) = requests.reserve().await {
            let batch = lock(&self.queue).take();
            if let Some(batch) = batch {
                permit.send(batch);
            } else {
                self.changed.notified().await;
                // Tokio runs a woken task next, ahead of the other callers that are ready to propose.
                yield_now().await;
            }
        }
        // `receive` gets the remaining outcomes and the member's status.
        std::future::pending().await
    }

    async fn receive(&self, mut responses: Streaming<OutcomeBatch>) -> Result<Infallible, Status> {
        loop {
            let batch = responses.message().await?.ok_or_else(closed)?;
            let mut queue = lock(&self.queue);
            for BatchedOutcome { id, response, error } in batch.outcomes {
                let Some(caller) = queue.in_flight.remove(&id) else { continue };
                drop(caller.send(response.ok_or_else(|| {
                    let error = error.unwrap_or_default();
                    with_outcome(Status::new(error.code.into(), error.message), &error.outcome)
                })));
            }
            if !queue.unsent.is_empty() {
                self.changed.notify_one();
            }
        }
    }
}

impl Queue {
    fn push(&mut self, request: &ProposeRequest) -> Option<(u64, oneshot::Receiver<Outcome>)> {
        if self.is_paused || request.command.len() > MAX_BATCHED_BYTES || !request.following.is_empty() {
            return None;
        }
        let (caller, outcome) = oneshot::channel();
        self.last_id += 1;
        let ProposeRequest { shrinks, timeout_ms, .. } = *request;
        let command = request.command.clone();
        self.unsent.push_back((BatchedProposal { id: self.last_id, command, shrinks, timeout_ms }, caller));
        Some((self.last_id, outcome))
    }

    /// Returns the next message, whose proposals count as sent from now on.
    fn take(&mut self) -> Option<ProposalBatch> {
        let room = MAX_IN_FLIGHT.saturating_sub(self.in_flight.len());
        let (mut proposals, mut bytes) = (Vec::with_capacity(self.unsent.len().min(room)), 0);
        while bytes < MESSAGE_BYTES
            && proposals.len() < room
            && let Some((proposal, caller)) = self.unsent.pop_front()
        {
            bytes += proposal.command.len();
            self.in_flight.insert(proposal.id, caller);
            proposals.push(proposal);
        }
        let cancelled = std::mem::take(&mut self.cancelled);
        (!proposals.is_empty() || !cancelled.is_empty()).then_some(ProposalBatch { proposals, cancelled })
    }

    /// Releases all callers after the stream has ended. Its status code says nothing about any one proposal.
    fn pause(&mut self, status: &Status) {
        self.is_paused = true;
        self.unsent.clear();
        self.cancelled.clear();
        for (_, caller) in self.in_flight.drain() {
            drop(caller.send(Err(Status::unavailable(status.message()))));
        }
    }
}

fn with_outcome(mut status: Status, outcome: &str) -> Status {
    if let Ok(outcome) = outcome.parse() {
        status.metadata_mut().insert(OUTCOME_TRAILER, outcome);
    }
    status
}

fn closed() -> Status {
    Status::unavailable("the stream of proposals is closed")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(batch: &ProposalBatch) -> Vec<u64> {
        batch.proposals.iter().map(|proposal| proposal.id).collect()
    }

    #[test]
    fn a_cancelled_proposal_is_withdrawn_only_if_it_is_unsent() {
        let (shared, limit) = (Shared::default(), MAX_IN_FLIGHT as u64);
        let cancel = |id| Waiting { shared: &shared, id: Some(id) }.cancel();
        for _ in 0..limit + 4 {
            lock(&shared.queue).push(&ProposeRequest::default()).unwrap();
        }
        assert_eq!(ids(&lock(&shared.queue).take().unwrap()), Vec::from_iter(1..=limit));
        assert!(lock(&shared.queue).take().is_none(), "the stream is full");
        assert_eq!([cancel(limit + 2), cancel(limit + 2), cancel(7), cancel(8)], [true, false, false, false]);
        let next = lock(&shared.queue).take().unwrap();
        assert_eq!((ids(&next), next.cancelled), (vec![limit + 1, limit + 3], vec![7, 8]));
    }
}
