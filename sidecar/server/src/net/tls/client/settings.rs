//! The settings of the client port's TLS.

use std::path::PathBuf;

use outrigger_tls::Protocols;

/// How the client port uses TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientTlsSettings {
    /// The server's certificate.
    pub server: ServerCertificate,
    /// `None` if clients are not asked for a certificate.
    pub clients: Option<ClientCertificates>,
    /// Where plaintext is still accepted.
    pub plaintext: Plaintext,
    /// The versions and cipher suites.
    pub protocols: Protocols,
    /// Whether the member starts although a file is missing or invalid.
    pub wait_for_files: bool,
}

/// Where the server's certificate comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerCertificate {
    /// `--cert-file` and `--key-file`.
    Files {
        /// The certificate chain.
        certificate: PathBuf,
        /// Its key.
        key: PathBuf,
    },
    /// `--auto-tls`: generated at each start.
    SelfSigned,
}

/// How client certificates are verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificates {
    /// The trusted CAs.
    pub ca_file: PathBuf,
    /// The revoked certificates.
    pub crl_file: Option<PathBuf>,
    /// Whether a client without a certificate is refused.
    pub is_required: bool,
}

/// Where plaintext is accepted although TLS is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plaintext {
    /// Nowhere.
    None,
    /// On connections to a loopback address.
    Loopback,
    /// Everywhere.
    All,
}
