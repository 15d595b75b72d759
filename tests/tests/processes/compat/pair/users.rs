//! Logins and the removal of users. In scripts, a user's password is the user's name.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use outrigger_proto::Message as _;
use outrigger_proto::etcdserverpb::{
    AuthRoleListResponse, AuthStatusResponse, AuthUserListResponse, AuthenticateResponse,
};
use outrigger_tests::compat::protocol;

use super::server::Server;

/// A new token of a user.
pub(super) async fn log_in(server: &Server, user: &str) -> Result<String> {
    let response = call(server, "Authenticate", &format!("name: {user:?} password: {user:?}")).await?;
    Ok(AuthenticateResponse::decode(response)?.token)
}

/// Disables authentication and deletes all users and roles.
pub(super) async fn remove_all(server: &Server) -> Result<()> {
    if AuthStatusResponse::decode(call(server, "AuthStatus", "").await?)?.enabled {
        let mut root = server.clone();
        root.header = Some(format!("token: {}", log_in(server, "root").await?));
        call(&root, "AuthDisable", "").await?;
    }
    for user in AuthUserListResponse::decode(call(server, "UserList", "").await?)?.users {
        call(server, "UserDelete", &format!("name: {user:?}")).await?;
    }
    for role in AuthRoleListResponse::decode(call(server, "RoleList", "").await?)?.roles {
        call(server, "RoleDelete", &format!("role: {role:?}")).await?;
    }
    Ok(())
}

async fn call(server: &Server, name: &str, request: &str) -> Result<Bytes> {
    let method = protocol::method(&format!("Auth/{name}"))?;
    let received = server.call(protocol::path(&method)?, protocol::encode(method.input(), request)?).await?;
    ensure!(received.end == Some(Ok(())), "{name} {request} at {}: {:?}", server.address, received.end);
    received.messages.into_iter().next().context("no response")
}
