//! Who may do what under `/cluster` on the HTTP port.
//!
//! The port does not authenticate callers, and an address proves nothing: a service mesh's proxy, `hostNetwork` and
//! `kubectl port-forward` all connect from loopback. So changes need a token. Reads need it only from other hosts, which may
//! read the status if `--allow-unauthenticated` lists `clients`. A web page may not read through a visitor's browser by DNS rebinding: its requests
//! have a foreign name in their `Host` header.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::LazyLock;

use axum::extract::{Request, State};
use axum::http::{Extensions, HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use subtle::ConstantTimeEq as _;

use super::{Shared, failure};
use crate::api::Identity;
use crate::net::listener::{Accepted, Requests};
use crate::net::tls::RefusalLog;

/// The shortest token that is accepted; a shorter one could be guessed.
const MIN_TOKEN_BYTES: usize = 16;

const OTHER_HOST: &str = "other hosts may read /cluster only with the token of --http-token-file: connect to a loopback address, or send \
    the header `Authorization: Bearer TOKEN`; --allow-unauthenticated=clients opens the status, but not the metadata";

static REFUSED_READS: LazyLock<RefusalLog> =
    LazyLock::new(|| RefusalLog::new("a read on the HTTP port was refused"));

/// What requests under `/cluster` need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpAccess {
    /// The file with the token that allows changes; without a file, no change is allowed.
    pub token_file: Option<PathBuf>,
    /// The admin socket, which needs no token: refusals refer to it.
    pub socket: PathBuf,
    /// Whether other hosts may read the status without the token.
    pub other_hosts_may_read: bool,
}

/// Lets a request through, or says what to do instead.
pub(super) async fn check(State(shared): State<Shared>, request: Request, next: Next) -> Response {
    let context = &shared.context;
    if let Some(host) = foreign_host(&context.identity, request.headers()) {
        let text = format!(
            "this member is not {host}: ask it by its IP address, as localhost, or as {}",
            host_of(&context.identity.peer_address)
        );
        return failure(StatusCode::MISDIRECTED_REQUEST, &text);
    }
    if matches!(*request.method(), Method::GET | Method::HEAD) {
        // The metadata values are users' data, which no access scope and no authentication protects on this port.
        let is_open = context.access.other_hosts_may_read && request.uri().path() == "/cluster";
        if let Some(from) = other_host(request.extensions())
            && !is_open
            && context.access.allow(request.headers()).await.is_err()
        {
            REFUSED_READS.refused(from, &OTHER_HOST);
            return failure(StatusCode::FORBIDDEN, OTHER_HOST);
        }
        return next.run(request).await;
    }
    match context.access.allow(request.headers()).await {
        Ok(()) => next.run(request).await,
        Err(refused) => refused.into_response(request.method(), request.uri().path(), &context.access),
    }
}

/// The source of a request whose connection does not go to a loopback address. `None` on the admin socket.
pub(super) fn other_host(request: &Extensions) -> Option<SocketAddr> {
    request
        .get::<Accepted<Requests>>()
        .filter(|connection| !connection.to_loopback)
        .map(|connection| connection.from)
}

/// Why a change is refused.
#[derive(Debug)]
enum Refused {
    /// Changes are not taken on this port at all.
    NoTokens,
    /// The request has no token, or a wrong one.
    WrongToken,
    /// The member's own token cannot be used.
    Unusable(String),
}

impl Refused {
    fn into_response(self, method: &Method, path: &str, access: &HttpAccess) -> Response {
        let socket = access.socket.display();
        let instead = format!(
            "use the member's own commands in its container, as `kubectl exec POD -c outrigger-sidecar -- /outrigger member` \
             or `… metadata`, or `curl --unix-socket {socket} -X {method} http://localhost{path}`"
        );
        match self {
            Self::NoTokens => {
                let text = format!(
                    "changes are not accepted on this unauthenticated port: {instead}; --http-token-file allows them here"
                );
                failure(StatusCode::FORBIDDEN, &text)
            }
            Self::Unusable(problem) => {
                let file = access.token_file.as_deref().unwrap_or(&access.socket).display();
                tracing::warn!(%file, problem, "a change over HTTP was refused: the token cannot be used");
                let text = format!("the member's --http-token-file cannot be used: {problem}; {instead}");
                failure(StatusCode::FORBIDDEN, &text)
            }
            Self::WrongToken => {
                let text = format!(
                    "changes on this port need the header `Authorization: Bearer TOKEN` with the token of --http-token-file; or {instead}"
                );
                let challenge = [(header::WWW_AUTHENTICATE, "Bearer")];
                (challenge, failure(StatusCode::UNAUTHORIZED, &text)).into_response()
            }
        }
    }
}

