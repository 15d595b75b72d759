//! What the clients of a singleton see of bad versions, of a scale-down, of a slow start, and of a program that takes long to stop.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::singleton::ProgramState;
use outrigger_tests::wait;
use serde_json::{Value, json};

use super::singleton::client::{Client, LONG_TIMEOUT, TIMEOUT};
use super::singleton::{HTTPD_IMAGE, active_pod, template, with_container};
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject, condition};
use crate::{Outcome, World, seen};

const GRACE_SECONDS: u32 = 30;
const SERVE: &str = "exec /busybox httpd -f -p 8080 -h /www";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    world.audit_log()?;
    let good = format!("echo good >/www/version; {SERVE}");
    let web = with_container(kubectl, "web", &container(&good), GRACE_SECONDS).await?;
    web.patch(&json!({"singleton": {"progressDeadlineSeconds": 15}})).await?;
    let first = active_pod(&web).await?;
    let client = Client::start(kubectl, "web-leader/version", TIMEOUT).await?;
    let mut notes = Vec::new();
    for (bad, problem) in [("exit 3", "exited with code 3"), (SERVE, "was not ready after 15 s")] {
        let since = Instant::now();
        deploy(&web, &container(bad)).await?;
        web.until("the stall", |status| {
            let (is_stalled, message) = condition(status, "Stalled").unwrap_or_default();
            ensure!(is_stalled && message.contains(problem), "{message}");
            ensure!(condition(status, "Ready").is_some_and(|(is_ready, _)| !is_ready), "it is Ready");
            Ok(())
        })
        .await?;
        ensure!(
            client.body().await? == "good" && client.rejected(since) == 0,
            "the bad version got requests"
        );
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": first}});
        let path = format!("/api/v1/namespaces/{}/pods/{first}/eviction", kubectl.namespace());
        let evicted =
            kubectl.try_run(&["create", "--raw", &path, "-f", "-"], Some(&eviction.to_string())).await?;
        ensure!(
            evicted.err.contains("disruption budget"),
            "the working version can be evicted: {}",
            evicted.err
        );
        notes.push(format!("a version that {problem}: clients were out for {:.1?}", client.outage(since)));
        let patient = Client::start(kubectl, "web-leader/version", LONG_TIMEOUT).await?;
        let reverted = Instant::now();
        deploy(&web, &container(&good)).await?;
        ensure!(active_pod(&web).await? == first, "the revert has moved the program");
        ensure!(patient.recovered(reverted).await?.is_zero(), "the revert has interrupted the program");
        seen(&format!("a version that {problem} is given up, and its revert interrupts nothing"));
    }
    notes.push(scale_down(&web, &client).await?);
    slow_start(&web, &client).await?;
    slow_stop(&web).await?;
    Ok(Outcome { notes, ..Outcome::default() })
}

/// Its readiness probe has the default period of 10 s.
fn container(script: &str) -> Value {
    json!({
        "image": HTTPD_IMAGE,
        "command": ["/busybox", "sh", "-c", script],
        "readinessProbe": {"httpGet": {"path": "/version", "port": 8080}},
    })
}

async fn deploy(web: &Subject, container: &Value) -> Result<()> {
    web.patch(&json!({"template": template(container, GRACE_SECONDS)})).await
}

/// The program listens at once, but responds with errors for 5 s.
async fn scale_down(web: &Subject, client: &Client) -> Result<String> {
    web.patch(&json!({"replicas": 3})).await?;
    for _ in 0..2 {
        let pod = active_pod(web).await?;
        if pod != "web-2" {
            web.kubectl.run(&["delete", "pod", &pod]).await?;
        }
    }
    ensure!(active_pod(web).await? == "web-2", "the last standby has not taken over");
    let since = Instant::now();
    web.patch(&json!({"replicas": 2})).await?;
    web.kubectl.run(&["wait", "pod/web-2", "--for=delete", "--timeout=180s"]).await?;
    active_pod(web).await?;
    ensure!(client.body().await? == "good", "the program does not serve");
    seen("a scale-down moves the program out of the pod that it removes");
    Ok(format!("a scale-down from the leading pod: clients were out for {:.1?}", client.outage(since)))
}

async fn slow_start(web: &Subject, client: &Client) -> Result<()> {
    let since = Instant::now();
    deploy(web, &container(&format!("(/busybox sleep 5; echo slow >/www/version) & {SERVE}"))).await?;
    let pod = active_pod(web).await?;
    web.kubectl.run(&["delete", "pod", &pod]).await?;
    ensure!(client.body().await? == "slow", "the new version does not serve");
    ensure!(client.rejected(since) == 0, "{} requests reached a starting program", client.rejected(since));
    seen("a starting program gets no request, in a rollout or after a deletion");

    let pod = active_pod(web).await?;
    web.kubectl.run(&["exec", &pod, "--", "/busybox", "rm", "/www/version"]).await?;
    web.until("the failing readiness probe", |status| {
        let state = status.singleton.as_ref().and_then(|singleton| singleton.state);
        let (is_ready, message) = condition(status, "Ready").unwrap_or_default();
        ensure!(state == Some(ProgramState::NotReady) && !is_ready && message.contains(&pod), "{message}");
        Ok(())
    })
    .await?;
    seen("the cluster is not Ready while its program is not");
    Ok(())
}

/// The program needs three TTLs to stop, and its pod outlasts it so that its log can be read.
async fn slow_stop(web: &Subject) -> Result<()> {
    let script = format!(
        "trap '/busybox sleep 15; echo finished; /busybox sleep 3; exit' TERM; echo ok >/www/version; ({SERVE}) & wait"
    );
    let mut slow = container(&script);
    slow.as_object_mut()
        .context("a container")?
        .insert("lifecycle".to_owned(), json!({"preStop": {"sleep": {"seconds": 1}}}));
    deploy(web, &slow).await?;
    let finishes = async |pod: &str| {
        wait::until_ok("the end of the shutdown", CHANGE, async || {
            let log = web.kubectl.run(&["logs", pod]).await?;
            ensure!(log.contains("finished"), "{log}");
            Ok(())
        })
        .await
    };
    let pod = active_pod(web).await?;
    web.patch(&json!({"hibernated": true})).await?;
    finishes(&pod).await?;
    web.kubectl.run(&["wait", "pods", "--all", "--for=delete", "--timeout=120s"]).await?;
    web.patch(&json!({"hibernated": false})).await?;
    let pod = active_pod(web).await?;
    web.kubectl.run(&["delete", "raftcluster", &web.name, "--wait=false"]).await?;
    finishes(&pod).await?;
    seen("the program gets its grace period in a hibernation, and when the cluster is deleted");
    Ok(())
}
