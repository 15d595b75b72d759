//! The RaftCluster that a scenario is about: its manifest, its status, its pods.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::{RaftCluster, RaftClusterStatus};
use outrigger_tests::wait;
use serde_json::{Value, json};

use crate::kubectl::Kubectl;

/// How long a change of members, with pods that start, may take on two cores.
pub(crate) const CHANGE: Duration = Duration::from_secs(150);
const CLIENT_PORT: u16 = 2379;

/// One RaftCluster.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    /// `kubectl` in its namespace.
    pub(crate) kubectl: Kubectl,
    pub(crate) name: String,
}

/// A manifest with small volumes, a quick repair, and a client port that this program can reach; `spec` is merged into it.
#[must_use]
pub(crate) fn manifest(name: &str, spec: &Value) -> Value {
    let mut whole = json!({
        "apiVersion": "outrigger.dev/v1alpha1",
        "kind": "RaftCluster",
        "metadata": {"name": name},
        "spec": {
            "replicas": 3,
            "access": {"scope": "Open"},
            "consensus": {"quota": "64Mi"},
            "storage": {"size": "1Gi"},
            "repair": {"policy": "Automatic", "unhealthyAfter": "20s"},
            "sidecar": {"resources": {"requests": {"cpu": "10m", "memory": "32Mi"}}},
            "template": {"spec": {
                "containers": [{
                    "name": "app",
                    "image": "localhost/outrigger-test/etcdctl:1",
                    "imagePullPolicy": "Never",
                    "command": ["/busybox", "sleep", "1000000"],
                    "env": [{"name": "ETCDCTL_ENDPOINTS", "value": "http://127.0.0.1:2379"}],
                }],
                "terminationGracePeriodSeconds": 1,
                "affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{
                    "weight": 100,
                    "podAffinityTerm": {
                        "topologyKey": "kubernetes.io/hostname",
                        "labelSelector": {"matchLabels": {"outrigger.dev/cluster": name}},
                    },
                }]}},
            }},
        },
    });
    if let Some(into) = whole.get_mut("spec") {
        // A scope and a list of clients depend on each other, so `access` is replaced as a whole.
        if spec.get("access").is_some() {
            merge(into, &json!({"access": null}));
        }
        merge(into, spec);
    }
    whole
}

/// Merges objects field by field; any other value is replaced.
fn merge(into: &mut Value, from: &Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                merge(into.entry(key).or_insert(Value::Null), value);
            }
        }
        (into, from) => *into = from.clone(),
    }
}

impl Subject {
    /// Applies a manifest and waits until it is Ready, as a person would.
    ///
    /// # Errors
    /// It is refused, or does not become Ready.
    pub(crate) async fn create(kubectl: &Kubectl, name: &str, spec: &Value) -> Result<Self> {
        let subject = Self { kubectl: kubectl.clone(), name: name.to_owned() };
        kubectl.apply(&manifest(name, spec).to_string()).await?;
        subject.ready().await?;
        Ok(subject)
    }

    fn resource(&self) -> String {
        format!("raftcluster/{}", self.name)
    }

    /// Waits for the condition `Ready` at the present generation.
    ///
    /// # Errors
    /// It is not Ready in time; the text carries its conditions.
    pub(crate) async fn ready(&self) -> Result<RaftClusterStatus> {
        self.until("Ready", |status| {
            ensure!(condition(status, "Ready").is_some_and(|(holds, _)| holds), "{}", in_words(status));
            Ok(())
        })
        .await
    }

    /// Waits until `wanted` accepts the status of the present generation.
    ///
    /// # Errors
    /// `wanted` accepts no status in time; the text carries its last reason.
    pub(crate) async fn until(
        &self,
        what: &str,
        wanted: impl Fn(&RaftClusterStatus) -> Result<()>,
    ) -> Result<RaftClusterStatus> {
        wait::until_ok(&format!("{}: {what}", self.name), CHANGE, async || {
            let cluster = self.cluster().await?;
            ensure!(is_current(&cluster), "the operator has not seen the newest generation");
            let status = cluster.status.context("it has no status yet")?;
            wanted(&status)?;
            anyhow::Ok(status)
        })
        .await
    }

