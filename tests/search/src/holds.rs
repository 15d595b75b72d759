//! Three members and one committed transaction that compares a damaged value (ADR 15).
//!
//! Members restart, one is removed, a person confirms the loss, proposals commit late, and any member's copy becomes readable and damaged again.
//! Whichever member applies the transaction, and however often, it must have one outcome.

mod member;

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use std::rc::Rc;

use outrigger_core::mvcc::CompareResult;
use outrigger_mutants::Mutant;
use outrigger_shell::repair::Standing;
use outrigger_storage::snapshot_store::Hold;

use crate::explore::{State, explore};
use crate::{Counterexample, Explored, Search};
use member::{Decided, Heard, Member, Outcome, Turn, Turns};

pub(crate) const SEARCH: Search = Search {
    name: "holds",
    run,
    finds: &[
        Mutant::ConfirmedEntryFails,
        Mutant::FailsWithoutValue,
        Mutant::HoldIgnored,
        Mutant::HoldNotDurable,
        Mutant::ReplayedEntryFails,
        Mutant::SilentMemberHolds,
    ],
};

const MEMBERS: [usize; 3] = [0, 1, 2];
/// Anything may happen between this member's requests and its use of the responses. The others ask and act in one step.
const SLOW: usize = 0;
/// This member may be removed, or run 0.2.0.
const LAST: usize = 2;
const CONFIRMED: Option<Standing> = Some(Standing::Held(Hold::Confirmed));

fn run() -> Result<Explored, Counterexample> {
    let mut all = Explored::default();
    let ordering = Cluster::new(CompareResult::Greater);
    for start in [ordering.clone(), Cluster::new(CompareResult::Equal), ordering.confirmed_on_old_version()] {
        let explored = explore(start)?;
        all.states += explored.states;
        all.situations.extend(explored.situations);
    }
    Ok(all)
}

#[derive(Clone, Debug)]
enum Step {
    /// [`SLOW`] gets this peer's response.
    Ask(usize),
    /// The member's applier tries the entry, and asks its peers if it is blocked.
    Run {
        member: usize,
        is_cut_off: bool,
        is_confirmed: bool,
        has_decision: bool,
    },
    Restart(usize),
    /// Only this member's copy can be read from now on.
    Readable(Option<usize>),
    Commit(Decided),
    Remove,
    /// A member of 0.2.0 fails the entry once all members report a confirmed hold.
    OldMemberProposes,
}

/// The results of the real code, which all states of a search share.
#[derive(Clone)]
struct Shared(Rc<Turns>);

impl Hash for Shared {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

#[derive(Clone, Hash)]
struct Cluster {
    members: [Member; 3],
    readable: Option<usize>,
    /// What [`SLOW`] has heard since it last ran.
    heard: [Heard; 3],
    is_last_removed: bool,
    is_last_old: bool,
    proposed: BTreeSet<Decided>,
    /// The first decision in the log.
    decided: Option<Decided>,
    /// The outcome on the first member that applied the entry, which may have acknowledged it.
    outcome: Option<Outcome>,
    turns: Shared,
}

impl Cluster {
    fn new(relation: CompareResult) -> Self {
        Self {
            members: [Member::default(); 3],
            readable: None,
            heard: [Heard::Silent; 3],
            is_last_removed: false,
            is_last_old: false,
            proposed: BTreeSet::new(),
            decided: None,
            outcome: None,
            turns: Shared(Rc::new(Turns::new(relation))),
        }
    }

    /// The entry was acknowledged, a person confirmed its loss on 0.2.0, and two members were upgraded before the decision.
    fn confirmed_on_old_version(self) -> Self {
        let upgraded = Member { durable: Some(Hold::Confirmed), ..Member::default() }.restarted();
        let old = Member { shown: CONFIRMED, ..upgraded };
        Self {
            members: [upgraded, upgraded, old],
            is_last_old: true,
            outcome: Some(Outcome::Written),
            ..self
        }
    }

    fn member(&self, member: usize) -> Member {
        self.members.get(member).copied().unwrap_or_default()
    }

    fn set(&mut self, member: usize, state: Member) {
        self.members.iter_mut().skip(member).take(1).for_each(|member| *member = state);
    }

    fn is_removed(&self, member: usize) -> bool {
        self.is_last_removed && member == LAST
    }

    fn response(&self, peer: usize) -> Heard {
        let Member { shown, has_applied, .. } = self.member(peer);
        Heard::Response { has_copy: self.readable == Some(peer), has_applied, shown }
    }

    fn run(&mut self, turn: Turn) -> Result<(), String> {
        let ran = self.turns.0.take(turn)?;
        self.set(turn.own, ran.member);
        if turn.own == SLOW {
            self.heard = [Heard::Silent; 3];
        }
        self.proposed.extend(ran.proposal.filter(|_| self.decided.is_none()));
        if ran.member.shown == CONFIRMED {
            return Err(format!("member {} lets 0.2.0 fail the entry", turn.own));
        }
        match ran.outcome.map(|now| (*self.outcome.get_or_insert(now), now)) {
            Some((first, now)) if first != now => Err(format!(
                "an entry has one outcome: it was {first:?}, and is {now:?} on member {}",
                turn.own
            )),
            Some(_) | None => Ok(()),
        }
    }
}

impl State for Cluster {
    type Step = Step;

