//! What this member's clients want to know of leases, which only the leader can answer.
//!
//! One batch is with the leader at a time, and later calls join the next one. A batch may be sent twice: to renew a lease again
//! does no harm. The leader is told which keepalives wait for the next batch, so that their leases do not expire meanwhile.

use crate::error::Refusal;
use crate::lease::{LeaseRequest, Lifetime};
use crate::types::{LeaseCallId, LeaseId};
use crate::wire::LeaseState;

/// The most calls of a batch.
pub(in crate::node) const MAX_BATCH: usize = 4096;

/// What a caller is told; `Ok(None)` if there is no such lease.
pub(crate) type Outcome = Result<Option<Lifetime>, Refusal>;

#[derive(Clone, Copy, Debug)]
struct Call {
    id: LeaseCallId,
    request: LeaseRequest,
    deadline: u64,
    /// Whether the leader was told that it waits, since the batch was last sent.
    is_reported: bool,
    /// Whether its caller was told of a timeout. It keeps its position in the batch.
    has_timed_out: bool,
}

/// A batch whose answer is awaited.
#[derive(Debug)]
struct Batch {
    number: u64,
    calls: Vec<Call>,
    /// When it was last sent; `None` if it must be sent now.
    sent: Option<u64>,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct LeaseCalls {
    waiting: Vec<Call>,
    flying: Option<Batch>,
    /// Keepalives of expiring leases, which are sent again after the next tick.
    deferred: Vec<Call>,
    last_number: u64,
    max_pending: usize,
}

impl LeaseCalls {
    /// `nonce` is drawn anew at each start, so that an answer to an earlier boot's batch matches none of this one.
    pub(crate) fn new(max_pending: usize, nonce: u64) -> Self {
        Self { waiting: Vec::new(), flying: None, deferred: Vec::new(), last_number: nonce, max_pending }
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
        if self.waiting.len() + self.deferred.len() + flying >= self.max_pending {
            return Err(Refusal::TooManyRequests);
        }
        self.waiting.push(Call { id, request, deadline, is_reported: false, has_timed_out: false });
        Ok(())
    }

    /// The batch to send now, and its number.
    pub(crate) fn issue(&mut self, now: u64) -> Option<(u64, Vec<LeaseRequest>)> {
        if self.flying.is_none() && !self.waiting.is_empty() {
            self.last_number = self.last_number.wrapping_add(1);
            let rest = self.waiting.split_off(self.waiting.len().min(MAX_BATCH));
            let calls = std::mem::replace(&mut self.waiting, rest);
            self.flying = Some(Batch { number: self.last_number, calls, sent: None });
        }
        let batch = self.flying.as_mut().filter(|batch| batch.sent.is_none())?;
        batch.sent = Some(now);
        self.waiting.iter_mut().for_each(|call| call.is_reported = false);
        Some((batch.number, batch.calls.iter().map(|call| call.request).collect()))
    }

    /// The leases of the keepalives that wait behind the batch, and that the leader was not told of yet.
    pub(crate) fn report_queue(&mut self) -> Vec<LeaseId> {
        let mut ids = Vec::new();
        if self.flying.is_some() {
            for call in self.waiting.iter_mut().filter(|call| call.request.renews && !call.is_reported) {
                call.is_reported = true;
                ids.push(call.request.id);
            }
        }
        ids
    }

    /// Handles the leader's answer to a batch: one state for each call, in order.
    ///
    /// After a change of leader, the calls wait for the next one.
    pub(crate) fn answered(
        &mut self,
        number: u64,
        outcome: Result<Vec<LeaseState>, Refusal>,
    ) -> Vec<(LeaseCallId, Outcome)> {
        let Some(batch) = self.flying.take_if(|batch| batch.number == number) else { return Vec::new() };
        let mut answers = Vec::new();
        match outcome {
            Ok(states) if states.len() == batch.calls.len() => {
                for (call, state) in
                    batch.calls.into_iter().zip(states).filter(|(call, _)| !call.has_timed_out)
                {
                    match state {
                        LeaseState::Known(lifetime) => answers.push((call.id, Ok(lifetime))),
                        LeaseState::Expiring => self.deferred.push(call),
                    }
                }
            }
            Ok(_) | Err(Refusal::LeaderChanged) => self.wait_again(batch),
            Err(refusal) => {
                let calls = batch.calls.iter().filter(|call| !call.has_timed_out);
                answers.extend(calls.map(|call| (call.id, Err(refusal.clone()))));
            }
        }
        answers
    }

