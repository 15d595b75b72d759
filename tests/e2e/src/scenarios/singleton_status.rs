//! A singleton with files and only the defaults. Its status must say whether clients reach it, whose files it has, and whether it would
//! fail over.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outrigger_resources::cluster::build::CLIENT_PORT;
use outrigger_resources::crd::{Phase, RaftClusterStatus};
use outrigger_tests::wait;
use serde_json::{Value, json};

use super::lost_node::link;
use super::network::probe::{Client, Servers};
use super::singleton::{HTTPD_IMAGE, active_pod, template};
use crate::kubectl::{Kubectl, tell};
use crate::subject::{CHANGE, Subject, condition};
use crate::{Outcome, World, measured, policy, seen};

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    world.audit_log()?;
    let (admitted, stranger) = (Client { kubectl, pod: "admitted" }, Client { kubectl, pod: "stranger" });
    let wiki = apply(kubectl).await?;
    tokio::try_join!(admitted.start(), stranger.start())?;
    rehearse(&wiki, admitted).await?;
    let members = Servers::find(kubectl, &["wiki-0", "wiki-1", "wiki-arbiter-0"], &[CLIENT_PORT]).await?;
    members.admit(&[(stranger, &[])]).await?;
    seen("no other pod reaches the keys that hold the files");
    own_policy(&wiki, admitted, stranger).await?;
    good_update(&wiki).await?;
    let outage = broken_standby(world, &wiki, admitted).await?;
    Ok(Outcome {
        notes: vec![measured("from the revert until the Service had the standby", outage)],
        ..Outcome::default()
    })
}

