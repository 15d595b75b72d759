//! What this member's clients want to know of leases, which only the leader can answer.
//!
//! One batch is with the leader at a time, and later calls join the next one. A batch may be sent twice: to renew a lease again
//! does no harm.

use crate::error::Refusal;
use crate::lease::{LeaseRequest, Lifetime};
use crate::types::LeaseCallId;

/// The most calls of a batch.
pub(in crate::node) const MAX_BATCH: usize = 4096;

/// What a caller is told; `Ok(None)` if there is no such lease.
pub(crate) type Outcome = Result<Option<Lifetime>, Refusal>;

#[derive(Clone, Copy, Debug)]
struct Call {
    id: LeaseCallId,
    request: LeaseRequest,
    deadline: u64,
}

/// A batch whose answer is awaited.
#[derive(Debug)]
struct Batch {
    number: u64,
    calls: Vec<Call>,
    issued: u64,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct LeaseCalls {
    waiting: Vec<Call>,
    flying: Option<Batch>,
    last_number: u64,
    max_pending: usize,
}

impl LeaseCalls {
    /// `nonce` is drawn anew at each start, so that an answer to an earlier boot's batch matches none of this one.
    pub(crate) fn new(max_pending: usize, nonce: u64) -> Self {
        Self { waiting: Vec::new(), flying: None, last_number: nonce, max_pending }
    }

    /// Takes in a call.
    ///
    /// # Errors
    /// `TooManyRequests` at the bound.
    pub(crate) fn insert(
        &mut self,
        id: LeaseCallId,
        request: LeaseRequest,
        deadline: u64,
    ) -> Result<(), Refusal> {
        let flying = self.flying.as_ref().map_or(0, |batch| batch.calls.len());
        if self.waiting.len() + flying >= self.max_pending {
            return Err(Refusal::TooManyRequests);
        }
        self.waiting.push(Call { id, request, deadline });
        Ok(())
    }

    /// The next batch and its number, unless one is under way.
    pub(crate) fn issue(&mut self, now: u64) -> Option<(u64, Vec<LeaseRequest>)> {
        if self.flying.is_some() || self.waiting.is_empty() {
            return None;
        }
        self.last_number = self.last_number.wrapping_add(1);
        let rest = self.waiting.split_off(self.waiting.len().min(MAX_BATCH));
        let calls = std::mem::replace(&mut self.waiting, rest);
        let requests = calls.iter().map(|call| call.request).collect();
        self.flying = Some(Batch { number: self.last_number, calls, issued: now });
        Some((self.last_number, requests))
    }

    /// Handles the leader's answer to a batch: one lifetime for each call, in order.
    ///
    /// After a change of leader, the calls wait for the next one.
    pub(crate) fn answered(
        &mut self,
        number: u64,
        outcome: Result<Vec<Option<Lifetime>>, Refusal>,
    ) -> Vec<(LeaseCallId, Outcome)> {
        let Some(batch) = self.flying.take_if(|batch| batch.number == number) else { return Vec::new() };
        match outcome {
            Ok(lifetimes) if lifetimes.len() == batch.calls.len() => {
                batch.calls.iter().zip(lifetimes).map(|(call, lifetime)| (call.id, Ok(lifetime))).collect()
            }
            Ok(_) | Err(Refusal::LeaderChanged) => {
                self.wait_again(batch);
                Vec::new()
            }
            Err(refusal) => batch.calls.iter().map(|call| (call.id, Err(refusal.clone()))).collect(),
        }
    }

    /// After a change of leader or term, the batch under way is asked of the next leader.
    pub(crate) fn leader_changed(&mut self) {
        if let Some(batch) = self.flying.take() {
            self.wait_again(batch);
        }
    }

