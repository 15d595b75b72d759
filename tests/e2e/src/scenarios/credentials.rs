//! Legitimate clients keep their access, revoked ones lose it, and the status says so.
//!
//! Each case has its own cluster of one member, so one run reports every failure.

mod runbooks;

use anyhow::{Context, Result, ensure};
use futures::FutureExt as _;
use futures::future::join_all;
use outrigger_resources::crd::Phase;
use serde_json::{Value, json};

use super::secure::{DENIED, NO_CREDENTIALS, WRONG_PASSWORD, etcdctl, fails, login, read_write, succeeds};
use crate::kubectl::{Kubectl, tell};
use crate::subject::{Subject, condition, manifest};
use crate::user::{User, start_client};
use crate::{Outcome, World, all_passed, seen, store};

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let cases = [
        ("a password comes from the user's own Secret", own_password(kubectl).boxed_local()),
        ("the client CA outlives the RaftCluster", recreated(kubectl).boxed_local()),
        ("saved Secrets keep a client's credentials valid", saved_secrets(kubectl).boxed_local()),
        ("an administrator and the runbooks have access", administrator(kubectl).boxed_local()),
        ("an old certificate is revoked", revoked_certificate(kubectl).boxed_local()),
        ("a user is revoked during a pause", deleted_while_paused(kubectl).boxed_local()),
        ("a locked-out application is reported", forced_apply(kubectl).boxed_local()),
        ("AuthReenabled names the restore", open_backup(world, kubectl).boxed_local()),
        ("root gets a password, and loses it with its RaftUser", root_password(kubectl).boxed_local()),
    ];
    all_passed(join_all(cases.map(async |(name, case)| (name, case.await.inspect(|()| seen(name))))).await)
}

fn secured() -> Value {
    json!({"replicas": 1, "tls": {}, "auth": {"localUser": "app"}})
}

async fn own_password(kubectl: &Kubectl) -> Result<()> {
    let cluster = Subject::create(kubectl, "brought", &secured()).await?;
    let own = User { cluster: &cluster, name: "own" };
    kubectl.set_secret("own-brought", &json!({"password": "first"})).await?;
    own.apply(json!({"permissions": read_write("/own/")})).await?;
    own.until("SecretExists").await?;
    own.apply(json!({"permissions": read_write("/own/"), "passwordSecret": {"name": "own-brought"}})).await?;
    own.until("Synced").await?;
    etcdctl(kubectl, "brought-0", &["--user=own:first", "put", "/own/a", "1"]).await?;
    fails(kubectl, "brought-0", &["--user=own:first", "put", "/other", "1"], DENIED).await?;

    kubectl.set_secret("own-brought", &json!({"password": "second"})).await?;
    // This saves the minute until the operator reads the Secret again.
    kubectl.run(&["annotate", "raftuser/own", "changed=1"]).await?;
    succeeds(kubectl, "brought-0", &["--user=own:second", "get", "/own/a"]).await?;
    fails(kubectl, "brought-0", &["--user=own:first", "get", "/own/a"], WRONG_PASSWORD).await
}

async fn recreated(kubectl: &Kubectl) -> Result<()> {
    let cluster = Subject::create(kubectl, "recreated", &secured()).await?;
    let carts = User { cluster: &cluster, name: "carts" };
    let pod = client_with_copy(carts, json!({"permissions": read_write("/carts/")})).await?;
    let login = login(carts).await?;
    succeeds(kubectl, &pod, &[&login, "put", "/carts/a", "kept"]).await?;
    kubectl.run(&["delete", "raftcluster/recreated", "--cascade=foreground"]).await?;
    Subject::create(kubectl, "recreated", &secured()).await?;
    succeeds(kubectl, &pod, &[&login, "put", "/carts/b", "1"]).await?;
    ensure_kept(kubectl, "recreated-0", "/carts/a").await?;
    let reasons = cluster.event_reasons().await?;
    ensure!(!reasons.iter().any(|reason| reason == "ClientCAReplaced"), "{reasons:?}");

    kubectl.run(&["delete", "secret/recreated-client-issuer"]).await?;
    // Secrets are not watched, so this starts the next reconcile.
    cluster.patch(&json!({"repair": {"unhealthyAfter": "21s"}})).await?;
    cluster.was_told("ClientCAReplaced").await
}

