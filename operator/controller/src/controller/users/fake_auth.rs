//! An in-memory Auth service behind mutual TLS, for tests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use k8s_openapi::jiff::Timestamp;
use outrigger_proto::authpb::Permission;
use outrigger_proto::etcdserverpb::auth_server::{Auth, AuthServer};
use outrigger_proto::etcdserverpb::*;
use outrigger_resources::admin_client::{AdminClients, Callee, Deadlines};
use outrigger_resources::certificates::{
    BUNDLE, Certificates, Lifetimes, Subjects, issued, operators_ends, pem, renew,
};
use outrigger_tls::{Cluster, Ends, Material};
use tokio::net::TcpListener;
use tonic::{Request, Response, Status};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Store {
    pub(super) enabled: bool,
    pub(super) revision: u64,
    /// The password and the roles of each user. A user that was created without a password has the empty one.
    pub(super) users: BTreeMap<String, (String, BTreeSet<String>)>,
    pub(super) roles: BTreeMap<String, Vec<Permission>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct FakeAuth(Arc<Mutex<Store>>);

type Reply<T> = Result<Response<T>, Status>;

impl FakeAuth {
    pub(super) fn store(&self) -> MutexGuard<'_, Store> {
        self.0.lock().unwrap()
    }

    /// Serves one connection as the member `orders-0`.
    pub(super) async fn serve(&self, cluster: &Cluster) -> (AdminClients, Callee) {
        let pod = "orders-0".to_owned();
        let subjects = Subjects { cluster, pods: std::slice::from_ref(&pod), zone: "orders-peers" };
        let now = Timestamp::now().as_second();
        let certificates = renew(&Certificates::default(), subjects, now, Lifetimes::default()).unwrap();
        let own = pem(&issued(&certificates.members, &pod).unwrap(), &certificates.members[BUNDLE]);
        let ends = Ends::new(Arc::new(Material::read(&own).unwrap())).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (mut near, far) = tokio::io::duplex(1 << 16);
        tokio::spawn(async move {
            let (socket, _) = listener.accept().await.unwrap();
            socket.set_nodelay(true).unwrap();
            let (mut tls, _) = ends.accept(socket).await.unwrap();
            tokio::io::copy_bidirectional(&mut tls, &mut near).await.ok();
        });
        let incoming = futures::stream::iter([Ok::<_, std::io::Error>(far)]);
        let incoming = futures::StreamExt::chain(incoming, futures::stream::pending());
        tokio::spawn(
            tonic::transport::Server::builder().serve_with_incoming(AuthServer::new(self.clone()), incoming),
        );
        (
            AdminClients::new(Deadlines::default(), operators_ends(&certificates).unwrap()),
            Callee { pod, address },
        )
    }

    fn change<T: Default>(&self, change: impl FnOnce(&mut Store)) -> Reply<T> {
        let mut store = self.store();
        change(&mut store);
        store.revision += 1;
        Ok(Response::new(T::default()))
    }
}

#[tonic::async_trait]
impl Auth for FakeAuth {
    async fn auth_status(&self, _: Request<AuthStatusRequest>) -> Reply<AuthStatusResponse> {
        let store = self.store();
        Ok(Response::new(AuthStatusResponse {
            header: None,
            enabled: store.enabled,
            auth_revision: store.revision,
        }))
    }

    async fn auth_enable(&self, _: Request<AuthEnableRequest>) -> Reply<AuthEnableResponse> {
        self.change(|store| store.enabled = store.users["root"].1.contains("root"))
    }

    async fn auth_disable(&self, _: Request<AuthDisableRequest>) -> Reply<AuthDisableResponse> {
        self.change(|store| store.enabled = false)
    }

    async fn user_get(&self, request: Request<AuthUserGetRequest>) -> Reply<AuthUserGetResponse> {
        let user = self.store().users.get(&request.get_ref().name).cloned();
        let (_, roles) = user.ok_or(Status::failed_precondition("etcdserver: user name not found"))?;
        Ok(Response::new(AuthUserGetResponse { header: None, roles: roles.into_iter().collect() }))
    }

