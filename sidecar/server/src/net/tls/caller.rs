//! The caller's identity: taken from the connection's certificate, and attached to every request on it.

use outrigger_tls::Identity;
use tonic::{Request, Status};

use crate::net::listener::Accepted;

/// The identity in a connection's certificate, which the connection adds to every request's extensions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Caller {
    /// The port is plain, so the caller is unknown.
    #[default]
    Unknown,
    /// The identity in the caller's certificate.
    Named(Identity),
}

impl Caller {
    /// Who sent this request: never [`Caller::Unknown`] on a port with certificates, since `gate` rejects such calls.
    pub fn of<T>(request: &Request<T>) -> Self {
        Accepted::info_in(request.extensions()).cloned().unwrap_or(Self::Unknown)
    }

    /// Checks that the certificate is that of the member `claimed`; on a plain port nothing is checked.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` with both names.
    pub fn vouch_for(&self, claimed: &str) -> Result<(), Box<Status>> {
        let seen = match self {
            Self::Unknown => return Ok(()),
            Self::Named(identity) => identity,
        };
        if seen.member_name() == Some(claimed) {
            return Ok(());
        }
        tracing::warn!(%seen, claimed, "a peer's certificate is another member's: refused");
        Err(Box::new(Status::permission_denied(format!(
            "the certificate is {seen}'s, and the call is made as the member {claimed:?}: each member has a certificate of its own"
        ))))
    }
}
