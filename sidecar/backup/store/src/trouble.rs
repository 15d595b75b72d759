//! Why an HTTP request failed, and whether it is retried.

use std::error::Error;

use object_store::client::{HttpError, HttpErrorKind};

/// Why a request has no good answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Trouble {
    #[error("{0}")]
    Unreachable(String),
    #[error("the certificate is signed by an unknown authority")]
    UnknownAuthority,
    #[error("{0}")]
    Certificate(String),
    #[error("the connection stalled: no data was transferred")]
    Stalled,
    #[error("{status} {code}")]
    Refused { status: u16, code: String },
}

impl Trouble {
    /// How `object_store` treats it: only some kinds are tried again.
    fn kind(&self) -> HttpErrorKind {
        match self {
            Self::Unreachable(_) => HttpErrorKind::Connect,
            Self::Stalled | Self::UnknownAuthority | Self::Certificate(_) => HttpErrorKind::Unknown,
            Self::Refused { status, code } if is_transient(*status, code) => HttpErrorKind::Request,
            Self::Refused { .. } => HttpErrorKind::Unknown,
        }
    }
}

/// Whether a retry may succeed. S3 and STS send some of these errors with status 400. A full store sends 507, and needs retention instead.
pub(crate) fn is_transient(status: u16, code: &str) -> bool {
    matches!(status, 408 | 429 | 500 | 502..=506 | 508..)
        || matches!(code, "RequestTimeout" | "Throttling" | "IDPCommunicationError")
}

/// Finds one of this crate's errors among the causes of an error of `object_store`, whose texts are never shown.
pub(crate) fn cause<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    std::iter::successors(Some(error), |&error| error.source()).find_map(|error| error.downcast_ref())
}

impl From<Trouble> for HttpError {
    fn from(trouble: Trouble) -> Self {
        Self::new(trouble.kind(), trouble)
    }
}
