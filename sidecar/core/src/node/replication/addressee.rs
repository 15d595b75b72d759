//! Decides what a message may do, by the boot that it is addressed to (ADR 5).
//!
//! A restart forgets what the earlier process promised, requested and responded, and may lose the last WAL frame.

use outrigger_mutants::mutant;
use raft::eraftpb::MessageType;

use crate::wire::{FromPeer, PeerOp};

/// The boot of the receiver that the sender knew.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Addressee {
    /// The process that received the message.
    ThisBoot,
    /// An earlier process, or one that runs on a copy of the volume.
    OtherBoot,
    /// The sender had no handshake with any process of this member.
    Unknown,
}

impl Addressee {
    /// Compares the receiver's nonce in a message with the nonce of this boot.
    #[must_use]
    pub fn of(to_nonce: u64, own: u64) -> Self {
        match to_nonce {
            0 => Self::Unknown,
            nonce if nonce == own => Self::ThisBoot,
            _ => Self::OtherBoot,
        }
    }

    /// Whether an announcement counts. Any other boot may have promised the leader to ignore it.
    #[must_use]
    pub fn accepts_announcement(self) -> bool {
        self == Self::ThisBoot || mutant!(AnnouncementOutlivesBoot)
    }

    /// Whether a request or a response counts. Only the boot that it is addressed to knows what it has sent and handled.
    #[must_use]
    pub fn accepts_exchange(self) -> bool {
        self != Self::OtherBoot
    }

    /// Whether the message is handled; otherwise it counts as lost.
    pub(in crate::node) fn accepts(self, message: &FromPeer) -> bool {
        match message {
            FromPeer::Raft(message) => self.accepts_raft(message.get_msg_type()),
            FromPeer::Core(op) => self.accepts_op(op),
        }
    }

    fn accepts_op(self, op: &PeerOp) -> bool {
        match op {
            PeerOp::Persisted(_) => self.accepts_announcement(),
            // The earlier boot may have executed the request, so a refusal could be false. Its term is over, and the sender
            // handles its pending requests when it learns of the next leader.
            PeerOp::Forward(_)
            | PeerOp::Admin(_)
            | PeerOp::Read(_)
            | PeerOp::Leases(_)
            // This boot cannot know what the earlier one has acknowledged.
            | PeerOp::Withdraw(_)
            // This boot has not sent the request.
            | PeerOp::ForwardRefused(_)
            | PeerOp::AdminResult(_)
            | PeerOp::ReadResult(_)
            | PeerOp::Lifetimes(_)
            | PeerOp::Withdrawn(_) => self.accepts_exchange(),
            // These are about the sender, or about the member in all its boots.
            PeerOp::Report(_)
            | PeerOp::Announce(_)
            | PeerOp::QueuedKeepalives(_)
            | PeerOp::StateWanted(_)
            | PeerOp::Removed(_)
            | PeerOp::NewerBoot(_) => true,
        }
    }

    fn accepts_raft(self, kind: MessageType) -> bool {
        match kind {
            // Votes, acknowledgements and leadership transfers rely on the log that the earlier boot had.
            MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgAppendResponse
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgTimeoutNow => self.accepts_exchange(),
            // These are checked against the present log. The commit index of a heartbeat is not, and is dropped later.
            MessageType::MsgRequestPreVote
            | MessageType::MsgRequestVote
            | MessageType::MsgAppend
            | MessageType::MsgHeartbeat
            | MessageType::MsgSnapshot
            // `validate` refuses and counts these.
            | MessageType::MsgHup
            | MessageType::MsgBeat
            | MessageType::MsgPropose
            | MessageType::MsgUnreachable
            | MessageType::MsgSnapStatus
            | MessageType::MsgCheckQuorum
            | MessageType::MsgTransferLeader
            | MessageType::MsgReadIndex
            | MessageType::MsgReadIndexResp => true,
        }
    }
}
