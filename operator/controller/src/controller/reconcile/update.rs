//! Updates one pod to the current template: in place if only the sidecar's image changed, and otherwise by deleting it.

use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use outrigger_resources::admin_client::AdminError;
use outrigger_resources::cluster::ids::PodId;
use outrigger_resources::cluster::in_place::{
    self, ImageChange, PodPatch, REVISION_LABEL, Recreate, Restart,
};
use serde_json::Value;

use super::execute::Executor;
use crate::controller::objects::apply::MANAGER;
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::objects::events::{self, Note};

/// Why a pod was not updated in place.
#[derive(Debug, thiserror::Error)]
enum NotPatched {
    #[error(transparent)]
    Recreate(#[from] Recreate),
    /// The next reconcile tries again. A passing error must not restart the application.
    #[error(transparent)]
    Failed(#[from] PassError),
}

impl Executor<'_> {
    /// Updates an outdated pod. Returns the Event to send, unless it was an ordinary restart.
    ///
    /// `announce` is awaited only before a patch that restarts the sidecar.
    pub(crate) async fn update(
        &self,
        pod: PodId,
        announce: impl Future<Output = Result<(), AdminError>>,
    ) -> Result<Option<Note>, PassError> {
        let Some(live) = self.observed.pods.get(&pod) else { return Ok(None) };
        let reason = match self.update_in_place(live, announce).await {
            Ok(text) => return Ok(Some(events::updated_in_place(text))),
            Err(NotPatched::Failed(error)) => return Err(error),
            Err(NotPatched::Recreate(reason)) => reason,
        };
        self.restart(pod).await?;
        let text = format!("pod {} is recreated, because {reason}", live.name_any());
        Ok((reason != Recreate::TemplateChanged).then(|| events::recreated(text)))
    }

    /// Patches the pod, and returns the text of the Event.
    async fn update_in_place(
        &self,
        pod: &Pod,
        announce: impl Future<Output = Result<(), AdminError>>,
    ) -> Result<String, NotPatched> {
        let now = Timestamp::now();
        if Restart::of(pod, now) == Some(Restart::Overdue) {
            return Err(Recreate::NotRestarted.into());
        }
        let status = self.observed.set.as_ref().and_then(|set| set.status.as_ref());
        let revision =
            status.and_then(|status| status.update_revision.as_ref()).ok_or(Recreate::NoRevision)?;
        // A pod that has the current revision is outdated in something that no revision records.
        let old = pod.labels().get(REVISION_LABEL).filter(|old| *old != revision);
        let old = self.revision(old.ok_or(Recreate::TemplateChanged)?).await?;
        let change = ImageChange::between(old, self.revision(revision).await?)?;
        let mut patch = PodPatch { revision, image: None, restarts_at: None };
        if change.from != change.to {
            in_place::container_id(pod).ok_or(Recreate::NotStarted)?;
            in_place::check_kubelet(pod, &self.kubelet_version(pod).await?)?;
            patch.image = Some(&change.to);
            let admitted = self.patch_pod(pod, patch, PatchParams::default().dry_run()).await?;
            patch.restarts_at = change.restarts(pod, &admitted)?.then_some(now);
        }
        if patch.restarts_at.is_some() {
            announce.await.map_err(PassError::from)?;
        }
        self.patch_pod(pod, patch, PatchParams::default()).await?;
        Ok(match patch.restarts_at {
            Some(_) => format!("the sidecar of pod {} restarts in place with {}", pod.name_any(), change.to),
            None => format!("pod {} needs no restart for the new template", pod.name_any()),
        })
    }

    async fn revision(&self, name: &str) -> Result<Value, NotPatched> {
        let api: Api<ControllerRevision> = Api::namespaced(self.client.clone(), self.namespace);
        let what = || format!("reading ControllerRevision {}/{name}", self.namespace);
        let found = api.get_opt(name).await.doing(what)?;
        Ok(found.and_then(|revision| revision.data).ok_or(Recreate::NoRevision)?.0)
    }

    async fn kubelet_version(&self, pod: &Pod) -> Result<String, NotPatched> {
        let name = pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref()).ok_or(Recreate::NotStarted)?;
        let api: Api<Node> = Api::all(self.client.clone());
        let node = api.get_opt(name).await.doing(|| format!("reading Node {name}"))?;
        let info = node.and_then(|node| node.status?.node_info);
        Ok(info.map_or_else(|| "(unknown)".to_owned(), |info| info.kubelet_version))
    }

    async fn patch_pod(&self, pod: &Pod, patch: PodPatch<'_>, how: PatchParams) -> Result<Pod, NotPatched> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), self.namespace);
        let how = PatchParams { field_manager: Some(MANAGER.to_owned()), ..how };
        match api.patch(&pod.name_any(), &how, &Patch::Strategic(patch.to_json(pod))).await {
            // Not code 500: a webhook that is down would also reject the pod's replacement.
            Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 422) => {
                Err(Recreate::Rejected(status.message.clone()).into())
            }
            result => Ok(result.doing(|| format!("patching pod {}/{}", self.namespace, pod.name_any()))?),
        }
    }
}
