//! From an endpoint's text to a connected client.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use outrigger_dial::{TlsError, admin_socket, ends_of};
use outrigger_proto::etcdserverpb::kv_client::KvClient;
use outrigger_proto::etcdserverpb::lease_client::LeaseClient;
use outrigger_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use outrigger_proto::etcdserverpb::watch_client::WatchClient;
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_proto::v1::{StatusRequest, StatusResponse};
use outrigger_settings::{CLIENT_PORT, PEER_PORT};
use outrigger_tls::{Ends, Expected, Source};
use tonic::Status;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::client_port::{self, ClientChannel, ClientPort, Token};
use crate::error::ConnectError;
use crate::failover;
use crate::options::Options;

/// The largest accepted answer, because a range over all keys may be large.
const MAX_ANSWER_BYTES: usize = 1 << 30;

/// The endpoints that the commands use, after they were checked.
#[derive(Clone, Debug)]
pub struct Endpoints {
    /// `None` if it cannot be derived from the other endpoint.
    client: Option<Vec<String>>,
    client_port: ClientPort,
    /// The admin socket, once it has taken the place of the client port.
    client_socket: OnceLock<PathBuf>,
    admin: Option<Admin>,
    /// The certificate for the admin port, if one was given.
    tls: Option<Source>,
    timeout: Duration,
}

/// Where the admin service is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Admin {
    /// The admin port of any of these members.
    Ports(Vec<String>),
    /// The admin socket.
    Socket(PathBuf),
}

/// A client, with its endpoint for the text of errors.
#[derive(Debug)]
pub struct Asked<C> {
    /// The client.
    pub client: C,
    /// The time for each response.
    pub within: Within,
    endpoint: String,
}

/// How long an answer may take, from the request to its end.
#[derive(Clone, Copy, Debug)]
pub struct Within(Duration);

impl Within {
    /// Waits for the whole answer, because tonic's own timeout covers only the headers.
    ///
    /// # Errors
    /// The member's error, or `DEADLINE_EXCEEDED`.
    pub async fn answer<T>(self, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let late = |_| Err(Status::deadline_exceeded(format!("no complete response within {:?}", self.0)));
        tokio::time::timeout(self.0, call).await.unwrap_or_else(late)
    }
}

impl<C> Asked<C> {
    /// A client whose responses may take `timeout`, and whose errors name `endpoint`.
    pub const fn new(client: C, timeout: Duration, endpoint: String) -> Self {
        Self { client, within: Within(timeout), endpoint }
    }

    /// The member's error with the endpoint's name.
    pub fn refused(&self, status: &Status) -> ConnectError {
        ConnectError::refused(&self.endpoint, status, true)
    }

    /// Waits for the response to a request that changes nothing.
    pub async fn read<T>(&self, call: impl Future<Output = Result<T, Status>>) -> Result<T, ConnectError> {
        self.within.answer(call).await.map_err(|status| self.refused_read(&status))
    }

    /// As [`Asked::refused`], for a call that changes nothing.
    pub fn refused_read(&self, status: &Status) -> ConnectError {
        ConnectError::refused(&self.endpoint, status, false)
    }
}

impl Endpoints {
    /// Checks the endpoints; if none is given, the admin socket in `data_dir` is used where it exists.
    ///
    /// # Errors
    /// `Invalid` for an invalid endpoint.
    pub fn new(args: &Options, data_dir: Option<&Path>) -> Result<Self, ConnectError> {
        let timeout = args.timeout;
        let (client, is_https) = client_ports("--endpoint", &args.endpoint)?;
        let named = args.admin_endpoint.as_deref().and_then(|text| text.strip_prefix("unix:"));
        let own = || data_dir.map(|dir| dir.join(admin_socket::NAME)).filter(|path| path.exists());
        let (socket, admin) = match (named, &args.admin_endpoint) {
            (Some(path), _) => (Some(PathBuf::from(path)), None),
            (None, None) if client.is_empty() => (own(), None),
            (None, text) => {
                (None, text.as_deref().map(|text| address("--admin-endpoint", text)).transpose()?)
            }
        };
        let admin = Vec::from_iter(admin);
        let ports = given_or_beside(&admin, &client, CLIENT_PORT, PEER_PORT);
        Ok(Self {
            admin: socket.map(Admin::Socket).or(ports.map(Admin::Ports)),
            client: given_or_beside(&client, &admin, PEER_PORT, CLIENT_PORT),
            client_port: ClientPort::new(args.client.clone(), is_https, timeout),
            client_socket: OnceLock::new(),
            tls: args.tls_dir.clone().map(|directory| Source { directory, name: args.tls_name.clone() }),
            timeout,
        })
    }

