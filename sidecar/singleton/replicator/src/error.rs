//! Why a singleton's files cannot be stored or read.

use std::io;
use std::path::PathBuf;

use outrigger_capture::{CaptureError, DirectoryError};
use outrigger_files::{LimitError, LoadError, Refusal, Superseded};
use outrigger_gate::ListenError;
use outrigger_seccomp::FilterError;
use tonic::Code;

/// Why a singleton's files cannot be stored or read.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    /// A request has failed.
    #[error(transparent)]
    Cluster(#[from] Failure),
    /// The keys are no state.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The directory cannot be used.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// No cut can be taken.
    #[error(transparent)]
    Capture(#[from] CaptureError),
    /// The cut does not fit.
    #[error(transparent)]
    Limit(#[from] LimitError),
    /// The program cannot be observed.
    #[error(transparent)]
    Filter(#[from] FilterError),
    /// The gate's port is taken.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// This process may not write any more.
    #[error(transparent)]
    Superseded(#[from] Superseded),
    /// The stored files are not those that the directory knows.
    #[error("{path:?} is kept as it is, because {refusal}")]
    Refused {
        /// The directory.
        path: PathBuf,
        /// Why, and the remedy.
        refusal: Refusal,
    },
    /// The files were removed.
    #[error("the stored files were deleted")]
    Deleted,
    /// The program would not get here what the previous run had.
    #[error("the program is not started, because {0}")]
    Objection(String),
    /// An import needs permission to replace them.
    #[error(
        "the election {election:?} has files already ({count} entries, {bytes} bytes): pass --replace to give them up"
    )]
    HasFiles {
        /// Its name.
        election: String,
        /// The number of entries.
        count: u64,
        /// Their size.
        bytes: u64,
    },
    /// An adoption cannot go on, for this reason.
    #[error("the files cannot be copied, because {0}")]
    NotAdoptable(&'static str),
    /// There is nothing to export.
    #[error(
        "no files are stored for the election {0:?}: check --election, which is the name that was given to `outrigger elect`"
    )]
    NothingStored(String),
    /// A thread that receives the program's calls has ended.
    #[error("the program's calls are no longer received ({0}): check the limits of open files and processes")]
    Calls(io::Error),
    /// A thread, a socket or a temporary file cannot be used.
    #[error(
        "the files cannot be served ({0}): check the limits of open files and processes, and the volume's free space"
    )]
    System(#[from] io::Error),
}

/// Why one attempt has failed.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct Failure {
    /// What that means for another attempt.
    pub kind: FailureKind,
    /// The error, with its remedy.
    pub error: Box<dyn std::error::Error + Send + Sync>,
}

/// What a failure means for another attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// It may succeed without a person's doing.
    Temporary,
    /// The member rejects the user.
    Denied,
    /// The revision is compacted.
    Compacted,
    /// Anything else.
    Other,
}

impl FailureKind {
    /// Classifies a gRPC error that is not temporary. Only its text tells a compacted revision from a future one.
    #[must_use]
    pub fn of_refusal(code: Code, text: &str) -> Self {
        if code == Code::OutOfRange && text.contains("compacted") { Self::Compacted } else { Self::Other }
    }
}
