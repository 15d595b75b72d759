//! What the application's port shares with the admin service.

use std::sync::{Mutex, MutexGuard, PoisonError};

use outrigger_proto::v1::ReportFailureRequest;
use outrigger_proto::v1::report_failure_request::Operation;
use outrigger_shell::app::evidence::Evidence;

use super::demand::SaveDemand;

/// This member's replica of the state machine, across all of its connections.
#[derive(Debug, Default)]
pub struct Replica {
    evidence: Mutex<Evidence>,
    pub(crate) demand: SaveDemand,
}

impl Replica {
    pub(crate) fn evidence(&self) -> MutexGuard<'_, Evidence> {
        // A panic leaves no change half done, so a poisoned lock can be used.
        self.evidence.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes note of an error that the replica reports.
    pub(super) fn failed(&self, failure: &ReportFailureRequest) {
        match failure.operation() {
            Operation::Apply => self.evidence().apply_failed(failure.number),
            Operation::Load => self.evidence().load_failed(failure.number),
            Operation::Save => self.demand.reported(&failure.error),
            Operation::Digest | Operation::Unspecified => {}
        }
    }
}
