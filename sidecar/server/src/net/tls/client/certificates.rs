//! The certificates that the client port uses now.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use arc_swap::ArcSwapOption;
use outrigger_tls::{
    IssueError, Issued, KeyPairPem, PemError, PemFile, ServerPem, Window, read_consistently,
};
use rustls::ServerConfig;

use super::settings::{ClientTlsSettings, ServerCertificate};
use crate::metrics::Metrics;
use crate::net::tls::reload::{Reload, now};

/// Ten years, so that a self-signed certificate outlives the process.
const SELF_SIGNED_SECONDS: i64 = 3650 * 86_400;

/// Why the files are not used.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error(transparent)]
    File(#[from] PemError),
    #[error("the files change faster than they are read")]
    Changing,
    #[error("the new server certificate has expired")]
    Expired,
}

/// The source of the server's certificate.
#[derive(Debug)]
enum Own {
    Files { certificate: PathBuf, key: PathBuf },
    Generated(KeyPairPem),
}

/// The newest valid set of files.
#[derive(Debug)]
pub(super) struct Certificates {
    settings: ClientTlsSettings,
    own: Own,
    config: ArcSwapOption<ServerConfig>,
    /// When the certificate in `config` expires; 0 without one.
    expires: AtomicI64,
    metrics: Arc<Metrics>,
}

impl Certificates {
    /// Reads no file yet.
    pub(super) fn new(settings: ClientTlsSettings, metrics: Arc<Metrics>) -> Result<Self, IssueError> {
        let own = match settings.server.clone() {
            ServerCertificate::Files { certificate, key } => Own::Files { certificate, key },
            ServerCertificate::SelfSigned => {
                let names = ["localhost", "127.0.0.1", "::1"].map(String::from);
                let issued =
                    Issued::self_signed(&names, Window { now: now(), lifetime: SELF_SIGNED_SECONDS })?;
                let file = |text| PemFile::new("--auto-tls", text);
                Own::Generated(KeyPairPem { certificate: file(issued.certificate), key: file(issued.key) })
            }
        };
        Ok(Self { settings, own, config: ArcSwapOption::empty(), expires: AtomicI64::new(0), metrics })
    }

    /// `None` until a valid set of files was found.
    pub(super) fn config(&self) -> Option<Arc<ServerConfig>> {
        self.config.load_full()
    }

    fn read_once(&self) -> Result<ServerPem, PemError> {
        let own = match &self.own {
            Own::Files { certificate, key } => {
                KeyPairPem { certificate: PemFile::read(certificate)?, key: PemFile::read(key)? }
            }
            Own::Generated(own) => own.clone(),
        };
        let clients = self.settings.clients.as_ref();
        Ok(ServerPem {
            own,
            client_cas: clients.map(|clients| PemFile::read(&clients.ca_file)).transpose()?,
            crl: clients.and_then(|clients| clients.crl_file.as_deref()).map(PemFile::read).transpose()?,
        })
    }
}

impl Reload for Certificates {
    type Files = ServerPem;
    type Error = LoadError;

    fn read(&self) -> Result<ServerPem, LoadError> {
        read_consistently(|| self.read_once())?.ok_or(LoadError::Changing)
    }

    /// An expired certificate never replaces a valid one. Otherwise it is used: clients then report the expiry, and a new
    /// CA file or CRL takes effect.
    fn take(&self, files: &ServerPem) -> Result<(), LoadError> {
        let is_required = self.settings.clients.as_ref().is_some_and(|clients| clients.is_required);
        let (config, summary) = files.config(&self.settings.protocols, is_required)?;
        let (until, now) = (summary.validity.until, now());
        if until < now {
            if self.expires.load(Ordering::Relaxed) >= now {
                return Err(LoadError::Expired);
            }
            tracing::error!(expires_unix_seconds = until, "the client port's certificate has expired");
        }
        self.expires.store(until, Ordering::Relaxed);
        self.config.store(Some(config));
        tracing::info!(names = ?summary.names, expires_unix_seconds = until, "loaded the client port's TLS files");
        self.metrics.client_tls().loaded(until, summary.names);
        Ok(())
    }

    fn report(&self, error: &LoadError) {
        let consequence = match self.config() {
            Some(_) => "the previous ones stay in use",
            None => "TLS connections are refused until they are valid",
        };
        tracing::error!(%error, "cannot load the client port's TLS files; {consequence}");
        let is_missing = matches!(error, LoadError::File(error) if error.is_missing);
        self.metrics.client_tls().load_failed(error.to_string(), is_missing);
    }
}
