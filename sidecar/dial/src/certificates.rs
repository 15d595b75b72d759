//! Loading the certificates for the peer port.

use std::io;
use std::sync::Arc;

use outrigger_tls::{Ends, FilesError, Identity, Material, MaterialError, Source};

/// Why a set of certificates is not used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The files cannot be read.
    #[error(transparent)]
    Files(#[from] FilesError),
    /// The files' contents are invalid.
    #[error(transparent)]
    Material(#[from] MaterialError),
    /// rustls rejects the certificates.
    #[error("no connection can be made with them")]
    Unusable(#[from] rustls::Error),
    /// The certificate does not name this member.
    #[error(
        "the certificate is {seen}'s, and this member is {own}: give each member its own (--peer-tls-name)"
    )]
    NotOurs {
        /// The identity that it names.
        seen: Box<Identity>,
        /// This member.
        own: String,
    },
    /// The new certificate belongs to another cluster than the present one.
    #[error("the certificate is of the cluster {seen}, and the present one of {own}")]
    OtherCluster {
        /// The new certificate's cluster.
        seen: String,
        /// The present certificate's cluster.
        own: String,
    },
}

impl TlsError {
    /// Whether a file does not exist (yet).
    #[must_use]
    pub fn is_absent(&self) -> bool {
        let Self::Files(FilesError::Unreadable { source, .. }) = self else { return false };
        source.kind() == io::ErrorKind::NotFound
    }
}

/// Loads the certificates for one dial of a command, whatever identity they name.
///
/// # Errors
/// [`TlsError`].
pub fn ends_of(source: &Source) -> Result<Ends, TlsError> {
    Ok(Ends::new(Arc::new(Material::read(&source.read()?)?))?)
}
