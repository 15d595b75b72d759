//! From an endpoint's text to a connected client.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use outrigger_proto::etcdserverpb::kv_client::KvClient;
use outrigger_proto::etcdserverpb::lease_client::LeaseClient;
use outrigger_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use outrigger_proto::etcdserverpb::watch_client::WatchClient;
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_server::config;
use outrigger_server::net::admin_socket;
use outrigger_server::net::tls::{PeerTls, TlsError};
use outrigger_server::runtime::transport::dial;
use outrigger_settings::{CLIENT_PORT, PEER_PORT, parse};
use outrigger_tls::{Ends, Expected, Source};
use tonic::Status;
use tonic::transport::{Channel, Endpoint, Uri};

use super::args::endpoints::EndpointArgs;
use super::client_port::{self, ClientChannel, ClientPort, Token};
use super::error::CliError;
use super::failover;
use super::output::note;

/// The largest accepted answer, because a range over all keys may be large.
const MAX_ANSWER_BYTES: usize = 1 << 30;

/// The endpoints that the commands use, after they were checked.
#[derive(Clone, Debug)]
pub(super) struct Endpoints {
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
pub(super) struct Asked<C> {
    pub(super) client: C,
    pub(super) within: Within,
    endpoint: String,
}

/// How long an answer may take, from the request to its end.
#[derive(Clone, Copy, Debug)]
pub(super) struct Within(Duration);

impl Within {
    /// Waits for the whole answer, because tonic's own timeout covers only the headers.
    ///
    /// # Errors
    /// The member's error, or `DEADLINE_EXCEEDED`.
    pub(super) async fn answer<T>(self, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let late = |_| Err(Status::deadline_exceeded(format!("no complete response within {:?}", self.0)));
        tokio::time::timeout(self.0, call).await.unwrap_or_else(late)
    }
}

impl<C> Asked<C> {
    /// The member's error with the endpoint's name.
    pub(super) fn refused(&self, status: &Status) -> CliError {
        CliError::refused(&self.endpoint, status, true)
    }

    /// Waits for the response to a request that changes nothing.
    pub(super) async fn read<T>(&self, call: impl Future<Output = Result<T, Status>>) -> Result<T, CliError> {
        self.within.answer(call).await.map_err(|status| self.refused_read(&status))
    }

