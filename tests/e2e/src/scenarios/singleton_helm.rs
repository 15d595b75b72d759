//! An ordinary chart goes through the post-renderer. Each run of its program adds its version to a page, which shows whose files it has.

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::json;

use super::network::probe::Client;
use super::singleton::{HTTPD_IMAGE, active_pod};
use crate::kubectl::{Kubectl, Said, tell};
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, World, seen};

const CHART: &str = "tests/e2e/src/scenarios/singleton_helm";
const GUARD_KINDS: &str = "validatingadmissionpolicy,validatingadmissionpolicybinding";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    world.audit_log()?;
    let client = Client { kubectl, pod: "client" };
    let cluster = Subject { kubectl: kubectl.clone(), name: "wiki-ha".to_owned() };
    // It outlasts the namespace of an earlier run.
    let guard = format!("wiki-ha.{}.outrigger.dev", kubectl.namespace());
    kubectl.run(&["delete", GUARD_KINDS, &guard, "--ignore-not-found"]).await?;
    client.start().await?;
    let namespace = format!("--post-renderer-args=--namespace={}", kubectl.namespace());
    let converted = ["--post-renderer=outrigger", &namespace];

    deploy(world, kubectl, "a", &[]).await?;
    serves(client, &["a"]).await?;
    deploy(world, kubectl, "b", &converted).await?;
    import(&cluster).await?;
    serves(client, &["a", "b"]).await?;
    seen("converted by an upgrade: the same Service has the old PVC's files");

    active_pod(&cluster).await?;
    deploy(world, kubectl, "c", &converted).await?;
    serves(client, &["a", "b", "c"]).await?;
    active_pod(&cluster).await?;
    let back = helm(world, kubectl, &["rollback", "wiki", "2"]).await?;
    ensure!(back.ok, "{}", back.err);
    serves(client, &["a", "b", "c", "b"]).await?;
    active_pod(&cluster).await?;
    seen("an upgrade and a rollback keep the files");

    let address = async || kubectl.run(&["get", "service", "wiki", "-o", "jsonpath={.spec.clusterIP}"]).await;
    let before = address().await?;
    let refused = helm(world, kubectl, &["rollback", "wiki", "1"]).await?;
    ensure!(!refused.ok && refused.err.contains("would serve outdated files"), "{refused:?}");
    deploy(world, kubectl, "b", &converted).await?;
    ensure!(kubectl.run(&["get", "deployments", "-o", "name"]).await?.is_empty(), "the Deployment is back");
    ensure!(address().await? == before, "the Service was created again");
    serves(client, &["a", "b", "c", "b"]).await?;
    seen("a rollback past the conversion is refused, and the release goes on");
    kubectl.run(&["delete", GUARD_KINDS, &guard]).await?;
    Ok(Outcome::default())
}

async fn deploy(world: &World, kubectl: &Kubectl, version: &str, flags: &[&str]) -> Result<()> {
    let values = format!("--set=image={HTTPD_IMAGE},version={version}");
    let done =
        helm(world, kubectl, &[&["upgrade", "--install", "wiki", CHART, &values], flags].concat()).await?;
    ensure!(done.ok, "{}", done.err);
    Ok(())
}

/// Helm finds the post-renderer in the repository, so nothing is installed.
async fn helm(world: &World, kubectl: &Kubectl, arguments: &[&str]) -> Result<Said> {
    let plugin = std::path::absolute(&world.plugin)?;
    let folder = plugin.parent().context("the plugin's directory")?.to_string_lossy();
    let script = r#"PATH="$0:$PATH" HELM_PLUGINS="$PWD/operator/plugin" exec helm "$@""#;
    tell("sh", &[&["-c", script, &folder, "--namespace", kubectl.namespace()], arguments].concat(), None)
        .await
}

/// Brings the old PVC's files in, once their writer is gone.
async fn import(cluster: &Subject) -> Result<()> {
    let kubectl = &cluster.kubectl;
    wait::until_ok("the old pod's end, and a program that waits for its files", CHANGE, async || {
        ensure!(
            kubectl.run(&["get", "pods", "--selector=pod-template-hash", "-o", "name"]).await?.is_empty()
        );
        let files = cluster.status().await?.singleton.and_then(|singleton| singleton.files);
        ensure!(
            files.and_then(|files| files.blocked).is_some_and(|why| why.contains("outrigger files import"))
        );
        Ok(())
    })
    .await?;
    let mounts = json!([{"name": "old", "mountPath": "/old"}]);
    let spec = json!({
        "containers": [{"name": "app", "image": HTTPD_IMAGE, "command": ["/busybox", "sleep", "3600"], "volumeMounts": mounts}],
        "volumes": [{"name": "old", "persistentVolumeClaim": {"claimName": "wiki"}}],
        "terminationGracePeriodSeconds": 0,
    });
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "old-files"}, "spec": spec});
    kubectl.apply(&pod.to_string()).await?;
    kubectl.run(&["wait", "--for=condition=Ready", "pod/old-files", "--timeout=120s"]).await?;
    let script = r#"kubectl -n "$0" exec old-files -- /busybox tar c -C /old . |
        kubectl -n "$0" exec -i wiki-ha-0 -c outrigger-sidecar -- /outrigger files import -"#;
    let done = tell("sh", &["-c", script, kubectl.namespace()], None).await?;
    ensure!(done.ok, "{}", done.err);
    Ok(())
}

/// A version can run more than once, as in a rolling update.
async fn serves(client: Client<'_>, versions: &[&str]) -> Result<()> {
    wait::until_ok("the page", CHANGE, async || {
        let page = client.busybox(&["timeout", "3", "/busybox", "wget", "-qO-", "http://wiki/page"]).await?;
        let mut found = Vec::from_iter(page.lines());
        found.dedup();
        ensure!(found == versions, "it is {page:?}");
        Ok(())
    })
    .await
}
