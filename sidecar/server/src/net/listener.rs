//! How the three ports accept connections: how many at once, and how long a connection may be silent.
//!
//! Anyone who reaches a port can open connections, and a member must survive many silent ones. A gRPC connection must
//! begin to speak HTTP/2 within [`Limits::opening`]; from then on pings detect dead clients. The head of an HTTP/1
//! request must arrive within the same time. A client that does not read what it is sent is disconnected after
//! [`Limits::unread`]. Beyond [`Limits::connections`], a new connection replaces an older one (`places`).

mod authority;
mod bind;
mod bursts;
mod calls;
mod frames;
mod joined;
mod places;
mod socket;

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::Stream;
use rustix::process::{Resource, getrlimit, setrlimit};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Sleep;
use tonic::transport::server::Connected;

use crate::memory::ClientBuffers;
use authority::Authorities;
pub use bind::{available, bind};
use bursts::Bursts;
pub use bursts::MAX_PENDING_RESETS;
pub use calls::{Call, Load, Unread};
use places::{LOCAL_PLACES, Places};
pub use places::{OpenStream, Protection, Requests};
pub use socket::Socket;

/// Connections that the peer port and the HTTP port each serve at once, if the process may open enough files.
const MAX_CONNECTIONS: usize = 1024;
/// Files that are left to the log, the snapshots and the connections to peers.
const RESERVED_FILES: usize = 256;
/// The peer port and the HTTP port each get at most one in this many of the remaining files. The client port gets the rest.
const FILES_DIVISOR: usize = 8;
/// The fewest connections of a port, however few files may be open.
const MIN_CONNECTIONS: usize = 16;
/// TCP keepalive starts after this much silence, and then probes at the interval. HTTP/1 has no pings, so nothing else
/// would notice that the client of a quiet watch is gone. The kernel closes the connection after [`Limits::unread`].
const TCP_KEEPALIVE_TIME: Duration = Duration::from_secs(15);
const TCP_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// A client's connection preface (RFC 9113 §3.4) and the head of the settings that must follow it.
const HTTP2_OPENING_BYTES: usize = frames::PREFACE_BYTES + frames::HEADER_BYTES;
/// Pause after a failed accept, for example when the process has no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

/// The limits of one port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Connections at once.
    pub connections: usize,
    /// Concurrent streams on one HTTP/2 connection of the client port; more wait on the client's side.
    pub streams: u32,
    /// Time until a gRPC connection must speak HTTP/2, and until an HTTP/1 request's head must be complete.
    pub opening: Duration,
    /// Interval of the pings on a gRPC connection.
    pub keepalive_interval: Duration,
    /// Time until a ping must be answered.
    pub keepalive_timeout: Duration,
    /// How long a client may leave sent data unread or unacknowledged.
    pub unread: Duration,
    /// Bytes that all calls together may hold until their answers are read; the client port and the application port count them.
    pub call_bytes: usize,
    /// Which connections keep their places when the port is full.
    pub protection: Protection,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: MAX_CONNECTIONS,
            streams: 4096,
            opening: Duration::from_secs(10),
            keepalive_interval: Duration::from_secs(60),
            keepalive_timeout: Duration::from_secs(30),
            unread: Duration::from_secs(30),
            call_bytes: ClientBuffers::FULL.call_bytes,
            protection: Protection { after_request: Duration::from_secs(1), local_first: true },
        }
    }
}

impl Limits {
    /// For probes and people: a connection may be replaced once its request is complete, because each new one may be a
    /// probe.
    #[must_use]
    pub fn for_probes(self) -> Self {
        Self { protection: Protection { after_request: Duration::ZERO, local_first: false }, ..self }
    }

    /// For members: a connection is never replaced once its certificate was verified, or on a plain port once it has
    /// made a call.
    #[must_use]
    pub fn for_peers(self) -> Self {
        Self { protection: Protection { after_request: Duration::MAX, local_first: false }, ..self }
    }

