//! The `Peer` service, which checks the sender before any message is stepped.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use futures::{Stream, StreamExt, stream};
use outrigger_core::event::Event;
use outrigger_core::types::MemberId;
use outrigger_proto::v1::peer_server::Peer;
use outrigger_proto::v1::{
    CompareRequest, CompareResponse, ExchangeRequest, ExchangeResponse, FetchValueRequest,
    FetchValueResponse, Hello, PingRequest, PingResponse, SendSnapshotResponse, SnapshotChunk,
    SnapshotOffsetRequest, SnapshotOffsetResponse, exchange_request, exchange_response,
};
use outrigger_shell::wal_values::WalValues;
use tokio::sync::oneshot;
use tonic::{Request, Response, Status, Streaming};

use super::claim::{Claim, check_level, stopped, verify, vouch};
use super::snapshot::SnapshotReceiver;
use super::{Local, compare, handshake_of, repair};
use crate::metrics::wall_clock_millis;
use crate::net::tls::Caller;

/// A stream that sends no hello within this time is closed, so that it does not occupy a place.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// The node that peers' calls go to.
#[derive(Debug)]
pub struct Acceptor {
    /// This member.
    pub local: Local,
    /// Where snapshots from a leader go.
    pub snapshots: SnapshotReceiver,
    /// The values that this member has not applied yet.
    pub wal: Arc<WalValues>,
}

/// The service, cheap to clone, which answers `UNAVAILABLE` while no node runs.
#[derive(Clone, Debug, Default)]
pub struct PeerService {
    acceptor: Arc<ArcSwapOption<Acceptor>>,
}

impl PeerService {
    /// Sets the node that peers' calls go to from now on, or none.
    pub fn set(&self, acceptor: Option<Arc<Acceptor>>) {
        self.acceptor.store(acceptor);
    }

    fn acceptor(&self) -> Result<Arc<Acceptor>, Status> {
        self.acceptor
            .load_full()
            .ok_or_else(|| Status::unavailable("this process is not a member of a cluster yet"))
    }
}

type Answers = Pin<Box<dyn Stream<Item = Result<ExchangeResponse, Status>> + Send>>;

#[tonic::async_trait]
impl Peer for PeerService {
    type ExchangeStream = Answers;

    async fn exchange(
        &self,
        request: Request<Streaming<ExchangeRequest>>,
    ) -> Result<Response<Answers>, Status> {
        let acceptor = self.acceptor()?;
        let caller = Caller::of(&request);
        let mut inbound = request.into_inner();
        let hello = read_hello(&mut inbound).await?;
        let from = verify(&acceptor.local, &caller, &Claim::of_hello(&hello))?;
        check_level(&acceptor.local, &hello)
            .map_err(|error| Status::failed_precondition(error.to_string()))?;
        stopped(acceptor.local.node.notify(handshake_of(&hello)).await)?;
        // A peer that dials is up, so this member need not wait before it dials that peer again.
        acceptor.local.pokes.poke(from);
        let answer = exchange_response::Kind::Hello(acceptor.local.hello(from));
        let (ended, until_ended) = oneshot::channel();
        tokio::spawn(async move {
            let outcome = read_frames(&acceptor.local, (from, &caller), inbound).await;
            // If the caller is gone already, nobody waits for the outcome.
            drop(ended.send(outcome));
        });
        let first = stream::once(std::future::ready(Ok(ExchangeResponse { kind: Some(answer) })));
        let end = stream::once(until_ended).filter_map(|outcome| {
            std::future::ready(match outcome {
                Ok(Err(status)) => Some(Err(status)),
                Ok(Ok(())) | Err(_) => None,
            })
        });
        Ok(Response::new(Box::pin(first.chain(end))))
    }

    async fn snapshot_offset(
        &self,
        request: Request<SnapshotOffsetRequest>,
    ) -> Result<Response<SnapshotOffsetResponse>, Status> {
        let acceptor = self.acceptor()?;
        let caller = Caller::of(&request);
        let target = request
            .into_inner()
            .target
            .ok_or_else(|| Status::invalid_argument("a snapshot offset without a target"))?;
        verify(&acceptor.local, &caller, &Claim::of_target(&target))?;
        let offset = acceptor.snapshots.offset(&target).await?;
        Ok(Response::new(SnapshotOffsetResponse { offset }))
    }

    async fn send_snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<SendSnapshotResponse>, Status> {
        let acceptor = self.acceptor()?;
        let caller = Caller::of(&request);
        acceptor.snapshots.receive(&acceptor.local, &caller, request.into_inner()).await?;
        Ok(Response::new(SendSnapshotResponse {}))
    }

    async fn compare(&self, request: Request<CompareRequest>) -> Result<Response<CompareResponse>, Status> {
        compare::respond(&self.acceptor()?.local, &Caller::of(&request), request.get_ref()).map(Response::new)
    }

    async fn fetch_value(
        &self,
        request: Request<FetchValueRequest>,
    ) -> Result<Response<FetchValueResponse>, Status> {
        let (acceptor, caller) = (self.acceptor()?, Caller::of(&request));
        repair::respond(&acceptor.local, &acceptor.wal, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn ping(&self, _request: Request<PingRequest>) -> Result<Response<PingResponse>, Status> {
        Ok(Response::new(PingResponse { time_millis: wall_clock_millis() }))
    }
}

async fn read_hello(inbound: &mut Streaming<ExchangeRequest>) -> Result<Hello, Status> {
    let first = tokio::time::timeout(HELLO_TIMEOUT, inbound.message())
        .await
        .map_err(|_| Status::deadline_exceeded("no hello within 5 s"))??;
    match first.and_then(|request| request.kind) {
        Some(exchange_request::Kind::Hello(hello)) => Ok(hello),
        Some(exchange_request::Kind::Frame(_)) | None => {
            Err(Status::invalid_argument("a stream begins with a hello"))
        }
    }
}

/// Hands every message to the node, with the sender that the handshake named.
///
/// While the inbox is full this waits, and HTTP/2 slows the peer down. The certificate is checked again for each frame,
/// because the sender's id may belong to another member by then.
async fn read_frames(
    local: &Local,
    (from, caller): (MemberId, &Caller),
    mut inbound: Streaming<ExchangeRequest>,
) -> Result<(), Status> {
    let received_bytes = local.metrics.etcd().received_from(from);
    while let Some(request) = inbound.message().await? {
        match request.kind {
            Some(exchange_request::Kind::Frame(frame)) => {
                vouch(local, caller, from, None).map_err(|status| *status)?;
                for bytes in frame.messages {
                    received_bytes.inc_by(bytes.len() as u64);
                    stopped(local.node.notify(Event::Peer { from, bytes }).await)?;
                }
            }
            Some(exchange_request::Kind::Hello(_)) => {
                return Err(Status::invalid_argument("a second hello on one stream"));
            }
            // A newer version's kind of message, which this version ignores.
            None => {}
        }
    }
    Ok(())
}
