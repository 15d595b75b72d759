//! Installs `charts/outrigger-cluster` as a dependency, upgrades it, and restores it after the loss of its namespace.

mod http_client;
mod migration;

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::{Value, json};

use self::http_client::HttpClient;
use super::secure::{NO_CREDENTIALS, WRONG_PASSWORD, fails, succeeds};
use crate::kubectl::{Kubectl, tell};
use crate::subject::{CHANGE, Subject, condition, ensure_same_cluster};
use crate::user::User;
use crate::{Outcome, World, all_passed, seen, store};

const CHART: &str = "charts/outrigger-cluster";
/// It has characters that YAML, JSON, shells and templates interpret.
const PASSWORD: &str = r#"007: "p'\ä$(x){{y}}, #"#;
/// A client pod in the scenario's namespace, which outlives the release.
const CLIENT: &str = "client";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let image = ["--image=localhost/outrigger-test/etcdctl:1", "--image-pull-policy=Never"];
    let command = ["--command", "--", "/busybox", "sleep", "1000000"];
    let name = [
        "--override-type=json",
        r#"--overrides=[{"op":"replace","path":"/spec/containers/0/name","value":"app"}]"#,
    ];
    kubectl.run(&[&["run", CLIENT][..], &image, &name, &command].concat()).await?;
    store::start(kubectl).await?;
    kubectl.run(&["wait", "--for=condition=Ready", "pod", CLIENT, "--timeout=60s"]).await?;
    let (dependency, migration) = tokio::join!(dependency(world, kubectl), migration::run(world, kubectl));
    all_passed([("dependency", dependency), ("migration", migration)])
}

async fn dependency(world: &World, outside: &Kubectl) -> Result<()> {
    let inside = outside.sibling("release");
    let cluster = Subject { kubectl: inside.clone(), name: "gateway-etcd".to_owned() };
    let client = HttpClient::new(outside, &cluster);
    recreate_namespace(&inside, outside).await?;
    deploy(&cluster, outside, &[]).await?;
    let first = cluster.status().await?;
    client.add_route(0).await?;
    let endpoint = format!("--endpoints={}", client.endpoint);
    fails(outside, CLIENT, &[&endpoint, "get", "a"], NO_CREDENTIALS).await?;
    fails(outside, CLIENT, &[&endpoint, "--user=root:wrong", "get", "a"], WRONG_PASSWORD).await?;
    seen("installed: root signs in over HTTP, reads, writes and watches; others are refused");

    let audit = [r#"--set-json=etcd.audit={"enabled":true,"writePrefixes":["/apisix/"]}"#];
    deploy(&cluster, outside, &audit).await?;
    ensure_same_cluster(&first, &cluster.status().await?)?;
    client.add_route(1).await?;
    ensure_audited(&inside, outside).await?;
    seen("upgraded: the data is kept, and the audit log names the writer");

    world.plugin(&inside, &["backup", &cluster.name, "--wait"]).await?;
    recreate_namespace(&inside, outside).await?;
    deploy(&cluster, outside, &audit).await?;
    ensure!(cluster.status().await?.restored.is_some(), "the status names no restore");
    client.add_route(2).await?;
    seen("reinstalled in a new namespace: the same client and password find the data");
    Ok(())
}

/// Leaves nothing in the namespace but what is needed to reach the backups.
async fn recreate_namespace(inside: &Kubectl, outside: &Kubectl) -> Result<()> {
    inside.run(&["delete", "namespace", inside.namespace(), "--ignore-not-found"]).await?;
    inside.run(&["create", "namespace", inside.namespace()]).await?;
    outside.copy("secret/store-keys", inside, "store-keys").await?;
    outside.copy("configmap/store-ca", inside, "store-ca").await
}

/// Installs or upgrades the parent chart, and checks the status and the parent's own pod.
async fn deploy(cluster: &Subject, outside: &Kubectl, flags: &[&str]) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let parent = directory.path().display().to_string();
    let assemble =
        format!(r#"cp -r tests/chart/gateway/. "$0" && mkdir "$0/charts" && cp -r {CHART} "$0/charts""#);
    let assembled = tell("sh", &["-c", &assemble, &parent], None).await?;
    ensure!(assembled.ok, "{}", assembled.err);
    let clients = json!({"matchLabels": {"kubernetes.io/metadata.name": outside.namespace()}});
    let values = json!({"etcd": {
        "auth": {"rootPassword": PASSWORD},
        "access": {"from": [{"namespaceSelector": clients}]},
        "backup": {"to": store::target(outside, "store-keys")},
        "restore": {"mode": "LatestOrEmpty"},
    }});
    helm(&cluster.kubectl, &[&["upgrade", "--install", "gateway", &parent], flags].concat(), &values).await?;
    let status = cluster.ready().await?;
    let conditions =
        [("AuthEnabled", true), ("PlaintextCredentials", true), ("OpenAccess", false), ("Degraded", false)];
    for (kind, expected) in conditions {
        let found = condition(&status, kind);
        ensure!(found.as_ref().is_some_and(|(holds, _)| *holds == expected), "{kind} is {found:?}");
    }
    User { cluster, name: "gateway-etcd-root" }.until("Synced").await?;
    succeeds(&cluster.kubectl, "gateway", &["user", "list"]).await
}

async fn helm(kubectl: &Kubectl, arguments: &[&str], values: &Value) -> Result<()> {
    let all = [arguments, &["--namespace", kubectl.namespace(), "--values=-"]].concat();
    let result = tell("helm", &all, Some(&values.to_string())).await?;
    ensure!(result.ok, "helm {arguments:?}: {}", result.err);
    Ok(())
}

async fn ensure_audited(inside: &Kubectl, outside: &Kubectl) -> Result<()> {
    let address = outside.run(&["get", "pod", CLIENT, "-o", "jsonpath={.status.podIP}"]).await?;
    let line = wait::until_ok("an audit line of the put", CHANGE, async || {
        let logs = inside.run(&["logs", "--selector=outrigger.dev/cluster", "--tail=-1"]).await?;
        let line = logs.lines().find(|line| line.starts_with(r#"{"audit":"Put""#));
        line.map(str::to_owned).context("there is none")
    })
    .await?;
    for expected in
        [r#""user":"root""#, r#""outcome":"ok""#, "/apisix/routes/1", &format!(r#""source":"{address}:"#)]
    {
        ensure!(line.contains(expected), "{expected} is not in {line}");
    }
    ensure!(!line.contains("upstream"), "the value is in {line}");
    Ok(())
}