    /// The present object.
    ///
    /// # Errors
    /// It is not there, or the operator's own types cannot read it.
    pub(crate) async fn cluster(&self) -> Result<RaftCluster> {
        read(self.kubectl.get(&[&self.resource()]).await?)
    }

    /// The present status.
    ///
    /// # Errors
    /// There is none.
    pub(crate) async fn status(&self) -> Result<RaftClusterStatus> {
        self.cluster().await?.status.context("it has no status")
    }

    /// Waits until a condition holds; gives its message.
    ///
    /// # Errors
    /// The condition does not hold in time.
    pub(crate) async fn told(&self, kind: &str) -> Result<String> {
        let status = self
            .until(kind, |status| {
                ensure!(condition(status, kind).is_some_and(|(holds, _)| holds), "{}", in_words(status));
                Ok(())
            })
            .await?;
        Ok(condition(&status, kind).map(|(_, message)| message).unwrap_or_default())
    }

    /// The leader's pod, by the status.
    ///
    /// # Errors
    /// There is no leader.
    pub(crate) async fn leader(&self) -> Result<String> {
        leader(&self.status().await?).map(str::to_owned)
    }

    /// Changes the spec.
    ///
    /// # Errors
    /// It is refused.
    pub(crate) async fn patch(&self, spec: &Value) -> Result<()> {
        self.kubectl.patch(&self.resource(), &json!({"spec": spec})).await
    }

    /// The address of the client Service.
    ///
    /// # Errors
    /// There is none.
    pub(crate) async fn service(&self) -> Result<SocketAddr> {
        let service = self.kubectl.get(&["service", &format!("{}-client", self.name)]).await?;
        let address =
            service.pointer("/spec/clusterIP").and_then(Value::as_str).context("it has no address")?;
        Ok(SocketAddr::new(address.parse().context("its address")?, CLIENT_PORT))
    }

    /// The reasons of all Events about the RaftCluster.
    ///
    /// # Errors
    /// `kubectl` fails.
    pub(crate) async fn event_reasons(&self) -> Result<Vec<String>> {
        let field = format!("involvedObject.name={},involvedObject.kind=RaftCluster", self.name);
        let events = self.kubectl.get(&["events", "--field-selector", &field]).await?;
        let events = events.get("items").and_then(Value::as_array).context("no items")?;
        Ok(events.iter().filter_map(|event| Some(event.get("reason")?.as_str()?.to_owned())).collect())
    }

    /// Waits until there is an Event with this reason.
    ///
    /// # Errors
    /// There is none in time.
    pub(crate) async fn was_told(&self, reason: &str) -> Result<()> {
        wait::until_ok(&format!("an Event {reason}"), Duration::from_secs(20), async || {
            let reasons = self.event_reasons().await?;
            ensure!(reasons.iter().any(|found| found == reason), "there are {reasons:?}");
            anyhow::Ok(())
        })
        .await
    }

    /// Runs the sidecar's own command in a pod.
    ///
    /// # Errors
    /// It fails.
    pub(crate) async fn outrigger(&self, pod: &str, args: &[&str]) -> Result<String> {
        let command = [&["exec", pod, "-c", "outrigger-sidecar", "--", "/outrigger"], args].concat();
        self.kubectl.run(&command).await
    }
}

/// Parses kubectl's output into the operator's own types, so that a wrong field name does not compile.
///
/// # Errors
/// It is not a `RaftCluster`.
pub(crate) fn read(object: Value) -> Result<RaftCluster> {
    serde_json::from_value(object).context("reading a RaftCluster")
}

/// Whether the status is of the present spec.
#[must_use]
pub(crate) fn is_current(cluster: &RaftCluster) -> bool {
    let observed = cluster.status.as_ref().and_then(|status| status.observed_generation);
    observed.is_some() && observed == cluster.metadata.generation
}

/// The members' ids, by pod.
#[must_use]
pub(crate) fn ids(status: &RaftClusterStatus) -> BTreeMap<String, String> {
    status.members.iter().filter_map(|member| Some((member.name.clone(), member.id.clone()?))).collect()
}

