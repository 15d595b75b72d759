//! The API requests of one attempt to label a cluster's pods. Each request has a timeout.

use std::time::Duration;

use futures::future::{join, join_all, try_join_all};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{self, ListParams, PatchParams};
use kube::{Api, Client};
use outrigger_resources::cluster::build::{CLUSTER_LABEL, LEARNER_LABEL};
use outrigger_resources::cluster::leader_service::labels::{Patch, merge_patch};

use super::target::{Key, WatchedCluster};
use crate::controller::objects::apply::MANAGER;
use crate::controller::objects::errors::PassError;

/// Why an attempt ended early.
#[derive(Debug, thiserror::Error)]
pub(super) enum LabelError {
    #[error("a pod has changed since it was listed")]
    Conflict,
    #[error("{what}: the API server did not respond within {after:?}")]
    TimedOut { what: String, after: Duration },
    #[error(transparent)]
    Failed(PassError),
}

pub(super) struct ClusterPods<'a> {
    pub(super) client: Client,
    pub(super) cluster: &'a Key,
    pub(super) timeout: Duration,
}

impl ClusterPods<'_> {
    /// Lists the voters and the learners from the API server. No selector matches both.
    pub(super) async fn list(&self) -> Result<Vec<ObjectMeta>, LabelError> {
        let (api, name) = (self.api(), &self.cluster.name);
        let selectors = [CLUSTER_LABEL, LEARNER_LABEL]
            .map(|label| ListParams::default().labels(&format!("{label}={name}")));
        let lists = try_join_all(selectors.iter().map(|selector| api.list_metadata(selector)));
        let lists = self.send(format!("listing the pods of {name}"), lists).await?;
        Ok(lists.into_iter().flat_map(|list| list.items).map(|pod| pod.metadata).collect())
    }

    pub(super) async fn read_cluster(&self) -> Result<Option<WatchedCluster>, LabelError> {
        let Key { namespace, name } = self.cluster;
        let api = Api::namespaced(self.client.clone(), namespace);
        self.send(format!("reading RaftCluster {namespace}/{name}"), api.get_opt(&name.0)).await
    }

    /// Sends the patches of `first` in parallel, and then the leader's.
    pub(super) async fn write(
        &self,
        listed: &[ObjectMeta],
        first: Vec<Patch>,
        leader: Option<Patch>,
    ) -> Result<(), LabelError> {
        let patched = join_all(first.into_iter().map(|patch| self.patch(listed, patch)));
        let Some(leader) = leader else { return patched.await.into_iter().collect() };
        // The two lists are not one snapshot. Another replica may be labeling a pod that was created between them, and it gets no stamp.
        let (patched, relisted) = join(patched, self.list()).await;
        patched.into_iter().collect::<Result<(), _>>()?;
        if relisted?.iter().any(|pod| listed.iter().all(|known| known.uid != pod.uid)) {
            return Err(LabelError::Conflict);
        }
        self.patch(listed, leader).await
    }

    async fn patch(&self, listed: &[ObjectMeta], patch: Patch) -> Result<(), LabelError> {
        let pod = listed.get(patch.position).ok_or(LabelError::Conflict)?;
        let (api, name) = (self.api(), pod.name.as_deref().unwrap_or_default());
        let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        let patch = api::Patch::Merge(merge_patch(&self.cluster.name, pod, patch));
        self.send(format!("labeling pod {name}"), api.patch_metadata(name, &params, &patch)).await.map(drop)
    }

    async fn send<T>(
        &self,
        what: String,
        request: impl Future<Output = Result<T, kube::Error>>,
    ) -> Result<T, LabelError> {
        match tokio::time::timeout(self.timeout, request).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(kube::Error::Api(status))) if matches!(status.code, 404 | 409) => {
                Err(LabelError::Conflict)
            }
            Ok(Err(error)) => Err(LabelError::Failed(PassError::Api { what, source: Box::new(error) })),
            Err(_) => Err(LabelError::TimedOut { what, after: self.timeout }),
        }
    }

    fn api(&self) -> Api<Pod> {
        Api::namespaced(self.client.clone(), &self.cluster.namespace)
    }
}
