//! One `Lock` or `Campaign` call as a state machine. Its driver carries out [`Call::step`] and passes the result to [`Call::handle`].
//!
//! The calls of one session share its key, and they can overlap: a client retries on another member while its first call still cleans
//! up. Once any of them is granted, none may delete the key. Three rules ensure that, of which etcd has none:
//!
//! 1. Every call writes the key when it joins, and deletes it only if that write is still the last one.
//! 2. A call deletes the key only if it created it, or saw another key ahead of it.
//! 3. A call is granted only if its own write is the last one in a view in which the key is first. Otherwise it writes the key again.
//!
//! By 1 and 3, no call that joined before that view can delete the key. A call that joins later finds the key first, so 2 stops it.
//! This holds for a view of any age, so an uncontended call needs no linearizable read.

use bytes::Bytes;
use outrigger_mutants::mutant;

use super::queue::{self, Entry, Queue};
use crate::error::Refusal;
use crate::mvcc::{Answer, KvOp, KvRefusal, OpAnswer, Range, View};
use crate::types::Revision;

/// A call, from its request until it is granted or has cleaned up.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Call {
    queue: Queue,
    stage: Stage,
    /// Whether it saw another key ahead of its own.
    has_waited: bool,
    /// Whether it pauses before it repeats a refused step.
    is_paused: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Stage {
    Joining { key: Bytes, lease: i64, value: Option<Bytes> },
    Reading(Entry),
    Waiting { entry: Entry, ahead: Bytes, seen: Revision },
    Confirming(Entry),
    Keeping(Entry),
    Granted(Grant),
    Leaving(Entry),
    Done,
}

/// What the driver does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Propose this as the caller; then [`Input::Applied`].
    Propose(KvOp),
    /// Take the member's view, which has every write that the call was answered for; then [`Input::View`], which scans this range.
    ReadLocal(Range),
    /// Take a linearizable view; then [`Input::View`].
    ReadLinearizable,
    /// Wait for a deletion; then [`Input::Woken`]. Waking early is harmless.
    AwaitDeletion {
        /// Either of these keys.
        keys: [Bytes; 2],
        /// Only later revisions count.
        after: Revision,
    },
    /// Wait before a retry; then [`Input::Woken`].
    Pause,
    /// Tell the caller that it holds the lock or leads. This ends the call.
    Respond(Grant),
    /// Propose this whatever the caller's permissions are now, because the key would block the queue; then [`Input::Applied`].
    Leave(KvOp),
    /// Nothing is left to do.
    Done,
}

/// The result of a [`Step`].
#[derive(Debug)]
pub enum Input<'a> {
    /// The proposal was applied.
    Applied(Answer),
    /// The view to read.
    View(&'a View),
    /// The wait is over.
    Woken,
    /// The node refused the step. A proposal may still be applied.
    Refused(Refusal),
}

/// What a successful call responds with.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Grant {
    /// The session's key.
    pub entry: Entry,
    /// If the call had to wait, the revision in which it was confirmed to be first.
    pub waited_until: Option<Revision>,
}

/// Why a call fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The key was deleted: the session ended, or another of its calls left.
    #[error("the session's key was deleted")]
    Expired,
    /// The keyspace refused a command.
    #[error(transparent)]
    Kv(#[from] KvRefusal),
    /// The node refused a step.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The input does not belong to the step: a bug in the driver.
    #[error("the input does not match the step")]
    Mismatched,
}

impl Call {
    /// A call of the session with this lease. `Campaign` has a value; `Lock` leaves the key's value as it is.
    #[must_use]
    pub fn new(queue: Queue, lease: i64, value: Option<Bytes>) -> Self {
        let stage = Stage::Joining { key: queue.key(lease), lease, value };
        Self { queue, stage, has_waited: false, is_paused: false }
    }

    /// What to do next.
    #[must_use]
    pub fn step(&self) -> Step {
        if self.is_paused {
            return Step::Pause;
        }
        match &self.stage {
            Stage::Joining { key, lease, value } => {
                Step::Propose(queue::join(key.clone(), *lease, value.clone()))
            }
            Stage::Reading(entry) => Step::ReadLocal(self.queue.ahead_of(entry)),
            Stage::Waiting { entry, ahead, seen } => {
                Step::AwaitDeletion { keys: [ahead.clone(), entry.key.clone()], after: *seen }
            }
            Stage::Confirming(_) => Step::ReadLinearizable,
            Stage::Keeping(entry) => Step::Propose(entry.keep()),
            Stage::Granted(grant) => Step::Respond(grant.clone()),
            Stage::Leaving(entry) => Step::Leave(entry.leave()),
            Stage::Done => Step::Done,
        }
    }

