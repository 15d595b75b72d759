//! A program changes its files and sends output, while the wrapper stores cuts and its lease comes and goes.
//!
//! The decisions are those of [`Ledger`]. The directory is modeled by the number of its changes. A write and the beginning of a mapping
//! leave an event. A store through the mapping and its end leave none.

use std::time::Duration;

use outrigger_files::{Evidence, Ledger, Verdict};

use crate::Search;
use crate::explore::{Counterexample, Explored, State, explore};

pub(crate) const SEARCH: Search = Search { name: "ledger", run, finds: &[] };

const CHANGES: u8 = 2;
const OUTPUTS: usize = 2;
const ROUNDS: u8 = 3;
const TICKS: u64 = 1;

fn run() -> Result<Explored, Counterexample> {
    explore(World::new(Safeguards::ALL))
}

/// What the ledger's caller must do. The tests turn each of these off, to show that the search then fails.
#[derive(Clone, Copy, Debug, Hash)]
struct Safeguards {
    doubts_failed_observations: bool,
    observes_after_output: bool,
    doubts_mappings: bool,
    /// It looks for mappings before it reads the files, and not when it seals.
    finds_mappings_first: bool,
    /// No output comes between taking the events and beginning the round.
    takes_events_with_round: bool,
    commits_only_stored_cuts: bool,
    tells_deadline: bool,
    tells_shortening: bool,
    /// A renewal lets the output go that has waited only for it.
    releases_on_renewal: bool,
    refuses_at_end: bool,
}

impl Safeguards {
    const ALL: Self = Self {
        doubts_failed_observations: true,
        observes_after_output: true,
        doubts_mappings: true,
        finds_mappings_first: true,
        takes_events_with_round: true,
        commits_only_stored_cuts: true,
        tells_deadline: true,
        tells_shortening: true,
        releases_on_renewal: true,
        refuses_at_end: true,
    };
}

#[derive(Clone, Hash)]
struct World {
    safeguards: Safeguards,
    /// An output is its position in `outputs`.
    ledger: Ledger<usize>,
    /// For each output so far, the changes that precede it, until it is released or refused.
    outputs: Vec<Option<u8>>,
    changes: u8,
    /// How many of the changes a quorum has.
    stored: u8,
    has_event: bool,
    is_mapped: bool,
    /// The evidence for the next output, if that is gathered too early.
    early_evidence: Option<Evidence>,
    rounds: u8,
    phase: Phase,
    now: u64,
    /// From this time on, a successor may lead.
    lease_end: u64,
    has_successor: bool,
    situation: Option<&'static str>,
}

#[derive(Clone, Copy, Hash)]
enum Phase {
    Idle,
    Begun,
    Read { changes: u8, was_mapped: bool },
    Sealed { changes: u8 },
}

#[derive(Clone, Debug)]
enum Step {
    Write,
    Map,
    StoreUnseen,
    Unmap,
    ObserveEarly,
    Output { is_observed: bool },
    TakeEventsEarly,
    BeginRound,
    Read,
    FailCut,
    Seal,
    Commit,
    Tick,
    Renew,
    Shorten,
    Succeed,
    End,
}

impl State for World {
    type Step = Step;

    fn steps(&self) -> Vec<Step> {
        let (may_change, may_send) = (self.changes < CHANGES, self.outputs.len() < OUTPUTS);
        let may_begin = matches!(self.phase, Phase::Idle) && self.rounds < ROUNDS;
        let (leads, is_running) = (self.now < self.lease_end, !self.ledger.is_ended());
        let always = [
            (may_send, Step::Output { is_observed: true }),
            (may_send, Step::Output { is_observed: false }),
            (matches!(self.phase, Phase::Sealed { .. }), Step::Commit),
            (!leads && !self.has_successor, Step::Renew),
        ];
        let while_running = [
            (may_change, Step::Write),
            (may_change && !self.is_mapped, Step::Map),
            (may_change && self.is_mapped, Step::StoreUnseen),
            (self.is_mapped, Step::Unmap),
            (may_send && !self.safeguards.observes_after_output, Step::ObserveEarly),
            (may_begin && !self.safeguards.takes_events_with_round, Step::TakeEventsEarly),
            (may_begin, Step::BeginRound),
            (matches!(self.phase, Phase::Begun), Step::Read),
            (matches!(self.phase, Phase::Read { .. }), Step::Seal),
            // A sealed cut is dropped if the quota has no room for it.
            (!matches!(self.phase, Phase::Idle), Step::FailCut),
            (leads && self.now < TICKS, Step::Tick),
            (leads, Step::Shorten),
            (!leads && !self.has_successor, Step::Succeed),
            (true, Step::End),
        ];
        let steps = always.into_iter().chain(while_running.into_iter().filter(|_| is_running));
        steps.filter(|(is_possible, _)| *is_possible).map(|(_, step)| step).collect()
    }

