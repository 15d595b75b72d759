//! Relays one connection.
//!
//! It reads from the program *first*, and then waits. In the other order, the program could commit and respond between the two steps. The
//! end of a stream can be a response too, so it waits as well. Every other way to end a connection resets both of its sides.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::time::{Instant, timeout};

use crate::activity::{Activity, Dialogue};
use crate::connector::Connector;
use crate::{Barrier, Entrance};

/// A connection has a buffer only while it holds bytes. When all large ones are taken it uses a small one, so none waits for another.
const LARGE_BUFFER_BYTES: usize = 64 << 10;
const LARGE_BUFFERS: usize = 256;
const SMALL_BUFFER_BYTES: usize = 1 << 10;
/// The program's own keepalives reach only the gate.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// How long a client may go on sending after the program has closed its side.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a client waits until the program or the successor accepts it.
const MAX_WAIT: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(crate) struct Relay<B> {
    destination: watch::Sender<Destination<B>>,
    buffers: Semaphore,
    /// The connections that are not the program's.
    pub(crate) others: Arc<Activity>,
    /// When a client has last connected, or the destination has changed.
    pub(crate) news_at: Mutex<Instant>,
}

/// Where new connections go.
#[derive(Debug)]
pub(crate) enum Destination<B> {
    Unknown,
    Program(Arc<Program<B>>),
    Successor(Arc<[Entrance]>),
}

#[derive(Debug)]
pub(crate) struct Program<B> {
    pub(crate) barrier: B,
    pub(crate) activity: Arc<Activity>,
    pub(crate) stage: watch::Sender<Stage>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Running,
    Exited,
    Ended,
}

/// The other side of a client's connection.
struct Server<B> {
    stream: TcpStream,
    address: SocketAddr,
    /// `None` for the successor, whose own gate holds its responses.
    program: Option<Arc<Program<B>>>,
    dialogue: Dialogue,
}

/// What both directions of a connection share.
struct Link<'a, B> {
    program: Option<&'a Program<B>>,
    dialogue: &'a Dialogue,
    is_reset: AtomicBool,
}

struct Buffer<'a> {
    bytes: Vec<u8>,
    _permit: Option<SemaphorePermit<'a>>,
}

impl<B> Default for Relay<B> {
    fn default() -> Self {
        Self {
            destination: watch::Sender::new(Destination::Unknown),
            buffers: Semaphore::const_new(LARGE_BUFFERS),
            others: Arc::default(),
            news_at: Mutex::new(Instant::now()),
        }
    }
}

impl<B> Program<B> {
    async fn reaches(&self, stage: Stage) {
        // This has the sender, so the channel stays open.
        drop(self.stage.subscribe().wait_for(|now| *now >= stage).await);
    }
}

impl<B: Barrier> Relay<B> {
    pub(crate) fn direct(&self, next: Destination<B>) {
        self.destination.send_if_modified(|now| {
            let is_same = match (&*now, &next) {
                (Destination::Unknown, Destination::Unknown) => true,
                (Destination::Program(now), Destination::Program(next)) => Arc::ptr_eq(now, next),
                (Destination::Successor(now), Destination::Successor(next)) => now == next,
                _ => false,
            };
            if !is_same {
                (*now, *self.news_at.lock()) = (next, Instant::now());
            }
            !is_same
        });
    }

    pub(crate) async fn serve(
        self: Arc<Self>,
        mut client: TcpStream,
        connector: Arc<Connector>,
        waiting: Dialogue,
    ) -> io::Result<()> {
        prepare(&client)?;
        SockRef::from(&client)
            .set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
        let inner = connector.address(client.local_addr()?.ip().to_canonical());
        let Server { mut stream, address, program, dialogue } =
            timeout(MAX_WAIT, self.find_server(&connector, inner)).await??;
        drop(waiting);
        prepare(&stream)?;
        let link = Link { program: program.as_deref(), dialogue: &dialogue, is_reset: false.into() };
        let Some(program) = link.program else { return self.copy(&mut client, &mut stream, &link).await };
        let local = stream.local_addr()?;
        // If the program has reset the connection already, it has no peer. It can then send nothing more either.
        let connection = stream.peer_addr().ok().map(|peer| program.barrier.connected(local, peer));
        let result = tokio::select! {
            result = self.copy(&mut client, &mut stream, &link) => result,
            () = program.reaches(Stage::Ended) => Err(io::ErrorKind::ConnectionAborted.into()),
        };
        drop((stream, connection));
        connector.release(local, address);
        result
    }