fn pod_template(image: &str) -> Value {
    let container =
        json!({"image": image, "command": ["/busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]});
    let mut template = template(&container, 1);
    if let Value::Object(fields) = &mut template {
        fields.insert("metadata".to_owned(), json!({"labels": {"app": "wiki"}}));
    }
    template
}

async fn apply(kubectl: &Kubectl) -> Result<Subject> {
    let spec = json!({
        "replicas": 2, "arbiter": {}, "singleton": {"container": "app", "files": {"volume": "www", "waitForImport": true}},
        "consensus": {"quota": "64Mi"}, "storage": {"size": "1Gi"}, "template": pod_template(HTTPD_IMAGE),
    });
    let cluster = json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": {"name": "wiki"}, "spec": spec});
    kubectl.apply(&cluster.to_string()).await?;
    Ok(Subject { kubectl: kubectl.clone(), name: "wiki".to_owned() })
}

async fn get_page(client: Client<'_>) -> Result<String> {
    client.busybox(&["timeout", "3", "/busybox", "wget", "-qO-", "http://wiki-leader:8080/page"]).await
}

async fn is_served(client: Client<'_>, page: &str) -> Result<()> {
    wait::until_ok("the page", CHANGE, async || {
        let found = get_page(client).await?;
        ensure!(found == page, "it is {found:?}");
        Ok(())
    })
    .await
}

async fn reports(wiki: &Subject, text: &str) -> Result<RaftClusterStatus> {
    wiki.until(text, |status| {
        let (is_degraded, message) = condition(status, "Degraded").unwrap_or_default();
        ensure!(
            is_degraded && message.contains(text) && status.phase == Some(Phase::Degraded),
            "{:?}: {message}",
            status.phase
        );
        Ok(())
    })
    .await
}

async fn import(wiki: &Subject, page: &str, flags: &str) -> Result<()> {
    let folder = tempfile::tempdir()?;
    tokio::fs::write(folder.path().join("page"), page).await?;
    let (path, namespace) = (folder.path().display(), wiki.kubectl.namespace());
    let exec = format!("kubectl -n {namespace} exec -i wiki-arbiter-0 -- /outrigger files import - {flags}");
    let said = tell("sh", &["-c", &format!("tar c -C {path} . | {exec}")], None).await?;
    ensure!(said.ok, "{}", said.err);
    Ok(())
}

/// The PVCs of a deleted RaftCluster stay, and its successor finds their files.
async fn rehearse(wiki: &Subject, client: Client<'_>) -> Result<()> {
    let recreate = async || {
        wiki.kubectl.run(&["delete", "raftcluster", "wiki"]).await?;
        apply(&wiki.kubectl).await?;
        reports(wiki, "are from a deleted RaftCluster").await?;
        ensure!(get_page(client).await.is_err(), "the program serves the earlier files");
        anyhow::Ok(())
    };
    reports(wiki, "store them with `outrigger files import`").await?;
    import(wiki, "rehearsal", "").await?;
    is_served(client, "rehearsal").await?;
    recreate().await?;
    import(wiki, "real", "--replace").await?;
    is_served(client, "real").await?;
    recreate().await?;
    wiki.outrigger("wiki-0", &["files", "accept"]).await?;
    is_served(client, "real").await?;
    active_pod(wiki).await?;
    seen("the files of a deleted RaftCluster are served only after they are replaced or accepted");
    Ok(())
}

async fn own_policy(wiki: &Subject, admitted: Client<'_>, stranger: Client<'_>) -> Result<()> {
    let admit = async |port: u16| {
        let rule = json!({"from": [{"podSelector": {"matchLabels": {"app": admitted.pod}}}], "ports": [{"port": port}]});
        let spec = json!({"podSelector": {"matchLabels": {"app": "wiki"}}, "ingress": [rule]});
        policy::apply(&wiki.kubectl, "wiki-clients", &spec).await
    };
    admit(9090).await?;
    let status = reports(wiki, "NetworkPolicy wiki-clients keeps clients from the leader Service").await?;
    ensure!(condition(&status, "LeaderServiceReady").is_some_and(|(holds, _)| !holds), "{status:?}");
    wait::until_ok("the closed gate", CHANGE, async || {
        ensure!(get_page(admitted).await.is_err(), "it is open");
        Ok(())
    })
    .await?;
    admit(8080).await?;
    is_served(admitted, "real").await?;
    ensure!(get_page(stranger).await.is_err(), "the gate admits a client that the policy does not");
    wiki.ready().await?;
    seen(
        "a policy for the program's port admits the same clients to the gate, and one that admits none is named",
    );
    Ok(())
}

async fn good_update(wiki: &Subject) -> Result<()> {
    wiki.patch(&json!({"template": {"metadata": {"annotations": {"version": "2"}}}})).await?;
    let blamed = std::sync::Mutex::new(None);
    wiki.until("the end of the update", |status| {
        let (is_ready, message) = condition(status, "Ready").unwrap_or_default();
        if message.contains("fix or revert")
            && let Ok(mut blamed) = blamed.lock()
        {
            *blamed = Some(message.clone());
        }
        ensure!(is_ready, "{message}");
        Ok(())
    })
    .await?;
    ensure!(blamed.lock().is_ok_and(|blamed| blamed.is_none()), "a good update was blamed: {blamed:?}");
    let (pod, table) = (active_pod(wiki).await?, wiki.kubectl.run(&["get", "raftcluster", "wiki"]).await?);
    let columns: Vec<_> = table.lines().filter_map(|line| line.split_whitespace().nth_back(1)).collect();
    ensure!(columns == ["SINGLETON", pod.as_str()], "{table}");
    seen("a good update is never blamed, and kubectl get shows the pod that runs the program");
    Ok(())
}

/// Returns the time from the revert until the leader Service selects the standby.
async fn broken_standby(world: &World, wiki: &Subject, client: Client<'_>) -> Result<Duration> {
    let (kubectl, active) = (&wiki.kubectl, active_pod(wiki).await?);
    // The pull policy keeps the kubelet from asking a registry.
    let mut mistyped = pod_template("localhost/outrigger-test/mistyped:1");
    let container =
        mistyped.pointer_mut("/spec/containers/0").and_then(Value::as_object_mut).context("a container")?;
    container.insert("imagePullPolicy".to_owned(), json!("Never"));
    wiki.patch(&json!({"template": mistyped})).await?;
    let status = reports(wiki, "container app waits: ErrImageNeverPull").await?;
    ensure!(status.fault_tolerance == 0, "{status:?}");
    let screen = world.plugin(kubectl, &["status", "wiki"]).await?;
    ensure!(screen.contains("none, so the program would not fail over"), "{screen}");
    wiki.until("the standby's vote", |status| {
        ensure!(status.ready_replicas == 3 && status.fault_tolerance == 0, "{status:?}");
        Ok(())
    })
    .await?;

    let node = kubectl.run(&["get", "pod", &active, "-o", "jsonpath={.spec.nodeName}"]).await?;
    link("cut", &node).await?;
    let repaired = async {
        reports(wiki, "the program runs in no pod").await?;
        wiki.patch(&json!({"template": pod_template(HTTPD_IMAGE)})).await?;
        let reverted = Instant::now();
        // This wait is shorter than `spec.repair.unhealthyAfter`, which would also end the outage.
        wiki.until("the standby's program", |status| {
            let selected = status.leader_service.as_ref().and_then(|service| service.pod.as_ref());
            ensure!(selected.is_some_and(|pod| *pod != active), "{status:?}");
            ensure!(condition(status, "LeaderServiceReady").is_some_and(|(holds, _)| holds), "{status:?}");
            Ok(())
        })
        .await?;
        anyhow::Ok(reverted.elapsed())
    };
    let repaired = repaired.await;
    let outage = link("heal", &node).await.and(repaired)?;
    is_served(client, "real").await?;
    seen(
        "without a working standby the cluster is Degraded, and a revert repairs it while the active node is cut off",
    );
    Ok(outage)
}
