//! Why a directory cannot be read or written.

use std::io;
use std::path::{Path, PathBuf};

use outrigger_files::LimitError;

/// Why no cut can be taken now. Each may pass, so the caller tries again.
#[derive(Debug, thiserror::Error)]
pub enum CaptureError {
    /// A process that cannot be held has changed it during every attempt.
    #[error("{0:?} keeps being changed from outside the program: stop that process, or ignore the file")]
    Changing(PathBuf),
    /// It can change without an event, and the program could not be shown to be at rest while it was read.
    #[error(
        "{0:?} may be written through a memory mapping, and cannot be read at one moment: stop any process outside the program that maps \
         it, detach debuggers from the program, and mount /proc without hidepid"
    )]
    Restless(PathBuf),
    /// The kernel has no inotify instance or watch left for this user.
    #[error(
        "{path:?} cannot be watched ({error}): raise the node's fs.inotify.max_user_watches and max_user_instances"
    )]
    Watch {
        /// The directory.
        path: PathBuf,
        /// The kernel's error.
        error: io::Error,
    },
    /// A file cannot be read, or its changes cannot be buffered.
    #[error("{path:?} cannot be copied ({error}): check its mode and the volume's free space, or ignore it")]
    Io {
        /// The file.
        path: PathBuf,
        /// The kernel's error.
        error: io::Error,
    },
    /// Its number means another device on another node, and few containers may create one.
    #[error("{0:?} is a device, which cannot be stored: remove or ignore it")]
    Device(PathBuf),
    /// The kernel opens no longer path.
    #[error("a path below {0:?} is longer than 4,096 bytes: remove or ignore it")]
    TooDeep(PathBuf),
    /// The program has removed the directory itself.
    #[error(
        "the directory {0:?} does not exist: move it back, or restart the program to get the stored files; a new directory would replace them"
    )]
    Missing(PathBuf),
    /// The files are too large.
    #[error(transparent)]
    Limit(#[from] LimitError),
}

impl CaptureError {
    /// Whether another node could do better with the same files.
    #[must_use]
    pub fn is_fault_of_node(&self) -> bool {
        match self {
            Self::Watch { .. } | Self::Missing(_) => true,
            Self::Io { error, .. } => is_fault_of_node(error),
            Self::Changing(_) | Self::Restless(_) | Self::Device(_) | Self::TooDeep(_) | Self::Limit(_) => {
                false
            }
        }
    }

    pub(crate) fn io<E: Into<io::Error>>(path: &Path) -> impl Fn(E) -> Self {
        move |error| {
            let error = error.into();
            if error.kind() == io::ErrorKind::InvalidFilename {
                return Self::TooDeep(path.components().take(2).collect());
            }
            Self::Io { path: path.to_owned(), error }
        }
    }

    pub(crate) fn watch(path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| Self::Watch { path: path.to_owned(), error }
    }
}

/// A file that is missing or forbidden is the program's doing, and would be so on any node.
pub(crate) fn is_fault_of_node(error: &io::Error) -> bool {
    !matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory | io::ErrorKind::PermissionDenied
    )
}

/// Why a directory is not used or cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// It has files that are stored nowhere.
    #[error(
        "{0:?} has files that outrigger elect did not put there, or has lost its mark, and every run begins by replacing them: pass a new \
         directory, and if these files are not stored yet, store them with `outrigger files import`"
    )]
    Foreign(PathBuf),
    /// It may be the only copy of another election's files.
    #[error(
        "{path:?} belongs to the election {election:?}: check the election's name, or pass another directory"
    )]
    OtherElection {
        /// The directory.
        path: PathBuf,
        /// The election that it has recorded.
        election: String,
    },
    /// Something else has its name.
    #[error("{0:?} is not a directory: pass the directory that the program keeps its files in")]
    NotDirectory(PathBuf),
    /// Another wrapper has it.
    #[error("{0:?} is in use by another outrigger elect: give each candidate its own directory")]
    InUse(PathBuf),
    /// Files that a restore has replaced are still within it.
    #[error(
        "the replaced files in {path:?} cannot be moved out of the program's reach to {to:?} ({error}): remove them if they are not needed, \
         or pass another directory to --set-aside"
    )]
    NotSetAside {
        /// Where they are.
        path: PathBuf,
        /// Where they should go.
        to: PathBuf,
        /// Why not.
        error: io::Error,
    },
    /// A system call has failed.
    #[error("{path:?} cannot be written ({error}): check its owner, and the volume's free space")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The kernel's error.
        error: io::Error,
    },
}

impl DirectoryError {
    /// Wraps an I/O error at this path.
    pub fn io(path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| Self::Io { path: path.to_owned(), error }
    }

    /// The same, for a path that the caller does not keep.
    pub fn io_at(path: PathBuf) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io { path, error }
    }
}
