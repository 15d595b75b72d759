//! The settings of the client port's JSON API, under etcd's names.

use super::super::parse::{self, Problem, problem};
use super::Reader;
use crate::api::etcd::GatewaySettings;

pub(super) fn read(reader: &mut Reader<'_>) -> GatewaySettings {
    GatewaySettings {
        is_disabled: !reader.with("enable-grpc-gateway", true, parse::switch),
        origins: reader.with("cors", Vec::new(), |text| items(text).map(origin).collect()),
        hosts: reader.with("host-whitelist", Vec::new(), hosts),
    }
}

fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// An origin as browsers send it: in lower case, without a trailing slash or a default port (RFC 6454 §6.2).
fn origin(text: &str) -> Result<String, Problem> {
    if text == "*" {
        return Ok(text.to_owned());
    }
    let origin = text.trim_end_matches('/').to_ascii_lowercase();
    let parts = origin.split_once("://").filter(|(scheme, host)| {
        !scheme.is_empty() && !host.is_empty() && !host.contains(['/', '*', '?', '#', '@', ' '])
    });
    let default_port = match parts {
        Some(("http", _)) => ":80",
        Some(("https", _)) => ":443",
        Some(_) => "",
        None => {
            let fix = "write SCHEME://HOST[:PORT] without a path or wildcard, such as https://admin.example.com, or * for all";
            return Err(problem(format!("{text:?} is not an origin"), fix));
        }
    };
    Ok(origin.strip_suffix(default_port).unwrap_or(&origin).to_owned())
}

fn hosts(text: &str) -> Result<Vec<String>, Problem> {
    if items(text).any(|item| item == "*") {
        return Ok(Vec::new());
    }
    let host = |item: &str| {
        let host = item.trim_start_matches('[').trim_end_matches(']');
        if host.parse::<std::net::IpAddr>().is_err() && parse::dns_name(host).is_err() {
            let fix = "write names without a scheme or port, such as localhost,orders-client, or * for all";
            return Err(problem(format!("{item:?} is not a host name or IP address"), fix));
        }
        Ok(host.to_owned())
    };
    items(text).map(host).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_stored_as_browsers_send_it() {
        for (text, expected) in [
            ("*", Some("*")),
            ("https://Admin.Example.com:443/", Some("https://admin.example.com")),
            ("http://localhost:8080", Some("http://localhost:8080")),
            ("chrome-extension://abc", Some("chrome-extension://abc")),
            ("admin.example.com", None),
            ("null", None),
            ("https://*.example.com", None),
            ("https://example.com/ui", None),
        ] {
            assert_eq!(origin(text).ok().as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn a_host_has_no_port_and_a_star_allows_all() {
        assert_eq!(hosts("localhost, [::1],10.0.0.7,").ok().unwrap(), ["localhost", "::1", "10.0.0.7"]);
        assert!(hosts("localhost,*").ok().unwrap().is_empty());
        assert!(hosts("localhost:2379").is_err());
    }
}
