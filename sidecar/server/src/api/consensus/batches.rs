//! `outrigger.v1.Batching`: many proposals on one stream. Each runs the same code as a `Consensus.Propose` call.
//!
//! Each stream has a task, so that the proposals of a client that does not read still end and make room for others. Such a client cannot propose more.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use futures::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures::stream::{self, BoxStream, FuturesUnordered};
use futures::{FutureExt as _, StreamExt as _};
use outrigger_proto::v1::batching_server::Batching;
use outrigger_proto::{Message as _, v1};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::coop::unconstrained;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::calls::SMALL_RESULT_BYTES;
use super::proposal::{Proposal, share_entries};
use super::queued::Queued;
use super::{ConsensusContext, OUTCOME, connection, session};
use crate::net::listener::{Requests, Unread};

/// One for each connection that the port accepts. A client that is refused makes unary calls.
pub(super) const MAX_STREAMS: usize = 64;
/// Proposals without an outcome on one stream: as many as a connection can have unary calls.
const MAX_IN_FLIGHT: usize = 1024;
/// A message takes no further outcome once it has this size.
const MESSAGE_BYTES: usize = 256 << 10;

#[tonic::async_trait]
impl Batching for ConsensusContext {
    type ProposeStream = BoxStream<'static, Result<v1::OutcomeBatch, Status>>;

    async fn propose(
        &self,
        request: Request<Streaming<v1::ProposalBatch>>,
    ) -> Result<Response<Self::ProposeStream>, Status> {
        let slot = Arc::clone(&self.batch_slots).try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!(
                "this member already has {MAX_STREAMS} streams of proposals: call Consensus.Propose"
            ))
        })?;
        let batches = Batches {
            context: Arc::new(self.clone()),
            node_ended: session::ended(self.serving()?.status_changes()).boxed(),
            connection: connection(&request)?,
            requests: request.into_inner(),
            running: FuturesUnordered::new(),
            in_flight: HashMap::new(),
            _slot: slot,
        };
        let (sender, outcomes) = mpsc::channel(1);
        tokio::spawn(async move {
            if let Err(status) = batches.serve(&sender).await {
                // The client may be gone.
                drop(sender.send(Err(status)).await);
            }
        });
        let outcomes = ReceiverStream::new(outcomes);
        Ok(Response::new(stream::iter([Ok(v1::OutcomeBatch::default())]).chain(outcomes).boxed()))
    }
}

/// One stream. Dropping it cancels its proposals.
struct Batches {
    context: Arc<ConsensusContext>,
    /// An open stream would delay the server's shutdown.
    node_ended: BoxFuture<'static, ()>,
    connection: Requests,
    requests: Streaming<v1::ProposalBatch>,
    running: FuturesUnordered<Abortable<BoxFuture<'static, v1::BatchedOutcome>>>,
    in_flight: HashMap<u64, AbortHandle>,
    _slot: OwnedSemaphorePermit,
}

impl Batches {
    /// Serves requests until the client has closed its side.
    async fn serve(mut self, sender: &mpsc::Sender<Result<v1::OutcomeBatch, Status>>) -> Result<(), Status> {
        let mut unsent: VecDeque<(v1::OutcomeBatch, Unread)> = VecDeque::new();
        loop {
            tokio::select! {
                biased;
                place = sender.reserve(), if !unsent.is_empty() => {
                    let (Ok(place), Some((batch, _))) = (place, unsent.pop_front()) else { return Ok(()) };
                    place.send(Ok(batch));
                }
                Some(finished) = self.running.next() => {
                    if let Ok(first) = finished {
                        let batch = self.gather(first);
                        let bytes = batch.outcomes.len() * (size_of::<v1::BatchedOutcome>() + SMALL_RESULT_BYTES);
                        unsent.push_back((batch, self.connection.sent(bytes)));
                    }
                }
                () = &mut self.node_ended => return Err(Status::unavailable("this member has stopped: connect again")),
                batch = self.requests.message(), if unsent.is_empty() => {
                    let Some(batch) = batch? else { return Ok(()) };
                    self.start(batch)?;
                }
            }
        }
    }

    fn start(&mut self, v1::ProposalBatch { proposals, cancelled }: v1::ProposalBatch) -> Result<(), Status> {
        // A full port evicts the connection whose last request is the oldest.
        self.connection.note();
        cancelled.iter().filter_map(|id| self.in_flight.remove(id)).for_each(|proposal| proposal.abort());
        let count = self.in_flight.len() + proposals.len();
        if count > MAX_IN_FLIGHT {
            return Err(Status::invalid_argument(format!(
                "the stream has {count} proposals in flight, and {MAX_IN_FLIGHT} are allowed: wait for outcomes, or cancel some"
            )));
        }
        self.context.metrics.application().batched(proposals.len() as u64);
        let (context, mut admitted) = (Arc::clone(&self.context), Vec::with_capacity(proposals.len()));
        for v1::BatchedProposal { id, command, shrinks, timeout_ms } in proposals {
            let request = v1::ProposeRequest { command, shrinks, timeout_ms, following: Vec::new() };
            match Queued::new(&context, &self.connection, request, None) {
                Ok(queued) if queued.ticket.commands() == 0 => {
                    let context = Arc::clone(&context);
                    self.run(id, async move {
                        Proposal::admit(&context, queued.wait(&context).await?)?.replicate(&context).await
                    })?;
                }
                queued => admitted.push((id, queued.and_then(|queued| Proposal::admit(&context, queued)))),
            }
        }
        share_entries(&context, admitted.iter_mut().filter_map(|(_, proposal)| proposal.as_mut().ok()));
        for (id, proposal) in admitted {
            let context = Arc::clone(&context);
            self.run(id, async move { proposal?.replicate(&context).await })?;
        }
        Ok(())
    }

    fn run(
        &mut self,
        id: u64,
        proposal: impl Future<Output = Result<v1::ProposeResponse, Status>> + Send + 'static,
    ) -> Result<(), Status> {
        // Tokio's budget would split the outcomes into batches of 128. `MAX_IN_FLIGHT` bounds the work instead.
        let (running, handle) =
            abortable(unconstrained(proposal.map(move |result| outcome(id, result))).boxed());
        if self.in_flight.insert(id, handle).is_some() {
            return Err(Status::invalid_argument(format!(
                "proposal {id} is already in flight: use a new id for each attempt"
            )));
        }
        self.running.push(running);
        Ok(())
    }

    /// Adds the outcomes that are ready, and never waits for more.
    fn gather(&mut self, first: v1::BatchedOutcome) -> v1::OutcomeBatch {
        let (mut bytes, mut outcomes) = (first.encoded_len(), vec![first]);
        while bytes < MESSAGE_BYTES
            && let Some(Some(finished)) = self.running.next().now_or_never()
        {
            outcomes.extend(finished.inspect(|outcome| bytes += outcome.encoded_len()));
        }
        for outcome in &outcomes {
            self.in_flight.remove(&outcome.id);
        }
        v1::OutcomeBatch { outcomes }
    }
}

fn outcome(id: u64, result: Result<v1::ProposeResponse, Status>) -> v1::BatchedOutcome {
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
