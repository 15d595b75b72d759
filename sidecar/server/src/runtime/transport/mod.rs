//! Messages between members: one stream from each member to each peer, and separate calls for snapshots.
//!
//! `receiver` checks the sender before any message is stepped.

pub mod claim;
mod compare;
pub mod dial;
pub mod outbox;
pub mod receiver;
pub mod repair;
pub mod routes;
pub mod sender;
pub mod snapshot;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use outrigger_core::effects::Outgoing;
use outrigger_core::event::Event;
use outrigger_core::level::Level;
use outrigger_core::roster::Route;
use outrigger_core::types::{Boot, ClusterId, MemberId};
use outrigger_proto::v1::Hello;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use crate::handle::inbox::NodeHandle;
use crate::metrics::Metrics;
use dial::Dialer;
use outbox::{Outbox, Pushed};
use repair::Sources;

/// The running node as its transport sees it: what its handshakes contain, and where received messages go.
#[derive(Clone, Debug)]
pub struct Local {
    /// The cluster's id: a handshake with another id is refused.
    pub cluster: ClusterId,
    /// This member: id, name, address and its version.
    pub own: Route,
    /// Distinguishes this process from the member's earlier ones.
    pub boot: Boot,
    /// The node.
    pub node: NodeHandle,
    /// Ends the wait before the next dial to a peer that has just dialled this member.
    pub pokes: Pokes,
    /// Where copies of damaged values are found.
    pub sources: Sources,
    /// The capacity of the queue to each peer.
    pub outgoing_bytes: usize,
    /// Where send failures are counted, with the last one's text.
    pub metrics: Arc<Metrics>,
}

impl Local {
    /// The hello that this member sends to `to`.
    #[must_use]
    pub fn hello(&self, to: MemberId) -> Hello {
        Hello {
            cluster_id: self.cluster.0,
            from: self.own.id.0,
            to: to.0,
            name: self.own.name.clone(),
            address: self.own.address.clone(),
            address_version: self.own.address_version,
            boot_nonce: self.boot.nonce,
            boot_count: self.boot.count,
            version: self.own.version.clone(),
            client_url: self.own.client_url.clone(),
            level: self.own.level.0,
        }
    }
}

/// What the node learns from a verified handshake.
#[must_use]
pub fn handshake_of(hello: &Hello) -> Event {
    let route = Route {
        id: MemberId(hello.from),
        name: hello.name.clone(),
        address: hello.address.clone(),
        address_version: hello.address_version,
        version: hello.version.clone(),
        client_url: hello.client_url.clone(),
        level: Level::from_wire(hello.level),
    };
    Event::Handshake { route, boot: Boot { count: hello.boot_count, nonce: hello.boot_nonce } }
}

/// One waker per peer, shared by the tasks that accept streams and those that dial.
#[derive(Clone, Debug, Default)]
pub struct Pokes(Arc<Mutex<HashMap<MemberId, Arc<Notify>>>>);

impl Pokes {
    /// The peer's waker.
    #[must_use]
    pub fn of(&self, peer: MemberId) -> Arc<Notify> {
        Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(peer).or_default())
    }

    /// Ends the wait before the next dial to the peer, if one is planned.
    pub fn poke(&self, peer: MemberId) {
        if let Some(notify) = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&peer) {
            notify.notify_one();
        }
    }

    fn drop_peer(&self, peer: MemberId) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(&peer);
    }
}

/// The streams to all peers, owned by the driver; dropping this ends them.
#[derive(Debug)]
pub struct Transport {
    local: Local,
    dialer: Dialer,
    peers: HashMap<MemberId, Peer>,
    snapshots: snapshot::SnapshotSender,
}

#[derive(Debug)]
struct Peer {
    route: Route,
    outbox: Arc<Outbox>,
    task: AbortHandle,
    sent_bytes: Counter,
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.task.abort();
        self.outbox.close();
    }
}

impl Transport {
    /// No peers yet: [`Transport::set_routes`] dials them.
    #[must_use]
    pub fn new(local: Local, dialer: Dialer, snapshots: snapshot::SnapshotSender) -> Self {
        Self { local, dialer, peers: HashMap::new(), snapshots }
    }

    /// Dials peers that are new or have moved, and closes the streams to those that are gone.
    pub fn set_routes(&mut self, wanted: &[Route]) {
        let plan = routes::plan(self.local.own.id, self.peers.values().map(|peer| &peer.route), wanted);
        for id in plan.hang_up {
            self.peers.remove(&id);
            self.local.pokes.drop_peer(id);
            self.local.sources.connect(id, None);
        }
        for route in plan.dial {
            let outbox = Arc::new(Outbox::new(self.local.outgoing_bytes));
            let sender = sender::Sender {
                route: route.clone(),
                outbox: Arc::clone(&outbox),
                local: self.local.clone(),
                dialer: self.dialer.clone(),
            };
            let task = tokio::spawn(sender.run()).abort_handle();
            let sent_bytes = self.local.metrics.etcd().sent_to(route.id);
            self.peers.insert(route.id, Peer { route, outbox, task, sent_bytes });
        }
    }

    /// The round trip time to the farthest of these members.
    #[must_use]
    pub fn round_trip(&self, members: &[MemberId]) -> std::time::Duration {
        let peers = members.iter().filter_map(|id| self.peers.get(id));
        peers.map(|peer| peer.outbox.round_trip()).max().unwrap_or_default()
    }

    /// Queues a message, or returns `false` if it was dropped: raft must then be told that the peer is unreachable.
    pub fn send(&mut self, message: Outgoing) -> bool {
        let Some(peer) = self.peers.get(&message.to) else {
            return false;
        };
        let length = message.bytes.len() as u64;
        match peer.outbox.push(message.class, message.bytes) {
            Pushed::Queued => {
                peer.sent_bytes.inc_by(length);
                true
            }
            Pushed::Full => {
                let error = "the queue to the peer is full: it is slower than the messages";
                self.local.metrics.send_failed(message.to, &error);
                false
            }
            // The sender counts each failed dial; counting each dropped message too would say nothing new.
            Pushed::Closed => false,
        }
    }

    /// Streams a snapshot, and reports success or failure to the node.
    pub fn send_snapshot(&mut self, snapshot: outrigger_core::effects::SendSnapshot) {
        let route = self.peers.get(&snapshot.to).map(|peer| peer.route.clone());
        self.snapshots.start(&self.local, &self.dialer, route, snapshot);
    }
}

#[cfg(test)]
mod tests;
