//! Detects a connection's protocol from its first bytes, which are then read again.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use outrigger_dial::Io;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

/// The type of the record that starts a TLS handshake (RFC 8446 §5.1). No HTTP method starts with this byte.
const TLS_HANDSHAKE: &[u8] = &[0x16];
/// RFC 9113 §3.4.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The version of HTTP that a client speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1, or anything else that is not HTTP/2.
    Http1,
    /// HTTP/2.
    Http2,
}

/// Whether the connection starts with a TLS handshake, and the connection from its first byte.
///
/// # Errors
/// If the connection fails or ends first.
pub async fn tls(stream: Box<dyn Io>) -> io::Result<(bool, Box<dyn Io>)> {
    starts_with(stream, TLS_HANDSHAKE).await
}

/// The connection's protocol, and the connection from its first byte. ALPN is ignored, because not all clients send it.
///
/// # Errors
/// If the connection fails or ends first.
pub async fn protocol(stream: Box<dyn Io>) -> io::Result<(Protocol, Box<dyn Io>)> {
    let (is_http2, stream) = starts_with(stream, HTTP2_PREFACE).await?;
    Ok((if is_http2 { Protocol::Http2 } else { Protocol::Http1 }, stream))
}

/// Reads until the bytes equal `prefix` or differ from it, so a shorter request is not kept waiting.
async fn starts_with(mut stream: Box<dyn Io>, prefix: &[u8]) -> io::Result<(bool, Box<dyn Io>)> {
    let mut seen = Vec::with_capacity(prefix.len());
    while seen.len() < prefix.len() && prefix.starts_with(&seen) {
        let missing = (prefix.len() - seen.len()) as u64;
        if (&mut stream).take(missing).read_buf(&mut seen).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok((seen == prefix, Box::new(Rewound { seen: seen.into(), stream })))
}

/// A stream whose first bytes were already read.
struct Rewound {
    seen: Bytes,
    stream: Box<dyn Io>,
}

impl AsyncRead for Rewound {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.seen.is_empty() {
            return Pin::new(&mut this.stream).poll_read(cx, buf);
        }
        buf.put_slice(&this.seen.split_to(this.seen.len().min(buf.remaining())));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Rewound {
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
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    /// Detects both layers of `sent`, which arrives `piece` bytes at a time, and reads it to its end.
    async fn detected(sent: &[u8], piece: usize) -> io::Result<(bool, Protocol, Vec<u8>)> {
        let (mut client, server) = tokio::io::duplex(piece);
        let send = async move { client.write_all(sent).await };
        let receive = async {
            let (is_tls, stream) = tls(Box::new(server)).await?;
            let (protocol, mut stream) = protocol(stream).await?;
            let mut read = Vec::new();
            stream.read_to_end(&mut read).await?;
            Ok((is_tls, protocol, read))
        };
        futures::join!(send, receive).1
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_bytes_in_any_pieces_are_detected_and_read_again(
            of_preface in prop_oneof![Just(0), 0..=HTTP2_PREFACE.len(), Just(HTTP2_PREFACE.len())],
            rest in proptest::collection::vec(prop_oneof![Just(0x16), any::<u8>()], 0..40),
            piece in 1_usize..40,
        ) {
            let sent = [&HTTP2_PREFACE[..of_preface], &rest].concat();
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let found = runtime.block_on(detected(&sent, piece)).map_err(|error| error.kind());
            if sent.len() < HTTP2_PREFACE.len() && HTTP2_PREFACE.starts_with(&sent) {
                prop_assert_eq!(found, Err(io::ErrorKind::UnexpectedEof));
            } else {
                let protocol = if sent.starts_with(HTTP2_PREFACE) { Protocol::Http2 } else { Protocol::Http1 };
                prop_assert_eq!(found, Ok((sent[0] == 0x16, protocol, sent)));
            }
        }
    }
}
