//! Why a backup or a restore failed.

use std::io;
use std::path::PathBuf;

use outrigger_backup::StoreError;
use outrigger_backup::encryption::KeyError;
use outrigger_backup::name::NameError;
use outrigger_connect::ConnectError;
use outrigger_etcd_file::FileError;
use outrigger_shell::recovery::RecoveryError;
use outrigger_storage::identity::IdentityError;
use outrigger_text::PathError;

/// Why a backup or a restore failed.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The caller asked for something invalid or ambiguous.
    #[error("{0}")]
    Usage(String),
    /// A writer without keys has found encrypted files in this folder.
    #[error(
        "{0} has encrypted files: pass --encrypt-to with the public keys, or --encrypt-to=none to store plaintext"
    )]
    Plaintext(String),
    /// A stored file cannot be decrypted with the given keys.
    #[error("cannot read {key}")]
    Key {
        /// The file.
        key: String,
        /// What is wrong with the keys.
        #[source]
        source: KeyError,
    },
    /// A stored file is missing or invalid.
    #[error("cannot use {key}: {problem}")]
    Unusable {
        /// The file or its folder.
        key: String,
        /// What is wrong with it.
        problem: String,
    },
    /// An archive, or a file to import, does not have what was asked for.
    #[error("{0}")]
    Incomplete(String),
    /// A backup was stored without the base that was asked for.
    #[error("the backup {backup} is stored, but no base")]
    NoBase {
        /// Its key.
        backup: String,
        /// Why the base failed.
        #[source]
        source: Box<Self>,
    },
    /// A local file cannot be read or written.
    #[error(transparent)]
    File(#[from] PathError),
    /// The stream of a snapshot ended too early.
    #[error("the snapshot ended after {got} of {total} bytes: nothing was kept at {path:?}; save it again")]
    CutShort {
        /// The file that was not written.
        path: PathBuf,
        /// Bytes that were received.
        got: u64,
        /// Bytes that the member announced.
        total: u64,
    },
    /// The member sent more of a snapshot than it announced.
    #[error(
        "the member sends more than the {total} bytes of the snapshot that it announced: nothing was kept at {path:?}"
    )]
    Overlong {
        /// The file that was not written.
        path: PathBuf,
        /// Bytes that the member announced.
        total: u64,
    },
    /// The caller's function for rows or keys failed.
    #[error("the output could not be written")]
    Output(#[source] io::Error),
    /// A blocking task did not run to its end.
    #[error("the runtime could not be started")]
    Runtime(#[source] io::Error),
    /// A snapshot's file cannot be used.
    #[error(transparent)]
    Snapshot(#[from] FileError),
    /// A store of backups cannot be used, or refuses.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A backup cannot have such a name.
    #[error(transparent)]
    Name(#[from] NameError),
    /// A request to a member failed.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// A data directory cannot be opened.
    #[error(transparent)]
    Directory(#[from] IdentityError),
    /// A member's state cannot be read back from its data directory.
    #[error("the member's state cannot be read back")]
    Recovery(#[from] RecoveryError),
    /// No member could be asked for a snapshot.
    #[error("no member provided a snapshot: {}", problems.join("; "))]
    NoSnapshot {
        /// What each of them said.
        problems: Vec<String>,
    },
    /// The store gives other bytes than it was sent.
    #[error(
        "the data read back from {key:?} differs from what was uploaded: that file was not kept; check the store's disks"
    )]
    Altered {
        /// The file.
        key: String,
    },
    /// A file is not the one that is wanted.
    #[error("the file {key:?} has the SHA-256 {found}, and {expected} is wanted: name the right one")]
    OtherFile {
        /// The file.
        key: String,
        /// Its digest.
        found: String,
        /// The one that was asked for.
        expected: String,
    },
}

impl RestoreError {
    /// Whether the caller must change its arguments.
    #[must_use]
    pub const fn is_usage(&self) -> bool {
        matches!(self, Self::Usage(_) | Self::Plaintext(_) | Self::Name(_))
            || matches!(self, Self::Connect(error) if error.is_usage())
    }

    /// Whether the same operation may succeed later without any change.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Store(error) => error.is_temporary(),
            Self::Connect(error) => error.is_temporary(),
            Self::NoBase { source, .. } => source.is_temporary(),
            Self::CutShort { .. } | Self::NoSnapshot { .. } | Self::Altered { .. } => true,
            Self::Usage(_)
            | Self::Plaintext(_)
            | Self::Key { .. }
            | Self::Unusable { .. }
            | Self::Incomplete(_)
            | Self::File(_)
            | Self::Overlong { .. }
            | Self::Directory(_)
            | Self::Recovery(_)
            | Self::Output(_)
            | Self::Runtime(_)
            | Self::Snapshot(_)
            | Self::Name(_)
            | Self::OtherFile { .. } => false,
        }
    }
}
