//! `etcdserverpb.Auth`: changes of users and roles are proposed like writes, and the lists are linearizable reads.

mod sign_in;

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use outrigger_core::auth::{
    Auth, AuthOp, AuthRefusal, Credentials, Permission, PermissionKind, Principal, ROOT, RolePermission,
    UserRole,
};
use outrigger_core::mvcc::KvRefusal;
use outrigger_proto::etcdserverpb::auth_server::AuthServer;
use outrigger_proto::{Message, authpb, etcdserverpb as pb};
use tonic::{Request, Response, Status};

use super::access::Allowed;
use super::caller::Caller;
use super::context::{ClientContext, header};
use super::errors::ClientError;
use crate::api::auth::{Denial, HashError};
use crate::handle::publication::Published;

/// The Auth service for the peer port, where every call acts as root. Only the operator's certificate may reach it.
#[must_use]
pub fn operator_auth(context: ClientContext) -> AuthServer<AuthService> {
    AuthServer::new(AuthService { context, is_operator: true })
}

/// etcd's Auth service.
#[derive(Clone, Debug)]
pub struct AuthService {
    context: ClientContext,
    is_operator: bool,
}

type Header = Option<pb::ResponseHeader>;
type Reply<T> = Result<Response<T>, Status>;

impl AuthService {
    pub(super) const fn for_clients(context: ClientContext) -> Self {
        Self { context, is_operator: false }
    }

    fn take<T: Message>(&self, request: Request<T>) -> Result<(T, Caller), ClientError> {
        let caller = if self.is_operator { Caller::operator(&request) } else { Caller::of(&request) };
        Ok((self.context.take(request)?, caller))
    }

    async fn change(&self, caller: Caller, op: AuthOp) -> Result<Header, ClientError> {
        let node = self.context.serving()?;
        let answer = self.context.propose(&node, &caller, op.into()).await?;
        let header = header(&node.status(), answer.revision);
        answer.result?;
        Ok(Some(header))
    }

    async fn read(
        &self,
        caller: Caller,
        rule: impl Fn(&Auth, Option<&Principal>) -> Allowed,
    ) -> Result<(Arc<Published>, Header), ClientError> {
        let node = self.context.serving()?;
        let published =
            self.context.authorized_view(&node, &caller, false, |view, who| rule(view.auth(), who));
        let published = published.await?;
        let header = header(&node.status(), published.kv.revision().0);
        Ok((published, Some(header)))
    }

    /// The dispatcher has checked the caller's permission, so others cannot make this member hash.
    async fn hash(&self, caller: &Caller, password: String) -> Result<Bytes, ClientError> {
        self.context.serving()?;
        self.context.auth.passwords.hash(password).await.map_err(|error| match error {
            HashError::QueueFull => self.context.deny(caller, Denial::TooManyPasswords, None),
            HashError::TooLong => ClientError::PasswordTooLong,
        })
    }
}

fn refusal(refusal: AuthRefusal) -> ClientError {
    KvRefusal::Auth(refusal).into()
}

