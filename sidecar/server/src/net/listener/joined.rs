//! A stream that joins short writes with the writes that follow them.
//!
//! h2 copies a short payload into its buffer, to send it in one piece with the frames of other calls. Up to 255 bytes
//! are short if the stream supports vectored writes, else up to 1023. So this stream reports that it does not support
//! them, which saves most answers a system call. It joins the head of a longer payload to the payload itself.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The longest write that is held back.
const SHORT_BYTES: usize = 2 << 10;

/// A stream that holds a short write back until the next write or `flush`.
#[derive(Debug)]
pub(super) struct Joined<S> {
    stream: S,
    held: Vec<u8>,
}

impl<S: AsyncWrite + Unpin> Joined<S> {
    pub(super) const fn new(stream: S) -> Self {
        Self { stream, held: Vec::new() }
    }

    /// Writes the held bytes and `next` in one call, and returns how many bytes of `next` were taken: 0 if only held
    /// bytes were written.
    fn poll_held(&mut self, cx: &mut Context<'_>, next: &[u8]) -> Poll<io::Result<usize>> {
        while !self.held.is_empty() {
            let parts = [IoSlice::new(&self.held), IoSlice::new(next)];
            let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, &parts))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            let of_held = written.min(self.held.len());
            self.held.drain(..of_held);
            if written > of_held {
                return Poll::Ready(Ok(written - of_held));
            }
        }
        Poll::Ready(Ok(0))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Joined<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Joined<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.held.is_empty() && buf.len() <= SHORT_BYTES {
            this.held.extend_from_slice(buf);
            return Poll::Ready(Ok(buf.len()));
        }
        match ready!(this.poll_held(cx, buf))? {
            0 => Pin::new(&mut this.stream).poll_write(cx, buf),
            taken => Poll::Ready(Ok(taken)),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_held(cx, &[]))?;
        Pin::new(&mut this.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        false
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_held(cx, &[]))?;
        Pin::new(&mut this.stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_held(cx, &[]))?;
        Pin::new(&mut this.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::task::noop_waker_ref;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    /// Takes at most `at_most` bytes a call, and records each call.
    #[derive(Debug, Default)]
    struct Calls {
        at_most: usize,
        calls: Vec<Vec<u8>>,
    }

    impl AsyncWrite for Calls {
        fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
            self.poll_write_vectored(cx, &[IoSlice::new(buf)])
        }

        fn poll_write_vectored(
            self: Pin<&mut Self>,
            _cx: &mut Context<'_>,
            bufs: &[IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            let this = self.get_mut();
            let all = bufs.iter().flat_map(|part| part.iter().copied());
            let call: Vec<u8> = all.take(this.at_most).collect();
            let length = call.len();
            this.calls.push(call);
            Poll::Ready(Ok(length))
        }

        fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    fn joined(at_most: usize) -> Joined<Calls> {
        Joined::new(Calls { at_most, calls: Vec::new() })
    }

    #[tokio::test]
    async fn a_head_goes_out_with_its_payload_and_a_short_write_with_the_flush() {
        let mut stream = joined(usize::MAX);
        stream.write_all(&[1; 1033]).await.unwrap();
        stream.write_all(&[2; 9000]).await.unwrap();
        stream.flush().await.unwrap();
        stream.write_all(&[3; 10]).await.unwrap();
        assert_eq!(stream.stream.calls.len(), 1, "nobody has asked for it yet");
        stream.flush().await.unwrap();
        let lengths: Vec<usize> = stream.stream.calls.iter().map(Vec::len).collect();
        assert_eq!(lengths, [10_033, 10]);
    }

    #[test]
    fn a_stream_that_takes_nothing_is_an_error_and_no_endless_loop() {
        let mut stream = joined(0);
        let cx = &mut Context::from_waker(noop_waker_ref());
        assert!(Pin::new(&mut stream).poll_write(cx, &[1]).is_ready());
        assert!(matches!(Pin::new(&mut stream).poll_flush(cx), Poll::Ready(Err(_))));
    }

    proptest! {
        #[test]
        fn all_bytes_arrive_in_their_order(
            writes in vec((1_usize..5_000, any::<bool>(), any::<bool>()), 1..20),
            at_most in 1_usize..4_000,
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let mut stream = joined(at_most);
            let mut all = Vec::new();
            for (number, (length, is_vectored, is_flushed)) in writes.into_iter().enumerate() {
                let bytes = vec![u8::try_from(number).unwrap(); length];
                runtime.block_on(async {
                    if is_vectored {
                        let taken = stream.write_vectored(&[IoSlice::new(&bytes)]).await.unwrap();
                        stream.write_all(&bytes[taken..]).await.unwrap();
                    } else {
                        stream.write_all(&bytes).await.unwrap();
                    }
                    if is_flushed {
                        stream.flush().await.unwrap();
                    }
                });
                all.extend(bytes);
            }
            runtime.block_on(stream.shutdown()).unwrap();
            prop_assert_eq!(stream.stream.calls.concat(), all);
        }
    }
}