    fn steps(&self) -> Vec<Step> {
        let mut steps: Vec<_> = self.proposed.iter().copied().map(Step::Commit).collect();
        steps.extend(
            [None, Some(0), Some(1), Some(2)]
                .into_iter()
                .filter(|next| *next != self.readable)
                .map(Step::Readable),
        );
        if !self.is_last_old {
            steps.extend((!self.is_last_removed).then_some(Step::Remove));
        } else if self.members.iter().all(|member| member.shown == CONFIRMED) {
            steps.push(Step::OldMemberProposes);
        }
        for member in MEMBERS.into_iter().filter(|member| !(self.is_last_old && *member == LAST)) {
            let state = self.member(member);
            steps.extend((state != state.restarted()).then_some(Step::Restart(member)));
            if state.has_applied {
                continue;
            }
            if self.decided.is_some() {
                steps.push(Step::Run { member, is_cut_off: true, is_confirmed: false, has_decision: true });
            }
            for is_cut_off in [false, true].into_iter().take(if member == SLOW { 1 } else { 2 }) {
                steps.extend([false, true].map(|is_confirmed| Step::Run {
                    member,
                    is_cut_off,
                    is_confirmed,
                    has_decision: false,
                }));
            }
        }
        if !self.member(SLOW).has_applied {
            steps.extend(
                MEMBERS.into_iter().filter(|peer| *peer != SLOW && !self.is_removed(*peer)).map(Step::Ask),
            );
        }
        steps
    }

    fn take(&mut self, step: &Step) -> Result<(), String> {
        match *step {
            Step::Ask(peer) => {
                let response = self.response(peer);
                self.heard.iter_mut().skip(peer).take(1).for_each(|heard| *heard = response);
            }
            Step::Run { member, is_cut_off, is_confirmed, has_decision } => {
                let heard = MEMBERS.map(|peer| match peer {
                    _ if peer == member || self.is_removed(peer) => Heard::NoPeer,
                    _ if is_cut_off || self.is_removed(member) => Heard::Silent,
                    _ if member == SLOW => self.heard.get(peer).copied().unwrap_or(Heard::Silent),
                    _ => self.response(peer),
                });
                return self.run(Turn {
                    own: member,
                    member: self.member(member),
                    has_copy: self.readable == Some(member),
                    heard,
                    is_confirmed,
                    decision: self.decided.filter(|_| has_decision),
                });
            }
            Step::Restart(member) => {
                self.set(member, self.member(member).restarted());
                if member == SLOW {
                    self.heard = [Heard::Silent; 3];
                }
            }
            Step::Readable(member) => self.readable = member,
            Step::Commit(decided) => (self.decided, self.proposed) = (Some(decided), BTreeSet::new()),
            Step::Remove => {
                self.is_last_removed = true;
                self.heard.iter_mut().skip(LAST).for_each(|heard| *heard = Heard::Silent);
            }
            Step::OldMemberProposes => {
                self.proposed.extend(self.decided.is_none().then_some(Decided::ByChecksum))
            }
        }
        Ok(())
    }

    fn situations(&self) -> Vec<&'static str> {
        let any = |is_so: fn(&Member) -> bool| self.members.iter().any(is_so);
        let is_refused = any(|member| member.is_refused);
        let is_held = any(|member| member.held == Some(Hold::Unapplied));
        let is_written = self.outcome == Some(Outcome::Written);
        let situations = [
            ("failed", self.outcome == Some(Outcome::Failed)),
            ("failed with a readable copy", self.outcome == Some(Outcome::Failed) && self.readable.is_some()),
            ("applied by checksum", is_written && self.decided == Some(Decided::ByChecksum)),
            ("applied beside a hold", is_written && is_held),
            ("refused after it was applied", is_written && is_refused),
            ("refused after a removal", self.is_last_removed && is_refused),
            ("refused beside 0.2.0", self.is_last_old && is_refused),
            ("restarted before the decision", !self.proposed.is_empty() && any(|member| member.is_replaying)),
            (
                "stale response",
                self.heard
                    .iter()
                    .zip(MEMBERS)
                    .any(|(heard, peer)| ![Heard::Silent, self.response(peer)].contains(heard)),
            ),
        ];
        situations.into_iter().filter_map(|(name, is_so)| is_so.then_some(name)).collect()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_entry_that_waits_for_a_value_has_one_outcome() {
        let explored = super::run().unwrap_or_else(|found| panic!("{found}"));
        let expected = [
            "failed",
            "failed with a readable copy",
            "applied by checksum",
            "applied beside a hold",
            "refused after it was applied",
            "refused after a removal",
            "refused beside 0.2.0",
            "restarted before the decision",
            "stale response",
        ];
        assert_eq!(explored.situations, expected.into(), "in {} states", explored.states);
    }
}
