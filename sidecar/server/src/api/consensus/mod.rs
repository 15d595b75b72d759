//! `outrigger.v1.Consensus` on a loopback port: an application in this pod proposes commands, and its own state machine applies them.

mod admission;
mod backpressure;
mod batches;
mod bulk_keys;
mod calls;
mod demand;
mod digests;
mod hello;
mod key_gap;
mod key_sync;
mod keys;
mod limits;
mod outgoing;
mod pacing;
mod proposal;
mod queued;
mod replica;
mod save;
mod session;
mod shared_entry;
mod watch;

use std::sync::Arc;

use outrigger_core::error::Refusal;
use outrigger_proto::v1;
use outrigger_proto::v1::batching_server::BatchingServer;
use outrigger_proto::v1::consensus_server::{Consensus, ConsensusServer};
use outrigger_proto::v1::report_failure_request::Operation;
use outrigger_shell::app::feed::ReadBarrier;
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};

use self::admission::Admission;
use self::backpressure::Backpressure;
use self::calls::Calls;
pub use self::key_sync::Peers;
pub use self::limits::{CALLS_BYTES, Limited, LimitsLayer};
use self::proposal::Proposal;
use self::queued::Queued;
pub use self::replica::Replica;
use self::save::Asked;
use super::{NO_STATE, refusals};
use crate::handle::inbox::NodeHandle;
use crate::handle::process_state::ProcessHandle;
use crate::metrics::Metrics;
use crate::net::listener::{Accepted, Requests};

/// The largest message: many results of at most 512 KiB, or a command.
const MAX_MESSAGE_BYTES: usize = 2 << 20;
/// The results of a proposal with following commands.
const MAX_RESPONSE_BYTES: usize = 17 << 20;
/// What became of a command whose call fails.
const OUTCOME: &str = "outrigger-outcome";

/// What the service needs; cheap to clone.
#[derive(Clone, Debug)]
pub struct ConsensusContext {
    member: ProcessHandle,
    metrics: Arc<Metrics>,
    name: Arc<str>,
    calls: Arc<Calls>,
    backpressure: Arc<Backpressure>,
    /// Reaches the other members.
    peers: Option<Arc<dyn Peers>>,
    /// Notified when a proposal or a read begins to wait for the replica.
    has_waiter: Arc<Notify>,
    /// Limits the streams of proposals.
    batch_slots: Arc<Semaphore>,
    /// One application at a time: two would each see a part of the commands answered.
    place: Arc<Semaphore>,
    /// The last command that the application has answered; `None` while none is there.
    position: Arc<tokio::sync::watch::Sender<Option<u64>>>,
    asked: Arc<Asked>,
    replica: Arc<Replica>,
    /// `--app-save-after-commands`.
    save_after_commands: u32,
    admission: Arc<Admission>,
    /// A saved state goes into the log in pieces of this size.
    piece_bytes: usize,
}

impl ConsensusContext {
    /// `first_call` is a random number; `request_bytes` is the largest request that the member takes.
    #[must_use]
    pub fn new(
        member: ProcessHandle,
        metrics: Arc<Metrics>,
        name: &str,
        (first_call, request_bytes): (u64, usize),
    ) -> Self {
        let (calls, place) = (Arc::new(Calls::new(first_call)), Arc::new(Semaphore::new(1)));
        Self {
            member,
            metrics,
            name: name.into(),
            calls,
            backpressure: Arc::default(),
            peers: None,
            has_waiter: Arc::default(),
            batch_slots: Arc::new(Semaphore::new(batches::MAX_STREAMS)),
            place,
            position: Arc::default(),
            asked: Arc::default(),
            replica: Arc::default(),
            save_after_commands: 0,
            admission: Arc::default(),
            piece_bytes: save::PIECE_BYTES.min(request_bytes),
        }
    }

    /// Shares what is known about the replica with the admin service.
    #[must_use]
    pub fn with_admin(self, replica: Arc<Replica>, peers: Arc<dyn Peers>) -> Self {
        Self { replica, peers: Some(peers), ..self }
    }

    /// Asks each replica that connects for a save after this many commands; 0 for never.
    #[must_use]
    pub fn with_early_save(self, save_after_commands: u32) -> Self {
        Self { save_after_commands, ..self }
    }

    /// Takes an error of the state machine.
    fn failed(&self, failure: v1::ReportFailureRequest) {
        // A save that fails during its upload is counted there.
        if failure.operation() == Operation::Save && self.asked.clear() {
            self.metrics.application().not_saved();
        }
        self.metrics.application().failed(failure.clone());
        self.replica.failed(&failure);
    }

