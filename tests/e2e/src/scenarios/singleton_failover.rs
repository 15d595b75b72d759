//! A singleton with files loses its node under writes. The standby serves every acknowledged write, and so does the former leader once it
//! has rejoined and taken over again.
//!
//! `.ci/run` runs this scenario, so it is short, and its program is a CGI script of BusyBox's httpd.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::lost_node::link;
use super::singleton::{HTTPD_IMAGE, active_pod};
use super::singleton_databases::writers::{Writers, ensure_kept, node_port};
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, World, measured, seen};

/// Appends its query to a file, or lists that file if there is no query. The last line of a successful response is the pod's name.
const SCRIPT: &str = r#"#!/busybox sh
set -e
printf 'Content-Type: text/plain\r\n\r\n'
if [ -n "$QUERY_STRING" ]; then echo "$QUERY_STRING" >>/data/rows; else /busybox cat /data/rows; fi
echo "$OUTRIGGER_POD_NAME"
"#;
const PODS: [&str; 2] = ["journal-0", "journal-1"];
/// A connection to the cut node gets no response.
const ATTEMPT: Duration = Duration::from_secs(2);

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    // Only the test cluster has an audit log and links that can be cut.
    world.audit_log()?;
    let journal = create(kubectl).await?;
    let leader = &active_pod(&journal).await?;
    let standby = PODS.into_iter().find(|pod| *pod != leader.as_str()).context("there is no standby")?;
    let node = own_node(kubectl, leader).await?;
    // Reads go through the standby's node, which is never cut off.
    let host = kubectl.run(&["get", "pod", standby, "-o", "jsonpath={.status.hostIP}"]).await?;
    let service = SocketAddr::new(host.parse()?, node_port(&journal).await?);
    let writers = Writers::start(&journal, append).await?;

    link("cut", &node).await?;
    let failover = takes_over(standby, service, &writers).await;
    let (took, kept) = link("heal", &node).await.and(failover)?;
    seen(&format!("{node} is cut off, and {standby} serves all {kept} acknowledged rows"));
    let mut notes = vec![measured("from the cut to the standby's first response", took)];

    journal
        .until("the former leader as a standby", |status| {
            let singleton = status.singleton.as_ref().context("no status.singleton")?;
            ensure!(singleton.pod.as_deref() == Some(standby), "{singleton:?}");
            ensure!(singleton.standbys.contains(leader), "{singleton:?}");
            Ok(())
        })
        .await?;
    ensure!(active_pod(&journal).await? == standby, "the program has left {standby}");
    reports_waits(world, &journal, standby, leader).await?;
    kubectl.run(&["delete", "pod", standby, "--wait=false"]).await?;
    let (took, acknowledged) = takes_over(leader, service, &writers).await?;
    seen(&format!("{leader} has rejoined, takes over, and serves all {acknowledged} acknowledged rows"));
    notes.push(measured("from the deletion to the former leader's first response", took));
    Ok(Outcome { outage: None, acknowledged, notes })
}

/// The script is in a ConfigMap, so the replicated directory has only what clients have written.
async fn create(kubectl: &Kubectl) -> Result<Subject> {
    kubectl.run(&["create", "configmap", "script", &format!("--from-literal=rows={SCRIPT}")]).await?;
    let container = json!({
        "name": "app", "image": HTTPD_IMAGE, "ports": [{"containerPort": 8080}],
        "command": ["/busybox", "httpd", "-f", "-p", "8080", "-h", "/www"],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}, {"name": "script", "mountPath": "/www/cgi-bin"}],
    });
    let volumes = json!([
        {"name": "data", "emptyDir": {}},
        {"name": "script", "configMap": {"name": "script", "defaultMode": 0o555}},
    ]);
    let spec = json!({
        "replicas": 2, "arbiter": {}, "singleton": {"container": "app", "files": {"volume": "data"}},
        "consensus": {"quota": "64Mi"}, "storage": {"size": "1Gi"}, "leaderService": {"type": "NodePort"},
        "template": {"spec": {"containers": [container], "volumes": volumes, "terminationGracePeriodSeconds": 10}},
    });
    let cluster = json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": {"name": "journal"}, "spec": spec});
    kubectl.apply(&cluster.to_string()).await?;
    Ok(Subject { kubectl: kubectl.clone(), name: "journal".to_owned() })
}