    fn take(&mut self, step: &Step) -> Result<(), String> {
        self.situation = None;
        match step {
            Step::Write => (self.changes, self.has_event) = (self.changes + 1, true),
            Step::Map => (self.is_mapped, self.has_event) = (true, true),
            Step::StoreUnseen => self.changes += 1,
            Step::Unmap => self.is_mapped = false,
            Step::ObserveEarly => self.early_evidence = Some(self.observe(true)),
            Step::Output { is_observed } => self.send(*is_observed)?,
            Step::TakeEventsEarly => self.has_event = false,
            Step::BeginRound => {
                self.ledger.begin_round();
                (self.rounds, self.phase, self.has_event) = (self.rounds + 1, Phase::Begun, false);
            }
            Step::Read => self.phase = Phase::Read { changes: self.changes, was_mapped: self.is_mapped },
            Step::FailCut if self.safeguards.commits_only_stored_cuts => {
                self.phase = Phase::Idle;
                self.note(self.ledger.wants_cut(), "outlasted a failed cut");
            }
            Step::FailCut => self.commit()?,
            Step::Seal => self.seal(),
            Step::Commit => {
                if let Phase::Sealed { changes } = self.phase {
                    self.stored = changes;
                }
                self.commit()?;
            }
            Step::Tick => self.now += 1,
            Step::Renew => self.lead_until(self.now + 1)?,
            Step::Shorten if self.safeguards.tells_shortening => self.lead_until(self.now)?,
            Step::Shorten => self.lease_end = self.now,
            Step::Succeed => self.has_successor = true,
            Step::End => {
                let (refused, refuses) = (self.ledger.end(), self.safeguards.refuses_at_end);
                self.note(self.has_successor && !refused.is_empty(), "was refused after a successor");
                refused.into_iter().filter(|_| refuses).try_for_each(|it| self.settle(it).map(drop))?;
            }
        }
        self.check_waiters()
    }

    fn situations(&self) -> Vec<&'static str> {
        self.situation.into_iter().collect()
    }
}

impl World {
    fn new(safeguards: Safeguards) -> Self {
        Self {
            safeguards,
            ledger: Ledger::default(),
            outputs: Vec::new(),
            changes: 0,
            stored: 0,
            has_event: false,
            is_mapped: false,
            early_evidence: None,
            rounds: 0,
            phase: Phase::Idle,
            now: 0,
            lease_end: 0,
            has_successor: false,
            situation: None,
        }
    }

    fn observe(&self, works: bool) -> Evidence {
        let answer = if works { Ok(self.has_event) } else { Err(()) };
        Evidence::of(if self.safeguards.doubts_failed_observations { answer } else { answer.or(Ok(false)) })
    }

    fn send(&mut self, is_observed: bool) -> Result<(), String> {
        let evidence = self.early_evidence.take().unwrap_or_else(|| self.observe(is_observed));
        let output = self.outputs.len();
        self.outputs.push(Some(self.changes));
        match self.ledger.submit(output, evidence, self.clock()) {
            Verdict::Pass(output) => {
                self.note(self.changes > 0, "passed at once after a stored change");
                self.release(vec![output])
            }
            Verdict::Wait => {
                let is_unseen = evidence == Evidence::Unchanged && self.stored < self.changes;
                self.note(is_unseen && self.is_mapped, "waited for a change without an event");
                Ok(())
            }
            Verdict::Refuse(output) => {
                self.note(true, "came after the end");
                self.settle(output).map(drop)
            }
        }
    }

    fn seal(&mut self) {
        let Phase::Read { changes, was_mapped } = self.phase else { return };
        let is_mapped = if self.safeguards.finds_mappings_first { was_mapped } else { self.is_mapped };
        let is_doubted = is_mapped && self.safeguards.doubts_mappings;
        drop(self.ledger.seal(if is_doubted { Evidence::Unknown } else { Evidence::Unchanged }));
        self.phase = Phase::Sealed { changes };
    }

