//! The steps that only a recovery takes.

use crate::ids::{MemberId, PodId};
use crate::recovery::Record;

/// A step that only a recovery takes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecoveryStep {
    /// Store this record and [`Record::register`] in one compare-and-set.
    Record(Box<Record>),
    /// Start to read the whole backup of the pending request. The caller reports the result in
    /// [`Recovery::verification`](crate::recovery::Recovery::verification).
    Verify {
        /// [`Request::backup`](crate::recovery::Request::backup).
        backup: String,
        /// The record to store, with the reason as its message, if the verification cannot be started.
        refusal: Box<Record>,
    },
    /// Delete a pod of a lost node without waiting for its kubelet. Its volumes stay.
    ForceDelete {
        /// The pod.
        pod: PodId,
    },
    /// Have a pod export the retired cluster's data on its volume, and stage the file.
    StagePrevious {
        /// The pod.
        pod: PodId,
        /// The member ID of its new, empty data directory.
        member: MemberId,
        /// The name of the staged file.
        source: String,
    },
}
