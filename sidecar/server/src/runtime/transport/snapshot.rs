//! Snapshots between members: a file in checksummed chunks, resumed where it broke off, under deadlines of its own.
//!
//! The deadlines limit the time without progress, not the whole transfer, so that a slow disk or link can finish it.
//! Only the receiver's check of the complete file has a fixed limit.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use outrigger_core::effects::SendSnapshot;
use outrigger_core::event::{Delivery, Event};
use outrigger_core::roster::Route;
use outrigger_core::types::{Index, MemberId, Term};
use outrigger_proto::v1::peer_client::PeerClient;
use outrigger_proto::v1::{SnapshotChunk, SnapshotOffsetRequest, SnapshotTarget};
use outrigger_storage::snapshot_store::{SnapshotId, Transfer};
use outrigger_text::LogThrottle;
use outrigger_tls::Expected;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use super::Local;
use super::claim::{Claim, stopped, verify};
use super::dial::{DialError, Dialer};
use crate::net::tls::Caller;
use crate::runtime::snapshots::{self, AccessError, OpenSnapshot, Snapshots};

/// Bytes in one chunk.
pub const CHUNK_BYTES: usize = 256 << 10;
/// How long the other side may take to accept or to send a chunk before the attempt ends.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the answer to the last chunk may take at least, and one second more for this many bytes of the file: the receiver
/// first checks and syncs the whole file, and would begin anew if the sender gave up meanwhile.
const FINISH_TIMEOUT: Duration = Duration::from_secs(120);
const CHECKED_BYTES_A_SECOND: u64 = 20 << 20;
/// Consecutive attempts without progress before the transfer fails; raft retries it later.
const ATTEMPTS: u32 = 5;
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(200);

/// The receiver's disk is full. `RESOURCE_EXHAUSTED` says that another stream is being received.
const NO_ROOM: Code = Code::OutOfRange;