    fn commit(&mut self) -> Result<(), String> {
        // A `Taken` cannot be cloned with the state. No round has begun since the seal, so repeating that on a copy gives an equal one.
        let taken = self.ledger.clone().seal(Evidence::Unknown);
        let released = self.ledger.commit(taken, self.clock());
        self.phase = Phase::Idle;
        self.note(released.len() == OUTPUTS, "shared a cut");
        self.note(!released.is_empty() && self.ledger.wants_cut(), "stayed for the next cut");
        self.release(released)
    }

    fn lead_until(&mut self, end: u64) -> Result<(), String> {
        self.lease_end = end;
        let deadline = if self.safeguards.tells_deadline { Duration::from_secs(end) } else { Duration::MAX };
        // At the end of time, the ledger takes the deadline and releases nothing.
        let now = if self.safeguards.releases_on_renewal { self.clock() } else { Duration::MAX };
        let released = self.ledger.lead_until(deadline, now);
        self.note(!released.is_empty(), "waited only for the lease");
        self.release(released)
    }

    fn release(&mut self, released: Vec<usize>) -> Result<(), String> {
        for output in released {
            if self.settle(output)? > self.stored {
                return Err(format!("unstored: output {output} leaves before an earlier change is stored"));
            }
            if self.now >= self.lease_end || self.ledger.is_ended() {
                return Err(format!("deposed: output {output} leaves although a successor may lead"));
            }
        }
        Ok(())
    }

    /// Returns the changes that precede the output.
    fn settle(&mut self, output: usize) -> Result<u8, String> {
        let changes = self.outputs.get_mut(output).and_then(Option::take);
        changes.ok_or_else(|| format!("twice: output {output} is released or refused again"))
    }

    /// Whatever waits is in the ledger, has a reason to wait, and would leave after one more cut under a lease.
    fn check_waiters(&self) -> Result<(), String> {
        let count = self.outputs.iter().flatten().count();
        if count != self.ledger.waiting().len() {
            return Err("lost: an output is neither kept, released nor refused".to_owned());
        }
        if count == 0 {
            return Ok(());
        }
        if self.ledger.is_ended() || (self.now < self.lease_end && !self.ledger.wants_cut()) {
            return Err("lost: an output waits for nothing".to_owned());
        }
        let mut ledger = self.ledger.clone();
        let renewed = ledger.lead_until(Duration::MAX, self.clock());
        ledger.begin_round();
        let taken = ledger.seal(Evidence::Unknown);
        if renewed.len() + ledger.commit(taken, self.clock()).len() != count {
            return Err("lost: an output outlasts a whole cut that began after it".to_owned());
        }
        Ok(())
    }

    const fn clock(&self) -> Duration {
        Duration::from_secs(self.now)
    }

    const fn note(&mut self, is_reached: bool, situation: &'static str) {
        if is_reached {
            self.situation = Some(situation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_output_is_refused_or_leaves_once_after_its_changes_are_stored_and_within_the_lease() {
        let explored = run().unwrap_or_else(|found| panic!("{found}"));
        let situations = [
            "came after the end",
            "outlasted a failed cut",
            "passed at once after a stored change",
            "shared a cut",
            "stayed for the next cut",
            "waited for a change without an event",
            "waited only for the lease",
            "was refused after a successor",
        ];
        assert_eq!(explored.situations, situations.into());
    }

    #[test]
    fn each_safeguard_is_needed() {
        let all = Safeguards::ALL;
        for (safeguards, rule) in [
            (Safeguards { doubts_failed_observations: false, ..all }, "unstored"),
            (Safeguards { observes_after_output: false, ..all }, "unstored"),
            (Safeguards { doubts_mappings: false, ..all }, "unstored"),
            (Safeguards { finds_mappings_first: false, ..all }, "unstored"),
            (Safeguards { takes_events_with_round: false, ..all }, "unstored"),
            (Safeguards { commits_only_stored_cuts: false, ..all }, "unstored"),
            (Safeguards { tells_deadline: false, ..all }, "deposed"),
            (Safeguards { tells_shortening: false, ..all }, "deposed"),
            (Safeguards { releases_on_renewal: false, ..all }, "lost"),
            (Safeguards { refuses_at_end: false, ..all }, "lost"),
        ] {
            let found = explore(World::new(safeguards)).expect_err(&format!("{safeguards:?}"));
            assert!(found.broken.starts_with(rule), "{safeguards:?}: {found}");
        }
    }
}