async fn saved_secrets(kubectl: &Kubectl) -> Result<()> {
    let page = tokio::fs::read_to_string("docs/operating/backup-restore.md").await?;
    let directory = tempfile::tempdir()?;
    let follow = async |marker: &str| {
        let mut blocks = page.split("```").filter_map(|block| block.strip_prefix("sh\n"));
        let block = blocks.find(|block| block.contains(marker)).context("the page lacks the command")?;
        let script = format!("cd \"$0\"\n{}", block.replace("shop", kubectl.namespace()));
        let result = tell("bash", &["-ec", &script, &directory.path().display().to_string()], None).await?;
        ensure!(result.ok, "{block}: {}", result.err);
        Ok(())
    };
    let cluster = Subject::create(kubectl, "orders", &secured()).await?;
    let billing = User { cluster: &cluster, name: "billing" };
    let spec = json!({"permissions": read_write("/billing/")});
    let pod = client_with_copy(billing, spec.clone()).await?;
    let login = login(billing).await?;
    follow("> secrets.json").await?;
    kubectl.run(&["delete", "raftcluster/orders", "raftuser/billing", "--cascade=foreground"]).await?;
    let rest = ["pvc/outrigger-data-orders-0", "secret/orders-client-issuer", "secret/billing-orders"];
    kubectl.run(&[&["delete", "--ignore-not-found"][..], &rest].concat()).await?;
    follow("-f secrets.json").await?;
    billing.apply(spec).await?;
    Subject::create(kubectl, "orders", &secured()).await?;
    billing.until("Synced").await?;
    succeeds(kubectl, &pod, &[&login, "put", "/billing/a", "1"]).await
}

async fn administrator(kubectl: &Kubectl) -> Result<()> {
    let cluster = Subject::create(kubectl, "runbooks", &secured()).await?;
    // The runbooks must not depend on what the application may do.
    let app = User { cluster: &cluster, name: "app" };
    app.apply(json!({"permissions": read_write("/app/")})).await?;
    app.until("Synced").await?;
    let admin = User { cluster: &cluster, name: "admin" };
    let pod = client_with_copy(admin, json!({"administrator": true})).await?;
    let login = login(admin).await?;
    succeeds(kubectl, &pod, &[&login, "user", "list"]).await?;
    fails(kubectl, "runbooks-0", &["compaction", "1"], DENIED).await?;
    runbooks::run(&cluster, &login).await?;
    cluster.ready().await.map(drop)
}

async fn revoked_certificate(kubectl: &Kubectl) -> Result<()> {
    let cluster = Subject::create(kubectl, "rotated", &secured()).await?;
    let ship = User { cluster: &cluster, name: "ship" };
    let spec = json!({"authentication": "Certificate", "permissions": read_write("/ship/")});
    let old = client_with_copy(ship, spec).await?;
    let put = ["--cert=/secret/tls.crt", "--key=/secret/tls.key", "put", "/ship/a", "1"];
    succeeds(kubectl, &old, &put).await?;
    kubectl.patch("raftuser/ship", &json!({"spec": {"rotation": 1, "keepPreviousPassword": false}})).await?;
    ship.until("Synced").await?;
    let result = etcdctl(kubectl, &old, &put).await;
    ensure!(result.as_ref().is_err_and(|error| error.to_string().contains(DENIED)), "Synced, but {result:?}");
    ship.start_pod().await?;
    succeeds(kubectl, "ship", &put).await
}

async fn deleted_while_paused(kubectl: &Kubectl) -> Result<()> {
    let cluster = Subject::create(kubectl, "paused", &secured()).await?;
    let temp = User { cluster: &cluster, name: "temp" };
    let pod = client_with_copy(temp, json!({"permissions": read_write("/temp/")})).await?;
    let put = [&login(temp).await?, "put", "/temp/x", "kept"];
    succeeds(kubectl, &pod, &put).await?;
    cluster.patch(&json!({"paused": true})).await?;
    cluster.until("the pause", |_| Ok(())).await?;
    kubectl.run(&["delete", "raftuser/temp"]).await?;
    fails(kubectl, &pod, &put, WRONG_PASSWORD).await?;
    ensure_kept(kubectl, "paused-0", "/temp/x").await
}

async fn forced_apply(kubectl: &Kubectl) -> Result<()> {
    let cluster = Subject::create(kubectl, "forced", &secured()).await?;
    succeeds(kubectl, "forced-0", &["put", "a", "kept"]).await?;
    let reverted = manifest("forced", &json!({"replicas": 1})).to_string();
    let result = kubectl.try_run(&["apply", "--force", "-f", "-"], Some(&reverted)).await?;
    ensure!(result.ok, "{}", result.err);
    fails(kubectl, "forced-0", &["get", "a"], NO_CREDENTIALS).await?;
    cluster
        .until("Degraded by the lockout", |status| {
            let holds = |kind| condition(status, kind).is_some_and(|(holds, _)| holds);
            let is_degraded = holds("Degraded") && status.phase == Some(Phase::Degraded);
            ensure!(holds("ApplicationLockedOut") && is_degraded && !holds("Ready"), "{status:?}");
            Ok(())
        })
        .await?;
    cluster.was_told("ApplicationLockedOut").await?;
    cluster.patch(&secured()).await?;
    cluster.ready().await?;
    ensure_kept(kubectl, "forced-0", "a").await
}

