//! Linearizable reads that await their index.
//!
//! They are batched. On a fast network one ReadIndex is in flight, and later reads join the next one. On a slower one, a batch starts when the
//! waiting reads are 1/N of those in flight. Under a steady load that is every 1/N of a round trip, without a timer.
//!
//! The numbers of batches are never used twice in a boot, so an answer from before a leader change matches no batch.

use std::time::Duration;

use outrigger_mutants::mutant;

use crate::error::Refusal;
use crate::types::{Index, MemberId, ReadId};

/// Below this round trip time, smaller batches would cost more CPU time than they save in waiting.
const FAST_NETWORK: Duration = Duration::from_millis(1);
/// The shortest average interval between batches on a slower network.
const BATCH_INTERVAL: Duration = Duration::from_micros(250);
const MAX_BATCHES_PER_ROUND_TRIP: u128 = 16;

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
    /// On the leader, its floor when the batch was issued.
    floor: Index,
    /// On the leader, whether a quorum has confirmed its leadership since then.
    is_confirmed: bool,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Reads {
    waiting: Vec<Origin>,
    /// Oldest first.
    flying: Vec<Batch>,
    /// The module's N; 0 on a fast network.
    batches_per_round_trip: usize,
    /// Reads whose index is known, and which wait until the view reaches it.
    indexed: Vec<(Index, ReadId, u64)>,
    /// How many of the reads are not of this member's clients.
    for_others: usize,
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
        Self {
            waiting: Vec::new(),
            flying: Vec::new(),
            batches_per_round_trip: 0,
            indexed: Vec::new(),
            for_others: 0,
            last_number: nonce,
            max_pending,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len() + self.indexed.len() + self.in_flight()
    }

    fn in_flight(&self) -> usize {
        self.flying.iter().map(|batch| batch.origins.len()).sum()
    }

    pub(crate) fn set_round_trip(&mut self, time: Duration) {
        let batches = (time.as_micros() / BATCH_INTERVAL.as_micros()).min(MAX_BATCHES_PER_ROUND_TRIP);
        self.batches_per_round_trip = if time < FAST_NETWORK { 0 } else { batches as usize };
    }

    /// Takes in a read. This member's clients have a bound of their own, so that they and the followers cannot starve each other.
    ///
    /// # Errors
    /// `TooManyRequests` at the bound.
    pub(crate) fn insert(&mut self, origin: Origin) -> Result<(), Refusal> {
        let is_local = matches!(origin, Origin::Local { .. });
        let pending = if is_local { self.len() - self.for_others } else { self.for_others };
        if pending >= self.max_pending {
            return Err(Refusal::TooManyRequests);
        }
        self.for_others += usize::from(!is_local);
        self.waiting.push(origin);
        Ok(())
    }

    /// Whether the next batch is due.
    pub(crate) fn has_next(&self) -> bool {
        !self.waiting.is_empty() && self.waiting.len() * self.batches_per_round_trip >= self.in_flight()
    }

    /// Starts a batch of all waiting reads, if it is due; gives its number.
    pub(crate) fn issue(&mut self, now: u64, floor: Index) -> Option<u64> {
        if !self.has_next() {
            return None;
        }
        self.last_number = self.last_number.wrapping_add(1);
        let origins = std::mem::take(&mut self.waiting);
        self.flying.push(Batch {
            number: self.last_number,
            origins,
            issued: now,
            floor,
            is_confirmed: false,
        });
        Some(self.last_number)
    }

    /// Records that a quorum has confirmed the leadership for the batches with these numbers.
    pub(crate) fn confirm(&mut self, is_confirmed: impl Fn(u64) -> bool) {
        for batch in &mut self.flying {
            batch.is_confirmed |= is_confirmed(batch.number);
        }
    }

    /// The number and index of a confirmed batch whose index is committed. The floor may have been lowered since it was issued.
    pub(crate) fn next_confirmed(&self, commit: Index, floor: Index) -> Option<(u64, Index)> {
        let confirmed = self.flying.iter().filter(|batch| batch.is_confirmed);
        confirmed.map(|batch| (batch.number, batch.floor.min(floor))).find(|(_, index)| *index <= commit)
    }

    /// Requests a new index for the reads whose entry may never be committed.
    pub(crate) fn ask_again_beyond(&mut self, commit: Index) {
        let beyond = self.indexed.extract_if(.., |(index, ..)| *index > commit);
        self.waiting.extend(beyond.map(|(_, id, deadline)| Origin::Local { id, deadline }));
    }

    /// Handles the index of a batch, or its refusal. An index also serves the earlier batches, whose responses may be lost.
    pub(crate) fn answered(&mut self, number: u64, outcome: &Result<Index, Refusal>) -> Vec<Verdict> {
        let Some(at) = self.flying.iter().position(|batch| batch.number == number) else { return Vec::new() };
        let first = if outcome.is_ok() { 0 } else { at };
        let end = if mutant!(LaterBatchesAnswered) { self.flying.len() } else { at + 1 };
        let mut verdicts = Vec::new();
        for origin in self.flying.drain(first..end).flat_map(|batch| batch.origins) {
            self.for_others -= usize::from(!matches!(origin, Origin::Local { .. }));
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

    /// Cancels the batches in flight after a change of leader or term.
    ///
    /// Local reads wait for the next leader. Followers are refused, and ask the next leader themselves.
    pub(crate) fn leader_changed(&mut self) -> Vec<Verdict> {
        self.for_others = 0;
        let flying = self.flying.drain(..).flat_map(|batch| batch.origins);
        let mut verdicts = Vec::new();
        for origin in flying.chain(std::mem::take(&mut self.waiting)) {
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
        for batch in self.flying.extract_if(.., |batch| now.saturating_sub(batch.issued) >= patience) {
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
        for batch in &mut self.flying {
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
    fn followers_and_local_clients_do_not_starve_each_other() {
        let (own, remote) =
            (Origin::Local { id: ReadId(1), deadline: 9 }, Origin::Remote { from: MemberId(2), batch: 1 });
        let mut reads = Reads::new(1, 0);
        for order in [[own, remote], [remote, own]] {
            assert_eq!(order.map(|origin| reads.insert(origin).is_ok()), [true; 2]);
            assert_eq!(order.map(|origin| reads.insert(origin).is_ok()), [false; 2]);
            let number = reads.issue(0, Index(1)).unwrap();
            reads.answered(number, &Err(Refusal::Timeout));
        }
        reads.insert(remote).unwrap();
        reads.leader_changed();
        reads.insert(remote).unwrap();
    }

    #[test]
    fn reads_that_come_while_one_is_under_way_join_the_next() {
        let mut reads = Reads::new(10, 0);
        reads.insert(local(1)).unwrap();
        assert_eq!(reads.issue(0, Index(0)), Some(1));
        reads.insert(local(2)).unwrap();
        assert_eq!(reads.issue(0, Index(0)), None);
        assert!(reads.answered(1, &Ok(Index(7))).is_empty());
        assert_eq!(reads.applied(Index(6)), vec![]);
        assert_eq!(reads.applied(Index(8)), vec![Verdict::Local(ReadId(1), Ok(Index(8)))]);
        assert_eq!(reads.issue(0, Index(0)), Some(2));
    }

    #[test]
    fn a_steady_load_on_a_slow_network_waits_a_sixteenth_of_a_round_trip() {
        const ROUND_TRIP: u64 = 320;
        let mut reads = Reads::new(10_000, 0);
        reads.set_round_trip(Duration::from_millis(20));
        let mut issued = std::collections::BTreeMap::new();
        for now in ROUND_TRIP..10 * ROUND_TRIP {
            if let Some(number) = issued.remove(&(now - ROUND_TRIP)) {
                reads.answered(number, &Ok(Index(1)));
            }
            reads.insert(local(now)).unwrap();
            issued.extend(reads.issue(0, Index(0)).map(|number| (now, number)));
            assert!(reads.waiting.len() as u64 <= ROUND_TRIP / 16 + 1);
        }
        assert!((15..=18).contains(&issued.len()), "{issued:?}");
    }

    #[test]
    fn an_index_serves_earlier_batches_and_no_later_one() {
        let mut reads = Reads::new(10, 0);
        reads.set_round_trip(Duration::from_millis(2));
        for id in 1..=3 {
            reads.insert(local(id)).unwrap();
            assert_eq!(reads.issue(0, Index(0)), Some(id));
        }
        reads.answered(2, &Ok(Index(7)));
        assert_eq!(reads.applied(Index(7)), [1, 2].map(|id| Verdict::Local(ReadId(id), Ok(Index(7)))));
    }

    #[test]
    fn an_answer_from_before_a_leader_change_fits_nothing() {
        let mut reads = Reads::new(10, 0);
        reads.insert(local(1)).unwrap();
        let stale = reads.issue(0, Index(0)).unwrap();
        assert!(reads.leader_changed().is_empty());
        assert!(reads.answered(stale, &Ok(Index(1))).is_empty());
        assert_ne!(reads.issue(0, Index(0)), Some(stale));
    }

    #[test]
    fn when_the_leader_is_gone_own_reads_wait_and_followers_are_refused() {
        let mut reads = Reads::new(10, 0);
        reads.insert(local(1)).unwrap();
        reads.insert(Origin::Remote { from: MemberId(3), batch: 9 }).unwrap();
        reads.issue(0, Index(0));
        let outcome = Err(Refusal::LeaderChanged);
        assert_eq!(reads.leader_changed(), [Verdict::Remote { to: MemberId(3), batch: 9, outcome }]);
        assert_eq!(reads.issue(0, Index(0)), Some(2), "for the one that is left");
        assert_eq!(reads.tick(10, 100), [Verdict::Local(ReadId(1), Err(Refusal::Timeout))]);
    }

    #[test]
    fn when_the_member_stops_every_read_is_told() {
        let mut reads = Reads::new(10, 0);
        for id in 1..=3 {
            reads.insert(local(id)).unwrap();
            let number = reads.issue(0, Index(0));
            if id == 1 {
                reads.answered(number.unwrap(), &Ok(Index(7)));
            }
        }
        let told: Vec<_> = reads.stopped();
        assert_eq!(told, [2, 3, 1].map(|id| Verdict::Local(ReadId(id), Err(Refusal::Stopped))));
        assert_eq!(reads.len(), 0);
    }
}
