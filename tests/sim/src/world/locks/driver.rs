//! Runs the server's state machine for `Lock` and `Campaign` calls, with the proposals, reads and views of a simulated member.

use bytes::Bytes;
use outrigger_core::applier::Output;
use outrigger_core::error::Refusal;
use outrigger_core::lock::{Call, Failure, Input, Step, point};
use outrigger_core::mvcc::{Answer, Range, View};
use outrigger_core::types::{ClusterId, MemberId, Revision};

use super::{CALLER, Event, ROUND};
use crate::observation::{LockFact, Locked, Observation};
use crate::world::end::Ending;
use crate::world::event::{At, Happening};
use crate::world::process::{NodeInput, Process};
use crate::world::{MS, Time, World};

/// The server's pause before it repeats a step.
const RETRY: Time = 100 * MS;

/// The server's task for one call.
#[derive(Debug)]
pub(super) struct Task {
    call: Call,
    lease: i64,
    node: Node,
    /// Identifies the step in flight, so that the result of an interrupted one is ignored.
    ticket: u64,
    is_canceled: bool,
    /// The create revision of its key, once it has joined.
    created: Option<Revision>,
    /// While it waits for a deletion, the revision up to which there was none.
    watched: Option<Revision>,
}

/// A call ends with the node that took it, and a process can run several nodes in turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Node {
    at: At,
    cluster: ClusterId,
    member: MemberId,
    boot: u64,
}

/// Why a task runs again.
#[derive(Debug)]
pub(in crate::world) enum Resumed {
    /// It is new, or was interrupted.
    Start,
    Applied(Answer),
    /// It reads the view that its member has by then.
    Read,
    Woken,
    Refused(Refusal),
}

impl Task {
    pub(super) const fn is_waiting(&self) -> bool {
        self.watched.is_some()
    }
}

impl World {
    fn node_of(&self, pod: u8) -> Option<Node> {
        let process = self.process(pod)?;
        let running = process.running()?;
        Some(Node { at: process.at, cluster: running.cluster, member: running.own.id, boot: running.boot })
    }

    /// Starts a call, and returns its number; `None` if the pod runs no node.
    pub(super) fn spawn_lock_call(&mut self, pod: u8, lease: i64, call: Call) -> Option<u64> {
        self.forget_dead_lock_calls();
        let (node, ticket) = (self.node_of(pod)?, self.next_ticket());
        let task = Task { call, lease, node, ticket, is_canceled: false, created: None, watched: None };
        self.locks.calls.insert(ticket, task);
        self.resume_soon(ticket, Resumed::Start);
        Some(ticket)
    }

    pub(super) fn forget_dead_lock_calls(&mut self) {
        let mut calls = std::mem::take(&mut self.locks.calls);
        let before = calls.len();
        calls.retain(|_, task| self.node_of(task.node.at.pod) == Some(task.node));
        self.coverage.add("lock call ended with its process", (before - calls.len()) as u64);
        self.locks.calls = calls;
    }

    pub(super) fn cancel_lock_call(&mut self, call: u64) {
        let ticket = self.next_ticket();
        let Some(task) = self.locks.calls.get_mut(&call) else { return };
        task.is_canceled = true;
        if task.call.is_interruptible() {
            (task.ticket, task.watched) = (ticket, None);
            self.resume_soon(ticket, Resumed::Start);
        }
    }

    pub(in crate::world) fn lock_proposal_answered(&mut self, ticket: u64, outcome: Result<Output, Refusal>) {
        let with = match outcome {
            _ if ticket == 0 => return,
            Ok(Output::Kv(answer)) => Resumed::Applied(answer),
            Ok(Output::Opaque(_) | Output::Duplicate) => Resumed::Refused(Refusal::OutcomeUnknown),
            Err(refusal) => Resumed::Refused(refusal),
        };
        self.resume_soon(ticket, with);
    }

    pub(in crate::world) fn lock_read_answered(&mut self, ticket: u64, outcome: Result<(), Refusal>) {
        self.resume_soon(ticket, outcome.map_or_else(Resumed::Refused, |()| Resumed::Read));
    }

    /// Wakes the calls of a process for which its view has a deletion.
    pub(in crate::world) fn wake_lock_calls(&mut self, at: At, view: &View) {
        let mut woken = Vec::new();
        let is_due = |task: &&mut Task| task.watched.is_some_and(|seen| seen < view.revision());
        for task in self.locks.calls.values_mut().filter(|task| task.node.at == at).filter(is_due) {
            task.watched = Some(view.revision());
            if let Step::AwaitDeletion { keys, after } = task.call.step()
                && keys.into_iter().any(|key| is_deleted_after(view, key, after))
            {
                task.watched = None;
                woken.push(task.ticket);
            }
        }
        for ticket in woken {
            self.resume_soon(ticket, Resumed::Woken);
        }
    }

