//! The leader's side of leases: the time that is left to each, which ones are over, and who asks about them.
//!
//! The countdown begins once the leader's first own entry is applied: every lease that an earlier leader acknowledged, and every
//! end of one that it left in the log, lies below that entry.
//!
//! The countdown pauses while requests are stuck at this leader, because more renewals queue behind them at the members and clients.

use std::collections::BTreeSet;

use outrigger_mutants::mutant;

use crate::error::Refusal;
use crate::lease::{Countdown, Grant, LeaseChange, LeaseRequest, Lifetime};
use crate::types::{Index, LeaseId, MemberId, Term};

/// The most leases that one entry ends.
const MAX_EXPIRED: usize = 256;

#[derive(Debug, Default)]
enum State {
    /// This member does not lead, or its first own entry is not applied.
    #[default]
    Idle,
    /// The leases are being read, as this leader's first own entry left them; `since` has what was applied meanwhile.
    Reading { term: Term, since: Vec<(Index, Vec<LeaseChange>)> },
    /// The time of every lease is known.
    Counting { term: Term, countdown: Countdown, expiring: Option<Expiring> },
}

/// An entry under way that ends leases.
#[derive(Debug)]
struct Expiring {
    index: Index,
    grants: Vec<Grant>,
}

/// How far the ReadIndex of a batch is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Read {
    Wanted,
    UnderWay,
    /// The batch is answered once this index is applied.
    Confirmed(Index),
}

/// A member's batch of requests.
#[derive(Debug)]
struct Batch {
    from: MemberId,
    number: u64,
    requests: Vec<LeaseRequest>,
    read: Read,
}

/// The answer to a member's batch: one lifetime for each request, `None` where there is no such lease.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::node) struct Answered {
    pub(in crate::node) to: MemberId,
    pub(in crate::node) number: u64,
    pub(in crate::node) lifetimes: Vec<Option<Lifetime>>,
}

/// See the module.
#[derive(Debug, Default)]
pub(in crate::node) struct Lessor {
    state: State,
    /// At most one for each member.
    batches: Vec<Batch>,
    /// Whether a ReadIndex is under way; the batches that it began for may have been replaced since.
    is_reading: bool,
    /// Ticks for which batches have waited without any being answered. The first one may be a fraction of a tick.
    unanswered_ticks: u64,
}

impl Lessor {
    /// Takes note of the term that this member leads, or that it leads none.
    pub(in crate::node) fn observe(&mut self, leads: Option<Term>) {
        let known = match &self.state {
            State::Idle => None,
            State::Reading { term, .. } | State::Counting { term, .. } => Some(*term),
        };
        if known != leads && !mutant!(OldCountdown) {
            self.state = State::Idle;
        }
        if leads.is_none() {
            // The members ask the next leader themselves.
            self.batches.clear();
        }
    }

    /// Whether the leases must be read now, because the first entry of the term that this member leads goes to the applier.
    pub(in crate::node) fn begins(&mut self, term: Term) -> bool {
        let is_first = matches!(self.state, State::Idle);
        if is_first {
            self.state = State::Reading { term, since: Vec::new() };
        }
        is_first
    }

    /// Takes the leases as they were at `index`.
    pub(in crate::node) fn read(&mut self, of: Term, index: Index, mut countdown: Countdown) {
        if let State::Reading { term, since } = &mut self.state
            && *term == of
        {
            let later = since.drain(..).filter(|(applied, _)| *applied > index);
            later.for_each(|(_, changes)| change(&mut countdown, &changes));
            self.state = State::Counting { term: of, countdown, expiring: None };
        }
    }

    /// Takes what was applied up to `index`.
    pub(in crate::node) fn applied(&mut self, index: Index, changes: Vec<LeaseChange>) {
        match &mut self.state {
            State::Idle => {}
            State::Reading { since, .. } => {
                if !changes.is_empty() && !mutant!(LeaseChangesLost) {
                    since.push((index, changes));
                }
            }
            State::Counting { countdown, expiring, .. } => {
                change(countdown, &changes);
                let ended = |change: &LeaseChange| matches!(change, LeaseChange::Expired(_));
                if let Some(Expiring { grants, .. }) = expiring.take_if(|expiring| expiring.index <= index)
                    && !changes.iter().any(ended)
                {
                    grants.into_iter().for_each(|grant| countdown.postpone(grant));
                }
            }
        }
    }

