//! What recovery reports about a log that it opened, and why it refuses to open one.

use std::path::PathBuf;

use outrigger_core::log::SnapshotMark;
use outrigger_core::types::{ClusterId, Index, MemberId};

use crate::fs::IoFailure;
use crate::record::RecordError;
use crate::snapshot_store::StoreError;
use crate::state::Contradiction;
use crate::writer::WriteError;

/// What recovery found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenReport {
    /// Segments that make up the log.
    pub segments: usize,
    /// Frames replayed.
    pub frames: u64,
    /// Remains of writes that were never acknowledged; expected after a crash, but worth a warning.
    pub torn: Vec<TornTail>,
    /// Segments with a damaged header.
    ///
    /// Nothing is lost, because their frames hold the same data, but the disk may be failing.
    pub rotten_headers: Vec<PathBuf>,
}

/// Remains of a write that a crash interrupted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The segment.
    pub path: PathBuf,
    /// Where the remains begin, in bytes.
    pub offset: u64,
    /// Their length in bytes.
    pub bytes: u64,
    /// The file that keeps a copy of them until the segment is released; `None` if the disk was too full for one.
    pub copy: Option<PathBuf>,
}

/// Why a log cannot be opened; every error keeps the member from voting and serving.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// An option is out of bounds.
    #[error("segment size {bytes} bytes is not a multiple of 4096 between {min} and {max}")]
    SegmentSize {
        /// The value.
        bytes: u64,
        /// The smallest size allowed.
        min: u64,
        /// The largest size allowed.
        max: u64,
    },
    /// Frames that were durable are gone.
    #[error(
        "{} is corrupt at byte {offset}: {reason}. Acknowledged data may be lost here: this member must not vote or \
         serve; keep the disk for inspection and replace the member with one on an empty disk",
        path.display()
    )]
    Corruption {
        /// The segment.
        path: PathBuf,
        /// Where validation stops, in bytes.
        offset: u64,
        /// What is wrong.
        reason: String,
    },
    /// A segment between two others is gone.
    #[error(
        "{} is missing, though {} before it is there: put it back, or replace this member with one on an empty disk",
        path.display(),
        older.display()
    )]
    Missing {
        /// The missing segment.
        path: PathBuf,
        /// An older segment that is there.
        older: PathBuf,
    },
    /// The log is gone although the member belongs to a cluster.
    #[error(
        "{} holds no WAL, though this member belongs to a cluster: it has lost its vote and must not run with its id; restore the \
         WAL, or replace the member with one on an empty disk",
        dir.display()
    )]
    Empty {
        /// The log's directory.
        dir: PathBuf,
    },
    /// A segment is valid, but has another format version.
    #[error("{} is intact and has format version {version}, which this version cannot read: run the newer one", path.display())]
    Version {
        /// The segment.
        path: PathBuf,
        /// The segment's format version.
        version: u32,
    },
    /// A valid frame holds a record that does not decode.
    #[error("{} holds a frame at byte {offset} that this version cannot read", path.display())]
    Record {
        /// The segment.
        path: PathBuf,
        /// Where the frame begins, in bytes.
        offset: u64,
        /// The record that does not decode.
        #[source]
        source: RecordError,
    },
    /// Valid frames hold records that cannot follow each other.
    #[error("{} holds a frame at byte {offset} that contradicts those before it", path.display())]
    Contradiction {
        /// The segment.
        path: PathBuf,
        /// Where the frame begins, in bytes.
        offset: u64,
        /// The contradiction.
        #[source]
        source: Contradiction,
    },
    /// The snapshot that the log continues from is missing or damaged.
    #[error(
        "the snapshot at index {} (term {}) that the WAL starts from cannot be used",
        mark.index,
        mark.term
    )]
    Snapshot {
        /// The mark in the log that names it.
        mark: SnapshotMark,
        /// What is wrong with the file.
        #[source]
        source: StoreError,
    },
    /// There is a hole between the snapshot and the first entry.
    #[error(
        "the WAL begins at entry {first}, but the snapshot ends at {snapshot}: segments are missing; put them back, or replace this \
         member with one on an empty disk"
    )]
    EntriesMissing {
        /// The snapshot's index, 0 if there is none.
        snapshot: Index,
        /// The first entry held.
        first: Index,
    },
    /// A segment of another cluster.
    #[error(
        "{} belongs to cluster {found:016x}, this member to {expected:016x}: give each member a data directory of its own",
        path.display(), found = found.0, expected = expected.0
    )]
    OtherCluster {
        /// The segment.
        path: PathBuf,
        /// The cluster in the segment.
        found: ClusterId,
        /// The cluster expected.
        expected: ClusterId,
    },
    /// A segment of another member.
    #[error(
        "{} belongs to member {found:016x}, this directory to {expected:016x}: give each member a data directory of its \
         own, and never copy one",
        path.display(), found = found.0, expected = expected.0
    )]
    OtherMember {
        /// The segment.
        path: PathBuf,
        /// The member in the segment.
        found: MemberId,
        /// The member expected.
        expected: MemberId,
    },
    /// The log's valid end could not be sealed off from a torn tail.
    #[error("the WAL cannot be sealed after a torn write")]
    Seal(#[source] WriteError),
    /// The disk failed.
    #[error(transparent)]
    Io(#[from] IoFailure),
}
