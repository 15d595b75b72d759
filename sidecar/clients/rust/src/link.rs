//! What callers need to know about the replica's stream. It has its own lock, so that they never wait for the state machine here.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use tonic::{Code, Status};

use crate::error::Error;
use crate::member::may_retry;

/// How long a refusal may be due to a previous process whose connection is still closing.
const GRACE: Duration = Duration::from_secs(1);
/// The trailer of `ALREADY_EXISTS` that names the connected state machine's type.
const MACHINE_TRAILER: &str = "outrigger-machine-bin";

#[derive(Debug, Default)]
pub(crate) struct Link {
    /// How many sessions have begun; `None` until the replica has caught up.
    pub(crate) begun: Option<u64>,
    is_connected: bool,
    /// Why there is no stream; empty while there is one.
    error: String,
    conflict: Option<Conflict>,
}

/// The member refuses the stream because it has another state machine.
#[derive(Debug)]
struct Conflict {
    first: Instant,
    is_same_machine: bool,
}

impl Link {
    pub(crate) fn connected(&mut self) {
        (self.is_connected, self.conflict) = (true, None);
        self.error.clear();
    }

    /// Records why a stream ended. Returns whether the reason differs from the previous one.
    pub(crate) fn disconnected(&mut self, status: &Status, machine: &str) -> bool {
        self.is_connected = false;
        let previous = self.conflict.take();
        if status.code() == Code::AlreadyExists {
            let other = status.metadata().get_bin(MACHINE_TRAILER).and_then(|name| name.to_bytes().ok());
            let is_same_machine = other.is_some_and(|other| other == machine);
            let first = previous.map_or_else(Instant::now, |previous| previous.first);
            self.conflict = Some(Conflict { first, is_same_machine });
        }
        let is_new = status.message() != self.error;
        status.message().clone_into(&mut self.error);
        is_new
    }

    /// Whether another state machine has held the member for longer than the grace period.
    pub(crate) fn stands_by(&self) -> bool {
        self.conflict.as_ref().is_some_and(|conflict| conflict.first.elapsed() >= GRACE)
    }

    /// Whether the replica is connected and has caught up.
    pub(crate) const fn is_ready(&self) -> bool {
        self.is_connected && self.begun.is_some()
    }

    /// Which replica a proposal goes through; `None` if it has to wait.
    pub(crate) fn route(&self) -> Option<Route> {
        if self.stands_by() {
            self.conflict.as_ref().filter(|other| other.is_same_machine).map(|_| Route::Other)
        } else {
            self.begun.map(|begun| Route::Own { begun })
        }
    }

    /// The error of a call whose time is over, if the member has another state machine.
    pub(crate) fn refusal(&self) -> Option<Error> {
        self.conflict.as_ref().map(|_| Error::already_connected(&self.error))
    }

    fn timeout(&self) -> Error {
        let why = if self.error.is_empty() {
            "the replica has not received the whole state yet"
        } else {
            &self.error
        };
        self.refusal().unwrap_or_else(|| Error::Timeout(why.to_owned()))
    }
}

/// The replica that returns a proposal's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// This process's, which knows how many sessions have begun.
    Own { begun: u64 },
    /// Another process's.
    Other,
}

/// Polls `probe` until it returns a value.
pub(crate) async fn wait_for<T>(
    link: &Mutex<Link>,
    deadline: Instant,
    probe: impl Fn(&Link) -> Option<T>,
) -> Result<T, Error> {
    loop {
        if let Some(found) = probe(&lock(link)) {
            return Ok(found);
        }
        if !may_retry(deadline).await {
            return Err(lock(link).timeout());
        }
    }
}

/// Ignores poisoning: a panic while the state changes aborts the process, and any other one leaves the state intact.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use tonic::metadata::MetadataValue;

    use super::*;
    use crate::member::PAUSE;

    fn refused_by(other: Option<&str>, ago: Duration) -> Link {
        let (mut link, mut status) = (Link::default(), Status::already_exists("process 17"));
        if let Some(other) = other {
            status.metadata_mut().insert_bin(MACHINE_TRAILER, MetadataValue::from_bytes(other.as_bytes()));
        }
        assert!(link.disconnected(&status, "Queue"));
        link.conflict.as_mut().unwrap().first -= ago;
        assert!(!link.disconnected(&status, "Queue"));
        link
    }

    #[test]
    fn a_second_state_machine_proposes_only_through_one_of_its_own_type() {
        assert_eq!(refused_by(Some("Queue"), Duration::ZERO).route(), None);
        assert_eq!(refused_by(Some("Queue"), GRACE).route(), Some(Route::Other));
        for other in [Some("Counter"), None] {
            assert_eq!(refused_by(other, GRACE).route(), None);
        }
    }

    #[tokio::test]
    async fn a_second_state_machine_is_told_when_its_time_is_over() {
        let (link, deadline) = (Mutex::new(refused_by(None, GRACE)), Instant::now() + 4 * PAUSE);
        let error = wait_for(&link, deadline, Link::route).await.unwrap_err();
        assert!(error.is_already_connected() && error.to_string().contains("process 17"), "{error}");
        assert!(Instant::now() + PAUSE >= deadline);
    }

    #[test]
    fn a_conflict_ends_when_the_member_answers_otherwise() {
        let mut link = refused_by(None, GRACE);
        link.disconnected(&Status::unavailable("no leader"), "Queue");
        assert!(!link.stands_by() && link.refusal().is_none());
        let mut link = refused_by(None, GRACE);
        link.connected();
        assert!(!link.stands_by() && link.refusal().is_none());
    }

    #[tokio::test]
    async fn a_waiting_request_does_not_report_the_error_of_a_replaced_stream() {
        let link = Mutex::new(Link::default());
        let time_out = async || wait_for(&link, Instant::now(), Link::route).await.unwrap_err().to_string();
        lock(&link).disconnected(&Status::unavailable("connection refused"), "Queue");
        let error = time_out().await;
        assert!(error.contains("connection refused"), "{error}");

        lock(&link).connected();
        let error = time_out().await;
        assert!(error.contains("has not received the whole state"), "{error}");
        assert!(!error.contains("connection refused"), "{error}");
    }
}