    /// After a change of leader or term, the batch under way is asked of the next leader.
    pub(crate) fn leader_changed(&mut self) {
        if let Some(batch) = self.flying.take() {
            self.wait_again(batch);
        }
    }

    /// Ends the calls that are past their deadline.
    ///
    /// A batch without an answer for `patience` ticks is sent again under the same number, so that a slow answer still counts.
    pub(crate) fn tick(&mut self, now: u64, patience: u64) -> Vec<(LeaseCallId, Outcome)> {
        self.waiting.append(&mut self.deferred);
        let mut late = Vec::new();
        if let Some(batch) = &mut self.flying {
            for call in batch.calls.iter_mut().filter(|call| call.deadline <= now && !call.has_timed_out) {
                call.has_timed_out = true;
                late.push(call.id);
            }
            batch.sent.take_if(|sent| now.saturating_sub(*sent) >= patience);
        }
        self.flying.take_if(|batch| batch.calls.iter().all(|call| call.has_timed_out));
        late.extend(self.waiting.extract_if(.., |call| call.deadline <= now).map(|call| call.id));
        late.into_iter().map(|id| (id, Err(Refusal::Timeout))).collect()
    }

    /// Ends all calls, because this member was removed.
    pub(crate) fn stopped(&mut self) -> Vec<(LeaseCallId, Outcome)> {
        self.leader_changed();
        let calls = self.waiting.drain(..).chain(self.deferred.drain(..));
        calls.map(|call| (call.id, Err(Refusal::Stopped))).collect()
    }

    fn wait_again(&mut self, batch: Batch) {
        self.waiting.splice(..0, batch.calls.into_iter().filter(|call| !call.has_timed_out));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GONE: LeaseState = LeaseState::Known(None);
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
        let mut lifetimes = vec![GONE; MAX_BATCH];
        lifetimes[1] = LeaseState::Known(Some(LIFETIME));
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
        assert!(calls.answered(number, Ok(vec![GONE; 2])).is_empty(), "the former leader's answer");
        calls.issue(2).unwrap();
        assert!(calls.tick(4, 3).is_empty());
        assert_eq!(calls.issue(5).map(|(_, requests)| requests[0].id), None, "it is still with the leader");
        assert!(calls.tick(5, 3).is_empty());
        assert_eq!(calls.issue(5).map(|(_, requests)| requests[0].id), Some(LeaseId(1)), "it was sent again");
        let late = calls.tick(10, 3);
        assert_eq!((ids(&late), late[0].1.clone()), (vec![1, 2], Err(Refusal::Timeout)));
    }

    #[test]
    fn an_answer_that_takes_longer_than_the_patience_still_counts() {
        let mut calls = calls(1);
        let request = LeaseRequest { id: LeaseId(2), renews: true };
        calls.insert(LeaseCallId(2), request, 20).unwrap();
        let first = calls.issue(0).unwrap();
        assert_eq!(ids(&calls.tick(10, 3)), [1]);
        assert_eq!(calls.issue(10).as_ref(), Some(&first));
        let states = vec![GONE, LeaseState::Known(Some(LIFETIME))];
        assert_eq!(calls.answered(first.0, Ok(states)), [(LeaseCallId(2), Ok(Some(LIFETIME)))]);
    }

    #[test]
    fn queued_keepalives_are_reported_once_for_each_time_that_the_batch_is_sent() {
        let mut calls = calls(1);
        assert_eq!(calls.report_queue(), [], "it goes with the next batch at once");
        calls.issue(0).unwrap();
        for (id, renews) in [(2, true), (3, false)] {
            calls
                .insert(LeaseCallId(id), LeaseRequest { id: LeaseId(id.cast_signed()), renews }, 10)
                .unwrap();
        }
        assert_eq!([calls.report_queue(), calls.report_queue()], [vec![LeaseId(2)], vec![]]);
        calls.tick(3, 3);
        calls.issue(3).unwrap();
        assert_eq!(calls.report_queue(), [LeaseId(2)]);
    }

    #[test]
    fn the_keepalive_of_an_expiring_lease_is_sent_again_after_a_tick() {
        let mut calls = calls(2);
        let (number, _) = calls.issue(0).unwrap();
        assert_eq!(ids(&calls.answered(number, Ok(vec![LeaseState::Expiring, GONE]))), [2]);
        assert_eq!(calls.issue(0), None);
        calls.tick(1, 3);
        let (number, _) = calls.issue(1).unwrap();
        assert_eq!(calls.answered(number, Ok(vec![GONE])), [(LeaseCallId(1), Ok(None))]);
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
