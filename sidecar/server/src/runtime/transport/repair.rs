//! Both ends of `Peer.FetchValue`, with which a member repairs a value that it cannot read (ADR 14).

use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};

use outrigger_core::mvcc::{DeclareLoss, View};
use outrigger_core::types::{Index, MemberId};
use outrigger_core::values::{NoCopy, ValueId};
use outrigger_proto::v1::fetch_value_response as pb;
use outrigger_proto::v1::peer_client::PeerClient;
use outrigger_proto::v1::{FetchValueRequest, FetchValueResponse};
use outrigger_shell::repair::{Network, Reply, Response, Standing, Waiting};
use outrigger_shell::wal_values::WalValues;
use outrigger_storage::snapshot_store::Hold;
use outrigger_text::LogThrottle;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Channel;

use super::Local;
use super::claim::{Claim, verify};
use crate::net::tls::Caller;

/// A peer that exceeds it is not asked for as long again.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Bounds the memory that repairs take on both ends.
const MAX_CONCURRENT_REQUESTS: usize = 4;
/// What a response's encoding adds to the value.
const RESPONSE_OVERHEAD_BYTES: usize = 256;
const LOGGED_REPAIRS_PER_INTERVAL: u32 = 5;

/// The connected peers. The one that supplied the last value is first. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Sources(Arc<Mutex<Vec<Source>>>);

#[derive(Debug)]
struct Source {
    peer: MemberId,
    client: PeerClient<Channel>,
    timed_out_at: Option<Instant>,
}

impl Sources {
    fn all(&self) -> MutexGuard<'_, Vec<Source>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets or clears the connection that carries a peer's messages.
    pub(super) fn connect(&self, peer: MemberId, client: Option<PeerClient<Channel>>) {
        let mut sources = self.all();
        sources.retain(|source| source.peer != peer);
        sources.extend(client.map(|client| Source { peer, client, timed_out_at: None }));
    }

    fn client(&self, peer: MemberId) -> Option<PeerClient<Channel>> {
        let sources = self.all();
        let source = sources.iter().find(|source| source.peer == peer)?;
        source.timed_out_at.is_none_or(|at| at.elapsed() > REQUEST_TIMEOUT).then(|| source.client.clone())
    }
}

/// Responds to another member's request.
pub(super) async fn respond(
    local: &Local,
    wal: &Arc<WalValues>,
    caller: &Caller,
    request: FetchValueRequest,
) -> Result<FetchValueResponse, Status> {
    verify(local, caller, &Claim::of_fetch(&request))?;
    let FetchValueRequest { key, revision, length: len, crc, .. } = request;
    let id = (!key.is_empty()).then_some(ValueId { key, revision, len, crc });
    let (node, wal) = (local.node.clone(), Arc::clone(wal));
    let published =
        node.view().await.ok_or_else(|| Status::unavailable("this member is loading its data"))?;
    let read = move || {
        let (status, id) = (node.status(), id.as_ref());
        let response = Response::of(&published.kv, published.applied, status.commit, node.repairs(), id);
        wal.complete(response, &published.kv, status.last, id)
    };
    tokio::task::spawn_blocking(read).await.map(encode).map_err(|_| Status::unavailable("this member stops"))
}

fn encode(Response { copy, applied, revision, waiting }: Response) -> FetchValueResponse {
    let standing = match waiting.map(|waiting| waiting.standing) {
        None => pb::Standing::NotWaiting,
        Some(Standing::Unapplied) => pb::Standing::Unapplied,
        Some(Standing::Replaying) => pb::Standing::Replaying,
        Some(Standing::Held(Hold::Unapplied)) => pb::Standing::Held,
        Some(Standing::Held(Hold::Confirmed)) => pb::Standing::Confirmed,
    };
    let state = match copy {
        Ok(_) => pb::Copy::Intact,
        Err(NoCopy::Lost) => pb::Copy::Damaged,
        Err(NoCopy::Compacted) => pb::Copy::Compacted,
        Err(NoCopy::NotNow) => pb::Copy::NotNow,
    };
    FetchValueResponse {
        value: copy.unwrap_or_default(),
        copy: state.into(),
        applied_index: applied.0,
        revision,
        waiting_index: waiting.map_or(0, |waiting| waiting.index.0),
        standing: standing.into(),
    }
}

fn decode(response: FetchValueResponse) -> Response {
    let standing = match response.standing() {
        pb::Standing::NotWaiting => None,
        pb::Standing::Unapplied => Some(Standing::Unapplied),
        pb::Standing::Replaying => Some(Standing::Replaying),
        pb::Standing::Held => Some(Standing::Held(Hold::Unapplied)),
        pb::Standing::Confirmed => Some(Standing::Held(Hold::Confirmed)),
    };
    let copy = match response.copy() {
        pb::Copy::Intact => Ok(response.value),
        pb::Copy::Damaged => Err(NoCopy::Lost),
        pb::Copy::Compacted => Err(NoCopy::Compacted),
        pb::Copy::NotNow => Err(NoCopy::NotNow),
    };
    let waiting = standing.map(|standing| Waiting { index: Index(response.waiting_index), standing });
    Response { copy, applied: Index(response.applied_index), revision: response.revision, waiting }
}