    /// Follows the destination until one has accepted. No byte has been passed on by then, so no request can run twice.
    async fn find_server(&self, connector: &Connector, inner: SocketAddr) -> io::Result<Server<B>> {
        let mut destinations = self.destination.subscribe();
        loop {
            // The dialogue begins under the lock, so whoever has changed the destination sees it.
            let chosen = match &*destinations.borrow_and_update() {
                Destination::Unknown => None,
                Destination::Program(program) => {
                    Some((inner, Some(Arc::clone(program)), program.activity.begin()))
                }
                Destination::Successor(entrances) => {
                    let address = connector.entrance(entrances).ok_or(io::ErrorKind::ConnectionRefused)?;
                    (!connector.is_own(address)).then(|| (address, None, self.others.begin()))
                }
            };
            let connect = async {
                let Some((address, program, dialogue)) = chosen else { return std::future::pending().await };
                let whom = if program.is_some() { "the program" } else { "the successor's gate" };
                Server { stream: connector.connect(address, whom).await, address, program, dialogue }
            };
            tokio::select! {
                biased;
                _ = destinations.changed() => {}
                server = connect => return Ok(server),
            }
        }
    }

    async fn copy(
        &self,
        client: &mut TcpStream,
        server: &mut TcpStream,
        link: &Link<'_, B>,
    ) -> io::Result<()> {
        let (from_client, to_client) = client.split();
        let (from_server, to_server) = server.split();
        let mut requests = pin!(self.copy_requests(from_client, to_server, link));
        let mut responses = pin!(self.copy_responses(from_server, to_client, link));
        tokio::select! {
            sent = &mut requests => {
                sent?;
                responses.await
            }
            received = &mut responses => {
                received?;
                let exited = async {
                    let Some(program) = link.program else { return std::future::pending().await };
                    program.reaches(Stage::Exited).await;
                };
                tokio::select! {
                    _ = timeout(HALF_CLOSED_TIMEOUT, requests) => Ok(()),
                    () = exited => Ok(()),
                }
            }
        }
    }

    /// Fails only if the client has. A server that stops reading may still have responded.
    async fn copy_requests(
        &self,
        mut client: ReadHalf<'_>,
        mut server: WriteHalf<'_>,
        link: &Link<'_, B>,
    ) -> io::Result<()> {
        loop {
            let buffer = self.read(&mut client).await?;
            if buffer.bytes.is_empty() {
                return end(&mut server).await.or(Ok(()));
            }
            link.dialogue.ask();
            if let Err(error) = server.write_all(&buffer.bytes).await {
                // The kernel reports a reset only once, so the reader will find an ordinary end.
                link.is_reset.store(error.kind() == io::ErrorKind::ConnectionReset, Ordering::Relaxed);
                return Ok(());
            }
        }
    }

    async fn copy_responses(
        &self,
        mut server: ReadHalf<'_>,
        mut client: WriteHalf<'_>,
        link: &Link<'_, B>,
    ) -> io::Result<()> {
        // How many further bytes the kernel already had before the last wait. A download would otherwise need a cut for each buffer.
        let mut released = 0;
        loop {
            let read = self.read(&mut server).await;
            link.dialogue.begin_response();
            let length = read.as_ref().map_or(0, |buffer| buffer.bytes.len()) as u64;
            if length > 0 && length <= released {
                released -= length;
            } else if let Some(program) = link.program {
                let is_full = length >= SMALL_BUFFER_BYTES as u64;
                released = if is_full { rustix::io::ioctl_fionread(server.as_ref()).unwrap_or(0) } else { 0 };
                if !program.barrier.wait().await {
                    return Err(io::ErrorKind::ConnectionAborted.into());
                }
            }
            let buffer = read?;
            if buffer.bytes.is_empty() && link.is_reset.load(Ordering::Relaxed) {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            if buffer.bytes.is_empty() {
                link.dialogue.end_response();
                return end(&mut client).await;
            }
            client.write_all(&buffer.bytes).await?;
            link.dialogue.end_response();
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

/// Makes the kernel reset the connection when it is closed, also if this process is killed.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    SockRef::from(stream).set_linger(Some(Duration::ZERO))?;
    stream.set_nodelay(true)
}

/// Passes on the orderly end of a stream, after which a close must not discard what is still unsent.
async fn end(to: &mut WriteHalf<'_>) -> io::Result<()> {
    SockRef::from(to.as_ref()).set_linger(None)?;
    to.shutdown().await
}
