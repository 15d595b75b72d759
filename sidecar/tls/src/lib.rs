//! TLS for the peer and admin port (2380), and for the client port (2379, [`ServerPem`] and [`Connector`]).
//!
//! For the peer port, each cluster has its own certificate authority, and a certificate names its holder in one URI ([`Identity`]). Both
//! ends verify the other's chain, and that it belongs to the same cluster, before a byte of a request is read.
//!
//! The peer port uses only TLS 1.3, with rustls and ring. Sessions are not resumed, so every connection shows its certificate
//! again: a session ticket must not outlive the trust in a dropped authority.

mod certificate;
mod check;
mod client_port;
mod ec_key;
mod ends;
mod files;
mod identity;
#[cfg(feature = "issue")]
mod issue;
mod material;
mod pem;
mod policies;
mod protocols;
#[cfg(feature = "issue")]
mod standalone;
mod trust;
mod validity;
mod verify;

pub use certificate::{Summary, covers};
pub use check::{check_key, is_signed_by};
pub use client_port::{Connector, KeyPairPem, ServerPem, ServerTrust};
pub use ec_key::complete_ec_key;
pub use ends::{ConnectError, Ends, Expected};
pub use files::{FilesError, Source, read_consistently};
/// An encrypted connection, at the end that dialled.
pub use tokio_rustls::client::TlsStream as ClientStream;

pub use identity::{Cluster, Identity, IdentityError, Who};
#[cfg(feature = "issue")]
pub use issue::{Authority, BACKDATED_SECONDS, IssueError, Issued, Leaf, Window};
pub use material::{Material, MaterialError, Pem};
pub use pem::{PemError, PemFile};
pub use protocols::{Protocols, TlsVersion};
/// The error type of rustls.
pub use rustls::Error as TlsError;
#[cfg(feature = "issue")]
pub use standalone::{CertsError, create_certs};
pub use validity::{Validity, ValidityError};
