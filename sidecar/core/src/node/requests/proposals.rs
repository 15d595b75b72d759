//! Proposals that await their result.
//!
//! They are bounded, have deadlines in ticks, and are forwarded to the leader. They are proposed again when a newer term proves
//! that they were lost.
//!
//! The proof: an entry has the term in which the proposal was sent, because a forward carries its term and a leader of another
//! term refuses it. Terms in the log never fall. So once an entry of a later term is applied, no log that can still win has an
//! unanswered proposal of an earlier term, and it may be proposed again under the same id.
//!
//! A refusal is the one *definite* failure. It counts only for the attempt that it names: the same proposal may have been handed
//! over again since, and may yet be committed.

use std::collections::BTreeMap;

use bytes::Bytes;
use outrigger_mutants::mutant;

use crate::error::Refusal;
use crate::types::{MemberId, ProposalId, Term};

/// One proposal of a client of this member.
#[derive(Debug)]
struct Pending {
    id: ProposalId,
    /// The entry's data, kept to be sent again.
    data: Bytes,
    deadline: u64,
    /// The last attempt to hand the proposal to a leader; `None` while the proposal waits for one.
    sent: Option<Attempt>,
}

/// One attempt to hand proposals to a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    /// The term of the attempt; its proposals can only become entries of this term.
    pub(crate) term: Term,
    /// Counted from 1 within the boot.
    pub(crate) number: u64,
}

/// A refusal of these proposals, of the boot with this nonce, in this attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Refused<'a> {
    pub(crate) nonce: u64,
    pub(crate) attempt: Attempt,
    pub(crate) sequences: &'a [u64],
}

/// Largest number of forwarded proposals in one flush; beyond it they are refused.
const MAX_FORWARDED: usize = 16_384;

/// Proposals that a follower handed over to this leader in one attempt.
#[derive(Debug)]
pub(crate) struct Forwarded {
    pub(crate) from: MemberId,
    pub(crate) attempt: Attempt,
    pub(crate) entries: Vec<Bytes>,
    /// The follower can commit with an announcement of the leader's persisted index.
    pub(crate) wants_persisted: bool,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Proposals {
    by_sequence: BTreeMap<u64, Pending>,
    /// Sequences to hand to a leader at the next flush, in this order.
    queued: Vec<u64>,
    /// Proposals that were refused for want of a leader.
    ///
    /// They are queued again only at the next tick or for a new leader, so that two members do not keep sending them to each other.
    deferred: Vec<u64>,
    /// Proposals of followers, for the log at the next flush.
    forwarded: Vec<Forwarded>,
    attempts: u64,
    max_pending: usize,
    /// Largest sum of all pending proposals, in bytes; over the limit, a client is told to try again.
    max_pending_bytes: usize,
    /// The size of all pending proposals.
    size_bytes: usize,
    /// The size of the proposals that were handed over and are not answered.
    sent_bytes: usize,
}

/// The limits for handing over proposals.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// Largest part that is handed over at once, in bytes; a single proposal may be larger.
    pub(crate) part_bytes: usize,
    /// Largest sum of proposals that were handed over and are not answered, in bytes.
    pub(crate) window_bytes: usize,
}

