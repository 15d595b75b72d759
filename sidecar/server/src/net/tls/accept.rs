//! Accepts connections to the peer port, and hands them to the server after a TLS handshake within the port's time limit.
//!
//! All handshakes run concurrently, so that a slow one delays no other. Each occupies one of the port's places.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt as _};
use tokio::net::TcpListener;
use tokio_rustls::server::TlsStream;

use super::caller::Caller;
use super::peer::PeerTls;
use super::refusals::RefusalLog;
use crate::net::listener::{Accepted, Acceptor, Connection, Limits, Socket};

/// A connection with a verified certificate.
type Secured = Connection<TlsStream<Socket>, Accepted<Caller>>;

/// An endless stream of the peer port's connections whose handshake succeeded.
pub fn incoming(
    listener: TcpListener,
    limits: Limits,
    tls: Arc<PeerTls>,
) -> impl Stream<Item = io::Result<Secured>> {
    let told = Arc::new(RefusalLog::new("a connection to the peer port was refused"));
    let taken = Taken {
        context: Acceptor::new(listener, limits.for_peers()),
        limits,
        tls,
        told,
        shaking: FuturesUnordered::new(),
    };
    futures::stream::unfold(taken, |mut taken| async move {
        let connection = taken.next().await;
        Some((Ok(connection), taken))
    })
}

struct Taken {
    context: Acceptor,
    limits: Limits,
    tls: Arc<PeerTls>,
    told: Arc<RefusalLog>,
    /// The running handshakes: at most as many as the port has places.
    shaking: FuturesUnordered<BoxFuture<'static, Option<Secured>>>,
}

impl Taken {
    async fn next(&mut self) -> Secured {
        loop {
            tokio::select! {
                accepted = self.context.accept() => {
                    let (tls, told) = (Arc::clone(&self.tls), Arc::clone(&self.told));
                    self.shaking.push(Box::pin(shake_hands(accepted, (tls, told), self.limits)));
                }
                Some(shaken) = self.shaking.next() => {
                    if let Some(connection) = shaken {
                        return connection;
                    }
                }
            }
        }
    }
}

async fn shake_hands(
    (socket, from): (Socket, SocketAddr),
    (tls, told): (Arc<PeerTls>, Arc<RefusalLog>),
    limits: Limits,
) -> Option<Secured> {
    let (requests, to_loopback) = (socket.requests(), socket.is_to_loopback());
    // The newest certificates when the connection begins.
    let ends = tls.ends();
    let shaken = tokio::time::timeout(limits.opening, ends.accept(socket)).await;
    let refused = match shaken {
        Ok(Ok((stream, seen))) => {
            // A verified certificate counts as a request: new connections cannot replace this one from now on.
            requests.note();
            let accepted = Accepted { info: Caller::Named(seen), from, to_loopback };
            return Some(Connection::new(stream, limits, accepted));
        }
        Ok(Err(error)) => error,
        Err(_) => io::Error::new(io::ErrorKind::TimedOut, "the handshake timed out"),
    };
    tls.metrics().tls_handshake_failed();
    told.refused(from, &refused);
    None
}

#[cfg(test)]
mod tests;