impl HttpAccess {
    /// Checks the request's token.
    ///
    /// The file is read for each request, because a mounted Secret may change while the member runs.
    async fn allow(&self, headers: &HeaderMap) -> Result<(), Refused> {
        let file = self.token_file.as_ref().ok_or(Refused::NoTokens)?;
        let given = headers.get(header::AUTHORIZATION).and_then(|given| given.as_bytes().split_at_checked(7));
        let Some((scheme, given)) = given else { return Err(Refused::WrongToken) };
        if !scheme.eq_ignore_ascii_case(b"bearer ") {
            return Err(Refused::WrongToken);
        }
        let token =
            tokio::fs::read(file).await.map_err(|error: io::Error| Refused::Unusable(error.to_string()))?;
        let token = token.trim_ascii();
        if token.len() < MIN_TOKEN_BYTES {
            return Err(Refused::Unusable(format!("it has fewer than {MIN_TOKEN_BYTES} bytes")));
        }
        if bool::from(token.ct_eq(given.trim_ascii())) { Ok(()) } else { Err(Refused::WrongToken) }
    }
}

/// The request's `Host`, if it is not this member.
///
/// A request without that header is accepted, because every browser sends it.
fn foreign_host<'a>(identity: &Identity, headers: &'a HeaderMap) -> Option<&'a str> {
    let given = headers.get(header::HOST)?;
    let Ok(given) = given.to_str() else { return Some("what its Host header says") };
    let host = given.rsplit_once(':').filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()));
    let host = host.map_or(given, |(host, _)| host);
    let is_own = is_address(host) || is_localhost(host) || is_name_of(identity, host);
    (!is_own).then_some(given)
}

/// `HOST:PORT` without its port.
fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Whether the host is an IP address, which needs no DNS and cannot be rebound.
fn is_address(host: &str) -> bool {
    host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().is_ok()
}

fn is_localhost(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
}

/// Whether the host is the member's name or host name, which may be shortened as DNS search paths allow:
/// `orders-0.orders-peers`.
fn is_name_of(identity: &Identity, host: &str) -> bool {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let peer = host_of(&identity.peer_address);
    let client = host_of(identity.client_url.split_once("://").map_or("", |(_, rest)| rest));
    !host.is_empty()
        && [identity.name.as_str(), peer, client].iter().any(|own| {
            let own = own.to_ascii_lowercase();
            own.strip_prefix(&host).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::testing;

    #[test]
    fn a_name_that_is_not_the_members_is_foreign() {
        let identity = Identity {
            peer_address: "orders-0.orders-peers.shop.svc.cluster.local:2380".into(),
            ..(*testing::identity()).clone()
        };
        for (host, is_foreign) in [
            ("127.0.0.1:2381", false),
            ("10.0.0.7", false),
            ("[::1]:2381", false),
            ("[::ffff:127.0.0.1]:2381", false),
            ("localhost:2381", false),
            ("orders-0", false),
            ("Orders-0.orders-peers.shop.svc:2381", false),
            ("orders-0.orders-peers.shop.svc.cluster.local.:2381", false),
            ("orders-0.evil.example:2381", true),
            ("orders:2381", true),
            ("evil.example", true),
            ("127.0.0.1.evil.example:2381", true),
            ("", true),
            (":2381", true),
        ] {
            let headers = HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]);
            assert_eq!(foreign_host(&identity, &headers).is_some(), is_foreign, "{host}");
        }
        assert_eq!(foreign_host(&identity, &HeaderMap::new()), None);
    }
}
