//! Limits what permanent learners cost the leader, so that twenty slow or absent ones do not delay the voters.
//!
//! A learner that is catching up to become a voter is treated like a voter.

use raft::eraftpb::Message;

use crate::error::Refusal;
use crate::node::Node;
use crate::node::config::MAX_INFLIGHT_APPENDS;
use crate::node::requests::reads;
use crate::types::MemberId;

/// Unacknowledged appends to one permanent learner.
///
/// Each append is a copy of up to 1 MiB of entries. With a voter's window, one burst of writes would be copied for all learners
/// at once. Entries beyond the window stay in the log, and are sent as one batch after the next acknowledgement.
pub(in crate::node) const MAX_LEARNER_APPENDS: usize = 8;
/// Concurrent snapshot transfers to permanent learners.
///
/// They share the leader's disk and network with the voters' appends, and each keeps its snapshot file and the log after it.
pub(in crate::node) const MAX_LEARNER_SNAPSHOTS: usize = 2;

impl Node {
    /// How many unacknowledged appends the member may have.
    pub(in crate::node) fn append_window(&self, id: MemberId) -> usize {
        if self.members.is_permanent_learner(id) { MAX_LEARNER_APPENDS } else { MAX_INFLIGHT_APPENDS }
    }

    /// Gives each member the append window of its role in the roster.
    pub(in crate::node) fn resize_append_windows(&mut self) {
        let conf_state = self.members.conf_state();
        for id in conf_state.voters.iter().chain(&conf_state.learners) {
            let window = self.append_window(*id);
            self.raw.raft.adjust_max_inflight_msgs(id.0, window);
        }
    }

    /// Starts a ReadIndex round without the permanent learners, whose responses do not count toward its quorum.
    pub(in crate::node) fn confirm_leadership(&mut self, batch: u64) {
        let mut position = 0;
        let earlier = self.raw.raft.msgs.len();
        self.raw.read_index(reads::context_of(batch));
        self.raw.raft.msgs.retain(|message| {
            position += 1;
            position <= earlier || !self.members.is_permanent_learner(MemberId(message.to))
        });
    }

    /// Moves the messages for permanent learners behind those that a commit waits for. The order per receiver is kept.
    pub(in crate::node) fn voters_first(&self, messages: &mut [Message]) {
        messages.sort_by_key(|message| self.members.is_permanent_learner(MemberId(message.to)));
    }

    /// Whether this learner leaves a refused batch of reads or lease calls pending, to be sent again in the next term or after a timeout.
    ///
    /// A leader that lost its quorum refuses at once. Immediate retries of all learners would flood it until they forget it.
    pub(in crate::node) fn awaits_next_leader<T>(&self, outcome: &Result<T, Refusal>) -> bool {
        matches!(outcome, Err(Refusal::LeaderChanged))
            && self.members.is_permanent_learner(self.config.own.id)
    }

    /// Whether a snapshot for this member must wait for other transfers to end.
    ///
    /// A transfer to a silent learner does not count: it takes minutes to time out.
    pub(in crate::node) fn must_wait_for_snapshot(&self, to: MemberId) -> bool {
        if !self.members.is_permanent_learner(to) {
            return false;
        }
        let liveness = self.liveness();
        let counts =
            |id: &MemberId| *id != to && self.members.is_permanent_learner(*id) && liveness.is_alive(*id);
        self.space.snapshot_receivers().filter(counts).count() >= MAX_LEARNER_SNAPSHOTS
    }
}
