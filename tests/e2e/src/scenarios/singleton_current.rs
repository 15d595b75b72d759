//! A changed Secret or ConfigMap is seen by every later run of a singleton, and does not restart the program.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::lost_node::link;
use super::singleton::{HTTPD_IMAGE, active_pod};
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, World, seen};

/// Each run appends what it has started with to a stored file, which it serves.
const SCRIPT: &str =
    "echo $PASSWORD `/busybox cat /seed/motd` >>/data/runs; exec /busybox httpd -f -p 8080 -h /data";
/// A connection to the cut node gets no response.
const ATTEMPT: Duration = Duration::from_secs(2);

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    // Only the test cluster has links that can be cut.
    world.audit_log()?;
    let wiki = create(kubectl).await?;
    let first = active_pod(&wiki).await?;
    ensure!(runs(&wiki, 1).await? == ["1 a"]);

    let standby = uid_of_standby(kubectl, &first).await?;
    kubectl.run(&["annotate", "secret", "wiki", "refreshed=1"]).await?;
    current(&wiki).await?;
    ensure!(
        uid_of_standby(kubectl, &first).await? == standby,
        "a write without a change has recreated the standby"
    );

    change(&wiki, "2", "b", &first).await?;
    ensure!(
        active_pod(&wiki).await? == first && runs(&wiki, 1).await? == ["1 a"],
        "the program was restarted"
    );
    let status = world.plugin(kubectl, &["status", "wiki"]).await?;
    ensure!(
        status.contains(&format!("{first} started before a change of ConfigMap/motd, Secret/wiki")),
        "{status}"
    );
    seen("a change recreates only the standby, and the status names the outdated pod");

    kubectl.run(&["delete", "pod", &first]).await?;
    ensure!(runs(&wiki, 2).await? == ["1 a", "2 b"]);
    seen("after a deletion, the program and its init container have the new values");

    // The standby is outdated too, unless it was recreated in the moment between the two.
    let node = node_of(kubectl, &active_pod(&wiki).await?).await?;
    kubectl.set_secret("wiki", &json!({"PASSWORD": "3"})).await?;
    link("cut", &node).await?;
    let after_cut = runs(&wiki, 3).await;
    let after_cut = link("heal", &node).await.and(after_cut)?;
    ensure!(after_cut == ["1 a", "2 b", "3 b"], "{after_cut:?}");
    seen("a node that is cut off right after a change leaves the program to a recreated standby");

    let node = node_of(kubectl, &current(&wiki).await?).await?;
    let only_wiki = "--pod-selector=outrigger.dev/cluster=wiki";
    let drained = kubectl.run(&["drain", &node, only_wiki, "--delete-emptydir-data", "--timeout=120s"]).await;
    kubectl.run(&["uncordon", &node]).await.and(drained)?;
    let after_drain = runs(&wiki, 4).await?;
    ensure!(after_drain == ["1 a", "2 b", "3 b", "3 b"], "{after_drain:?}");
    seen("a drain does not bring the old value back");

    let last = current(&wiki).await?;
    kubectl.set_secret("wiki", &json!({"PASSWORD": "4"})).await?;
    kubectl.run(&["delete", "pod", &last]).await?;
    current(&wiki).await?;
    let all = runs(&wiki, 5).await?;
    ensure!(all.is_sorted() && all.last().is_some_and(|run| run == "4 b"), "{all:?}");
    seen(&format!("a deletion right after a change ends with the new value: {all:?}"));
    Ok(Outcome::default())
}

