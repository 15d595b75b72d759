//! Both ends of `Peer.FetchValue`, with which a member repairs a value that it cannot read (ADR 14).

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use outrigger_core::types::MemberId;
use outrigger_core::values::{Copies, ValueId};
use outrigger_proto::v1::peer_client::PeerClient;
use outrigger_proto::v1::{FetchValueRequest, FetchValueResponse};
use outrigger_storage::snapshot_store::{NoCopy, Peers, StoreError};
use outrigger_text::{LogThrottle, error_chain};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::Local;
use super::claim::{Claim, verify};
use crate::net::tls::Caller;

/// How long a read waits for members that are unreachable or behind.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Bounds the memory that repairs take on both ends.
const MAX_CONCURRENT_REQUESTS: usize = 4;
/// What a response's encoding adds to the value.
const RESPONSE_OVERHEAD_BYTES: usize = 16;
const LOGGED_REPAIRS_PER_INTERVAL: u32 = 5;

/// Where a member's repairs, and those of its peers, find copies. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Sources(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The connected peers. The one that supplied the last value is first.
    clients: Vec<(MemberId, PeerClient<Channel>)>,
    /// The views of the transactions that wait for a repair. A waiting applier publishes none.
    lent: Vec<Weak<dyn Copies>>,
}

impl Sources {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets or clears the connection that carries a peer's messages.
    pub(super) fn connect(&self, peer: MemberId, client: Option<PeerClient<Channel>>) {
        let clients = &mut self.state().clients;
        clients.retain(|(id, _)| *id != peer);
        clients.extend(client.map(|client| (peer, client)));
    }

    fn prefer(&self, peer: MemberId) {
        self.state().clients.sort_by_key(|(id, _)| *id != peer);
    }

    /// Offers the view for as long as the result exists.
    fn lend(&self, view: &dyn Copies) -> Arc<dyn Copies> {
        let (view, lent) = (view.share(), &mut self.state().lent);
        lent.retain(|other| other.strong_count() > 0);
        lent.push(Arc::downgrade(&view));
        view
    }
}

/// The newest view that this member has without waiting for its applier.
fn newest_view(local: &Local) -> Option<Arc<dyn Copies>> {
    let published = local.node.try_view().map(|published| published.kv.share());
    let lent: Vec<_> = local.sources.state().lent.iter().filter_map(Weak::upgrade).collect();
    lent.into_iter().chain(published).max_by_key(|view| view.last_revision())
}

/// Responds to another member's request. It never starts a repair, so two members cannot wait for each other.
pub(super) async fn respond(
    local: &Local,
    caller: &Caller,
    request: FetchValueRequest,
) -> Result<FetchValueResponse, Status> {
    verify(local, caller, &Claim::of_fetch(&request))?;
    if !local.node.has_state() {
        // It may be waiting for the very snapshot that needs the value.
        return Err(Status::not_found("this member has no data yet"));
    }
    let FetchValueRequest { key, revision, length: len, crc, .. } = request;
    let view = newest_view(local).filter(|view| view.last_revision() >= revision);
    let view =
        view.ok_or_else(|| Status::unavailable(format!("this member cannot read revision {revision} yet")))?;
    let read = tokio::task::spawn_blocking(move || view.copy_of(&ValueId { key, revision, len, crc })).await;
    let value = read.map_err(|_| Status::unavailable("this member stops"))?;
    let value = value.ok_or_else(|| Status::not_found("this member's copy is damaged or compacted"))?;
    Ok(FetchValueResponse { value })
}

/// Fetches values for the threads that read value files.
#[derive(Clone, Debug)]
pub struct Fetcher {
    local: Local,
    runtime: Handle,
    stop: CancellationToken,
    requests: Arc<Semaphore>,
    log: Arc<Mutex<LogThrottle>>,
}

impl Fetcher {
    /// Must be called on the runtime. After `stop`, a repair gets the time of one request.
    #[must_use]
    pub fn new(local: Local, stop: CancellationToken) -> Self {
        let requests = Arc::new(Semaphore::new(MAX_CONCURRENT_REQUESTS));
        let log = Arc::new(Mutex::new(LogThrottle::new(LOGGED_REPAIRS_PER_INTERVAL)));
        Self { local, runtime: Handle::current(), stop, requests, log }
    }

