//! Where the gate listens, and where the program does.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::{fmt, io};

use socket2::{Domain, Socket, Type};

const BACKLOG: i32 = 4096;

/// One `--gate`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// Where clients connect.
    pub outer: Address,
    /// Where the program listens. Without an IP, it is the one that the client has connected to.
    pub inner: Address,
}

/// A port, with an optional IP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address {
    /// The IP.
    pub ip: Option<IpAddr>,
    /// The port.
    pub port: u16,
}

/// Where other candidates reach a route. It is written as `10.0.0.1:80=8080`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entrance {
    /// Where the gate listens.
    pub gate: SocketAddr,
    /// The program's port.
    pub program: u16,
}

impl Entrance {
    /// The inverse of `to_string`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (gate, program) = text.split_once('=')?;
        Some(Self { gate: gate.parse().ok()?, program: program.parse().ok()? })
    }
}

impl fmt::Display for Entrance {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}={}", self.gate, self.program)
    }
}

/// A route that takes connections.
#[derive(Debug)]
pub struct Listener {
    pub(crate) socket: TcpListener,
    pub(crate) inner: Address,
}

/// A route's outer address cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("the gate cannot listen on port {port} ({error}): choose another port for --gate")]
pub struct ListenError {
    port: u16,
    error: io::Error,
}

impl Address {
    fn parse(text: &str) -> Option<Self> {
        let with_ip = text.parse::<SocketAddr>().ok().map(|it| Self { ip: Some(it.ip()), port: it.port() });
        with_ip.or_else(|| Some(Self { ip: None, port: text.parse().ok()? })).filter(|it| it.port > 0)
    }
}

impl Route {
    /// Reads `[IP:]PORT:[IP:]PORT`.
    ///
    /// # Errors
    /// How to write it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let split_at = |at: usize| {
            Some(Self {
                outer: Address::parse(text.get(..at)?)?,
                inner: Address::parse(text.get(at + 1..)?)?,
            })
        };
        let route = text.match_indices(':').find_map(|(at, _)| split_at(at));
        let route = route.ok_or("write the clients' port and then the program's, each with an optional IP address, as 80:127.0.0.1:8080")?;
        let is_apart = route
            .outer
            .ip
            .zip(route.inner.ip)
            .is_some_and(|(outer, inner)| outer != inner && !outer.is_unspecified());
        if route.outer.port == route.inner.port && !is_apart {
            return Err("the gate would connect to itself: give the program another port".to_owned());
        }
        Ok(route)
    }

    /// `None` if neither the route nor `own_ip` says where this host is.
    #[must_use]
    pub fn entrance(self, own_ip: Option<IpAddr>) -> Option<Entrance> {
        let ip = self.outer.ip.filter(|ip| !ip.is_unspecified()).or(own_ip)?;
        Some(Entrance { gate: SocketAddr::new(ip, self.outer.port), program: self.inner.port })
    }

    /// Listens on the outer address. Without an IP, that is all of IPv6 and IPv4, or of IPv4 on a host without IPv6.
    ///
    /// # Errors
    /// If the address is taken, or not this host's.
    pub fn listen(self) -> Result<Listener, ListenError> {
        let Address { ip, port } = self.outer;
        let bind = |ip: IpAddr| {
            let address = SocketAddr::new(ip, port);
            let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
            if ip.is_ipv6() {
                socket.set_only_v6(false)?;
            }
            socket.set_reuse_address(true)?;
            socket.set_nonblocking(true)?;
            socket.bind(&address.into())?;
            socket.listen(BACKLOG).map(|()| Listener { socket: socket.into(), inner: self.inner })
        };
        let or_ipv4 = |error: io::Error| {
            if error.kind() == io::ErrorKind::AddrInUse {
                Err(error)
            } else {
                bind(Ipv4Addr::UNSPECIFIED.into())
            }
        };
        ip.map_or_else(|| bind(Ipv6Addr::UNSPECIFIED.into()).or_else(or_ipv4), bind)
            .map_err(|error| ListenError { port, error })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gate_is_two_ports_with_optional_addresses() {
        let show = |address: Address| format!("{:?} {}", address.ip, address.port);
        for (text, outer, inner) in [
            ("80:8080", "None 80", "None 8080"),
            ("80:127.0.0.1:8080", "None 80", "Some(127.0.0.1) 8080"),
            ("10.0.0.1:80:8080", "Some(10.0.0.1) 80", "None 8080"),
            ("10.0.0.1:80:127.0.0.1:80", "Some(10.0.0.1) 80", "Some(127.0.0.1) 80"),
            ("[::]:80:[::1]:8080", "Some(::) 80", "Some(::1) 8080"),
        ] {
            let route = Route::parse(text).unwrap();
            assert_eq!([show(route.outer), show(route.inner)], [outer, inner]);
        }
        for text in [
            "",
            "80",
            "80:",
            "0:80",
            "80:70000",
            "80:localhost:8080",
            "80:80",
            "80:127.0.0.1:80",
            "0.0.0.0:80:127.0.0.1:80",
        ] {
            assert!(Route::parse(text).is_err(), "{text}");
        }
    }
}
