//! The audit log of real members: every way in, and what must never be in it.

mod limits;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use outrigger_resources::admin_client::auth::AuthApi;
use outrigger_resources::admin_client::{AdminClients, Callee, Deadlines};
use outrigger_resources::users::plan::Change;
use outrigger_tests::cluster::{Cluster, ClusterMember, OPERATOR};
use outrigger_tests::http1::Connection;
use outrigger_tests::{binaries, wait};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::auth::session::{self, Session, WITHIN};
use crate::etcdctl::Etcdctl;

const FLAGS: [&str; 3] = ["--bcrypt-cost=4", "--audit-log=stdout", "--audit-write-prefix=app/audited/"];

fn lines(member: &ClusterMember) -> Result<Vec<Value>> {
    let log = member.process.as_ref().context("the member does not run")?.log();
    let lines = log.lines().filter(|line| line.starts_with(r#"{"audit":"#));
    Ok(lines.map(serde_json::from_str).collect::<Result<_, _>>()?)
}

/// Whether the line has every field of the pattern.
fn matches(line: &Value, pattern: &Value) -> bool {
    match pattern.as_object() {
        Some(fields) => {
            fields.iter().all(|(name, value)| line.get(name).is_some_and(|found| matches(found, value)))
        }
        None => line == pattern,
    }
}

/// Waits until exactly one line matches each pattern, and checks that requests from the network have a source.
pub(crate) async fn expect(member: &ClusterMember, patterns: &[Value]) -> Result<()> {
    wait::until_ok("the audit lines", WITHIN, async || {
        let lines = lines(member)?;
        for pattern in patterns {
            let count = lines.iter().filter(|line| matches(line, pattern)).count();
            ensure!(count == 1, "{count} lines match {pattern} in {}", json!(lines));
        }
        for line in lines
            .iter()
            .filter(|line| !["member", "socket"].iter().any(|via| matches(line, &json!({"via": via}))))
        {
            ensure!(
                line.get("source").and_then(Value::as_str).is_some_and(|source| source.starts_with("127.")),
                "{line}"
            );
        }
        Ok(())
    })
    .await
}

fn ensure_absent(member: &ClusterMember, secrets: &[&str]) -> Result<()> {
    let text = json!(lines(member)?).to_string();
    for secret in secrets {
        ensure!(!text.contains(secret), "{secret} is in {text}");
    }
    Ok(())
}

async fn start(folder: &Path) -> Result<Cluster> {
    let cluster = session::start(folder, 1, &FLAGS).await?;
    session::enable(&cluster).await?;
    Ok(cluster)
}

#[tokio::test]
async fn what_etcdctl_changes_or_is_denied_has_one_line_without_secrets() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = start(folder.path()).await?;
    let (member, etcdctl) = (cluster.member(0)?, Etcdctl { endpoints: cluster.endpoints() });
    Session::of(member.client(), "root")
        .await?
        .ok("Maintenance/Alarm", "action: ACTIVATE memberID: 7 alarm: NOSPACE")
        .await?;
    let save = format!("root:root snapshot save {}", folder.path().join("snapshot").display());
    let transfer = format!("root:root move-leader {:x}", member.status().await?.member_id);
    for command in [
        "root:root alarm disarm",
        "root:root user add bob:SECRET",
        "root:root user add bob:SECRET",
        "root:root user delete bob",
        "app:app put app/audited/é\n\" SECRET",
        "app:app put app/SECRET SECRET",
        "app:app del app/SECRET",
        "app:app del --prefix --prev-kv app/",
        "app:app del --prefix other/",
        "app:app get SECRET",
        "app:app compaction 2",
        "root:root compaction 2",
        "SECRET:SECRET get a",
        &save,
        &transfer,
    ] {
        etcdctl.run(&format!("--user={command}").split(' ').collect::<Vec<_>>(), "").await?;
    }
    let line = |name, user, outcome, request| json!({"audit": name, "via": "client", "user": user, "outcome": outcome, "request": request});
    let expected = [
        json!({"audit": "AuthEnable", "user": null, "member": member.name}),
        json!({"audit": "RoleGrantPermission", "request": {"role": "app", "access": "ReadWrite", "key": "app/", "range_end": "app0"}}),
        json!({"audit": "UserGrantRole", "request": {"user": "root", "role": "root"}}),
        line("Alarm", "root", "ok", json!({"action": "activate", "alarm": "NOSPACE"})),
        line("Alarm", "root", "ok", json!({"action": "deactivate"})),
        line("UserAdd", "root", "ok", json!({"user": "bob"})),
        line("UserAdd", "root", "failed", json!({"user": "bob"})),
        line("UserDelete", "root", "ok", json!({"user": "bob"})),
        line("Put", "app", "ok", json!({"key": "app/audited/é\\x0a\""})),
        line("DeleteRange", "app", "ok", json!({"key": "app/", "range_end": "app0", "deleted": 1})),
        line("DeleteRange", "app", "denied", json!({"key": "other/"})),
        line("Range", "app", "denied", json!({})),
        line("Compact", "app", "denied", json!({})),
        line("Compact", "root", "ok", json!({"revision": 2})),
        json!({"audit": "Authenticate", "user": null, "error": "authentication_failed"}),
        line("Snapshot", "root", "ok", json!({})),
        line("MoveLeader", "root", "ok", json!({})),
    ];
    expect(member, &expected).await?;
    ensure_absent(member, &["SECRET", "$2a$"])
}

#[tokio::test]
async fn nested_transactions_locks_leases_and_the_gateway_are_audited() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = start(folder.path()).await?;
    let member = cluster.member(0)?;
    let token = session::sign_in(member.client(), "app").await?;
    let (app, root) =
        (Session::new(member.client(), Some(&token))?, Session::of(member.client(), "root").await?);
    let txn = r#"success {request_range {key: "app/a"}} failure {request_put {key: "app/audited/SKIPPED"}}
        success {request_txn {compare {key: "app/a" target: VALUE value: "SECRET"}
            success {request_delete_range {key: "app/SKIPPED" range_end: "app/T"}}
            failure {request_put {key: "app/audited/nested" value: "SECRET"}}
            failure {request_delete_range {key: "app/x" range_end: "app/y"}}}}"#;
    app.ok("KV/Txn", txn).await?;
    app.ok("Lease/LeaseGrant", "ID: 7 TTL: 600").await?;
    app.ok("Lock/Lock", r#"name: "app/audited/lock" lease: 7"#).await?;
    // Only the applier knows the keys of a lease, and denies this.
    root.ok("KV/Put", r#"key: "other" lease: 7"#).await?;
    app.call("Lease/LeaseRevoke", "ID: 7").await?;
    root.ok("Lease/LeaseRevoke", "ID: 7").await?;
    for token in [token.as_str(), "SECRET"] {
        let (header, body) =
            (format!("Authorization: {token}"), r#"{"key": "YXBwLw==", "range_end": "YXBwMA=="}"#);
        Connection::open(member.client()).await?.send("POST /v3/kv/deleterange", Some(&header), body).await?;
    }
    let expected = [
        json!({"audit": "Txn", "revision": 2, "request": {"op": "put", "key": "app/audited/nested"}}),
        json!({"audit": "Txn", "revision": 2, "request": {"op": "delete", "key": "app/x", "deleted": 0}}),
        json!({"audit": "Lock", "user": "app", "request": {"key": "app/audited/lock/7", "lease": "0000000000000007"}}),
        json!({"audit": "LeaseRevoke", "user": "app", "outcome": "denied"}),
        json!({"audit": "LeaseRevoke", "user": "root", "outcome": "ok"}),
        json!({"audit": "DeleteRange", "user": "app", "request": {"key": "app/", "deleted": 1}}),
        json!({"audit": "DeleteRange", "user": null, "error": "invalid_token"}),
    ];
    expect(member, &expected).await?;
    ensure_absent(member, &["SECRET", "SKIPPED", &token])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_peer_port_the_http_port_and_the_socket_are_audited() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 1).await?;
    let pki = cluster.enable_tls().await?;
    let token = folder.path().join("token");
    std::fs::write(&token, "SECRET-0123456789")?;
    cluster
        .extra_flags
        .extend(["--audit-log=stdout".to_owned(), format!("--http-token-file={}", token.display())]);
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let member = cluster.member(0)?;
    let at = Callee { pod: member.name.clone(), address: member.peer().to_string() };
    for name in [OPERATOR, &member.name] {
        let clients =
            AdminClients::new(Deadlines { status: WITHIN, ..Deadlines::default() }, pki.ends(name)?);
        let applied = AuthApi { clients: &clients, at: &at }.apply(Change::AuthDisable).await;
        assert_eq!(applied.is_ok(), name == OPERATOR);
    }
    for header in [None, Some("Authorization: Bearer SECRET-0123456789")] {
        for request in ["PUT /cluster/metadata/keys/color", "DELETE /cluster/peer/7"] {
            Connection::open(member.http()).await?.send(request, header, r#""SECRET""#).await?;
        }
    }
    let socket = format!("--admin-endpoint=unix:{}", member.data.join("admin.sock").display());
    for command in ["snapshot save file", "lost list", "lost confirm", "member remove orders-0"] {
        Command::new(binaries::outrigger()?)
            .env_clear()
            .current_dir(folder.path())
            .arg(&socket)
            .args(command.split(' '))
            .output()
            .await?;
    }
    let id = format!("{:016x}", member.status().await?.member_id);
    let expected = [
        json!({"audit": "Found", "via": "peer", "outcome": "ok"}),
        json!({"audit": "Members", "request": {"members": [{"member_id": id, "name": "orders-0", "voter": true}]}}),
        json!({"audit": "AuthDisable", "via": "peer", "outcome": "ok"}),
        json!({"audit": "AuthDisable", "via": "peer", "outcome": "denied"}),
        json!({"audit": "SetMetadata", "via": "http", "outcome": "denied"}),
        json!({"audit": "SetMetadata", "via": "http", "outcome": "ok", "request": {"key": "color"}}),
        json!({"audit": "Remove", "via": "http", "outcome": "denied"}),
        json!({"audit": "Remove", "via": "http", "request": {"member_id": "0000000000000007"}}),
        json!({"audit": "Snapshot", "via": "socket", "outcome": "ok"}),
        json!({"audit": "LostValues", "via": "socket"}),
        json!({"audit": "Remove", "via": "socket", "outcome": "failed", "request": {"name": "orders-0"}}),
    ];
    expect(member, &expected).await?;
    for line in lines(member)?.iter().filter(|line| line["via"] == "peer") {
        let user = if line["outcome"] == "denied" { "/member/orders-0" } else { "/operator" };
        ensure!(line["user"].as_str().is_some_and(|name| name.ends_with(user)), "{line}");
    }
    ensure_absent(member, &["SECRET", "Status"])
}

#[tokio::test]
async fn the_member_records_its_own_compactions_alarms_and_stop() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster =
        session::start(folder.path(), 1, &[&FLAGS[..], &["--quota-bytes=64KiB"]].concat()).await?;
    let (member, value) = (cluster.member(0)?, "v".repeat(8 << 10));
    let client = Session::new(member.client(), None)?;
    // Overwriting fills the quota with history, and new keys fill it for good.
    for (name, step) in [("Compact", 0), ("SpaceAlarms", 1)] {
        let mut key = 0;
        wait::until_ok(name, WITHIN, async || {
            key += step;
            client.call("KV/Put", &format!(r#"key: "{key}" value: "{value}""#)).await?;
            ensure!(
                lines(member)?.iter().any(|line| matches(line, &json!({"audit": name, "via": "member"})))
            );
            Ok(())
        })
        .await?;
    }
    cluster.member_mut(0)?.process()?.terminate(WITHIN).await?;
    expect(cluster.member(0)?, &[json!({"audit": "Started"}), json!({"audit": "Stopped"})]).await
}