impl Proposals {
    pub(crate) fn new(max_pending: usize, max_pending_bytes: usize) -> Self {
        let max_pending = max_pending.min(crate::dedup_windows::WINDOW / 2);
        Self {
            by_sequence: BTreeMap::new(),
            queued: Vec::new(),
            deferred: Vec::new(),
            forwarded: Vec::new(),
            attempts: 0,
            max_pending,
            max_pending_bytes,
            size_bytes: 0,
            sent_bytes: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.by_sequence.len()
    }

    pub(crate) fn has_queued(&self) -> bool {
        !self.queued.is_empty() || !self.forwarded.is_empty()
    }

    /// Whether the next flush has room for these proposals.
    pub(crate) fn has_room_for(&self, forwarded: &Forwarded) -> bool {
        let waiting: usize = self.forwarded.iter().map(|forwarded| forwarded.entries.len()).sum();
        waiting + forwarded.entries.len() <= MAX_FORWARDED
    }

    pub(crate) fn forwarded(&mut self, forwarded: Forwarded) {
        if !forwarded.entries.is_empty() {
            self.forwarded.push(forwarded);
        }
    }

    pub(crate) fn take_forwarded(&mut self) -> Vec<Forwarded> {
        std::mem::take(&mut self.forwarded)
    }

    /// Takes in a proposal.
    ///
    /// # Errors
    /// `TooManyRequests` at the bounds; the only pending proposal is accepted whatever its size, which another limit bounds.
    pub(crate) fn insert(&mut self, id: ProposalId, data: Vec<u8>, deadline: u64) -> Result<(), Refusal> {
        let is_heavy = self.size_bytes + data.len() > self.max_pending_bytes && !self.by_sequence.is_empty();
        if self.by_sequence.len() >= self.max_pending || is_heavy {
            return Err(Refusal::TooManyRequests);
        }
        self.size_bytes += data.len();
        self.by_sequence.insert(id.sequence, Pending { id, data: Bytes::from(data), deadline, sent: None });
        self.queued.push(id.sequence);
        Ok(())
    }

    /// Takes queued proposals within these bounds, in order, and marks them as handed over in a new attempt.
    ///
    /// `None` if nothing is queued, or if the queue must wait for answers to earlier proposals.
    pub(crate) fn take_queued(&mut self, term: Term, bounds: Bounds) -> Option<(Attempt, Vec<Bytes>)> {
        let attempt = Attempt { term, number: self.attempts + 1 };
        let (mut data, mut size_bytes) = (Vec::new(), 0);
        let mut taken = 0;
        for sequence in &self.queued {
            if let Some(pending) = self.by_sequence.get_mut(sequence) {
                size_bytes += pending.data.len();
                let sent_bytes = self.sent_bytes + pending.data.len();
                let is_part_full = size_bytes > bounds.part_bytes && !data.is_empty();
                let is_window_full = sent_bytes > bounds.window_bytes && self.sent_bytes > 0;
                if is_part_full || is_window_full {
                    break;
                }
                self.sent_bytes = sent_bytes;
                pending.sent = Some(attempt);
                data.push(pending.data.clone());
            }
            taken += 1;
        }
        self.queued.drain(..taken);
        if data.is_empty() {
            return None;
        }
        self.attempts += 1;
        Some((attempt, data))
    }

    fn remove(&mut self, sequence: u64) -> Option<Pending> {
        let pending = self.by_sequence.remove(&sequence)?;
        self.size_bytes -= pending.data.len();
        if pending.sent.is_some() {
            self.sent_bytes -= pending.data.len();
        }
        Some(pending)
    }

    /// Handles a leader's refusal: each proposal is tried again later, or ends with the refusal.
    ///
    /// A proposal of another boot, or one that was handed over again since, is ignored.
    pub(crate) fn refused(&mut self, refused: Refused<'_>, refusal: &Refusal) -> Vec<(ProposalId, Refusal)> {
        let again = matches!(refusal, Refusal::LeaderChanged | Refusal::NoLeader);
        let mut over = Vec::new();
        for sequence in refused.sequences {
            let Some(pending) = self.by_sequence.get_mut(sequence) else { continue };
            if pending.id.nonce != refused.nonce || pending.sent != Some(refused.attempt) {
                continue;
            }
            if again {
                self.sent_bytes -= pending.data.len();
                pending.sent = None;
                self.deferred.push(*sequence);
            } else {
                over.push((pending.id, refusal.clone()));
                self.remove(*sequence);
            }
        }
        over
    }

    /// Defers the proposals of an attempt that never left this member.
    pub(crate) fn not_sent(&mut self, attempt: u64) {
        for (sequence, pending) in &mut self.by_sequence {
            if pending.sent.is_some_and(|sent| sent.number == attempt) {
                self.sent_bytes -= pending.data.len();
                pending.sent = None;
                self.deferred.push(*sequence);
            }
        }
    }

    pub(crate) fn retry_deferred(&mut self) {
        self.queued.append(&mut self.deferred);
    }

    /// Queues the proposals of earlier terms again: an entry of `term` is applied, so they are lost.
    pub(crate) fn term_applied(&mut self, term: Term) {
        // The former leader's refusal can arrive after the new leader is known.
        self.retry_deferred();
        for (sequence, pending) in &mut self.by_sequence {
            if pending.sent.is_some_and(|sent| sent.term < term) {
                self.sent_bytes -= pending.data.len();
                pending.sent = None;
                self.queued.push(*sequence);
            }
        }
    }

    /// Whether a caller waits for this proposal here.
    pub(crate) fn is_pending(&self, id: ProposalId) -> bool {
        self.by_sequence.get(&id.sequence).is_some_and(|pending| pending.id == id)
    }

    /// Ends a proposal that the applier has answered; false if none with this id is pending.
    ///
    /// The whole id must match: an entry of an earlier boot must never acknowledge a proposal of this one.
    pub(crate) fn answered(&mut self, id: ProposalId) -> bool {
        if self.is_pending(id) {
            self.remove(id.sequence);
            return true;
        }
        false
    }

    /// The id itself; with a planted bug, the id of the pending proposal with the same sequence, whatever its boot.
    pub(crate) fn confused(&self, id: ProposalId) -> ProposalId {
        if !mutant!(OldBootAccepted) {
            return id;
        }
        let waiting = self.by_sequence.get(&id.sequence).map(|pending| pending.id);
        waiting.filter(|waiting| waiting.member == id.member).unwrap_or(id)
    }

    /// Queues the deferred proposals, and ends those that are past their deadline.
    pub(crate) fn tick(&mut self, now: u64) -> Vec<(ProposalId, Refusal)> {
        self.retry_deferred();
        let late: Vec<u64> = self
            .by_sequence
            .iter()
            .filter(|(_, pending)| pending.deadline <= now)
            .map(|(sequence, _)| *sequence)
            .collect();
        let gone: Vec<Pending> = late.into_iter().filter_map(|sequence| self.remove(sequence)).collect();
        if self.queued.len() > self.by_sequence.len() {
            // Without a leader nobody takes them off the queue.
            self.queued.retain(|sequence| self.by_sequence.contains_key(sequence));
        }
        gone.into_iter().map(|pending| (pending.id, Refusal::Timeout)).collect()
    }

    /// Gives up all pending proposals.
    pub(crate) fn drain(&mut self) -> Vec<ProposalId> {
        self.queued.clear();
        self.deferred.clear();
        (self.size_bytes, self.sent_bytes) = (0, 0);
        std::mem::take(&mut self.by_sequence).into_values().map(|pending| pending.id).collect()
    }
}

#[cfg(test)]
mod tests;
