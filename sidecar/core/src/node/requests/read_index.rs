//! Obtains the index of each batch of reads: from the leader, or as the leader from a quorum.

use outrigger_mutants::mutant;

use super::reads::{Origin, Verdict};
use crate::error::Refusal;
use crate::node::Node;
use crate::types::{Index, MemberId, Term};
use crate::wire::{self, PeerOp, ReadResultWire, ReadWire};

impl Node {
    /// Whether reads can ask for their index now.
    ///
    /// raft-rs silently drops reads until an entry of the leader's own term is committed.
    pub(in crate::node) fn can_ask_for_reads(&self) -> bool {
        self.leader().is_some() && (!self.is_leader() || self.raw.raft.commit_to_current_term())
    }

    pub(in crate::node) fn pump_reads(&mut self) {
        let Some(leader) = self.leader().filter(|_| self.can_ask_for_reads()) else { return };
        let floor = self.leading().map_or(self.commit(), |leader| self.announcer.read_index(&leader));
        let Some(number) = self.reads.issue(self.elections.now(), floor) else { return };
        let skips_leader =
            mutant!(LearnerReadsAlone) && self.members.is_permanent_learner(self.config.own.id);
        if !self.is_leader() && !skips_leader {
            self.send(leader, PeerOp::Read(ReadWire { batch: number, term: self.term().0 }));
        } else if mutant!(StaleReads) || skips_leader {
            self.reads_answered(number, &Ok(floor));
        } else {
            self.confirm_leadership(number);
        }
    }

    /// Gives the leader's confirmed batches their index, once it is committed.
    pub(in crate::node) fn release_reads(&mut self) {
        while let Some((number, index)) = self.reads.next_confirmed(self.commit(), self.floor()) {
            self.reads_answered(number, &Ok(index));
        }
    }

    pub(in crate::node) fn forwarded_read(&mut self, from: MemberId, ReadWire { batch, term }: ReadWire) {
        let paired = self.leading().and_then(|leader| {
            self.announcer.paired_read_index(&leader, self.members.conf_state(), from, Term(term))
        });
        let outcome = if let Some(index) = paired {
            if mutant!(RequestConfirmsOthers) {
                self.reads.confirm(|_| true);
            }
            Ok(index)
        } else if self.is_leader() {
            let Err(refusal) = self.reads.insert(Origin::Remote { from, batch }) else { return };
            Err(refusal)
        } else {
            Err(Refusal::LeaderChanged)
        };
        self.tell_readers(vec![Verdict::Remote { to: from, batch, outcome }]);
    }

    /// Accepts a result only from the leader that was asked. The number of a batch is unique to this boot, and must be in flight.
    pub(in crate::node) fn read_result(&mut self, from: MemberId, result: ReadResultWire) {
        let ReadResultWire { batch, index, refusal } = result;
        let outcome = refusal.map_or(Ok(Index(index)), |refusal| Err(wire::refusal_from_wire(&refusal)));
        if self.leader() == Some(from) && !self.is_leader() && !self.awaits_next_leader(&outcome) {
            self.reads_answered(batch, &outcome);
        }
    }
}
