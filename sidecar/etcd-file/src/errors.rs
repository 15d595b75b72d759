//! The errors of reading a snapshot file.

use std::io;
use std::path::{Path, PathBuf};

use outrigger_bolt::ReadError;
use outrigger_core::auth::LoadError;
use outrigger_core::mvcc::ImportError;
use outrigger_core::values::Unreadable;

/// Why a member cannot hand out a snapshot.
#[derive(Debug)]
pub enum HandOutError {
    /// Too many snapshots are being taken already.
    ManySnapshots,
    /// The snapshot needs a value that cannot be read.
    Unreadable(Unreadable),
    /// The disk failed, or is too full.
    Disk(io::Error),
}

/// Why a file cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The file cannot be opened or read.
    #[error("the snapshot {path:?} cannot be read")]
    Io {
        /// Its path.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// Its pages contradict each other.
    #[error("the snapshot {path:?} is damaged or not a snapshot: use another one")]
    Pages {
        /// Its path.
        path: PathBuf,
        /// The cause.
        #[source]
        source: ReadError,
    },
    /// Bytes changed since it was written.
    #[error(
        "the snapshot {path:?} has another checksum than it was saved with: it was modified or truncated since; take another copy"
    )]
    Checksum {
        /// Its path.
        path: PathBuf,
    },
    /// It is a file of bbolt, but not etcd's.
    #[error("{path:?} is not an etcd snapshot: {what}")]
    Content {
        /// Its path.
        path: PathBuf,
        /// What is missing or wrong.
        what: String,
    },
    /// It has versions that no etcd writes.
    #[error("the snapshot {path:?} cannot be used")]
    Import {
        /// Its path.
        path: PathBuf,
        /// The cause.
        #[source]
        source: ImportError,
    },
    /// Its users or roles are invalid, or exceed a limit.
    #[error("cannot restore the users and roles of the snapshot {path:?}: {reason}")]
    Auth {
        /// Its path.
        path: PathBuf,
        /// What is wrong with them.
        reason: LoadError,
    },
    /// The keys need more space than there is.
    #[error(
        "the keys of the snapshot {path:?} take more than the quota of {quota_bytes} bytes: raise --quota-bytes (spec.consensus.quota) to at least {}Mi",
        min_quota_bytes >> 20
    )]
    TooLarge {
        /// Its path.
        path: PathBuf,
        /// The smallest quota that accepts the file.
        min_quota_bytes: u64,
        /// What they may take.
        quota_bytes: u64,
    },
    /// The compressed data is corrupt, or uses an unsupported feature.
    #[error("cannot decompress the {format} file {path:?}: use another copy, or decompress it yourself")]
    Compressed {
        /// Its path.
        path: PathBuf,
        /// The compression format.
        format: &'static str,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The decompressed file exceeds the size limit.
    #[error(
        "the snapshot {path:?} decompresses to more than {limit_bytes} bytes: raise --quota-bytes (spec.consensus.quota), or defragment etcd and save it again"
    )]
    UnpackedTooLarge {
        /// Its path.
        path: PathBuf,
        /// The limit.
        limit_bytes: u64,
    },
    /// The decompressed file cannot be written.
    #[error(
        "cannot decompress the snapshot {path:?} into {dir:?}: make sure that the directory is writable and has enough space, or decompress the file yourself"
    )]
    WorkDir {
        /// Its path.
        path: PathBuf,
        /// The directory for the temporary file.
        dir: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

/// A [`FileError`] from a function that does not know the path.
#[derive(Debug)]
pub(super) enum Problem {
    Pages(ReadError),
    Content(&'static str),
    Import(ImportError),
    Auth(LoadError),
}

impl Problem {
    pub(super) fn at(self, path: &Path) -> FileError {
        let path = path.to_owned();
        match self {
            Self::Pages(source) => FileError::Pages { path, source },
            Self::Content(what) => FileError::Content { path, what: what.to_owned() },
            Self::Import(source) => FileError::Import { path, source },
            Self::Auth(reason) => FileError::Auth { path, reason },
        }
    }
}

impl From<ReadError> for Problem {
    fn from(source: ReadError) -> Self {
        Self::Pages(source)
    }
}

impl From<ImportError> for Problem {
    fn from(source: ImportError) -> Self {
        Self::Import(source)
    }
}

impl From<LoadError> for Problem {
    fn from(reason: LoadError) -> Self {
        Self::Auth(reason)
    }
}

impl FileError {
    /// The same of a file that its owner knows by another name.
    #[must_use]
    pub fn of(mut self, name: &str) -> Self {
        let (Self::Io { path, .. }
        | Self::Pages { path, .. }
        | Self::Checksum { path }
        | Self::Content { path, .. }
        | Self::Import { path, .. }
        | Self::Auth { path, .. }
        | Self::Compressed { path, .. }
        | Self::UnpackedTooLarge { path, .. }
        | Self::WorkDir { path, .. }
        | Self::TooLarge { path, .. }) = &mut self;
        *path = name.into();
        self
    }
}
