//! The gate: a TCP relay that sends a client nothing before the program's earlier changes are stored.
//!
//! It reads from the program *first*, and then waits for the changes. In the other order, the program could commit and respond between the
//! two steps. The end of a stream can be a response too, so it waits as well, and every other way to end a connection is a reset.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, ready};
use std::time::Duration;

use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::FilesError;
use super::release::Release;
use crate::args::files::{Address, Route};
use crate::wrapper_log::log;

/// Further clients wait in the kernel's backlog.
const MAX_CONNECTIONS: u64 = 16_384;
/// The descriptors that are left for the election and the files.
const RESERVED_DESCRIPTORS: u64 = 128;
const BACKLOG: i32 = 4096;
/// A connection has a buffer only while it holds bytes. When all large ones are taken it uses a small one, so none waits for another.
const LARGE_BUFFER_BYTES: usize = 64 << 10;
const LARGE_BUFFERS: usize = 256;
const SMALL_BUFFER_BYTES: usize = 1 << 10;
/// The program's own keepalives reach only the gate.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// How long a client may go on sending after the program has closed its side.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the last responses may take after the program has exited.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

struct Gate {
    release: Arc<Release>,
    buffers: Semaphore,
    /// It becomes true when the program has exited.
    is_draining: watch::Receiver<bool>,
    has_connected: AtomicBool,
    is_refusal_logged: AtomicBool,
}

/// Listens on the outer address. Without an IP, that is all of IPv6 and IPv4, or of IPv4 on a host without IPv6.
pub(super) fn listen(Address { ip, port }: Address) -> Result<std::net::TcpListener, FilesError> {
    let bind = |ip: IpAddr| {
        let address = SocketAddr::new(ip, port);
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        if ip.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG).map(|()| socket.into())
    };
    let or_ipv4 = |error: io::Error| {
        if error.kind() == io::ErrorKind::AddrInUse { Err(error) } else { bind(Ipv4Addr::UNSPECIFIED.into()) }
    };
    ip.map_or_else(|| bind(Ipv6Addr::UNSPECIFIED.into()).or_else(or_ipv4), bind)
        .map_err(|error| FilesError::Listen { port, error })
}

/// Relays until `is_draining`, and then until the connections have ended. Dropping the future resets them.
pub(super) async fn serve(
    listeners: Vec<(std::net::TcpListener, Route)>,
    release: Arc<Release>,
    mut is_draining: watch::Receiver<bool>,
) -> io::Result<()> {
    let listeners =
        listeners.into_iter().map(|(listener, route)| Ok((TcpListener::from_std(listener)?, route.inner)));
    let listeners = listeners.collect::<io::Result<Vec<_>>>()?;
    let gate = Arc::new(Gate {
        release,
        buffers: Semaphore::new(LARGE_BUFFERS),
        is_draining: is_draining.clone(),
        has_connected: AtomicBool::new(false),
        is_refusal_logged: AtomicBool::new(false),
    });
    let descriptors =
        rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX);
    let limit = (descriptors.saturating_sub(RESERVED_DESCRIPTORS) / 2).clamp(1, MAX_CONNECTIONS);
    let mut connections = JoinSet::new();
    let mut turn = 0;
    loop {
        // A busy port must not starve the others.
        turn = (turn + 1) % listeners.len();
        let accept = poll_fn(|context| {
            let mut in_turn = listeners.iter().cycle().skip(turn).take(listeners.len());
            let mut poll = |(listener, inner): &(TcpListener, Address)| {
                listener.poll_accept(context).map_ok(|it| (it.0, *inner))
            };
            in_turn.find_map(|it| Some(poll(it)).filter(Poll::is_ready)).unwrap_or(Poll::Pending)
        });
        tokio::select! {
            accepted = accept, if (connections.len() as u64) < limit => match accepted {
                Ok((client, inner)) => drop(connections.spawn(Arc::clone(&gate).relay(client, inner))),
                Err(_) => sleep(Duration::from_millis(10)).await,
            },
            Some(_) = connections.join_next() => {}
            _ = async { is_draining.wait_for(|it| *it).await.is_ok() } => break,
        }
    }
    drop(listeners);
    drop(timeout(DRAIN_TIMEOUT, connections.join_all()).await);
    Ok(())
}