    /// The session's key, from the time that the call has joined until it is done.
    #[must_use]
    pub const fn entry(&self) -> Option<&Entry> {
        match &self.stage {
            Stage::Joining { .. } | Stage::Done => None,
            Stage::Reading(entry)
            | Stage::Waiting { entry, .. }
            | Stage::Confirming(entry)
            | Stage::Keeping(entry)
            | Stage::Granted(Grant { entry, .. })
            | Stage::Leaving(entry) => Some(entry),
        }
    }

    /// Whether a cancellation may interrupt the step. The join and the first read must finish: they decide whether to delete the key.
    #[must_use]
    pub const fn is_interruptible(&self) -> bool {
        match self.stage {
            Stage::Joining { .. } | Stage::Leaving(_) | Stage::Done => false,
            Stage::Reading(_) => self.has_waited,
            Stage::Waiting { .. } | Stage::Confirming(_) | Stage::Keeping(_) | Stage::Granted(_) => true,
        }
    }

    /// Gives up the call, because it was canceled or has failed. Only the steps that clean up remain.
    pub fn abort(&mut self) {
        let own = self.entry().filter(|entry| entry.is_new() || self.has_waited);
        self.stage = own.cloned().map_or(Stage::Done, Stage::Leaving);
        self.is_paused = false;
    }

    /// Takes the result of the step.
    ///
    /// # Errors
    /// The caller's error. The call is then aborted.
    pub fn handle(&mut self, input: Input<'_>) -> Result<(), Failure> {
        let handled = self.advance(input);
        match handled {
            Ok(()) => {}
            Err(Failure::Expired) => self.stage = Stage::Done,
            Err(Failure::Kv(_) | Failure::Refused(_) | Failure::Mismatched) => self.abort(),
        }
        handled
    }

    fn advance(&mut self, input: Input<'_>) -> Result<(), Failure> {
        match (&self.stage, input) {
            (_, Input::Woken) if self.is_paused => self.is_paused = false,
            (Stage::Joining { key, .. }, Input::Applied(Answer { revision, result })) => {
                let entry = Entry::joined(key.clone(), Revision(revision), result?);
                self.stage = Stage::Reading(entry.ok_or(Failure::Mismatched)?);
            }
            (Stage::Reading(entry), Input::View(view)) => {
                self.stage = self.after_read(entry, view)?;
                self.has_waited |= matches!(self.stage, Stage::Waiting { .. });
            }
            (Stage::Waiting { entry, .. }, Input::Woken) => self.stage = Stage::Reading(entry.clone()),
            (Stage::Confirming(entry), Input::View(view)) => self.stage = self.grant_or_keep(entry, view)?,
            (Stage::Keeping(entry), Input::Applied(Answer { revision, result })) => {
                if !matches!(result?, OpAnswer::Txn { succeeded: true, .. }) {
                    return Err(Failure::Expired);
                }
                self.stage = self.granted(entry, Revision(revision));
            }
            (Stage::Leaving(_), Input::Applied(Answer { result: Ok(_), .. }))
            | (Stage::Leaving(_), Input::Refused(Refusal::Stopped)) => self.stage = Stage::Done,
            (Stage::Leaving(_), Input::Applied(_) | Input::Refused(_)) => self.is_paused = true,
            // A call that is first outlasts an election.
            (Stage::Confirming(_) | Stage::Keeping(_), Input::Refused(why)) if why != Refusal::Stopped => {
                self.is_paused = true;
            }
            (_, Input::Refused(refusal)) => return Err(refusal.into()),
            (_, Input::Applied(_) | Input::View(_) | Input::Woken) => return Err(Failure::Mismatched),
        }
        Ok(())
    }

    /// A local view is enough to find the key first, because no older key can appear.
    fn after_read(&self, entry: &Entry, view: &View) -> Result<Stage, Failure> {
        entry.last_written(view)?.ok_or(Failure::Expired)?;
        Ok(match view.range(&self.queue.ahead_of(entry))?.kvs.into_iter().next() {
            Some(ahead) => Stage::Waiting { entry: entry.clone(), ahead: ahead.key, seen: view.revision() },
            // The member may lag, and the session may have ended during the wait.
            None if self.has_waited => Stage::Confirming(entry.clone()),
            None if mutant!(LockToldUnprotected) => self.granted(entry, view.revision()),
            None => self.grant_or_keep(entry, view)?,
        })
    }

    /// Rule 3, for a view in which no key is ahead of the entry.
    fn grant_or_keep(&self, entry: &Entry, view: &View) -> Result<Stage, Failure> {
        let is_own = entry.last_written(view)?.ok_or(Failure::Expired)? == entry.written;
        Ok(if is_own { self.granted(entry, view.revision()) } else { Stage::Keeping(entry.clone()) })
    }

    fn granted(&self, entry: &Entry, revision: Revision) -> Stage {
        Stage::Granted(Grant { entry: entry.clone(), waited_until: self.has_waited.then_some(revision) })
    }
}