    /// Asks the members in turn, until one has the value or each has said that it cannot supply it.
    async fn ask_all(&self, id: &ValueId) -> Result<Bytes, NoCopy> {
        let mut lacking = vec![self.local.own.id];
        loop {
            let clients = self.local.sources.state().clients.clone();
            for (peer, client) in clients {
                if lacking.contains(&peer) {
                    continue;
                }
                match self.ask(peer, client, id).await {
                    Ok(value) => {
                        self.local.sources.prefer(peer);
                        return Ok(value);
                    }
                    Err(NoCopy::Lost) => lacking.push(peer),
                    Err(NoCopy::NotNow) => {}
                }
            }
            let is_lost =
                || self.local.node.status().members.iter().all(|member| lacking.contains(&member.route.id));
            match newest_view(&self.local) {
                Some(view) if view.has_compacted(id) => return Err(NoCopy::NotNow),
                Some(_) if is_lost() => return Err(NoCopy::Lost),
                Some(_) | None => {}
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn ask(&self, peer: MemberId, client: PeerClient<Channel>, id: &ValueId) -> Result<Bytes, NoCopy> {
        let _permit = self.requests.acquire().await;
        let request = FetchValueRequest {
            cluster_id: self.local.cluster.0,
            from: self.local.own.id.0,
            to: peer.0,
            name: self.local.own.name.clone(),
            key: id.key.clone(),
            revision: id.revision,
            length: id.len,
            crc: id.crc,
        };
        let mut client = client.max_decoding_message_size(id.len as usize + RESPONSE_OVERHEAD_BYTES);
        match tokio::time::timeout(REQUEST_TIMEOUT, client.fetch_value(request)).await {
            Ok(Ok(response)) => {
                Some(response.into_inner().value).filter(|value| id.matches(value)).ok_or(NoCopy::NotNow)
            }
            // An older version does not serve repairs.
            Ok(Err(status)) if matches!(status.code(), Code::NotFound | Code::Unimplemented) => {
                Err(NoCopy::Lost)
            }
            Ok(Err(_)) | Err(_) => Err(NoCopy::NotNow),
        }
    }

    /// Waits for [`Fetcher::ask_all`] on a thread that is not the runtime's.
    fn wait_for(&self, id: &ValueId) -> Result<Bytes, NoCopy> {
        let (sender, receiver) = mpsc::sync_channel(1);
        let (this, id) = (self.clone(), id.clone());
        let task = self.runtime.spawn(async move {
            let stopped = async {
                this.stop.cancelled().await;
                tokio::time::sleep(REQUEST_TIMEOUT).await;
            };
            tokio::select! {
                // The reader may have given up.
                result = this.ask_all(&id) => drop(sender.send(result)),
                () = stopped => {}
            }
        });
        let result = receiver.recv_timeout(REPAIR_TIMEOUT).unwrap_or(Err(NoCopy::NotNow));
        task.abort();
        result
    }
}

impl Peers for Fetcher {
    fn fetch(&self, id: &ValueId, view: Option<&dyn Copies>, cause: &StoreError) -> Result<Bytes, NoCopy> {
        let _lent = view.map(|view| self.local.sources.lend(view));
        // A snapshot transfer reads the old place of a value that this member may have repaired already.
        let own = newest_view(&self.local).and_then(|view| view.copy_of(id));
        let result = own.map_or_else(|| self.wait_for(id), Ok);
        let admitted = self.log.lock().unwrap_or_else(PoisonError::into_inner).admit(Instant::now());
        if let Some(suppressed) = admitted {
            let outcome = match result {
                Ok(_) => "was repaired; check the volume",
                Err(NoCopy::Lost) => "was not repaired: no member can supply it",
                Err(NoCopy::NotNow) => {
                    "was not repaired: a member is unreachable or behind, or the version was compacted"
                }
            };
            tracing::warn!(
                error = error_chain(cause),
                revision = id.revision,
                suppressed,
                "a damaged value {outcome}"
            );
        }
        result
    }
}
