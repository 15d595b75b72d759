//! Linearizable reads that await their index.
//!
//! They are batched: one ReadIndex is under way at a time, and later reads join the next one. A follower asks its leader in the
//! same way, one batch at a time.
//!
//! The numbers of batches are never used twice in a boot, so an answer from before a leader change matches no batch.

use crate::error::Refusal;
use crate::types::{Index, MemberId, ReadId};

/// Where a read came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A client of this member.
    Local { id: ReadId, deadline: u64 },
    /// A follower's whole batch.
    Remote { from: MemberId, batch: u64 },
    /// The leader itself, before it answers for leases.
    Lessor,
}

/// A batch whose index is awaited.
#[derive(Debug)]
struct Batch {
    number: u64,
    origins: Vec<Origin>,
    issued: u64,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Reads {
    waiting: Vec<Origin>,
    flying: Option<Batch>,
    /// Reads whose index is known, and which wait until the view reaches it.
    indexed: Vec<(Index, ReadId, u64)>,
    last_number: u64,
    max_pending: usize,
}

/// The answer to an origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Local(ReadId, Result<Index, Refusal>),
    Remote { to: MemberId, batch: u64, outcome: Result<Index, Refusal> },
    Lessor(Result<Index, Refusal>),
}

impl Reads {
    /// `nonce` is drawn anew at each start, so that an answer to an earlier boot's batch matches none of this one.
    pub(crate) fn new(max_pending: usize, nonce: u64) -> Self {
        Self { waiting: Vec::new(), flying: None, indexed: Vec::new(), last_number: nonce, max_pending }
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len() + self.indexed.len() + self.flying.as_ref().map_or(0, |batch| batch.origins.len())
    }

    /// Takes in a read.
    ///
    /// # Errors
    /// `TooManyRequests` at the bound.
    pub(crate) fn insert(&mut self, origin: Origin) -> Result<(), Refusal> {
        if self.len() >= self.max_pending {
            return Err(Refusal::TooManyRequests);
        }
        self.waiting.push(origin);
        Ok(())
    }

    /// Whether reads wait, and no batch is under way.
    pub(crate) fn has_next(&self) -> bool {
        self.flying.is_none() && !self.waiting.is_empty()
    }

    /// Starts a batch of all waiting reads, unless one is under way; gives its number.
    pub(crate) fn issue(&mut self, now: u64) -> Option<u64> {
        if !self.has_next() {
            return None;
        }
        self.last_number = self.last_number.wrapping_add(1);
        let origins = std::mem::take(&mut self.waiting);
        self.flying = Some(Batch { number: self.last_number, origins, issued: now });
        Some(self.last_number)
    }

    /// Handles the index of a batch, or its refusal.
    pub(crate) fn answered(&mut self, number: u64, outcome: &Result<Index, Refusal>) -> Vec<Verdict> {
        let Some(batch) = self.flying.take_if(|batch| batch.number == number) else { return Vec::new() };
        let mut verdicts = Vec::new();
        for origin in batch.origins {
            match (origin, outcome) {
                (Origin::Local { id, deadline }, Ok(index)) => self.indexed.push((*index, id, deadline)),
                (Origin::Local { .. }, Err(Refusal::LeaderChanged)) => self.waiting.push(origin),
                (Origin::Local { id, .. }, Err(refusal)) => {
                    verdicts.push(Verdict::Local(id, Err(refusal.clone())));
                }
                (Origin::Remote { from, batch }, outcome) => {
                    verdicts.push(Verdict::Remote { to: from, batch, outcome: outcome.clone() });
                }
                (Origin::Lessor, outcome) => verdicts.push(Verdict::Lessor(outcome.clone())),
            }
        }
        verdicts
    }

    /// Answers the reads whose index the view has reached.
    pub(crate) fn applied(&mut self, applied: Index) -> Vec<Verdict> {
        let mut done = Vec::new();
        self.indexed.retain(|(index, id, _)| {
            let reached = *index <= applied;
            if reached {
                done.push(Verdict::Local(*id, Ok(applied)));
            }
            !reached
        });
        done
    }

    /// Cancels the batch under way after a change of leader or term.
    ///
    /// Local reads wait for the next leader. Followers are refused, and ask the next leader themselves.
    pub(crate) fn leader_changed(&mut self) -> Vec<Verdict> {
        let flying = self.flying.take().map_or_else(Vec::new, |batch| batch.origins);
        let mut verdicts = Vec::new();
        for origin in flying.into_iter().chain(std::mem::take(&mut self.waiting)) {
            match origin {
                Origin::Local { .. } => self.waiting.push(origin),
                Origin::Remote { from, batch } => {
                    let outcome = Err(Refusal::LeaderChanged);
                    verdicts.push(Verdict::Remote { to: from, batch, outcome });
                }
                Origin::Lessor => verdicts.push(Verdict::Lessor(Err(Refusal::LeaderChanged))),
            }
        }
        verdicts
    }

