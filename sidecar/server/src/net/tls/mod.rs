//! TLS on the peer port and the client port: loading and reloading certificates, handshakes, and the calls that a peer may make.

mod accept;
mod caller;
mod client;
mod gate;
mod peer;
mod refusals;
mod reload;

pub use accept::incoming;
pub use caller::Caller;
pub use client::{ClientCertificates, ClientTls, ClientTlsSettings, Plaintext, Secured, ServerCertificate};
pub use gate::GateLayer;
pub use peer::PeerTls;
pub(crate) use refusals::RefusalLog;
pub use reload::LOOK_INTERVAL;
