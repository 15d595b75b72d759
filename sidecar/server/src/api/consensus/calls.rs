//! Who waits at this member for what its application makes of a command.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::FutureExt as _;
use outrigger_core::app_log::Caller;
use outrigger_core::types::MemberId;
use outrigger_proto::v1::ProposeResponse;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::api::etcd::limits::unread;
use crate::net::listener::Requests;

/// Calls that may wait at once (docs/reference/limits.md).
const MAX_CALLS: usize = 16_384;
/// A result up to this size is covered by what its proposal or its response counts.
pub(super) const SMALL_RESULT_BYTES: usize = 256;

/// What became of a committed command here.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Outcome {
    /// The application's result.
    Answered(ProposeResponse),
    /// The application has applied it, and its result is gone.
    Lost,
    /// An administrator skipped it.
    Skipped,
}

#[derive(Debug)]
struct Waiting {
    caller: oneshot::Sender<Outcome>,
    /// The member that proposes the command.
    member: MemberId,
    /// The command's number, once it is committed.
    number: Option<u64>,
    /// Where its result counts as unread.
    connection: Option<Requests>,
}

#[derive(Debug, Default)]
struct Table {
    last: u64,
    waiting: HashMap<u64, Waiting>,
    /// The newest stream of the application began after this command.
    resumed_after: u64,
}

/// The calls that wait.
#[derive(Debug)]
pub(super) struct Calls(Mutex<Table>);

/// One of them; it waits for as long as this lives.
#[derive(Debug)]
pub(super) struct Call {
    calls: Arc<Calls>,
    pub(super) number: u64,
    outcome: oneshot::Receiver<Outcome>,
}

impl Calls {
    /// `first` is drawn at random by each process, so that no command of a former one finds a caller here.
    pub(super) fn new(first: u64) -> Self {
        Self(Mutex::new(Table { last: first, ..Table::default() }))
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        // A panic leaves no change half done, so a poisoned lock can be used.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a call for a command of this member; `None` if too many wait already.
    pub(super) fn begin(self: &Arc<Self>, member: MemberId, connection: Option<Requests>) -> Option<Call> {
        let (caller, outcome) = oneshot::channel();
        let mut table = self.table();
        if table.waiting.len() >= MAX_CALLS {
            return None;
        }
        table.last = table.last.wrapping_add(1);
        let number = table.last;
        table.waiting.insert(number, Waiting { caller, member, number: None, connection });
        drop(table);
        Some(Call { calls: Arc::clone(self), number, outcome })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.table().waiting.is_empty()
    }

    /// Tells a caller the outcome, if it waits here.
    pub(super) fn answer(&self, caller: Caller, mut outcome: Outcome) {
        let mut table = self.table();
        if let Entry::Occupied(entry) = table.waiting.entry(caller.call)
            && entry.get().member == caller.member
        {
            let waiting = entry.remove();
            drop(table);
            if let Outcome::Answered(ProposeResponse { result, .. }) = &mut outcome {
                // Copied: a part of a message would keep all of it.
                let large = waiting.connection.filter(|_| result.len() > SMALL_RESULT_BYTES);
                *result = large.iter().fold(Bytes::copy_from_slice(result), unread::counted_in_stream);
            }
            drop(waiting.caller.send(outcome));
        }
    }

    /// The command of a call was committed under this number; if the application had it before its newest stream, its result is lost.
    fn committed(&self, call: u64, number: u64) {
        let mut table = self.table();
        if number <= table.resumed_after {
            table.waiting.remove(&call);
        } else if let Some(waiting) = table.waiting.get_mut(&call) {
            waiting.number = Some(number);
        }
    }

    /// A stream of the application begins after this command, at this member. Nobody answers what the application has applied before, nor what a former member
    /// of this disk has proposed: those callers are told that the result is lost.
    pub(super) fn resumed(&self, member: MemberId, after: u64) {
        let mut table = self.table();
        table.resumed_after = after;
        table
            .waiting
            .retain(|_, call| call.number.is_none_or(|number| call.member == member && number > after));
    }
}

impl Call {
    /// Waits for the result of the command, which was committed under this number.
    pub(super) async fn outcome(&mut self, number: u64) -> Outcome {
        poll_fn(|cx| self.poll_outcome(number, cx)).await
    }

    pub(super) fn poll_outcome(&mut self, number: u64, cx: &mut Context<'_>) -> Poll<Outcome> {
        match self.outcome.try_recv() {
            Ok(outcome) => Poll::Ready(outcome),
            Err(TryRecvError::Closed) => Poll::Ready(Outcome::Lost),
            Err(TryRecvError::Empty) => {
                self.calls.committed(self.number, number);
                self.outcome.poll_unpin(cx).map(|outcome| outcome.unwrap_or(Outcome::Lost))
            }
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        // A call that has its outcome is already removed from the table.
        if !self.outcome.is_terminated() {
            self.calls.table().waiting.remove(&self.number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: MemberId = MemberId(5);

    fn caller(call: u64) -> Caller {
        Caller { member: OWN, call }
    }

    fn answered(number: u64) -> Outcome {
        Outcome::Answered(ProposeResponse { number, ..ProposeResponse::default() })
    }

    #[tokio::test]
    async fn a_result_finds_its_call_whichever_comes_first() {
        let calls = Arc::new(Calls::new(u64::MAX));
        let (mut early, mut late) = (calls.begin(OWN, None).unwrap(), calls.begin(OWN, None).unwrap());
        calls.answer(Caller { member: MemberId(6), ..caller(early.number) }, Outcome::Lost);
        calls.answer(caller(early.number), answered(1));
        assert_eq!(early.outcome(1).await, answered(1));
        let number = late.number;
        let answer = async { calls.answer(caller(number), answered(2)) };
        let (outcome, ()) = tokio::join!(late.outcome(2), answer);
        assert_eq!(outcome, answered(2));
        assert!(calls.table().waiting.is_empty());
    }

    #[tokio::test]
    async fn what_a_former_stream_has_applied_is_lost_for_its_caller_only() {
        let calls = Arc::new(Calls::new(1));
        let [mut before, mut after, mut later] = [(); 3].map(|()| calls.begin(OWN, None).unwrap());
        let number = after.number;
        let resume = async {
            calls.resumed(OWN, 5);
            calls.answer(caller(number), answered(6));
        };
        let (before, after, ()) = tokio::join!(before.outcome(5), after.outcome(6), resume);
        assert_eq!((before, after), (Outcome::Lost, answered(6)));
        assert_eq!(later.outcome(4).await, Outcome::Lost, "it hears of its number only now");
    }

    #[tokio::test]
    async fn nobody_answers_for_a_former_member() {
        let calls = Arc::new(Calls::new(1));
        let mut call = calls.begin(OWN, None).unwrap();
        let resume = async { calls.resumed(MemberId(6), 0) };
        let (outcome, ()) = tokio::join!(call.outcome(9), resume);
        assert_eq!(outcome, Outcome::Lost);
    }

    #[test]
    fn calls_are_bounded_and_forgotten_with_their_callers() {
        let calls = Arc::new(Calls::new(1));
        let waiting: Vec<_> = (0..MAX_CALLS).map(|_| calls.begin(OWN, None).unwrap()).collect();
        assert!(calls.begin(OWN, None).is_none());
        drop(waiting);
        assert!(calls.begin(OWN, None).is_some() && calls.table().waiting.is_empty());
    }
}
