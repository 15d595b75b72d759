//! Names in `/etc/hosts`.
//!
//! hickory reads that file only once, and still waits for a DNS server for the search domains and the other address family.

use std::collections::BTreeSet;
use std::net::IpAddr;

/// The addresses of `host`, sorted. A file that cannot be read has none.
pub(super) async fn lookup(host: &str) -> Vec<IpAddr> {
    let file = tokio::fs::read("/etc/hosts").await.unwrap_or_default();
    addresses(&String::from_utf8_lossy(&file), host)
}

fn addresses(file: &str, host: &str) -> Vec<IpAddr> {
    let host = host.trim_end_matches('.');
    let found = file.lines().filter_map(|line| {
        let mut fields = line.split('#').next()?.split_whitespace();
        let address = fields.next()?.parse::<IpAddr>().ok()?;
        fields.any(|name| name.trim_end_matches('.').eq_ignore_ascii_case(host)).then_some(address)
    });
    found.collect::<BTreeSet<_>>().into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_the_addresses_of_all_its_lines() {
        let file = "fd00::1 peers.\n10.0.0.2\tb PEERS\n\n10.0.0.2 peers\n10.0.0.3 c # peers\nbad peers\n10.0.0.4 peers2";
        let found: Vec<String> = addresses(file, "peers").iter().map(ToString::to_string).collect();
        assert_eq!(found, ["10.0.0.2", "fd00::1"]);
        assert!(addresses(file, "d").is_empty());
    }
}
