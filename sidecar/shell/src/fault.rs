//! The kind of a fault, which decides whether the volume may be replaced without a person.
//!
//! Only data that no version can read is `Damaged`. Every other kind keeps the volume, also when the cause is unclear.

use outrigger_core::error::Fatal;
use outrigger_core::state_machine::RestoreError;
use outrigger_storage::identity::{FaultKind, IdentityError};
use outrigger_storage::snapshot_store::StoreError;
use outrigger_storage::{OpenError, ReadError};

use crate::recovery::RecoveryError;
use crate::snapshots::SnapshotError;

/// The kind of an error that kept the node from being recovered.
#[must_use]
pub fn of_recovery(error: &RecoveryError) -> FaultKind {
    match error {
        RecoveryError::Open(error) => of_log(error),
        RecoveryError::Read(ReadError::Corruption { .. })
        | RecoveryError::DamagedValues { .. }
        | RecoveryError::UnknownOutcome { .. } => FaultKind::Damaged,
        RecoveryError::Snapshot(error) => of_snapshot(error),
        RecoveryError::Rebuild(fatal) => of_consensus(fatal),
        // The log does not return what it claims to hold, but no checksum failed, so this may be a bug.
        RecoveryError::Gap { .. }
        | RecoveryError::Read(
            ReadError::Compacted { .. }
            | ReadError::Unavailable { .. }
            | ReadError::Record { .. }
            | ReadError::Io(_),
        ) => FaultKind::Undecodable,
    }
}

/// The kind of an error that ended a node's consensus.
#[must_use]
pub const fn of_consensus(fatal: &Fatal) -> FaultKind {
    match fatal {
        Fatal::Diverged { .. } => FaultKind::Diverged,
        Fatal::RolledBack { .. } => FaultKind::RolledBack,
        Fatal::Raft(_)
        | Fatal::UndecodableEntry { .. }
        | Fatal::LevelTooHigh { .. }
        | Fatal::UnfitChange { .. } => FaultKind::Undecodable,
    }
}

/// The kind of an identity error; `None` if the files are not at fault (another process uses the directory, the disk
/// fails).
#[must_use]
pub const fn of_identity(error: &IdentityError) -> Option<FaultKind> {
    match error {
        IdentityError::Damaged { .. } | IdentityError::Lost { .. } => Some(FaultKind::Identity),
        IdentityError::Version { .. } => Some(FaultKind::Undecodable),
        IdentityError::Locked { .. }
        | IdentityError::OtherCluster { .. }
        | IdentityError::Abandoned { .. }
        | IdentityError::ZeroId
        | IdentityError::ReusedId { .. }
        | IdentityError::Io(_) => None,
    }
}

const fn of_log(error: &OpenError) -> FaultKind {
    match error {
        OpenError::Corruption { .. }
        | OpenError::Missing { .. }
        | OpenError::Empty { .. }
        | OpenError::EntriesMissing { .. } => FaultKind::Damaged,
        OpenError::Snapshot { source, .. } => of_file(source),
        OpenError::OtherCluster { .. } | OpenError::OtherMember { .. } => FaultKind::Identity,
        OpenError::SegmentSize { .. }
        | OpenError::Version { .. }
        | OpenError::Record { .. }
        | OpenError::Contradiction { .. }
        | OpenError::Seal(_)
        | OpenError::Io(_) => FaultKind::Undecodable,
    }
}

fn of_snapshot(error: &SnapshotError) -> FaultKind {
    match error {
        SnapshotError::Store(error) => of_file(error),
        SnapshotError::Restore(RestoreError::Source { source, .. }) => {
            source.downcast_ref::<StoreError>().map_or(FaultKind::Undecodable, of_file)
        }
        SnapshotError::Header(_)
        | SnapshotError::CutOff
        | SnapshotError::Restore(RestoreError::Malformed { .. }) => FaultKind::Undecodable,
    }
}

const fn of_file(error: &StoreError) -> FaultKind {
    match error {
        // If the file holds another snapshot than its name says, the disk wrote it to the wrong place.
        StoreError::NotFound { .. }
        | StoreError::Damaged { .. }
        | StoreError::DamagedValues { .. }
        | StoreError::MissingValues { .. }
        | StoreError::Unreadable(_)
        | StoreError::OtherSnapshot { .. } => FaultKind::Damaged,
        StoreError::OtherCluster { .. } => FaultKind::Identity,
        StoreError::Version { .. }
        | StoreError::PartSize { .. }
        | StoreError::OutOfOrder { .. }
        | StoreError::BadPiece { .. }
        | StoreError::Incomplete { .. }
        | StoreError::Io(_) => FaultKind::Undecodable,
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error;

    use outrigger_core::log::{SnapshotKind, SnapshotMark};
    use outrigger_core::types::{Index, Term};

    use super::*;

    #[test]
    fn an_undecodable_volume_is_never_advised_to_be_replaced() {
        let newer = || StoreError::Version { path: "snapshot".into(), version: 2 };
        let mark = SnapshotMark { kind: SnapshotKind::Taken, index: Index(1), term: Term(1) };
        let errors: [RecoveryError; 5] = [
            SnapshotError::Restore(RestoreError::Malformed { chunk: 1, reason: "unknown".into() }).into(),
            SnapshotError::Store(newer()).into(),
            OpenError::Snapshot { mark, source: newer() }.into(),
            OpenError::Version { path: "segment".into(), version: 2 }.into(),
            Fatal::UndecodableEntry { index: Index(1), reason: "unknown" }.into(),
        ];
        for error in errors {
            assert_eq!(of_recovery(&error), FaultKind::Undecodable, "{error}");
            for cause in std::iter::successors(Some::<&dyn Error>(&error), |cause| (*cause).source()) {
                let text = cause.to_string();
                assert!(!text.contains("replace") && !text.contains("empty"), "{text}");
            }
        }
    }
}
