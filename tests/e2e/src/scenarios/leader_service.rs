//! `spec.leaderService` in its three modes, checked with HTTP requests to the Service. The client port is closed and needs credentials.

mod frozen_operator;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::RaftClusterStatus;
use outrigger_tests::wait;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::kubectl::Kubectl;
use crate::pod_process::PodProcess;
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, World, measured, seen};

const VOTERS: [&str; 3] = ["web-0", "web-1", "web-2"];
const LEARNER: &str = "web-learners-0";
const KEY: &str = "/service/web/leader";
const SIDECAR: &str = "/outrigger\0run";
/// Serves the pod's name at `/hostname`, and campaigns with it.
const APP: &str =
    "/busybox httpd -p 8080 -h /etc; while true; do /etcdctl elect jobs $HOSTNAME; /busybox sleep 1; done";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let app = json!({
        "name": "app", "image": "localhost/outrigger-test/etcdctl:1", "imagePullPolicy": "Never",
        "command": ["/busybox", "sh", "-c", APP], "ports": [{"name": "http", "containerPort": 8080}],
    });
    let spec = json!({
        "learners": 1, "access": {"scope": "Pod"}, "tls": {}, "auth": {"localUser": "app"},
        "repair": {"unhealthyAfter": "5m"}, "template": {"spec": {"containers": [app]}},
    });
    let web = Subject::create(kubectl, "web", &spec).await?;
    let template = async || kubectl.run(&["get", "statefulset/web", "-o", "jsonpath={.spec.template}"]).await;
    let (before, watch) = (template().await?, LabelWatch::start(kubectl)?);
    let mut notes = raft(&web).await?;
    // Before a pod is deleted, whose candidacy would last until its lease expires.
    notes.extend(election(&web).await?);
    notes.extend(key(world, &web).await?);
    faults(&web).await?;
    ensure!(template().await? == before, "spec.leaderService changed the pod template");
    conflicts_and_removal(&web).await?;
    notes.push(format!("{} moves of the label, never on two pods", watch.finish().await?));
    Ok(Outcome { notes, ..Outcome::default() })
}

async fn raft(web: &Subject) -> Result<Vec<String>> {
    web.patch(&json!({"leaderService": {"ports": [{"port": 80, "targetPort": "http"}]}})).await?;
    reason(web, "LeaderSelected").await?;
    let service = Service::find(web, "web-leader").await?;
    let mut leader = web.leader().await?;
    service.reaches(&leader).await?;
    let mut notes = Vec::new();
    for next in
        VOTERS.into_iter().cycle().skip_while(|pod| *pod != leader).skip(1).take(3).collect::<Vec<_>>()
    {
        web.outrigger(&leader, &["member", "transfer", next]).await?;
        notes.push(measured("raft transfer", service.reaches(next).await?));
        next.clone_into(&mut leader);
    }
    seen("the Service follows transfers of the raft leadership");

    let sidecar = process(web, &leader, SIDECAR).await?;
    sidecar.signal("STOP").await?;
    let frozen = Instant::now();
    let next = service.leaves(&leader).await;
    let failover = frozen.elapsed();
    sidecar.signal("CONT").await?;
    let next = next?;
    web.until("the thawed member follows", |status| {
        ensure!(
            status.ready_replicas == 3 && status.leader.as_ref().is_some_and(|leader| leader.name == next),
            "{status:?}"
        );
        Ok(())
    })
    .await?;
    let served_by = wait::until_ok("a response", CHANGE, async || service.answer().await).await?;
    ensure!(served_by == next, "the Service went back to the former leader");
    seen("the Service leaves a frozen leader, and does not return to it");
    notes.push(measured("frozen raft leader, with the election", failover));
    Ok(notes)
}

async fn election(web: &Subject) -> Result<Vec<String>> {
    web.patch(&json!({"leaderService": {"election": "jobs"}})).await?;
    let service = Service::find(web, "web-leader").await?;
    let mut notes = Vec::new();
    for _ in 0..3 {
        let oldest = ["get", "--prefix", "jobs/", "--sort-by=create", "--limit=2", "--print-value-only"];
        let candidates = web.outrigger("web-0", &oldest).await?;
        let (winner, next) = candidates.trim().split_once('\n').context("fewer than two candidates")?;
        service.reaches(winner).await?;
        // etcdctl resigns on SIGTERM.
        process(web, winner, "/etcdctl\0elect").await?.signal("TERM").await?;
        notes.push(measured("election", service.reaches(next).await?));
    }
    seen("the Service follows the winner of an election");
    Ok(notes)
}

