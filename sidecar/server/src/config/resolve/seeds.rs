//! How a member finds the others.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::super::PeersDns;
use super::super::parse::{self, Problem, problem};
use super::Reader;

pub(super) struct Seeds {
    pub(super) dns_name: Option<PeersDns>,
    pub(super) listed: Vec<String>,
    pub(super) dns_server: Option<SocketAddr>,
}

pub(super) fn read(reader: &mut Reader<'_>, default_port: u16) -> Seeds {
    let dns_name = reader.optional("peers-dns", |text| peers_dns(text, default_port));
    let listed = reader.with("peers", Vec::new(), |text| peers(text, default_port));
    if dns_name.is_some() && !listed.is_empty() {
        reader.wrong("peers", problem("it is given together with --peers-dns", "leave one of them out"));
    }
    let dns_server = reader.optional("dns-server", |text| parse::server(text, 53));
    Seeds { dns_name, listed, dns_server }
}

fn peers_dns(text: &str, default_port: u16) -> Result<PeersDns, Problem> {
    const FIX: &str = "write NAME or NAME:PORT, as orders-peers.shop.svc";
    let (name, port) = parse::host_port(text, FIX)?;
    let name = parse::dns_name(&name).map_err(|found| problem(found.problem, FIX))?;
    Ok(PeersDns { name, port: port.unwrap_or(default_port) })
}

fn peers(text: &str, default_port: u16) -> Result<Vec<String>, Problem> {
    const FIX: &str = "write HOST or HOST:PORT for each member, as 10.0.0.1,10.0.0.2,host2:2380";
    let mut addresses = BTreeSet::new();
    for item in text.split(',').map(str::trim) {
        let (host, port) = parse::host_port(item, FIX)
            .map_err(|found| problem(format!("{item:?} is invalid: {}", found.problem), FIX))?;
        addresses.insert(format!("{host}:{}", port.unwrap_or(default_port)));
    }
    Ok(addresses.into_iter().collect())
}
