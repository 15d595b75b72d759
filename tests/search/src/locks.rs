//! The lock queue: the server's [`Call`] on a real keyspace, with overlapping calls, cancellations, lagging views and late proposals.
//!
//! An owner holds the lock at the start. A proposal is applied and answered in one step, at any time; a late response is the same as
//! a late next step. A local read gets any view that is not older than what the call has seen.
//!
//! The rules:
//! - Only the oldest key is granted, so no two sessions hold the lock.
//! - Only an unlock, a resignation or the end of the lease deletes a key that was granted.
//! - A session whose only call has joined and then gives up leaves no key.
//! - A call waits only for a key that is ahead of its own.

mod log;

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use std::rc::Rc;

use bytes::Bytes;
use outrigger_core::error::Refusal;
use outrigger_core::lock::{self, Call, Failure, Input, Queue, Step};
use outrigger_core::mvcc::{Answer, KvOp, LeaseGrant, LeaseRevoke};
use outrigger_core::types::Revision;
use outrigger_mutants::Mutant;

use crate::explore::{State, explore};
use crate::{Counterexample, Explored, Search};
use log::{Log, Version};

pub(crate) const SEARCH: Search = Search { name: "locks", run, finds: &[Mutant::LockToldUnprotected] };

/// The leases of the sessions.
const OWNER: i64 = 1;
const SESSION: i64 = 2;
const RIVAL: i64 = 3;

/// The bounds of one search. All of them at once would give too many states.
#[derive(Clone, Copy)]
struct Bounds {
    /// The session of each call.
    calls: &'static [i64],
    /// Whether the calls are `Campaign` and `Resign`, or `Lock` and `Unlock`.
    is_election: bool,
    /// How many steps may be refused or time out.
    refusals: u8,
    /// How often a session other than the owner may release the lock or lose its lease.
    releases: u8,
}

const BOUNDS: [Bounds; 4] = [
    Bounds { calls: &[SESSION, SESSION], is_election: false, refusals: 2, releases: 1 },
    Bounds { calls: &[SESSION, SESSION, RIVAL], is_election: true, refusals: 0, releases: 1 },
    Bounds { calls: &[SESSION, RIVAL], is_election: false, refusals: 1, releases: 2 },
    Bounds { calls: &[SESSION, SESSION, SESSION], is_election: false, refusals: 0, releases: 1 },
];

fn run() -> Result<Explored, Counterexample> {
    let mut all = Explored::default();
    for bounds in BOUNDS {
        let explored = explore(Locks::new(bounds))?;
        all.states += explored.states;
        all.situations.extend(explored.situations);
    }
    Ok(all)
}

fn queue() -> Queue {
    Queue::of(b"n")
}

/// A call that has not ended.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Running {
    call: Call,
    lease: i64,
    /// The newest revision that it has seen; `None` before it joins and after it has given up.
    seen: Option<Revision>,
}

#[derive(Clone)]
struct Locks {
    log: Rc<Log>,
    /// What is left of the bounds.
    bounds: Bounds,
    calls: Vec<Option<Running>>,
    /// Calls as they were when their proposal timed out or was interrupted. It may still be applied.
    late: Vec<Call>,
    /// The create revisions of the keys that were granted and still exist.
    held: BTreeSet<Revision>,
    /// Those of the keys that a call deleted.
    deleted: BTreeSet<Revision>,
    /// What the last step did.
    situation: Option<&'static str>,
}

#[derive(Clone, Copy, Debug)]
enum Action {
    /// The call's step succeeds.
    Run(usize),
    /// The call reads its member's view, which is at this revision.
    Read(usize, Revision),
    Refuse(usize),
    Cancel(usize),
    ApplyLate(usize),
    /// The session with this lease unlocks or resigns.
    Release(i64),
    EndLease(i64),
}

impl Hash for Locks {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let oldest = self.calls.iter().flatten().filter_map(|running| running.seen).min();
        let oldest = oldest.unwrap_or(self.log.newest.view.revision());
        self.log.since(oldest).for_each(|version| version.digest.hash(hasher));
        (self.bounds.refusals, self.bounds.releases, self.situation).hash(hasher);
        (&self.calls, &self.late, &self.held, &self.deleted).hash(hasher);
    }
}

impl State for Locks {
    type Step = Action;

