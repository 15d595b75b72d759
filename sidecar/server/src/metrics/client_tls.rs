//! The TLS metrics of the client port, and the certificate status that the admin API reports.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use outrigger_proto::v1::ClientTlsStatus;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Certificate expiry, reloads and refused connections of the client port.
#[derive(Debug, Default)]
pub struct ClientTlsMetrics {
    /// `None` without TLS.
    status: Mutex<Option<ClientTlsStatus>>,
    expiry: Gauge,
    reloads: Counter,
    reload_failures: Counter,
    handshake_failures: Counter,
    plaintext_refusals: Counter,
}

impl ClientTlsMetrics {
    pub(super) fn register(&self, to: &mut Registry) {
        to.register(
            "client_tls_certificate_expiry_seconds",
            "When the client port's certificate expires, in seconds since 1970; 0 without one",
            self.expiry.clone(),
        );
        to.register(
            "client_tls_reloads",
            "Times that the client port's TLS files were reloaded",
            self.reloads.clone(),
        );
        to.register(
            "client_tls_reload_failures",
            "Times that the client port's TLS files were missing or invalid",
            self.reload_failures.clone(),
        );
        to.register(
            "client_tls_handshake_failures",
            "TLS handshakes on the client port that failed or timed out",
            self.handshake_failures.clone(),
        );
        to.register(
            "client_tls_plaintext_refusals",
            "Connections to the client port that were refused for not using TLS",
            self.plaintext_refusals.clone(),
        );
    }

    fn lock(&self) -> MutexGuard<'_, Option<ClientTlsStatus>> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A certificate for these names is now in use.
    pub fn loaded(&self, expires_unix_seconds: i64, names: Vec<String>) {
        self.expiry.set(expires_unix_seconds);
        let status =
            ClientTlsStatus { serving: true, expires_unix_seconds, names, ..ClientTlsStatus::default() };
        if self.lock().replace(status).is_some() {
            self.reloads.inc();
        }
    }

    /// The TLS files are missing or invalid. An earlier certificate stays in use.
    pub fn load_failed(&self, problem: String, files_missing: bool) {
        self.reload_failures.inc();
        let mut status = self.lock();
        *status = Some(ClientTlsStatus { problem, files_missing, ..status.take().unwrap_or_default() });
    }

    /// A handshake failed or timed out.
    pub fn handshake_failed(&self) {
        self.handshake_failures.inc();
    }

    /// A plaintext connection was refused.
    pub fn plaintext_refused(&self) {
        self.plaintext_refusals.inc();
    }

    /// The status; `None` without TLS.
    #[must_use]
    pub fn status(&self) -> Option<ClientTlsStatus> {
        let mut status = self.lock().clone()?;
        let expires = UNIX_EPOCH + Duration::from_secs(status.expires_unix_seconds.unsigned_abs());
        if status.problem.is_empty() && expires < SystemTime::now() {
            "the server certificate has expired".clone_into(&mut status.problem);
        }
        Some(status)
    }
}
