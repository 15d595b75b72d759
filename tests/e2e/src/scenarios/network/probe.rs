//! Finds out which ports a pod can connect to.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use outrigger_tests::wait;
use serde_json::json;

use crate::kubectl::Kubectl;

/// Covers a reconcile and the nodes' next update of their rules.
const ENFORCED_WITHIN: Duration = Duration::from_secs(60);
/// Prints those of its arguments, each `IP:PORT`, that accept a connection.
const SCRIPT: &str = r#"for to; do /busybox nc -w 2 "${to%:*}" "${to#*:}" -e /busybox true 2>/dev/null && echo "$to" & done; wait"#;

/// A pod whose container `app` has BusyBox.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client<'a> {
    pub(crate) kubectl: &'a Kubectl,
    pub(crate) pod: &'a str,
}

impl Client<'_> {
    /// Starts the pod, with its name as the label `app`.
    pub(crate) async fn start(self) -> Result<()> {
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": self.pod, "labels": {"app": self.pod}}, "spec": {
            "terminationGracePeriodSeconds": 0,
            "containers": [{
                "name": "app", "image": "localhost/outrigger-test/etcdctl:1", "imagePullPolicy": "Never",
                "command": ["/busybox", "sleep", "1000000"],
            }],
        }});
        self.kubectl.apply(&pod.to_string()).await?;
        self.kubectl
            .run(&["wait", "--for=condition=Ready", "pod", self.pod, "--timeout=120s"])
            .await
            .map(drop)
    }

    /// Runs a command of BusyBox.
    pub(crate) async fn busybox(self, command: &[&str]) -> Result<String> {
        self.kubectl.run(&[&["exec", self.pod, "-c", "app", "--", "/busybox"], command].concat()).await
    }
}

/// Pods, and the ports that they listen on.
#[derive(Debug)]
pub(crate) struct Servers {
    pub(crate) ips: Vec<String>,
    ports: &'static [u16],
}

impl Servers {
    pub(crate) async fn find(kubectl: &Kubectl, pods: &[&str], ports: &'static [u16]) -> Result<Self> {
        let ips = kubectl.run(&[&["get", "pods", "-o", "jsonpath={..status.podIP}"], pods].concat()).await?;
        let ips: Vec<String> = ips.split_whitespace().map(str::to_owned).collect();
        ensure!(ips.len() == pods.len(), "the pods {pods:?} have the addresses {ips:?}");
        Ok(Self { ips, ports })
    }

    /// Waits until each client reaches exactly its ports on every server.
    ///
    /// All must hold in the same round, or a client could pass under the previous policy.
    pub(crate) async fn admit(&self, expected: &[(Client<'_>, &[u16])]) -> Result<()> {
        wait::until_ok("the expected open ports", ENFORCED_WITHIN, async || {
            try_join_all(expected.iter().map(|(client, ports)| self.check(*client, ports))).await.map(drop)
        })
        .await
    }

    async fn check(&self, client: Client<'_>, open: &[u16]) -> Result<()> {
        let all = self.addresses(self.ports);
        let command: Vec<&str> =
            ["sh", "-c", SCRIPT, "sh"].into_iter().chain(all.iter().map(String::as_str)).collect();
        let output = client.busybox(&command).await?;
        let mut reached: Vec<&str> = output.lines().collect();
        reached.sort_unstable();
        ensure!(
            reached == self.addresses(open),
            "{} reaches {reached:?}, not the ports {open:?} of {:?}",
            client.pod,
            self.ips
        );
        Ok(())
    }

    fn addresses(&self, ports: &[u16]) -> Vec<String> {
        let mut all: Vec<String> =
            self.ips.iter().flat_map(|ip| ports.iter().map(move |port| format!("{ip}:{port}"))).collect();
        all.sort_unstable();
        all
    }
}
