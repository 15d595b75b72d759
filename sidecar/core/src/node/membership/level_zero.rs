//! Works with peers of release 7259569, which predates feature levels, during a rolling upgrade from it.

use crate::level::Level;
use crate::node::Node;
use crate::types::{Boot, MemberId};
use crate::wire::RouteWire;

impl Node {
    pub(in crate::node) fn is_level_zero(&self) -> bool {
        self.members.membership().level == Level::ZERO
    }

    /// Whether a message supplies the boot count that the peer's handshake lacked.
    ///
    /// Never once the level is raised: such a peer would skip commands silently, so it must not count toward a quorum. A joining
    /// member does not know the level before it sees the cluster formed.
    pub(in crate::node) fn completes_handshake(&self, peer: MemberId, boot: Boot) -> bool {
        let is_allowed = self.is_level_zero() || !self.members.membership().formed;
        is_allowed && self.peers.level_zero_nonce(peer) == Some(boot.nonce)
    }

    /// Announces level 0 for the peers that were rolled back to it, which cannot announce a level themselves. Only a leader calls this.
    pub(in crate::node) fn announce_rollbacks(&mut self) {
        let routes = self.members.membership().routes.values();
        let old: Vec<RouteWire> = routes
            .filter(|route| self.peers.level_zero_nonce(route.id).is_some())
            .map(|route| RouteWire { level: Level::ZERO.0, ..route.into() })
            .collect();
        for route in old {
            self.propose_announce(route);
        }
    }
}
