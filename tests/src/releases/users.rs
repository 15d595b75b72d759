//! Users and roles: requests that produce every kind of auth entry, and a description of the result.

use std::ffi::OsString;
use std::net::Ipv4Addr;

use anyhow::Result;
use outrigger_proto::authpb::permission::Type;
use outrigger_proto::authpb::{Permission, UserAddOptions};
use outrigger_proto::etcdserverpb as pb;
use pb::auth_client::AuthClient;
use pb::kv_client::KvClient;
use tonic::transport::Channel;
use tonic::{Code, Request};

use super::channel;

const ROOT: &str = "root";

/// Makes requests without credentials run as `root`, so the rest of the harness works with auth enabled. Older releases ignore it.
#[must_use]
pub fn environment() -> Vec<(OsString, OsString)> {
    vec![("OUTRIGGER_LOCAL_USER".into(), ROOT.into()), ("OUTRIGGER_BCRYPT_COST".into(), "4".into())]
}

/// Adds a user that may read this round's keys and one without a password, and leaves auth enabled.
///
/// # Errors
/// When a request fails.
pub async fn round(address: Ipv4Addr, round: i64) -> Result<()> {
    let mut auth = AuthClient::new(channel(address)?);
    let [reader, certified, removed] =
        ["reader", "certified", "removed"].map(|name| format!("{name}-{round}"));
    let add = |name: &str| pb::AuthUserAddRequest {
        name: name.to_owned(),
        password: "replaced".to_owned(),
        ..Default::default()
    };
    let grant =
        |user: &str, role: &str| pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
    if auth.auth_status(pb::AuthStatusRequest {}).await?.get_ref().enabled {
        auth.auth_disable(pb::AuthDisableRequest {}).await?;
    } else {
        auth.user_add(pb::AuthUserAddRequest { password: password(ROOT), ..add(ROOT) }).await?;
        auth.user_grant_role(grant(ROOT, ROOT)).await?;
    }
    auth.auth_enable(pb::AuthEnableRequest {}).await?;
    for name in [&reader, &removed] {
        auth.user_add(add(name)).await?;
        auth.role_add(pb::AuthRoleAddRequest { name: name.clone() }).await?;
        auth.user_grant_role(grant(&reader, name)).await?;
    }
    let options = Some(UserAddOptions { no_password: true });
    auth.user_add(pb::AuthUserAddRequest { name: certified.clone(), options, ..Default::default() }).await?;
    auth.user_grant_role(grant(&certified, &reader)).await?;
    let (name, password) = (reader.clone(), password(&reader));
    auth.user_change_password(pb::AuthUserChangePasswordRequest { name, password, ..Default::default() })
        .await?;
    grant_permissions(&mut auth, &reader, round).await?;
    auth.user_revoke_role(pb::AuthUserRevokeRoleRequest { name: reader, role: removed.clone() }).await?;
    auth.role_delete(pb::AuthRoleDeleteRequest { role: removed.clone() }).await?;
    auth.user_delete(pb::AuthUserDeleteRequest { name: removed }).await?;
    Ok(())
}

async fn grant_permissions(auth: &mut AuthClient<Channel>, role: &str, round: i64) -> Result<()> {
    for (kind, key, range_end) in [
        (Type::Read, format!("{round}/"), format!("{round}0")),
        (Type::Write, "shared".to_owned(), String::new()),
        (Type::Readwrite, "both".to_owned(), String::new()),
        (Type::Readwrite, "revoked".to_owned(), String::new()),
    ] {
        let perm = Some(Permission { perm_type: kind.into(), key: key.into(), range_end: range_end.into() });
        auth.role_grant_permission(pb::AuthRoleGrantPermissionRequest { name: role.to_owned(), perm })
            .await?;
    }
    let revoke = pb::AuthRoleRevokePermissionRequest {
        role: role.into(),
        key: "revoked".into(),
        ..Default::default()
    };
    auth.role_revoke_permission(revoke).await?;
    Ok(())
}

/// One line for the auth status and for each role and user; none if there are no users. The text must not change.
pub(super) async fn describe(channel: &Channel) -> Result<Vec<String>> {
    let mut auth = AuthClient::new(channel.clone());
    let users = auth.user_list(pb::AuthUserListRequest {}).await?.into_inner().users;
    if users.is_empty() {
        return Ok(Vec::new());
    }
    let status = auth.auth_status(pb::AuthStatusRequest {}).await?.into_inner();
    let mut lines = vec![format!("enabled={} revision={}", status.enabled, status.auth_revision)];
    for role in auth.role_list(pb::AuthRoleListRequest {}).await?.into_inner().roles {
        for one in auth.role_get(pb::AuthRoleGetRequest { role: role.clone() }).await?.into_inner().perm {
            let (kind, key, end) =
                (one.perm_type().as_str_name(), one.key.escape_ascii(), one.range_end.escape_ascii());
            lines.push(format!("role {role} {kind} {key}..{end}"));
        }
    }
    for name in users {
        let roles = auth.user_get(pb::AuthUserGetRequest { name: name.clone() }).await?.into_inner().roles;
        lines.push(format!("user {name} roles={} {}", roles.join(","), log_in(channel, &name).await?));
    }
    Ok(lines)
}

/// Logs in with the user's password, and lists which of a few keys the token may read.
async fn log_in(channel: &Channel, name: &str) -> Result<String> {
    let request = pb::AuthenticateRequest { name: name.to_owned(), password: password(name) };
    let Ok(response) = AuthClient::new(channel.clone()).authenticate(request).await else {
        return Ok("cannot log in".to_owned());
    };
    let mut readable = Vec::new();
    for key in ["1/a", "2/a", "both", "revoked", "shared"] {
        let mut request =
            Request::new(pb::RangeRequest { key: key.into(), serializable: true, ..Default::default() });
        request.metadata_mut().insert("token", response.get_ref().token.parse()?);
        match KvClient::new(channel.clone()).range(request).await {
            Ok(_) => readable.push(key),
            Err(status) if status.code() == Code::PermissionDenied => {}
            Err(status) => return Err(status.into()),
        }
    }
    Ok(format!("reads={}", readable.join(",")))
}

fn password(user: &str) -> String {
    format!("{user}-password")
}
