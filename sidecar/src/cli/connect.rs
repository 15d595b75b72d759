//! From an endpoint's text to a connected client.

use std::path::{Path, PathBuf};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use outrigger_proto::etcdserverpb::kv_client::KvClient;
use outrigger_proto::etcdserverpb::lease_client::LeaseClient;
use outrigger_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use outrigger_proto::etcdserverpb::watch_client::WatchClient;
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_tls::{Ends, Expected, Source};
use tonic::Status;
use tonic::transport::{Channel, Endpoint, Uri};

use super::args::endpoints::EndpointArgs;
use super::client_port::{self, ClientChannel, ClientPort};
use super::error::CliError;
use crate::config::parse;
use crate::net::admin_socket;
use crate::net::tls::{PeerTls, TlsError};
use crate::runtime::transport::dial;

/// The largest accepted answer, because a range over all keys may be large.
const MAX_ANSWER_BYTES: usize = 1 << 30;

/// The endpoints that the commands use, after they were checked.
#[derive(Clone, Debug)]
pub(super) struct Endpoints {
    /// `None` if it cannot be derived from the other endpoint.
    client: Option<String>,
    client_port: ClientPort,
    admin: Option<Admin>,
    /// The certificate for the admin port, if one was given.
    tls: Option<Source>,
    timeout: Duration,
}

/// Where the admin service is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Admin {
    /// The admin port.
    Port(String),
    /// The admin socket.
    Socket(PathBuf),
}

const CLIENT_PORT: u16 = 2379;
const ADMIN_PORT: u16 = 2380;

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
        let late = |_| Err(Status::deadline_exceeded(format!("no whole answer within {:?}", self.0)));
        tokio::time::timeout(self.0, call).await.unwrap_or_else(late)
    }
}

impl<C> Asked<C> {
    /// The member's error with the endpoint's name.
    pub(super) fn refused(&self, status: &Status) -> CliError {
        CliError::refused(&self.endpoint, status, true)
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
        let client = args.endpoint.as_deref().map(|text| host_port("--endpoint", text)).transpose()?;
        let scheme = args.endpoint.as_deref().and_then(|text| text.split_once("://"));
        let is_https = scheme.map(|(scheme, _)| scheme == "https");
        let named = args.admin_endpoint.as_deref().and_then(|text| text.strip_prefix("unix:"));
        let own = || data_dir.map(|dir| dir.join(admin_socket::NAME)).filter(|path| path.exists());
        let (socket, admin) = match (named, &args.admin_endpoint) {
            (Some(path), _) => (Some(PathBuf::from(path)), None),
            (None, None) if client.is_none() => (own(), None),
            (None, text) => {
                (None, text.as_deref().map(|text| address("--admin-endpoint", text)).transpose()?)
            }
        };
        let port = || admin.clone().or_else(|| beside(client.as_ref(), CLIENT_PORT, ADMIN_PORT));
        Ok(Self {
            admin: socket.map(Admin::Socket).or_else(|| port().map(Admin::Port)),
            client: client.clone().or_else(|| beside(admin.as_ref(), ADMIN_PORT, CLIENT_PORT)),
            client_port: ClientPort::new(args.client.clone(), is_https, timeout),
            tls: args.tls_dir.clone().map(|directory| Source { directory, name: args.tls_name.clone() }),
            timeout,
        })
    }

    /// The same endpoints, for an admin request that may take this long even if `--timeout` is shorter.
    pub(super) fn with_timeout(&self, at_least: Duration) -> Self {
        Self { timeout: self.timeout.max(at_least), ..self.clone() }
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

    async fn client_port<C>(&self, client: impl FnOnce(ClientChannel) -> C) -> Result<Asked<C>, CliError> {
        let address = named(self.client.as_ref(), "the client port", "--endpoint", "--admin-endpoint")?;
        let channel = self.client_port.connect(address).await?;
        Ok(Asked { client: client(channel), within: Within(self.timeout), endpoint: address.clone() })
    }

    /// Makes the next connection to the client port authenticate again.
    pub(super) fn forget_token(&self) {
        self.client_port.forget_token();
    }

    /// What is wrong with TLS on the client port, if anything.
    pub(super) async fn diagnose(&self) -> Option<CliError> {
        self.client_port.diagnose(self.client.as_ref()?).await
    }

    pub(super) async fn admin(&self) -> Result<Asked<AdminClient<Channel>>, CliError> {
        let admin = named(self.admin.as_ref(), "the admin port", "--admin-endpoint", "--endpoint")?;
        let (channel, endpoint) = match (admin, &self.tls) {
            (Admin::Socket(path), _) => {
                (self.connect_socket(path).await?, format!("unix:{}", path.display()))
            }
            (Admin::Port(address), None) => (self.connect_plaintext(address).await?, address.clone()),
            (Admin::Port(address), Some(source)) => {
                (self.connect_named(address, source).await?, address.clone())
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
            let mut last = "its name leads nowhere".to_owned();
            let resolved = tokio::net::lookup_host(address).await.map_err(|error| error.to_string())?;
            for at in resolved {
                match dial::connect(address, at, ends.map(|ends| (ends, Expected::AnyMember))).await {
                    Ok(channel) => return Ok(channel),
                    Err(error) => last = outrigger_text::error_chain(&error),
                }
            }
            Err(last)
        });
        dialled.await.unwrap_or_else(|_| Err("it did not answer in time".to_owned()))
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

/// The endpoint that was not given, derived from the one that was.
///
/// `known` is the default port of the given endpoint, and `wanted` that of the other. If the given port is one of them,
/// the other endpoint is on the same host; else it is unknown. If none was given, it is on this machine.
fn beside(named: Option<&String>, known: u16, wanted: u16) -> Option<String> {
    let Some(named) = named else { return Some(format!("127.0.0.1:{wanted}")) };
    let (host, port) = named.rsplit_once(':')?;
    let port: u16 = port.parse().ok()?;
    (port == known || port == wanted).then(|| format!("{host}:{wanted}"))
}

/// # Errors
/// `Usage` when the endpoint is unknown, because a guess could reach another member.
fn named<'a, T>(address: Option<&'a T>, what: &str, flag: &str, other: &str) -> Result<&'a T, CliError> {
    address.ok_or_else(|| {
        CliError::Usage(format!(
            "this command asks {what}, which {other} does not tell here, since its port is no usual one: name it with {flag} \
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
    let (host, port) = parse::host_port(rest, FIX).map_err(|found| usage(&found.problem))?;
    let port = port.ok_or_else(|| usage("it has no port"))?;
    Ok(format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(endpoint: Option<&str>, admin_endpoint: Option<&str>) -> EndpointArgs {
        EndpointArgs {
            endpoint: endpoint.map(Into::into),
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
            (endpoints.client.unwrap(), endpoints.admin.unwrap())
        };
        let port = |text: &str| Admin::Port(text.to_owned());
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
        ];
        for (endpoint, admin_endpoint, client, admin) in table {
            let endpoints = Endpoints::new(&args(endpoint, admin_endpoint), None).unwrap();
            let admin = admin.map(|admin| Admin::Port(admin.to_owned()));
            let found = (endpoints.client.as_deref(), endpoints.admin);
            assert_eq!(found, (client, admin), "{endpoint:?} {admin_endpoint:?}");
        }
        let error = named::<String>(None, "the admin port", "--admin-endpoint", "--endpoint").unwrap_err();
        assert!(error.exit_code() == 2 && error.to_string().contains("with --admin-endpoint"), "{error}");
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