/// The leader's pod.
///
/// # Errors
/// There is no leader.
pub(crate) fn leader(status: &RaftClusterStatus) -> Result<&str> {
    status.leader.as_ref().map(|leader| leader.name.as_str()).context("nobody leads")
}

/// Checks that two statuses name the same cluster.
///
/// # Errors
/// They name different clusters, or one of them names none.
pub(crate) fn ensure_same_cluster(before: &RaftClusterStatus, after: &RaftClusterStatus) -> Result<()> {
    let was = before.cluster_id.as_ref().context("there was no cluster before")?;
    let is = after.cluster_id.as_ref().with_context(|| format!("the cluster {was} is gone"))?;
    ensure!(is == was, "the cluster {was} became {is}");
    Ok(())
}

/// Whether a condition holds, and its message.
#[must_use]
pub(crate) fn condition(status: &RaftClusterStatus, kind: &str) -> Option<(bool, String)> {
    let found = status.conditions.iter().find(|found| found.type_ == kind)?;
    Some((found.status == "True", found.message.clone()))
}

fn in_words(status: &RaftClusterStatus) -> String {
    let holding = status.conditions.iter().filter(|found| found.status == "True");
    let said = holding.map(|found| format!("{}: {}: {}", found.type_, found.reason, found.message));
    format!("phase {:?}; {}", status.phase, said.collect::<Vec<_>>().join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A RaftCluster as `kubectl get -o json` prints it.
    fn object(cluster: &str, observed: i64) -> Value {
        json!({
            "apiVersion": "outrigger.dev/v1alpha1",
            "kind": "RaftCluster",
            "metadata": {"name": "orders", "namespace": "default", "generation": 2, "uid": "3f6e",
                         "creationTimestamp": "2026-01-02T03:04:05Z", "resourceVersion": "77"},
            "spec": {"replicas": 3},
            "status": {
                "observedGeneration": observed,
                "clusterID": cluster,
                "founding": {"state": "Latched", "clusterID": cluster},
                "phase": "Healthy",
                "voters": 3,
                "leader": {"name": "orders-1", "id": "00000000000000b2", "term": 4},
                "members": [
                    {"name": "orders-0", "id": "00000000000000a1", "role": "Follower", "health": "Ready", "lag": "None"},
                    {"name": "orders-1", "id": "00000000000000b2", "role": "Leader", "health": "Ready", "lag": "None"},
                    {"name": "orders-2", "role": "Unknown", "health": "Silent", "lag": "Unknown"},
                ],
                "conditions": [{"type": "Ready", "status": "False", "reason": "MembersUnwell", "message": "orders-2: silent",
                                "lastTransitionTime": "2026-01-02T03:04:05Z", "observedGeneration": observed}],
            },
        })
    }

    fn status(cluster: &str) -> RaftClusterStatus {
        read(object(cluster, 2)).unwrap().status.unwrap()
    }

    #[test]
    fn what_scenarios_look_at_is_found_in_a_status_as_kubectl_prints_it() {
        let status = status("000000000000000a");
        assert_eq!(leader(&status).unwrap(), "orders-1");
        assert_eq!(ids(&status).into_keys().collect::<Vec<_>>(), ["orders-0", "orders-1"]);
        assert_eq!(condition(&status, "Ready"), Some((false, "orders-2: silent".to_owned())));
        assert!(condition(&status, "Stalled").is_none());
        assert!(is_current(&read(object("000000000000000a", 2)).unwrap()));
        assert!(!is_current(&read(object("000000000000000a", 1)).unwrap()));
    }

    #[test]
    fn a_second_cluster_and_a_cluster_that_is_gone_are_noticed() {
        let first = status("000000000000000a");
        assert!(ensure_same_cluster(&first, &first).is_ok());
        let error = ensure_same_cluster(&first, &status("000000000000000b")).unwrap_err();
        assert!(error.to_string().contains("became 000000000000000b"), "{error}");
        assert!(ensure_same_cluster(&first, &RaftClusterStatus::default()).is_err());
        assert!(ensure_same_cluster(&RaftClusterStatus::default(), &RaftClusterStatus::default()).is_err());
    }
}
