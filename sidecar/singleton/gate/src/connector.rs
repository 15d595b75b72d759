//! Connects one route's clients to the program, or to the successor.
//!
//! All connections to the program have the same two IPs, so each needs a local port of its own, and keeps it for a minute after its end
//! (`TIME_WAIT`). Linux then refuses to choose that port again, except on loopback, but accepts it if it is asked for by number. So the
//! gate uses the ports of its earlier connections.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, sleep};

use crate::route::{Address, Entrance};

/// A port is used again only after this many others, by when the program has usually closed its end.
const RESTING_PORTS: usize = 128;
/// When it is reported that a client waits for a destination that does not listen.
const WARN_AFTER: Duration = Duration::from_secs(5);
const RETRY_INTERVALS: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(100)];

#[derive(Debug)]
pub(crate) struct Connector {
    outer: SocketAddr,
    inner: Address,
    /// For each of the program's addresses, the local ones of connections that have ended, oldest first. There are never more than were
    /// open at once, and the resting ones.
    free: Mutex<HashMap<SocketAddr, VecDeque<SocketAddr>>>,
    /// The address of the last warning.
    warned_of: Mutex<Option<SocketAddr>>,
    warn: fn(&str),
}

impl Connector {
    pub(crate) fn new(outer: SocketAddr, inner: Address, warn: fn(&str)) -> Self {
        Self { outer, inner, free: Mutex::default(), warned_of: Mutex::default(), warn }
    }

    /// Some programs trust whatever comes from loopback, so the default is the IP that the client has used.
    pub(crate) fn address(&self, own_ip: IpAddr) -> SocketAddr {
        SocketAddr::new(self.inner.ip.unwrap_or(own_ip), self.inner.port)
    }

    /// The successor's entrance to the same port of the program. Its own number may differ, and may lead elsewhere here.
    pub(crate) fn entrance(&self, successor: &[Entrance]) -> Option<SocketAddr> {
        let same = successor.iter().filter(|entrance| entrance.program == self.inner.port);
        same.map(|entrance| entrance.gate).min_by_key(|gate| gate.port() != self.outer.port())
    }

    /// Whether `address` leads back here, as that of an earlier process on this host does.
    pub(crate) fn is_own(&self, address: SocketAddr) -> bool {
        let is_local = || {
            // This sends nothing. The kernel reaches a local address from that same one.
            let any: IpAddr =
                if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
            let source =
                UdpSocket::bind((any, 0)).and_then(|socket| socket.connect(address).and(socket.local_addr()));
            address.ip().is_loopback() || source.is_ok_and(|source| source.ip() == address.ip())
        };
        address == self.outer
            || (address.port() == self.outer.port() && self.outer.ip().is_unspecified() && is_local())
    }

    /// Tries until it succeeds. A reset would leave the client in doubt whether its request has run.
    pub(crate) async fn connect(&self, address: SocketAddr, whom: &str) -> TcpStream {
        let ([mut pause, longest_pause], began) = (RETRY_INTERVALS, Instant::now());
        loop {
            let error = match self.connect_once(address).await {
                Ok(stream) => return stream,
                Err(error) => error,
            };
            if began.elapsed() >= WARN_AFTER && self.warned_of.lock().replace(address) != Some(address) {
                (self.warn)(&format!(
                    "the gate cannot reach {whom} at {address} yet ({error}): it must listen on that address"
                ));
            }
            sleep(pause).await;
            pause = longest_pause.min(pause * 2);
        }
    }

    /// The connection from `local` to `address` has been closed.
    pub(crate) fn release(&self, local: SocketAddr, address: SocketAddr) {
        self.free.lock().entry(address).or_default().push_back(local);
    }

    async fn connect_once(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let is_rested = |free: &&mut VecDeque<SocketAddr>| free.len() > RESTING_PORTS;
        let earlier = self.free.lock().get_mut(&address).filter(is_rested).and_then(VecDeque::pop_front);
        // Another socket may have taken the port since.
        if let Some(local) = earlier
            && let Ok(stream) = connect_from(Some(local), address).await
        {
            return Ok(stream);
        }
        connect_from(None, address).await
    }
}

async fn connect_from(local: Option<SocketAddr>, address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    local.map_or(Ok(()), |local| socket.bind(local))?;
    let stream = socket.connect(address).await?;
    // If nothing listens on a port that the kernel may choose as the local one, a socket can connect to itself.
    if stream.local_addr()? == address { Err(io::ErrorKind::ConnectionRefused.into()) } else { Ok(stream) }
}
