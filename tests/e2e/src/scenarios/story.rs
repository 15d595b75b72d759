use anyhow::{Result, ensure};
use outrigger_resources::crd::RaftClusterStatus;
use outrigger_tests::wait;

use crate::kubectl::Kubectl;
use crate::pod_process::PodProcess;
use crate::subject::{self, CHANGE, Subject, condition};
use crate::writer::Writer;
use crate::{Outcome, World, policy, seen};

/// A pod with etcd's own `etcdctl`, which finds the cluster through the ConfigMap alone.
const TOOLBOX: &str = r#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "toolbox"}, "spec": {
  "terminationGracePeriodSeconds": 0,
  "containers": [{"name": "etcdctl", "image": "localhost/outrigger-test/etcdctl:1", "imagePullPolicy": "Never",
                  "envFrom": [{"configMapRef": {"name": "orders-client"}}],
                  "command": ["/busybox", "sleep", "1000000"]}]}}"#;

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let orders = Subject { kubectl: kubectl.clone(), name: "orders".to_owned() };
    // The example admits only its namespace, and the load comes from outside.
    policy::open_ports(kubectl, "orders", &[2379]).await?;
    kubectl.run(&["apply", "-f", "examples/orders.yaml"]).await?;
    kubectl.run(&["wait", "--for=condition=Ready", "raftcluster/orders", "--timeout=120s"]).await?;
    let status = orders.status().await?;
    ensure!(status.voters == 3 && status.fault_tolerance == 1, "{status:?}");
    ensure!(condition(&status, "Available").is_some_and(|(holds, _)| holds), "{status:?}");
    seen("founded, and Ready");

    kubectl.apply(TOOLBOX).await?;
    kubectl.run(&["wait", "--for=condition=Ready", "pod/toolbox", "--timeout=60s"]).await?;
    etcdctl(kubectl, &["put", "greeting", "ahoy"]).await?;
    let got = etcdctl(kubectl, &["get", "greeting", "--print-value-only"]).await?;
    ensure!(got.trim() == "ahoy", "etcdctl got {got}");
    seen("stock etcdctl writes and reads through the client Service");

    let writer = Writer::start(orders.service().await?)?;
    let leader = orders.leader().await?;
    let before = writer.acknowledged();
    kill_the_process(kubectl, &leader).await?;
    let led = orders.until("another leader", |status| other_leader(status, &leader)).await?;
    orders.ready().await?;
    ensure!(writer.acknowledged() > before, "nothing was written after the leader's process died");
    seen(&format!("the leader's process is killed: {} leads", subject::leader(&led)?));

    let leader = orders.leader().await?;
    kubectl.run(&["delete", "pod", &leader, "--wait=false"]).await?;
    orders.until("another leader", |status| other_leader(status, &leader)).await?;
    orders.ready().await?;
    seen("the leader's pod is deleted: another one leads, and it comes back");

    for reason in ["Founded", "LeaderElected", "Ready", "PodsScaled"] {
        orders.was_told(reason).await?;
    }
    Ok(Outcome::of(writer.finish().await?))
}

fn other_leader(status: &RaftClusterStatus, than: &str) -> Result<()> {
    let leader = subject::leader(status)?;
    ensure!(leader != than, "{leader} still leads");
    Ok(())
}

async fn etcdctl(kubectl: &Kubectl, args: &[&str]) -> Result<String> {
    let fixed = ["exec", "toolbox", "--", "/etcdctl"];
    kubectl.run(&[&fixed[..], args].concat()).await
}

/// Kills a sidecar as the kernel's out-of-memory killer does; deletes the pod if the process is not on this machine.
pub(crate) async fn kill_the_process(kubectl: &Kubectl, pod: &str) -> Result<()> {
    match PodProcess::find(kubectl, pod, "/outrigger\0run").await? {
        Some(process) => {
            process.signal("KILL").await?;
            let restarted = async || {
                let pod = kubectl.get(&["pod", pod]).await?;
                ensure!(
                    pod.to_string().contains("\"restartCount\":1"),
                    "its container was not started again yet"
                );
                anyhow::Ok(())
            };
            wait::until_ok("the container's restart", CHANGE, restarted).await
        }
        None => kubectl.run(&["delete", "pod", pod, "--grace-period=0", "--force"]).await.map(drop),
    }
}
