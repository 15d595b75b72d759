//! Keeps Velero from copying the members' volumes. A member that starts from a copy has forgotten writes and votes that it acknowledged.
//!
//! Velero skips a volume's snapshot only together with its PVC, and a cluster whose PVCs do not name it would start empty. So the client
//! ConfigMap names the cluster before any PVC is excluded, and the new PVCs get that name after a restore.
//!
//! Live objects are patched, because a change of the pod template would restart the application.

#[cfg(test)]
mod tests;

use std::fmt::Debug;
use std::time::{Duration, Instant};

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, Resource, ResourceExt as _};
use outrigger_resources::cluster::build::{CLUSTER_ANNOTATION, DATA_VOLUME, client_name};
use outrigger_resources::cluster::ids::{ClusterId, PodId};
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::crd::{FoundingState, RaftCluster};
use outrigger_resources::velero::{EXCLUDE_LABEL, EXCLUDES_ANNOTATION, RESTORE_LABEL};
use outrigger_text::error_chain;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::controller::objects::apply::{MANAGER, is_ours};
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::observed::observe::Objects;

/// How often the ConfigMap is read again. A deleted one is recreated without the cluster ID.
const RECHECK_AFTER: Duration = Duration::from_secs(60);

/// The cluster ID that the ConfigMap was last seen to have, and when.
#[derive(Debug, Default)]
pub(super) struct Record(Option<(String, Instant)>);

/// One cluster.
#[derive(Clone, Copy)]
pub(super) struct Velero<'a> {
    pub(super) client: &'a Client,
    pub(super) live: &'a RaftCluster,
    pub(super) wanted: &'a Wanted,
}

impl Velero<'_> {
    /// Returns the PVCs that it has named. The plan must know them, or it bootstraps a new cluster there.
    pub(super) async fn reconcile(
        self,
        objects: &Objects,
        record: &mut Record,
    ) -> Result<Vec<(PodId, ClusterId)>, PassError> {
        let status = self.live.status.as_ref();
        let state = status.map(|status| status.founding.state).unwrap_or_default();
        if matches!(state, FoundingState::None | FoundingState::Staging) {
            return self.name_claims(objects).await;
        }
        if let Some(cluster) =
            status.and_then(|status| status.cluster_id.as_ref()).filter(|_| !self.wanted.paused)
            && let Err(error) = self.exclude(cluster, objects, record).await
        {
            // A policy that refuses these patches must not stop a repair.
            tracing::warn!(error = error_chain(&error), "Velero may copy the members' volumes");
        }
        Ok(Vec::new())
    }

    /// Gives the PVCs of a restored RaftCluster the ID that the original ones had.
    async fn name_claims(self, objects: &Objects) -> Result<Vec<(PodId, ClusterId)>, PassError> {
        let claims = objects.iter().flat_map(|set| &set.claims);
        let unnamed =
            Vec::from_iter(claims.filter(|(_, claim)| !claim.annotations().contains_key(CLUSTER_ANNOTATION)));
        if unnamed.is_empty() {
            return Ok(Vec::new());
        }
        let restored = self.config_map().await?.filter(|map| map.labels().contains_key(RESTORE_LABEL));
        let cluster =
            restored.and_then(|map| map.annotations().get(CLUSTER_ANNOTATION)?.parse::<ClusterId>().ok());
        let Some(cluster) = cluster else { return Ok(Vec::new()) };
        let mut named = Vec::new();
        for (pod, claim) in unnamed {
            self.patch(claim, json!({"annotations": {CLUSTER_ANNOTATION: cluster.to_string()}})).await?;
            named.push((*pod, cluster));
        }
        Ok(named)
    }

    async fn exclude(self, cluster: &str, objects: &Objects, record: &mut Record) -> Result<(), PassError> {
        if record.0.as_ref().is_none_or(|(id, at)| id != cluster || at.elapsed() >= RECHECK_AFTER) {
            let Some(map) = self.config_map().await? else { return Ok(()) };
            if map.annotations().get(CLUSTER_ANNOTATION).is_none_or(|id| id != cluster) {
                self.patch(&map, json!({"annotations": {CLUSTER_ANNOTATION: cluster}})).await?;
            }
            record.0 = Some((cluster.to_owned(), Instant::now()));
        }
        let (label, value) = EXCLUDE_LABEL;
        // A value from `spec.storage.metadata` is the user's choice.
        let claims = objects.iter().flat_map(|set| set.claims.values());
        for claim in Vec::from_iter(claims.filter(|claim| !claim.labels().contains_key(label))) {
            self.patch(claim, json!({"labels": {label: value}})).await?;
        }
        for pod in Vec::from_iter(objects.pods().filter(|pod| pod.metadata.deletion_timestamp.is_none())) {
            if let Some(volumes) = with_data_volume(pod) {
                self.patch(pod, json!({"annotations": {EXCLUDES_ANNOTATION: volumes}})).await?;
            }
        }
        Ok(())
    }

    /// The client ConfigMap, unless it has another owner, such as a deleted RaftCluster of this name.
    async fn config_map(self) -> Result<Option<ConfigMap>, PassError> {
        let Wanted { namespace, name: cluster, .. } = self.wanted;
        let (api, name) =
            (Api::<ConfigMap>::namespaced(self.client.clone(), namespace), client_name(cluster));
        let found = api.get_opt(&name).await.doing(|| format!("reading ConfigMap {namespace}/{name}"))?;
        Ok(found.filter(|map| is_ours(map, &self.live.uid().unwrap_or_default(), cluster)))
    }

    async fn patch<K>(self, object: &K, metadata: Value) -> Result<(), PassError>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
    {
        let (namespace, name) = (&self.wanted.namespace, object.name_any());
        let how = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        let api: Api<K> = Api::namespaced(self.client.clone(), namespace);
        let patched = api.patch(&name, &how, &Patch::Merge(json!({"metadata": metadata}))).await;
        patched.map(drop).doing(|| format!("marking {} {namespace}/{name}", K::kind(&())))
    }
}

/// The pod's excluded volumes and the sidecar's; `None` if that is among them already.
fn with_data_volume(pod: &Pod) -> Option<String> {
    let listed = pod.annotations().get(EXCLUDES_ANNOTATION).map(String::as_str).unwrap_or_default();
    let mut volumes = Vec::from_iter(listed.split(',').filter(|volume| !volume.is_empty()));
    if volumes.contains(&DATA_VOLUME) {
        return None;
    }
    volumes.push(DATA_VOLUME);
    Some(volumes.join(","))
}