async fn key(world: &World, web: &Subject) -> Result<Vec<String>> {
    let kubectl = &web.kubectl;
    let metadata = json!({"labels": {"tier": "primary"}});
    web.patch(
        &json!({"leaderService": {"election": null, "key": KEY, "name": "primary", "type": "NodePort", "metadata": metadata}}),
    )
    .await?;
    reason(web, "NoLeaderKey").await?;
    let service = Service::find(web, "primary").await?;
    let kind = kubectl
        .run(&["get", "services", "-l", "tier=primary", "-o", "jsonpath={.items[*].spec.type}"])
        .await?;
    ensure!(kind == "NodePort", "the labeled Services have the types {kind:?}");
    ensure!(!has_service(web, "web-leader").await?, "the Service with the former name is still there");
    let mut notes = Vec::new();
    for (value, pod) in [("web-2", "web-2"), (LEARNER, LEARNER), ("http://web-0.web-peers:8080", "web-0")] {
        put(web, value).await?;
        notes.push(measured("key", service.reaches(pod).await?));
    }
    let status = world.plugin(kubectl, &["status", "web"]).await?;
    ensure!(status.contains("primary follows the key"), "{status}");
    web.was_told("LeaderServiceMoved").await?;
    seen("the Service follows a key, also to a learner");
    notes.extend(frozen_operator::run(world, web).await?);

    put(web, "s3cret").await?;
    reason(web, "LeaderNotAPod").await?;
    service.has_no_endpoint(web).await?;
    let described = kubectl.run(&["describe", "raftcluster/web"]).await?;
    ensure!(!described.contains("s3cret"), "the key's value is shown: {described}");
    seen("a value that names no pod empties the Service, and is not shown");

    let operators = ["delete", "pods", "-l", "app.kubernetes.io/name=outrigger-operator", "--wait=false"];
    Kubectl::new("outrigger-system").run(&operators).await?;
    put(web, "web-2").await?;
    notes.push(measured("key, with the operator's pods deleted", service.reaches("web-2").await?));
    seen("the next operator follows a change that was made while none ran");
    Ok(notes)
}

/// The key names web-2 before and after.
async fn faults(web: &Subject) -> Result<()> {
    let service = Service::find(web, "primary").await?;
    web.patch(&json!({"paused": true, "leaderService": {"key": "ignored"}})).await?;
    web.until("paused", |_| Ok(())).await?;
    for pod in ["web-1", "web-2"] {
        put(web, pod).await?;
        service.reaches(pod).await?;
    }
    web.patch(&json!({"paused": false, "leaderService": {"key": KEY}})).await?;
    seen("a paused cluster's Service keeps following the key that was in effect");

    web.kubectl.run(&["delete", "pod", "web-2"]).await?;
    service.reaches("web-2").await?;
    web.ready().await?;
    seen("a recreated pod gets the label again");

    let sidecars = [process(web, "web-0", SIDECAR).await?, process(web, "web-1", SIDECAR).await?];
    for sidecar in &sidecars {
        sidecar.signal("STOP").await?;
    }
    let message = reason(web, "LeaderUnconfirmed").await;
    for sidecar in &sidecars {
        sidecar.signal("CONT").await?;
    }
    let message = message?;
    ensure!(message.contains("still selects web-2"), "{message}");
    reason(web, "LeaderSelected").await?;
    web.ready().await?;
    seen("without a quorum the label stays, and the condition says so");
    Ok(())
}

async fn conflicts_and_removal(web: &Subject) -> Result<()> {
    let kubectl = &web.kubectl;
    let both = web
        .patch(&json!({"leaderService": {"election": "jobs"}}))
        .await
        .err()
        .context("key and election were accepted")?;
    ensure!(both.to_string().contains("key or election, not both"), "{both}");
    web.patch(&json!({"leaderService": {"name": "web-client"}})).await?;
    let message = reason(web, "Refused").await?;
    ensure!(message.contains("spec.leaderService.name") && has_service(web, "primary").await?, "{message}");
    kubectl.run(&["create", "service", "clusterip", "theirs", "--tcp=80"]).await?;
    web.patch(&json!({"leaderService": {"name": "theirs"}})).await?;
    reason(web, "NameTaken").await?;
    web.patch(&json!({"leaderService": {"name": "ours"}})).await?;
    reason(web, "LeaderSelected").await?;
    web.patch(&json!({"leaderService": null})).await?;
    let status = web.ready().await?;
    ensure!(status.leader_service.is_none(), "{status:?}");
    for label in ["outrigger.dev/role", "outrigger.dev/leader-of"] {
        let labeled = kubectl.run(&["get", "pods", "-l", label, "-o", "name"]).await?;
        ensure!(labeled.is_empty(), "{label} is still on {labeled}");
    }
    let annotations =
        kubectl.run(&["get", "pods", "-o", "jsonpath={.items[*].metadata.annotations}"]).await?;
    ensure!(!annotations.contains("outrigger.dev/leader-stamp"), "a stamp is left: {annotations}");
    for (name, stays) in [("primary", false), ("ours", false), ("theirs", true), ("web-client", true)] {
        ensure!(has_service(web, name).await? == stays, "Service {name} should exist: {stays}");
    }
    seen("other Services are left alone, and removing the field removes the Service and the labels");
    Ok(())
}

