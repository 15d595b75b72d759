//! The operator's Auth client and user plan against a real member.

use anyhow::Result;
use outrigger_proto::etcdserverpb::AuthenticateRequest;
use outrigger_proto::etcdserverpb::auth_client::AuthClient;
use outrigger_resources::admin_client::auth::AuthApi;
use outrigger_resources::admin_client::{AdminClients, Callee, Deadlines};
use outrigger_resources::crd::user::Permission;
use outrigger_resources::users::passwords::Password;
use outrigger_resources::users::permissions::grants;
use outrigger_resources::users::plan::{Change, Goal, ROOT, enable, plan};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, OPERATOR};
use outrigger_tests::etcd_wire::{Client, PutRequest, lazy_channel};
use serde_json::json;
use tonic::Code;

use crate::auth::session::WITHIN;

async fn converge(api: AuthApi<'_>, name: &str, goal: &Goal) -> Result<()> {
    for change in plan(name, goal, &api.observe(name).await?) {
        api.apply(change).await?;
    }
    assert_eq!(plan(name, goal, &api.observe(name).await?), [], "{goal:?}");
    Ok(())
}

async fn put(client: &mut Client, key: &'static str) -> Code {
    let request = PutRequest { key: key.into(), ..PutRequest::default() };
    client.put(request, WITHIN).await.map_or_else(|status| status.code(), |_| Code::Ok)
}

#[tokio::test]
async fn planned_users_get_exactly_their_keys() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 1).await?;
    let pki = cluster.enable_tls().await?;
    cluster.extra_flags.extend(["--bcrypt-cost=4", "--local-user=app"].map(str::to_owned));
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let member = cluster.member(0)?;
    let clients =
        AdminClients::new(Deadlines { status: WITHIN, ..Deadlines::default() }, pki.ends(OPERATOR)?);
    let at = Callee { pod: member.name.clone(), address: member.peer().to_string() };
    let api = AuthApi { clients: &clients, at: &at };
    let password = Password::from_random(1);
    let name = password.username("billing");
    let declared = |prefix: &str| {
        let permissions =
            json!([{"access": "ReadWrite", "prefix": prefix}, {"access": "Read", "key": "/limits"}]);
        let permissions: Vec<Permission> = serde_json::from_value(permissions)?;
        anyhow::Ok(Goal::Declared {
            password: Some(password.clone()),
            grants: grants(&permissions)?,
            is_administrator: false,
        })
    };
    converge(api, &name, &declared("/a/")?).await?;
    converge(api, "app", &Goal::Local).await?;
    for change in enable(api.user(ROOT).await?.as_ref()) {
        api.apply(change).await?;
    }
    assert!(api.status().await?.enabled);

    let (mut local, mut billing) = (Client::lazy(member.client())?, Client::lazy(member.client())?);
    let login = AuthenticateRequest { name: name.clone(), password: password.expose().to_owned() };
    let token = AuthClient::new(lazy_channel(member.client())?).authenticate(login).await?.into_inner().token;
    billing.token = Some(token.parse()?);
    assert_eq!(put(&mut local, "/limits").await, Code::Ok);
    assert_eq!(put(&mut billing, "/a/1").await, Code::Ok);
    for key in ["/a0", "/limits"] {
        assert_eq!(put(&mut billing, key).await, Code::PermissionDenied, "{key}");
    }
    converge(api, &name, &declared("/b/")?).await?;
    assert_eq!(
        [put(&mut billing, "/a/1").await, put(&mut billing, "/b/1").await],
        [Code::PermissionDenied, Code::Ok]
    );

    converge(api, &name, &Goal::Absent).await?;
    assert_eq!(put(&mut billing, "/b/1").await, Code::Unauthenticated);
    assert_eq!(api.roles().await?, ["outrigger-local:app", "outrigger:app"]);
    api.apply(Change::AuthDisable).await?;
    assert!(!api.status().await?.enabled);
    Ok(())
}
