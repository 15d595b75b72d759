//! Keeps rounds of replication few and cheap: the caller may hold proposals back for a larger batch, and a follower does not
//! acknowledge the same entries twice.

use raft::eraftpb::{Message, MessageType};

use super::Node;
use crate::types::{Index, Term};

/// The proposals that wait for a round of replication, and those that are in one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Proposals that the next flush would append or forward.
    pub queued: usize,
    /// Their size.
    pub queued_bytes: usize,
    /// At a leader, the uncommitted entries; at any other member, its forwarded proposals that have no result yet.
    pub in_flight: usize,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    holds_proposals: bool,
    /// The term and the index of this member's last response that accepted an append.
    acknowledged: (Term, Index),
}

impl Node {
    /// What a caller needs to decide on [`Node::hold_proposals`].
    #[must_use]
    pub fn backlog(&self) -> Backlog {
        let backlog = self.proposals.backlog();
        if !self.is_leader() {
            return backlog;
        }
        let log = &self.raw.raft.raft_log;
        Backlog {
            in_flight: usize::try_from(log.last_index() - log.committed).unwrap_or(usize::MAX),
            ..backlog
        }
    }

    /// Sets whether flushes leave proposals in their queue. All other work goes on, and so do the proposals' deadlines.
    pub const fn hold_proposals(&mut self, holds: bool) {
        self.rounds.holds_proposals = holds;
    }

    /// Starts a round with the queued proposals, unless they are held.
    pub(super) fn start_round(&mut self) {
        if !self.rounds.holds_proposals {
            self.pump_proposals();
        }
    }

    /// Tells the followers a new commit index once in each flush, not with each answer, unless entries have carried it.
    pub(super) fn broadcast_commit(&mut self) {
        let is_news = self.peers.tell_commit(Index(self.raw.raft.raft_log.committed));
        if is_news && self.is_leader() {
            self.raw.raft.bcast_append();
        }
    }

    /// Steps a message, and drops the response to an append that only announces the commit of acknowledged entries.
    ///
    /// If the first acknowledgement was lost, the leader sends an empty append after each heartbeat. Only the first of them can
    /// advance the commit index, so the next one is answered.
    pub(super) fn step_raft(&mut self, message: Message) {
        let is_append = message.get_msg_type() == MessageType::MsgAppend;
        let is_empty = message.entries.is_empty();
        let (committed, messages) = (self.raw.raft.raft_log.committed, self.raw.raft.msgs.len());
        // An error means that the sender has no progress here any more, or that a proposal was dropped, which peers never send as
        // raft messages. Neither needs any action.
        let _stepped = self.raw.step(message);
        let Some([response]) = self.raw.raft.msgs.get(messages..) else { return };
        if !is_append || response.get_msg_type() != MessageType::MsgAppendResponse || response.reject {
            return;
        }
        let acknowledged = (Term(response.term), Index(response.index));
        let is_repeat = std::mem::replace(&mut self.rounds.acknowledged, acknowledged) == acknowledged;
        if is_repeat && is_empty && self.raw.raft.raft_log.committed > committed {
            self.raw.raft.msgs.pop();
        }
    }

    /// The index up to which every follower has the log; a member that does not lead has no followers.
    pub(super) fn replicated_everywhere(&self) -> Index {
        let followers =
            self.raw.raft.prs().iter().filter(|(id, _)| self.is_leader() && **id != self.config.own.id.0);
        Index(followers.map(|(_, progress)| progress.matched).min().unwrap_or(u64::MAX))
    }
}
