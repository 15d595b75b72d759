//! TLS to the client port from etcdctl's flags, and the remedies for its failures.

use std::io;
use std::path::{Path, PathBuf};

use outrigger_dial::Io;
use outrigger_proto::refusals::TLS_REQUIRED;
use outrigger_tls::{ClientStream, Connector, KeyPairPem, PemFile, ServerTrust};
use rustls::{AlertDescription, CertificateError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::error::ConnectError;
use crate::options::{ClientOptions, given};

/// Where Debian, Red Hat, SUSE, and Alpine or macOS keep the system's CAs.
const SYSTEM_CAS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
/// HTTP/2's connection preface, with an empty SETTINGS frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// `None` for plaintext. As in etcdctl, the endpoint's scheme decides; without one, any TLS flag turns TLS on.
pub(super) fn connector(
    args: &ClientOptions,
    is_https: Option<bool>,
) -> Result<Option<Connector>, ConnectError> {
    let [cacert, cert, key] = [&args.cacert, &args.cert, &args.cert_key].map(|file| given(file.as_ref()));
    let skips = match given(args.insecure_skip_tls_verify.as_ref()) {
        None | Some("0" | "f" | "F" | "false" | "FALSE" | "False") => false,
        Some("1" | "t" | "T" | "true" | "TRUE" | "True") => true,
        Some(other) => {
            let (given, problem) = (other.to_owned(), "write true or false".to_owned());
            return Err(ConnectError::Invalid { flag: "--insecure-skip-tls-verify", given, problem });
        }
    };
    if !is_https.unwrap_or(skips || cacert.or(cert).or(key).is_some()) {
        return Ok(None);
    }
    let read = |path: &str| match args.files.get(path) {
        Some(contents) => Ok(PemFile::new(path, contents.clone())),
        None => PemFile::read(Path::new(path)).map_err(ConnectError::Pem),
    };
    let own = match (cert, key) {
        (Some(cert), Some(key)) => Some(KeyPairPem { certificate: read(cert)?, key: read(key)? }),
        (None, None) => None,
        (Some(_), None) | (None, Some(_)) => return Err(ConnectError::IncompleteKeyPair),
    };
    let cas = match cacert {
        _ if skips => None,
        Some(path) => Some(read(path)?),
        None => Some(system_cas()?),
    };
    let trust = cas.as_ref().map_or(ServerTrust::SkipVerification, ServerTrust::Cas);
    Connector::new(trust, own.as_ref()).map(Some).map_err(ConnectError::Pem)
}

fn system_cas() -> Result<PemFile, ConnectError> {
    let chosen = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    let found =
        chosen.into_iter().chain(SYSTEM_CAS.map(PathBuf::from)).find_map(|path| PemFile::read(&path).ok());
    found.ok_or(ConnectError::NoSystemCas)
}

/// Connects to `HOST:PORT`.
pub(super) async fn connect(connector: &Connector, address: &str) -> io::Result<ClientStream<TcpStream>> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    connector.connect(address.rsplit_once(':').map_or(address, |(host, _)| host), socket).await
}

/// What is wrong with TLS between this client and the port, with the remedy; `None` if nothing is found.
pub(super) async fn diagnose(connector: Option<&Connector>, address: &str) -> Option<String> {
    let first_bytes = async {
        let mut stream: Box<dyn Io> = match connector {
            Some(connector) => Box::new(connect(connector, address).await?),
            None => Box::new(TcpStream::connect(address).await?),
        };
        stream.write_all(PREFACE).await?;
        stream.flush().await?;
        let mut response = Vec::with_capacity(256);
        stream.read_buf(&mut response).await?;
        io::Result::Ok(response)
    };
    match first_bytes.await {
        Ok(response) => response
            .ends_with(TLS_REQUIRED.as_bytes())
            .then(|| "the port requires TLS: pass --cacert, and no http:// in --endpoint".to_owned()),
        Err(error) => {
            let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
            Some(format!("the TLS handshake failed ({error}): {}", remedy(error)))
        }
    }
}

fn remedy(error: &rustls::Error) -> &'static str {
    use AlertDescription::{CertificateRequired, HandshakeFailure, InternalError, ProtocolVersion};
    use CertificateError::{Expired, NotValidForNameContext, NotValidYet};
    use rustls::Error::{AlertReceived, InvalidCertificate};

    if matches!(error, InvalidCertificate(NotValidForNameContext { .. })) {
        "use one of the certificate's names in --endpoint"
    } else if matches!(error, InvalidCertificate(Expired | NotValidYet)) {
        "renew the server's certificate, or check the clock"
    } else if matches!(error, InvalidCertificate(_)) {
        "pass the CA that signed the server's certificate with --cacert"
    } else if matches!(error, AlertReceived(CertificateRequired)) {
        "the port requires a client certificate: pass --cert and --key"
    } else if matches!(error, AlertReceived(InternalError)) {
        "the member may have no certificate: see `outrigger status`"
    } else if matches!(error, AlertReceived(HandshakeFailure | ProtocolVersion)) {
        "check that this is the client port, and its TLS versions and cipher suites"
    } else if matches!(error, AlertReceived(_)) {
        "the member rejected --cert: it must be valid, not revoked, and signed by a CA that the member trusts"
    } else {
        "if the port has no TLS, write http:// in --endpoint"
    }
}
