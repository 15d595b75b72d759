//! Pending requests of people and of the operator; each is matched with its *applied* entry, never by order.

use std::collections::BTreeMap;

use crate::admin::{AdminReply, AdminRequest};
use crate::error::{MembershipRefusal, Refusal};
use crate::types::{AdminId, Index, MemberId};

/// Largest number of pending requests; they are few and slow.
const MAX_PENDING: usize = 256;

/// Where a request came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) enum Origin {
    Local(AdminId),
    Remote { from: MemberId, request: u64 },
}

/// How far a request is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) enum Stage {
    Queued,
    Forwarded,
    /// In the log at this index; if another entry is committed there, the request was lost.
    Proposed(Index),
    /// The leadership is being moved away from here.
    Transferring,
}

#[derive(Debug)]
struct Pending {
    origin: Origin,
    request: AdminRequest,
    deadline: u64,
    stage: Stage,
}

/// The end of a request.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::node) struct Answer {
    pub(in crate::node) origin: Origin,
    pub(in crate::node) outcome: Result<AdminReply, Refusal>,
}

/// Requests by their tags, which no earlier boot has used.
#[derive(Debug)]
pub(in crate::node) struct Admin {
    pending: BTreeMap<u64, Pending>,
    newest_tag: u64,
}

impl Admin {
    pub(in crate::node) fn new(nonce: u64) -> Self {
        Self { pending: BTreeMap::new(), newest_tag: nonce }
    }

    /// Takes a request in.
    ///
    /// # Errors
    /// `TooManyRequests` at the bound.
    pub(in crate::node) fn insert(
        &mut self,
        origin: Origin,
        request: AdminRequest,
        deadline: u64,
    ) -> Result<(), Refusal> {
        if self.pending.len() >= MAX_PENDING {
            return Err(Refusal::TooManyRequests);
        }
        self.newest_tag = self.newest_tag.wrapping_add(1);
        self.pending.insert(self.newest_tag, Pending { origin, request, deadline, stage: Stage::Queued });
        Ok(())
    }

    /// Whether this request of a follower is already pending: then it is a repeat.
    pub(in crate::node) fn has(&self, origin: Origin) -> bool {
        self.pending.values().any(|pending| pending.origin == origin)
    }

    /// All requests that were not decided or forwarded yet, with their tags and deadlines.
    pub(in crate::node) fn queued(&self) -> Vec<(u64, AdminRequest, u64)> {
        let queued = self.pending.iter().filter(|(_, pending)| pending.stage == Stage::Queued);
        queued.map(|(tag, pending)| (*tag, pending.request.clone(), pending.deadline)).collect()
    }

    pub(in crate::node) fn advance(&mut self, tag: u64, stage: Stage) {
        if let Some(pending) = self.pending.get_mut(&tag) {
            pending.stage = stage;
        }
    }

    /// Ends a request; `None` if it has ended before.
    pub(in crate::node) fn finish(
        &mut self,
        tag: u64,
        outcome: Result<AdminReply, Refusal>,
    ) -> Option<Answer> {
        self.pending.remove(&tag).map(|pending| Answer { origin: pending.origin, outcome })
    }

    fn finish_all(
        &mut self,
        outcome: impl Fn(&Pending) -> Option<Result<AdminReply, Refusal>>,
    ) -> Vec<Answer> {
        let ended = self.pending.iter().filter_map(|(tag, pending)| Some((*tag, outcome(pending)?)));
        let ended: Vec<_> = ended.collect();
        ended.into_iter().filter_map(|(tag, outcome)| self.finish(tag, outcome)).collect()
    }

    /// Ends a forwarded request with the leader's answer; an answer to any other request is ignored.
    pub(in crate::node) fn leader_answered(
        &mut self,
        tag: u64,
        outcome: Result<AdminReply, Refusal>,
    ) -> Option<Answer> {
        let is_forwarded = self.pending.get(&tag).is_some_and(|pending| pending.stage == Stage::Forwarded);
        if is_forwarded { self.finish(tag, outcome) } else { None }
    }

    /// Ends the requests that are past their deadline, and the transfers of the leadership that raft-rs gave up.
    pub(in crate::node) fn tick(&mut self, now: u64, is_transfer_given_up: bool) -> Vec<Answer> {
        self.finish_all(|pending| {
            if pending.deadline <= now {
                Some(Err(Refusal::Timeout))
            } else if pending.stage == Stage::Transferring && is_transfer_given_up {
                Some(Err(MembershipRefusal::NoTransferee.into()))
            } else {
                None
            }
        })
    }

    /// Ends requests after a change of leader or term; `leads` says whether this member leads now.
    pub(in crate::node) fn leader_changed(&mut self, leader: Option<MemberId>, leads: bool) -> Vec<Answer> {
        self.finish_all(|pending| {
            let is_transfer = matches!(pending.request, AdminRequest::Transfer { .. });
            match (pending.stage, leader) {
                // A transfer is answered with the next leader, whether it was begun here or sent to the old leader.
                (Stage::Transferring, Some(id)) if !leads => Some(Ok(AdminReply::Leader { id })),
                (Stage::Forwarded, Some(id)) if is_transfer => Some(Ok(AdminReply::Leader { id })),
                (Stage::Forwarded, None) if is_transfer => None,
                (Stage::Queued, None) => Some(Err(Refusal::NoLeader)),
                // The entry may be in the log, and the next leader may commit it: the answer is never "failed".
                (Stage::Proposed(_), _) if !leads => Some(Err(Refusal::OutcomeUnknown)),
                (Stage::Forwarded, _) => Some(Err(Refusal::OutcomeUnknown)),
                (Stage::Transferring | Stage::Queued | Stage::Proposed(_), _) => None,
            }
        })
    }

