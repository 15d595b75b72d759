//! What a member does when its WAL or applier stalls: it compares itself with its peers, and steps aside if they are healthy.

use outrigger_mutants::mutant;

use super::stalls::Pending;
use crate::node::Node;
use crate::node::membership::peers::{Report, is_quorum};
use crate::status::Stall;
use crate::types::MemberId;

/// How long a stalled member leaves elections to the healthy ones, in election timeouts without a leader.
///
/// After that it campaigns too: its log may be the only one that can win.
const ABSTAIN_TIMEOUTS: u64 = 2;

impl Node {
    /// Measures progress. While this member is slow it reports to all voters on every tick, and those that are not slow respond.
    pub(in crate::node) fn tick_stalls(&mut self) {
        self.stalls.tick(Pending { wal: self.durability.is_writing(), applier: self.is_applying() });
        if self.stalls.is_slow() {
            for id in self.other_voters() {
                self.report_to(id);
            }
        }
    }

    pub(in crate::node) fn reported(&mut self, from: MemberId, report: Report) {
        self.peers.reported(from, report, self.elections.now());
        // A slow voter sends its own reports only to voters. Without a response, a learner would still take it for healthy.
        let answers_learner =
            self.members.is_permanent_learner(from) && self.members.conf_state().is_voter(self.config.own.id);
        if report.slow && (!self.stalls.is_slow() || answers_learner) {
            self.report_to(from);
        }
    }

    /// Whether the applier has entries or a snapshot that it has not finished.
    #[must_use]
    pub fn is_applying(&self) -> bool {
        self.applying.handed() > self.applying.applied()
    }

    pub(in crate::node) fn stall(&self) -> Stall {
        Stall {
            wal: self.stalls.is_wal_stalled(),
            applier: self.stalls.is_applier_stalled(),
            // The node does not see reads: its driver adds them.
            reads: false,
            is_unhealthy: self.stalls.is_hung() || self.should_step_aside(),
        }
    }

    /// Whether this member is stalled while a healthy quorum exists.
    pub(in crate::node) fn should_step_aside(&self) -> bool {
        if !self.stalls.is_wal_stalled() && !self.stalls.is_applier_stalled() {
            return false;
        }
        let own = self.config.own.id;
        // A member with a stalled applier still persists entries for another leader.
        let counts = |id| if id == own { !self.stalls.is_wal_slow() } else { self.is_healthy_peer(id) };
        is_quorum(self.members.conf_state(), counts)
            && self.other_voters().into_iter().any(|id| self.is_healthy_peer(id))
    }

    /// Whether the peer has reported recently, and is not slow.
    ///
    /// Released versions never report "slow", and report only to their leader, once per election timeout.
    pub(in crate::node) fn is_healthy_peer(&self, id: MemberId) -> bool {
        let since = self.elections.now().saturating_sub(u64::from(self.config.election_ticks) * 3 / 2);
        self.peers.has_reported_since(id, since) && (!self.peers.report(id).slow || mutant!(SlowPeersHealthy))
    }

    /// Whether this member must not campaign now.
    pub(in crate::node) fn abstains(&self) -> bool {
        let patience = ABSTAIN_TIMEOUTS * u64::from(self.config.election_ticks);
        self.elections.is_draining()
            || (self.should_step_aside() && self.elections.leaderless_ticks() < patience)
    }

    /// Whether heartbeat responses may overtake the WAL writes in flight.
    ///
    /// A heartbeat response confirms only the term, so this is safe once the term is durable. Without it, a leader whose followers
    /// all have slow disks would lose its quorum. An unhealthy member stays silent, so that its leader does not count on it.
    pub(in crate::node) fn responds_to_heartbeats_early(&self) -> bool {
        self.stalls.is_wal_late_with_room()
            && self.durability.is_term_durable(self.term())
            && !self.stall().is_unhealthy
    }

    /// Whether to drop a heartbeat whose response could only wait for a stalled WAL.
    ///
    /// The leader sends one for every batch of reads, and the responses would fill the memory.
    pub(in crate::node) fn drops_heartbeat(&mut self) -> bool {
        self.stalls.is_surplus_heartbeat() && !self.responds_to_heartbeats_early()
    }

    fn other_voters(&self) -> Vec<MemberId> {
        let conf_state = self.members.conf_state();
        let outgoing = conf_state.voters_outgoing.iter().filter(|id| !conf_state.voters.contains(id));
        conf_state.voters.iter().chain(outgoing).copied().filter(|id| *id != self.config.own.id).collect()
    }
}