    /// The limits of the peer port and of the HTTP port: `most` connections, or fewer if the process may not open enough files.
    #[must_use]
    pub fn of_process(most: usize) -> Self {
        Self { connections: connections(open_files()).min(most), ..Self::default() }
    }

    /// The limits of the client port: `connections`, or fewer if the process may not open enough files.
    #[must_use]
    pub fn of_clients(connections: usize, streams: u32) -> Self {
        let files = open_files();
        let possible = client_connections(files);
        if possible < connections {
            tracing::info!(
                files,
                connections = possible,
                "the open file limit (ulimit -n) allows fewer connections than --max-client-connections"
            );
        }
        Self { connections: connections.min(possible), streams, ..Self::default() }
    }
}

/// How many files the process may open. Raises the soft limit, which is often 1024, to the hard limit first.
fn open_files() -> usize {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::debug!(%error, "cannot raise the open file limit");
    }
    let files = getrlimit(Resource::Nofile).current;
    files.map_or(usize::MAX, |files| usize::try_from(files).unwrap_or(usize::MAX))
}

/// Connections of the peer port and of the HTTP port, if the process may open this many files.
fn connections(files: usize) -> usize {
    (files.saturating_sub(RESERVED_FILES) / FILES_DIVISOR).clamp(MIN_CONNECTIONS, MAX_CONNECTIONS)
}

/// Connections of the client port that the remaining files allow.
fn client_connections(files: usize) -> usize {
    files.saturating_sub(RESERVED_FILES + 2 * connections(files) + LOCAL_PLACES).max(MIN_CONNECTIONS)
}

/// The connections of a gRPC port, without an end: a failed accept is tried again.
pub fn grpc(listener: TcpListener, limits: Limits) -> impl Stream<Item = io::Result<Connection>> {
    futures::stream::unfold(Acceptor::new(listener, limits), |port| async move {
        let (socket, from) = port.accept().await;
        let accepted = Accepted { info: socket.requests(), from, to_loopback: socket.is_to_loopback() };
        Some((Ok(Connection::new(socket, port.limits, accepted)), port))
    })
}

/// A listener with a limited number of places.
#[derive(Debug)]
pub struct Acceptor {
    listener: TcpListener,
    places: Arc<Places>,
    limits: Limits,
    /// Whether the port was full at the last accept.
    has_replaced: AtomicBool,
}

impl Acceptor {
    /// An acceptor without connections.
    #[must_use]
    pub fn new(listener: TcpListener, limits: Limits) -> Self {
        let places = Places::new(limits.connections, limits.protection, limits.call_bytes);
        Self { listener, places, limits, has_replaced: AtomicBool::new(false) }
    }

    /// How much the port's clients have left unread.
    #[must_use]
    pub fn load(&self) -> Load {
        Load(Arc::clone(&self.places))
    }

