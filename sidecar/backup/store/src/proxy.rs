//! Chooses a proxy from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, by the conventions of Go programs such as kubectl.
//!
//! hyper-util's `Matcher` does not fit. It knows neither ports nor `*.` in `NO_PROXY`, applies `*` only to names, and connects directly if the
//! proxy's URL is invalid.

use std::net::IpAddr;

use http::{HeaderValue, Uri};
use ipnet::IpNet;
use percent_encoding::percent_decode_str;

use crate::{StoreError, url};

/// The proxy settings of the environment. The default is no proxy.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Proxies {
    pub(crate) https: Option<String>,
    pub(crate) http: Option<String>,
    pub(crate) no_proxy: String,
    pub(crate) skips_loopback: bool,
}

impl std::fmt::Debug for Proxies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The URLs may contain passwords.
        f.debug_struct("Proxies").field("no_proxy", &self.no_proxy).finish_non_exhaustive()
    }
}

/// An HTTP proxy.
#[derive(Clone, Debug)]
pub(crate) struct Proxy {
    /// Without the user and password.
    pub(crate) url: Uri,
    pub(crate) authorization: Option<HeaderValue>,
}

impl Proxies {
    /// Reads the variables, in upper or lower case.
    #[must_use]
    pub fn from_env(variable: impl Fn(&str) -> Option<String>) -> Self {
        let trimmed = |name: &str| Some(variable(name)?.trim().to_owned()).filter(|value| !value.is_empty());
        let given = |name: &str| trimmed(name).or_else(|| trimmed(&name.to_ascii_lowercase()));
        let no_proxy = given("NO_PROXY").unwrap_or_default();
        Self { https: given("HTTPS_PROXY"), http: given("HTTP_PROXY"), no_proxy, skips_loopback: true }
    }

    /// The proxy for a server. A variable is validated only if it applies.
    pub(crate) fn for_url(&self, to: &Uri) -> Result<Option<Proxy>, StoreError> {
        let is_direct = (self.skips_loopback && url::is_loopback(to))
            || self.no_proxy.split(',').any(|entry| matches(entry.trim(), to));
        let (name, value) =
            if url::is_tls(to) { ("HTTPS_PROXY", &self.https) } else { ("HTTP_PROXY", &self.http) };
        value.as_deref().filter(|_| !is_direct).map(|value| Proxy::parse(name, value)).transpose()
    }
}

impl Proxy {
    fn parse(name: &str, value: &str) -> Result<Self, StoreError> {
        let (scheme, rest) = value.split_once("://").unwrap_or(("http", value));
        let (user, address) =
            rest.rsplit_once('@').map_or((None, rest), |(user, address)| (Some(user), address));
        let authorization = user.and_then(|user| {
            let mut pair: Vec<u8> = percent_decode_str(user).collect();
            pair.extend((!user.contains(':')).then_some(b':'));
            let mut header =
                HeaderValue::try_from(format!("Basic {}", data_encoding::BASE64.encode(&pair))).ok()?;
            header.set_sensitive(true);
            Some(header)
        });
        Ok(Self { url: url::parse(name, &format!("{scheme}://{address}"))?, authorization })
    }
}

/// Whether an entry of `NO_PROXY` covers a server.
fn matches(entry: &str, to: &Uri) -> bool {
    let host = url::host(to).to_ascii_lowercase();
    let address = host.parse::<IpAddr>().ok();
    if let Ok(network) = entry.parse::<IpNet>() {
        return address.is_some_and(|address| network.contains(&address));
    }
    let name = match entry.rsplit_once(':') {
        Some((name, port)) if entry.parse::<IpAddr>().is_err() && !entry.ends_with(']') => {
            if port.parse() != Ok(url::port(to)) {
                return false;
            }
            name
        }
        Some(_) | None => entry,
    };
    let name = name.trim_matches(['[', ']']).to_ascii_lowercase();
    if name == "*" {
        return true;
    }
    if address.is_some() {
        return name.parse().ok() == address;
    }
    // With a leading dot, only subdomains match.
    match name.trim_start_matches('*') {
        "" => false,
        suffix if suffix.starts_with('.') => host.ends_with(suffix),
        domain => host == domain || host.ends_with(&format!(".{domain}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy(variables: &[(&str, &str)], to: &str) -> Result<Option<Proxy>, StoreError> {
        let variable =
            |name: &str| variables.iter().find(|(set, _)| *set == name).map(|(_, value)| (*value).to_owned());
        Proxies::from_env(variable).for_url(&to.parse().unwrap())
    }

    #[test]
    fn no_proxy_takes_domains_addresses_networks_and_ports() {
        for (no_proxy, to, is_direct) in [
            ("", "https://s3.example", false),
            ("", "https://localhost:9000", true),
            ("", "https://127.3.2.1", true),
            ("*", "https://10.0.0.1", true),
            ("a.test, S3.example,", "https://bucket.s3.example", true),
            ("s3.example", "https://s3.example", true),
            ("s3.example", "https://mys3.example", false),
            (".s3.example", "https://s3.example", false),
            ("*.s3.example", "https://bucket.s3.example", true),
            ("s3.example:443", "https://s3.example", true),
            ("s3.example:9000", "https://s3.example", false),
            ("10.0.0.0/8", "https://10.1.2.3:9000", true),
            ("10.0.0.0/8,2.3", "https://11.1.2.3", false),
            ("fd00::1", "https://[fd00::1]:9000", true),
            ("[fd00::1]:9000", "https://[fd00::1]:9000", true),
        ] {
            let found = proxy(&[("HTTPS_PROXY", "proxy.example:3128"), ("no_proxy", no_proxy)], to).unwrap();
            assert_eq!(found.is_none(), is_direct, "{no_proxy:?} for {to}");
        }
    }

    #[test]
    fn a_proxy_is_chosen_by_scheme_and_its_password_is_never_shown() {
        let variables =
            [("https_proxy", "http://me:p%40ss@one.example:3128/\n"), ("HTTP_PROXY", "two.example")];
        let found = proxy(&variables, "https://s3.example").unwrap().unwrap();
        assert_eq!(found.url, "http://one.example:3128/");
        assert_eq!(found.authorization.unwrap(), "Basic bWU6cEBzcw==");
        assert_eq!(proxy(&variables, "http://s3.example").unwrap().unwrap().url, "http://two.example/");
        for invalid in ["socks5://me:secret@one.example", "http://me:secret@", "http://me:secret"] {
            let error = proxy(&[("HTTPS_PROXY", invalid)], "https://s3.example").unwrap_err().to_string();
            assert!(error.contains("HTTPS_PROXY is invalid") && !error.contains("secret"), "{error}");
        }
    }
}
