//! Why a command failed, and its exit code.

use std::io;
use std::path::PathBuf;

use outrigger_backup::StoreError;
use outrigger_backup::name::NameError;
use outrigger_etcd_file::FileError;
use outrigger_replicator::FilesError;
use outrigger_restore::RestoreError;
use outrigger_server::api::{AUTH_REQUIRED, FAULTED, OTHER_HOST};
use outrigger_server::config::ConfigErrors;
use outrigger_server::net::tls::TlsError;
use outrigger_shell::recovery::RecoveryError;
use outrigger_storage::identity::IdentityError;
use tonic::{Code, Status};

use crate::telemetry::TelemetryError;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CliError {
    /// The arguments are invalid.
    #[error("{0}")]
    Usage(String),
    /// An import or a migration did not bring all of the data; the text has the remedy.
    #[error("{0}")]
    Incomplete(String),
    /// The settings are invalid.
    #[error("the configuration is refused:\n{0}")]
    Config(ConfigErrors),
    /// Nobody answers at the endpoint.
    #[error(
        "cannot connect to {endpoint}: check that a member runs there, or name another with {flag} (`outrigger-local env NAME` prints where those of a local run are)"
    )]
    Unreachable {
        endpoint: String,
        /// The option that names the endpoint.
        flag: &'static str,
        #[source]
        source: tonic::transport::Error,
    },
    /// Every endpoint of a list has failed.
    #[error("no endpoint is reachable:\n  {}", problems.join("\n  "))]
    NoEndpoint { problems: Vec<String> },
    /// There is no secure connection to the admin port.
    #[error(
        "cannot connect to {endpoint} with the certificate of --tls-dir: {problem}; check that a member of that cluster runs there, and that this is its admin port (2380)"
    )]
    Unbelieved { endpoint: String, problem: String },
    /// There is no connection to a member.
    #[error("cannot connect to {endpoint}: {problem}")]
    Silent { endpoint: String, problem: String },
    /// The client's own certificate cannot be used.
    #[error(
        "--tls-dir {directory:?}: the certificates cannot be used (set --tls-name if the files have another name)"
    )]
    Certificates {
        directory: PathBuf,
        #[source]
        source: Box<TlsError>,
    },
    /// A key or a certificate cannot be created.
    #[error(transparent)]
    Issue(#[from] outrigger_tls::IssueError),
    /// TLS to the client port cannot be set up, or fails; the text has the remedy.
    #[error("{0}")]
    ClientTls(String),
    /// The member restarted during a scrub.
    #[error("{0} restarted before its scrub was complete: run the command again")]
    ScrubInterrupted(String),
    /// Problems remain after a scrub; each has its remedy.
    #[error("{name} has damage after the scrub: {}", problems.join("; "))]
    Unrepaired { name: String, problems: Vec<String> },
    /// The member answered with an error.
    #[error("{endpoint} answered: {text} ({code:?}){hint}")]
    Refused {
        endpoint: String,
        text: String,
        code: Code,
        /// The remedy, if the code alone determines it.
        hint: &'static str,
        /// Whether the connection failed, as opposed to the member sending this status.
        is_transport: bool,
    },
    /// The events to watch are compacted.
    #[error(
        "the writes from revision {asked} on are compacted in part: start with --rev {oldest}, the oldest that is left (`outrigger get` shows the current values)"
    )]
    Compacted {
        /// The revision from which on events were wanted.
        asked: i64,
        /// The oldest revision that can be watched.
        oldest: i64,
    },
    /// Members did not confirm a skip.
    #[error("command {number} was not skipped: {remedy}\n  {}", reasons.join("\n  "))]
    NotSkipped {
        number: u64,
        remedy: &'static str,
        /// One for each of those members.
        reasons: Vec<String>,
    },
    /// A save on demand has not ended in time.
    #[error(
        "the application has not finished saving within {0:?}, and may still do so: see `outrigger status`, or raise --wait"
    )]
    SaveTimedOut(std::time::Duration),
    /// There is no such lease.
    #[error("there is no lease {0}: it was revoked or has expired")]
    NoLease(String),
    /// The member cancelled a watch.
    #[error("the member cancelled the watch: {reason}{hint}", reason = .0, hint = auth_hint(.0))]
    WatchCancelled(String),
    /// A watch was resumed at a member of another cluster.
    #[error(
        "another cluster answers now ({now:016x} instead of {first:016x}), with revisions of its own: revision {next} of the first was not printed yet"
    )]
    OtherCluster {
        /// The id of the cluster that answered first.
        first: u64,
        /// The id of the one that answers now.
        now: u64,
        /// The first revision whose events were not printed.
        next: i64,
    },
    /// A file cannot be read or written.
    #[error("{path:?} could not be {done}")]
    File {
        path: PathBuf,
        done: &'static str,
        #[source]
        source: io::Error,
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
    #[error("{0:#}")]
    Elect(anyhow::Error),
    /// A singleton's files cannot be stored or read.
    #[error(transparent)]
    Files(FilesError),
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
    /// A member's state cannot be read back from its data directory.
    #[error("the member's state cannot be read back")]
    Recovery(#[from] RecoveryError),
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
            Self::Usage(_) | Self::Config(_) | Self::Name(_) | Self::Files(FilesError::HasFiles { .. }) => 2,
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
            Self::Unreachable { .. }
            | Self::NoEndpoint { .. }
            | Self::Unbelieved { .. }
            | Self::Silent { .. } => true,
            Self::Refused { code, .. } => matches!(
                code,
                Code::Unavailable
                    | Code::DeadlineExceeded
                    | Code::Cancelled
                    | Code::Aborted
                    | Code::ResourceExhausted
                    | Code::Unknown
            ),
            _ => false,
        }
    }

    /// Whether there was no connection, or it broke.
    pub(super) const fn is_transport(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. } | Self::NoEndpoint { .. } | Self::Refused { is_transport: true, .. }
        )
    }

    /// Whether authenticating again may help.
    pub(super) fn is_stale_token(&self) -> bool {
        self.says(INVALID_TOKEN) || self.says(OLD_AUTH_REVISION) || self.says(NO_USER)
    }

    /// Whether the member rejects the user or its host, so that retrying does not help.
    pub(super) fn is_denied(&self) -> bool {
        self.says(AUTH_FAILED) || self.says(PERMISSION_DENIED) || self.says(OTHER_HOST)
    }

    /// Whether the member did nothing because the caller has no user, or one without the permission.
    pub(super) fn lacks_permission(&self) -> bool {
        [NO_USER, UNKNOWN_USER, PERMISSION_DENIED, AUTH_REQUIRED].into_iter().any(|text| self.says(text))
    }

    fn says(&self, expected: &str) -> bool {
        matches!(self, Self::Refused { text, .. } | Self::WatchCancelled(text) if text.contains(expected))
    }

    /// The member's error, with a remedy where its text has none.
    ///
    /// `is_change` says that the request changes something: after a timeout it may have been applied.
    pub(super) fn refused(endpoint: &str, status: &Status, is_change: bool) -> Self {
        let code = status.code();
        let hint = match code {
            _ if !auth_hint(status.message()).is_empty() => auth_hint(status.message()),
            // The fault's own text has the remedy, and trying again does not help.
            Code::Unavailable if status.message().starts_with(FAULTED) => "",
            Code::Unavailable => {
                "; the cluster may be electing or forming: try again, see `outrigger status`"
            }
            Code::DeadlineExceeded | Code::Cancelled if is_change => {
                "; a write may still have been applied: read before writing again, or wait longer with --timeout"
            }
            Code::DeadlineExceeded | Code::Cancelled => "; nothing was changed: wait longer with --timeout",
            Code::Aborted => "; something changed meanwhile: check the status before retrying",
            Code::Unimplemented => "; is this the right port? keys are on 2379, members and status on 2380",
            // A port with TLS either closes a plain connection at once, or sends a TLS alert instead of an HTTP/2
            // frame.
            Code::Unknown => PLAIN,
            Code::Internal if status.message().starts_with(NO_HTTP2) => PLAIN,
            Code::Ok
            | Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::ResourceExhausted
            | Code::FailedPrecondition
            | Code::OutOfRange
            | Code::Internal
            | Code::DataLoss
            | Code::Unauthenticated => "",
        };
        let remedy = outrigger_server::api::remedy(status).map(|remedy| format!(" ({remedy})"));
        let text = format!("{}{}", status.message(), remedy.unwrap_or_default());
        let is_transport = std::error::Error::source(status).is_some();
        Self::Refused { endpoint: endpoint.to_owned(), text, code, hint, is_transport }
    }
}