    fn steps(&self) -> Vec<Action> {
        let mut actions: Vec<Action> = (0..self.late.len()).map(Action::ApplyLate).collect();
        for (index, running) in self.calls.iter().enumerate() {
            // Equal calls take turns in one order only.
            let is_repeat = self.calls.iter().take(index).any(|earlier| earlier == running);
            if let Some(running) = running.as_ref().filter(|_| !is_repeat) {
                self.add_actions(index, running, &mut actions);
            }
        }
        for kv in &self.log.newest.keys {
            let may_release = self.bounds.releases > 0;
            if kv.lease == OWNER || may_release && self.held.contains(&Revision(kv.create_revision)) {
                actions.push(Action::Release(kv.lease));
            }
            if kv.lease != OWNER && may_release {
                actions.push(Action::EndLease(kv.lease));
            }
        }
        actions
    }

    fn take(&mut self, action: &Action) -> Result<(), String> {
        self.situation = None;
        match *action {
            Action::Run(index) | Action::Read(index, _) | Action::Refuse(index) | Action::Cancel(index) => {
                let running = self.calls.get_mut(index).and_then(Option::take).ok_or("no such call")?;
                let running = self.advance(running, *action)?;
                *self.calls.get_mut(index).ok_or("no such call")? = running;
            }
            Action::ApplyLate(index) => {
                if let Step::Propose(op) | Step::Leave(op) = self.late.remove(index).step() {
                    self.situation = Some("late proposal");
                    self.apply_for_call(op);
                }
            }
            Action::Release(lease) => {
                let key = queue().key(lease);
                let created = self.log.newest.keys.iter().find(|kv| kv.key == key).ok_or("no such key")?;
                let resign = lock::resign(key.clone(), Revision(created.create_revision));
                self.release(lease, if self.bounds.is_election { resign } else { lock::unlock(key) });
            }
            Action::EndLease(id) => self.release(id, KvOp::LeaseRevoke(LeaseRevoke { id })),
        }
        match self.held.intersection(&self.deleted).next() {
            Some(created) => Err(format!("the key of revision {created} was granted, and a call deleted it")),
            None if self.held.len() > 1 => Err("two sessions hold the lock".to_owned()),
            None => Ok(()),
        }
    }

    fn situations(&self) -> Vec<&'static str> {
        self.situation.into_iter().collect()
    }
}

impl Locks {
    fn new(bounds: Bounds) -> Self {
        let mut log = Log::new(queue());
        for id in [OWNER, SESSION, RIVAL] {
            Log::append(&mut log, KvOp::LeaseGrant(LeaseGrant { id, ttl_seconds: 60 }));
        }
        let call = |lease| Call::new(queue(), lease, bounds.is_election.then(|| Bytes::from_static(b"v")));
        if let Step::Propose(join) = call(OWNER).step() {
            Log::append(&mut log, join);
        }
        let held = BTreeSet::from([log.newest.view.revision()]);
        let calls = bounds.calls.iter().map(|&lease| Some(Running { call: call(lease), lease, seen: None }));
        let (late, deleted) = (Vec::new(), BTreeSet::new());
        Self { log, bounds, calls: calls.collect(), late, held, deleted, situation: None }
    }

    fn add_actions(&self, index: usize, running: &Running, actions: &mut Vec<Action>) {
        let step = running.call.step();
        match &step {
            Step::ReadLocal(_) => {
                let views = self.log.since(running.seen.unwrap_or_default());
                actions.extend(views.map(|version| Action::Read(index, version.view.revision())));
            }
            Step::AwaitDeletion { keys, after } if self.first_deletion(keys, *after).is_none() => {}
            Step::Propose(_)
            | Step::ReadLinearizable
            | Step::AwaitDeletion { .. }
            | Step::Pause
            | Step::Respond(_)
            | Step::Leave(_)
            | Step::Done => actions.push(Action::Run(index)),
        }
        if self.bounds.refusals > 0 && !matches!(step, Step::Pause | Step::Respond(_)) {
            actions.push(Action::Refuse(index));
        }
        // An earlier cancellation takes effect at the first such step.
        if running.call.is_interruptible() {
            actions.push(Action::Cancel(index));
        }
    }

    /// The first revision after `after` in which one of the keys does not exist.
    fn first_deletion(&self, keys: &[Bytes], after: Revision) -> Option<Revision> {
        let has_all = |version: &Version| keys.iter().all(|key| version.keys.iter().any(|kv| kv.key == key));
        self.log.since(Revision(after.0 + 1)).find(|it| !has_all(it)).map(|it| it.view.revision())
    }

