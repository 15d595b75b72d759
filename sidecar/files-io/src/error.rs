//! Why a directory cannot be read or written.

use std::io;
use std::path::{Path, PathBuf};

use outrigger_files::LimitError;

/// Why no cut can be taken now. Each may pass, so the caller tries again.
#[derive(Debug, thiserror::Error)]
pub enum CaptureError {
    /// The file changed while it was read.
    #[error(
        "{0:?} keeps changing while it is read: if it is a database, use journal_mode=WAL and keep a connection open; if the program does not need it after a failover, ignore it"
    )]
    Changing(PathBuf),
    /// A commit is not stored yet, and a writer has locked the database since.
    #[error(
        "the database {0:?} stays locked by a writer: use journal_mode=WAL, or shorter transactions without locking_mode=EXCLUSIVE"
    )]
    Locked(PathBuf),
    /// The kernel has no inotify instance or watch left for this user.
    #[error(
        "{path:?} cannot be watched ({source}): raise the node's fs.inotify.max_user_watches and max_user_instances"
    )]
    Watch {
        /// The directory.
        path: PathBuf,
        /// The kernel's error.
        source: io::Error,
    },
    /// A file cannot be read, or its changes cannot be buffered.
    #[error("{path:?} cannot be copied ({source}): check its mode and the volume's free space, or ignore it")]
    Io {
        /// The file.
        path: PathBuf,
        /// The kernel's error.
        source: io::Error,
    },
    /// The files are too large.
    #[error(transparent)]
    Limit(#[from] LimitError),
}

impl CaptureError {
    /// Whether another attempt is likely to succeed within milliseconds.
    #[must_use]
    pub const fn is_brief(&self) -> bool {
        matches!(self, Self::Changing(_) | Self::Locked(_))
    }

    pub(crate) fn io(path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io { path: path.to_owned(), source }
    }
}

/// Why a directory is not used or cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// It has files that are stored nowhere.
    #[error(
        "{0:?} has files that outrigger elect did not put there, and every run begins by emptying it: pass a new directory, and store \
         these files with `outrigger files import`"
    )]
    Foreign(PathBuf),
    /// It may be the only copy of another cluster's files.
    #[error(
        "{0:?} has the files of an earlier run, but the cluster has other files or none: check the endpoints and the election's name. To \
         keep them, copy the directory and pass the copy to `outrigger files import`. Then remove the directory; on Kubernetes, delete the pod"
    )]
    OtherOrigin(PathBuf),
    /// Something else has its name.
    #[error("{0:?} is not a directory: pass the directory that the program keeps its files in")]
    NotDirectory(PathBuf),
    /// Another wrapper has it.
    #[error("{0:?} is in use by another outrigger elect: give each candidate its own directory")]
    InUse(PathBuf),
    /// A system call has failed.
    #[error("{path:?} cannot be written ({source}): check its owner, and the volume's free space")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The kernel's error.
        source: io::Error,
    },
}

impl DirectoryError {
    pub(crate) fn io(path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io { path: path.to_owned(), source }
    }
}
