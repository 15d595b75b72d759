//! The settings that all object stores share.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use rustls::crypto::ring;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

use crate::dial::Dialer;
use crate::{ConnectRetry, Proxies, StoreError};

/// Where a bucket or container is, and how it is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    /// The name of the bucket or container.
    pub bucket: String,
    /// The server's URL; the provider's public one if absent.
    pub endpoint: Option<String>,
    /// CA certificates to trust in addition to the public ones, in PEM.
    pub authorities: Option<PathBuf>,
    /// Whether `http://` is allowed.
    pub allow_plaintext: bool,
    /// After how long without traffic an attempt ends.
    pub patience: Duration,
    /// How long a failed connection is retried.
    pub connect_retry: ConnectRetry,
    /// The proxies for the store, STS and Microsoft Entra ID.
    pub proxies: Proxies,
}

impl StoreConfig {
    pub(crate) fn dialer(&self, to: &Uri) -> Result<Dialer, StoreError> {
        let (tls, proxy) = (tls(self.authorities.as_deref())?, self.proxies.for_url(to)?);
        Ok(Dialer { tls, proxy, retry: self.connect_retry, patience: self.patience })
    }
}

pub(crate) fn tls(authorities: Option<&Path>) -> Result<Arc<ClientConfig>, StoreError> {
    let mut roots = RootCertStore::from_iter(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    if let Some(path) = authorities {
        let refused = |problem: String| StoreError::Authorities { path: path.to_owned(), problem };
        let pem = std::fs::read(path).map_err(|error| refused(error.to_string()))?;
        let mut added = 0;
        for authority in CertificateDer::pem_slice_iter(&pem) {
            let authority = authority.map_err(|error| refused(error.to_string()))?;
            roots.add(authority).map_err(|error| refused(error.to_string()))?;
            added += 1;
        }
        if added == 0 {
            return Err(refused("no certificate is in it".to_owned()));
        }
    }
    let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| StoreError::Settings(error.to_string()))?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()))
}
