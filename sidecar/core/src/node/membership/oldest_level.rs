//! Brings a cluster that is below [`Level::OLDEST`] up to it, because no client is served until then.
//!
//! Unlike a later rise, this one waits neither for absent members nor for a delay. The transport admits only peers that understand the
//! level, so only they can commit the entry. An absent member is refused until it runs a version that understands the level too.

use crate::admin::{AdminRequest, MemberSelector};
use crate::level::Level;
use crate::node::Node;
use crate::wire::{self, MembershipOp, PeerOp, RaiseWire};

impl Node {
    /// Before the cluster is formed there is nothing to raise, because the `Formed` entry sets the level.
    fn is_below_oldest_level(&self) -> bool {
        self.membership().formed && self.membership().level < Level::OLDEST
    }

    /// Proposes the rise, if this member leads a cluster that needs it. A repeated entry changes nothing.
    pub(in crate::node) fn raise_to_oldest_level(&mut self) {
        if self.is_leader() && self.is_below_oldest_level() {
            self.propose_own(MembershipOp::Raise(RaiseWire { level: Level::OLDEST.0 }));
        }
    }

    /// Counts a tick, and asks for the leadership once a leader has left the level too low for an election timeout.
    ///
    /// A leader of 0.4.0 raises the level only after `--raise-level-after`. This member would be unready until then, and stop a rolling update.
    pub(in crate::node) fn take_over_to_raise_level(&mut self) {
        // A member that still applies the entries of earlier terms may yet find the rise among them.
        let is_due = self.is_below_oldest_level() && self.applying.handed_term() == self.term();
        let Some(leader) = self.leader().filter(|_| is_due && self.is_candidate()) else {
            self.ticks_below_oldest_level = 0;
            return;
        };
        self.ticks_below_oldest_level += 1;
        if self.ticks_below_oldest_level >= self.config.election_ticks {
            self.ticks_below_oldest_level = 0;
            let request = AdminRequest::Transfer { to: Some(MemberSelector::Id(self.config.own.id)) };
            // No request of a caller has the tag 0, so the response is dropped.
            self.send(leader, PeerOp::Admin(wire::admin_to_wire(0, &request, self.config.election_ticks)));
        }
    }
}