/// Why a snapshot did not arrive.
#[derive(Debug, thiserror::Error)]
enum TransferError {
    #[error("no address of the member is known")]
    NoAddress,
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(transparent)]
    Snapshot(#[from] AccessError),
    #[error("the peer refused: {}", .0.message())]
    Refused(#[from] Status),
    #[error("no progress for {PROGRESS_TIMEOUT:?}")]
    Stalled,
    #[error("the receiver did not confirm the complete file within {0:?}")]
    Unconfirmed(Duration),
}

/// The sending half, with at most one stream per peer.
#[derive(Debug)]
pub struct SnapshotSender {
    snapshots: Snapshots,
    active: HashMap<MemberId, AbortHandle>,
}

impl Drop for SnapshotSender {
    fn drop(&mut self) {
        self.active.values().for_each(AbortHandle::abort);
    }
}

impl SnapshotSender {
    /// Sends from these files.
    #[must_use]
    pub fn new(snapshots: Snapshots) -> Self {
        Self { snapshots, active: HashMap::new() }
    }

    /// Starts a stream, whose outcome is reported as [`Event::SnapshotSent`].
    ///
    /// An older stream to the same peer is aborted: raft asks again only after a change of leadership, and the new stream
    /// reports for both.
    pub fn start(&mut self, local: &Local, dialer: &Dialer, route: Option<Route>, send: SendSnapshot) {
        let to = send.to;
        let job =
            Job { local: local.clone(), dialer: dialer.clone(), snapshots: self.snapshots.clone(), send };
        let task = tokio::spawn(async move {
            let outcome = job.run(route).await;
            match &outcome {
                Ok(()) => tracing::info!(peer = %to, index = %job.send.header.index, "snapshot delivered"),
                Err(error) => tracing::warn!(peer = %to, %error, "snapshot was not delivered"),
            }
            let report = Event::SnapshotSent { to, delivery: delivery_of(&outcome) };
            // The node may be gone; then nobody needs the report.
            drop(job.local.node.notify(report).await);
        });
        if let Some(older) = self.active.insert(to, task.abort_handle()) {
            older.abort();
        }
    }
}

/// Distinguishes a failed transfer, after which the same file can be sent again, from a file that cannot be read.
fn delivery_of(outcome: &Result<(), TransferError>) -> Delivery {
    match outcome {
        Ok(()) => Delivery::Delivered,
        Err(TransferError::Snapshot(AccessError::Stopping(_))) => Delivery::Broken,
        Err(TransferError::Snapshot(_)) => Delivery::NoFile,
        Err(TransferError::Refused(status)) if status.code() == NO_ROOM => Delivery::NoRoom,
        Err(
            TransferError::NoAddress
            | TransferError::Dial(_)
            | TransferError::Refused(_)
            | TransferError::Stalled
            | TransferError::Unconfirmed(_),
        ) => Delivery::Broken,
    }
}

struct Job {
    local: Local,
    dialer: Dialer,
    snapshots: Snapshots,
    send: SendSnapshot,
}

impl Job {
    async fn run(&self, route: Option<Route>) -> Result<(), TransferError> {
        let route = route.ok_or(TransferError::NoAddress)?;
        let file =
            snapshots::open(&self.snapshots, snapshots::id_of(&self.send.header), self.send.to).await?;
        let mut idle_attempts = 0;
        let mut reached = 0;
        loop {
            let before = reached;
            let error = match self.attempt(&route, &file, &mut reached).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            idle_attempts = if reached > before { 0 } else { idle_attempts + 1 };
            // Only a new transfer can leave out a value that cannot be read.
            if idle_attempts >= ATTEMPTS || matches!(error, TransferError::Snapshot(_)) {
                return Err(error);
            }
            tracing::debug!(peer = %self.send.to, %error, reached, "snapshot stream broke; resuming");
            tokio::time::sleep(BETWEEN_ATTEMPTS).await;
        }
    }

    fn target(&self, file: &OpenSnapshot) -> SnapshotTarget {
        SnapshotTarget {
            cluster_id: self.local.cluster.0,
            from: self.local.own.id.0,
            to: self.send.to.0,
            index: self.send.header.index.0,
            term: self.send.header.term.0,
            total_bytes: file.transfer().len,
            checksum: file.transfer().crc,
        }
    }

    async fn attempt(
        &self,
        route: &Route,
        file: &OpenSnapshot,
        reached: &mut u64,
    ) -> Result<(), TransferError> {
        let (channel, _) = self.dialer.dial(&route.address, Expected::Member(&route.name)).await?;
        let mut client = PeerClient::new(channel);
        let target = self.target(file);
        let question = SnapshotOffsetRequest { target: Some(target) };
        let offset = tokio::time::timeout(PROGRESS_TIMEOUT, client.snapshot_offset(question))
            .await
            .map_err(|_| TransferError::Stalled)??
            .into_inner()
            .offset
            .min(file.transfer().len);
        *reached = offset.max(*reached);
        // Seeking may read all values before the offset, which must not count against the receiver's deadline.
        file.read(offset, 1).await?;
        let (chunks, queue) = mpsc::channel(2);
        let answer = client.send_snapshot(ReceiverStream::new(queue));
        let fill = self.fill(target, file, offset, chunks);
        tokio::pin!(answer, fill);
        // An answer before the last chunk is a refusal, so the rest need not be sent.
        let filled = tokio::select! {
            early = &mut answer => { early?; return Ok(()); }
            filled = &mut fill => filled?,
        };
        *reached = filled.max(*reached);
        let limit = FINISH_TIMEOUT + Duration::from_secs(file.transfer().len / CHECKED_BYTES_A_SECOND);
        tokio::time::timeout(limit, answer).await.map_err(|_| TransferError::Unconfirmed(limit))??;
        Ok(())
    }

    /// Reads and queues the file from `offset` on, and returns the offset that it reached.
    async fn fill(
        &self,
        target: SnapshotTarget,
        file: &OpenSnapshot,
        mut offset: u64,
        chunks: mpsc::Sender<SnapshotChunk>,
    ) -> Result<u64, TransferError> {
        let (mut target, mut lines) = (Some(target), LogThrottle::for_progress());
        loop {
            let data = file.read(offset, CHUNK_BYTES).await?;
            let end = offset + data.len() as u64;
            let last = end >= file.transfer().len;
            let chunk = SnapshotChunk {
                target: target.take(),
                offset,
                checksum: crc32c::crc32c(&data),
                data,
                message: if last { self.send.message.clone() } else { Bytes::new() },
            };
            let place = tokio::time::timeout(PROGRESS_TIMEOUT, chunks.reserve())
                .await
                .map_err(|_| TransferError::Stalled)?;
            match place {
                Ok(place) => place.send(chunk),
                // The call ended: its own status says why.
                Err(_) => return Ok(offset),
            }
            self.local.metrics.etcd().sent_to(self.send.to).inc_by(end - offset);
            if lines.admit(Instant::now()).is_some() {
                let (sent_mib, total_mib) = (end >> 20, file.transfer().len >> 20);
                tracing::info!(peer = %self.send.to, sent_mib, total_mib, "sending a snapshot");
            }
            if last {
                return Ok(end);
            }
            offset = end;
        }
    }
}

/// The receiving half.
#[derive(Clone, Debug)]
pub struct SnapshotReceiver {
    snapshots: Snapshots,
    /// Held while a stream is received: a second one would corrupt or delete its file.
    one_at_a_time: Arc<tokio::sync::Mutex<()>>,
}

impl SnapshotReceiver {
    /// Receives into these files.
    #[must_use]
    pub fn new(snapshots: Snapshots) -> Self {
        Self { snapshots, one_at_a_time: Arc::default() }
    }

    /// How many bytes of this snapshot's file are on disk already: the sender continues from there.
    ///
    /// # Errors
    /// `INTERNAL` when the disk fails.
    pub async fn offset(&self, target: &SnapshotTarget) -> Result<u64, Status> {
        snapshots::received(&self.snapshots, transfer_of(target)).await.map_err(internal)
    }

    /// Receives a stream: checks every chunk, persists the file, and only then tells the node.
    ///
    /// # Errors
    /// As `verify`; `DATA_LOSS` for a chunk that is damaged or out of place, `RESOURCE_EXHAUSTED` while another stream
    /// is being received.
    pub async fn receive(
        &self,
        local: &Local,
        caller: &Caller,
        mut stream: Streaming<SnapshotChunk>,
    ) -> Result<(), Status> {
        let mut chunk = next(&mut stream).await?;
        let target =
            chunk.target.ok_or_else(|| Status::invalid_argument("a first chunk without a target"))?;
        let from = verify(local, caller, &Claim::of_target(&target))?;
        let status = local.node.status();
        // A member whose applier waits for a value asks any peer for its state.
        if status.leader.is_some_and(|leader| leader != from) && status.awaited_value.is_none() {
            return Err(Status::failed_precondition("snapshots are accepted only from the leader"));
        }
        let Ok(only) = Arc::clone(&self.one_at_a_time).try_lock_owned() else {
            return Err(Status::resource_exhausted("another snapshot is being received: resume later"));
        };
        let mut file = snapshots::receive(&self.snapshots, transfer_of(&target)).await.map_err(internal)?;
        let mut lines = LogThrottle::for_progress();
        loop {
            local.metrics.receiving_snapshot(file.offset(), target.total_bytes);
            if lines.admit(Instant::now()).is_some() {
                let (received_mib, total_mib) = (file.offset() >> 20, target.total_bytes >> 20);
                tracing::info!(peer = %from, received_mib, total_mib, "receiving a snapshot");
            }
            file.log_ends_at(local.node.status().last);
            let message = std::mem::take(&mut chunk.message);
            local.metrics.etcd().received_from(from).inc_by(chunk.data.len() as u64);
            file = file.write(chunk.offset, chunk.data, chunk.checksum).await.map_err(internal)?;
            if file.offset() == target.total_bytes {
                local.metrics.receiving_snapshot(target.total_bytes, target.total_bytes);
                let node = local.node.clone();
                // A task of its own: the file is complete, and counts even if the stream breaks during its check.
                let end = tokio::spawn(async move {
                    let _only = only;
                    let header = file.finish().await.map_err(internal)?;
                    stopped(node.notify(Event::SnapshotReceived { header }).await)?;
                    stopped(node.notify(Event::Peer { from, bytes: message }).await)
                });
                return end
                    .await
                    .unwrap_or_else(|_| Err(Status::internal("the snapshot verification was interrupted")));
            }
            chunk = next(&mut stream).await?;
        }
    }
}

async fn next(stream: &mut Streaming<SnapshotChunk>) -> Result<SnapshotChunk, Status> {
    tokio::time::timeout(PROGRESS_TIMEOUT, stream.message())
        .await
        .map_err(|_| Status::deadline_exceeded("no chunk of the snapshot came: resume later"))??
        .ok_or_else(|| Status::aborted("the snapshot ended before its last chunk: resume later"))
}

fn transfer_of(target: &SnapshotTarget) -> Transfer {
    let id = SnapshotId { index: Index(target.index), term: Term(target.term) };
    Transfer { id, crc: target.checksum, len: target.total_bytes }
}

/// `DATA_LOSS` if the received bytes are wrong and the sender must resume, [`NO_ROOM`] if this disk is full, `INTERNAL` if this disk failed.
fn internal(error: AccessError) -> Status {
    use outrigger_shell::snapshots::SnapshotError;
    use outrigger_storage::snapshot_store::StoreError as Store;
    let text = outrigger_text::error_chain(&error);
    match error {
        AccessError::File(error) if error.is_no_space() => Status::new(NO_ROOM, text),
        AccessError::File(SnapshotError::Store(
            Store::OutOfOrder { .. }
            | Store::BadPiece { .. }
            | Store::Incomplete { .. }
            | Store::Damaged { .. },
        )) => Status::data_loss(text),
        AccessError::File(
            SnapshotError::Store(_)
            | SnapshotError::Header(_)
            | SnapshotError::Restore(_)
            | SnapshotError::CutOff,
        )
        | AccessError::Stopping(_) => Status::internal(text),
    }
}