    fn next_ticket(&mut self) -> u64 {
        self.locks.last_ticket += 1;
        self.locks.last_ticket
    }

    /// Some tasks run late, as on a busy runtime, so that other calls overtake them.
    fn resume_soon(&mut self, ticket: u64, with: Resumed) {
        let longest = if self.locks.random.chance(250) { 2 * ROUND } else { MS };
        self.lock_event_within(longest, Event::Resume { ticket, with: Box::new(with) });
    }

    pub(super) fn resume_lock_call(&mut self, ticket: u64, with: Box<Resumed>) {
        self.forget_dead_lock_calls();
        let Some((&call, task)) = self.locks.calls.iter().find(|(_, task)| task.ticket == ticket) else {
            return;
        };
        let pod = task.node.at.pod;
        if let Some(until) = self.pod(pod).map(|pod| pod.paused_until).filter(|until| *until > self.now) {
            return self.at(until, Happening::Locks(Event::Resume { ticket, with }));
        }
        self.with_process(pod, |world, process| world.run_lock_task(process, call, *with));
    }

    fn run_lock_task(&mut self, process: &mut Process, call: u64, with: Resumed) -> Ending {
        let (Some(running), Some(mut task)) = (process.running(), self.locks.calls.remove(&call)) else {
            return Ending::GoesOn;
        };
        let handled = match with {
            Resumed::Start => Ok(()),
            Resumed::Applied(answer) => task.call.handle(Input::Applied(answer)),
            Resumed::Read => task.call.handle(Input::View(&running.view)),
            Resumed::Woken => task.call.handle(Input::Woken),
            // The node is stopping, so the call cannot clean up.
            Resumed::Refused(Refusal::Stopped) => return Ending::GoesOn,
            Resumed::Refused(refusal) => task.call.handle(Input::Refused(refusal)),
        };
        if handled == Err(Failure::Mismatched) {
            self.broken("a lock call gets the results of its steps", format!("{task:?}"));
        }
        task.created = task.created.or(task.call.entry().map(|entry| entry.created));
        if task.is_canceled && task.call.is_interruptible() {
            task.call.abort();
        }
        self.tell(Some(process.at), || format!("lock call {call}: {handled:?}, {:?}", task.call), call);
        self.take_lock_step(process, call, task)
    }

    fn take_lock_step(&mut self, process: &mut Process, call: u64, mut task: Task) -> Ending {
        let ticket = self.next_ticket();
        task.ticket = ticket;
        let mut ending = Ending::GoesOn;
        match task.call.step() {
            Step::Propose(op) | Step::Leave(op) => {
                if task.call.is_interruptible() {
                    self.coverage.note("lock key written again before a grant");
                }
                ending = self.propose_for_lock(process, op, ticket);
            }
            Step::ReadLocal(_) => self.resume_soon(ticket, Resumed::Read),
            Step::ReadLinearizable => {
                ending = self.node_inputs(process, [NodeInput::Read { caller: (CALLER, ticket) }]);
            }
            Step::AwaitDeletion { after, .. } => task.watched = Some(after),
            Step::Pause => {
                self.coverage.note("lock step repeated");
                self.after(RETRY, Happening::Locks(Event::Resume { ticket, with: Box::new(Resumed::Woken) }));
            }
            Step::Respond(grant) => {
                let has_waited = grant.waited_until.is_some();
                self.coverage.note(if has_waited {
                    "lock granted after a wait"
                } else {
                    "lock granted at once"
                });
                self.see_lock_call(&task, LockFact::Granted);
                self.lock_granted(task.lease, grant.entry);
                return ending;
            }
            Step::Done => {
                self.see_lock_call(&task, LockFact::GivenUp);
                return ending;
            }
        }
        self.locks.calls.insert(call, task);
        ending
    }

    fn see_lock_call(&mut self, task: &Task, what: LockFact) {
        if let Some(created) = task.created {
            self.observe(task.node.cluster, &Observation::Locked(Locked { created, what }));
        }
    }
}

/// Whether a key that existed at revision `after` was deleted since.
fn is_deleted_after(view: &View, key: Bytes, after: Revision) -> bool {
    let older =
        Range { range: point(key), max_create_revision: after.0, keys_only: true, ..Range::default() };
    view.range(&older).is_ok_and(|found| found.kvs.is_empty())
}
