//! Decides when output may leave.
//!
//! The directory is read in numbered rounds, and a round covers every change that was made before it began. Each output takes the number
//! of a round that covers all earlier changes, and leaves once that round is stored. So only proof that nothing has changed lets it take
//! the number of a round that has already begun. tests/search tries every order of these steps.

use std::time::Duration;

/// What an observation says about the directory since the latest round began. It has no default, so that a failure cannot become one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[must_use]
pub enum Evidence {
    /// It proves that nothing has changed.
    Unchanged,
    /// It shows a change.
    Changed,
    /// It has failed, or cannot see every change.
    Unknown,
}

impl Evidence {
    /// Takes the answer to "has it changed?".
    pub fn of<E>(has_changed: Result<bool, E>) -> Self {
        match has_changed {
            Ok(false) => Self::Unchanged,
            Ok(true) => Self::Changed,
            Err(_) => Self::Unknown,
        }
    }

    /// Makes a further observation only while all so far prove that nothing has changed.
    pub fn and(self, next: impl FnOnce() -> Self) -> Self {
        if self == Self::Unchanged { next() } else { self }
    }
}

/// What becomes of an output.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub enum Verdict<W> {
    /// It may leave now.
    Pass(W),
    /// The ledger keeps it.
    Wait,
    /// It may never leave.
    Refuse(W),
}

/// A cut that has been read and is not stored yet. Only [`Ledger::commit`] turns it into released output.
#[derive(Debug, PartialEq, Eq, Hash)]
#[must_use]
pub struct Taken(u64);

/// The output of one run. `W` is what waits. Times are those of the lease's clock.
#[derive(Clone, Debug, Hash)]
pub struct Ledger<W> {
    /// The number of the latest round.
    round: u64,
    /// That round has completed a cut, and every change since then leaves evidence.
    is_sealed: bool,
    /// The number of the latest round that is stored.
    stored: u64,
    /// In the order of their arrival, each with its number.
    waiting: Vec<(u64, W)>,
    /// From this time on, another candidate may lead.
    leads_until: Duration,
    is_ended: bool,
}

impl<W> Default for Ledger<W> {
    fn default() -> Self {
        Self {
            round: 0,
            is_sealed: false,
            stored: 0,
            waiting: Vec::new(),
            leads_until: Duration::ZERO,
            is_ended: false,
        }
    }
}

impl<W> Ledger<W> {
    /// Whether all changes so far are stored.
    #[must_use]
    pub fn is_stored(&self, evidence: Evidence) -> bool {
        !self.is_ended && self.number_for(evidence) <= self.stored
    }

    /// Whether output may leave now. Even unchanged files may be outdated once the lease is over.
    #[must_use]
    pub fn may_pass(&self, evidence: Evidence, now: Duration) -> bool {
        self.is_stored(evidence) && now < self.leads_until
    }

    /// Takes an output, with evidence that was gathered after the program had sent it.
    pub fn submit(&mut self, output: W, evidence: Evidence, now: Duration) -> Verdict<W> {
        if self.is_ended {
            Verdict::Refuse(output)
        } else if self.may_pass(evidence, now) {
            Verdict::Pass(output)
        } else {
            self.waiting.push((self.number_for(evidence), output));
            Verdict::Wait
        }
    }

    /// A round takes the evidence so far. From now on, evidence is about what happens after this.
    pub const fn begin_round(&mut self) {
        self.round += 1;
        self.is_sealed = false;
    }

    /// The latest round has completed a cut. `outlook` is `Unknown` if a file can change without evidence, as a mapped one can.
    pub fn seal(&mut self, outlook: Evidence) -> Taken {
        self.is_sealed = outlook == Evidence::Unchanged;
        Taken(self.round)
    }

    /// A quorum has the cut. Returns the output that may leave.
    #[must_use]
    pub fn commit(&mut self, Taken(round): Taken, now: Duration) -> Vec<W> {
        assert_eq!(round, self.round, "no round begins while a cut is being stored");
        self.stored = round;
        self.release(now)
    }

    /// The lease has been renewed, or shortened. Returns the output that may leave.
    #[must_use]
    pub fn lead_until(&mut self, deadline: Duration, now: Duration) -> Vec<W> {
        self.leads_until = deadline;
        self.release(now)
    }

    /// Nothing will be stored any more. Returns the output that may never leave.
    #[must_use]
    pub fn end(&mut self) -> Vec<W> {
        self.is_ended = true;
        self.waiting.drain(..).map(|(_, output)| output).collect()
    }

    /// Whether it has [ended](Self::end).
    #[must_use]
    pub const fn is_ended(&self) -> bool {
        self.is_ended
    }

    /// Whether some output waits for a cut, and not only for the lease.
    #[must_use]
    pub fn wants_cut(&self) -> bool {
        self.waiting.iter().any(|(number, _)| *number > self.stored)
    }

    /// The output that waits, oldest first.
    pub fn waiting(&self) -> impl ExactSizeIterator<Item = &W> {
        self.waiting.iter().map(|(_, output)| output)
    }

    fn number_for(&self, evidence: Evidence) -> u64 {
        match evidence {
            Evidence::Unchanged if self.is_sealed => self.round,
            Evidence::Unchanged | Evidence::Changed | Evidence::Unknown => self.round + 1,
        }
    }

    fn release(&mut self, now: Duration) -> Vec<W> {
        let (stored, leads) = (self.stored, now < self.leads_until);
        self.waiting
            .extract_if(.., |(number, _)| leads && *number <= stored)
            .map(|(_, output)| output)
            .collect()
    }
}
