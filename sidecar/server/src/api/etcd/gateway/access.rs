//! Keeps web pages out, unless `--cors` lists their origin.
//!
//! CORS headers alone protect nothing here. A form can post JSON without a preflight, and after DNS rebinding a page has
//! the same origin as the member. But browsers add `Origin` to every POST and pages cannot remove it, so the request itself is refused.

use tonic::Status;
use tonic::codegen::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST, ORIGIN,
    VARY,
};
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderMap, HeaderValue, StatusCode, Version};

use super::reply::Reply;
use crate::api::etcd::settings::GatewaySettings;

/// Checks a request's `Host` and `Origin`. Returns the origin that the response must allow, if any.
///
/// # Errors
/// The refusal.
pub(super) fn check(
    settings: &GatewaySettings,
    head: &Parts,
    is_tls: bool,
) -> Result<Option<HeaderValue>, Reply> {
    // Browsers use HTTP/2 only with TLS, where the certificate limits the names.
    if !settings.hosts.is_empty() && !is_tls && head.version != Version::HTTP_2 {
        let host = host_name(head.headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default());
        if !settings.hosts.iter().any(|listed| listed.eq_ignore_ascii_case(host)) {
            let text = format!("the host {host:?} is not allowed: add it to --host-whitelist, or use TLS\n");
            return Err(Reply::text(StatusCode::MISDIRECTED_REQUEST, text));
        }
    }
    if settings.origins.iter().any(|listed| listed == "*") {
        return Ok(Some(HeaderValue::from_static("*")));
    }
    match head.headers.get(ORIGIN) {
        Some(origin) if settings.origins.iter().any(|listed| origin == listed) => Ok(Some(origin.clone())),
        Some(origin) => {
            let text = format!("requests from the web origin {origin:?} are not allowed: add it to --cors");
            Err(Status::permission_denied(text).into())
        }
        // `none` is an address that the user typed. `Sec-Fetch-Mode` is no sign of a browser: Node.js sends it too.
        None if head.headers.get("sec-fetch-site").is_some_and(|site| site != "none") => {
            Err(Status::permission_denied(
                "requests from web pages are not allowed unless --cors lists their origin",
            )
            .into())
        }
        None => Ok(None),
    }
}

/// Adds etcd's CORS headers.
pub(super) fn allow(origin: HeaderValue, headers: &mut HeaderMap) {
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"));
    headers.insert(
        ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static("accept, content-type, authorization"),
    );
    headers.insert(VARY, HeaderValue::from_static("Origin"));
}

/// A `Host` header without its port, and without the brackets of an IPv6 address.
fn host_name(header: &str) -> &str {
    match header.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, _)) => address,
        None => header.split_once(':').map_or(header, |(name, _)| name),
    }
}

#[cfg(test)]
mod tests {
    use tonic::codegen::http::Request;

    use super::*;

    fn status(settings: &GatewaySettings, headers: &[(&str, &str)], is_tls: bool) -> u16 {
        let request =
            headers.iter().fold(Request::builder(), |request, (name, value)| request.header(*name, *value));
        let (head, ()) = request.body(()).unwrap().into_parts();
        check(settings, &head, is_tls).map_or_else(|refusal| refusal.send(None).status().as_u16(), |_| 200)
    }

    #[test]
    fn a_web_page_is_served_only_if_its_origin_is_listed() {
        let listing =
            |origin: &str| GatewaySettings { origins: vec![origin.to_owned()], ..Default::default() };
        let settings = [GatewaySettings::default(), listing("https://ui.example"), listing("*")];
        type Headers = &'static [(&'static str, &'static str)];
        let table: [(Headers, [u16; 3]); 8] = [
            (&[], [200, 200, 200]),
            (&[("sec-fetch-mode", "cors")], [200, 200, 200]),
            (&[("sec-fetch-site", "none")], [200, 200, 200]),
            (&[("origin", "https://ui.example"), ("sec-fetch-site", "cross-site")], [403, 200, 200]),
            (&[("origin", "https://ui.example.net")], [403, 403, 200]),
            (&[("origin", "null")], [403, 403, 200]),
            (&[("origin", "http://rebound.example:2379"), ("host", "rebound.example:2379")], [403, 403, 200]),
            (&[("sec-fetch-site", "same-origin")], [403, 403, 200]),
        ];
        for (headers, expected) in table {
            assert_eq!(
                settings.each_ref().map(|settings| status(settings, headers, true)),
                expected,
                "{headers:?}"
            );
        }
    }

    #[test]
    fn the_host_whitelist_applies_to_plaintext() {
        let settings =
            GatewaySettings { hosts: vec!["localhost".into(), "::1".into()], ..Default::default() };
        for (host, expected) in
            [("LocalHost:2379", 200), ("localhost", 200), ("[::1]:2379", 200), ("localhost.example", 421)]
        {
            assert_eq!(status(&settings, &[("host", host)], false), expected, "{host}");
            assert_eq!(status(&settings, &[("host", host)], true), 200, "{host}");
        }
    }
}