    /// Ends the calls that are past their deadline; a batch without an answer for `patience` ticks is sent again.
    pub(crate) fn tick(&mut self, now: u64, patience: u64) -> Vec<(LeaseCallId, Outcome)> {
        if let Some(batch) = self.flying.take_if(|batch| now.saturating_sub(batch.issued) >= patience) {
            self.wait_again(batch);
        }
        // A call that is with the leader is answered there, or waits here again before long.
        let late = self.waiting.extract_if(.., |call| call.deadline <= now);
        late.map(|call| (call.id, Err(Refusal::Timeout))).collect()
    }

    /// Ends all calls, because this member was removed.
    pub(crate) fn stopped(&mut self) -> Vec<(LeaseCallId, Outcome)> {
        self.leader_changed();
        self.waiting.drain(..).map(|call| (call.id, Err(Refusal::Stopped))).collect()
    }

    fn wait_again(&mut self, batch: Batch) {
        self.waiting.splice(..0, batch.calls);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::LeaseId;

    const LIFETIME: Lifetime = Lifetime { ttl_seconds: 9, left_seconds: 4 };

    fn calls(count: u64) -> LeaseCalls {
        let mut calls = LeaseCalls::new(10_000, 0);
        for id in 1..=count {
            let request = LeaseRequest { id: LeaseId(id.cast_signed()), renews: true };
            calls.insert(LeaseCallId(id), request, 10).unwrap();
        }
        calls
    }

    fn ids(answers: &[(LeaseCallId, Outcome)]) -> Vec<u64> {
        answers.iter().map(|(id, _)| id.0).collect()
    }

    #[test]
    fn calls_go_in_batches_one_at_a_time_and_each_gets_its_own_answer() {
        let mut calls = calls(MAX_BATCH as u64 + 1);
        let (number, requests) = calls.issue(0).unwrap();
        assert_eq!((requests.len(), calls.issue(0)), (MAX_BATCH, None));
        let mut lifetimes = vec![None; MAX_BATCH];
        lifetimes[1] = Some(LIFETIME);
        assert!(calls.answered(number + 1, Ok(lifetimes.clone())).is_empty(), "another boot's");
        let answers = calls.answered(number, Ok(lifetimes));
        assert_eq!(answers[..2], [(LeaseCallId(1), Ok(None)), (LeaseCallId(2), Ok(Some(LIFETIME)))]);
        assert_eq!(calls.issue(0).map(|(_, requests)| requests.len()), Some(1));
    }

    #[test]
    fn without_a_leader_calls_wait_in_order_until_their_deadline() {
        let mut calls = calls(2);
        let (number, _) = calls.issue(0).unwrap();
        assert!(calls.answered(number, Err(Refusal::LeaderChanged)).is_empty());
        let (number, _) = calls.issue(1).unwrap();
        calls.leader_changed();
        assert!(calls.answered(number, Ok(vec![None; 2])).is_empty(), "the former leader's answer");
        calls.issue(2).unwrap();
        assert!(calls.tick(4, 3).is_empty());
        assert_eq!(calls.issue(5).map(|(_, requests)| requests[0].id), None, "it is still with the leader");
        assert!(calls.tick(5, 3).is_empty());
        assert_eq!(calls.issue(5).map(|(_, requests)| requests[0].id), Some(LeaseId(1)), "it was sent again");
        let late = calls.tick(10, 3);
        assert_eq!((ids(&late), late[0].1.clone()), (vec![1, 2], Err(Refusal::Timeout)));
    }

    #[test]
    fn there_is_a_bound_and_a_refusal_goes_to_all_callers_of_the_batch() {
        let mut calls = LeaseCalls::new(2, 0);
        let mut insert =
            |id| calls.insert(LeaseCallId(id), LeaseRequest { id: LeaseId(1), renews: false }, 9);
        assert_eq!([insert(1), insert(2), insert(3)], [Ok(()), Ok(()), Err(Refusal::TooManyRequests)]);
        let (number, _) = calls.issue(0).unwrap();
        assert_eq!(ids(&calls.answered(number, Err(Refusal::TooManyRequests))), [1, 2]);
        assert!(calls.stopped().is_empty());
    }
}
