//! Dialling a member's peer port: socket, TLS, HTTP/2.

use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use outrigger_text::error_chain;
use outrigger_tls::{ConnectError, Ends, Expected};
use tokio::net::TcpStream;
use tokio_util::either::Either;
use tonic::transport::{Channel, Endpoint, Uri};

/// One connection attempt's bound: a peer in the same cluster answers within milliseconds or not at all.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A machine that died without a TCP reset is noticed after the sum of both.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// A member writes each frame with a system call, and the default is 16 KiB.
const RESPONSE_FRAME_BYTES: u32 = 128 << 10;

/// Why there is no connection to a peer port.
#[derive(Debug, thiserror::Error)]
pub enum PortError {
    /// The connection failed, or took too long.
    #[error("cannot connect to {address} ({ip}): {source}")]
    Connect {
        /// The address as given.
        address: String,
        /// What it resolved to.
        ip: SocketAddr,
        /// What the system said.
        source: io::Error,
    },
    /// The address cannot be written as an URI.
    #[error("{address} is not host:port")]
    Malformed {
        /// The address.
        address: String,
    },
    /// The TLS handshake failed, or the certificate does not name the expected peer.
    #[error("{address} ({ip}) is not trusted: {source}")]
    Tls {
        /// The address as given.
        address: String,
        /// What it resolved to.
        ip: SocketAddr,
        /// The reason.
        source: Box<ConnectError>,
    },
    /// The peer does not speak HTTP/2.
    #[error("{address} does not speak HTTP/2: {reason}")]
    Protocol {
        /// The address as given.
        address: String,
        /// What tonic said.
        reason: String,
    },
}

/// Connects to `ip`, with TLS and a check of the peer's certificate if `tls` is given.
///
/// # Errors
/// [`PortError`].
pub async fn connect(
    address: &str,
    ip: SocketAddr,
    tls: Option<(&Ends, Expected<'_>)>,
) -> Result<Channel, PortError> {
    let failed = |source| PortError::Connect { address: address.to_string(), ip, source };
    let socket = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(ip))
        .await
        .map_err(|_| failed(io::ErrorKind::TimedOut.into()))?
        .map_err(failed)?;
    // Small frames must leave at once: a put waits for them.
    socket.set_nodelay(true).map_err(failed)?;
    let stream = match tls {
        None => Either::Left(socket),
        Some((ends, expected)) => {
            let shaken = tokio::time::timeout(CONNECT_TIMEOUT, ends.connect(socket, expected)).await;
            let stream = shaken.map_err(|_| failed(io::ErrorKind::TimedOut.into()))?;
            let refused = |source| {
                let source = Box::new(source);
                PortError::Tls { address: address.to_string(), ip, source }
            };
            Either::Right(stream.map_err(refused)?)
        }
    };
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|_| PortError::Malformed { address: address.to_string() })?
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .max_frame_size(RESPONSE_FRAME_BYTES)
        .initial_stream_window_size(8 << 20)
        .initial_connection_window_size(16 << 20);
    // The channel gets one socket and cannot reconnect, so that `sender` notices when the connection breaks.
    let socket = Mutex::new(Some(TokioIo::new(stream)));
    let connector = tower::service_fn(move |_: Uri| {
        let socket = socket.lock().unwrap_or_else(PoisonError::into_inner).take();
        std::future::ready(socket.ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)))
    });
    tokio::time::timeout(CONNECT_TIMEOUT, endpoint.connect_with_connector(connector))
        .await
        .map_err(|_| failed(io::ErrorKind::TimedOut.into()))?
        .map_err(|error| PortError::Protocol { address: address.to_string(), reason: error_chain(&error) })
}