    /// The node, if the cluster serves.
    fn serving(&self) -> Result<Arc<NodeHandle>, Status> {
        let node = self.member.node().ok_or_else(|| {
            Status::unavailable(format!("no node runs here: {}", self.member.standing().why_no_node()))
        })?;
        if let Some(refusal) = node.status().unserved() {
            return Err(self.refused(&refusal));
        }
        if node.has_state() { Ok(node) } else { Err(Status::unavailable(NO_STATE)) }
    }

    fn refused(&self, refusal: &Refusal) -> Status {
        self.metrics.refused(refusals::reason(refusal));
        refusals::admin_status(refusal)
    }
}

/// The service, for a server of its own.
#[must_use]
pub fn service(context: ConsensusContext) -> ConsensusServer<ConsensusContext> {
    ConsensusServer::new(context)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_RESPONSE_BYTES)
}

/// The service for proposals in batches, on the same server.
#[must_use]
pub fn batching_service(context: ConsensusContext) -> BatchingServer<ConsensusContext> {
    BatchingServer::new(context)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

fn connection<T>(request: &Request<T>) -> Result<Requests, Status> {
    Accepted::info_in(request.extensions())
        .cloned()
        .ok_or_else(|| Status::internal("the request has no connection"))
}

fn with_outcome(mut status: Status, outcome: &'static str) -> Status {
    status.metadata_mut().insert(OUTCOME, MetadataValue::from_static(outcome));
    status
}

fn not_proposed(status: Status) -> Status {
    with_outcome(status, "not-proposed")
}

fn no_application() -> Status {
    Status::unavailable(
        "no application is connected here: commands are proposed where a state machine applies them (Consensus.Apply)",
    )
}

#[tonic::async_trait]
impl Consensus for ConsensusContext {
    type ApplyStream = ReceiverStream<Result<v1::ApplyResponse, Status>>;
    type WatchStream = ReceiverStream<Result<v1::WatchResponse, Status>>;

    async fn propose(
        &self,
        request: Request<v1::ProposeRequest>,
    ) -> Result<Response<v1::ProposeResponse>, Status> {
        let (connection, timeout) = (connection(&request)?, queued::grpc_timeout(request.metadata()));
        let queued = Queued::new(self, &connection, request.into_inner(), Some(timeout))?;
        Proposal::run_in_turn(self, queued).await.map(Response::new)
    }

    async fn apply(
        &self,
        request: Request<Streaming<v1::ApplyRequest>>,
    ) -> Result<Response<Self::ApplyStream>, Status> {
        let (answers, stream) = mpsc::channel(1);
        let requests = connection(&request)?;
        let (context, asked) = (self.clone(), request.into_inner());
        tokio::spawn(async move {
            if let Err(status) = session::run(&context, asked, &answers, requests).await {
                // The application may be gone.
                drop(answers.send(Err(status)).await);
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn watch(
        &self,
        _request: Request<v1::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (answers, stream) = mpsc::channel(1);
        let statuses = self.serving()?.status_changes();
        tokio::spawn(async move { watch::run(statuses, &answers).await });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn save_snapshot(
        &self,
        request: Request<Streaming<v1::SaveSnapshotRequest>>,
    ) -> Result<Response<v1::SaveSnapshotResponse>, Status> {
        let total_bytes = save::run(self, request.into_inner()).await?;
        Ok(Response::new(v1::SaveSnapshotResponse { total_bytes }))
    }

    async fn report_failure(
        &self,
        request: Request<v1::ReportFailureRequest>,
    ) -> Result<Response<v1::ReportFailureResponse>, Status> {
        self.failed(request.into_inner());
        Ok(Response::new(v1::ReportFailureResponse {}))
    }

    async fn read_index(
        &self,
        _request: Request<v1::ReadIndexRequest>,
    ) -> Result<Response<v1::ReadIndexResponse>, Status> {
        let node = self.serving()?;
        node.read_barrier().await.map_err(|refusal| self.refused(&refusal))?;
        let barrier = ReadBarrier::after(&node.app_log().borrow());
        let version = node.app_log().borrow().versions().at(barrier.number);
        self.has_waiter.notify_one();
        let mut position = self.position.subscribe();
        let reached =
            position.wait_for(|position| position.is_none_or(|answered| barrier.is_passed(answered))).await;
        match reached.map(|position| *position) {
            Ok(Some(_)) => Ok(Response::new(v1::ReadIndexResponse { number: barrier.number, version })),
            Ok(None) | Err(_) => Err(no_application()),
        }
    }
}
