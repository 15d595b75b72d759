//! The errors of proposals and reads.
//!
//! Released programs match [`Error`] exhaustively, so a new cause gets a predicate instead of a variant.

use std::time::Duration;

use bytes::Bytes;
use tonic::{Code, Status};

const ALREADY_CONNECTED: &str = "this member already has a state machine";
const UNCHANGED: &str = "nothing changed";

/// Why a call fails.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address is invalid.
    #[error("{address:?} is no address of a member: write HOST:PORT")]
    Address {
        /// What was given.
        address: String,
        /// The cause.
        #[source]
        source: tonic::transport::Error,
    },
    /// Nothing was applied, and a retry would fail the same way.
    #[error("the request is refused: {}", .0.message())]
    Refused(Status),
    /// Nothing was applied, or the state is not up to date, within [`TIMEOUT`](crate::TIMEOUT). See also
    /// [`is_already_connected`](Self::is_already_connected).
    #[error("{}{}", timeout_prefix(.0), .0)]
    Timeout(String),
    /// The command may or may not be applied: read the state, or propose it again with the same key.
    #[error("nobody knows whether the command is applied: {0}")]
    OutcomeUnknown(String),
    /// The command is applied, but its result was evicted or larger than 512 KiB.
    #[error("the command is applied, and its result is lost")]
    ResultLost,
}

/// Why [`Application::propose_many`](crate::Application::propose_many) has failed, and how far it got.
#[derive(Debug, thiserror::Error)]
#[error("after {} applied commands: {cause}", .results.len())]
#[non_exhaustive]
pub struct BulkError {
    /// One for each command that is known to be applied, from the first on. `None` is a lost result.
    pub results: Vec<Option<Bytes>>,
    /// After [`Error::OutcomeUnknown`], up to 32 further commands may be applied. After [`Error::ResultLost`], all are.
    pub cause: Error,
}

impl Error {
    /// Whether this is a [`Timeout`](Self::Timeout) at whose end another state machine was connected. Run one
    /// [`Application`](crate::Application) per pod, and use a [`Client`](crate::Client) in the other processes.
    #[must_use]
    pub fn is_already_connected(&self) -> bool {
        matches!(self, Self::Timeout(text) if text.starts_with(ALREADY_CONNECTED))
    }

    /// Whether this is [`Refused`](Self::Refused) because the key was first used for another command.
    #[must_use]
    pub fn is_key_reused(&self) -> bool {
        self.is_refused_with(Code::AlreadyExists)
    }

    /// Whether this is [`Refused`](Self::Refused) because the call was made inside a method of the state machine or a read callback,
    /// where it would wait for itself.
    #[must_use]
    pub fn is_reentrant(&self) -> bool {
        self.is_refused_with(Code::FailedPrecondition)
    }

    /// Whether this is [`Refused`](Self::Refused) because the pod's replica does not support a [`Client`](crate::Client).
    #[must_use]
    pub fn is_unsupported(&self) -> bool {
        self.is_refused_with(Code::Unimplemented)
    }

    fn is_refused_with(&self, code: Code) -> bool {
        matches!(self, Self::Refused(status) if status.code() == code)
    }

    pub(crate) fn invalid(text: String) -> Self {
        Self::Refused(Status::invalid_argument(text))
    }

    /// `refusal` is the member's message, which names the other process.
    pub(crate) fn already_connected(refusal: &str) -> Self {
        Self::Timeout(format!(
            "{ALREADY_CONNECTED}: start one Application per pod, and use Client in the other processes (the member says: {refusal})"
        ))
    }

    pub(crate) fn unchanged(timeout: Duration) -> Self {
        Self::Timeout(format!("{UNCHANGED} within {timeout:?}"))
    }

    pub(crate) fn key_reused() -> Self {
        Self::Refused(Status::already_exists(
            "the idempotency key was first used for another command, so this one is not applied: use a new key",
        ))
    }

    pub(crate) fn reentrant(callback: &str) -> Self {
        Self::Refused(Status::failed_precondition(format!(
            "a proposal or read from inside {callback} would wait for itself: make the call after {callback} has returned"
        )))
    }

    pub(crate) fn unsupported() -> Self {
        Self::Refused(Status::unimplemented(
            "this pod's replica does not report its session count, which a process without a replica needs: run it with a current \
             client library",
        ))
    }
}

fn timeout_prefix(text: &str) -> &'static str {
    let is_complete = text.starts_with(ALREADY_CONNECTED) || text.starts_with(UNCHANGED);
    if is_complete { "" } else { "the member was not ready in time: " }
}
