//! Moves a real etcd that has authentication enabled, with the values and commands of the guide.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::http_client::HttpClient;
use super::{CHART, CLIENT, PASSWORD, helm};
use crate::kubectl::{Kubectl, tell};
use crate::scenarios::secure::{DENIED, fails, succeeds};
use crate::subject::{Subject, condition};
use crate::user::start_client;
use crate::{World, seen};

const GUIDE: &str = "docs/guides/migrate-from-bitnami.md";

pub(super) async fn run(world: &World, kubectl: &Kubectl) -> Result<()> {
    start_etcd(kubectl).await?;
    let defaults = json!({"replicas": 1, "auth": {"existingSecret": "etcd-root"}});
    let swapped = helm(kubectl, &["install", "apisix-etcd", CHART], &defaults).await;
    ensure!(swapped.as_ref().is_err_and(|error| error.to_string().contains(GUIDE)), "{swapped:?}");

    follow_guide(world, kubectl).await?;
    let cluster = Subject { kubectl: kubectl.clone(), name: "store".to_owned() };
    cluster.ready().await?;
    let client = HttpClient::new(kubectl, &cluster);
    client.add_route(1).await?;
    let plaintext = format!("--endpoints={}", client.endpoint);
    fails(kubectl, CLIENT, &[&plaintext, "--user=guest:guest", "get", "a"], DENIED).await?;
    succeeds(
        kubectl,
        CLIENT,
        &["--endpoints=apisix-etcd:2379", "--user=root", "--password", PASSWORD, "put", "forgotten", "1"],
    )
    .await?;
    let again = world
        .plugin(
            kubectl,
            &["migrate", "store", "--endpoints=apisix-etcd:2379", "--user=root", "--password", PASSWORD],
        )
        .await;
    ensure!(
        again.as_ref().is_err_and(|error| error.to_string().contains(r#""forgotten" was written"#)),
        "{again:?}"
    );
    let degraded = cluster.told("Degraded").await?;
    ensure!(degraded.contains("the migration's last check failed"), "{degraded}");
    world.plugin(kubectl, &["migrate", "store", "--accept"]).await?;
    cluster
        .until("the accepted copy", |status| {
            ensure!(condition(status, "Degraded").is_some_and(|(holds, _)| !holds), "it is Degraded");
            Ok(())
        })
        .await?;
    seen("the guide moves etcd's keys and users; the chart refuses to take its StatefulSet's name");

    helm(kubectl, &["upgrade", "store", CHART], &defaults).await?;
    cluster.told("TLSReady").await?;
    let status = cluster.ready().await?;
    ensure!(condition(&status, "PlaintextCredentials").is_none(), "{status:?}");
    let endpoint = json!({"configMapKeyRef": {"name": "store-client", "key": "ETCDCTL_ENDPOINTS"}});
    start_client(kubectl, "tls", &endpoint, &json!({"configMap": {"name": "store-client-ca"}})).await?;
    succeeds(kubectl, "tls", &["--user=root", "--password", PASSWORD, "user", "get", "guest"]).await?;

    let open = json!({"replicas": 1, "auth": {"enabled": false}, "tls": {"enabled": false}});
    helm(kubectl, &["upgrade", "store", CHART], &open).await?;
    cluster.ready().await?;
    succeeds(kubectl, CLIENT, &[&plaintext, "user", "get", "guest"]).await?;
    seen("one upgrade turns TLS on, and another turns TLS and authentication off");
    roll_back_and_scale(&cluster, &open).await
}

async fn roll_back_and_scale(cluster: &Subject, values: &serde_json::Value) -> Result<()> {
    let kubectl = &cluster.kubectl;
    helm(kubectl, &["upgrade", "store", CHART, "--set=storage.size=8Gi,replicas=3"], values).await?;
    cluster.ready().await?;
    let rollback = tell("helm", &["rollback", "store", "--namespace", kubectl.namespace()], None).await?;
    ensure!(rollback.ok, "{}", rollback.err);
    let status = cluster.ready().await?;
    ensure!(status.voters == 1 && status.provisioned_storage.as_deref() == Some("8Gi"), "{status:?}");
    cluster.was_told("StorageNotShrunk").await?;

    kubectl.run(&["scale", "raftcluster/store", "--replicas=3"]).await?;
    cluster.ready().await?;
    let sizes = kubectl
        .run(&["get", "pvc", "-l", "outrigger.dev/cluster=store", "-o", "jsonpath={..requests.storage}"])
        .await?;
    ensure!(sizes == "8Gi 8Gi 8Gi", "{sizes}");
    helm(kubectl, &["upgrade", "store", CHART, "--force-conflicts"], values).await?;
    ensure!(cluster.ready().await?.voters == 1, "Helm has not taken spec.replicas back");
    seen("a rollback keeps the grown volumes, and --force-conflicts undoes kubectl scale");
    Ok(())
}

async fn start_etcd(kubectl: &Kubectl) -> Result<()> {
    kubectl.apply(include_str!("etcd.yaml")).await?;
    kubectl.set_secret("apisix-etcd", &json!({"etcd-root-password": PASSWORD})).await?;
    for command in [
        &["put", "/apisix/routes/0", "upstream-0"][..],
        &["user", "add", "root", "--new-user-password", PASSWORD],
        &["user", "add", "guest:guest"],
        &["auth", "enable"],
    ] {
        succeeds(kubectl, CLIENT, &[&["--endpoints=apisix-etcd:2379"], command].concat()).await?;
    }
    Ok(())
}

async fn follow_guide(world: &World, kubectl: &Kubectl) -> Result<()> {
    let text = tokio::fs::read_to_string(GUIDE).await.context(GUIDE)?;
    let section = text.split("\n## ").find(|section| section.starts_with("Move")).context("no procedure")?;
    let blocks =
        |tag: &str| section.split("```").filter_map(|block| block.strip_prefix(tag)).collect::<String>();
    let directory = tempfile::tempdir()?;
    let path = directory.path();
    tokio::fs::write(path.join("store.yaml"), blocks("yaml\n") + "replicas: 1\n").await?;
    let links = [("charts", "charts".into()), ("kubectl-outrigger", world.plugin.clone())];
    for (name, target) in links {
        tokio::fs::symlink(target.canonicalize()?, path.join(name)).await?;
    }
    let commands = blocks("sh\n").replace("-n shop", &format!("-n {}", kubectl.namespace()));
    let script = format!("cd \"$0\"; PATH=$0:$PATH\n{commands}");
    let result =
        tell("bash", &["-euo", "pipefail", "-c", &script, &path.display().to_string()], Some("yes\n"))
            .await?;
    ensure!(result.ok, "the commands of {GUIDE} failed: {}{}", result.out, result.err);
    Ok(())
}
