//! Why an import or an export has failed.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use outrigger_capture::sqlite::Damage;
use outrigger_connect::ConnectError;
use outrigger_replicator::{Failure, FilesError};
use outrigger_text::PathError;

/// Why an import or an export has failed.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// A member cannot be reached, or refuses.
    #[error(transparent)]
    Connect(ConnectError),
    /// The files cannot be stored or read.
    #[error(transparent)]
    Files(FilesError),
    /// An archive would pass through a terminal. The text is the remedy.
    #[error("- stands for a tar archive, but this is a terminal: {0}")]
    Terminal(&'static str),
    /// This folder of the archive may or may not be the program's directory.
    #[error(
        "all of the archive is in the folder {0:?}: pass --root {0:?} if that is the program's directory, or --root . if \
                 the program expects that folder within its directory"
    )]
    LeadingFolder(PathBuf),
    /// The source lacks this directory.
    #[error("--root {0:?} is no directory in the source: `tar t` lists those of an archive")]
    NoRoot(PathBuf),
    /// There is nothing to import.
    #[error("the source has no files: check its path")]
    EmptySource,
    /// A program still uses this file.
    #[error("{0:?} is in use, so later changes would be lost: stop its program first")]
    InUse(PathBuf),
    /// A database of the source lacks data.
    #[error(
        "{0}: stop the program, and copy its directory again. To import the files as they are, pass --allow-damaged"
    )]
    Damaged(Damage),
    /// What a link points to would not be imported.
    #[error(
        "{path:?} is a link to {target:?}, which would not be imported: archive the files that links point to, with `tar c -h -C DIR .`, \
         or pass --allow-outside-links if the program's container has that path"
    )]
    OutsideLink {
        /// The link.
        path: PathBuf,
        /// What it points to.
        target: PathBuf,
    },
    /// A directory is read on one file system only.
    #[error(
        "another volume is mounted at {0:?}: import the output of `tar c -C DIR .` to include its files, or leave them out with --ignore"
    )]
    OtherVolume(PathBuf),
    /// Another import holds the key, whose lease has this TTL.
    #[error("another import is running, or was killed less than {0:?} ago: try again")]
    Busy(Duration),
    /// The import's key is held by an adoption.
    #[error(
        "`kubectl outrigger adopt` is moving these files: run it again to finish, or with --undo to go back"
    )]
    Adopting,
    /// An adoption could not be undone.
    #[error(
        "the volume's mount is no directory that the program's user can write to, so the files could not be given back: mount a directory, \
         and set fsGroup or change its owner"
    )]
    NoWayBack,
    /// A tunnel's end in the sidecar has failed.
    #[error("the member's client port cannot be used")]
    Tunnel(#[source] io::Error),
    /// An export cannot be written there.
    #[error("{to:?} {problem}")]
    Destination {
        /// The destination.
        to: PathBuf,
        /// Why not, and the remedy.
        problem: &'static str,
    },
    /// This revision is no longer stored.
    #[error(
        "revision {0} is compacted: take it from a continuous backup, with `outrigger backup extract-files --to-revision {0}`"
    )]
    Compacted(i64),
    /// This revision is not reached yet.
    #[error("--rev {0} is in the future: `outrigger files status` shows the last change")]
    FutureRevision(i64),
    /// A file cannot be read or written.
    #[error(transparent)]
    File(#[from] PathError),
    /// The archive cannot be written to standard output.
    #[error("the output could not be written")]
    Output(#[source] io::Error),
    /// The thread that renews an import's lease cannot start.
    #[error("the runtime could not be started")]
    Runtime(#[source] io::Error),
}

impl TransferError {
    /// Whether the caller must change the options.
    pub const fn is_usage(&self) -> bool {
        matches!(
            self,
            Self::Files(FilesError::HasFiles { .. })
                | Self::Terminal(_)
                | Self::LeadingFolder(_)
                | Self::NoRoot(_)
                | Self::EmptySource
                | Self::Destination { .. }
                | Self::FutureRevision(_)
        ) || matches!(self, Self::Connect(error) if error.is_usage())
    }
}

/// A failed request is reported as any other command's.
pub(crate) fn failed(error: impl Into<FilesError>) -> TransferError {
    let error = error.into();
    let FilesError::Cluster(Failure { kind, error }) = error else { return TransferError::Files(error) };
    match error.downcast() {
        Ok(own) => TransferError::Connect(*own),
        Err(error) => TransferError::Files(Failure { kind, error }.into()),
    }
}
