//! Opens connections to a member, for its peers and for commands. Both use this crate, so that no command depends on the server.

pub mod admin_socket;
mod certificates;
mod port;

pub use certificates::{TlsError, ends_of};
pub use port::{PortError, connect};
use tokio::io::{AsyncRead, AsyncWrite};

/// A connection, with or without TLS.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Io for S {}