    /// The next connection and its source address; the connection holds its place until it is dropped or replaced.
    pub async fn accept(&self) -> (Socket, SocketAddr) {
        loop {
            // Lets a replaced connection be dropped before the next accept, because each is an open file. Nothing is
            // awaited after an accept: a cancelled caller would lose the new connection.
            if self.has_replaced.swap(false, Ordering::Relaxed) {
                tokio::task::yield_now().await;
            }
            let (stream, from) = match self.listener.accept().await {
                // On an IPv6 listener, an IPv4 address arrives mapped into IPv6.
                Ok((stream, from)) => (stream, SocketAddr::new(from.ip().to_canonical(), from.port())),
                // The peer has closed the connection already.
                Err(error) if is_the_peers(&error) => continue,
                Err(error) => {
                    tracing::warn!(%error, "no connection can be accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            // The source address would not do: the proxies of a service mesh connect from loopback to the pod's IP.
            let is_to_loopback = stream.local_addr().is_ok_and(|to| to.ip().to_canonical().is_loopback());
            let admission = self.places.admit(is_to_loopback);
            self.has_replaced.store(admission.was_full, Ordering::Relaxed);
            if admission.has_become_full {
                let port = self.listener.local_addr().map_or(0, |address| address.port());
                tracing::warn!(
                    port,
                    connections = self.limits.connections,
                    "the port has reached its connection limit: a new one replaces an idle one without open streams, or is refused. \
                     For the client port, see --max-client-connections"
                );
            }
            let Some(place) = admission.place else { continue };
            self.prepare(&stream);
            return (Socket::new(stream, place, is_to_loopback), from);
        }
    }

    fn prepare(&self, stream: &TcpStream) {
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY");
        }
        // The kernel's own timeout also covers data in its send buffer, which no timeout here would see.
        if let Err(error) = SockRef::from(stream).set_tcp_user_timeout(Some(self.limits.unread)) {
            tracing::debug!(%error, "a connection that reads nothing stays until it is replaced");
        }
        let keepalive =
            TcpKeepalive::new().with_time(TCP_KEEPALIVE_TIME).with_interval(TCP_KEEPALIVE_INTERVAL);
        if let Err(error) = SockRef::from(stream).set_tcp_keepalive(&keepalive) {
            tracing::debug!(%error, "cannot enable TCP keepalive");
        }
    }
}

fn is_the_peers(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted};
    [ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted].contains(&error.kind())
}

/// What a connection adds to the extensions of each of its requests.
#[derive(Clone, Debug)]
pub struct Accepted<I> {
    /// The caller's certificate, or the connection's [`Requests`] on a plaintext port.
    pub info: I,
    /// The source address.
    pub from: SocketAddr,
    /// Whether the destination is a loopback address, which only this host can connect to.
    pub to_loopback: bool,
}

impl<I: Send + Sync + 'static> Accepted<I> {
    /// The `info` of a request's connection, if it has this type.
    #[must_use]
    pub fn info_in(extensions: &tonic::Extensions) -> Option<&I> {
        extensions.get::<Self>().map(|accepted| &accepted.info)
    }
}

/// A gRPC connection that must begin to speak HTTP/2 in time.
#[derive(Debug)]
pub struct Connection<S = Socket, I = Accepted<Requests>> {
    stream: S,
    info: I,
    /// `None` once the connection speaks HTTP/2.
    opening: Option<Opening>,
    authorities: Authorities,
    bursts: Bursts,
}

#[derive(Debug)]
struct Opening {
    missing: usize,
    deadline: Pin<Box<Sleep>>,
}

impl<S, I> Connection<S, I> {
    /// Starts the connection's time limit; every request on it carries `info`.
    pub fn new(stream: S, limits: Limits, info: I) -> Self {
        let deadline = Box::pin(tokio::time::sleep(limits.opening));
        let opening = Some(Opening { missing: HTTP2_OPENING_BYTES, deadline });
        Self { stream, info, opening, authorities: Authorities::default(), bursts: Bursts::default() }
    }
}

impl<S, I: Clone + Send + Sync + 'static> Connected for Connection<S, Accepted<I>> {
    type ConnectInfo = Accepted<I>;

    fn connect_info(&self) -> Accepted<I> {
        self.info.clone()
    }
}

impl<S: AsyncRead + Unpin, I: Unpin> AsyncRead for Connection<S, I> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        // Checked first, so that a client which sends single bytes gains no time.
        if let Some(opening) = &mut this.opening
            && opening.deadline.as_mut().poll(cx).is_ready()
        {
            return Poll::Ready(Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the connection sent no request in time",
            )));
        }
        ready!(this.bursts.poll_turn(cx));
        let before = buf.filled().len();
        let read = ready!(Pin::new(&mut this.stream).poll_read(cx, buf));
        let news = this.bursts.merge(buf.filled_mut().split_at_mut(before).1);
        buf.set_filled(before + news);
        this.authorities.overwrite(buf.filled_mut().split_at_mut(before).1);
        this.opening.take_if(|opening| {
            opening.missing = opening.missing.saturating_sub(news);
            opening.missing == 0
        });
        Poll::Ready(read)
    }
}

impl<S: AsyncWrite + Unpin, I: Unpin> AsyncWrite for Connection<S, I> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
pub(crate) mod tests;
