//! A RaftUser, its Secret, and a pod that uses it.

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::user::RaftUser;
use outrigger_tests::wait;
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject};

/// One RaftUser.
#[derive(Clone, Copy, Debug)]
pub(crate) struct User<'a> {
    pub(crate) cluster: &'a Subject,
    pub(crate) name: &'a str,
}

impl User<'_> {
    /// Creates or replaces the RaftUser.
    ///
    /// # Errors
    /// The API server rejects it.
    pub(crate) async fn apply(self, mut spec: Value) -> Result<()> {
        spec.as_object_mut()
            .context("a spec is an object")?
            .insert("cluster".into(), json!(self.cluster.name));
        let metadata = json!({"name": self.name});
        let user = json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftUser", "metadata": metadata, "spec": spec});
        self.cluster.kubectl.apply(&user.to_string()).await
    }

    /// Waits until the condition `Ready` has this reason at the current generation.
    ///
    /// # Errors
    /// It has another one at the deadline.
    pub(crate) async fn until(self, reason: &str) -> Result<()> {
        wait::until_ok(&format!("RaftUser {}: {reason}", self.name), CHANGE, async || {
            let user: RaftUser =
                serde_json::from_value(self.cluster.kubectl.get(&["raftuser", self.name]).await?)?;
            let status = user.status.unwrap_or_default();
            let has_reason = status.conditions.iter().any(|found| found.reason == reason);
            ensure!(has_reason && status.observed_generation == user.metadata.generation, "{status:?}");
            anyhow::Ok(())
        })
        .await
    }

    /// One value of its Secret.
    ///
    /// # Errors
    /// The Secret or the key does not exist.
    pub(crate) async fn secret(self, key: &str) -> Result<String> {
        let template = format!(r#"go-template={{{{index .data "{key}" | base64decode}}}}"#);
        self.cluster.kubectl.run(&["get", "secret", &self.secret_name(), "-o", &template]).await
    }

    /// Starts a pod with the user's name, in which etcdctl has the Secret's endpoint and the Secret is mounted at `/secret`.
    ///
    /// # Errors
    /// The API server rejects it.
    pub(crate) async fn start_pod(self) -> Result<()> {
        let secret = self.secret_name();
        let endpoint = json!({"secretKeyRef": {"name": secret, "key": "endpoint"}});
        start_client(&self.cluster.kubectl, self.name, &endpoint, &json!({"secret": {"name": secret}})).await
    }

    /// The name of its generated Secret.
    pub(crate) fn secret_name(self) -> String {
        format!("{}-{}", self.name, self.cluster.name)
    }
}

/// Starts a pod with etcdctl. `endpoint` is an `EnvVarSource`; `source` is a projected volume's source with a `ca.crt`.
///
/// # Errors
/// The API server rejects it.
pub(crate) async fn start_client(
    kubectl: &Kubectl,
    name: &str,
    endpoint: &Value,
    source: &Value,
) -> Result<()> {
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {
        "terminationGracePeriodSeconds": 0,
        "containers": [{
            "name": "app", "image": "localhost/outrigger-test/etcdctl:1", "imagePullPolicy": "Never",
            "command": ["/busybox", "sleep", "1000000"],
            "env": [{"name": "ETCDCTL_ENDPOINTS", "valueFrom": endpoint}, {"name": "ETCDCTL_CACERT", "value": "/secret/ca.crt"}],
            "volumeMounts": [{"name": "secret", "mountPath": "/secret"}],
        }],
        "volumes": [{"name": "secret", "projected": {"sources": [source]}}],
    }});
    kubectl.apply(&pod.to_string()).await
}
