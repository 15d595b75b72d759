//! Decides which raft messages of a peer are stepped: a forged or stale message can make raft-rs panic, or end a term.
//!
//! Each message is checked alone, against the member's present state. Messages of a correct member of this version are accepted,
//! or are so late that dropping them is harmless.

use raft::eraftpb::{Message, MessageType};

use crate::raft_types;
use crate::snapshot::SnapshotHeader;
use crate::types::{ClusterId, Index, MemberId, Term};

/// The most by which a message's term may exceed this member's: more than elections could have caused.
const MAX_TERM_STEP: u64 = 1 << 32;

/// The state of the member that gets a message.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct Receiver<'a> {
    pub(in crate::node) cluster: ClusterId,
    pub(in crate::node) own: MemberId,
    pub(in crate::node) term: Term,
    pub(in crate::node) leader: Option<MemberId>,
    pub(in crate::node) last: Index,
    /// Whether the member would take over the leadership now.
    pub(in crate::node) may_take_over: bool,
    /// The header of the newest snapshot file that a leader sent.
    pub(in crate::node) received: Option<&'a SnapshotHeader>,
}

impl Receiver<'_> {
    /// Whether raft-rs may see the message; `from` is the peer that the stream belongs to.
    pub(in crate::node) fn accepts(&self, from: MemberId, message: &Message) -> bool {
        // A term near the largest number would leave no room for later terms, and so end every member.
        let is_far_ahead = message.term > self.term.0.saturating_add(MAX_TERM_STEP);
        if message.to != self.own.0 || message.from != from.0 || message.term == 0 || is_far_ahead {
            return false;
        }
        let is_leader = self.leader == Some(from);
        let is_of_this_term = message.term == self.term.0;
        match message.get_msg_type() {
            // A term has one leader. raft-rs would follow a second one, or end the term.
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
                if is_of_this_term && self.leader.is_some() && !is_leader =>
            {
                false
            }
            MessageType::MsgTimeoutNow => self.may_take_over && (is_leader || !is_of_this_term),
            MessageType::MsgAppend => follows_on(message),
            MessageType::MsgSnapshot => self.has_its_file(message),
            MessageType::MsgAppendResponse => {
                // No member of this version asks for a snapshot; raft-rs would make one at the index in the message.
                let asks = message.request_snapshot != 0;
                !asks && message.index <= self.last.0 && message.reject_hint <= self.last.0
            }
            // The commit index of heartbeats was checked before.
            MessageType::MsgHeartbeat
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgRequestVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestPreVoteResponse => true,
            // Members never send these to each other.
            MessageType::MsgHup
            | MessageType::MsgBeat
            | MessageType::MsgPropose
            | MessageType::MsgUnreachable
            | MessageType::MsgSnapStatus
            | MessageType::MsgCheckQuorum
            | MessageType::MsgTransferLeader
            | MessageType::MsgReadIndex
            | MessageType::MsgReadIndexResp => false,
        }
    }

    /// Whether the announced snapshot's file is on this disk, with the same header.
    ///
    /// The next start reads the header from the file, and the membership and the windows must be the same then.
    fn has_its_file(&self, message: &Message) -> bool {
        let Some(snapshot) = &message.snapshot else { return false };
        let Some(metadata) = &snapshot.metadata else { return false };
        let Some(conf_state) = &metadata.conf_state else { return false };
        let Ok(header) = SnapshotHeader::decode(&snapshot.data) else { return false };
        header.cluster == self.cluster
            && header.index == Index(metadata.index)
            && header.term == Term(metadata.term)
            && header.conf_state == raft_types::conf_state_from_raft(conf_state)
            && self.received == Some(&header)
    }
}

