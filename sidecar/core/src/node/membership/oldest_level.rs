//! Brings a cluster that is below [`Level::OLDEST`] up to it, because no client is served until then.
//!
//! Unlike a later rise, this one waits neither for absent members nor for a delay. The transport admits only peers that understand the
//! level, so only they can commit the entry. An absent member is refused until it runs a version that understands the level too.

use crate::level::Level;
use crate::node::Node;
use crate::wire::{MembershipOp, RaiseWire};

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
}
