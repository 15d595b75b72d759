//! Why a member cannot be reached or refuses, and what that means for another attempt.

use std::path::PathBuf;

use outrigger_dial::TlsError;
use outrigger_proto::refusals::{AUTH_REQUIRED, FAULTED, OTHER_HOST};
use outrigger_text::PathError;
use outrigger_tls::PemError;
use tonic::{Code, Status};

/// Why a member cannot be reached, or refuses.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// An option has an invalid value.
    #[error("{flag} {given:?}: {problem}")]
    Invalid {
        /// The option's flag or variable.
        flag: &'static str,
        /// The value.
        given: String,
        /// What is wrong with it, and the fix.
        problem: String,
    },
    /// There are this many endpoints, and the command is for one member.
    #[error("this command acts on one member, but --endpoint lists {0}: name only one")]
    SeveralMembers(usize),
    /// A port was not given, and a guess could reach another member.
    #[error(
        "this command needs {what}, which cannot be derived from {other} because its port is not a default one: pass {flag} HOST:PORT"
    )]
    UnknownPort {
        /// The port.
        what: &'static str,
        /// The option that would name it.
        flag: &'static str,
        /// The option that was given.
        other: &'static str,
    },
    /// There is a client certificate without a key, or the reverse.
    #[error("--cert and --key need each other: pass both")]
    IncompleteKeyPair,
    /// A file for TLS on the client port cannot be used.
    #[error("cannot load --cacert, --cert or --key: {0}")]
    Pem(PemError),
    /// Nothing can verify the server.
    #[error("there are no system CA certificates in this container or host: pass --cacert")]
    NoSystemCas,
    /// TLS to the client port fails.
    #[error("{endpoint}: {problem}")]
    Handshake {
        /// The address.
        endpoint: String,
        /// What has failed, and the remedy.
        problem: String,
    },
    /// Nobody answers at the endpoint.
    #[error(
        "cannot connect to {endpoint}: check that a member runs there, or name another with {flag} (`outrigger-local env NAME` prints where those of a local run are)"
    )]
    Unreachable {
        /// The address.
        endpoint: String,
        /// The option that names the endpoint.
        flag: &'static str,
        /// The cause.
        #[source]
        source: tonic::transport::Error,
    },
    /// Every endpoint of a list has failed.
    #[error("no endpoint is reachable:\n  {}", problems.join("\n  "))]
    NoEndpoint {
        /// One for each endpoint.
        problems: Vec<String>,
    },
    /// There is no secure connection to the admin port.
    #[error(
        "cannot connect to {endpoint} with the certificate of --tls-dir: {problem}; check that a member of that cluster runs there, and that this is its admin port (2380)"
    )]
    Unbelieved {
        /// The address.
        endpoint: String,
        /// What has failed.
        problem: String,
    },
    /// There is no connection to a member.
    #[error("cannot connect to {endpoint}: {problem}")]
    Silent {
        /// The address.
        endpoint: String,
        /// What has failed.
        problem: String,
    },
    /// The client's own certificate cannot be used.
    #[error(
        "--tls-dir {directory:?}: the certificates cannot be used (set --tls-name if the files have another name)"
    )]
    Certificates {
        /// The certificate's directory.
        directory: PathBuf,
        /// The cause.
        #[source]
        source: Box<TlsError>,
    },
    /// The member answered with an error.
    #[error("{endpoint} answered: {text} ({code:?}){hint}")]
    Refused {
        /// The address.
        endpoint: String,
        /// The member's message.
        text: String,
        /// Its status code.
        code: Code,
        /// The remedy, if the code alone determines it.
        hint: &'static str,
        /// Whether the connection failed, as opposed to the member sending this status.
        is_transport: bool,
    },
    /// The member cancelled a watch.
    #[error("the member cancelled the watch: {reason}{hint}", reason = .0, hint = auth_hint(.0))]
    WatchCancelled(String),
    /// A file that is being sent cannot be read.
    #[error(transparent)]
    Unreadable(PathError),
}

impl ConnectError {
    /// Whether the caller must change the options.
    pub const fn is_usage(&self) -> bool {
        matches!(
            self,
            Self::Invalid { .. }
                | Self::SeveralMembers(_)
                | Self::UnknownPort { .. }
                | Self::IncompleteKeyPair
        )
    }

    /// Whether the client's own options or certificates are at fault, which are the same for every member.
    pub const fn is_local(&self) -> bool {
        self.is_usage() || matches!(self, Self::Pem(_) | Self::NoSystemCas | Self::Certificates { .. })
    }

    /// Whether the same request may succeed later without a person's doing.
    #[expect(clippy::wildcard_enum_match_arm, reason = "an error is permanent unless it is listed")]
    pub const fn is_temporary(&self) -> bool {
        match self {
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
    pub const fn is_transport(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. } | Self::NoEndpoint { .. } | Self::Refused { is_transport: true, .. }
        )
    }

    /// Whether authenticating again may help.
    pub fn is_stale_token(&self) -> bool {
        self.says(INVALID_TOKEN) || self.says(OLD_AUTH_REVISION) || self.says(NO_USER)
    }

    /// Whether the member rejects the user or its host, so that retrying does not help.
    pub fn is_denied(&self) -> bool {
        self.says(AUTH_FAILED) || self.says(PERMISSION_DENIED) || self.says(OTHER_HOST)
    }

    /// Whether the member did nothing because the caller has no user, or one without the permission.
    pub fn lacks_permission(&self) -> bool {
        [NO_USER, UNKNOWN_USER, PERMISSION_DENIED, AUTH_REQUIRED].into_iter().any(|text| self.says(text))
    }

    fn says(&self, expected: &str) -> bool {
        matches!(self, Self::Refused { text, .. } | Self::WatchCancelled(text) if text.contains(expected))
    }

    /// The member's error, with a remedy where its text has none.
    ///
    /// `is_change` says that the request changes something: after a timeout it may have been applied.
    pub fn refused(endpoint: &str, status: &Status, is_change: bool) -> Self {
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
        let remedy = outrigger_proto::refusals::remedy(status).map(|remedy| format!(" ({remedy})"));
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
        let told =
            |status: Status, is_change| ConnectError::refused("a:2379", &status, is_change).to_string();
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
