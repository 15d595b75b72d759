//! What the watches have shown. It starts a task for each target, passes it its pods, and stops it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt as _;
use outrigger_resources::admin_client::Callee;
use outrigger_resources::cluster::build::PEER_PORT;
use outrigger_resources::cluster::ids::ClusterName;
use serde::Deserialize;

use super::Shared;
use super::route::{Route, RouteStatus};
use super::target::{Key, Target, WatchedCluster};
use super::watches::Change;

/// A pod without its spec.
#[derive(Clone, Debug, Deserialize, kube::Resource)]
#[resource(inherit = Pod)]
pub(super) struct WatchedPod {
    metadata: ObjectMeta,
    status: Option<WatchedPodStatus>,
}

#[derive(Clone, Debug, Deserialize)]
struct WatchedPodStatus {
    #[serde(rename = "podIP")]
    ip: Option<String>,
}

/// What is kept of a pod.
struct IndexedPod {
    /// The label by which it was watched.
    label: &'static str,
    resource_version: String,
    ip: Option<IpAddr>,
}

pub(super) struct Index {
    shared: Arc<Shared>,
    /// The pods of every cluster by name, because a cluster can get a leader Service at any time.
    pods: BTreeMap<Key, BTreeMap<String, IndexedPod>>,
    routes: BTreeMap<Key, Route>,
}

impl Index {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, pods: BTreeMap::new(), routes: BTreeMap::new() }
    }

    pub(super) fn status(&self, target: &Target) -> Option<RouteStatus> {
        self.routes.get(&target.cluster).filter(|route| route.follows(target)).map(Route::status)
    }

    pub(super) fn change_clusters(&mut self, scope: Option<&str>, change: Change<WatchedCluster>) {
        match change {
            Change::Listed(clusters) => {
                let listed = BTreeSet::from_iter(clusters.iter().map(|cluster| Key::of(&cluster.metadata)));
                self.routes.retain(|key, _| !is_in(scope, key) || listed.contains(key));
                clusters.iter().for_each(|cluster| self.apply_cluster(cluster));
            }
            Change::Applied(cluster) => self.apply_cluster(&cluster),
            Change::Deleted(cluster) => drop(self.routes.remove(&Key::of(&cluster.metadata))),
        }
    }

    /// `label` is the one that the watch selects by. Its value is the cluster's name.
    pub(super) fn change_pods(
        &mut self,
        scope: Option<&str>,
        label: &'static str,
        change: Change<WatchedPod>,
    ) {
        let changed = match change {
            Change::Listed(pods) => {
                for (_, known) in self.pods.iter_mut().filter(|(key, _)| is_in(scope, key)) {
                    known.retain(|_, pod| pod.label != label);
                }
                for pod in &pods {
                    self.apply_pod(label, pod);
                }
                self.pods.keys().filter(|key| is_in(scope, key)).cloned().collect()
            }
            Change::Applied(pod) => vec![self.apply_pod(label, &pod)],
            Change::Deleted(pod) => {
                let key = cluster_of(&pod, label);
                self.pods.entry(key.clone()).or_default().remove(&pod.name_any());
                vec![key]
            }
        };
        for key in changed {
            self.update_route(&key);
            if self.pods.get(&key).is_some_and(BTreeMap::is_empty) {
                self.pods.remove(&key);
            }
        }
    }

    fn apply_cluster(&mut self, cluster: &WatchedCluster) {
        let key = Key::of(&cluster.metadata);
        match cluster.target(&self.shared.owners) {
            None => drop(self.routes.remove(&key)),
            Some(target) if self.status(&target).is_some() => {}
            Some(target) => {
                let route = Route::start(Arc::clone(&self.shared), target, self.voters(&key));
                self.routes.insert(key.clone(), route);
                self.update_route(&key);
            }
        }
    }

    fn apply_pod(&mut self, label: &'static str, pod: &WatchedPod) -> Key {
        let key = cluster_of(pod, label);
        let ip = pod.status.as_ref().and_then(|status| status.ip.as_deref()?.parse().ok());
        let indexed = IndexedPod { label, resource_version: pod.resource_version().unwrap_or_default(), ip };
        self.pods.entry(key.clone()).or_default().insert(pod.name_any(), indexed);
        key
    }

    fn update_route(&self, key: &Key) {
        if let Some(route) = self.routes.get(key) {
            let versions = self.pods_of(key).map(|(_, pod)| pod.resource_version.clone());
            route.update(self.voters(key), versions.collect());
        }
    }

    /// The name is enough to trust a pod, because its certificate must have the same one.
    fn voters(&self, key: &Key) -> Vec<Callee> {
        let voters = self.pods_of(key).filter(|(name, _)| key.name.pod_id(name).is_some_and(|id| id.votes()));
        let callee = |(name, pod): (&String, &IndexedPod)| {
            let address = SocketAddr::new(pod.ip?, PEER_PORT).to_string();
            Some(Callee { pod: name.clone(), address })
        };
        voters.filter_map(callee).collect()
    }

    fn pods_of(&self, key: &Key) -> impl Iterator<Item = (&String, &IndexedPod)> {
        self.pods.get(key).into_iter().flatten()
    }
}

fn cluster_of(pod: &WatchedPod, label: &str) -> Key {
    let name = ClusterName(pod.labels().get(label).cloned().unwrap_or_default());
    Key { namespace: pod.namespace().unwrap_or_default(), name }
}

fn is_in(scope: Option<&str>, key: &Key) -> bool {
    scope.is_none_or(|namespace| namespace == key.namespace)
}