async fn open_backup(world: &World, kubectl: &Kubectl) -> Result<()> {
    let spec = json!({"replicas": 1, "backup": {"to": store::target(kubectl, "store-keys")}});
    let (cluster, ()) = tokio::try_join!(Subject::create(kubectl, "restored", &spec), store::start(kubectl))?;
    succeeds(kubectl, "restored-0", &["put", "a", "kept"]).await?;
    world.plugin(kubectl, &["backup", "restored", "--name", "open", "--wait"]).await?;
    cluster.patch(&secured()).await?;
    cluster.told("AuthEnabled").await?;
    succeeds(kubectl, "restored-0", &["put", "a", "rolled back"]).await?;
    let recover = async |flags: &[&str]| {
        world
            .plugin(kubectl, &[&["recover", "restored", "--from-backup", "open", "--yes"], flags].concat())
            .await
    };
    let is_refused = |result: &Result<String>, text: &str| {
        result.as_ref().is_err_and(|it| format!("{it:#}").contains(text))
    };
    let unstored = recover(&["--users=latest"]).await;
    ensure!(is_refused(&unstored, "not in the store yet"), "{unstored:?}");
    world.plugin(kubectl, &["backup", "restored", "--name", "secured", "--wait"]).await?;
    let unchosen = recover(&[]).await;
    ensure!(is_refused(&unchosen, "changed after the restored point"), "{unchosen:?}");
    let latest = recover(&["--users=latest"]).await?;
    ensure!(latest.contains("has the latest users"), "{latest}");
    cluster.ready().await?;
    ensure_kept(kubectl, "restored-0", "a").await?;
    recover(&["--users=restored"]).await?;
    cluster.ready().await?;
    cluster.was_told("AuthReenabled").await?;
    let selector = "--field-selector=reason=AuthReenabled";
    let messages = kubectl.run(&["get", "events", selector, "-o", "jsonpath={..message}"]).await?;
    ensure!(messages.contains("backup open") && !messages.contains("a client"), "{messages}");
    fails(kubectl, "restored-0", &["user", "list"], DENIED).await?;
    ensure_kept(kubectl, "restored-0", "a").await
}

async fn root_password(kubectl: &Kubectl) -> Result<()> {
    let cluster = Subject::create(kubectl, "rooted", &json!({"replicas": 1})).await?;
    succeeds(kubectl, "rooted-0", &["user", "add", "root", "--no-password"]).await?;
    cluster.patch(&secured()).await?;
    cluster.told("AuthEnabled").await?;
    kubectl.set_secret("root", &json!({"password": "chosen"})).await?;
    let root = User { cluster: &cluster, name: "root" };
    root.apply(json!({"administrator": true, "passwordSecret": {"name": "root"}})).await?;
    root.until("RootHasNoPassword").await?;
    cluster.patch(&json!({"hibernated": true})).await?;
    kubectl.run(&["wait", "--for=delete", "pod/rooted-0", "--timeout=150s"]).await?;
    cluster.patch(&json!({"hibernated": false})).await?;
    root.until("Synced").await?;
    succeeds(kubectl, "rooted-0", &["--user=root:chosen", "user", "list"]).await?;
    kubectl.run(&["delete", "raftuser/root"]).await?;
    fails(kubectl, "rooted-0", &["--user=root:chosen", "user", "list"], WRONG_PASSWORD).await?;
    // etcdctl does not send an empty password.
    let body = r#"--post-data={"name":"root","password":""}"#;
    let url = "http://127.0.0.1:2379/v3/auth/authenticate";
    let result =
        kubectl.try_run(&["exec", "rooted-0", "--", "/busybox", "wget", "-qO-", body, url], None).await?;
    ensure!(result.err.contains("400 Bad Request"), "{result:?}");
    Ok(())
}

/// Creates a RaftUser, and a pod with a copy of its Secret that the operator does not update. Returns the pod's name.
async fn client_with_copy(user: User<'_>, spec: Value) -> Result<String> {
    let (kubectl, name) = (&user.cluster.kubectl, format!("{}-copy", user.name));
    user.apply(spec).await?;
    user.until("Synced").await?;
    kubectl.copy(&format!("secret/{}", user.secret_name()), kubectl, &name).await?;
    let endpoint = json!({"secretKeyRef": {"name": name, "key": "endpoint"}});
    start_client(kubectl, &name, &endpoint, &json!({"secret": {"name": name}})).await?;
    Ok(name)
}

/// Checks that the pod's own application reads the value `kept`.
async fn ensure_kept(kubectl: &Kubectl, pod: &str, key: &str) -> Result<()> {
    let value = etcdctl(kubectl, pod, &["get", key, "--print-value-only"]).await?;
    ensure!(value.trim() == "kept", "{key} is {value:?} in {pod}");
    Ok(())
}
