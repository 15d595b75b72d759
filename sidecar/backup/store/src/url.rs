//! The URLs of servers.

use std::net::IpAddr;

use http::Uri;

use crate::StoreError;

/// The regional endpoint of an AWS service.
pub(crate) fn aws(service: &str, region: &str) -> String {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    format!("https://{service}.{region}.{domain}")
}

/// Parses an HTTP or HTTPS URL without a user. The error does not repeat it, because it may contain a password.
pub(crate) fn parse(setting: &str, text: &str) -> Result<Uri, StoreError> {
    let is_valid = |url: &Uri| {
        let has_host = url.authority().is_some_and(|authority| {
            let port = authority.as_str().strip_prefix(authority.host());
            !authority.host().is_empty()
                && (port == Some("") || (port.is_some() && authority.port().is_some()))
        });
        has_host && matches!(url.scheme_str(), Some("http" | "https"))
    };
    let invalid = || {
        StoreError::Settings(format!(
            "{setting} is invalid: expected http://HOST[:PORT] or https://HOST[:PORT]"
        ))
    };
    text.parse().ok().filter(is_valid).ok_or_else(invalid)
}

pub(crate) fn is_tls(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

/// The host, without the brackets around an IPv6 address.
pub(crate) fn host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

pub(crate) fn port(url: &Uri) -> u16 {
    url.port_u16().unwrap_or(if is_tls(url) { 443 } else { 80 })
}

pub(crate) fn is_loopback(url: &Uri) -> bool {
    let host = host(url);
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn china_has_its_own_endpoints() {
        assert_eq!(aws("sts", "eu-central-1"), "https://sts.eu-central-1.amazonaws.com");
        assert_eq!(aws("sts", "cn-north-1"), "https://sts.cn-north-1.amazonaws.com.cn");
    }
}
