//! Gets an applier past an entry whose value it cannot read: with a peer's copy, with a peer's state, or with the cluster's decision.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use outrigger_core::applier::{Applier, Blocked};
use outrigger_core::event::ValueWait;
use outrigger_core::mvcc::{DeclareLoss, View};
use outrigger_core::state_machine::StateMachine;
use outrigger_core::types::{Index, MemberId};
use outrigger_core::values::{NoCopy, ValueId};
use outrigger_mutants::mutant;
use outrigger_storage::snapshot_store::{Hold, SnapshotStore, StoreError};

use super::board::{Board, Remedy, Standing, Waiting};
use super::decide::{Decision, Witness, decide};
use super::fetch::{Network, Poll, Reply};

/// The time between two steps while the applier waits.
pub const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The steps before a peer's state is requested, and between two proposals. A decision in the log arrives sooner.
const PATIENT_STEPS: usize = 10;
/// The steps after which another peer is asked for its state.
const STEPS_PER_SOURCE: usize = 100;

/// What follows a step.
#[derive(Debug)]
pub enum Next {
    /// The applier has its value: apply again.
    Apply,
    /// Tell the node, propose the decision if there is one, and apply again after [`RETRY_INTERVAL`].
    Wait(ValueWait, Option<DeclareLoss>),
}

/// The state of one wait.
#[derive(Debug, Default)]
struct Attempts {
    index: Index,
    repaired: Option<ValueId>,
    steps_behind: usize,
    steps_decided: usize,
}

/// See the module. It runs on the applier's thread, after the view was published.
#[derive(Debug)]
pub struct Unblocker {
    own: MemberId,
    store: SnapshotStore,
    /// The end of the WAL at the start.
    replayed: Index,
    holds: BTreeMap<Index, Hold>,
    attempts: Attempts,
}

