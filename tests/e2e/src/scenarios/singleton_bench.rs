//! A client's time without a successful request: with `spec.singleton`, with a Deployment of one replica, and with client-go's leader election.
//!
//! The client's requests pass through node-1, so the program runs on the other two nodes.

mod contender;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::Value;

use self::contender::{CLIENT_NODE, Contender};
use super::OPERATOR;
use super::lost_node::link;
use super::singleton::client::{Client, TIMEOUT};
use super::singleton::runs::PROGRAM;
use crate::kubectl::Kubectl;
use crate::pod_process::PodProcess;
use crate::{Outcome, World, seen};

const ROUNDS: usize = 3;
/// A Deployment's pod is replaced only five minutes after its node has stopped responding.
const LONGEST_CUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Crash,
    Deletion,
    Drain,
    GoodRollout,
    CrashingVersion,
    CutNode,
    CutNodeWithOperator,
}

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    world.audit_log()?;
    let mut notes = Vec::new();
    for contender in [Contender::Singleton, Contender::ShortLease, Contender::ClientGo, Contender::Deployment]
    {
        contender.install(kubectl).await?;
        let client = Client::start(kubectl, "web-leader/hostname", TIMEOUT).await?;
        let mut outages: BTreeMap<Fault, Vec<Duration>> = BTreeMap::new();
        // Each round replaces the pods, so that no crash meets the kubelet's back-off.
        for round in 0..ROUNDS {
            for fault in faults(contender, round) {
                let outage = measure(kubectl, contender, &client, fault).await?;
                seen(&format!("{contender:?}, {fault:?}: {outage:.2?}"));
                outages.entry(fault).or_default().push(outage);
            }
        }
        for (fault, mut outages) in outages {
            outages.sort();
            notes.push(format!("{contender:?}, {fault:?}: {outages:.2?}"));
        }
        contender.uninstall(kubectl).await?;
    }
    Ok(Outcome { notes, ..Outcome::default() })
}

fn faults(contender: Contender, round: usize) -> Vec<Fault> {
    let mut faults =
        vec![Fault::Crash, Fault::Deletion, Fault::Drain, Fault::GoodRollout, Fault::CrashingVersion];
    match contender {
        Contender::Singleton => faults.extend([Fault::CutNode, Fault::CutNodeWithOperator]),
        Contender::ShortLease => faults = vec![Fault::CutNode],
        Contender::ClientGo => faults.push(Fault::CutNode),
        Contender::Deployment => faults.extend((round == 0).then_some(Fault::CutNode)),
    }
    faults
}

async fn measure(kubectl: &Kubectl, contender: Contender, client: &Client, fault: Fault) -> Result<Duration> {
    contender.settle(kubectl).await?;
    let pod = client.body().await?;
    let node = kubectl.run(&["get", "pod", &pod, "-o", "jsonpath={.spec.nodeName}"]).await?;
    if contender.is_singleton() && matches!(fault, Fault::CutNode | Fault::CutNodeWithOperator) {
        let nodes = if fault == Fault::CutNode { [CLIENT_NODE, &node] } else { [&node, CLIENT_NODE] };
        place_operator(nodes).await?;
    }
    let since = Instant::now();
    match fault {
        Fault::Crash => {
            PodProcess::find(kubectl, &pod, PROGRAM)
                .await?
                .context("the program is gone")?
                .signal("KILL")
                .await?;
        }
        Fault::Deletion => drop(kubectl.run(&["delete", "pod", &pod]).await?),
        Fault::Drain => {
            let drain = ["drain", &node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=120s"];
            let drained = kubectl.run(&drain).await;
            let recovered = client.recovered(since).await;
            kubectl.run(&["uncordon", &node]).await.and(drained).and(recovered)?;
        }
        Fault::GoodRollout => {
            contender.deploy(kubectl, PROGRAM).await?;
            contender.settle(kubectl).await?;
        }
        Fault::CrashingVersion => {
            contender.deploy(kubectl, "/busybox\0false").await?;
            contender.give_up(kubectl).await?;
            let outage = client.outage(since);
            let outage = tokio::time::timeout(Duration::from_secs(5), client.recovered(since))
                .await
                .unwrap_or(Ok(outage));
            contender.deploy(kubectl, PROGRAM).await?;
            return outage;
        }
        Fault::CutNode | Fault::CutNodeWithOperator => {
            link("cut", &node).await?;
            let outage = tokio::time::timeout(LONGEST_CUT, client.recovered(since)).await;
            link("heal", &node).await?;
            kubectl.run(&["wait", "nodes", "--all", "--for=condition=Ready", "--timeout=120s"]).await?;
            return outage.unwrap_or(Ok(LONGEST_CUT));
        }
    }
    client.recovered(since).await
}

/// Restarts the operator's two replicas on these nodes. The first starts alone, and so gets the Lease.
async fn place_operator(nodes: [&str; 2]) -> Result<()> {
    let system = Kubectl::new("outrigger-system");
    system.run(&["scale", OPERATOR, "--replicas=0"]).await?;
    system.run(&["wait", "pods", "--all", "--for=delete", "--timeout=120s"]).await?;
    for (replicas, node) in ["1", "2"].into_iter().zip(nodes) {
        let others = format!("kubernetes.io/hostname!={node}");
        system.run(&["cordon", "--selector", &others]).await?;
        system.run(&["scale", OPERATOR, "--replicas", replicas]).await?;
        let started = system.run(&["rollout", "status", OPERATOR, "--timeout=120s"]).await;
        system.run(&["uncordon", "--selector", &others]).await.and(started)?;
    }
    let holder = system.run(&["get", "lease", "outrigger", "-o", "jsonpath={.spec.holderIdentity}"]).await?;
    let pods = system.get(&["pods", "--field-selector", &format!("spec.nodeName={}", nodes[0])]).await?;
    let pod =
        pods.pointer("/items/0/metadata/name").and_then(Value::as_str).context("no operator runs there")?;
    anyhow::ensure!(holder.starts_with(pod), "{holder} holds the Lease instead of {pod}");
    Ok(())
}
