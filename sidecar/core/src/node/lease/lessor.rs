//! The leader's side of leases: the time that is left to each, which ones are over, and who asks about them.
//!
//! The countdown begins once the leader's first own entry is applied: every lease that an earlier leader acknowledged, and every
//! end of one that it left in the log, lies below that entry.
//!
//! A keepalive protects its lease from the moment the leader knows of it, however long the response takes. Members report the
//! keepalives that are queued behind their batch, so a slow response never has to delay the expiry of other leases.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use outrigger_mutants::mutant;

use crate::error::Refusal;
use crate::lease::{Countdown, Grant, LeaseChange, LeaseRequest};
use crate::types::{Index, LeaseId, MemberId, Term};
use crate::wire::LeaseState;

/// The most leases that one entry ends.
const MAX_EXPIRED: usize = 256;
/// The most leases whose expiry is in the log and not applied. Writes wait behind them.
const MAX_EXPIRING: usize = 16 * MAX_EXPIRED;
/// The delay before an expiry is proposed again that ended nothing, as during an alarm.
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
enum State {
    /// This member does not lead, or its first own entry is not applied.
    #[default]
    Idle,
    /// The leases are being read, as this leader's first own entry left them; `since` has what was applied meanwhile.
    Reading { term: Term, since: Vec<(Index, Vec<LeaseChange>)> },
    /// The time of every lease is known.
    Counting { term: Term, countdown: Countdown, expiring: VecDeque<Expiring> },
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
pub(in crate::node) struct Asked {
    pub(in crate::node) from: MemberId,
    pub(in crate::node) number: u64,
    pub(in crate::node) requests: Vec<LeaseRequest>,
}

#[derive(Debug)]
struct Batch {
    asked: Asked,
    /// The leases whose keepalives are queued behind it at the member.
    queued: BTreeSet<LeaseId>,
    read: Read,
}

impl Batch {
    fn renewals(&self) -> impl Iterator<Item = LeaseId> {
        self.asked.requests.iter().filter(|request| request.renews).map(|request| request.id)
    }
}

/// The response to a member's batch: one state for each request.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::node) struct Answered {
    pub(in crate::node) to: MemberId,
    pub(in crate::node) number: u64,
    pub(in crate::node) states: Vec<LeaseState>,
}

/// See the module.
#[derive(Debug, Default)]
pub(in crate::node) struct Lessor {
    state: State,
    /// At most one for each member.
    batches: Vec<Batch>,
    /// Whether a ReadIndex is under way; the batches that it began for may have been replaced since.
    is_reading: bool,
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
            self.state = State::Counting { term: of, countdown, expiring: VecDeque::new() };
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
                let applied = expiring.partition_point(|entry| entry.index <= index);
                let delay =
                    if applied > 0 && changes.iter().any(ended) { Duration::ZERO } else { RETRY_AFTER };
                let grants = expiring.drain(..applied).flat_map(|entry| entry.grants);
                grants.for_each(|grant| countdown.retry(grant, delay));
            }
        }
    }

    pub(in crate::node) fn tick(&mut self) {
        let State::Counting { countdown, .. } = &mut self.state else { return };
        if mutant!(StuckRenewalsIgnored) {
            return countdown.tick();
        }
        if !mutant!(SlowRenewalsStretchLeases) || self.batches.is_empty() {
            countdown.tick();
        }
        for batch in &self.batches {
            batch.renewals().chain(batch.queued.iter().copied()).for_each(|id| countdown.renew(id));
        }
    }

    /// The leases for the next entry to end.
    pub(in crate::node) fn due(&self) -> Vec<Grant> {
        let State::Counting { countdown, expiring, .. } = &self.state else { return Vec::new() };
        let room = MAX_EXPIRING.saturating_sub(expiring.iter().map(|entry| entry.grants.len()).sum());
        countdown.due().take(room.min(MAX_EXPIRED)).collect()
    }

    /// Takes note of the entry that ends these leases once it is applied.
    pub(in crate::node) fn proposed(&mut self, index: Index, grants: Vec<Grant>) {
        if let State::Counting { countdown, expiring, .. } = &mut self.state {
            grants.iter().for_each(|grant| countdown.expiring(*grant));
            expiring.push_back(Expiring { index, grants });
        }
    }

    /// Takes in a member's batch, which replaces its earlier one. A batch that is sent again keeps its progress.
    pub(in crate::node) fn asked(&mut self, asked: Asked) {
        if self.batches.iter().any(|held| (held.asked.from, held.asked.number) == (asked.from, asked.number))
        {
            return;
        }
        self.batches.retain(|held| held.asked.from != asked.from);
        let batch = Batch { asked, queued: BTreeSet::new(), read: Read::Wanted };
        if let State::Counting { countdown, .. } = &mut self.state
            && !mutant!(StuckRenewalsIgnored)
        {
            batch.renewals().for_each(|id| countdown.renew(id));
        }
        self.batches.push(batch);
    }

    /// Renews the leases whose keepalives are queued at a member, now and for as long as its batch waits.
    pub(in crate::node) fn queued(&mut self, from: MemberId, ids: impl IntoIterator<Item = LeaseId>) {
        let State::Counting { countdown, .. } = &mut self.state else { return };
        let mut batch = self.batches.iter_mut().find(|batch| batch.asked.from == from);
        for id in ids.into_iter().filter(|_| !mutant!(StuckRenewalsIgnored)) {
            countdown.renew(id);
            if let Some(batch) = batch.as_mut().filter(|_| countdown.lifetime(id).is_some()) {
                batch.queued.insert(id);
            }
        }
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
    /// The keepalive of an expiring lease has no answer until that entry is applied or lost, so its member is told to ask again.
    pub(in crate::node) fn answers(&mut self, applied: Index) -> Vec<Answered> {
        let State::Counting { countdown, .. } = &mut self.state else { return Vec::new() };
        let is_expiring = |countdown: &Countdown, id| countdown.is_expiring(id) && !mutant!(KeptWhileItEnds);
        let is_ready = |batch: &Batch| match batch.read {
            Read::Confirmed(index) => index <= applied,
            Read::Wanted | Read::UnderWay => mutant!(KeptUnproved),
        };
        let ready = self.batches.extract_if(.., |batch| is_ready(batch)).collect::<Vec<_>>();
        let mut answer = |LeaseRequest { id, renews }| {
            if renews && is_expiring(countdown, id) {
                return LeaseState::Expiring;
            }
            if renews {
                countdown.renew(id);
            }
            LeaseState::Known(countdown.lifetime(id))
        };
        let answered = ready.into_iter().map(|Batch { asked, .. }| Answered {
            to: asked.from,
            number: asked.number,
            states: asked.requests.into_iter().map(&mut answer).collect(),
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
mod tests;