    pub(in crate::node) fn tick(&mut self) {
        self.unanswered_ticks = if self.batches.is_empty() { 0 } else { self.unanswered_ticks + 1 };
        let is_stuck = self.unanswered_ticks > 1 && !mutant!(StuckRenewalsIgnored);
        if !is_stuck && let State::Counting { countdown, .. } = &mut self.state {
            countdown.tick();
        }
    }

    /// The leases to end now; none while an entry that ends some is under way, and none whose renewal is waiting.
    pub(in crate::node) fn due(&self) -> Vec<Grant> {
        let State::Counting { countdown, expiring: None, .. } = &self.state else { return Vec::new() };
        if countdown.due().next().is_none() {
            return Vec::new();
        }
        let requests = self.batches.iter().flat_map(|batch| &batch.requests);
        let renewals = requests.filter(|request| request.renews && !mutant!(StuckRenewalsIgnored));
        let renewed: BTreeSet<LeaseId> = renewals.map(|request| request.id).collect();
        countdown.due().filter(|grant| !renewed.contains(&grant.id)).take(MAX_EXPIRED).collect()
    }

    /// Takes note of the entry that ends these leases once it is applied.
    pub(in crate::node) fn proposed(&mut self, index: Index, grants: Vec<Grant>) {
        if let State::Counting { expiring, .. } = &mut self.state {
            *expiring = Some(Expiring { index, grants });
        }
    }

    /// Takes in a member's batch, which replaces its earlier one.
    pub(in crate::node) fn asked(&mut self, from: MemberId, number: u64, requests: Vec<LeaseRequest>) {
        self.batches.retain(|batch| batch.from != from);
        self.batches.push(Batch { from, number, requests, read: Read::Wanted });
    }

    /// Whether a ReadIndex must begin, which proves that this member still leads.
    ///
    /// There is one at a time: what the one under way proves may be older than a batch that came since.
    pub(in crate::node) fn wants_read(&self) -> bool {
        !self.is_reading && self.batches.iter().any(|batch| batch.read == Read::Wanted)
    }

    /// A ReadIndex begins now for all batches that wait for one.
    pub(in crate::node) fn read_begins(&mut self) {
        let wanted = self.batches.iter_mut().filter(|batch| batch.read == Read::Wanted);
        wanted.for_each(|batch| batch.read = Read::UnderWay);
        self.is_reading = true;
    }

    /// Handles the index of the ReadIndex under way, or its refusal, after which the next one is awaited.
    pub(in crate::node) fn read_ends(&mut self, outcome: &Result<Index, Refusal>) {
        let read = outcome.as_ref().map_or(Read::Wanted, |index| Read::Confirmed(*index));
        let waiting = self.batches.iter_mut().filter(|batch| batch.read == Read::UnderWay);
        waiting.for_each(|batch| batch.read = read);
        self.is_reading = false;
    }

    /// Answers the batches whose index is applied.
    ///
    /// A batch that renews a lease whose end is under way waits for that: it could no longer be taken back.
    pub(in crate::node) fn answers(&mut self, applied: Index) -> Vec<Answered> {
        let State::Counting { countdown, expiring, .. } = &mut self.state else { return Vec::new() };
        let ends = |id| expiring.as_ref().is_some_and(|ending| ending.grants.iter().any(|end| end.id == id));
        let is_ready = |batch: &Batch| match batch.read {
            Read::Confirmed(index) => {
                let may_end = batch.requests.iter().any(|request| request.renews && ends(request.id));
                index <= applied && (!may_end || mutant!(KeptWhileItEnds))
            }
            Read::Wanted | Read::UnderWay => mutant!(KeptUnproved),
        };
        let ready = self.batches.extract_if(.., |batch| is_ready(batch)).collect::<Vec<_>>();
        if !ready.is_empty() {
            self.unanswered_ticks = 0;
        }
        let mut answer = |LeaseRequest { id, renews }| {
            if renews { countdown.renew(id) } else { countdown.lifetime(id) }
        };
        let answered = ready.into_iter().map(|Batch { from, number, requests, read: _ }| Answered {
            to: from,
            number,
            lifetimes: requests.into_iter().map(&mut answer).collect(),
        });
        answered.collect()
    }
}

