//! Why a request is denied; denials are counted, and logged at a limited rate.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use outrigger_core::auth::AuthRefusal;
use outrigger_proto::refusals::OTHER_HOST;
use outrigger_text::LogThrottle;

use crate::metrics::Metrics;

const LINES_PER_INTERVAL: u32 = 10;
/// A user name is cut off after this many characters in the log.
const NAME_CHARS: usize = 128;

/// Why a caller may not make a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Denial {
    /// The replicated users and roles say so.
    Rules(AuthRefusal),
    /// The token is unknown, malformed or expired.
    InvalidToken,
    /// A password was given for a user that has none.
    NoPasswordUser,
    /// `--require-auth` is set, and authentication is disabled.
    AuthRequired,
    /// Authentication is disabled, and a caller on another host has no client certificate.
    OtherHost,
    /// Too many passwords wait to be hashed.
    TooManyPasswords,
}

impl From<AuthRefusal> for Denial {
    fn from(refusal: AuthRefusal) -> Self {
        Self::Rules(refusal)
    }
}

impl Denial {
    /// Whether the applier refused a command for its sender, as opposed to its content.
    pub(crate) const fn is_about_caller(refusal: AuthRefusal) -> bool {
        matches!(refusal, AuthRefusal::UserEmpty | AuthRefusal::OldRevision | AuthRefusal::PermissionDenied)
    }

    /// The label in the metric and the logs.
    pub(crate) const fn reason(self) -> &'static str {
        match self {
            Self::Rules(AuthRefusal::UserEmpty) => "no_credentials",
            Self::Rules(AuthRefusal::OldRevision) => "old_revision",
            Self::Rules(AuthRefusal::AuthFailed) | Self::NoPasswordUser => "authentication_failed",
            Self::Rules(_) => "permission_denied",
            Self::InvalidToken => "invalid_token",
            Self::AuthRequired => "auth_not_enabled",
            Self::OtherHost => "other_host",
            Self::TooManyPasswords => "too_many_passwords",
        }
    }
}

/// Records denials.
#[derive(Debug)]
pub(crate) struct Denials {
    metrics: Arc<Metrics>,
    throttle: Mutex<LogThrottle>,
}

impl Denials {
    pub(super) fn new(metrics: Arc<Metrics>) -> Self {
        Self { metrics, throttle: Mutex::new(LogThrottle::new(LINES_PER_INTERVAL)) }
    }

    /// `user` must be a verified or existing name: what a client typed as its name may be a password.
    pub(crate) fn record(&self, denial: Denial, user: Option<&str>, from: Option<SocketAddr>) {
        let reason = denial.reason();
        self.metrics.auth_refused(reason);
        let admitted = self.throttle.lock().unwrap_or_else(PoisonError::into_inner).admit(Instant::now());
        if let Some(suppressed) = admitted {
            let user: String = user.unwrap_or_default().chars().take(NAME_CHARS).collect();
            let from = from.map(tracing::field::display);
            let remedy = (denial == Denial::OtherHost).then_some(OTHER_HOST);
            tracing::warn!(reason, ?user, from, suppressed, remedy, "denied a client request");
        }
    }
}
