//! Why a command failed, and its exit code.

use std::io;
use std::path::PathBuf;

use outrigger_backup::StoreError;
use outrigger_backup::name::NameError;
use outrigger_connect::ConnectError;
use outrigger_connect::follow::FollowError;
use outrigger_etcd_file::FileError;
use outrigger_migrate::MigrateError;
use outrigger_replicator::FilesError;
use outrigger_restore::RestoreError;
use outrigger_server::config::ConfigErrors;
use outrigger_server::wiring::telemetry::TelemetryError;
use outrigger_storage::identity::IdentityError;
use outrigger_text::PathError;
use outrigger_tls::CertsError;
use outrigger_transfer::TransferError;
use outrigger_wrapper::WrapperError;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CliError {
    /// The arguments are invalid.
    #[error("{0}")]
    Usage(String),
    /// The command was interrupted; the text has the remedy.
    #[error("{0}")]
    Incomplete(String),
    /// The settings are invalid.
    #[error("the configuration is refused:\n{0}")]
    Config(ConfigErrors),
    /// A member cannot be reached, or refuses.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// A watch, a lease, a scrub or a skip has ended.
    #[error(transparent)]
    Follow(#[from] FollowError),
    /// The certificates of a standalone cluster cannot be created.
    #[error(transparent)]
    Certs(#[from] CertsError),
    /// Problems remain after a scrub; each has its remedy.
    #[error("{name} has damage after the scrub: {}", problems.join("; "))]
    Unrepaired { name: String, problems: Vec<String> },
    /// A save on demand has not ended in time.
    #[error(
        "the application has not finished saving within {0:?}, and may still do so: see `outrigger status`, or raise --wait"
    )]
    SaveTimedOut(std::time::Duration),
    /// A file cannot be read or written.
    #[error(transparent)]
    File(#[from] PathError),
    /// Standard output failed.
    #[error("the output could not be written")]
    Output(#[from] io::Error),
    /// The runtime could not be made.
    #[error("the runtime could not be started")]
    Runtime(#[source] io::Error),
    /// Logging could not be set up.
    #[error(transparent)]
    Telemetry(#[from] TelemetryError),
    /// The member ended with an error.
    #[error("{0:#}")]
    Member(anyhow::Error),
    /// A program cannot be run or probed.
    #[error(transparent)]
    Elect(#[from] WrapperError),
    /// A migration has failed.
    #[error(transparent)]
    Migrate(#[from] MigrateError),
    /// A singleton's files cannot be stored or read.
    #[error(transparent)]
    Files(FilesError),
    /// They cannot be imported or exported.
    #[error(transparent)]
    Transfer(#[from] TransferError),
    /// `lost confirm` left values or an entry undecided; the text says why.
    #[error("the loss is not decided yet: {0}")]
    LossUndecided(String),
    /// `lost confirm` cannot decide the waiting entry; the text says why, and what to do instead.
    #[error("the loss cannot be confirmed: {0}")]
    LossRefused(String),
    /// The log has damage that no crash can cause.
    #[error("the WAL in {dir:?} is damaged, and a member would halt on it: {}; give that member an empty volume, and it gets the data from the others", damages.join("; "))]
    Damaged {
        /// The data directory.
        dir: PathBuf,
        /// The damaged places, as the dump lists them.
        damages: Vec<String>,
    },
    /// The WAL passes its checksums, but this version cannot decode it.
    #[error(
        "this version cannot decode the WAL in {dir:?}: {place}; keep the volume and use the version that wrote it"
    )]
    Undecodable {
        /// The data directory.
        dir: PathBuf,
        /// The first such place, as the dump lists it.
        place: String,
    },
    /// A snapshot's file cannot be used.
    #[error(transparent)]
    Snapshot(#[from] FileError),
    /// A data directory cannot be opened.
    #[error(transparent)]
    Directory(#[from] IdentityError),
    /// A store of backups cannot be used, or refuses.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A backup cannot have such a name.
    #[error(transparent)]
    Name(#[from] NameError),
    /// A backup, a restore or a local snapshot file failed.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// A data directory cannot be read.
    #[error("the data directory cannot be read: check that it exists and may be read")]
    Disk(#[source] outrigger_storage::fs::IoFailure),
}

impl CliError {
    /// 2 if the caller must change the arguments or settings, 1 for everything else.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the exceptions are few")]
    pub(super) fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) | Self::Config(_) | Self::Name(_) | Self::Certs(CertsError::Usage(_)) => 2,
            _ if self.is_connect(ConnectError::is_usage) => 2,
            Self::Elect(error) if error.is_usage() => 2,
            Self::Migrate(error) if error.is_usage() => 2,
            Self::Transfer(error) if error.is_usage() => 2,
            Self::Restore(error) if error.is_usage() => 2,
            _ => 1,
        }
    }

    /// Whether the same command may succeed later without a person's doing.
    #[expect(clippy::wildcard_enum_match_arm, reason = "an error is permanent unless it is listed")]
    pub(super) fn is_temporary(&self) -> bool {
        match self {
            Self::Store(error) => error.is_temporary(),
            Self::Restore(error) => error.is_temporary(),
            _ => self.is_connect(ConnectError::is_temporary),
        }
    }

    /// Whether the error is one of a member or its connection, and `test` holds for it.
    pub(super) fn is_connect(&self, test: impl Fn(&ConnectError) -> bool) -> bool {
        matches!(
            self,
            Self::Connect(error)
            | Self::Follow(FollowError::Connect(error))
            | Self::Restore(RestoreError::Connect(error))
            | Self::Transfer(TransferError::Connect(error)) if test(error)
        )
    }

    /// Whether the reader has closed the pipe, as in `outrigger get … | head`. That is no failure.
    pub(super) fn is_closed_pipe(&self) -> bool {
        matches!(
            self,
            Self::Output(error)
            | Self::Follow(FollowError::Output(error))
            | Self::Restore(RestoreError::Output(error))
            | Self::Transfer(TransferError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe
        )
    }
}