    /// Ends all reads, because this member was removed.
    pub(crate) fn stopped(&mut self) -> Vec<Verdict> {
        let mut verdicts = self.leader_changed();
        let waiting = std::mem::take(&mut self.waiting).into_iter().filter_map(|origin| match origin {
            Origin::Local { id, .. } => Some(id),
            Origin::Remote { .. } | Origin::Lessor => None,
        });
        let indexed = std::mem::take(&mut self.indexed).into_iter().map(|(_, id, _)| id);
        verdicts.extend(waiting.chain(indexed).map(|id| Verdict::Local(id, Err(Refusal::Stopped))));
        verdicts
    }

    /// Ends the reads that are past their deadline; a batch without an answer for `patience` ticks is started again.
    pub(crate) fn tick(&mut self, now: u64, patience: u64) -> Vec<Verdict> {
        if let Some(batch) = self.flying.take_if(|batch| now.saturating_sub(batch.issued) >= patience) {
            self.waiting.extend(batch.origins);
        }
        let mut late = Vec::new();
        let mut expire = |id: ReadId, deadline: u64| {
            let over = deadline <= now;
            if over {
                late.push(Verdict::Local(id, Err(Refusal::Timeout)));
            }
            !over
        };
        let mut keep = |origin: &Origin| match origin {
            Origin::Local { id, deadline } => expire(*id, *deadline),
            Origin::Remote { .. } | Origin::Lessor => true,
        };
        self.waiting.retain(&mut keep);
        if let Some(batch) = &mut self.flying {
            batch.origins.retain(&mut keep);
        }
        self.indexed.retain(|(_, id, deadline)| expire(*id, *deadline));
        late
    }
}

/// The context of raft-rs's ReadIndex: the batch's number.
pub(in crate::node) fn context_of(number: u64) -> Vec<u8> {
    number.to_le_bytes().to_vec()
}

/// The batch that a ReadIndex's context names.
pub(in crate::node) fn number_of(context: &[u8]) -> Option<u64> {
    context.try_into().ok().map(u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local(id: u64) -> Origin {
        Origin::Local { id: ReadId(id), deadline: 10 }
    }

    #[test]
    fn reads_that_come_while_one_is_under_way_join_the_next() {
        let mut reads = Reads::new(10, 0);
        reads.insert(local(1)).unwrap();
        assert_eq!(reads.issue(0), Some(1));
        reads.insert(local(2)).unwrap();
        assert_eq!(reads.issue(0), None);
        assert!(reads.answered(1, &Ok(Index(7))).is_empty());
        assert_eq!(reads.applied(Index(6)), vec![]);
        assert_eq!(reads.applied(Index(8)), vec![Verdict::Local(ReadId(1), Ok(Index(8)))]);
        assert_eq!(reads.issue(0), Some(2));
    }

    #[test]
    fn an_answer_from_before_a_leader_change_fits_nothing() {
        let mut reads = Reads::new(10, 0);
        reads.insert(local(1)).unwrap();
        let stale = reads.issue(0).unwrap();
        assert!(reads.leader_changed().is_empty());
        assert!(reads.answered(stale, &Ok(Index(1))).is_empty());
        assert_ne!(reads.issue(0), Some(stale));
    }

    #[test]
    fn when_the_leader_is_gone_own_reads_wait_and_followers_are_refused() {
        let mut reads = Reads::new(10, 0);
        reads.insert(local(1)).unwrap();
        reads.insert(Origin::Remote { from: MemberId(3), batch: 9 }).unwrap();
        reads.issue(0);
        let outcome = Err(Refusal::LeaderChanged);
        assert_eq!(reads.leader_changed(), [Verdict::Remote { to: MemberId(3), batch: 9, outcome }]);
        assert_eq!(reads.issue(0), Some(2), "for the one that is left");
        assert_eq!(reads.tick(10, 100), [Verdict::Local(ReadId(1), Err(Refusal::Timeout))]);
    }

    #[test]
    fn when_the_member_stops_every_read_is_told() {
        let mut reads = Reads::new(10, 0);
        for id in 1..=3 {
            reads.insert(local(id)).unwrap();
            let number = reads.issue(0);
            if id == 1 {
                reads.answered(number.unwrap(), &Ok(Index(7)));
            }
        }
        let told: Vec<_> = reads.stopped();
        assert_eq!(told, [2, 3, 1].map(|id| Verdict::Local(ReadId(id), Err(Refusal::Stopped))));
        assert_eq!(reads.len(), 0);
    }
}