/// The node of a pod. It must have no other voter, or a cut would take the quorum.
async fn own_node(kubectl: &Kubectl, pod: &str) -> Result<String> {
    let node = kubectl.run(&["get", "pod", pod, "-o", "jsonpath={.spec.nodeName}"]).await?;
    let on_node = format!("--field-selector=spec.nodeName={node}");
    let pods = kubectl.run(&["get", "pods", &on_node, "-o", "name"]).await?;
    ensure!(pods.lines().count() == 1, "{node} has several voters: {pods}");
    Ok(node)
}

/// Waits until `pod` serves and takes writes, and checks that it has every acknowledged row.
///
/// Returns the time until its first response, and the number of those rows.
async fn takes_over(pod: &str, service: SocketAddr, writers: &Writers) -> Result<(Duration, usize)> {
    let began = Instant::now();
    rows_of(pod, service).await?;
    let took = began.elapsed();
    let acknowledged = writers.after_progress().await?;
    ensure_kept("rows", &acknowledged, &rows_of(pod, service).await?)?;
    Ok((took, acknowledged.len()))
}

/// Checks the wrappers' metrics and the latency in the status, while clients write.
async fn reports_waits(world: &World, journal: &Subject, leader: &str, standby: &str) -> Result<()> {
    let sample = async |pod: &str, name: &str| {
        let wget = ["exec", pod, "--", "/busybox", "wget", "-qO-", "http://127.0.0.1:2381/metrics"];
        let page = journal.kubectl.run(&wget).await?;
        let start = format!("outrigger_singleton_{name} ");
        let value = page.lines().find_map(|line| line.strip_prefix(start.as_str()));
        anyhow::Ok(value.with_context(|| format!("{pod} has no {start}"))?.parse::<f64>()?)
    };
    wait::until_ok("the wrappers' metrics, and the latency in the status", CHANGE, async || {
        for name in ["is_leader", "output_wait_seconds_sum", "files_cut_bytes_total"] {
            ensure!(sample(leader, name).await? > 0.0, "{name} is 0 in {leader}");
        }
        let lag = sample(standby, "standby_lag_seconds").await?;
        ensure!(lag < 10.0, "{standby} is {lag} s behind");
        let status = world.plugin(&journal.kubectl, &["status", &journal.name]).await?;
        ensure!(status.contains("% of the output waits, for "), "{status}");
        anyhow::Ok(())
    })
    .await?;
    seen("the metrics and the status show how long the responses wait");
    Ok(())
}

/// Waits for a response from `pod`, and returns its rows.
async fn rows_of(pod: &str, service: SocketAddr) -> Result<BTreeSet<u64>> {
    let rows = wait::until_ok(&format!("a response from {pod}"), CHANGE, async || {
        let (served_by, rows) = request(service, "/cgi-bin/rows").await?;
        ensure!(served_by == pod, "{served_by} responds");
        anyhow::Ok(rows)
    })
    .await?;
    rows.lines().map(|row| row.parse::<u64>().with_context(|| format!("{pod} has the row {row:?}"))).collect()
}

async fn append(address: SocketAddr, row: u64) -> Result<()> {
    request(address, &format!("/cgi-bin/rows?{row}")).await.map(drop)
}

/// Returns the pod that has responded, and the lines before its name.
async fn request(address: SocketAddr, path: &str) -> Result<(&'static str, String)> {
    let text = format!("GET {path} HTTP/1.0\r\n\r\n");
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(text.as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        anyhow::Ok(response)
    };
    let response = tokio::time::timeout(ATTEMPT, exchange).await??;
    let (_, body) = response.split_once("\r\n\r\n").context("the response has no body")?;
    let signed = |pod: &'static str| Some((pod, body.trim_end().strip_suffix(pod)?.to_owned()));
    PODS.into_iter().find_map(signed).with_context(|| format!("the script has failed: {response:?}"))
}