    /// As [`Asked::refused`], for a call that changes nothing.
    pub(super) fn refused_read(&self, status: &Status) -> CliError {
        CliError::refused(&self.endpoint, status, false)
    }
}

impl Endpoints {
    /// Checks the endpoints; if none is given, the admin socket in `data_dir` is used where it exists.
    ///
    /// # Errors
    /// `Usage` for an invalid timeout or endpoint.
    pub(super) fn new(args: &EndpointArgs, data_dir: Option<&Path>) -> Result<Self, CliError> {
        let timeout = parse::duration(&args.timeout).map_err(|found| {
            CliError::Usage(format!("--timeout {:?}: {}; {}", args.timeout, found.problem, found.fix))
        })?;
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

    /// # Errors
    /// `Usage` if the admin service may be that of several members.
    pub(super) fn ensure_one_member(&self) -> Result<(), CliError> {
        match &self.admin {
            Some(Admin::Ports(addresses)) if addresses.len() > 1 => Err(CliError::Usage(format!(
                "this command acts on one member, but --endpoint lists {}: name only one",
                addresses.len()
            ))),
            Some(_) | None => Ok(()),
        }
    }

    /// The same endpoints, for an admin request that may take this long even if `--timeout` is shorter.
    pub(super) fn with_timeout(&self, at_least: Duration) -> Self {
        Self { timeout: self.timeout.max(at_least), ..self.clone() }
    }

    /// The same endpoints, for a caller that turns to another member after this time.
    pub(super) fn with_timeout_at_most(&self, limit: Duration) -> Self {
        Self { timeout: self.timeout.min(limit), ..self.clone() }
    }

    /// Runs a command for the client port. If that denies a command without credentials, it is repeated on the admin socket, if one is in use.
    ///
    /// The client port comes first, so that a command acts as the local user wherever that is enough.
    pub(super) async fn or_socket<T>(
        &self,
        mut command: impl AsyncFnMut() -> Result<T, CliError>,
    ) -> Result<T, CliError> {
        let denied = match command().await {
            Err(error) if error.lacks_permission() && !self.client_port.has_credentials() => error,
            done => return done,
        };
        let Some(Admin::Socket(path)) = &self.admin else { return Err(denied) };
        if self.connect_socket(path).await.is_err() {
            return Err(denied);
        }
        note("the client port denied this command: repeating it as administrator on the admin socket");
        self.client_socket.get_or_init(|| path.clone());
        match command().await {
            // An older member has no etcd API on its socket.
            Err(CliError::Refused { code: tonic::Code::Unimplemented, .. }) => Err(denied),
            done => done,
        }
    }

    /// The same endpoints, with the etcd API on this admin socket too.
    pub(super) fn on_socket(&self, path: PathBuf) -> Self {
        Self { client_socket: path.clone().into(), admin: Some(Admin::Socket(path)), ..self.clone() }
    }

    /// Each client port by itself.
    pub(super) fn each(&self) -> impl Iterator<Item = Self> {
        self.client.iter().flatten().map(|address| Self {
            client: Some(vec![address.clone()]),
            client_port: self.client_port.with_own_token(),
            ..self.clone()
        })
    }

    /// Another member of the same cluster, with the same credentials and TLS settings; `None` if the URL is invalid.
    pub(super) fn at(&self, url: &str) -> Option<Self> {
        let address = host_port("--endpoint", url).ok()?;
        Some(Self {
            client: Some(vec![address]),
            client_port: self.client_port.with_own_token(),
            ..self.clone()
        })
    }

    pub(super) async fn kv(&self) -> Result<Asked<KvClient<ClientChannel>>, CliError> {
        let client = |channel| KvClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        self.client_port(client).await
    }

    pub(super) async fn watch(&self) -> Result<Asked<WatchClient<ClientChannel>>, CliError> {
        let client = |channel| WatchClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        self.client_port(client).await
    }

    pub(super) async fn lease(&self) -> Result<Asked<LeaseClient<ClientChannel>>, CliError> {
        let client = |channel| LeaseClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        self.client_port(client).await
    }

    pub(super) async fn maintenance(&self) -> Result<Asked<MaintenanceClient<ClientChannel>>, CliError> {
        self.client_port(MaintenanceClient::new).await
    }

    pub(super) async fn client_port<C>(
        &self,
        client: impl FnOnce(ClientChannel) -> C,
    ) -> Result<Asked<C>, CliError> {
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
    pub(super) fn forget_token(&self) {
        self.client_port.forget_token();
    }

    /// What is wrong with TLS on the client port, if anything.
    pub(super) async fn diagnose(&self) -> Option<CliError> {
        let each = self.client.as_ref()?.iter().map(|address| self.client_port.diagnose(address));
        futures::future::join_all(each).await.into_iter().flatten().next()
    }

    pub(super) async fn admin(&self) -> Result<Asked<AdminClient<Channel>>, CliError> {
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

    /// Connects to the admin port of one of several members; `within` is the time for each answer, in place of `--timeout`.
    pub(super) async fn member(
        &self,
        address: &str,
        within: Option<Duration>,
    ) -> Result<Asked<AdminClient<Channel>>, CliError> {
        let channel = match &self.tls {
            Some(source) => self.connect_named(address, source).await?,
            None => self
                .dial(address, None)
                .await
                .map_err(|problem| CliError::Silent { endpoint: address.to_owned(), problem })?,
        };
        let within = Within(within.unwrap_or(self.timeout));
        Ok(Asked { client: AdminClient::new(channel), within, endpoint: address.to_owned() })
    }

    async fn connect_port(&self, address: &str) -> Result<Channel, CliError> {
        match &self.tls {
            Some(source) => self.connect_named(address, source).await,
            None => self.connect_plaintext(address).await,
        }
    }

    async fn connect_socket(&self, path: &Path) -> Result<Channel, CliError> {
        let to = path.to_path_buf();
        let connector = tower::service_fn(move |_: Uri| {
            let to = to.clone();
            async move { admin_socket::connect(&to).await.map(TokioIo::new) }
        });
        let endpoint = Endpoint::from_static("http://localhost").timeout(self.timeout);
        endpoint.connect_with_connector(connector).await.map_err(|source| CliError::Unreachable {
            endpoint: format!("unix:{}", path.display()),
            flag: "--admin-endpoint",
            source,
        })
    }

    /// Connects with a certificate, and accepts any member of its cluster.
    async fn connect_named(&self, address: &str, source: &Source) -> Result<Channel, CliError> {
        let directory = source.directory.clone();
        let unusable = |error: TlsError| CliError::Certificates { directory, source: Box::new(error) };
        let ends = PeerTls::ends_of(source).map_err(unusable)?;
        let refused = |problem: String| CliError::Unbelieved { endpoint: address.to_owned(), problem };
        self.dial(address, Some(&ends)).await.map_err(refused)
    }

    /// Connects to the first address that answers.
    async fn dial(&self, address: &str, ends: Option<&Ends>) -> Result<Channel, String> {
        let dialled = tokio::time::timeout(self.timeout, async {
            let mut last = "its name does not resolve".to_owned();
            let resolved = tokio::net::lookup_host(address).await.map_err(|error| error.to_string())?;
            for at in resolved {
                match dial::connect(address, at, ends.map(|ends| (ends, Expected::AnyMember))).await {
                    Ok(channel) => return Ok(channel),
                    Err(error) => last = outrigger_text::error_chain(&error),
                }
            }
            Err(last)
        });
        dialled.await.unwrap_or_else(|_| Err("it did not respond in time".to_owned()))
    }

    async fn connect_plaintext(&self, address: &str) -> Result<Channel, CliError> {
        let unreachable =
            |source| CliError::Unreachable { endpoint: address.to_owned(), flag: "--admin-endpoint", source };
        client_port::endpoint(address, self.timeout)
            .map_err(unreachable)?
            .connect()
            .await
            .map_err(unreachable)
    }
}

/// Takes the endpoints from the value of `ETCDCTL_ENDPOINTS`, unless a member is already named.
pub(super) fn default_to_etcdctl(args: &mut EndpointArgs, list: Option<&str>) -> Result<(), CliError> {
    let is_unnamed = args.endpoint.is_empty() && args.admin_endpoint.is_none();
    if let Some(list) = list.filter(|list| is_unnamed && !list.is_empty()) {
        args.endpoint = list.split(',').map(str::to_owned).collect();
        client_ports("ETCDCTL_ENDPOINTS", &args.endpoint)?;
    }
    Ok(())
}

/// The addresses of a list of endpoints, and whether their scheme, if they have one, is `https`.
fn client_ports(flag: &str, given: &[String]) -> Result<(Vec<String>, Option<bool>), CliError> {
    let addresses = given.iter().map(|text| host_port(flag, text.trim())).collect::<Result<_, _>>()?;
    let mut schemes =
        given.iter().map(|text| text.trim().split_once("://").map(|(scheme, _)| scheme == "https"));
    let is_https = schemes.next().flatten();
    if schemes.any(|other| other != is_https) {
        return Err(CliError::Usage(format!(
            "{flag} {:?}: use the same scheme for every endpoint",
            given.join(",")
        )));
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
/// `Usage` when the endpoint is unknown, because a guess could reach another member.
fn named<'a, T>(address: Option<&'a T>, what: &str, flag: &str, other: &str) -> Result<&'a T, CliError> {
    address.ok_or_else(|| {
        CliError::Usage(format!(
            "this command needs {what}, which cannot be derived from {other} because its port is not a default one: pass {flag} \
             HOST:PORT"
        ))
    })
}

/// An admin port: `HOST:PORT`, with or without `http://`.
pub(super) fn address(flag: &str, given: &str) -> Result<String, CliError> {
    if given.starts_with("https://") {
        return Err(CliError::Usage(format!(
            "{flag} {given:?}: https:// is for the client port; write HOST:PORT, and pass --tls-dir for TLS on the admin port"
        )));
    }
    host_port(flag, given)
}

/// `HOST:PORT`, with or without `http://` or `https://`.
fn host_port(flag: &str, given: &str) -> Result<String, CliError> {
    const FIX: &str = "write HOST:PORT, as 127.0.0.1:2379";
    let usage = |problem: &str| CliError::Usage(format!("{flag} {given:?}: {problem}; {FIX}"));
    let rest = given.strip_prefix("http://").or_else(|| given.strip_prefix("https://"));
    let rest = rest.unwrap_or(given).trim_end_matches('/');
    let (host, port) = config::host_port(rest, FIX).map_err(|found| usage(&found.problem))?;
    let port = port.ok_or_else(|| usage("it has no port"))?;
    Ok(format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(text: &str) -> Vec<String> {
        text.split(',').map(str::to_owned).collect()
    }

    fn args(endpoint: Option<&str>, admin_endpoint: Option<&str>) -> EndpointArgs {
        EndpointArgs {
            endpoint: endpoint.map(list).unwrap_or_default(),
            admin_endpoint: admin_endpoint.map(Into::into),
            tls_dir: None,
            tls_name: "tls".into(),
            timeout: "1s".into(),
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
        assert!(error.exit_code() == 2 && error.to_string().contains("pass --admin-endpoint"), "{error}");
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