/// The program has the Secret in its environment, and an init container copies the ConfigMap for it.
async fn create(kubectl: &Kubectl) -> Result<Subject> {
    kubectl.set_secret("wiki", &json!({"PASSWORD": "1"})).await?;
    kubectl.run(&["create", "configmap", "motd", "--from-literal=motd=a"]).await?;
    let seed = json!({"name": "seed", "mountPath": "/seed"});
    let init = json!({
        "name": "seed", "image": HTTPD_IMAGE, "command": ["/busybox", "cp", "/motd/motd", "/seed/motd"],
        "volumeMounts": [seed, {"name": "motd", "mountPath": "/motd"}],
    });
    let container = json!({
        "name": "app", "image": HTTPD_IMAGE, "ports": [{"containerPort": 8080}], "command": ["/busybox", "sh", "-c", SCRIPT],
        "envFrom": [{"secretRef": {"name": "wiki"}}], "volumeMounts": [seed, {"name": "data", "mountPath": "/data"}],
    });
    let volumes = json!([
        {"name": "data", "emptyDir": {}}, {"name": "seed", "emptyDir": {}}, {"name": "motd", "configMap": {"name": "motd"}},
    ]);
    let pod = json!({"initContainers": [init], "containers": [container], "volumes": volumes, "terminationGracePeriodSeconds": 2});
    let spec = json!({
        "replicas": 2, "arbiter": {}, "singleton": {"container": "app", "files": {"volume": "data"}},
        "consensus": {"quota": "64Mi"}, "storage": {"size": "1Gi"}, "template": {"spec": pod},
    });
    let cluster = json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": {"name": "wiki"}, "spec": spec});
    kubectl.apply(&cluster.to_string()).await?;
    Ok(Subject { kubectl: kubectl.clone(), name: "wiki".to_owned() })
}

/// Changes both objects, and waits until only the pod that runs the program is outdated.
async fn change(wiki: &Subject, password: &str, motd: &str, active: &str) -> Result<()> {
    wiki.kubectl.set_secret("wiki", &json!({"PASSWORD": password})).await?;
    wiki.kubectl.patch("configmap/motd", &json!({"data": {"motd": motd}})).await?;
    let only_active = wiki.until("a current standby", |status| {
        let singleton = status.singleton.as_ref().context("no status.singleton")?;
        let outdated = Vec::from_iter(singleton.inputs.iter().flat_map(|inputs| &inputs.outdated_pods));
        let is_done = matches!(outdated.as_slice(), [pod] if pod.name == active && pod.changed.len() == 2);
        ensure!(is_done && !singleton.standbys.is_empty(), "{singleton:?}");
        Ok(())
    });
    only_active.await.map(drop)
}

/// Waits until no pod is outdated. Returns the one that runs the program.
async fn current(wiki: &Subject) -> Result<String> {
    let version =
        wiki.kubectl.run(&["get", "secret", "wiki", "-o", "jsonpath={.metadata.resourceVersion}"]).await?;
    wiki.until("no outdated pod", |status| {
        let inputs = status.singleton.as_ref().and_then(|it| it.inputs.as_ref()).context("no inputs")?;
        ensure!(
            inputs.resource_versions.get("Secret/wiki") == Some(&version) && inputs.outdated_pods.is_empty(),
            "{inputs:?}"
        );
        Ok(())
    })
    .await?;
    active_pod(wiki).await
}

async fn uid_of_standby(kubectl: &Kubectl, active: &str) -> Result<String> {
    let standby = if active == "wiki-0" { "wiki-1" } else { "wiki-0" };
    kubectl.run(&["get", "pod", standby, "-o", "jsonpath={.metadata.uid}"]).await
}

async fn node_of(kubectl: &Kubectl, pod: &str) -> Result<String> {
    kubectl.run(&["get", "pod", pod, "-o", "jsonpath={.spec.nodeName}"]).await
}

/// Waits until the program has served at least `count` runs. Returns the password and the message of each.
///
/// It asks the pod that the leader Service selects, because the Service's own address may depend on the cut node.
async fn runs(wiki: &Subject, count: usize) -> Result<Vec<String>> {
    let address = "jsonpath={.endpoints[0].addresses[0]}:{.ports[0].port}";
    wait::until_ok(&format!("{count} runs"), CHANGE, async || {
        let slices = ["get", "endpointslices", "-l", "kubernetes.io/service-name=wiki-leader", "-o", "name"];
        let slice = wiki.kubectl.run(&slices).await?;
        let address: SocketAddr = wiki.kubectl.run(&["get", slice.trim(), "-o", address]).await?.parse()?;
        let exchange = async {
            let mut stream = TcpStream::connect(address).await?;
            stream.write_all(b"GET /runs HTTP/1.0\r\n\r\n").await?;
            let mut response = String::new();
            stream.read_to_string(&mut response).await?;
            anyhow::Ok(response)
        };
        let response = tokio::time::timeout(ATTEMPT, exchange).await??;
        let (_, body) = response.split_once("\r\n\r\n").context("the response has no body")?;
        let runs = Vec::from_iter(body.lines().map(str::to_owned));
        ensure!(response.contains(" 200 ") && runs.len() >= count, "{response}");
        anyhow::Ok(runs)
    })
    .await
}
