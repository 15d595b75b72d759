//! Answers to this member's callers, and to the members that asked for theirs.

use super::admin::{Answer, Origin};
use super::proposals::Refused;
use super::reads::Verdict;
use crate::effects::{MessageClass, Outgoing, Reply};
use crate::error::Refusal;
use crate::node::Node;
use crate::types::{Index, MemberId, ProposalId};
use crate::wire::{self, PeerOp, ReadResultWire};

impl Node {
    pub(in crate::node) fn send(&mut self, to: MemberId, op: PeerOp) {
        self.send_as(MessageClass::Forward, to, op);
    }

    pub(in crate::node) fn send_as(&mut self, class: MessageClass, to: MemberId, op: PeerOp) {
        let bytes = wire::encode_core(&self.envelope(to), op);
        self.out.messages.push(Outgoing { to, class, bytes });
    }

    pub(in crate::node) fn reply_proposal(&mut self, id: ProposalId, refusal: Refusal) {
        self.out.replies.push(Reply::Proposal { id, outcome: Err(refusal) });
    }

    pub(in crate::node) fn proposals_refused(&mut self, refused: Refused<'_>, refusal: &Refusal) {
        for (id, refusal) in self.proposals.refused(refused, refusal) {
            self.reply_proposal(id, refusal);
        }
    }

    pub(in crate::node) fn give_up_proposals(&mut self, refusal: &Refusal) {
        for id in self.proposals.drain() {
            self.reply_proposal(id, refusal.clone());
        }
    }

    /// Handles the index of a batch of reads, or its refusal.
    pub(in crate::node) fn reads_answered(&mut self, number: u64, outcome: &Result<Index, Refusal>) {
        let verdicts = self.reads.answered(number, outcome);
        self.tell_readers(verdicts);
        let verdicts = self.reads.applied(self.applying.applied());
        self.tell_readers(verdicts);
    }

    pub(in crate::node) fn tell_readers(&mut self, verdicts: Vec<Verdict>) {
        for verdict in verdicts {
            match verdict {
                Verdict::Local(id, outcome) => self.out.replies.push(Reply::Read { id, outcome }),
                Verdict::Remote { to, batch, outcome } => {
                    let (index, refusal) = match outcome {
                        Ok(index) => (index.0, None),
                        Err(refusal) => (0, Some(wire::refusal_to_wire(&refusal))),
                    };
                    self.send(to, PeerOp::ReadResult(ReadResultWire { batch, index, refusal }));
                }
                Verdict::Lessor(outcome) => self.lessor.read_ends(&outcome),
            }
        }
    }

    pub(in crate::node) fn answer_admin(&mut self, answers: impl IntoIterator<Item = Answer>) {
        for Answer { origin, outcome } in answers {
            match origin {
                Origin::Local(id) => self.out.replies.push(Reply::Admin { id, outcome }),
                Origin::Remote { from, request } => {
                    self.send(from, PeerOp::AdminResult(wire::admin_result_to_wire(request, &outcome)));
                }
            }
        }
    }
}