    /// Returns the call unless it has ended.
    fn advance(&mut self, mut running: Running, action: Action) -> Result<Option<Running>, String> {
        let (before, log) = (running.call.clone(), Rc::clone(&self.log));
        let Running { call, seen, .. } = &mut running;
        let handled = match (action, before.step()) {
            (Action::Cancel(_) | Action::Refuse(_), step) => {
                if matches!(step, Step::Propose(_) | Step::Leave(_)) {
                    self.late.push(before.clone());
                }
                if matches!(action, Action::Refuse(_)) {
                    self.bounds.refusals -= 1;
                    call.handle(Input::Refused(Refusal::Timeout))
                } else {
                    call.abort();
                    Ok(())
                }
            }
            (Action::Read(_, revision), _) => {
                *seen = Some(revision);
                self.situation = (revision < log.newest.view.revision()).then_some("lagging view");
                call.handle(Input::View(&log.since(revision).next().ok_or("no such view")?.view))
            }
            (_, Step::Propose(op) | Step::Leave(op)) => {
                let answer = self.apply_for_call(op);
                *seen = Some(Revision(answer.revision));
                call.handle(Input::Applied(answer))
            }
            (_, Step::ReadLinearizable) => call.handle(Input::View(&log.newest.view)),
            (_, Step::AwaitDeletion { keys, after }) => {
                *seen = self.first_deletion(&keys, after);
                call.handle(Input::Woken)
            }
            (_, Step::Pause) => call.handle(Input::Woken),
            (_, Step::Respond(grant)) => return self.grant(&grant).map(|()| None),
            (_, Step::ReadLocal(_) | Step::Done) => Err(Failure::Mismatched),
        };
        match handled {
            Err(Failure::Mismatched) => return Err(format!("{before:?} did not expect {action:?}")),
            Err(Failure::Expired) => self.situation = Some("key deleted under a call"),
            Ok(()) | Err(Failure::Kv(_) | Failure::Refused(_)) => {}
        }
        self.check_next_step(running, &before)
    }

    fn check_next_step(&mut self, mut running: Running, before: &Call) -> Result<Option<Running>, String> {
        let created = before.entry().map(|entry| entry.created);
        match running.call.step() {
            Step::Done => {
                let is_alone = self.bounds.calls.iter().filter(|lease| **lease == running.lease).count() == 1;
                if is_alone && created.is_some_and(|created| self.log.newest.has(created)) {
                    return Err(format!(
                        "the only call of session {} gave up and left its key",
                        running.lease
                    ));
                }
                return Ok(None);
            }
            Step::AwaitDeletion { keys: [ahead, _], after } => {
                let keys = &self.log.since(after).next().ok_or("no such view")?.keys;
                if !keys.iter().any(|kv| kv.key == ahead && Some(Revision(kv.create_revision)) < created) {
                    return Err(format!("session {} waits for a key that is not ahead", running.lease));
                }
            }
            Step::ReadLocal(_) => {}
            step @ (Step::Propose(_)
            | Step::ReadLinearizable
            | Step::Pause
            | Step::Respond(_)
            | Step::Leave(_)) => {
                if matches!((before.step(), step), (Step::ReadLocal(_), Step::Propose(_))) {
                    self.situation = Some("first at once, after another call's write");
                }
                // It reads no local view again, so the older views make no difference.
                running.seen = None;
            }
        }
        Ok(Some(running))
    }

    fn grant(&mut self, grant: &lock::Grant) -> Result<(), String> {
        let created = grant.entry.created;
        if self.deleted.contains(&created) {
            return Err(format!("a call deleted the key of revision {created}, and another was granted it"));
        }
        if !self.log.newest.has(created) {
            // The response is slower than the release.
            self.situation = Some("granted after a release");
            return Ok(());
        }
        if self.log.newest.keys.first().is_some_and(|first| first.create_revision != created.0) {
            return Err(format!("the key of revision {created} was granted behind an older key"));
        }
        self.held.insert(created);
        self.situation =
            Some(if grant.waited_until.is_some() { "granted after a wait" } else { "granted at once" });
        Ok(())
    }

    fn apply_for_call(&mut self, op: KvOp) -> Answer {
        let before = Rc::clone(&self.log.newest);
        let answer = Log::append(&mut self.log, op);
        for created in before.keys.iter().map(|kv| Revision(kv.create_revision)) {
            if !self.log.newest.has(created) {
                self.situation = Some("canceled call deleted its key");
                self.deleted.insert(created);
            }
        }
        answer
    }

    fn release(&mut self, lease: i64, op: KvOp) {
        self.bounds.releases -= u8::from(lease != OWNER);
        Log::append(&mut self.log, op);
        self.held.retain(|created| self.log.newest.has(*created));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_has_one_holder_until_it_is_released() {
        let explored = run().unwrap_or_else(|found| panic!("{found}"));
        let situations = [
            "canceled call deleted its key",
            "first at once, after another call's write",
            "granted after a release",
            "granted after a wait",
            "granted at once",
            "key deleted under a call",
            "lagging view",
            "late proposal",
        ];
        assert_eq!(explored.situations, situations.into());
    }
}
