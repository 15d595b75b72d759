//! Both ends of TLS on the client port (2379), from PEM files.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, client};

use crate::certificate::Summary;
use crate::material::provider;
use crate::pem::{PemError, PemFile};
use crate::protocols::Protocols;
use crate::trust::{ClientVerifier, ServerVerifier, Trust};

/// A certificate chain and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPairPem {
    /// The certificate, followed by any intermediate certificates.
    pub certificate: PemFile,
    /// Its key.
    pub key: PemFile,
}

/// The files of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerPem {
    /// The server's certificate.
    pub own: KeyPairPem,
    /// The CAs of client certificates. Without them, clients are not asked for one.
    pub client_cas: Option<PemFile>,
    /// The revoked client certificates.
    pub crl: Option<PemFile>,
}

impl ServerPem {
    /// The server's configuration, and what its certificate says.
    ///
    /// # Errors
    /// A file is invalid, or the key does not match the certificate.
    pub fn config(
        &self,
        protocols: &Protocols,
        is_certificate_required: bool,
    ) -> Result<(Arc<ServerConfig>, Summary), PemError> {
        let (own, leaf) = self.own.certificate.with_key(&self.own.key)?;
        let builder = ServerConfig::builder_with_provider(protocols.provider())
            .with_protocol_versions(&protocols.versions())
            .map_err(|error| self.own.certificate.error(error.to_string()))?;
        let builder = match &self.client_cas {
            Some(cas) => {
                let revoked = self.crl.as_ref().map_or(Ok(BTreeSet::new()), PemFile::revoked_serials)?;
                let verifier = ClientVerifier::new(Trust::new(cas)?, revoked, is_certificate_required);
                builder.with_client_cert_verifier(Arc::new(verifier))
            }
            None => builder.with_no_client_auth(),
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        // A resumed session would skip the checks for expiry and revocation.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok((Arc::new(config), leaf.summary()))
    }
}

/// Which servers a client accepts.
#[derive(Clone, Copy, Debug)]
pub enum ServerTrust<'a> {
    /// Those with a certificate for the host name from one of these CAs.
    Cas(&'a PemFile),
    /// Any.
    SkipVerification,
}

/// Opens TLS connections for gRPC to a client port; cheap to clone.
#[derive(Clone, Debug)]
pub struct Connector(Arc<ClientConfig>);

impl Connector {
    /// A connector that presents `own` to servers that ask for a certificate.
    ///
    /// # Errors
    /// A file is invalid, or the key does not match the certificate.
    pub fn new(trust: ServerTrust<'_>, own: Option<&KeyPairPem>) -> Result<Self, PemError> {
        let trust = match trust {
            ServerTrust::Cas(file) => Some(Trust::new(file)?),
            ServerTrust::SkipVerification => None,
        };
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| PemFile::new("TLS", "").error(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(ServerVerifier(trust)));
        let mut config = match own {
            Some(own) => {
                let (own, _) = own.certificate.with_key(&own.key)?;
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)))
            }
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        config.resumption = Resumption::disabled();
        Ok(Self(Arc::new(config)))
    }

    /// The same connector, for HTTP/1.1 instead of HTTP/2.
    #[must_use]
    pub fn for_http1(mut self) -> Self {
        Arc::make_mut(&mut self.0).alpn_protocols = vec![b"http/1.1".to_vec()];
        self
    }

    /// Performs the handshake with `host`, a DNS name or an IP address. The caller must set a time limit.
    ///
    /// With TLS 1.3, a server that rejects the client's certificate fails the first read instead.
    ///
    /// # Errors
    /// The handshake's error.
    pub async fn connect<S>(&self, host: &str, socket: S) -> io::Result<client::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let host =
            ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(io::Error::other)?;
        TlsConnector::from(Arc::clone(&self.0)).connect(host, socket).await
    }
}

#[cfg(test)]
mod tests;
