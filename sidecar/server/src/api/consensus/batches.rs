//! `outrigger.v1.Batching`: many proposals on one stream. Each has the outcome that a `Consensus.Propose` call would have.
//!
//! Each stream has a task, so that the proposals of a client that does not read still end and make room for others. Such a client cannot propose more.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use futures::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures::stream::{self, BoxStream, FuturesUnordered, SelectAll};
use futures::{FutureExt as _, StreamExt as _};
use outrigger_proto::v1::batching_server::Batching;
use outrigger_proto::{Message as _, v1};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::coop::unconstrained;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::admission::MemberState;
use super::calls::SMALL_RESULT_BYTES;
use super::proposal::Proposal;
use super::queued::Queued;
use super::shared_entry::{Batched, Progress, SharedEntry, fitting, outcome};
use super::{ConsensusContext, connection, keys, session};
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
            shared: SelectAll::new(),
            in_flight: HashMap::new(),
            unsent: VecDeque::new(),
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
    /// An open stream would delay the server's shutdown, and nothing would answer its shared entries.
    node_ended: BoxFuture<'static, ()>,
    connection: Requests,
    requests: Streaming<v1::ProposalBatch>,
    /// The proposals that have a log entry of their own.
    running: FuturesUnordered<Abortable<BoxFuture<'static, v1::BatchedOutcome>>>,
    shared: SelectAll<SharedEntry>,
    /// The proposals in `running` have a handle.
    in_flight: HashMap<u64, Option<AbortHandle>>,
    unsent: VecDeque<(v1::OutcomeBatch, Unread)>,
    _slot: OwnedSemaphorePermit,
}

impl Batches {
    /// Serves requests until the client has closed its side.
    async fn serve(mut self, sender: &mpsc::Sender<Result<v1::OutcomeBatch, Status>>) -> Result<(), Status> {
        loop {
            tokio::select! {
                biased;
                place = sender.reserve(), if !self.unsent.is_empty() => {
                    let (Ok(place), Some((batch, _))) = (place, self.unsent.pop_front()) else { return Ok(()) };
                    place.send(Ok(batch));
                }
                Some(progress) = self.shared.next() => self.gather(progress),
                Some(finished) = self.running.next() => self.gather(Progress::Answered(Vec::from_iter(finished))),
                () = &mut self.node_ended => return Err(Status::unavailable("this member has stopped: connect again")),
                batch = self.requests.message(), if self.unsent.is_empty() => {
                    let Some(batch) = batch? else { return Ok(()) };
                    self.start(batch)?;
                }
            }
        }
    }

    fn start(&mut self, v1::ProposalBatch { proposals, cancelled }: v1::ProposalBatch) -> Result<(), Status> {
        // A full port evicts the connection whose last request is the oldest.
        self.connection.note();
        self.cancel(&cancelled);
        let count = self.in_flight.len() + proposals.len();
        if count > MAX_IN_FLIGHT {
            return Err(Status::invalid_argument(format!(
                "the stream has {count} proposals in flight, and {MAX_IN_FLIGHT} are allowed: wait for outcomes, or cancel some"
            )));
        }
        self.context.metrics.application().batched(proposals.len() as u64);
        let (mut state, mut admitted) = (None, Vec::with_capacity(proposals.len()));
        for v1::BatchedProposal { id, command, shrinks, timeout_ms } in proposals {
            if self.in_flight.insert(id, None).is_some() {
                return Err(Status::invalid_argument(format!(
                    "proposal {id} is already in flight: use a new id for each attempt"
                )));
            }
            let request = v1::ProposeRequest { command, shrinks, timeout_ms, following: Vec::new() };
            match Queued::new(&self.context, &self.connection, request, None) {
                Ok(queued)
                    if queued.ticket.commands() == 0
                        || keys::decode_bulk(&queued.request.command).is_some() =>
                {
                    let context = Arc::clone(&self.context);
                    self.run(id, async move { Proposal::run_in_turn(&context, queued).await });
                }
                queued => match queued.and_then(|queued| self.admit(&mut state, queued)) {
                    Ok(proposal) => admitted.push(Batched { id, proposal }),
                    Err(status) => self.run(id, std::future::ready(Err(status))),
                },
            }
        }
        if let Some(state) = state {
            self.share_entries(&state, admitted);
        }
        Ok(())
    }

    fn cancel(&mut self, ids: &[u64]) {
        let mut is_any_shared = false;
        for handle in ids.iter().filter_map(|id| self.in_flight.remove(id)) {
            match handle {
                Some(handle) => handle.abort(),
                None => is_any_shared = true,
            }
        }
        if is_any_shared {
            let entries = std::mem::take(&mut self.shared).into_iter();
            self.shared = entries.map(|entry| entry.retain(|id| self.in_flight.contains_key(&id))).collect();
        }
    }

    /// Reads the member's state once for a whole message.
    fn admit(&self, state: &mut Option<MemberState>, queued: Queued) -> Result<Proposal, Status> {
        let state = match state {
            Some(known) => known,
            None => state.insert(MemberState::now(&self.context)?),
        };
        Proposal::admit(&self.context, state, queued)
    }

    /// Packs the proposals into as few log entries as their sizes allow.
    fn share_entries(&mut self, state: &MemberState, admitted: Vec<Batched>) {
        let mut rest = admitted.into_iter();
        loop {
            let count = fitting(rest.as_slice());
            if count > 1 {
                let (context, node) = (Arc::clone(&self.context), Arc::clone(&state.node));
                self.shared.push(SharedEntry::new(context, node, rest.by_ref().take(count)));
            } else {
                let Some(batched) = rest.next() else { return };
                self.run_alone(batched);
            }
        }
    }

    fn run_alone(&mut self, Batched { id, proposal }: Batched) {
        let context = Arc::clone(&self.context);
        self.run(id, async move { proposal.replicate(&context).await });
    }

    fn run(
        &mut self,
        id: u64,
        proposal: impl Future<Output = Result<v1::ProposeResponse, Status>> + Send + 'static,
    ) {
        // Tokio's budget would split the outcomes into batches of 128. `MAX_IN_FLIGHT` bounds the work instead.
        let (running, handle) =
            abortable(unconstrained(proposal.map(move |result| outcome(id, result))).boxed());
        self.in_flight.insert(id, Some(handle));
        self.running.push(running);
    }

    /// Queues the outcomes that are ready, and never waits for more.
    fn gather(&mut self, first: Progress) {
        let (mut outcomes, mut next) = (Vec::new(), Some(first));
        while let Some(progress) = next {
            match progress {
                Progress::Answered(more) => outcomes.extend(more),
                Progress::Rejected(proposals) => {
                    proposals.into_iter().for_each(|batched| self.run_alone(batched))
                }
            }
            next = self.shared.next().now_or_never().flatten();
        }
        while let Some(Some(finished)) = self.running.next().now_or_never() {
            outcomes.extend(finished);
        }
        for outcome in &outcomes {
            self.in_flight.remove(&outcome.id);
        }
        while !outcomes.is_empty() {
            let mut bytes = 0;
            let last = outcomes.iter().position(|outcome| {
                bytes += outcome.encoded_len();
                bytes >= MESSAGE_BYTES
            });
            let count = last.map_or(outcomes.len(), |last| last + 1);
            let unread = self.connection.sent(count * (size_of::<v1::BatchedOutcome>() + SMALL_RESULT_BYTES));
            self.unsent.push_back((v1::OutcomeBatch { outcomes: outcomes.drain(..count).collect() }, unread));
        }
    }
}
