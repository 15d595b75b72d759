//! The memory pressure that a node acts on.
//!
//! Every member applies every entry, so the leader protects the one with the least room, even a learner. A member that is
//! unreachable for longer than a restart takes no longer counts: a failed minority must not block writes.

use crate::memory_pressure::Pressure;
use crate::node::{ABSENT_AFTER_TIMEOUTS, Node};
use crate::types::MemberId;

impl Node {
    /// See [`crate::status::NodeStatus::memory_pressure`].
    pub(in crate::node) fn memory_pressure(&self) -> Option<(MemberId, Pressure)> {
        let own = self.space.shortage().memory;
        let own = (own > Pressure::NONE).then_some((self.config.own.id, own));
        if !self.is_leader() {
            return own;
        }
        let absent_ticks = ABSENT_AFTER_TIMEOUTS * u64::from(self.config.election_ticks);
        let peers = self.peers.memory_pressures(self.elections.now().saturating_sub(absent_ticks));
        peers
            .filter(|(id, _)| self.conf_state().contains(*id))
            .chain(own)
            .max_by_key(|(_, pressure)| *pressure)
    }
}