/// Waits until `LeaderServiceReady` has this reason, and returns its message.
async fn reason(web: &Subject, reason: &str) -> Result<String> {
    let find = |status: &RaftClusterStatus| {
        let found = status.conditions.iter().find(|found| found.type_ == "LeaderServiceReady");
        let found = found.context("no condition LeaderServiceReady")?;
        ensure!(found.reason == reason, "{}: {}", found.reason, found.message);
        Ok(found.message.clone())
    };
    find(&web.until(reason, |status| find(status).map(drop)).await?)
}

async fn put(web: &Subject, value: &str) -> Result<()> {
    web.outrigger("web-0", &["put", KEY, value]).await.map(drop)
}

async fn has_service(web: &Subject, name: &str) -> Result<bool> {
    Ok(!web.kubectl.run(&["get", "service", name, "--ignore-not-found", "-o", "name"]).await?.is_empty())
}

async fn process(web: &Subject, pod: &str, command: &str) -> Result<PodProcess> {
    let found = PodProcess::find(&web.kubectl, pod, command).await?;
    found.context("this scenario signals processes, so it needs nodes on this machine: omit --context")
}

/// The leader Service, as a client sees it.
struct Service {
    name: &'static str,
    address: SocketAddr,
}

impl Service {
    async fn find(web: &Subject, name: &'static str) -> Result<Self> {
        let service =
            wait::until_ok(name, CHANGE, async || web.kubectl.get(&["service", name]).await).await?;
        let address = service.pointer("/spec/clusterIP").and_then(Value::as_str).context("no cluster IP")?;
        Ok(Self { name, address: SocketAddr::new(address.parse()?, 80) })
    }

    /// The pod that answers a new connection.
    async fn answer(&self) -> Result<String> {
        let mut stream = timeout(Duration::from_millis(100), TcpStream::connect(self.address)).await??;
        stream.write_all(b"GET /hostname HTTP/1.0\r\n\r\n").await?;
        let mut response = String::new();
        timeout(Duration::from_secs(1), stream.read_to_string(&mut response)).await??;
        ensure!(response.contains("200 OK"), "{response}");
        Ok(response.lines().last().unwrap_or_default().to_owned())
    }

    /// Returns how long the pod took to answer.
    async fn reaches(&self, pod: &str) -> Result<Duration> {
        let start = Instant::now();
        wait::until_ok(&format!("{} reaches {pod}", self.name), CHANGE, async || {
            let answer = self.answer().await?;
            ensure!(answer == pod, "{answer} answers");
            anyhow::Ok(())
        })
        .await?;
        Ok(start.elapsed())
    }

    /// Waits until another pod answers, and returns its name.
    async fn leaves(&self, pod: &str) -> Result<String> {
        wait::until_ok(&format!("{} leaves {pod}", self.name), CHANGE, async || {
            let answer = self.answer().await?;
            ensure!(answer != pod, "it still answers");
            anyhow::Ok(answer)
        })
        .await
    }

    async fn has_no_endpoint(&self, web: &Subject) -> Result<()> {
        let selector = format!("kubernetes.io/service-name={}", self.name);
        let get = [
            "get",
            "endpointslices",
            "-l",
            &selector,
            "-o",
            "jsonpath={.items[*].endpoints[*].targetRef.name}",
        ];
        wait::until_ok("no endpoint", CHANGE, async || {
            let pods = web.kubectl.run(&get).await?;
            ensure!(pods.is_empty(), "the endpoints are {pods}");
            anyhow::Ok(())
        })
        .await
    }
}

/// Records every change of the set of pods that the Service selects.
struct LabelWatch(Child);

impl LabelWatch {
    fn start(kubectl: &Kubectl) -> Result<Self> {
        let mut command = Command::new("kubectl");
        command.args([
            "get",
            "pods",
            "-n",
            kubectl.namespace(),
            "-l",
            "outrigger.dev/leader-of=web",
            "--watch",
        ]);
        command.args(["--output-watch-events", "-o", r#"jsonpath={.type} {.object.metadata.name}{"\n"}"#]);
        Ok(Self(command.stdout(Stdio::piped()).kill_on_drop(true).spawn()?))
    }

    /// Checks that the set never had two pods, and returns how often it got one.
    async fn finish(mut self) -> Result<usize> {
        ensure!(self.0.try_wait()?.is_none(), "the watch of the pods ended early");
        self.0.start_kill()?;
        let events = String::from_utf8(self.0.wait_with_output().await?.stdout)?;
        let (mut selected, mut moves) = (BTreeSet::new(), 0);
        for (event, pod) in events.lines().filter_map(|line| line.split_once(' ')) {
            if event == "DELETED" {
                selected.remove(pod);
            } else if selected.insert(pod) {
                moves += 1;
            }
            ensure!(selected.len() <= 1, "{selected:?} had the label at once:\n{events}");
        }
        ensure!(moves >= 10, "the watch missed moves:\n{events}");
        Ok(moves)
    }
}