    async fn user_add(&self, request: Request<AuthUserAddRequest>) -> Reply<AuthUserAddResponse> {
        let AuthUserAddRequest { name, password, .. } = request.into_inner();
        self.change(|store| assert!(store.users.insert(name, (password, BTreeSet::new())).is_none()))
    }

    async fn user_delete(&self, request: Request<AuthUserDeleteRequest>) -> Reply<AuthUserDeleteResponse> {
        assert!(request.get_ref().name != "root" || !self.store().enabled);
        self.change(|store| assert!(store.users.remove(&request.get_ref().name).is_some()))
    }

    async fn user_grant_role(
        &self,
        request: Request<AuthUserGrantRoleRequest>,
    ) -> Reply<AuthUserGrantRoleResponse> {
        let AuthUserGrantRoleRequest { user, role } = request.into_inner();
        self.change(|store| assert!(store.users.get_mut(&user).unwrap().1.insert(role)))
    }

    async fn user_revoke_role(
        &self,
        request: Request<AuthUserRevokeRoleRequest>,
    ) -> Reply<AuthUserRevokeRoleResponse> {
        let AuthUserRevokeRoleRequest { name, role } = request.into_inner();
        self.change(|store| assert!(store.users.get_mut(&name).unwrap().1.remove(&role)))
    }

    async fn user_change_password(
        &self,
        request: Request<AuthUserChangePasswordRequest>,
    ) -> Reply<AuthUserChangePasswordResponse> {
        let AuthUserChangePasswordRequest { name, password, .. } = request.into_inner();
        self.change(|store| {
            let stored = &mut store.users.get_mut(&name).unwrap().0;
            if !stored.is_empty() {
                *stored = if password.is_empty() { "(revoked)".to_owned() } else { password };
            }
        })
    }

    async fn authenticate(&self, request: Request<AuthenticateRequest>) -> Reply<AuthenticateResponse> {
        let AuthenticateRequest { name, password } = request.into_inner();
        match self.store().users[&name].0.as_str() {
            "" => {
                Err(Status::unknown("auth: authentication failed, password was given for no password user"))
            }
            stored if stored == password => Ok(Response::new(AuthenticateResponse::default())),
            _ => Err(Status::invalid_argument(
                "etcdserver: authentication failed, invalid user ID or password",
            )),
        }
    }

    async fn role_list(&self, _: Request<AuthRoleListRequest>) -> Reply<AuthRoleListResponse> {
        Ok(Response::new(AuthRoleListResponse {
            header: None,
            roles: self.store().roles.keys().cloned().collect(),
        }))
    }

    async fn role_get(&self, request: Request<AuthRoleGetRequest>) -> Reply<AuthRoleGetResponse> {
        let perm = self.store().roles.get(&request.get_ref().role).cloned();
        let perm = perm.ok_or(Status::failed_precondition("etcdserver: role name not found"))?;
        Ok(Response::new(AuthRoleGetResponse { header: None, perm }))
    }

    async fn role_add(&self, request: Request<AuthRoleAddRequest>) -> Reply<AuthRoleAddResponse> {
        self.change(|store| assert!(store.roles.insert(request.into_inner().name, Vec::new()).is_none()))
    }

    async fn role_delete(&self, request: Request<AuthRoleDeleteRequest>) -> Reply<AuthRoleDeleteResponse> {
        let role = request.into_inner().role;
        self.change(|store| {
            assert!(store.roles.remove(&role).is_some());
            store.users.values_mut().for_each(|(_, roles)| roles.retain(|held| *held != role));
        })
    }

    async fn role_revoke_permission(
        &self,
        request: Request<AuthRoleRevokePermissionRequest>,
    ) -> Reply<AuthRoleRevokePermissionResponse> {
        let AuthRoleRevokePermissionRequest { role, key, .. } = request.into_inner();
        self.change(|store| store.roles.get_mut(&role).unwrap().retain(|held| held.key != key))
    }

    async fn role_grant_permission(
        &self,
        request: Request<AuthRoleGrantPermissionRequest>,
    ) -> Reply<AuthRoleGrantPermissionResponse> {
        let AuthRoleGrantPermissionRequest { name, perm } = request.into_inner();
        self.change(|store| store.roles.get_mut(&name).unwrap().extend(perm))
    }
}
