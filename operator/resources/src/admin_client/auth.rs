//! etcd's Auth service, which members serve to the operator on the peer port. Every request there acts as root.

use std::collections::{BTreeMap, BTreeSet};

use outrigger_proto::authpb::permission::Type;
use outrigger_proto::etcdserverpb::auth_client::AuthClient;
use outrigger_proto::{authpb, etcdserverpb as pb};
use tonic::transport::Channel;

use super::{AdminClients, AdminError, Call, Callee};
use crate::crd::user::Access;
use crate::users::labels::{self, Labels};
use crate::users::passwords::Password;
use crate::users::permissions::{Grants, KeyRange};
use crate::users::plan::{Change, Observed, PasswordCheck, local_role, role};

/// Above the size of all users and roles that a cluster can store.
const MAX_RESPONSE_BYTES: usize = 128 << 20;

/// The response to `AuthStatus`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthStatus {
    /// Whether auth is enabled.
    pub enabled: bool,
    /// Increases with every change of a user or role.
    pub revision: u64,
}

/// The Auth service of one member.
#[derive(Clone, Copy, Debug)]
pub struct AuthApi<'a> {
    /// The cluster's clients.
    pub clients: &'a AdminClients,
    /// The member.
    pub at: &'a Callee,
}

impl<'a> AuthApi<'a> {
    /// Reads whether auth is enabled.
    ///
    /// # Errors
    /// See [`AdminError`]; the same for every method here.
    pub async fn status(self) -> Result<AuthStatus, AdminError> {
        let call = self.read("AuthStatus");
        let response =
            call.finish(self.client()?.auth_status(call.request(pb::AuthStatusRequest {}))).await?;
        Ok(AuthStatus { enabled: response.enabled, revision: response.auth_revision })
    }