    /// Checks that the admin service is that of one member.
    ///
    /// # Errors
    /// `SeveralMembers` if the admin service may be that of several members.
    pub fn ensure_one_member(&self) -> Result<(), ConnectError> {
        match &self.admin {
            Some(Admin::Ports(addresses)) if addresses.len() > 1 => {
                Err(ConnectError::SeveralMembers(addresses.len()))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The same endpoints, for an admin request that may take this long even if `--timeout` is shorter.
    pub fn with_timeout(&self, at_least: Duration) -> Self {
        Self { timeout: self.timeout.max(at_least), ..self.clone() }
    }

    /// The same endpoints, for a caller that turns to another member after this time.
    pub fn with_timeout_at_most(&self, limit: Duration) -> Self {
        Self { timeout: self.timeout.min(limit), ..self.clone() }
    }

    /// Sends the later requests for the client port to the admin socket, where they need no user.
    ///
    /// Returns false, and changes nothing, if the options name a user or a certificate, or if no socket is in use and responds.
    pub async fn turn_to_socket(&self) -> bool {
        let Some(Admin::Socket(path)) = &self.admin else { return false };
        if self.client_port.has_credentials() || self.connect_socket(path).await.is_err() {
            return false;
        }
        self.client_socket.get_or_init(|| path.clone());
        true
    }

    /// The same endpoints, with both APIs on the admin socket in this data directory.
    pub fn on_socket(&self, data_dir: &Path) -> Self {
        let path = data_dir.join(admin_socket::NAME);
        Self { client_socket: path.clone().into(), admin: Some(Admin::Socket(path)), ..self.clone() }
    }

    /// Each client port by itself.
    pub fn each(&self) -> impl Iterator<Item = Self> {
        self.client.iter().flatten().map(|address| Self {
            client: Some(vec![address.clone()]),
            client_port: self.client_port.with_own_token(),
            ..self.clone()
        })
    }

    /// Another member of the same cluster, with the same credentials and TLS settings; `None` if the URL is invalid.
    pub fn at(&self, url: &str) -> Option<Self> {
        let address = host_port("--endpoint", url).ok()?;
        Some(Self {
            client: Some(vec![address]),
            client_port: self.client_port.with_own_token(),
            ..self.clone()
        })
    }

    /// Connects to the KV service.
    pub async fn kv(&self) -> Result<Asked<KvClient<ClientChannel>>, ConnectError> {
        let client = |channel| KvClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        self.client_port(client).await
    }

    /// Connects to the Watch service.
    pub async fn watch(&self) -> Result<Asked<WatchClient<ClientChannel>>, ConnectError> {
        let client = |channel| WatchClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        self.client_port(client).await
    }

    /// Connects to the Lease service.
    pub async fn lease(&self) -> Result<Asked<LeaseClient<ClientChannel>>, ConnectError> {
        let client = |channel| LeaseClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        self.client_port(client).await
    }

    /// Connects to the Maintenance service.
    pub async fn maintenance(&self) -> Result<Asked<MaintenanceClient<ClientChannel>>, ConnectError> {
        self.client_port(MaintenanceClient::new).await
    }

    /// Connects to the client port, and makes a client of the channel.
    pub async fn client_port<C>(
        &self,
        client: impl FnOnce(ClientChannel) -> C,
    ) -> Result<Asked<C>, ConnectError> {
        if let Some(path) = self.client_socket.get() {
            let client = client(ClientChannel::new(self.connect_socket(path).await?, Token::default()));
            return Ok(Asked {
                client,
                within: Within(self.timeout),
                endpoint: format!("unix:{}", path.display()),
            });
        }
        let addresses = named(self.client.as_ref(), "the client port", "--endpoint", "--admin-endpoint")?;
        let (address, channel) = self.client_port.connect(addresses).await?;
        Ok(Asked { client: client(channel), within: Within(self.timeout), endpoint: address.to_owned() })
    }

    /// Makes the next connection to the client port authenticate again.
    pub fn forget_token(&self) {
        self.client_port.forget_token();
    }

    /// What is wrong with TLS on the client port, if anything.
    pub async fn diagnose(&self) -> Option<ConnectError> {
        let each = self.client.as_ref()?.iter().map(|address| self.client_port.diagnose(address));
        futures::future::join_all(each).await.into_iter().flatten().next()
    }

    /// Connects to the admin service.
    pub async fn admin(&self) -> Result<Asked<AdminClient<Channel>>, ConnectError> {
        let admin = named(self.admin.as_ref(), "the admin port", "--admin-endpoint", "--endpoint")?;
        let (channel, endpoint) = match admin {
            Admin::Socket(path) => (self.connect_socket(path).await?, format!("unix:{}", path.display())),
            Admin::Ports(addresses) => {
                let open = |address| self.connect_port(address);
                let (address, channel) = failover::connect(addresses, self.timeout, open).await?;
                (channel, address.to_owned())
            }
        };
        Ok(Asked { client: AdminClient::new(channel), within: Within(self.timeout), endpoint })
    }

    /// Gets the status from the admin service.
    pub async fn status(&self) -> Result<StatusResponse, ConnectError> {
        let mut asked = self.admin().await?;
        let answer = asked.within.answer(asked.client.status(StatusRequest {})).await;
        Ok(answer.map_err(|status| asked.refused_read(&status))?.into_inner())
    }

    /// Connects to the admin port of one of several members; `within` is the time for each answer, in place of `--timeout`.
    pub async fn member(
        &self,
        address: &str,
        within: Option<Duration>,
    ) -> Result<Asked<AdminClient<Channel>>, ConnectError> {
        let Asked { client, within, endpoint } = self.member_channel(address, within).await?;
        Ok(Asked { client: AdminClient::new(client), within, endpoint })
    }

    /// As [`Self::member`], for any service of that port.
    pub async fn member_channel(
        &self,
        address: &str,
        within: Option<Duration>,
    ) -> Result<Asked<Channel>, ConnectError> {
        let channel = match &self.tls {
            Some(source) => self.connect_named(address, source).await?,
            None => self
                .dial(address, None)
                .await
                .map_err(|problem| ConnectError::Silent { endpoint: address.to_owned(), problem })?,
        };
        let within = Within(within.unwrap_or(self.timeout));
        Ok(Asked { client: channel, within, endpoint: address.to_owned() })
    }

    async fn connect_port(&self, address: &str) -> Result<Channel, ConnectError> {
        match &self.tls {
            Some(source) => self.connect_named(address, source).await,
            None => self.connect_plaintext(address).await,
        }
    }

    async fn connect_socket(&self, path: &Path) -> Result<Channel, ConnectError> {
        let to = path.to_path_buf();
        let connector = tower::service_fn(move |_: Uri| {
            let to = to.clone();
            async move { admin_socket::connect(&to).await.map(TokioIo::new) }
        });
        let endpoint = Endpoint::from_static("http://localhost").timeout(self.timeout);
        endpoint.connect_with_connector(connector).await.map_err(|source| ConnectError::Unreachable {
            endpoint: format!("unix:{}", path.display()),
            flag: "--admin-endpoint",
            source,
        })
    }

    /// Connects with a certificate, and accepts any member of its cluster.
    async fn connect_named(&self, address: &str, source: &Source) -> Result<Channel, ConnectError> {
        let directory = source.directory.clone();
        let unusable = |error: TlsError| ConnectError::Certificates { directory, source: Box::new(error) };
        let ends = ends_of(source).map_err(unusable)?;
        let refused = |problem: String| ConnectError::Unbelieved { endpoint: address.to_owned(), problem };
        self.dial(address, Some(&ends)).await.map_err(refused)
    }

    /// Connects to the first address that answers.
    async fn dial(&self, address: &str, ends: Option<&Ends>) -> Result<Channel, String> {
        let dialled = tokio::time::timeout(self.timeout, async {
            let mut last = "its name does not resolve".to_owned();
            let resolved = tokio::net::lookup_host(address).await.map_err(|error| error.to_string())?;
            for at in resolved {
                match outrigger_dial::connect(address, at, ends.map(|ends| (ends, Expected::AnyMember))).await
                {
                    Ok(channel) => return Ok(channel),
                    Err(error) => last = outrigger_text::error_chain(&error),
                }
            }
            Err(last)
        });
        dialled.await.unwrap_or_else(|_| Err("it did not respond in time".to_owned()))
    }

    async fn connect_plaintext(&self, address: &str) -> Result<Channel, ConnectError> {
        let unreachable = |source| ConnectError::Unreachable {
            endpoint: address.to_owned(),
            flag: "--admin-endpoint",
            source,
        };
        client_port::endpoint(address, self.timeout)
            .map_err(unreachable)?
            .connect()
            .await
            .map_err(unreachable)
    }
}

/// Takes the endpoints from the value of `ETCDCTL_ENDPOINTS`, unless a member is already named.
pub fn default_to_etcdctl(args: &mut Options, list: Option<&str>) -> Result<(), ConnectError> {
    let is_unnamed = args.endpoint.is_empty() && args.admin_endpoint.is_none();
    if let Some(list) = list.filter(|list| is_unnamed && !list.is_empty()) {
        args.endpoint = list.split(',').map(str::to_owned).collect();
        client_ports("ETCDCTL_ENDPOINTS", &args.endpoint)?;
    }
    Ok(())
}

/// The addresses of a list of endpoints, and whether their scheme, if they have one, is `https`.
fn client_ports(flag: &'static str, given: &[String]) -> Result<(Vec<String>, Option<bool>), ConnectError> {
    let addresses = given.iter().map(|text| host_port(flag, text.trim())).collect::<Result<_, _>>()?;
    let mut schemes =
        given.iter().map(|text| text.trim().split_once("://").map(|(scheme, _)| scheme == "https"));
    let is_https = schemes.next().flatten();
    if schemes.any(|other| other != is_https) {
        let problem = "use the same scheme for every endpoint".to_owned();
        return Err(ConnectError::Invalid { flag, given: given.join(","), problem });
    }
    Ok((addresses, is_https))
}

/// The `given` addresses, or else one [`beside`] each of the `other` port's.
fn given_or_beside(given: &[String], other: &[String], known: u16, wanted: u16) -> Option<Vec<String>> {
    match (given, other) {
        ([], []) => Some(vec![format!("127.0.0.1:{wanted}")]),
        ([], _) => other.iter().map(|named| beside(named, known, wanted)).collect(),
        _ => Some(given.to_vec()),
    }
}

/// The endpoint that was not given, derived from the one that was.
///
/// `known` is the default port of the given endpoint, and `wanted` that of the other. If the given port is one of them,
/// the other endpoint is on the same host; else it is unknown.
fn beside(named: &str, known: u16, wanted: u16) -> Option<String> {
    let (host, port) = named.rsplit_once(':')?;
    let port: u16 = port.parse().ok()?;
    (port == known || port == wanted).then(|| format!("{host}:{wanted}"))
}

/// # Errors
/// `UnknownPort` when the endpoint is unknown, because a guess could reach another member.
fn named<'a, T>(
    address: Option<&'a T>,
    what: &'static str,
    flag: &'static str,
    other: &'static str,
) -> Result<&'a T, ConnectError> {
    address.ok_or(ConnectError::UnknownPort { what, flag, other })
}

/// An admin port: `HOST:PORT`, with or without `http://`.
pub fn address(flag: &'static str, given: &str) -> Result<String, ConnectError> {
    if given.starts_with("https://") {
        let problem =
            "https:// is for the client port; write HOST:PORT, and pass --tls-dir for TLS on the admin port";
        return Err(ConnectError::Invalid { flag, given: given.to_owned(), problem: problem.to_owned() });
    }
    host_port(flag, given)
}

/// `HOST:PORT`, with or without `http://` or `https://`.
fn host_port(flag: &'static str, given: &str) -> Result<String, ConnectError> {
    const FIX: &str = "write HOST:PORT, as 127.0.0.1:2379";
    let usage = |problem: &str| ConnectError::Invalid {
        flag,
        given: given.to_owned(),
        problem: format!("{problem}; {FIX}"),
    };
    let rest = given.strip_prefix("http://").or_else(|| given.strip_prefix("https://"));
    let rest = rest.unwrap_or(given).trim_end_matches('/');
    let (host, port) =
        outrigger_settings::address::host_port(rest, FIX).map_err(|found| usage(&found.problem))?;
    let port = port.ok_or_else(|| usage("it has no port"))?;
    Ok(format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(text: &str) -> Vec<String> {
        text.split(',').map(str::to_owned).collect()
    }

    fn args(endpoint: Option<&str>, admin_endpoint: Option<&str>) -> Options {
        Options {
            endpoint: endpoint.map(list).unwrap_or_default(),
            admin_endpoint: admin_endpoint.map(Into::into),
            tls_dir: None,
            tls_name: "tls".into(),
            timeout: Duration::from_secs(1),
            client: <_>::default(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_that_does_not_end_is_late() {
        let within = Within(Duration::from_secs(1));
        let late = within.answer(std::future::pending::<Result<(), Status>>()).await;
        assert_eq!(late.unwrap_err().code(), tonic::Code::DeadlineExceeded);
        assert!(within.answer(std::future::ready(Ok(()))).await.is_ok());
    }

    #[test]
    fn the_socket_of_the_member_beside_is_asked_unless_another_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let own = folder.path().join(admin_socket::NAME);
        let asked = |endpoint, admin_endpoint| {
            let endpoints = Endpoints::new(&args(endpoint, admin_endpoint), Some(folder.path())).unwrap();
            (endpoints.client.unwrap().join(","), endpoints.admin.unwrap())
        };
        let port = |text: &str| Admin::Ports(list(text));
        let here = "127.0.0.1:2379".to_owned();
        assert_eq!(asked(None, None), (here.clone(), port("127.0.0.1:2380")), "there is no socket");
        std::fs::write(&own, "").unwrap();
        assert_eq!(asked(None, None), (here.clone(), Admin::Socket(own)));
        assert_eq!(asked(Some("a:2379"), None), ("a:2379".to_owned(), port("a:2380")));
        assert_eq!(asked(None, Some("a:2380")), ("a:2379".to_owned(), port("a:2380")));
        assert_eq!(asked(None, Some("unix:d/s")), (here, Admin::Socket("d/s".into())));
        assert_eq!(asked(Some("a:1"), Some("unix:/s")), ("a:1".to_owned(), Admin::Socket("/s".into())));
    }

    #[test]
    fn the_port_that_is_not_named_is_beside_the_one_that_is_or_must_be_named() {
        let table = [
            // --endpoint, --admin-endpoint, and the resulting endpoints for keys and for the admin service.
            (None, None, Some("127.0.0.1:2379"), Some("127.0.0.1:2380")),
            (Some("10.0.0.7:2379"), None, Some("10.0.0.7:2379"), Some("10.0.0.7:2380")),
            (Some("10.0.0.7:2380"), None, Some("10.0.0.7:2380"), Some("10.0.0.7:2380")),
            (Some("10.0.0.7:9000"), None, Some("10.0.0.7:9000"), None),
            (None, Some("[::1]:2380"), Some("[::1]:2379"), Some("[::1]:2380")),
            (None, Some("10.0.0.7:9001"), None, Some("10.0.0.7:9001")),
            (Some("a:1"), Some("b:2"), Some("a:1"), Some("b:2")),
            (Some("https://a:2379"), None, Some("a:2379"), Some("a:2380")),
            (Some("a:2379, b:2379"), None, Some("a:2379,b:2379"), Some("a:2380,b:2380")),
            (Some("a:2379,b:9000"), None, Some("a:2379,b:9000"), None),
        ];
        for (endpoint, admin_endpoint, client, admin) in table {
            let endpoints = Endpoints::new(&args(endpoint, admin_endpoint), None).unwrap();
            let admin = admin.map(|admin| Admin::Ports(list(admin)));
            let found = (endpoints.client, endpoints.admin);
            assert_eq!(found, (client.map(list), admin), "{endpoint:?} {admin_endpoint:?}");
        }
        let error = named::<String>(None, "the admin port", "--admin-endpoint", "--endpoint").unwrap_err();
        assert!(error.is_usage() && error.to_string().contains("pass --admin-endpoint"), "{error}");
    }

    #[test]
    fn the_variable_of_etcdctl_applies_only_if_no_member_is_named() {
        for (endpoint, admin_endpoint, variable, expected) in [
            (None, None, "a:1,b:1", "a:1,b:1"),
            (None, None, "", ""),
            (Some("c:1"), None, "invalid", "c:1"),
            (None, Some("c:2"), "a:1", ""),
        ] {
            let mut args = args(endpoint, admin_endpoint);
            default_to_etcdctl(&mut args, Some(variable)).unwrap();
            assert_eq!(args.endpoint.join(","), expected);
        }
        for invalid in ["a", "a:1,", "https://a:1,http://b:1", "https://a:1,b:1"] {
            let error = default_to_etcdctl(&mut args(None, None), Some(invalid)).unwrap_err();
            assert!(error.to_string().starts_with("ETCDCTL_ENDPOINTS "), "{error}");
        }
    }

    #[test]
    fn an_endpoint_is_a_host_and_a_port_with_or_without_a_scheme() {
        for (given, address_is) in [
            ("127.0.0.1:2379", Some("127.0.0.1:2379")),
            ("http://orders-0.peers:2379/", Some("orders-0.peers:2379")),
            ("[::1]:2379", Some("[::1]:2379")),
            ("https://orders-0:2379", None),
            ("orders-0", None),
            ("orders-0:0", None),
            ("0.0.0.0:2379", None),
            ("", None),
        ] {
            assert_eq!(address("--admin-endpoint", given).ok().as_deref(), address_is, "{given}");
        }
    }
}
