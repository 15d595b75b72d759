//! Relays one connection.
//!
//! It reads from the program *first*, and then waits. In the other order, the program could commit and respond between the two steps. The
//! end of a stream can be a response too, so it waits as well. Every other way to end a connection resets both of its sides.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, ready};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::time::timeout;

use crate::Barrier;
use crate::connector::Connector;

/// A connection has a buffer only while it holds bytes. When all large ones are taken it uses a small one, so none waits for another.
const LARGE_BUFFER_BYTES: usize = 64 << 10;
const LARGE_BUFFERS: usize = 256;
const SMALL_BUFFER_BYTES: usize = 1 << 10;
/// The program's own keepalives reach only the gate.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// How long a client may go on sending after the program has closed its side.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Gate<B> {
    barrier: B,
    buffers: Semaphore,
    /// It becomes true when the program has exited.
    is_draining: watch::Receiver<bool>,
}

struct Buffer<'a> {
    bytes: Vec<u8>,
    _permit: Option<SemaphorePermit<'a>>,
}

impl<B: Barrier> Gate<B> {
    pub(crate) const fn new(barrier: B, is_draining: watch::Receiver<bool>) -> Self {
        Self { barrier, buffers: Semaphore::const_new(LARGE_BUFFERS), is_draining }
    }

    pub(crate) async fn relay(
        self: Arc<Self>,
        mut client: TcpStream,
        connector: Arc<Connector>,
    ) -> io::Result<()> {
        prepare(&client)?;
        SockRef::from(&client)
            .set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
        let address = connector.address(client.local_addr()?.ip().to_canonical());
        let mut program = connector.connect(address, |text| self.barrier.warn(text)).await?;
        prepare(&program)?;
        let local = program.local_addr()?;
        // If the program has reset the connection already, it has no peer. It can then send nothing more either.
        let connection = program.peer_addr().ok().map(|peer| self.barrier.connected(local, peer));
        let result = self.copy(&mut client, &mut program).await;
        drop((program, connection));
        connector.release(local, address);
        result
    }

    async fn copy(&self, client: &mut TcpStream, program: &mut TcpStream) -> io::Result<()> {
        let (from_client, to_client) = client.split();
        let (from_program, to_program) = program.split();
        let is_reset = AtomicBool::new(false);
        let mut requests = pin!(self.copy_requests(from_client, to_program, &is_reset));
        let mut responses = pin!(self.copy_responses(from_program, to_client, &is_reset));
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
                    _ = is_draining.wait_for(|is_draining| *is_draining) => Ok(()),
                }
            }
        }
    }

    /// Fails only if the client has. A program that stops reading may still have responded.
    async fn copy_requests(
        &self,
        mut client: ReadHalf<'_>,
        mut program: WriteHalf<'_>,
        is_reset: &AtomicBool,
    ) -> io::Result<()> {
        loop {
            let buffer = self.read(&mut client).await?;
            if buffer.bytes.is_empty() {
                return end(&mut program).await.or(Ok(()));
            }
            if let Err(error) = program.write_all(&buffer.bytes).await {
                // The kernel reports a reset only once, so the reader will find an ordinary end.
                is_reset.store(error.kind() == io::ErrorKind::ConnectionReset, Ordering::Relaxed);
                return Ok(());
            }
        }
    }

    async fn copy_responses(
        &self,
        mut program: ReadHalf<'_>,
        mut client: WriteHalf<'_>,
        is_reset: &AtomicBool,
    ) -> io::Result<()> {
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
                if !self.barrier.wait().await {
                    return Err(io::ErrorKind::ConnectionAborted.into());
                }
            }
            let buffer = read?;
            if buffer.bytes.is_empty() && is_reset.load(Ordering::Relaxed) {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            if buffer.bytes.is_empty() {
                return end(&mut client).await;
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
