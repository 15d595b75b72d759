//! `outrigger.v1.Batching`: many proposals on one stream. Each runs the same code as a `Consensus.Propose` call.
//!
//! The stream has no task and no queue. It reads requests only while its responses are polled, so a client that does not read cannot propose.

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures::stream::{self, BoxStream, FuturesUnordered};
use futures::{FutureExt as _, StreamExt as _};
use outrigger_proto::v1::batching_server::Batching;
use outrigger_proto::{Message as _, v1};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::coop::unconstrained;
use tonic::{Request, Response, Status, Streaming};

use super::proposal::{Proposal, share_entries};
use super::{ConsensusContext, OUTCOME, session};
use crate::net::listener::{Accepted, Requests};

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
            connection: Accepted::info_in(request.extensions()).cloned(),
            requests: request.into_inner(),
            running: FuturesUnordered::new(),
            in_flight: HashMap::new(),
            _slot: slot,
        };
        let outcomes = stream::try_unfold(batches, |mut batches| async move {
            Ok(batches.next().await?.map(|outcomes| (outcomes, batches)))
        });
        Ok(Response::new(stream::iter([Ok(v1::OutcomeBatch::default())]).chain(outcomes).boxed()))
    }
}

/// One stream. Dropping it cancels its proposals.
struct Batches {
    context: Arc<ConsensusContext>,
    /// An open stream would delay the server's shutdown.
    node_ended: BoxFuture<'static, ()>,
    connection: Option<Requests>,
    requests: Streaming<v1::ProposalBatch>,
    running: FuturesUnordered<Abortable<BoxFuture<'static, v1::BatchedOutcome>>>,
    in_flight: HashMap<u64, AbortHandle>,
    _slot: OwnedSemaphorePermit,
}

impl Batches {
    /// Serves requests until there is an outcome. Returns `None` once the client has closed its side.
    async fn next(&mut self) -> Result<Option<v1::OutcomeBatch>, Status> {
        loop {
            tokio::select! {
                biased;
                Some(finished) = self.running.next() => {
                    if let Ok(first) = finished {
                        return Ok(Some(self.gather(first)));
                    }
                }
                () = &mut self.node_ended => return Err(Status::unavailable("this member has stopped: connect again")),
                batch = self.requests.message() => {
                    let Some(batch) = batch? else { return Ok(None) };
                    self.start(batch)?;
                }
            }
        }
    }

    fn start(&mut self, v1::ProposalBatch { proposals, cancelled }: v1::ProposalBatch) -> Result<(), Status> {
        // A full port evicts the connection whose last request is the oldest.
        self.connection.iter().for_each(Requests::note);
        cancelled.iter().filter_map(|id| self.in_flight.remove(id)).for_each(|proposal| proposal.abort());
        let count = self.in_flight.len() + proposals.len();
        if count > MAX_IN_FLIGHT {
            return Err(Status::invalid_argument(format!(
                "the stream has {count} proposals in flight, and {MAX_IN_FLIGHT} are allowed: wait for outcomes, or cancel some"
            )));
        }
        self.context.metrics.application().batched(proposals.len() as u64);
        let admit = |v1::BatchedProposal { id, command, shrinks }| {
            (id, Proposal::admit(&self.context, v1::ProposeRequest { command, shrinks }))
        };
        let mut proposals: Vec<_> = proposals.into_iter().map(admit).collect();
        share_entries(proposals.iter_mut().filter_map(|(_, proposal)| proposal.as_mut().ok()));
        for (id, proposal) in proposals {
            // Tokio's budget would split the outcomes into batches of 128. `MAX_IN_FLIGHT` bounds the work instead.
            let (running, handle) =
                abortable(unconstrained(run(Arc::clone(&self.context), id, proposal)).boxed());
            if self.in_flight.insert(id, handle).is_some() {
                return Err(Status::invalid_argument(format!(
                    "proposal {id} is already in flight: use a new id for each attempt"
                )));
            }
            self.running.push(running);
        }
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

async fn run(
    context: Arc<ConsensusContext>,
    id: u64,
    proposal: Result<Proposal, Status>,
) -> v1::BatchedOutcome {
    match async { proposal?.replicate(&context).await }.await {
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