impl Unblocker {
    /// For a member whose WAL ended at `replayed` when it started.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn new(own: MemberId, store: SnapshotStore, replayed: Index) -> Result<Self, StoreError> {
        let holds = store.holds()?;
        holds.iter().try_for_each(|(index, hold)| store.hold(*index, *hold))?;
        Ok(Self { own, store, replayed, holds, attempts: Attempts::default() })
    }

    /// Must follow each apply and install. Returns `None` unless the applier is blocked. Blocks for one round of requests.
    pub fn step<S: StateMachine<View = View>>(
        &mut self,
        applier: &mut Applier<S>,
        network: &dyn Network,
        board: &Board,
    ) -> Option<Next> {
        let index = applier.blocked().map_or(Index(0), |blocked| blocked.index);
        if self.attempts.index != index {
            self.attempts = Attempts { index, ..Attempts::default() };
            let mut findings = board.findings();
            (findings.waiting, findings.awaited, findings.remedy) = (None, None, None);
            findings.silent.clear();
        }
        let blocked = applier.blocked()?.clone();
        let wanted = blocked.value.as_ref().filter(|_| !self.holds.contains_key(&index));
        let poll = Poll::of(network, wanted);
        if let Some(id) = wanted
            && let Some(bytes) = fetched(&poll, id, network)
        {
            self.supply(applier, id, bytes);
            return Some(Next::Apply);
        }
        let is_own_damaged = wanted.is_none_or(|id| applier.view().copy_of(id) == Err(NoCopy::Lost));
        let is_confirmed = board.findings().confirmed_entry == Some(index);
        let decision = decide(
            self.standing(),
            &self.witnesses(&blocked, &poll),
            blocked.is_decided_by_checksums,
            is_confirmed,
        );
        let proposal = if is_own_damaged { self.carry_out(decision, &blocked, applier) } else { None };
        let mut findings = board.findings();
        findings.waiting = Some(Waiting { index, standing: self.standing() });
        findings.remedy = Some(match decision {
            Decision::Refuse => Remedy::Restore,
            _ if blocked.is_decided_by_checksums => Remedy::Confirm,
            Decision::Wait | Decision::Hold | Decision::Fail | Decision::ByChecksum => Remedy::Wait,
        });
        (findings.awaited, findings.silent) = (blocked.value, poll.silent());
        Some(Next::Wait(self.wait(&poll), proposal))
    }

    fn standing(&self) -> Standing {
        match self.holds.get(&self.attempts.index) {
            Some(Hold::Unapplied) => Standing::Held(Hold::Unapplied),
            // The version that wrote this hold failed the entry once all members reported it.
            Some(Hold::Confirmed) => Standing::Replaying,
            None if self.attempts.index <= self.replayed && !mutant!(ReplayedEntryFails) => {
                Standing::Replaying
            }
            None => Standing::Unapplied,
        }
    }

    /// Keeps the value in memory only if the disk does not take it or return it, because an entry may need many.
    fn supply<S: StateMachine<View = View>>(&mut self, applier: &mut Applier<S>, id: &ValueId, bytes: Bytes) {
        let is_repeated = self.attempts.repaired.replace(id.clone()).as_ref() == Some(id);
        let view = applier.view();
        if is_repeated
            || !view
                .live_value(id)
                .is_some_and(|value| self.store.values().repair(value.file, value.reference(), &bytes))
        {
            applier.supply(id.clone(), bytes);
        }
    }

    fn witnesses(&self, blocked: &Blocked, poll: &Poll) -> Vec<Witness> {
        let witness = |member| match poll.0.get(member) {
            None => Witness::Removed,
            Some(Reply::Silent) => Witness::Silent,
            Some(Reply::Responded(response)) => {
                let waiting = response
                    .waiting
                    .filter(|waiting| waiting.index == blocked.index && response.copy == Err(NoCopy::Lost));
                waiting.map_or(Witness::Undecided, |waiting| Witness::Waits(waiting.standing))
            }
        };
        // Also a member that joined later may have a state in which the entry was applied.
        let ahead = poll
            .responses()
            .filter(|(_, response)| response.applied >= blocked.index)
            .map(|_| Witness::Undecided);
        blocked.members.iter().filter(|member| **member != self.own).map(witness).chain(ahead).collect()
    }

    fn carry_out<S: StateMachine>(
        &mut self,
        decision: Decision,
        blocked: &Blocked,
        applier: &mut Applier<S>,
    ) -> Option<DeclareLoss> {
        let index = blocked.index;
        match decision {
            Decision::Wait | Decision::Refuse => None,
            Decision::Hold => {
                let hold = Hold::Unapplied;
                // If the write fails, the next step tries again.
                if self.standing() != Standing::Held(hold)
                    && (mutant!(HoldNotDurable) || self.store.hold(index, hold).is_ok())
                {
                    self.holds.insert(index, hold);
                    applier.hold(index);
                }
                None
            }
            Decision::Fail | Decision::ByChecksum => {
                self.attempts.steps_decided += 1;
                (self.attempts.steps_decided % PATIENT_STEPS == 1).then(|| DeclareLoss {
                    lost: blocked.value.iter().cloned().map(Into::into).collect(),
                    found: Vec::new(),
                    entry: index.0,
                    by_checksum: decision == Decision::ByChecksum,
                })
            }
        }
    }

    fn wait(&mut self, poll: &Poll) -> ValueWait {
        let index = self.attempts.index;
        let ahead: Vec<_> = poll
            .responses()
            .filter(|(_, response)| response.applied >= index)
            .map(|(peer, _)| peer)
            .collect();
        self.attempts.steps_behind += usize::from(!ahead.is_empty());
        let turn = self
            .attempts
            .steps_behind
            .checked_sub(PATIENT_STEPS)
            .and_then(|steps| (steps / STEPS_PER_SOURCE).checked_rem(ahead.len()));
        let waiting = poll.responses().filter(|(_, response)| response.waiting.is_some());
        ValueWait {
            index,
            source: turn.and_then(|turn| ahead.get(turn).copied()),
            waiting_peers: waiting.map(|(peer, _)| peer).collect(),
        }
    }
}

fn fetched(poll: &Poll, id: &ValueId, network: &dyn Network) -> Option<Bytes> {
    let fetched = poll.value();
    network.report(id, &"the applier cannot read it", fetched.clone().map(drop));
    fetched.ok()
}
