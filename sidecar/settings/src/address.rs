//! The syntax of host names and ports, in the flags of a member and of a command.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use crate::parse::{Problem, problem};

/// A name of DNS: labels of letters, digits, dashes (and underscores, which services use), at most 253 bytes.
///
/// # Errors
/// What is wrong with the text.
pub fn dns_name(text: &str) -> Result<String, Problem> {
    const FIX: &str = "write a DNS name, as orders-0.orders-peers.shop.svc";
    let name = text.strip_suffix('.').unwrap_or(text);
    if name.is_empty() || name.len() > 253 {
        return Err(problem(format!("it has {} bytes where 1 to 253 are allowed", name.len()), FIX));
    }
    for label in name.split('.') {
        let fits = (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
            && !label.starts_with('-')
            && !label.ends_with('-');
        if !fits {
            return Err(problem(format!("its label {label:?} is not a valid DNS label"), FIX));
        }
    }
    Ok(text.to_owned())
}

/// A host (a DNS name or an IP, IPv6 in brackets) and its port, if it has one.
///
/// # Errors
/// What is wrong with the text, and `fix`.
pub fn host_port(text: &str, fix: &str) -> Result<(String, Option<u16>), Problem> {
    if let Ok(address) = text.parse::<SocketAddr>() {
        check_reachable(address.ip(), fix)?;
        let host = text.rsplit_once(':').map_or(text, |(host, _)| host);
        return Ok((host.to_owned(), Some(nonzero(address.port(), fix)?)));
    }
    if text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).is_some_and(is_ipv6) {
        return Ok((text.to_owned(), None));
    }
    let (host, port) = match text.rsplit_once(':') {
        // The last group may be meant as a port: the text is ambiguous.
        Some((host, port)) if is_ipv6(host) => {
            return Err(problem(format!("an IPv6 address needs brackets: [{host}]:{port}"), fix));
        }
        Some(_) if is_ipv6(text) => {
            return Err(problem(format!("an IPv6 address needs brackets: [{text}]:PORT"), fix));
        }
        Some((host, port)) => {
            let port =
                port.parse().map_err(|_| problem(format!("invalid port {port:?}: expected 1-65535"), fix))?;
            (host, Some(nonzero(port, fix)?))
        }
        None => (text, None),
    };
    if let Ok(ip) = host.parse::<IpAddr>() {
        check_reachable(ip, fix)?;
        return Ok((host.to_owned(), port));
    }
    let host = dns_name(host).map_err(|found| problem(found.problem, fix))?;
    Ok((host, port))
}

fn is_ipv6(text: &str) -> bool {
    text.parse::<Ipv6Addr>().is_ok()
}

fn nonzero(port: u16, fix: &str) -> Result<u16, Problem> {
    if port == 0 { Err(problem("port 0 cannot be reached", fix)) } else { Ok(port) }
}

fn check_reachable(ip: IpAddr, fix: &str) -> Result<(), Problem> {
    if ip.to_canonical().is_unspecified() {
        Err(problem(format!("{ip} is not a reachable address"), fix))
    } else {
        Ok(())
    }
}