#[tonic::async_trait]
impl pb::auth_server::Auth for AuthService {
    async fn auth_enable(&self, request: Request<pb::AuthEnableRequest>) -> Reply<pb::AuthEnableResponse> {
        let header = self.change(self.take(request)?.1, AuthOp::SetEnabled(true)).await?;
        if self.context.identity.peer_scheme == "http" {
            tracing::warn!(
                "authentication is enabled, but the peer port is plaintext: anyone whom it serves can act as a member; set --peer-tls-dir"
            );
        }
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    async fn auth_disable(&self, request: Request<pb::AuthDisableRequest>) -> Reply<pb::AuthDisableResponse> {
        if self.context.auth.settings.require_auth && !self.is_operator {
            let (node, caller) = (self.context.serving()?, Caller::of(&request));
            let who = self.context.authorize(&node, &caller, Auth::check_admin).await?;
            let forbidden = std::future::ready(Err(ClientError::DisableForbidden.into()));
            return self.context.audited(&caller, who.as_ref(), serde_json::json!({}), forbidden).await;
        }
        let header = self.change(self.take(request)?.1, AuthOp::SetEnabled(false)).await?;
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    async fn auth_status(&self, _request: Request<pb::AuthStatusRequest>) -> Reply<pb::AuthStatusResponse> {
        let node = self.context.serving()?;
        let published = self.context.view(&node, false).await?;
        let (auth, header) = (published.kv.auth(), Some(header(&node.status(), published.kv.revision().0)));
        Ok(Response::new(pb::AuthStatusResponse {
            header,
            enabled: auth.is_enabled(),
            auth_revision: auth.revision(),
        }))
    }

    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Reply<pb::AuthenticateResponse> {
        let (request, caller) = self.take(request)?;
        let node = self.context.serving()?;
        let token = self.sign_in(&node, &caller, &request).await?;
        let header = Some(header(&node.status(), node.summary().unwrap_or_default().revision.0));
        Ok(Response::new(pb::AuthenticateResponse { header, token }))
    }

    /// As in etcd, `hashedPassword` is ignored here.
    async fn user_add(&self, request: Request<pb::AuthUserAddRequest>) -> Reply<pb::AuthUserAddResponse> {
        let (pb::AuthUserAddRequest { name, password, options, hashed_password: _ }, caller) =
            self.take(request)?;
        let no_password = options.is_some_and(|options| options.no_password);
        let password_hash = if no_password { Bytes::new() } else { self.hash(&caller, password).await? };
        let header =
            self.change(caller, AuthOp::AddUser(Credentials { name, password_hash, no_password })).await?;
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    async fn user_get(&self, request: Request<pb::AuthUserGetRequest>) -> Reply<pb::AuthUserGetResponse> {
        let (pb::AuthUserGetRequest { name }, caller) = self.take(request)?;
        let is_own = |who: Option<&Principal>| who.is_some_and(|who| who.name == name);
        let (published, header) =
            self.read(caller, |auth, who| if is_own(who) { Ok(()) } else { auth.check_admin(who) }).await?;
        let user = published.kv.auth().user(&name).ok_or(refusal(AuthRefusal::UserNotFound))?;
        let roles = user.roles().map(str::to_owned).collect();
        Ok(Response::new(pb::AuthUserGetResponse { header, roles }))
    }

    async fn user_list(&self, request: Request<pb::AuthUserListRequest>) -> Reply<pb::AuthUserListResponse> {
        let (published, header) = self.read(self.take(request)?.1, Auth::check_admin).await?;
        let users = published.kv.auth().users().map(|user| user.name().to_owned()).collect();
        Ok(Response::new(pb::AuthUserListResponse { header, users }))
    }

    async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> Reply<pb::AuthUserDeleteResponse> {
        let (request, caller) = self.take(request)?;
        let header = self.change(caller, AuthOp::DeleteUser(request.name)).await?;
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    /// As in etcd, `hashedPassword` is used if `password` is empty. If both are, no password matches afterwards.
    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Reply<pb::AuthUserChangePasswordResponse> {
        let (pb::AuthUserChangePasswordRequest { name, password, hashed_password }, caller) =
            self.take(request)?;
        let password_hash = if password.is_empty() {
            STANDARD.decode(hashed_password).map_err(|_| refusal(AuthRefusal::InvalidPasswordHash))?.into()
        } else {
            self.hash(&caller, password).await?
        };
        let op = AuthOp::ChangePassword(Credentials { name, password_hash, no_password: false });
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header: self.change(caller, op).await? }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Reply<pb::AuthUserGrantRoleResponse> {
        let (pb::AuthUserGrantRoleRequest { user, role }, caller) = self.take(request)?;
        let header = self.change(caller, AuthOp::GrantRole(UserRole { user, role })).await?;
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Reply<pb::AuthUserRevokeRoleResponse> {
        let (pb::AuthUserRevokeRoleRequest { name, role }, caller) = self.take(request)?;
        let header = self.change(caller, AuthOp::RevokeRole(UserRole { user: name, role })).await?;
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(&self, request: Request<pb::AuthRoleAddRequest>) -> Reply<pb::AuthRoleAddResponse> {
        let (request, caller) = self.take(request)?;
        let header = self.change(caller, AuthOp::AddRole(request.name)).await?;
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    async fn role_get(&self, request: Request<pb::AuthRoleGetRequest>) -> Reply<pb::AuthRoleGetResponse> {
        let (pb::AuthRoleGetRequest { role: name }, caller) = self.take(request)?;
        let rule = |auth: &Auth, who: Option<&Principal>| {
            let has_role = who.and_then(|who| auth.user(&who.name)).is_some_and(|user| user.has_role(&name));
            if has_role { Ok(()) } else { auth.check_admin(who) }
        };
        let (published, header) = self.read(caller, rule).await?;
        let role = published.kv.auth().role(&name).ok_or(refusal(AuthRefusal::RoleNotFound))?;
        let wire =
            |Permission { kind, key, end }| authpb::Permission { perm_type: kind, key, range_end: end };
        let perm = if name == ROOT {
            let end = Bytes::from_static(b"\0");
            vec![wire(Permission { kind: PermissionKind::ReadWrite as i32, key: Bytes::new(), end })]
        } else {
            role.permissions().cloned().map(wire).collect()
        };
        Ok(Response::new(pb::AuthRoleGetResponse { header, perm }))
    }

    async fn role_list(&self, request: Request<pb::AuthRoleListRequest>) -> Reply<pb::AuthRoleListResponse> {
        let (published, header) = self.read(self.take(request)?.1, Auth::check_admin).await?;
        let roles = published.kv.auth().roles().map(|role| role.name().to_owned()).collect();
        Ok(Response::new(pb::AuthRoleListResponse { header, roles }))
    }

    async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> Reply<pb::AuthRoleDeleteResponse> {
        let (request, caller) = self.take(request)?;
        let header = self.change(caller, AuthOp::DeleteRole(request.role)).await?;
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Reply<pb::AuthRoleGrantPermissionResponse> {
        let (pb::AuthRoleGrantPermissionRequest { name, perm }, caller) = self.take(request)?;
        let permission =
            perm.map(|perm| Permission { kind: perm.perm_type, key: perm.key, end: perm.range_end });
        let header =
            self.change(caller, AuthOp::GrantPermission(RolePermission { role: name, permission })).await?;
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Reply<pb::AuthRoleRevokePermissionResponse> {
        let (pb::AuthRoleRevokePermissionRequest { role, key, range_end }, caller) = self.take(request)?;
        let permission = Some(Permission { kind: 0, key, end: range_end });
        let header =
            self.change(caller, AuthOp::RevokePermission(RolePermission { role, permission })).await?;
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse { header }))
    }
}
