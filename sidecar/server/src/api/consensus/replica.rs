//! What the application's port shares with the admin service.

use std::sync::{Mutex, MutexGuard, PoisonError};

use outrigger_core::types::ClusterId;
use outrigger_proto::v1::report_failure_request::Operation;
use outrigger_proto::v1::{RememberedKeysResponse, ReportFailureRequest};
use outrigger_shell::app::evidence::Evidence;

use super::demand::SaveDemand;
use super::keys::Keys;

/// This member's replica of the state machine, across all of its connections.
#[derive(Debug, Default)]
pub struct Replica {
    evidence: Mutex<Evidence>,
    keys: Mutex<Keys>,
    pub(crate) demand: SaveDemand,
}

impl Replica {
    pub(crate) fn evidence(&self) -> MutexGuard<'_, Evidence> {
        // A panic leaves no change half done, so a poisoned lock can be used.
        self.evidence.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn keys(&self) -> MutexGuard<'_, Keys> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn remembered_keys(&self, cluster_id: u64) -> RememberedKeysResponse {
        self.keys().list(ClusterId(cluster_id))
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
