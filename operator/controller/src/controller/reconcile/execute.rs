//! Carries out the steps that are not a call to a member: pods and volumes.
//!
//! Each deletion names the uid of the object that was observed, so that a successor with the same name is not deleted.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod as KubePod};
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::{Api, Client, Resource, ResourceExt as _};
use outrigger_resources::cluster::build::{self, CLUSTER_ANNOTATION, KEEP_ANNOTATION};
use outrigger_resources::cluster::facts::Facts;
use outrigger_resources::cluster::founding::Founding;
use outrigger_resources::cluster::ids::{ClusterId, PodId};
use outrigger_resources::cluster::keep;
use outrigger_resources::cluster::volumes::is_kept;
use serde_json::json;

use crate::controller::objects::apply::MANAGER;
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::objects::fail_point;
use crate::controller::observed::observe::Observed;

/// The objects of one StatefulSet, to be changed.
#[derive(Clone, Copy)]
pub(crate) struct Executor<'a> {
    pub(crate) client: &'a Client,
    pub(crate) namespace: &'a str,
    pub(crate) observed: &'a Observed,
}

impl Executor<'_> {
    /// Deletes a pod; the StatefulSet recreates it from the present template.
    pub(crate) async fn restart(&self, pod: PodId) -> Result<(), PassError> {
        let Some(live) = self.observed.pods.get(&pod) else { return Ok(()) };
        self.end(live, None).await
    }

    /// Deletes a pod without waiting for its kubelet.
    pub(super) async fn force_delete(&self, pod: PodId) -> Result<(), PassError> {
        let Some(live) = self.observed.pods.get(&pod) else { return Ok(()) };
        self.end(live, Some(0)).await
    }

    /// Deletes a claim and then its pod: the StatefulSet recreates both, and the new member starts with an empty disk.
    ///
    /// On a lost node nothing can confirm the pod's end, so the pod is deleted without a grace period. If the old member still runs there,
    /// the others reject it, because the new member has joined under another id.
    pub(crate) async fn replace_volume(&self, pod: PodId, lost_node: bool) -> Result<(), PassError> {
        let claim = self.observed.claims.get(&pod);
        // A claim that is already being deleted waits for its pod: an operator died between the two deletions, and this one goes on.
        if let Some(claim) = claim.filter(|claim| claim.metadata.deletion_timestamp.is_none()) {
            let api: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), self.namespace);
            self.delete(&api, claim, DeleteParams::default()).await?;
            fail_point::reached("claim-deleted");
        }
        let Some(live) = self.observed.pods.get(&pod) else { return Ok(()) };
        self.end(live, lost_node.then_some(0)).await
    }

    async fn end(&self, live: &KubePod, grace_seconds: Option<u32>) -> Result<(), PassError> {
        let api: Api<KubePod> = Api::namespaced(self.client.clone(), self.namespace);
        let how = DeleteParams { grace_period_seconds: grace_seconds, ..DeleteParams::default() };
        self.delete(&api, live, how).await
    }

    /// Deletes an object, if it is still the observed one.
    pub(crate) async fn delete<K>(
        &self,
        api: &Api<K>,
        live: &K,
        mut how: DeleteParams,
    ) -> Result<(), PassError>
    where
        K: Resource<DynamicType = ()> + Clone + std::fmt::Debug + serde::de::DeserializeOwned,
    {
        let name = live.name_any();
        how.preconditions.get_or_insert(Preconditions { uid: live.uid(), resource_version: None });
        match api.delete(&name, &how).await {
            Ok(_) => Ok(()),
            // Already deleted, or replaced by another object: the next pass decides anew.
            Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => Ok(()),
            Err(error) => Err(error).doing(|| format!("deleting {} {}/{name}", K::kind(&()), self.namespace)),
        }
    }

    /// Writes the cluster's id on the claims whose members report it, so that no second cluster is founded over volumes that are found
    /// without the resource.
    pub(crate) async fn mark_claims(&self, facts: &Facts) -> Result<(), PassError> {
        let Founding::Latched(cluster) = facts.founding else { return Ok(()) };
        for (pod, report) in self.observed.claims.keys().filter_map(|pod| Some((*pod, facts.report(*pod)?))) {
            let is_marked = facts.volume_clusters.get(&pod) == Some(&cluster);
            if report.cluster == Some(cluster) && !is_marked {
                self.mark(&build::claim_name(&facts.name.pod(pod)), cluster).await?;
            }
        }
        Ok(())
    }

    async fn mark(&self, claim: &str, cluster: ClusterId) -> Result<(), PassError> {
        let api: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), self.namespace);
        let mark = json!({"metadata": {"annotations": {CLUSTER_ANNOTATION: cluster.to_string()}}});
        let how = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        let patched = api.patch(claim, &how, &Patch::Merge(&mark)).await;
        patched.map(drop).doing(|| format!("marking the PVC {}/{claim}", self.namespace))
    }
}

/// Marks the claims that may hold the only copy of data, and removes the mark once the member is back in step.
///
/// This comes before any other step. `claims` is updated as well, because later decisions of the same pass depend on the marks.
pub(crate) async fn keep_claims(
    client: &Client,
    namespace: &str,
    changes: keep::Changes,
    facts: &mut Facts,
    claims: &mut BTreeMap<PodId, PersistentVolumeClaim>,
) -> Result<(), PassError> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    for (pod, mark) in changes {
        let Some(claim) = claims.get_mut(&pod) else { continue };
        let name = claim.name_any();
        tracing::warn!(claim = name, mark, "the keep mark of this PVC changed");
        // The version ensures that the mark goes to the claim that was observed.
        let version = claim.resource_version();
        let mark = json!({"metadata": {"resourceVersion": version, "annotations": {KEEP_ANNOTATION: mark}}});
        let how = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        let patched = api.patch(&name, &how, &Patch::Merge(&mark)).await;
        *claim = patched.doing(|| format!("marking the PVC {namespace}/{name}"))?;
        if is_kept(claim) {
            facts.kept.insert(pod)
        } else {
            facts.kept.remove(&pod)
        };
    }
    Ok(())
}