impl Gate {
    async fn relay(self: Arc<Self>, mut client: TcpStream, inner: Address) -> io::Result<()> {
        // The kernel then resets the connection, also if this process is killed.
        SockRef::from(&client).set_linger(Some(Duration::ZERO))?;
        SockRef::from(&client)
            .set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
        client.set_nodelay(true)?;
        // Some programs trust whatever comes from loopback.
        let own_ip = client.local_addr()?.ip().to_canonical();
        let mut program = self.connect(SocketAddr::new(inner.ip.unwrap_or(own_ip), inner.port)).await?;
        let (from_client, to_client) = client.split();
        let (from_program, to_program) = program.split();
        let mut requests = pin!(self.copy_requests(from_client, to_program));
        let mut responses = pin!(self.copy_responses(from_program, to_client));
        tokio::select! {
            sent = &mut requests => {
                sent?;
                responses.await
            }
            received = &mut responses => {
                received?;
                let mut is_draining = self.is_draining.clone();
                tokio::select! {
                    _ = timeout(HALF_CLOSED_TIMEOUT, requests) => Ok(()),
                    _ = is_draining.wait_for(|it| *it) => Ok(()),
                }
            }
        }
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let program = TcpStream::connect(address).await.inspect_err(|error| {
            if !self.has_connected.load(Ordering::Relaxed) && !self.is_refusal_logged.swap(true, Ordering::Relaxed) {
                log(&format!("the gate cannot reach the program at {address} yet ({error}): it must listen on that address"));
            }
        })?;
        self.has_connected.store(true, Ordering::Relaxed);
        program.set_nodelay(true).map(|()| program)
    }

    /// Fails only if the client has. A program that stops reading may still have responded.
    async fn copy_requests(&self, mut client: ReadHalf<'_>, mut program: WriteHalf<'_>) -> io::Result<()> {
        loop {
            let buffer = self.read(&mut client).await?;
            if buffer.bytes.is_empty() || program.write_all(&buffer.bytes).await.is_err() {
                return program.shutdown().await.or(Ok(()));
            }
        }
    }

    async fn copy_responses(&self, mut program: ReadHalf<'_>, mut client: WriteHalf<'_>) -> io::Result<()> {
        // How many further bytes the kernel already had before the last wait. A download would otherwise need a cut for each buffer.
        let mut released = 0;
        loop {
            let read = self.read(&mut program).await;
            let length = read.as_ref().map_or(0, |buffer| buffer.bytes.len()) as u64;
            if length > 0 && length <= released {
                released -= length;
            } else {
                let is_full = length >= SMALL_BUFFER_BYTES as u64;
                released =
                    if is_full { rustix::io::ioctl_fionread(program.as_ref()).unwrap_or(0) } else { 0 };
                self.release.wait().await;
            }
            let buffer = read?;
            if buffer.bytes.is_empty() {
                SockRef::from(client.as_ref()).set_linger(None)?;
                return client.shutdown().await;
            }
            client.write_all(&buffer.bytes).await?;
        }
    }

    /// Returns no bytes at the end of the stream. The buffer is taken only once there is something to read.
    async fn read(&self, from: &mut ReadHalf<'_>) -> io::Result<Buffer<'_>> {
        poll_fn(|context| {
            ready!(from.as_ref().poll_read_ready(context))?;
            let permit = self.buffers.try_acquire().ok();
            let mut bytes =
                Vec::with_capacity(if permit.is_some() { LARGE_BUFFER_BYTES } else { SMALL_BUFFER_BYTES });
            ready!(pin!(from.read_buf(&mut bytes)).poll(context))?;
            Poll::Ready(Ok(Buffer { bytes, _permit: permit }))
        })
        .await
    }
}

struct Buffer<'a> {
    bytes: Vec<u8>,
    _permit: Option<SemaphorePermit<'a>>,
}
