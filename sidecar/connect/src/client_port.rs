//! Connects to the client port, with TLS and a user where the flags say so.

mod tls;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use outrigger_proto::etcdserverpb::AuthenticateRequest;
use outrigger_proto::etcdserverpb::auth_client::AuthClient;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Request, Status};

use crate::error::ConnectError;
use crate::failover;
use crate::options::{ClientOptions, given};

/// How often a connection is checked during a call; etcd closes those that are checked more often than every 5 s.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// How long a failed command may take to find out whether TLS was the cause.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(2);
const AUTH_NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

/// A channel whose requests carry the user's token.
pub type ClientChannel = InterceptedService<Channel, Token>;

/// Adds an auth token, if there is one, to each request.
#[derive(Clone, Debug, Default)]
pub struct Token(Option<AsciiMetadataValue>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

/// How the client port is reached.
#[derive(Clone, Debug)]
pub(super) struct ClientPort {
    args: ClientOptions,
    /// Whether the endpoint says `https://` or `http://`; `None` if it has no scheme.
    is_https: Option<bool>,
    timeout: Duration,
    /// Kept between connections, because each authentication costs the member a password hash.
    token: Arc<Mutex<Option<AsciiMetadataValue>>>,
}

impl ClientPort {
    pub(super) fn new(args: ClientOptions, is_https: Option<bool>, timeout: Duration) -> Self {
        Self { args, is_https, timeout, token: Arc::default() }
    }

    pub(super) fn with_own_token(&self) -> Self {
        Self { token: Arc::default(), ..self.clone() }
    }

    /// Whether the command names a user or a client certificate.
    pub(super) fn has_credentials(&self) -> bool {
        self.args.credentials().is_some() || given(self.args.cert.as_ref()).is_some()
    }

    /// Connects to one of `addresses`, and authenticates if there is a user and no token yet.
    pub(super) async fn connect<'a>(
        &self,
        addresses: &'a [String],
    ) -> Result<(&'a str, ClientChannel), ConnectError> {
        let (address, channel) =
            failover::connect(addresses, self.timeout, |address| self.open(address)).await?;
        let token = self
            .authenticate(&channel)
            .await
            .map_err(|status| ConnectError::refused(address, &status, false))?;
        Ok((address, InterceptedService::new(channel, Token(token))))
    }

    async fn open(&self, address: &str) -> Result<Channel, ConnectError> {
        let unreachable =
            |source| ConnectError::Unreachable { endpoint: address.to_owned(), flag: "--endpoint", source };
        let endpoint = endpoint(address, self.timeout).map_err(unreachable)?;
        let connected = match tls::connector(&self.args, self.is_https)? {
            None => endpoint.connect().await,
            Some(connector) => {
                let origin = format!("https://{address}").parse().unwrap_or_else(|_| endpoint.uri().clone());
                let address = address.to_owned();
                let connect = tower::service_fn(move |_: Uri| {
                    let (connector, address) = (connector.clone(), address.clone());
                    async move { tls::connect(&connector, &address).await.map(TokioIo::new) }
                });
                endpoint.origin(origin).connect_with_connector(connect).await
            }
        };
        connected.map_err(unreachable)
    }

    /// As in etcdctl, a user is ignored while authentication is not enabled.
    async fn authenticate(&self, channel: &Channel) -> Result<Option<AsciiMetadataValue>, Status> {
        let Some((name, password)) = self.args.login() else { return Ok(None) };
        if let Some(token) = self.token().clone() {
            return Ok(Some(token));
        }
        let request = AuthenticateRequest { name: name.to_owned(), password: password.to_owned() };
        let mut client = AuthClient::new(channel.clone());
        let answer = tokio::time::timeout(self.timeout, client.authenticate(request)).await;
        let token = match answer.map_err(|_| Status::deadline_exceeded("the authentication timed out"))? {
            Ok(response) => response.into_inner().token,
            Err(status) if status.message() == AUTH_NOT_ENABLED => return Ok(None),
            Err(status) => return Err(status),
        };
        let mut token: AsciiMetadataValue =
            token.parse().map_err(|_| Status::internal("the auth token is not a valid header"))?;
        token.set_sensitive(true);
        *self.token() = Some(token.clone());
        Ok(Some(token))
    }

    fn token(&self) -> MutexGuard<'_, Option<AsciiMetadataValue>> {
        self.token.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the next connection authenticate again.
    pub(super) fn forget_token(&self) {
        self.token().take();
    }

    /// Connects once more to find out whether TLS is why a connection broke; gRPC's errors hide that.
    pub(super) async fn diagnose(&self, address: &str) -> Option<ConnectError> {
        let connector = tls::connector(&self.args, self.is_https).ok()?;
        let found = tls::diagnose(connector.as_ref(), address);
        let problem = tokio::time::timeout(self.timeout.min(DIAGNOSIS_TIMEOUT), found).await.ok()??;
        Some(ConnectError::Handshake { endpoint: address.to_owned(), problem })
    }
}

/// A gRPC endpoint that leaves TLS, if any, to its connector.
pub(super) fn endpoint(address: &str, timeout: Duration) -> Result<Endpoint, tonic::transport::Error> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(timeout)
        .timeout(timeout)
        .tcp_nodelay(true)
        // A watch ends when its member's machine is gone, which closes no connection.
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(timeout))
}
