//! Opens connections: TCP, an optional proxy, and TLS by rustls with ring.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use outrigger_text::error_chain;
use rustls::{CertificateError, ClientConfig, Error as TlsError};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep};
use tokio_rustls::TlsConnector;
use tower::Service as _;

use crate::proxy::Proxy;
use crate::retry::ConnectRetry;
use crate::trouble::Trouble;
use crate::url::{host, is_tls, port};

/// For the DNS lookup and the TCP connection, and again for the handshakes.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Connects to one server.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    pub(crate) tls: Arc<ClientConfig>,
    pub(crate) proxy: Option<Proxy>,
    pub(crate) retry: ConnectRetry,
    /// How long no byte may move.
    pub(crate) patience: Duration,
}

impl Dialer {
    pub(crate) async fn dial(&self, to: &Uri) -> Result<Line, Trouble> {
        let first = self.proxy.as_ref().map_or(to, |proxy| &proxy.url);
        let socket = self.retry.run(|| in_time(self.connect(first)), |_| true).await?;
        let stream = in_time(self.handshake(Box::new(socket), to)).await?;
        let (patience, limit) = (self.patience, Box::pin(tokio::time::sleep(self.patience)));
        Ok(Line { stream, is_forwarded: self.proxy.is_some() && !is_tls(to), patience, limit })
    }

    async fn connect(&self, to: &Uri) -> Result<TcpStream, Trouble> {
        let failed = |error: io::Error| self.unreachable(to, &error);
        let socket = TcpStream::connect((host(to), port(to))).await.map_err(failed)?;
        socket.set_nodelay(true).map_err(failed)?;
        Ok(socket)
    }

    async fn handshake(&self, mut stream: Box<dyn Stream>, to: &Uri) -> Result<Box<dyn Stream>, Trouble> {
        if let Some(proxy) = &self.proxy {
            stream = self.secure(stream, &proxy.url).await?;
            if is_tls(to) {
                let tunnelled = tunnel(stream, proxy, to).await;
                stream = tunnelled.map_err(|error| self.unreachable(&proxy.url, &error))?;
            }
        }
        self.secure(stream, to).await
    }

    /// Starts TLS if the URL asks for it.
    async fn secure(&self, stream: Box<dyn Stream>, to: &Uri) -> Result<Box<dyn Stream>, Trouble> {
        if !is_tls(to) {
            return Ok(stream);
        }
        let name = ServerName::try_from(host(to).to_owned());
        let name = name.map_err(|error| Trouble::Unreachable(error.to_string()))?;
        let stream = TlsConnector::from(Arc::clone(&self.tls)).connect(name, stream).await;
        Ok(Box::new(stream.map_err(|error| of_handshake(&error))?))
    }

    fn unreachable(&self, first: &Uri, error: &io::Error) -> Trouble {
        let kind = if self.proxy.is_some() { "proxy " } else { "" };
        Trouble::Unreachable(format!("{kind}{}:{}: {}", host(first), port(first), error_chain(error)))
    }
}

async fn in_time<T>(step: impl Future<Output = Result<T, Trouble>>) -> Result<T, Trouble> {
    let late = |_| Err(Trouble::Unreachable(format!("no answer within {} s", CONNECT_TIMEOUT.as_secs())));
    tokio::time::timeout(CONNECT_TIMEOUT, step).await.unwrap_or_else(late)
}

/// Sends `CONNECT` on an open connection to the proxy.
async fn tunnel(stream: Box<dyn Stream>, proxy: &Proxy, to: &Uri) -> io::Result<Box<dyn Stream>> {
    let mut stream = Some(TokioIo::new(stream));
    let open =
        move |_: Uri| std::future::ready(stream.take().ok_or(io::Error::from(io::ErrorKind::NotConnected)));
    let mut tunnel = Tunnel::new(proxy.url.clone(), tower::service_fn(open));
    if let Some(authorization) = proxy.authorization.clone() {
        tunnel = tunnel.with_auth(authorization);
    }
    tunnel.call(to.clone()).await.map(TokioIo::into_inner).map_err(io::Error::other)
}

fn of_handshake(error: &io::Error) -> Trouble {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<TlsError>());
    match cause {
        Some(TlsError::InvalidCertificate(CertificateError::UnknownIssuer)) => Trouble::UnknownAuthority,
        Some(problem @ TlsError::InvalidCertificate(_)) => Trouble::Certificate(problem.to_string()),
        Some(_) | None => Trouble::Unreachable(format!("no TLS: {}", error_chain(error))),
    }
}

/// A connection that fails once no byte has moved for too long, in either direction.
pub(crate) struct Line {
    stream: Box<dyn Stream>,
    /// Whether requests go to a proxy, which needs their whole URL.
    is_forwarded: bool,
    patience: Duration,
    limit: Pin<Box<Sleep>>,
}

impl Line {
    fn watch<T>(&mut self, context: &mut Context<'_>, moved: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if moved.is_ready() {
            let until = Instant::now() + self.patience;
            self.limit.as_mut().reset(until);
            return moved;
        }
        self.limit
            .as_mut()
            .poll(context)
            .map(|()| Err(io::Error::new(io::ErrorKind::TimedOut, Trouble::Stalled)))
    }
}

impl Connection for Line {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_forwarded)
    }
}

impl AsyncRead for Line {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let moved = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.watch(context, moved)
    }
}

impl AsyncWrite for Line {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let moved = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.watch(context, moved)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // A flush that has nothing to do moves no byte.
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn a_refused_connection_is_retried_until_the_server_listens() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let to = format!("http://{}", socket.local_addr().unwrap()).parse().unwrap();
        let (tls, patience) = (crate::config::tls(None).unwrap(), Duration::from_secs(60));
        let dialer = Dialer { tls, proxy: None, retry: ConnectRetry::within(patience), patience };
        let mut dial = std::pin::pin!(dialer.dial(&to));
        assert!(tokio::time::timeout(Duration::from_millis(200), &mut dial).await.is_err(), "it gave up");
        let _listener = socket.listen(1).unwrap();
        assert!(dial.await.is_ok());
    }
}
