//! Which of the program's sockets need not wait: its standard streams, its ends of the gate's connections, and those to itself.
//!
//! Every other socket waits, so a failed lookup costs time, never data.

use std::collections::{HashMap, HashSet, VecDeque};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;

use netlink_packet_core::{NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::constants::{AF_INET, AF_INET6, IPPROTO_TCP, SOCK_STREAM};
use netlink_packet_sock_diag::{SockDiagMessage, inet, unix};
use outrigger_files::Inode;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

/// How many of the gate's connections are looked up for one send. The program may not have accepted them yet.
const LOOKUPS: usize = 64;
/// Beyond this many sockets that have waited, the next survey examines no further ones.
const MAX_SUSPECTS: usize = 4096;
const NO_COOKIE: [u8; 8] = [0xff; 8];

/// A connection from the gate's address to the program's.
pub(crate) type Connection = [SocketAddr; 2];

/// A socket of IP, with its own address and its peer's.
pub(crate) type Ends = (u64, [(IpAddr, u16); 2]);

/// Sockets are named by their inode numbers.
#[derive(Debug)]
pub(crate) struct Sockets {
    diagnostics: Diagnostics,
    /// The standard output and error, whatever they are.
    streams: Vec<Inode>,
    stream_sockets: Vec<u64>,
    connections: HashMap<Connection, Option<u64>>,
    unidentified: VecDeque<Connection>,
    relayed: HashSet<u64>,
    /// Sockets whose peer the program has, according to the last survey.
    pub(crate) internal: HashSet<u64>,
    /// Sockets that have waited since then.
    pub(crate) suspects: HashSet<u64>,
}

impl Sockets {
    pub(crate) fn new() -> Self {
        let streams =
            [rustix::fs::fstat(std::io::stdout().as_fd()), rustix::fs::fstat(std::io::stderr().as_fd())];
        let streams = streams.into_iter().flatten();
        let is_socket =
            |stat: &rustix::fs::Stat| rustix::fs::FileType::from_raw_mode(stat.st_mode).is_socket();
        Self {
            diagnostics: Diagnostics::new(),
            stream_sockets: streams.clone().filter(is_socket).map(|stat| stat.st_ino).collect(),
            streams: streams.map(|stat| Inode { device: stat.st_dev, number: stat.st_ino }).collect(),
            connections: HashMap::new(),
            unidentified: VecDeque::new(),
            relayed: HashSet::new(),
            internal: HashSet::new(),
            suspects: HashSet::new(),
        }
    }

    pub(crate) fn add(&mut self, connection: Connection) {
        self.connections.insert(connection, None);
        self.unidentified.push_back(connection);
    }

    pub(crate) fn remove(&mut self, connection: Connection) {
        if let Some(Some(socket)) = self.connections.remove(&connection) {
            self.relayed.remove(&socket);
        }
        if self.unidentified.len() > 2 * self.connections.len() {
            self.unidentified.retain(|other| self.connections.contains_key(other));
        }
    }

    /// Whether it is known without a lookup that a socket need not wait.
    pub(crate) fn passes(&self, socket: u64) -> bool {
        self.relayed.contains(&socket)
            || self.internal.contains(&socket)
            || self.stream_sockets.contains(&socket)
    }

    pub(crate) fn is_stream(&self, inode: Inode) -> bool {
        self.streams.contains(&inode)
    }

    /// Whether the gate may have a connection whose other end is not known yet.
    pub(crate) fn has_unidentified(&self) -> bool {
        self.connections.len() > self.relayed.len()
    }

    /// Whether a socket is the program's end of one of the gate's new connections. If not, the next survey examines it.
    pub(crate) fn identify(&mut self, socket: u64) -> bool {
        for _ in 0..self.unidentified.len().min(LOOKUPS) {
            let Some(connection) = self.unidentified.pop_front() else { break };
            let Some(known) = self.connections.get_mut(&connection) else { continue };
            *known = self.diagnostics.accepted(connection);
            self.relayed.extend(*known);
            match *known {
                Some(found) if found == socket => return true,
                Some(_) => {}
                None => self.unidentified.push_back(connection),
            }
        }
        if self.suspects.len() < MAX_SUSPECTS {
            self.suspects.insert(socket);
        }
        false
    }
}

/// Whether the kernel tells which TCP socket belongs to a connection, and which Unix socket is another one's peer.
#[must_use]
pub fn can_identify_sockets() -> [bool; 2] {
    let diagnostics = Diagnostics::new();
    let tcp = || {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let _client = TcpStream::connect(listener.local_addr()?)?;
        let (server, client) = listener.accept()?;
        io::Result::Ok(diagnostics.accepted([client, server.local_addr()?]).is_some())
    };
    let unix = || {
        let (one, _other) = UnixStream::pair()?;
        io::Result::Ok(diagnostics.unix_peer(rustix::fs::fstat(&one)?.st_ino).is_some())
    };
    [tcp(), unix()].map(|found| found.unwrap_or(false))
}

pub(crate) fn tcp_ends() -> impl Iterator<Item = Ends> {
    let tables = [procfs::net::tcp(), procfs::net::tcp6()].into_iter().flatten().flatten();
    tables.map(|it| (it.inode, [it.local_address, it.remote_address].map(canonical)))
}

pub(crate) fn udp_ends() -> impl Iterator<Item = Ends> {
    let tables = [procfs::net::udp(), procfs::net::udp6()].into_iter().flatten().flatten();
    tables.map(|it| (it.inode, [it.local_address, it.remote_address].map(canonical)))
}

pub(crate) const fn canonical(address: SocketAddr) -> (IpAddr, u16) {
    (address.ip().to_canonical(), address.port())
}

/// Asks the kernel about one socket at a time (sock_diag(7)).
#[derive(Debug)]
pub(crate) struct Diagnostics(Option<OwnedFd>);

impl Diagnostics {
    pub(crate) fn new() -> Self {
        let (family, kind) = (AddressFamily::NETLINK, SocketType::DGRAM);
        Self(rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC, Some(netlink::SOCK_DIAG)).ok())
    }

    /// The other end of a Unix stream socket. A datagram socket could send to anybody.
    pub(crate) fn unix_peer(&self, socket: u64) -> Option<u64> {
        self.any_unix_peer(socket).filter(|(_, is_stream)| *is_stream).map(|(peer, _)| peer)
    }

    /// The socket that a Unix socket is connected to, and whether it is a stream.
    pub(crate) fn any_unix_peer(&self, socket: u64) -> Option<(u64, bool)> {
        let request = unix::UnixRequest {
            state_flags: unix::StateFlags::all(),
            inode: socket.try_into().ok()?,
            show_flags: unix::ShowFlags::PEER,
            cookie: NO_COOKIE,
        };
        let SockDiagMessage::UnixResponse(response) = self.ask(SockDiagMessage::UnixRequest(request))? else {
            return None;
        };
        response.peer().map(|peer| (peer.into(), response.header.kind == SOCK_STREAM))
    }

    /// The socket that the program has accepted for a connection.
    fn accepted(&self, [gate, program]: Connection) -> Option<u64> {
        let request = inet::InetRequest {
            family: if program.is_ipv4() { AF_INET } else { AF_INET6 },
            protocol: IPPROTO_TCP,
            extensions: inet::ExtensionFlags::empty(),
            states: inet::StateFlags::all(),
            socket_id: inet::SocketId {
                source_port: program.port(),
                destination_port: gate.port(),
                source_address: program.ip(),
                destination_address: gate.ip(),
                interface_id: 0,
                cookie: NO_COOKIE,
            },
        };
        let SockDiagMessage::InetResponse(response) = self.ask(SockDiagMessage::InetRequest(request))? else {
            return None;
        };
        // Without such a connection the kernel describes the listener. Before `accept`, the socket has no inode.
        let header = response.header;
        (header.socket_id.destination_port == gate.port() && header.inode != 0).then_some(header.inode.into())
    }

    /// The kernel responds within the call that sends the request.
    fn ask(&self, request: SockDiagMessage) -> Option<SockDiagMessage> {
        outrigger_seccomp::observation().ok()?;
        let socket = self.0.as_ref()?;
        let mut header = NetlinkHeader::default();
        header.flags = NLM_F_REQUEST;
        let mut message = NetlinkMessage::new(header, request.into());
        message.finalize();
        let mut buffer = [0; 1024];
        let encoded = buffer.get_mut(..message.buffer_len())?;
        message.serialize(encoded);
        rustix::net::send(socket, encoded, SendFlags::empty()).ok()?;
        let (length, _) = rustix::net::recv(socket, &mut buffer, RecvFlags::DONTWAIT).ok()?;
        let response = NetlinkMessage::deserialize(buffer.get(..length)?).ok()?;
        if let NetlinkPayload::InnerMessage(inner) = response.payload { Some(inner) } else { None }
    }
}