    /// Lists all roles.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn roles(self) -> Result<Vec<String>, AdminError> {
        let call = self.read("RoleList");
        Ok(call.finish(self.client()?.role_list(call.request(pb::AuthRoleListRequest {}))).await?.roles)
    }

    /// Reads the roles of a user; `None` if there is no such user.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn user(self, name: &str) -> Result<Option<BTreeSet<String>>, AdminError> {
        let (call, request) = (self.read("UserGet"), pb::AuthUserGetRequest { name: name.to_owned() });
        let response = call.finish(self.client()?.user_get(call.request(request))).await;
        Ok(found(response, "user name not found")?.map(|user| user.roles.into_iter().collect()))
    }

    /// Reads a user and the roles that the operator manages for it.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn observe(self, name: &str) -> Result<Observed, AdminError> {
        let (user, role, local_role, labels_role) = tokio::try_join!(
            self.user(name),
            self.role(role(name)),
            self.role(local_role(name)),
            self.role(labels::role(name))
        )?;
        Ok(Observed { user, role, local_role, labels_role, password: None })
    }

    /// Reads the RaftUser of each etcd user whose labels name one. `roles` are all roles.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn owners(self, roles: &[String]) -> Result<BTreeMap<String, String>, AdminError> {
        let mut owners = BTreeMap::new();
        for user in roles.iter().filter_map(|role| labels::user_of(role)) {
            let grants = self.role(labels::role(user)).await?;
            owners
                .extend(Labels::read(grants.as_ref()).owner.map(|owner| (user.to_owned(), owner.to_owned())));
        }
        Ok(owners)
    }

    /// Checks a password, also while auth is disabled. The member issues no token, and caches a match.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn check_password(self, name: &str, password: &Password) -> Result<PasswordCheck, AdminError> {
        let (call, mut client) = (self.clients.change("Authenticate", self.at), self.client()?);
        let request =
            pb::AuthenticateRequest { name: name.to_owned(), password: password.expose().to_owned() };
        let check = async {
            match client.authenticate(call.request(request)).await {
                Ok(_) => Ok(PasswordCheck::Matches),
                Err(status) if status.message().ends_with("invalid user ID or password") => {
                    Ok(PasswordCheck::Differs)
                }
                Err(status) if status.message().ends_with("no password user") => {
                    Ok(PasswordCheck::Impossible)
                }
                Err(status) => Err(status),
            }
            .map(tonic::Response::new)
        };
        call.finish(check).await
    }

    /// Sends one change.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn apply(self, change: Change) -> Result<(), AdminError> {
        let mut client = self.client()?;
        macro_rules! send {
            ($name:literal, $method:ident, $request:expr) => {{
                let call = self.clients.change($name, self.at);
                call.finish(client.$method(call.request($request))).await.map(drop)
            }};
        }
        match change {
            Change::UserAdd { user, password } => {
                let request = pb::AuthUserAddRequest {
                    name: user,
                    options: Some(authpb::UserAddOptions { no_password: password.is_none() }),
                    password: password.map(|password| password.expose().to_owned()).unwrap_or_default(),
                    hashed_password: String::new(),
                };
                send!("UserAdd", user_add, request)
            }
            Change::UserDelete { user } => {
                send!("UserDelete", user_delete, pb::AuthUserDeleteRequest { name: user })
            }
            Change::UserGrantRole { user, role } => {
                send!("UserGrantRole", user_grant_role, pb::AuthUserGrantRoleRequest { user, role })
            }
            Change::UserRevokeRole { user, role } => {
                send!("UserRevokeRole", user_revoke_role, pb::AuthUserRevokeRoleRequest { name: user, role })
            }
            Change::UserChangePassword { user, password } => {
                // After a change to the empty password, no password matches.
                let password = password.map(|password| password.expose().to_owned()).unwrap_or_default();
                let request = pb::AuthUserChangePasswordRequest {
                    name: user,
                    password,
                    hashed_password: String::new(),
                };
                send!("UserChangePassword", user_change_password, request)
            }
            Change::RoleAdd { role } => send!("RoleAdd", role_add, pb::AuthRoleAddRequest { name: role }),
            Change::RoleDelete { role } => {
                send!("RoleDelete", role_delete, pb::AuthRoleDeleteRequest { role })
            }
            Change::RoleGrantPermission { role, range: KeyRange { key, end }, access } => {
                let perm_type = match access {
                    Access::Read => Type::Read,
                    Access::Write => Type::Write,
                    Access::ReadWrite => Type::Readwrite,
                };
                let perm = authpb::Permission {
                    perm_type: perm_type.into(),
                    key: key.into(),
                    range_end: end.into(),
                };
                let request = pb::AuthRoleGrantPermissionRequest { name: role, perm: Some(perm) };
                send!("RoleGrantPermission", role_grant_permission, request)
            }
            Change::RoleRevokePermission { role, range: KeyRange { key, end } } => {
                let request =
                    pb::AuthRoleRevokePermissionRequest { role, key: key.into(), range_end: end.into() };
                send!("RoleRevokePermission", role_revoke_permission, request)
            }
            Change::AuthEnable => send!("AuthEnable", auth_enable, pb::AuthEnableRequest {}),
            Change::AuthDisable => send!("AuthDisable", auth_disable, pb::AuthDisableRequest {}),
        }
    }

    async fn role(self, role: String) -> Result<Option<Grants>, AdminError> {
        let call = self.read("RoleGet");
        let response =
            call.finish(self.client()?.role_get(call.request(pb::AuthRoleGetRequest { role }))).await;
        Ok(found(response, "role name not found")?.map(|role| role.perm.iter().map(grant).collect()))
    }

    fn read(self, name: &'static str) -> Call<'a> {
        Call { deadline: self.clients.deadlines.status, ..self.clients.change(name, self.at) }
    }

    fn client(self) -> Result<AuthClient<Channel>, AdminError> {
        Ok(AuthClient::new(self.clients.channel(self.at)?).max_decoding_message_size(MAX_RESPONSE_BYTES))
    }
}

fn grant(permission: &authpb::Permission) -> (KeyRange, Access) {
    let access = match permission.perm_type() {
        Type::Read => Access::Read,
        Type::Write => Access::Write,
        Type::Readwrite => Access::ReadWrite,
    };
    (KeyRange { key: permission.key.to_vec(), end: permission.range_end.to_vec() }, access)
}

/// etcd's errors share a few gRPC codes, and clients tell them apart by their text.
fn found<T>(response: Result<T, AdminError>, not_found: &str) -> Result<Option<T>, AdminError> {
    match response {
        Err(AdminError::Refused { text, .. }) if text.ends_with(not_found) => Ok(None),
        other => other.map(Some),
    }
}
