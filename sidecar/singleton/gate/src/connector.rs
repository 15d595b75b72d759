//! Connects to one port of the program.
//!
//! All these connections have the same two IPs, so each needs a local port of its own, and keeps it for a minute after its end
//! (`TIME_WAIT`). Linux then refuses to choose that port again, except on loopback, but accepts it if it is asked for by number. So the
//! gate uses the ports of its earlier connections.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, sleep};

use crate::route::Address;

/// A port is used again only after this many others, by when the program has usually closed its end.
const RESTING_PORTS: usize = 128;
/// How long a client waits for a program that has never listened, and when that is reported.
const START_TIMEOUT: Duration = Duration::from_secs(120);
const START_WARNING: Duration = Duration::from_secs(5);
const RETRY_INTERVALS: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(100)];

#[derive(Debug)]
pub(crate) struct Connector {
    inner: Address,
    /// For each of the program's addresses, the local ones of connections that have ended, oldest first. There are never more than were
    /// open at once, and the resting ones.
    free: Mutex<HashMap<SocketAddr, VecDeque<SocketAddr>>>,
    has_connected: AtomicBool,
    has_warned: AtomicBool,
}

impl Connector {
    pub(crate) fn new(inner: Address) -> Self {
        Self { inner, free: Mutex::default(), has_connected: false.into(), has_warned: false.into() }
    }

    /// Some programs trust whatever comes from loopback, so the default is the IP that the client has used.
    pub(crate) fn address(&self, own_ip: IpAddr) -> SocketAddr {
        SocketAddr::new(self.inner.ip.unwrap_or(own_ip), self.inner.port)
    }

    /// While the program starts, this waits for it. A reset would leave the client in doubt whether its request has run.
    pub(crate) async fn connect(&self, address: SocketAddr, warn: impl Fn(&str)) -> io::Result<TcpStream> {
        let ([mut pause, longest_pause], began) = (RETRY_INTERVALS, Instant::now());
        loop {
            let is_starting = !self.has_connected.load(Ordering::Relaxed) && began.elapsed() < START_TIMEOUT;
            match self.connect_once(address).await {
                Err(error) if is_starting => {
                    if began.elapsed() >= START_WARNING && !self.has_warned.swap(true, Ordering::Relaxed) {
                        warn(&format!(
                            "the gate cannot reach the program at {address} yet ({error}): it must listen on that address"
                        ));
                    }
                    sleep(pause).await;
                    pause = longest_pause.min(pause * 2);
                }
                result => return result.inspect(|_| self.has_connected.store(true, Ordering::Relaxed)),
            }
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