// etcd's texts, by which its clients recognize these errors too.
const NO_USER: &str = "etcdserver: user name is empty";
const UNKNOWN_USER: &str = "etcdserver: user name not found";
const AUTH_FAILED: &str = "etcdserver: authentication failed";
const PERMISSION_DENIED: &str = "etcdserver: permission denied";
const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
const OLD_AUTH_REVISION: &str = "etcdserver: revision of auth store is old";

/// The remedy for an error of authentication; empty for other errors.
fn auth_hint(text: &str) -> &'static str {
    let hints = [
        (NO_USER, "; authentication is enabled: pass --user, or --cert and --key"),
        (AUTH_FAILED, "; check --user and --password"),
        (PERMISSION_DENIED, "; grant the user a role with this permission, or pass another --user"),
    ];
    hints.into_iter().find(|(error, _)| text.contains(error)).map_or("", |(_, hint)| hint)
}

/// What to do about a port that does not speak plain HTTP/2.
const PLAIN: &str = "; is this the right port? keys are on 2379, where TLS needs --cacert; members and status on 2380, where a member with --peer-tls-dir is asked with --tls-dir (`outrigger-local env NAME` prints both of a local run)";
/// The start of tonic's error when the answer is not HTTP/2.
const NO_HTTP2: &str = "h2 protocol error";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_says_what_to_do_only_where_that_is_what_to_do() {
        let told = |status: Status, is_change| CliError::refused("a:2379", &status, is_change).to_string();
        let late = || Status::deadline_exceeded("Timeout expired");
        assert!(told(late(), true).contains("a write may still have been applied"));
        assert!(told(late(), false).ends_with("nothing was changed: wait longer with --timeout"));
        assert!(told(Status::unavailable("etcdserver: no leader"), true).contains("try again"));
        for broken in [Status::unknown("transport error"), Status::internal("h2 protocol error: http2 error")]
        {
            assert!(told(broken, false).contains("--tls-dir"));
        }
        assert!(!told(Status::internal("the disk failed"), false).contains("--tls-dir"));
        let faulted = format!("{FAULTED}/data/identity is damaged");
        let expected = format!("a:2379 answered: {faulted} (Unavailable)");
        assert_eq!(told(Status::unavailable(faulted), true), expected);
    }
}
