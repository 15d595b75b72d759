//! TLS on the client port: which connections are accepted, and what a refused client is told.

mod certificates;
mod handshakes;
mod settings;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use outrigger_dial::Io;
use outrigger_proto::refusals::TLS_REQUIRED;
use rustls::{CertificateError, PeerMisbehaved};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use self::certificates::Certificates;
use self::handshakes::Handshakes;
pub use self::handshakes::Secured;
pub use self::settings::{ClientCertificates, ClientTlsSettings, Plaintext, ServerCertificate};
use super::refusals::RefusalLog;
use super::reload::{LOOK_INTERVAL, Reload as _, Reloader};
use crate::metrics::Metrics;
use crate::net::detect::{self, Protocol};

/// A fatal `internal_error` alert (RFC 8446 §6).
const INTERNAL_ERROR_ALERT: &[u8] = &[0x15, 3, 3, 0, 2, 2, 80];
/// How long and how much a refused client may still send. Closing with unread data resets the connection, which can
/// discard the response.
const LINGER: Duration = Duration::from_secs(1);
const LINGER_BYTES: u64 = 256 << 10;

/// The client port's TLS.
#[derive(Debug)]
pub struct ClientTls {
    plaintext: Plaintext,
    certificates: Arc<Certificates>,
    handshakes: Handshakes,
    metrics: Arc<Metrics>,
    failed_handshakes: RefusalLog,
    refused_plaintext: RefusalLog,
}

impl ClientTls {
    /// Loads the certificates, and reloads them from now on.
    ///
    /// # Errors
    /// A file is missing or invalid, unless the settings say to wait for the files.
    pub async fn start(settings: ClientTlsSettings, metrics: Arc<Metrics>) -> anyhow::Result<Arc<Self>> {
        let (plaintext, waits) = (settings.plaintext, settings.wait_for_files);
        let certificates = Arc::new(Certificates::new(settings, Arc::clone(&metrics))?);
        let mut reloader = Reloader::new(Arc::clone(&certificates), None);
        let (loaded, reloader) = tokio::task::spawn_blocking(move || (reloader.check(), reloader)).await?;
        match loaded {
            Err(error) if waits => certificates.report(&error),
            loaded => loaded.context(
                "cannot load the client port's TLS files (--cert-file, --key-file, --trusted-ca-file, --client-crl-file)",
            )?,
        }
        tokio::spawn(reloader.run(LOOK_INTERVAL));
        Ok(Arc::new(Self {
            plaintext,
            certificates,
            handshakes: Handshakes::start().context("cannot start the thread for TLS handshakes")?,
            metrics,
            failed_handshakes: RefusalLog::new("a TLS handshake on the client port failed"),
            refused_plaintext: RefusalLog::new("a plaintext connection to the client port was refused"),
        }))
    }

    /// Whether a plaintext connection is accepted; `to_loopback` says that its destination is a loopback address.
    #[must_use]
    pub const fn allows_plaintext(&self, to_loopback: bool) -> bool {
        match self.plaintext {
            Plaintext::None => false,
            Plaintext::Loopback => to_loopback,
            Plaintext::All => true,
        }
    }

    /// Performs the handshake; `None` if it fails. The caller must set a time limit.
    pub async fn accept(&self, stream: Box<dyn Io>, from: SocketAddr) -> Option<Secured> {
        let mut attempt = Attempt { tls: self, from, failure: Some(io::ErrorKind::TimedOut.into()) };
        let Some(config) = self.certificates.config() else {
            attempt.failure = Some(io::Error::other("no server certificate is loaded"));
            drop(attempt);
            close_with(stream, INTERNAL_ERROR_ALERT).await;
            return None;
        };
        match self.handshakes.accept(config, stream).await {
            Ok(secured) => {
                attempt.failure = None;
                Some(secured)
            }
            Err(failed) => {
                attempt.failure = Some(with_remedy(failed.error));
                drop(attempt);
                // rustls has written its alert.
                close_with(failed.stream?, &[]).await;
                None
            }
        }
    }

    /// Tells a plaintext client to use TLS, and closes the connection. The caller must set a time limit.
    pub async fn refuse_plaintext(&self, stream: Box<dyn Io>, from: SocketAddr) {
        self.metrics.client_tls().plaintext_refused();
        self.refused_plaintext.refused(from, &"the client must use TLS, or see --client-plaintext");
        if let Ok((protocol, stream)) = detect::protocol(stream).await {
            close_with(stream, &tls_required(protocol)).await;
        }
    }
}

/// Reports a failed handshake when dropped, so that one which the caller gives up on is reported too.
struct Attempt<'a> {
    tls: &'a ClientTls,
    from: SocketAddr,
    failure: Option<io::Error>,
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if let Some(error) = &self.failure {
            self.tls.metrics.client_tls().handshake_failed();
            self.tls.failed_handshakes.refused(self.from, error);
        }
    }
}

/// Explains the failures of clients that etcd would serve.
fn with_remedy(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::PeerMisbehaved(PeerMisbehaved::ServerNameMustContainOneHostName)) => {
            io::Error::other(
                "the client's TLS server name (SNI) is not a host name, probably because it includes the port: \
             set the client's server name or authority to the host alone",
            )
        }
        Some(rustls::Error::InvalidCertificate(CertificateError::UnhandledCriticalExtension)) => {
            io::Error::other(
                "a certificate of the client has an unsupported critical extension, such as policyConstraints: \
             reissue it without that, or add that certificate to --trusted-ca-file",
            )
        }
        _ => error,
    }
}

/// The response to a plaintext client.
fn tls_required(protocol: Protocol) -> Vec<u8> {
    match protocol {
        Protocol::Http1 => format!(
            "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{TLS_REQUIRED}\n",
            TLS_REQUIRED.len() + 1
        )
        .into_bytes(),
        // GOAWAY with INADEQUATE_SECURITY (RFC 9113 §6.8). No SETTINGS precede it: after those, gRPC clients would count
        // the connection as established and reconnect without backoff.
        Protocol::Http2 => {
            let head = [0, 0, 8 + TLS_REQUIRED.len() as u8, 0x7, 0, 0, 0, 0, 0];
            [&head[..], &0_u32.to_be_bytes(), &0xc_u32.to_be_bytes(), TLS_REQUIRED.as_bytes()].concat()
        }
    }
}

/// Sends `last`, and closes the connection once the client has had time to read it.
async fn close_with(mut stream: Box<dyn Io>, last: &[u8]) {
    let closed = async {
        stream.write_all(last).await?;
        stream.shutdown().await?;
        let (mut rest, mut discarded) = (stream.take(LINGER_BYTES), vec![0; 1024]);
        while rest.read(&mut discarded).await? > 0 {}
        io::Result::Ok(())
    };
    drop(tokio::time::timeout(LINGER, closed).await);
}

#[cfg(test)]
mod tests;
