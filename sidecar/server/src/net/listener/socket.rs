//! An accepted connection, which ends when its place is taken.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::joined::Joined;
use super::places::{Place, Requests};

/// A connection with its place on the port.
#[derive(Debug)]
pub struct Socket {
    stream: Joined<TcpStream>,
    place: Place,
    is_to_loopback: bool,
}

impl Socket {
    pub(super) fn new(stream: TcpStream, place: Place, is_to_loopback: bool) -> Self {
        Self { stream: Joined::new(stream), place, is_to_loopback }
    }

    /// Whether the client connected to a loopback address, as opposed to the pod's IP.
    #[must_use]
    pub fn is_to_loopback(&self) -> bool {
        self.is_to_loopback
    }

    /// Counts this connection's requests.
    #[must_use]
    pub fn requests(&self) -> Requests {
        self.place.requests().clone()
    }

    /// Returns `polled`, or an error if the connection must end.
    fn unless_replaced<T>(&self, polled: Poll<io::Result<T>>, cx: &Context<'_>) -> Poll<io::Result<T>> {
        let must_close =
            if polled.is_pending() { self.place.poll_must_close(cx) } else { self.place.must_close() };
        if !must_close {
            return polled;
        }
        Poll::Ready(Err(io::Error::new(
            io::ErrorKind::ConnectionAborted,
            "the port is full and a newer connection took this one's place, or its client did not read",
        )))
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let polled = Pin::new(&mut this.stream).poll_read(cx, buf);
        this.unless_replaced(polled, cx)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let polled = Pin::new(&mut this.stream).poll_write(cx, buf);
        this.unless_replaced(polled, cx)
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
        let this = self.get_mut();
        let polled = Pin::new(&mut this.stream).poll_write_vectored(cx, bufs);
        this.unless_replaced(polled, cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
