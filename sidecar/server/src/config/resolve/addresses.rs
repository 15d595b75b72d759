//! Where the member listens, and how others reach it.

use std::net::{Ipv6Addr, SocketAddr};

use super::super::parse::{self, Problem, problem};
use super::Reader;
use crate::net::tls::{ClientTlsSettings, Plaintext};

/// The addresses that the member listens on.
pub(super) struct Ports {
    pub(super) client: SocketAddr,
    pub(super) peer: SocketAddr,
    pub(super) http: SocketAddr,
    pub(super) app: Option<SocketAddr>,
}

impl Ports {
    pub(super) fn read(reader: &mut Reader<'_>) -> Self {
        let fallback = |port| SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
        let client = reader.with("listen-client", fallback(2379), parse::listen);
        let peer = reader.with("listen-peer", fallback(2380), parse::listen);
        let http = reader.with("listen-http", fallback(2381), parse::listen);
        let app = reader.optional("listen-app", |text| match parse::listen(text)? {
            address if address.ip().is_loopback() => Ok(address),
            _ => Err(problem(
                "anyone who can reach this port controls the application's state",
                "write a loopback address, as 127.0.0.1:2382",
            )),
        });
        let mut clashes = vec![
            ("listen-peer", peer, "listen-client", client),
            ("listen-http", http, "listen-client", client),
            ("listen-http", http, "listen-peer", peer),
        ];
        let others = [("listen-client", client), ("listen-peer", peer), ("listen-http", http)];
        clashes
            .extend(others.into_iter().filter_map(|(other, taken)| Some(("listen-app", app?, other, taken))));
        for (flag, address, other, taken) in clashes {
            let same_ip =
                address.ip() == taken.ip() || address.ip().is_unspecified() || taken.ip().is_unspecified();
            if same_ip && address.port() == taken.port() {
                let text = format!("its port is --{other}'s, too ({taken})");
                reader.wrong(flag, problem(text, "give each listener its own port"));
            }
        }
        Self { client, peer, http, app }
    }
}

/// The addresses that others are told.
pub(super) struct Addresses {
    pub(super) peer: String,
    pub(super) client: String,
}

impl Addresses {
    pub(super) fn read(
        reader: &mut Reader<'_>,
        name: &str,
        ports: &Ports,
        tls: Option<&ClientTlsSettings>,
    ) -> Self {
        const PEER_FIX: &str = "write HOST:PORT, as orders-0.orders-peers.shop.svc:2380";
        let own = if ports.peer.ip().is_unspecified() {
            (name.to_owned(), ports.peer.port())
        } else if ports.peer.is_ipv6() {
            (format!("[{}]", ports.peer.ip()), ports.peer.port())
        } else {
            (ports.peer.ip().to_string(), ports.peer.port())
        };
        let (host, port) = reader.with("advertise-peer", own, |text| {
            let (host, port) = parse::host_port(text, PEER_FIX)?;
            Ok((host, port.ok_or_else(|| problem("it has no port", PEER_FIX))?))
        });
        // While plaintext is accepted everywhere, clients that follow the member list may not have TLS yet.
        let scheme = if tls.is_some_and(|tls| tls.plaintext != Plaintext::All) { "https" } else { "http" };
        let own = format!("{scheme}://{host}:{}", ports.client.port());
        let client = reader.with("advertise-client", own, client_url);
        Self { peer: format!("{host}:{port}"), client }
    }
}

fn client_url(text: &str) -> Result<String, Problem> {
    const FIX: &str = "write http://HOST:PORT, as http://orders-0.orders-peers.shop.svc:2379";
    let (scheme, rest) = text.split_once("://").ok_or_else(|| problem("it has no scheme", FIX))?;
    if !matches!(scheme, "http" | "https") {
        return Err(problem(format!("its scheme {scheme:?} is neither http nor https"), FIX));
    }
    let (host, port) = parse::host_port(rest.trim_end_matches('/'), FIX)?;
    let port = port.ok_or_else(|| problem("it has no port", FIX))?;
    Ok(format!("{scheme}://{host}:{port}"))
}
