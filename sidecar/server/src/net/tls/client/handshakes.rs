//! Runs TLS handshakes on a thread of their own, because their signatures would delay heartbeats on the main one.
//!
//! The thread never waits for a client, so a stalled handshake costs only memory: about as much as an idle connection.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use outrigger_dial::Io;
use outrigger_tls::Summary;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

/// What a client may send in a handshake. A hello has about 2 KiB, and so has a large certificate.
const HANDSHAKE_BYTES: usize = 16 << 10;
/// The thread yields the CPU to the others.
const NICENESS: i32 = 5;

/// A connection after its handshake.
pub struct Secured {
    /// The decrypted stream.
    pub stream: Box<dyn Io>,
    /// Whether the client has presented a certificate, which is then verified.
    pub has_certificate: bool,
    /// The common name of a verified client certificate.
    pub common_name: Option<String>,
}

impl std::fmt::Debug for Secured {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Secured").field("common_name", &self.common_name).finish_non_exhaustive()
    }
}

/// A failed handshake.
pub(super) struct Failed {
    pub(super) error: io::Error,
    /// The connection, if it may hold an alert for the client.
    pub(super) stream: Option<Box<dyn Io>>,
}

/// The thread, which ends when this is dropped.
#[derive(Debug)]
pub(super) struct Handshakes {
    runtime: Handle,
    _alive: oneshot::Sender<()>,
}

impl Handshakes {
    pub(super) fn start() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_time().build()?;
        let (alive, dropped) = oneshot::channel();
        let handshakes = Self { runtime: runtime.handle().clone(), _alive: alive };
        std::thread::Builder::new().name("tls-handshakes".to_owned()).spawn(move || {
            // Elsewhere, this would apply to the whole process.
            if cfg!(target_os = "linux")
                && let Err(error) = rustix::process::nice(NICENESS)
            {
                tracing::debug!(%error, "TLS handshakes keep the normal priority");
            }
            runtime.block_on(dropped).unwrap_or_default();
        })?;
        Ok(handshakes)
    }

    /// Performs a handshake, which ends if the future is dropped.
    pub(super) async fn accept(
        &self,
        config: Arc<ServerConfig>,
        stream: Box<dyn Io>,
    ) -> Result<Secured, Failed> {
        let mut task = JoinSet::new();
        task.spawn_on(handshake(config, stream), &self.runtime);
        let done = task.join_next().await.and_then(Result::ok);
        done.unwrap_or_else(|| Err(Failed { error: io::ErrorKind::Interrupted.into(), stream: None }))
    }
}

async fn handshake(config: Arc<ServerConfig>, stream: Box<dyn Io>) -> Result<Secured, Failed> {
    let left = Arc::new(AtomicUsize::new(HANDSHAKE_BYTES));
    let limited = Limited { stream, left: Some(Arc::clone(&left)) };
    let mut accept = TlsAcceptor::from(config).accept(limited).into_fallible();
    let accepted = poll_fn(|cx| {
        let polled = Pin::new(&mut accept).poll(cx);
        if polled.is_pending() && left.load(Ordering::Relaxed) == 0 {
            let error = io::Error::other("the client's handshake is larger than 16 KiB");
            return Poll::Ready(Err(Failed { error, stream: None }));
        }
        polled.map_err(|(error, limited)| Failed { error, stream: Some(limited.stream) })
    });
    let mut stream = accepted.await?;
    let (limited, session) = stream.get_mut();
    limited.left = None;
    let leaf = session.peer_certificates().and_then(<[_]>::first);
    let common_name = leaf.and_then(|leaf| Summary::of(leaf).ok()?.common_name);
    let has_certificate = leaf.is_some();
    Ok(Secured { stream: Box::new(stream), has_certificate, common_name })
}

/// A stream that stops reading after a number of bytes.
///
/// It stays pending then, instead of failing: the bytes may have completed the handshake and begun a request.
struct Limited {
    stream: Box<dyn Io>,
    /// `None` after the handshake.
    left: Option<Arc<AtomicUsize>>,
}

impl AsyncRead for Limited {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let Some(left) = &this.left else { return Pin::new(&mut this.stream).poll_read(cx, buf) };
        let allowed = left.load(Ordering::Relaxed);
        if allowed == 0 {
            return Poll::Pending;
        }
        let before = buf.filled().len();
        ready!(Pin::new(&mut this.stream).poll_read(cx, buf))?;
        left.store(allowed.saturating_sub(buf.filled().len() - before), Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Limited {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(cx, bufs)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}
