//! Listening on both families of addresses at once.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

/// Connections that may wait in the kernel to be accepted, as far as its own limit (`somaxconn`) allows.
const BACKLOG: i32 = 65_535;

/// The address itself, or `0.0.0.0` for `[::]` on a machine whose kernel has no IPv6.
#[must_use]
pub fn available(address: SocketAddr) -> SocketAddr {
    let has_ipv6 = || Socket::new(Domain::IPV6, Type::STREAM, Some(Protocol::TCP)).is_ok();
    if address.ip() != Ipv6Addr::UNSPECIFIED || has_ipv6() {
        return address;
    }
    tracing::info!(%address, "there is no IPv6 here: listening on IPv4 alone");
    SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()))
}

/// Listens at `address`; `[::]` also takes IPv4 connections, whatever the system's default is.
///
/// # Errors
/// The system's error, for example if the port is taken.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    // Connections of a process that has just ended do not keep its successor from the port.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;
    use crate::net::listener::{Acceptor, Limits};

    #[tokio::test]
    async fn one_port_takes_both_families_in_and_shows_ipv4_addresses_as_such() {
        let any = available("[::]:0".parse().unwrap());
        let listener = bind(any).unwrap();
        let port = listener.local_addr().unwrap().port();
        let context = Acceptor::new(listener, Limits::default());
        let families: &[&str] = if any.is_ipv6() { &["127.0.0.1", "::1"] } else { &["127.0.0.1"] };
        for own in families {
            let stream = TcpStream::connect((*own, port)).await.unwrap();
            let (_socket, from) = context.accept().await;
            assert_eq!(from, stream.local_addr().unwrap());
        }
    }

    #[test]
    fn only_an_address_of_all_families_gives_way() {
        for address in ["0.0.0.0:1", "127.0.0.1:1", "[::1]:1"] {
            let address = address.parse().unwrap();
            assert_eq!(available(address), address);
        }
    }
}
