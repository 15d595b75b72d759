//! The real NATS server, with a template, a headless Service and a PodDisruptionBudget like those of its Helm chart.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::learners::kill_operators;
use super::stay_ready::evict;
use crate::kubectl::{Kubectl, tell};
use crate::subject::{CHANGE, Subject, condition};
use crate::{Outcome, World, seen};

const MANIFEST: &str = include_str!("nats.yaml");
/// `spec.minReadySeconds` in the manifest.
const MIN_READY_SECONDS: i64 = 8;

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    kubectl.apply(MANIFEST).await?;
    let nats = Subject { kubectl: kubectl.clone(), name: "nats".to_owned() };
    let said = nats.told("HeadlessServiceInvalid").await?;
    ensure!(said.contains("nats-headless") && said.contains("publishNotReadyAddresses: true"), "{said}");
    kubectl.patch("service/nats-headless", &json!({"spec": {"publishNotReadyAddresses": true}})).await?;
    nats.ready().await?;
    let service = kubectl.get(&["service", "nats-headless", "--show-managed-fields"]).await?;
    ensure!(
        !service.to_string().contains("outrigger"),
        "the operator wrote to the user's Service: {service}"
    );
    let stream = json!({"name": "orders", "subjects": ["orders"], "num_replicas": 3, "storage": "file"});
    request(kubectl, "nats-0", "$JS.API.STREAM.CREATE.orders", &stream).await?;
    let stored = request(kubectl, "nats-1", "orders", &json!(42)).await?;
    seen("under the user's headless Service, both Outrigger and JetStream form a cluster of three");

    second_budget(&nats).await?;
    let shortest = rolling_update(&nats).await?;
    let message =
        request(kubectl, "nats-2", "$JS.API.STREAM.MSG.GET.orders", &json!({"seq": stored.get("seq")}))
            .await?;
    // The payload is in base64.
    ensure!(message.pointer("/message/data") == Some(&json!("NDI=")), "{message}");
    seen(&format!(
        "a rolling update with the operator killed waits at least {shortest} s for each pod, and keeps the stream"
    ));

    let error =
        kubectl.refused(&MANIFEST.replace("serviceName: nats-headless", "serviceName: other")).await?;
    ensure!(error.contains("spec.serviceName is immutable") && error.contains("create it again"), "{error}");
    let class = kubectl.run(&["get", "pod", "nats-0", "-o", "jsonpath={.status.qosClass}"]).await?;
    ensure!(class == "Burstable", "the pods of a new cluster are {class}");
    Ok(Outcome::default())
}

async fn second_budget(nats: &Subject) -> Result<()> {
    let evict = async || evict(&nats.kubectl, "nats-0").await;
    let said = nats.told("EvictionsBlocked").await?;
    ensure!(
        said.contains("nats, nats-voters") && said.contains("spec.podDisruptionBudget.enabled"),
        "{said}"
    );
    nats.was_told("EvictionsBlocked").await?;
    let error = evict().await.err().context("a pod with two budgets can be evicted")?;
    ensure!(error.to_string().contains("more than one PodDisruptionBudget"), "{error}");
    nats.patch(&json!({"podDisruptionBudget": {"enabled": false}})).await?;
    nats.until("one budget", |status| {
        ensure!(condition(status, "EvictionsBlocked").is_none(), "evictions are still blocked");
        Ok(())
    })
    .await?;
    wait::until_ok("an eviction", CHANGE, evict).await?;
    seen("a second PodDisruptionBudget is reported, and evictions work once ours is switched off");
    Ok(())
}

/// Returns the shortest time between one pod's readiness and the creation of the next, in seconds.
async fn rolling_update(nats: &Subject) -> Result<i64> {
    nats.patch(&json!({"template": {"metadata": {"annotations": {"checksum/config": "2"}}}})).await?;
    nats.until("a wait for minReadySeconds", |status| {
        ensure!(status.conditions.iter().any(|found| found.reason == "MinReadySeconds"), "it does not wait");
        Ok(())
    })
    .await?;
    kill_operators().await?;
    nats.ready().await?;
    nats.kubectl.run(&["wait", "pods", "--all", "--for=condition=Ready", "--timeout=120s"]).await?;
    let columns = r#"jsonpath={range .items[*]}{.metadata.creationTimestamp} {.status.conditions[?(@.type=="Ready")].lastTransitionTime} {end}"#;
    let times =
        nats.kubectl.run(&["get", "pods", "--sort-by=.metadata.creationTimestamp", "-o", columns]).await?;
    let seconds = tell("date", &["--file=-", "+%s"], Some(&times.trim().replace(' ', "\n"))).await?.out;
    let seconds = seconds.lines().map(str::parse).collect::<Result<Vec<i64>, _>>()?;
    let [_, first_ready, second, second_ready, third, _] = *seconds.as_slice() else {
        anyhow::bail!("not three pods: {times}");
    };
    let shortest = (second - first_ready).min(third - second_ready);
    ensure!(
        shortest >= MIN_READY_SECONDS,
        "a pod was replaced {shortest} s after the last one was ready: {times}"
    );
    Ok(shortest)
}

/// Sends a NATS request to one pod until JetStream answers without an error.
async fn request(kubectl: &Kubectl, pod: &str, subject: &str, body: &Value) -> Result<Value> {
    let body = body.to_string();
    let commands = format!(
        "CONNECT {{\"verbose\":false}}\r\nSUB reply 1\r\nPUB {subject} reply {}\r\n{body}\r\n",
        body.len()
    );
    let attempt = async || {
        let ip = kubectl.run(&["get", "pod", pod, "-o", "jsonpath={.status.podIP}"]).await?;
        let mut socket = TcpStream::connect((ip.as_str(), 4222)).await?;
        socket.write_all(commands.as_bytes()).await?;
        let mut lines = BufReader::new(socket).lines();
        while !lines.next_line().await?.context("no reply")?.starts_with("MSG ") {}
        let reply: Value = serde_json::from_str(&lines.next_line().await?.context("no payload")?)?;
        ensure!(reply.get("error").is_none(), "{reply}");
        Ok(reply)
    };
    wait::until_ok(subject, CHANGE, async || tokio::time::timeout(Duration::from_secs(5), attempt()).await?)
        .await
}
