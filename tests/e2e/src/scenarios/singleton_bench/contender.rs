//! Three ways to run one BusyBox httpd behind the Service `web-leader`.

use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::scenarios::singleton::runs::PROGRAM;
use crate::scenarios::singleton::{HTTPD_IMAGE, active_pod};
use crate::subject::Subject;

/// The node through which the client's requests pass.
pub(super) const CLIENT_NODE: &str = "node-1";
/// How long a Deployment gets with a version that crashes. Nothing tells when it has finished failing.
const BAD_VERSION_FOR: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Contender {
    /// Two pods and an arbiter.
    Singleton,
    /// The same with the shortest TTL, and an election timeout to match.
    ShortLease,
    /// Two pods under the `elector` of tests/cluster/modules/provisioner.
    ClientGo,
    /// One replica with a readiness probe, and the default rolling update, which runs two copies for a moment.
    Deployment,
}

impl Contender {
    pub(super) fn is_singleton(self) -> bool {
        matches!(self, Self::Singleton | Self::ShortLease)
    }

    pub(super) async fn install(self, kubectl: &Kubectl) -> Result<()> {
        if self == Self::ClientGo {
            let role = [
                "create",
                "role",
                "elector",
                "--verb=get,create,update,patch",
                "--resource=leases,pods,services",
            ];
            kubectl.run(&role).await?;
            let account = format!("--serviceaccount={}:default", kubectl.namespace());
            kubectl.run(&["create", "rolebinding", "elector", "--role=elector", &account]).await?;
        }
        if !self.is_singleton() {
            let spec = json!({"selector": {"app": "web"}, "ports": [{"port": 8080}]});
            let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web-leader"}, "spec": spec});
            kubectl.apply(&service.to_string()).await?;
        }
        self.deploy(kubectl, PROGRAM).await?;
        self.settle(kubectl).await
    }

    pub(super) async fn uninstall(self, kubectl: &Kubectl) -> Result<()> {
        kubectl
            .run(&["delete", "raftclusters,deployments,services", "--all", "--cascade=foreground"])
            .await
            .map(drop)
    }

    /// Rolls out a new template with this command, whose words are separated by NUL.
    pub(super) async fn deploy(self, kubectl: &Kubectl, command: &str) -> Result<()> {
        let template = self.template(kubectl, command);
        let metadata = json!({"name": "web"});
        let manifest = if self.is_singleton() {
            let arbiter =
                json!({"template": {"spec": {"nodeSelector": {"kubernetes.io/hostname": CLIENT_NODE}}}});
            let (singleton, consensus) = if self == Self::ShortLease {
                let consensus =
                    json!({"quota": "64Mi", "electionTimeout": "400ms", "heartbeatInterval": "50ms"});
                (json!({"container": "app", "ttlSeconds": 2}), consensus)
            } else {
                (json!({"container": "app"}), json!({"quota": "64Mi"}))
            };
            let spec = json!({
                "replicas": 2, "arbiter": arbiter, "singleton": singleton, "access": {"scope": "Pod"},
                "consensus": consensus, "storage": {"size": "1Gi"}, "template": template,
            });
            json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": metadata, "spec": spec})
        } else {
            let replicas = if self == Self::ClientGo { 2 } else { 1 };
            let spec = json!({"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}, "template": template});
            json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec})
        };
        kubectl.apply(&manifest.to_string()).await
    }

    fn template(self, kubectl: &Kubectl, command: &str) -> Value {
        let words = command.split('\0');
        let version = rand::random::<u32>().to_string();
        let container = if self == Self::ClientGo {
            let command = Vec::from_iter(["/elector", kubectl.namespace()].into_iter().chain(words));
            json!({"name": "app", "image": "localhost/outrigger-test/elector:1", "command": command})
        } else {
            json!({
                "name": "app", "image": HTTPD_IMAGE, "command": Vec::from_iter(words), "ports": [{"containerPort": 8080}],
                "readinessProbe": {"httpGet": {"path": "/hostname", "port": 8080}, "periodSeconds": 1},
            })
        };
        let elsewhere = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "NotIn", "values": [CLIENT_NODE]}]});
        // The two pods of one version are on two nodes.
        let apart = json!({"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"version": version}}});
        let affinity = json!({
            "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [elsewhere]}},
            "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]},
        });
        json!({
            "metadata": {"labels": {"app": "web", "version": version}},
            "spec": {"containers": [container], "affinity": affinity, "terminationGracePeriodSeconds": 5},
        })
    }

    /// Waits until all pods are up to date and ready.
    pub(super) async fn settle(self, kubectl: &Kubectl) -> Result<()> {
        if self.is_singleton() {
            return active_pod(&subject(kubectl)).await.map(drop);
        }
        kubectl.run(&["rollout", "status", "deployment/web", "--timeout=180s"]).await.map(drop)
    }

    /// Waits until a version that crashes has had its effect.
    pub(super) async fn give_up(self, kubectl: &Kubectl) -> Result<()> {
        if self.is_singleton() {
            return subject(kubectl).told("Stalled").await.map(drop);
        }
        tokio::time::sleep(BAD_VERSION_FOR).await;
        Ok(())
    }
}

fn subject(kubectl: &Kubectl) -> Subject {
    Subject { kubectl: kubectl.clone(), name: "web".to_owned() }
}
