//! Dialling a peer: name to address, socket, TLS, HTTP/2.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use outrigger_dial::{PortError, connect};
use outrigger_tls::Expected;
use tonic::transport::Channel;

use crate::net::discovery::{Discovery, DiscoveryError};
use crate::net::tls::PeerTls;

/// Why a peer could not be dialled.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// Its name does not resolve.
    #[error(transparent)]
    Resolve(#[from] DiscoveryError),
    /// The connection failed.
    #[error(transparent)]
    Port(#[from] PortError),
}

impl DialError {
    /// Whether the host refused the connection: no process listens there.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        matches!(self, Self::Port(PortError::Connect { source, .. }) if source.kind() == io::ErrorKind::ConnectionRefused)
    }
}

/// Opens connections to peers.
#[derive(Clone, Debug)]
pub struct Dialer {
    discovery: Arc<Discovery>,
    tls: Option<Arc<PeerTls>>,
}

impl Dialer {
    /// Resolves names through `discovery`, and speaks TLS if `tls` is given.
    #[must_use]
    pub fn new(discovery: Arc<Discovery>, tls: Option<Arc<PeerTls>>) -> Self {
        Self { discovery, tls }
    }

    /// Remembers that the expected member answered a handshake at this address: see [`Discovery::met`].
    pub fn met(&self, address: &str, at: SocketAddr) {
        self.discovery.met(address, at.ip());
    }

    /// Resolves `address` anew and connects to the first of its addresses that answers.
    ///
    /// # Errors
    /// [`DialError`] of the last address, if none answers.
    pub async fn dial(
        &self,
        address: &str,
        expected: Expected<'_>,
    ) -> Result<(Channel, SocketAddr), DialError> {
        let addresses = self.discovery.addresses(address).await?;
        let mut last = DialError::Resolve(DiscoveryError::Empty { name: address.to_string() });
        for ip in addresses {
            match self.dial_at(address, ip, expected).await {
                Ok(channel) => return Ok((channel, ip)),
                Err(error) => last = error,
            }
        }
        // The peer may have moved: the next dial asks DNS again instead of the cache.
        self.discovery.forget(address);
        Err(last)
    }

    /// Connects to the expected peer at `ip`; `address` is used only in requests and errors.
    ///
    /// # Errors
    /// [`DialError`].
    pub async fn dial_at(
        &self,
        address: &str,
        ip: SocketAddr,
        expected: Expected<'_>,
    ) -> Result<Channel, DialError> {
        let ends = self.tls.as_ref().map(|tls| tls.ends());
        Ok(connect(address, ip, ends.as_deref().map(|ends| (ends, expected))).await?)
    }
}