fn change(countdown: &mut Countdown, changes: &[LeaseChange]) {
    for change in changes {
        match change {
            LeaseChange::Granted(lease) => countdown.granted(*lease),
            LeaseChange::Revoked(grant) | LeaseChange::Expired(grant) => countdown.ended(*grant),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lease::{Lease, Leases};

    const ONE: MemberId = MemberId(1);

    fn lease(id: i64, granted_at: u64) -> Lease {
        Lease { id: LeaseId(id), ttl_seconds: 1, granted_at: Index(granted_at) }
    }

    fn table(leases: &[Lease]) -> Countdown {
        let mut table = Leases::default();
        leases.iter().for_each(|lease| assert!(table.grant(*lease)));
        Countdown::start(&table, 1, 0)
    }

    /// A lessor of term 2 with these leases, read at index 10.
    fn counting(leases: &[Lease]) -> Lessor {
        let mut lessor = Lessor::default();
        lessor.observe(Some(Term(2)));
        assert!(lessor.begins(Term(2)) && !lessor.begins(Term(2)));
        lessor.read(Term(2), Index(10), table(leases));
        lessor
    }

    fn ask(lessor: &mut Lessor, number: u64, id: i64) {
        lessor.asked(ONE, number, vec![LeaseRequest { id: LeaseId(id), renews: true }]);
        assert!(lessor.wants_read());
        lessor.read_begins();
    }

    fn ids(grants: &[Grant]) -> Vec<i64> {
        grants.iter().map(|grant| grant.id.0).collect()
    }

    #[test]
    fn what_is_applied_while_the_leases_are_read_counts_once() {
        let mut lessor = Lessor::default();
        lessor.begins(Term(2));
        lessor.applied(Index(9), vec![LeaseChange::Granted(lease(1, 9))]);
        lessor.applied(
            Index(12),
            vec![LeaseChange::Revoked(lease(2, 8).grant()), LeaseChange::Granted(lease(3, 12))],
        );
        lessor.read(Term(1), Index(10), table(&[]));
        assert!(matches!(lessor.state, State::Reading { .. }), "another term's leases");
        // Lease 1 was revoked at 10, which the table knows, and its grant at 9 comes before that.
        lessor.read(Term(2), Index(10), table(&[lease(2, 8), lease(4, 7)]));
        (0..2).for_each(|_| lessor.tick());
        assert_eq!(ids(&lessor.due()), [3, 4]);
    }

    #[test]
    fn one_entry_ends_leases_at_a_time_and_what_it_leaves_is_due_again() {
        let mut lessor = counting(&[lease(1, 5), lease(2, 6)]);
        (0..2).for_each(|_| lessor.tick());
        let due = lessor.due();
        assert_eq!(ids(&due), [1, 2]);
        lessor.proposed(Index(20), due);
        lessor.applied(Index(19), Vec::new());
        assert!(lessor.due().is_empty());
        lessor.applied(Index(20), vec![LeaseChange::Expired(lease(1, 5).grant())]);
        assert_eq!(ids(&lessor.due()), [2]);
    }

    #[test]
    fn leases_that_the_state_does_not_end_now_are_tried_again_a_second_later() {
        let mut lessor = counting(&[lease(1, 5)]);
        (0..2).for_each(|_| lessor.tick());
        let due = lessor.due();
        lessor.proposed(Index(20), due);
        lessor.applied(Index(20), Vec::new());
        assert!(lessor.due().is_empty());
        lessor.tick();
        assert_eq!(ids(&lessor.due()), [1]);
    }

    #[test]
    fn a_lease_is_renewed_only_by_a_leader_who_has_proved_it_and_whose_state_is_new_enough() {
        let mut lessor = counting(&[lease(1, 5)]);
        ask(&mut lessor, 7, 1);
        assert!(lessor.answers(Index(99)).is_empty(), "not yet proved");
        lessor.read_ends(&Err(Refusal::TooManyRequests));
        assert!(lessor.wants_read());
        lessor.read_begins();
        lessor.read_ends(&Ok(Index(30)));
        assert!(lessor.answers(Index(29)).is_empty(), "a grant may be in the last entry");
        let lifetimes = vec![Some(Lifetime { ttl_seconds: 1, left_seconds: 0 })];
        assert_eq!(lessor.answers(Index(30)), [Answered { to: ONE, number: 7, lifetimes }]);
    }

    #[test]
    fn a_batch_that_comes_during_a_read_waits_for_the_next_one() {
        let mut lessor = counting(&[lease(1, 5)]);
        ask(&mut lessor, 7, 1);
        lessor.asked(MemberId(2), 3, vec![LeaseRequest { id: LeaseId(1), renews: true }]);
        assert!(!lessor.wants_read());
        lessor.read_ends(&Ok(Index(10)));
        let told = |answers: Vec<Answered>| answers.iter().map(|answer| answer.to).collect::<Vec<_>>();
        assert_eq!(told(lessor.answers(Index(10))), [ONE]);
        assert!(lessor.wants_read());
        lessor.read_begins();
        lessor.read_ends(&Ok(Index(10)));
        assert_eq!(told(lessor.answers(Index(10))), [MemberId(2)]);
    }

    #[test]
    fn a_batch_that_replaces_one_is_not_proved_by_the_read_of_the_former() {
        let mut lessor = counting(&[lease(1, 5)]);
        ask(&mut lessor, 7, 1);
        lessor.asked(ONE, 8, vec![LeaseRequest { id: LeaseId(1), renews: true }]);
        assert!(!lessor.wants_read());
        lessor.read_ends(&Ok(Index(10)));
        assert!(lessor.answers(Index(10)).is_empty() && lessor.wants_read());
    }

    #[test]
    fn a_lease_whose_end_is_under_way_is_not_renewed() {
        let mut lessor = counting(&[lease(1, 5)]);
        (0..2).for_each(|_| lessor.tick());
        let due = lessor.due();
        lessor.proposed(Index(20), due);
        ask(&mut lessor, 7, 1);
        lessor.read_ends(&Ok(Index(15)));
        assert!(lessor.answers(Index(19)).is_empty());
        lessor.applied(Index(20), vec![LeaseChange::Expired(lease(1, 5).grant())]);
        assert_eq!(lessor.answers(Index(20)), [Answered { to: ONE, number: 7, lifetimes: vec![None] }]);
    }

    #[test]
    fn a_lease_whose_renewal_is_waiting_is_not_due() {
        let mut lessor = counting(&[lease(1, 5), lease(2, 6)]);
        lessor.tick();
        ask(&mut lessor, 7, 1);
        lessor.tick();
        assert_eq!(ids(&lessor.due()), [2]);
    }

    #[test]
    fn the_countdown_pauses_while_no_request_is_answered() {
        let mut lessor = counting(&[lease(1, 5), lease(2, 6)]);
        ask(&mut lessor, 7, 1);
        (0..100).for_each(|_| lessor.tick());
        assert!(lessor.due().is_empty(), "the renewal of 2 may be queued behind the batch");
        lessor.read_ends(&Ok(Index(10)));
        assert_eq!(lessor.answers(Index(10)).len(), 1);
        ask(&mut lessor, 8, 1);
        lessor.tick();
        assert_eq!(ids(&lessor.due()), [2], "slow renewals of other leases do not keep it forever");
    }

    #[test]
    fn a_new_term_begins_anew_and_a_follower_knows_nothing() {
        let mut lessor = counting(&[lease(1, 5)]);
        lessor.observe(Some(Term(2)));
        assert!(matches!(lessor.state, State::Counting { .. }));
        lessor.observe(Some(Term(4)));
        assert!(lessor.begins(Term(4)));
        ask(&mut lessor, 7, 1);
        lessor.observe(None);
        assert!(lessor.due().is_empty() && !lessor.wants_read() && lessor.answers(Index(99)).is_empty());
    }
}
