//! Authentication on real members: tokens, identities without a token, and calls that outlive their permission.

mod matrix;
mod runbook;
pub(super) mod session;

use anyhow::{Context, Result, ensure};
use outrigger_proto::etcdserverpb::PutRequest;
use outrigger_proto::etcdserverpb::kv_client::KvClient;
use outrigger_proto::v1::SnapshotRequest;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::{binaries, wait};
use tonic::Code;

use session::{GRANT, ROOT_JWT, Session, WITHIN, enable, sign_in, start};

const FAST: &str = "--bcrypt-cost=4";
const DENIED: &str = "etcdserver: permission denied";
const INVALID_TOKEN: &str = "Unauthenticated: etcdserver: invalid auth token";
const APP_KEY: &str = r#"key: "app/k""#;
const WATCH_APP_KEY: &str = r#"create_request {key: "app/k" watch_id: 1}"#;

#[tokio::test]
async fn a_simple_token_is_valid_on_every_member_until_the_password_changes() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start(folder.path(), 3, &[FAST]).await?;
    enable(&cluster).await?;
    let leader = cluster.leader().await?;
    let (at_leader, follower) = (cluster.member(leader)?.client(), (leader + 1) % 3);

    // The follower gets the request before it has applied the token.
    cluster.member_mut(follower)?.process()?.pause()?;
    let token = sign_in(at_leader, "app").await?;
    let lagging = Session::new(cluster.member(follower)?.client(), Some(&token))?;
    let mut read = lagging.open("KV/Range", r#"key: "app/k" serializable: true"#).await?;
    cluster.member_mut(follower)?.process()?.resume()?;
    read.expect(&["OK"]).await?;
    for endpoint in cluster.endpoints() {
        Session::new(endpoint, Some(&token))?.ok("KV/Put", APP_KEY).await?;
    }

    let root = Session::of(at_leader, "root").await?;
    root.ok("Auth/UserChangePassword", r#"name: "app" password: "new-secret""#).await?;
    for endpoint in cluster.endpoints() {
        assert_eq!(Session::new(endpoint, Some(&token))?.call("KV/Range", APP_KEY).await?, INVALID_TOKEN);
        let refused = sign_in(endpoint, "app").await.err().context("the old password works")?;
        ensure!(refused.to_string().contains("authentication failed"), "{refused}");
    }
    for member in &mut cluster.members {
        assert_eq!(member.metric(r#"outrigger_auth_refusals_total{reason="invalid_token"}"#).await?, 1);
        let log = member.process()?.log();
        ensure!(
            log.contains("denied a client request") && !log.contains(&token) && !log.contains("new-secret"),
            "{log}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn watches_and_waiting_calls_end_when_they_lose_their_permission() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = start(folder.path(), 1, &[FAST]).await?;
    let address = cluster.member(0)?.client();
    let mut anonymous = Session::new(address, None)?.open("Watch/Watch", WATCH_APP_KEY).await?;
    anonymous.expect(&["created: true"]).await?;
    enable(&cluster).await?;
    anonymous.expect(&["Unavailable: etcdserver: authentication is now required"]).await?;

    let (root, app) = (Session::of(address, "root").await?, Session::of(address, "app").await?);
    root.ok("Auth/RoleGrantPermission", r#"name: "app" perm {key: "kept"}"#).await?;
    let mut watch = app.open("Watch/Watch", WATCH_APP_KEY).await?;
    watch.send(r#"create_request {key: "other"}"#).await?;
    watch.send(r#"create_request {key: "kept" watch_id: 2}"#).await?;
    for expected in ["watch_id: 1", DENIED, "watch_id: 2"] {
        watch.expect(&["created: true", expected]).await?;
    }
    root.ok("Lease/LeaseGrant", "ID: 7 TTL: 600").await?;
    root.ok("Election/Campaign", r#"name: "app/e" lease: 7"#).await?;
    let mut observer = app.open("Election/Observe", r#"name: "app/e""#).await?;
    observer.expect(&["app/e/7"]).await?;
    let mut waiting = app.open("Lock/Lock", r#"name: "app/e""#).await?;
    let queued = async |count: &str| {
        let range = r#"key: "app/e/" range_end: "app/e0" count_only: true"#;
        wait::until(count, WITHIN, async || {
            root.call("KV/Range", range).await.ok()?.contains(count).then_some(())
        })
        .await
    };
    queued("count: 2").await?;

    root.ok("Auth/RoleRevokePermission", r#"role: "app" key: "app/" range_end: "app0""#).await?;
    root.ok("KV/Put", APP_KEY).await?;
    watch.expect(&["watch_id: 1", "canceled: true", DENIED]).await?;
    observer.expect(&[DENIED]).await?;
    waiting.expect(&[DENIED]).await?;
    queued("count: 1").await?;

    root.ok("Auth/RoleGrantPermission", GRANT).await?;
    root.ok("Auth/UserChangePassword", r#"name: "app" password: "new""#).await?;
    root.ok("KV/Put", APP_KEY).await?;
    root.ok("KV/Put", r#"key: "kept""#).await?;
    watch.expect(&["watch_id: 2", "kept"]).await?;
    root.ok("Auth/UserDelete", r#"name: "app""#).await?;
    watch.expect(&["watch_id: 2", "canceled: true", DENIED]).await
}

#[tokio::test]
async fn a_hundred_users_sign_in_at_once_from_one_address() -> Result<()> {
    let folder = tempfile::tempdir()?;
    // At this cost, requests arrive much faster than they are verified.
    let cluster = start(folder.path(), 1, &["--bcrypt-cost=8"]).await?;
    let address = cluster.member(0)?.client();
    let (users, anonymous) =
        ((0..100).map(|number| format!("service{number}")), Session::new(address, None)?);
    for user in users.clone() {
        anonymous.ok("Auth/UserAdd", &format!("name: {user:?} password: {user:?}")).await?;
    }
    enable(&cluster).await?;
    let tokens = futures::future::try_join_all(users.map(async |user| sign_in(address, &user).await)).await?;
    assert_eq!(std::collections::BTreeSet::from_iter(tokens).len(), 100);
    Ok(())
}

#[tokio::test]
async fn a_stream_keeps_its_user_until_the_password_changes() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = start(folder.path(), 1, &[FAST, &session::jwt_flag(folder.path(), "2s")?]).await?;
    enable(&cluster).await?;
    let address = cluster.member(0)?.client();
    // Repeated if the token expires before the watcher is created.
    let watching = async || {
        let app = Session::of(address, "app").await?;
        let mut unused = app.open("Watch/Watch", "create_request {start_revision: -1}").await?;
        unused.expect(&["canceled"]).await?;
        let mut renewals = app.open("Lease/LeaseKeepAlive", "ID: 7").await?;
        renewals.expect(&["OK"]).await?;
        let mut watch = app.open("Watch/Watch", WATCH_APP_KEY).await?;
        watch.expect(&["watch_id: 1"]).await?;
        Ok((app, [watch, unused, renewals]))
    };
    let (app, [mut watch, mut unused, mut renewals]) = cluster.seen("a watcher", watching).await?;
    let expired = async || (app.call("KV/Range", APP_KEY).await.ok()? == INVALID_TOKEN).then_some(());
    wait::until("the token's expiry", WITHIN, expired).await?;
    let root = Session::new(address, Some(ROOT_JWT))?;
    root.ok("Auth/RoleAdd", r#"name: "unrelated""#).await?;
    unused.send(WATCH_APP_KEY).await?;
    unused.expect(&["watch_id: 1"]).await?;
    unused.send(r#"create_request {key: "other"}"#).await?;
    unused.expect(&["canceled", DENIED]).await?;
    renewals.send("ID: 7").await?;
    renewals.expect(&["OK"]).await?;
    root.ok("KV/Put", APP_KEY).await?;
    watch.expect(&["events", "app/k"]).await?;
    unused.expect(&["events", "app/k"]).await?;

    root.ok("Auth/UserChangePassword", r#"name: "app" password: "new""#).await?;
    unused.send(r#"create_request {key: "app/2"}"#).await?;
    unused.expect(&["canceled", "invalid auth token"]).await?;
    // A new user of the same name is not the stream's.
    root.ok("Auth/UserDelete", r#"name: "app""#).await?;
    root.ok("Auth/UserAdd", r#"name: "app" password: "app""#).await?;
    renewals.send("ID: 7").await?;
    renewals.expect(&[INVALID_TOKEN]).await
}

#[tokio::test]
async fn the_local_user_has_its_own_permissions_and_keeps_writing_while_auth_is_enabled() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = start(folder.path(), 1, &[FAST, "--local-user=app"]).await?;
    let member = cluster.member(0)?;
    let local = Session::new(member.client(), None)?;
    let mut watch = local.open("Watch/Watch", r#"create_request {key: "app/watched"}"#).await?;
    watch.expect(&["created: true"]).await?;
    let write = async || {
        while local.call("Auth/UserList", "").await?.starts_with("OK") {
            futures::future::try_join_all((0..16).map(|_| local.ok("KV/Put", APP_KEY))).await?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(write(), enable(&cluster))?;
    local.ok("KV/Put", r#"key: "app/watched""#).await?;
    watch.expect(&["events", "app/watched"]).await?;
    assert_eq!(local.call("KV/Put", r#"key: "other""#).await?, format!("PermissionDenied: {DENIED}"));
    assert_eq!(Session::new(member.client(), Some("wrong"))?.call("KV/Put", APP_KEY).await?, INVALID_TOKEN);
    Session::of(member.client(), "root").await?.ok("KV/Put", r#"key: "other""#).await
}

#[tokio::test]
async fn the_plaintext_peer_port_serves_neither_users_nor_a_snapshot_once_auth_is_enabled() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = start(folder.path(), 1, &[FAST]).await?;
    let member = cluster.member(0)?;
    enable(&cluster).await?;
    let refused = member.admin()?.snapshot(SnapshotRequest::default()).await.err().context("a snapshot")?;
    assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
    for method in ["Auth/AuthDisable", "KV/Range"] {
        let response = Session::new(member.peer(), None)?.call(method, "").await?;
        ensure!(response.starts_with("Unimplemented"), "{method}: {response}");
    }
    Ok(())
}

#[tokio::test]
async fn a_client_certificate_names_the_user_and_a_snapshot_is_served_over_peer_tls() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 1).await?;
    cluster.enable_tls().await?;
    let pki = cluster.enable_client_tls()?;
    pki.issue_client("app")?;
    let flags = [
        &format!("--trusted-ca-file={}", pki.path("ca.crt")),
        "--client-cert-auth",
        "--client-plaintext=all",
    ];
    cluster.extra_flags.extend(flags.map(str::to_owned));
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let member = cluster.member(0)?;
    session::add_users(member.client()).await?;
    enable(&cluster).await?;
    for (user, key, expected) in
        [("app", "app/k", Code::Ok), ("app", "other", Code::PermissionDenied), ("root", "other", Code::Ok)]
    {
        let mut client = KvClient::new(pki.channel(member.client(), Some(user))?);
        let response = client.put(PutRequest { key: key.into(), ..PutRequest::default() }).await;
        assert_eq!(response.map_or_else(|status| status.code(), |_| Code::Ok), expected, "{user} {key}");
    }
    member
        .admin()?
        .snapshot(SnapshotRequest::default())
        .await?
        .into_inner()
        .message()
        .await?
        .context("no chunk")?;
    Ok(())
}
