//! A cluster with users, and calls with a user's token. Each user's password is its name.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use outrigger_proto::etcdserverpb::AuthenticateRequest;
use outrigger_proto::etcdserverpb::auth_client::AuthClient;
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::compat::protocol;
use outrigger_tests::etcd_wire::lazy_channel;

use crate::compat::pair::server::{Received, Server, Stream};

pub(crate) const WITHIN: Duration = Duration::from_secs(30);

/// Signed by OpenSSL with the key of [`jwt_flag`]: `{"username":"root","revision":1e9,"exp":1e11}`.
pub(crate) const ROOT_JWT: &str = "eyJhbGciOiJIUzI1NiJ9.eyJ1c2VybmFtZSI6InJvb3QiLCJyZXZpc2lvbiI6MWU5LCJleHAiOjFlMTF9._KlUEQt6uRj7E3PoSQiEt9SymVTKCA-tpl-_HR-31DM";
/// The same with `"exp":1e9`, which was in 2001.
pub(crate) const EXPIRED_ROOT_JWT: &str = "eyJhbGciOiJIUzI1NiJ9.eyJ1c2VybmFtZSI6InJvb3QiLCJyZXZpc2lvbiI6MWU5LCJleHAiOjFlOX0.MQVQHfYxCXq6pGLCW9vKBHZBgRPBaPQWybenPlhIvmE";

/// The permission of the user and role `app`.
pub(crate) const GRANT: &str = r#"name: "app" perm {permType: READWRITE key: "app/" range_end: "app0"}"#;

pub(crate) fn jwt_flag(folder: &Path, ttl: &str) -> Result<String> {
    let key = folder.join("jwt-key");
    std::fs::write(&key, "secret")?;
    Ok(format!("--auth-token=jwt,sign-method=HS256,priv-key={},ttl={ttl}", key.display()))
}

/// Starts a cluster with the users `root`, `app` and `nobody`, which has no role. Authentication is still disabled.
pub(crate) async fn start(folder: &Path, size: u8, flags: &[&str]) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder, size).await?;
    cluster.extra_flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    add_users(cluster.member(0)?.client()).await?;
    Ok(cluster)
}

pub(crate) async fn add_users(address: SocketAddr) -> Result<()> {
    let anonymous = Session::new(address, None)?;
    for user in ["root", "app", "nobody"] {
        anonymous.ok("Auth/UserAdd", &format!("name: {user:?} password: {user:?}")).await?;
    }
    anonymous.ok("Auth/RoleAdd", r#"name: "app""#).await?;
    anonymous.ok("Auth/RoleGrantPermission", GRANT).await?;
    for user in ["root", "app"] {
        anonymous.ok("Auth/UserGrantRole", &format!("user: {user:?} role: {user:?}")).await?;
    }
    Ok(())
}

pub(crate) async fn enable(cluster: &Cluster) -> Result<()> {
    Session::new(cluster.member(0)?.client(), None)?.ok("Auth/AuthEnable", "").await
}

pub(crate) async fn sign_in(address: SocketAddr, user: &str) -> Result<String> {
    let request = AuthenticateRequest { name: user.into(), password: user.into() };
    Ok(AuthClient::new(lazy_channel(address)?).authenticate(request).await?.into_inner().token)
}

/// gRPC calls with one token or none. Methods are named as `KV/Put`, and messages are in protobuf's text format.
pub(crate) struct Session(Server);

impl Session {
    pub(crate) fn new(address: SocketAddr, token: Option<&str>) -> Result<Self> {
        Ok(Self(Server::at(address)?.with_header(token.map(|token| format!("token: {token}")))))
    }

    pub(crate) async fn of(address: SocketAddr, user: &str) -> Result<Self> {
        Self::new(address, Some(&sign_in(address, user).await?))
    }

    pub(crate) async fn open(&self, method: &'static str, request: &str) -> Result<Call> {
        let stream = self.0.open(protocol::path(&protocol::method(method)?)?);
        let mut call = Call { method, stream, read: 0 };
        call.send(request).await?;
        if !protocol::method(method)?.is_client_streaming() {
            call.stream.end();
        }
        Ok(call)
    }

    /// The first response, as [`Call::next`] gives it.
    pub(crate) async fn call(&self, method: &'static str, request: &str) -> Result<String> {
        self.open(method, request).await?.next().await
    }

    pub(crate) async fn ok(&self, method: &'static str, request: &str) -> Result<()> {
        let response = self.call(method, request).await?;
        ensure!(response.starts_with("OK"), "{method} {request}: {response}");
        Ok(())
    }
}

pub(crate) struct Call {
    method: &'static str,
    stream: Stream,
    read: usize,
}

impl Call {
    pub(crate) async fn send(&mut self, request: &str) -> Result<()> {
        self.stream.send(protocol::encode(protocol::method(self.method)?.input(), request)?).await;
        Ok(())
    }

    /// `OK` and the next message, or `Code: text` if the call fails instead.
    pub(crate) async fn next(&mut self) -> Result<String> {
        let read = self.read;
        let received = self.stream.wait(WITHIN, |all| all.messages.len() > read || all.end.is_some()).await;
        let Received { messages, end } =
            received.with_context(|| format!("no response to {}", self.method))?;
        self.read += 1;
        match (messages.get(read), end) {
            (Some(message), _) => {
                Ok(format!("OK {}", protocol::text(protocol::method(self.method)?.output(), message)))
            }
            (None, Some(Err((code, text)))) => Ok(format!("{code:?}: {text}")),
            (None, _) => bail!("{} ended without a response", self.method),
        }
    }

    /// Checks that the next response has all these parts.
    pub(crate) async fn expect(&mut self, parts: &[&str]) -> Result<()> {
        let response = self.next().await?;
        ensure!(
            parts.iter().all(|part| response.contains(part)),
            "{}: expected {parts:?} in {response}",
            self.method
        );
        Ok(())
    }
}
