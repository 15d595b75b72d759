//! Who is served from other hosts without credentials.
//!
//! The ports enforce this for each connection. A peer port that would have to refuse all of its peers is an error at the start.

use std::net::{IpAddr, SocketAddr};

use super::super::Unauthenticated;
use super::super::parse::{Problem, problem};
use super::Reader;
use super::seeds::Seeds;

const FIX: &str = "create certificates with `outrigger certs` and add --peer-tls-dir; or keep all members on this host with a \
    loopback address in --listen-peer; or add --allow-unauthenticated=peers, so that anyone who reaches the port can join and receive \
    every key";

pub(super) fn read(reader: &mut Reader<'_>, listen_peer: SocketAddr, seeds: &Seeds) -> Unauthenticated {
    let default = Unauthenticated { clients: reader.layers.is_in_operators_pod(), peers: false };
    let allowed = reader.with("allow-unauthenticated", default, list);
    if !allowed.peers
        && reader.layers.get("peer-tls-dir").is_none()
        && let Some(flag) = flag_for_other_hosts(listen_peer.ip(), seeds)
    {
        reader.wrong(flag, problem("the peer port serves other hosts only with certificates", FIX));
    }
    allowed
}

fn list(text: &str) -> Result<Unauthenticated, Problem> {
    let mut allowed = Unauthenticated::default();
    if text == "none" {
        return Ok(allowed);
    }
    for item in text.split(',').map(str::trim) {
        match item {
            "clients" => allowed.clients = true,
            "peers" => allowed.peers = true,
            _ => {
                let fix = "write clients, peers, both with a comma between them, or none";
                return Err(problem(format!("{item:?} is neither clients nor peers"), fix));
            }
        }
    }
    Ok(allowed)
}

/// The flag which says that peers connect to an address other than loopback.
fn flag_for_other_hosts(listen: IpAddr, seeds: &Seeds) -> Option<&'static str> {
    let listen = listen.to_canonical();
    if !listen.is_unspecified() {
        return (!listen.is_loopback()).then_some("listen-peer");
    }
    if seeds.dns_name.as_ref().is_some_and(|dns| !is_loopback(&dns.name)) {
        return Some("peers-dns");
    }
    let mut hosts = seeds.listed.iter().filter_map(|address| address.rsplit_once(':'));
    hosts.any(|(host, _)| !is_loopback(host)).then_some("peers")
}

/// Names are not resolved here, so only `localhost` counts.
fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.map_or(host.eq_ignore_ascii_case("localhost"), |address| address.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, ConfigErrors, Layers, RunArgs, Unauthenticated};

    /// Loads `flag=value` pairs and `VARIABLE=value` pairs.
    fn load(flags: &'static str, variables: &str) -> Result<Config, ConfigErrors> {
        let pairs = "name=a data-dir=/d".split(' ').chain(flags.split_whitespace());
        let flags =
            pairs.map(|pair| pair.split_once('=').unwrap()).map(|(flag, value)| (flag, value.to_owned()));
        let environment = |name: &str| {
            variables.split(' ').find_map(|pair| Some(pair.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
        };
        Config::from_layers(&Layers::read(&RunArgs { flags: flags.collect(), file: None }, environment)?)
    }

    #[test]
    fn peers_on_other_hosts_need_certificates_or_the_flag() {
        for (flags, refused) in [
            ("found=true advertise-peer=host0:2380", None),
            ("peers=localhost,127.9.0.1:1,[::1]:2,[::ffff:127.0.0.1]:3", None),
            ("listen-peer=127.0.0.2:2380 peers-dns=orders", None),
            ("listen-peer=[::ffff:127.0.0.2]:2380 peers=host0", None),
            ("peers=host0 peer-tls-dir=/tls", None),
            ("peers=host0 allow-unauthenticated=clients,peers", None),
            ("peers=host0 allow-unauthenticated=clients", Some("--peers ")),
            ("peers=localhost,10.0.0.2", Some("--peers ")),
            ("listen-peer=0.0.0.0:2380 peers-dns=orders", Some("--peers-dns ")),
            ("listen-peer=10.0.0.1:2380", Some("--listen-peer ")),
            ("allow-unauthenticated=true", Some("--allow-unauthenticated ")),
        ] {
            let error = load(flags, "").err().map(|errors| errors.to_string());
            assert_eq!(error.is_some(), refused.is_some(), "{flags}: {error:?}");
            assert!(error.unwrap_or_default().starts_with(refused.unwrap_or_default()), "{flags}");
        }
    }

    #[test]
    fn only_the_flag_or_the_operators_pod_opens_the_client_port() {
        for (variables, clients) in [
            ("", false),
            ("OUTRIGGER_LISTEN_CLIENT=10.0.0.1:2379", false),
            ("OUTRIGGER_ALLOW_UNAUTHENTICATED=clients", true),
            ("KUBERNETES_SERVICE_HOST=10.96.0.1 POD_NAME=a", false),
            ("OUTRIGGER_PEER_TLS_DIR=/etc/outrigger/peer-tls", false),
            ("POD_NAME=a OUTRIGGER_PEER_TLS_DIR=/etc/outrigger/peer-tls", false),
            ("POD_NAME=a OUTRIGGER_PEER_TLS_NAME=a OUTRIGGER_PEER_TLS_DIR=/tls", false),
            ("POD_NAME=a OUTRIGGER_PEER_TLS_NAME=a OUTRIGGER_PEER_TLS_DIR=/etc/outrigger/peer-tls", true),
        ] {
            let allowed = load("", variables).unwrap().unauthenticated;
            assert_eq!(allowed, Unauthenticated { clients, peers: false }, "{variables}");
        }
    }
}