/// The peers, for threads that are not the runtime's.
#[derive(Clone, Debug)]
pub struct PeerNetwork {
    local: Local,
    runtime: Handle,
    stop: CancellationToken,
    requests: Arc<Semaphore>,
    log: Arc<Mutex<LogThrottle>>,
}

impl PeerNetwork {
    /// Must be called on the runtime.
    #[must_use]
    pub fn new(local: Local, stop: CancellationToken) -> Self {
        let requests = Arc::new(Semaphore::new(MAX_CONCURRENT_REQUESTS));
        let log = Arc::new(Mutex::new(LogThrottle::new(LOGGED_REPAIRS_PER_INTERVAL)));
        Self { local, runtime: Handle::current(), stop, requests, log }
    }

    /// Proposes the declarations in the background. If one is refused, its caller finds the same again later.
    pub fn propose(&self, declarations: Vec<DeclareLoss>) {
        let node = self.local.node.clone();
        self.runtime.spawn(async move {
            for loss in declarations {
                let (lost, found, entry) = (loss.lost.len(), loss.found.len(), loss.entry);
                match node.propose(loss.into()).await {
                    Ok(_) if found > 0 => {
                        tracing::info!(found, "intact copies of lost values have turned up")
                    }
                    Ok(_) => {
                        tracing::error!(lost, entry, "values were declared lost; see `outrigger lost list`")
                    }
                    Err(refusal) => {
                        return tracing::warn!(%refusal, entry, "a loss could not be declared; trying again");
                    }
                }
            }
        });
    }

    fn wait_for<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let (sender, receiver) = mpsc::sync_channel(1);
        // The caller may have given up.
        let task = self.runtime.spawn(async move { drop(sender.send(work.await)) });
        receiver.recv_timeout(REQUEST_TIMEOUT).inspect_err(|_| task.abort()).ok()
    }
}

impl Network for PeerNetwork {
    fn peers(&self) -> Vec<MemberId> {
        let mut peers: Vec<_> =
            self.local.node.status().members.iter().map(|member| member.route.id).collect();
        peers.retain(|peer| *peer != self.local.own.id);
        let preferred = self.local.sources.all().first().map(|source| source.peer);
        peers.sort_by_key(|peer| Some(*peer) != preferred);
        peers
    }

    fn ask(&self, peer: MemberId, id: Option<&ValueId>) -> Reply {
        let Local { cluster, own, sources, .. } = &self.local;
        let Some(client) = sources.client(peer) else { return Reply::Silent };
        let ValueId { key, revision, len: length, crc } = id.cloned().unwrap_or_default();
        let request = FetchValueRequest {
            cluster_id: cluster.0,
            from: own.id.0,
            to: peer.0,
            name: own.name.clone(),
            key,
            revision,
            length,
            crc,
        };
        let mut client = client.max_decoding_message_size(length as usize + RESPONSE_OVERHEAD_BYTES);
        let requests = Arc::clone(&self.requests);
        let outcome = self.wait_for(async move {
            let _permit = requests.acquire().await;
            client.fetch_value(request).await.map(|response| decode(response.into_inner()))
        });
        match outcome {
            Some(Ok(response)) => {
                if response.copy.is_ok() && response.revision >= revision {
                    sources.all().sort_by_key(|source| source.peer != peer);
                }
                Reply::Responded(response)
            }
            Some(Err(_)) => Reply::Silent,
            None => {
                sources
                    .all()
                    .iter_mut()
                    .filter(|source| source.peer == peer)
                    .for_each(|source| source.timed_out_at = Some(Instant::now()));
                Reply::Silent
            }
        }
    }

    fn view(&self) -> Option<View> {
        let node = self.local.node.clone();
        let published = node.try_view().or_else(|| self.wait_for(async move { node.view().await })?)?;
        Some(published.kv.clone())
    }

    fn pause(&self) -> bool {
        std::thread::sleep(RETRY_INTERVAL);
        !self.stop.is_cancelled()
    }

    fn report(&self, id: &ValueId, cause: &dyn Display, outcome: Result<(), NoCopy>) {
        let outcome = match outcome {
            Ok(()) => "was repaired; check the volume",
            Err(NoCopy::Lost) => "is lost: no member has an intact copy; see `outrigger lost list`",
            Err(NoCopy::NotNow) => "was not repaired yet: a member is unreachable or behind",
            Err(NoCopy::Compacted) => "was not repaired: the version was compacted",
        };
        if let Some(suppressed) =
            self.log.lock().unwrap_or_else(PoisonError::into_inner).admit(Instant::now())
        {
            tracing::warn!(error = %cause, revision = id.revision, suppressed, "a damaged value {outcome}");
        }
    }
}