/// Whether the entries of an append are consecutive, and follow the entry before them.
fn follows_on(message: &Message) -> bool {
    let mut at = message.index;
    let mut term = message.log_term;
    // Only the log's very beginning has term 0. raft-rs gives term 0 to every index beyond its own log, so an append there with
    // term 0 would seem to follow.
    if (at == 0) != (term == 0) || term > message.term {
        return false;
    }
    for entry in &message.entries {
        let is_ordered = entry.term >= term.max(1) && entry.term <= message.term;
        if !is_ordered || at.checked_add(1) != Some(entry.index) {
            return false;
        }
        (at, term) = (entry.index, entry.term);
    }
    true
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::Entry;

    use super::*;

    const LEADER: MemberId = MemberId(1);
    const OTHER: MemberId = MemberId(3);

    /// Member 2 in term 5, which 1 leads; its log ends at 9.
    const RECEIVER: Receiver<'_> = Receiver {
        cluster: ClusterId(7),
        own: MemberId(2),
        term: Term(5),
        leader: Some(LEADER),
        last: Index(9),
        may_take_over: true,
        received: None,
    };

    fn message(from: MemberId, term: u64, kind: MessageType) -> Message {
        let mut message = Message { from: from.0, to: 2, term, ..Message::default() };
        message.set_msg_type(kind);
        message
    }

    #[test]
    fn a_message_counts_for_its_receiver_its_sender_and_a_possible_term() {
        let heartbeat = message(LEADER, 5, MessageType::MsgHeartbeat);
        assert!(RECEIVER.accepts(LEADER, &heartbeat));
        for refused in [
            Message { to: 3, ..heartbeat.clone() },
            Message { from: 3, ..heartbeat.clone() },
            Message { term: 0, ..heartbeat.clone() },
            Message { term: u64::MAX, ..heartbeat },
        ] {
            assert!(!RECEIVER.accepts(LEADER, &refused), "{refused:?}");
        }
    }

    #[test]
    fn only_the_leader_of_a_term_speaks_as_its_leader() {
        let kinds = [MessageType::MsgAppend, MessageType::MsgHeartbeat, MessageType::MsgTimeoutNow];
        for kind in kinds {
            assert!(RECEIVER.accepts(LEADER, &message(LEADER, 5, kind)), "{kind:?}");
            assert!(!RECEIVER.accepts(OTHER, &message(OTHER, 5, kind)), "{kind:?}");
            assert!(RECEIVER.accepts(OTHER, &message(OTHER, 6, kind)), "{kind:?} of a newer term");
        }
        let leaderless = Receiver { leader: None, ..RECEIVER };
        assert!(leaderless.accepts(OTHER, &message(OTHER, 5, MessageType::MsgHeartbeat)));
        assert!(!leaderless.accepts(OTHER, &message(OTHER, 5, MessageType::MsgTimeoutNow)));
    }

    #[test]
    fn a_member_that_may_not_lead_takes_nothing_over() {
        let hand_over = message(LEADER, 5, MessageType::MsgTimeoutNow);
        assert!(!Receiver { may_take_over: false, ..RECEIVER }.accepts(LEADER, &hand_over));
    }

    #[test]
    fn entries_follow_each_other_in_index_and_term() {
        let append = |index, log_term, entries: &[(u64, u64)]| {
            let entry = |(index, term): &(u64, u64)| Entry { index: *index, term: *term, ..Entry::default() };
            let entries = entries.iter().map(entry).collect();
            Message { index, log_term, entries, ..message(LEADER, 5, MessageType::MsgAppend) }
        };
        for (append, accepted) in [
            (append(0, 0, &[(1, 1), (2, 1), (3, 5)]), true),
            (append(7, 4, &[(8, 4), (9, 5)]), true),
            (append(7, 4, &[(9, 4)]), false),
            (append(7, 4, &[(8, 3)]), false),
            (append(7, 4, &[(8, 6)]), false),
            (append(7, 6, &[]), false),
            (append(7, 0, &[]), false),
            (append(0, 1, &[]), false),
            (append(0, 0, &[(1, 0)]), false),
            (append(u64::MAX, 1, &[(0, 1)]), false),
        ] {
            assert_eq!(RECEIVER.accepts(LEADER, &append), accepted, "{append:?}");
        }
    }

    #[test]
    fn nobody_acknowledges_more_than_there_is() {
        let answer = message(OTHER, 5, MessageType::MsgAppendResponse);
        assert!(RECEIVER.accepts(OTHER, &Message { index: 9, ..answer.clone() }));
        for refused in [
            Message { index: 10, ..answer.clone() },
            Message { reject: true, reject_hint: 10, ..answer.clone() },
            Message { reject: true, request_snapshot: 3, ..answer },
        ] {
            assert!(!RECEIVER.accepts(OTHER, &refused), "{refused:?}");
        }
    }

    #[test]
    fn what_members_never_send_is_refused() {
        for kind in [
            MessageType::MsgHup,
            MessageType::MsgBeat,
            MessageType::MsgPropose,
            MessageType::MsgCheckQuorum,
            MessageType::MsgTransferLeader,
            MessageType::MsgReadIndex,
        ] {
            assert!(!RECEIVER.accepts(LEADER, &message(LEADER, 5, kind)), "{kind:?}");
        }
    }
}
