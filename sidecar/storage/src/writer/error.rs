//! Why a batch was not appended.

use outrigger_core::types::BatchNumber;

use crate::fs::IoFailure;
use crate::state::Contradiction;

/// Why the log cannot be written; every error is fatal unless it says otherwise.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// The disk is full.
    ///
    /// From an append this is fatal. From [`super::Writer::prepare_spare`] it can be retried: the log is unchanged, and
    /// its segments still have some room. Free space on the disk before that room is used up.
    #[error("the disk is full: free space, compact, or grow the volume")]
    NoSpace(#[source] IoFailure),
    /// The disk failed: what it holds is unknown, so the process must end and recover.
    #[error("the WAL cannot be written: the process must exit and recover from what the disk holds")]
    Io(#[source] IoFailure),
    /// An earlier error closed the writer.
    #[error("the WAL writer stopped after an earlier failure: restart the process")]
    Poisoned,
    /// Something does not fit a segment.
    #[error("{what} takes {bytes} bytes, more than the {limit} that fit a segment: raise the segment size")]
    TooLarge {
        /// What is too large, as in "entry 17" or "the configuration and the seeds".
        what: String,
        /// Its size.
        bytes: usize,
        /// What fits.
        limit: usize,
    },
    /// Batches must be handed over in order and without gaps.
    #[error("batch {found} was handed over where batch {expected} was due: a bug in the caller")]
    BatchOrder {
        /// The number due.
        expected: BatchNumber,
        /// The number found.
        found: BatchNumber,
    },
    /// Records that cannot follow each other: a bug in the caller.
    #[error("batch {batch} contradicts the log")]
    Contradiction {
        /// The batch's number.
        batch: BatchNumber,
        /// The contradiction.
        #[source]
        source: Contradiction,
    },
}

impl From<IoFailure> for WriteError {
    fn from(failure: IoFailure) -> Self {
        if failure.is_no_space() { Self::NoSpace(failure) } else { Self::Io(failure) }
    }
}