    /// Ends the requests that were proposed at or before `index` and are not answered: their entries are not in the log.
    pub(in crate::node) fn passed(&mut self, index: Index, is_empty: bool) -> Vec<Answer> {
        if self.pending.is_empty() {
            return Vec::new();
        }
        // raft-rs turns a second conf change in flight into an empty entry, and returns `Ok`.
        let refusal =
            if is_empty { MembershipRefusal::ConfChangeInProgress.into() } else { Refusal::OutcomeUnknown };
        self.finish_all(|pending| {
            matches!(pending.stage, Stage::Proposed(at) if at <= index).then(|| Err(refusal.clone()))
        })
    }

    /// Ends all requests, because this member was removed.
    pub(in crate::node) fn stop(&mut self) -> Vec<Answer> {
        self.finish_all(|_| Some(Err(Refusal::Stopped)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ClusterId;

    const TWO: MemberId = MemberId(2);
    const ORIGIN: Origin = Origin::Local(AdminId(1));

    fn form() -> AdminRequest {
        AdminRequest::Form { cluster: ClusterId(7) }
    }

    /// One request at this stage, with its deadline at tick 50.
    fn pending(request: AdminRequest, stage: Stage) -> Admin {
        let mut admin = Admin::new(99);
        admin.insert(ORIGIN, request, 50).unwrap();
        let (tag, _, deadline) = admin.queued().remove(0);
        assert_eq!(deadline, 50);
        admin.advance(tag, stage);
        admin
    }

    fn outcome(mut answers: Vec<Answer>) -> Option<Result<AdminReply, Refusal>> {
        assert!(answers.len() < 2);
        answers.pop().map(|answer| answer.outcome)
    }

    #[test]
    fn what_a_new_leader_means_depends_on_how_far_a_request_is() {
        let transfer = || AdminRequest::Transfer { to: None };
        let leader = Some(Ok(AdminReply::Leader { id: TWO }));
        let unknown = Some(Err(Refusal::OutcomeUnknown));
        let proposed = Stage::Proposed(Index(5));
        for (request, stage, next, leads, ends) in [
            (transfer(), Stage::Transferring, Some(TWO), false, leader.clone()),
            (transfer(), Stage::Transferring, Some(TWO), true, None),
            (transfer(), Stage::Transferring, None, false, None),
            (transfer(), Stage::Forwarded, Some(TWO), false, leader),
            (transfer(), Stage::Forwarded, None, false, None),
            (form(), Stage::Forwarded, Some(TWO), false, unknown.clone()),
            (form(), Stage::Queued, None, false, Some(Err(Refusal::NoLeader))),
            (form(), Stage::Queued, Some(TWO), false, None),
            (form(), proposed, Some(TWO), false, unknown),
            (form(), proposed, Some(TWO), true, None),
        ] {
            let text = format!("{request:?} {stage:?} {next:?} {leads}");
            assert_eq!(outcome(pending(request, stage).leader_changed(next, leads)), ends, "{text}");
        }
    }

    #[test]
    fn an_unanswered_request_is_lost_once_its_place_in_the_log_has_passed() {
        let proposed = || pending(form(), Stage::Proposed(Index(5)));
        assert_eq!(outcome(proposed().passed(Index(4), false)), None);
        assert_eq!(outcome(proposed().passed(Index(5), false)), Some(Err(Refusal::OutcomeUnknown)));
        let in_progress = MembershipRefusal::ConfChangeInProgress.into();
        assert_eq!(outcome(proposed().passed(Index(5), true)), Some(Err(in_progress)));
    }

    #[test]
    fn a_leaders_answer_counts_only_for_what_was_forwarded() {
        for (stage, counts) in
            [(Stage::Forwarded, true), (Stage::Queued, false), (Stage::Transferring, false)]
        {
            let mut admin = pending(form(), stage);
            let tag = admin.newest_tag;
            assert_eq!(admin.leader_answered(tag + 1, Ok(AdminReply::Done)), None);
            assert_eq!(admin.leader_answered(tag, Ok(AdminReply::Done)).is_some(), counts, "{stage:?}");
        }
    }

    #[test]
    fn requests_end_at_their_deadline_and_transfers_when_they_are_given_up() {
        let given_up = Some(Err(MembershipRefusal::NoTransferee.into()));
        assert_eq!(outcome(pending(form(), Stage::Forwarded).tick(49, true)), None);
        assert_eq!(outcome(pending(form(), Stage::Forwarded).tick(50, false)), Some(Err(Refusal::Timeout)));
        assert_eq!(outcome(pending(form(), Stage::Transferring).tick(1, true)), given_up);
        assert_eq!(outcome(pending(form(), Stage::Queued).stop()), Some(Err(Refusal::Stopped)));
    }

    #[test]
    fn pending_requests_are_bounded() {
        let mut admin = Admin::new(0);
        let taken = (0..1_000).take_while(|_| admin.insert(ORIGIN, form(), 9).is_ok()).count();
        assert_eq!(taken, MAX_PENDING);
        assert!(admin.has(ORIGIN) && !admin.has(Origin::Remote { from: TWO, request: 1 }));
    }
}
