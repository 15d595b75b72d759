//! In-place updates: a pod whose template changed only in the sidecar's image is patched, and its application keeps running.
//!
//! Templates are compared as the StatefulSet's ControllerRevisions store them. A live pod would not do, because admission has changed it.
//! One patch sets the image and the revision label and records the old container, so all progress is on the pod itself.

#[cfg(test)]
mod tests;

use std::time::Duration;

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::build::SIDECAR;

/// The label with the name of the ControllerRevision that a pod runs.
pub const REVISION_LABEL: &str = "controller-revision-hash";
/// On a pod: the ID of the sidecar container that ran when the image was last patched.
///
/// The image in the container's status cannot show the restart: if two tags have one digest, the runtime reports either.
pub const REPLACED_ANNOTATION: &str = "outrigger.dev/replaced-sidecar";
/// On a pod: when the image was last patched.
pub const PATCHED_AT_ANNOTATION: &str = "outrigger.dev/sidecar-patched-at";
/// How long the kubelet may report the old container as running. It does so until it has pulled the new image.
const RESTART_DEADLINE: Duration = Duration::from_secs(300);
/// The first kubelet that restarts a sidecar container when its image changes (kubernetes/kubernetes#126525).
const FIRST_KUBELET: (u32, u32) = (1, 32);

/// Why a pod has to be recreated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Recreate {
    /// The usual reason for a rolling update.
    #[error("more than the sidecar's image changed")]
    TemplateChanged,
    /// The templates cannot be compared.
    #[error("its ControllerRevision was not found")]
    NoRevision,
    /// There is no container to restart.
    #[error("its sidecar has not started")]
    NotStarted,
    /// The kubelet, of this version, would ignore the patch.
    #[error("kubelet {0} cannot update a sidecar in place, which needs 1.32")]
    OldKubelet(String),
    /// The kubelet has ignored the patch.
    #[error("the kubelet did not restart the sidecar after its image was patched")]
    NotRestarted,
    /// The new image would miss a change such as a registry mirror.
    #[error("the sidecar's image was rewritten to {0}, and admission does not rewrite it on updates")]
    ImageRewritten(String),
    /// The API server's message.
    #[error("the in-place update was rejected: {0}")]
    Rejected(String),
}

/// The sidecar's images in two templates that are otherwise equivalent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageChange {
    /// The image in the pod's template.
    pub from: String,
    /// The image in the current template.
    pub to: String,
}

impl ImageChange {
    /// Compares the `data` of two ControllerRevisions.
    ///
    /// # Errors
    /// They differ in more than the sidecar's image.
    pub fn between(old: Value, new: Value) -> Result<Self, Recreate> {
        match (split_image(old), split_image(new)) {
            (Some((from, old)), Some((to, new))) if old == new => Ok(Self { from, to }),
            _ => Err(Recreate::TemplateChanged),
        }
    }

    /// Whether the patch restarts the sidecar. `admitted` is the pod after a dry run, in which webhooks may have changed the image.
    ///
    /// # Errors
    /// The pod's image was rewritten when it was created, and the new one would not be.
    pub fn restarts(&self, pod: &Pod, admitted: &Pod) -> Result<bool, Recreate> {
        let (running, admitted) = (image(pod).unwrap_or_default(), image(admitted).unwrap_or_default());
        if running != admitted && running != self.from && admitted == self.to {
            return Err(Recreate::ImageRewritten(running.to_owned()));
        }
        Ok(running != admitted)
    }
}

/// The sidecar's image, and the rest of a revision in a comparable form.
fn split_image(mut revision: Value) -> Option<(String, Value)> {
    drop_nulls(&mut revision);
    let spec = revision.pointer_mut("/spec/template/spec")?;
    let lists = spec.as_object_mut()?.iter_mut();
    let lists = lists.filter(|(key, _)| matches!(key.as_str(), "initContainers" | "containers"));
    let mut containers = lists.filter_map(|(_, list)| list.as_array_mut()).flatten();
    let sidecar = containers.find(|found| found.get("name").and_then(Value::as_str) == Some(SIDECAR))?;
    let image = sidecar.as_object_mut()?.remove("image")?.as_str()?.to_owned();
    Some((image, revision))
}

/// Kubernetes versions differ in whether they write `creationTimestamp: null`.
fn drop_nulls(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.retain(|_, field| !field.is_null());
        fields.values_mut().for_each(drop_nulls);
    }
}

/// Checks that a kubelet of this version, such as `v1.33.1-eks-5e0fdde`, restarts the pod's sidecar when its image changes.
///
/// # Errors
/// It does not, or the version cannot be parsed.
pub fn check_kubelet(pod: &Pod, version: &str) -> Result<(), Recreate> {
    let mut numbers = version.trim_start_matches('v').split('.').map(|number| number.parse().ok());
    let found: Option<(u32, u32)> = numbers.next().flatten().zip(numbers.next().flatten());
    // Without an application the sidecar is a regular container, which every kubelet restarts.
    if found >= Some(FIRST_KUBELET) || is_regular_container(pod) {
        return Ok(());
    }
    Err(Recreate::OldKubelet(version.to_owned()))
}

/// A strategic merge patch that moves a pod to another revision.
#[derive(Clone, Copy, Debug)]
pub struct PodPatch<'a> {
    /// The name of the new ControllerRevision.
    pub revision: &'a str,
    /// The sidecar's new image, if it has one.
    pub image: Option<&'a str>,
    /// The present time, if the patch restarts the sidecar.
    pub restarts_at: Option<Timestamp>,
}

impl PodPatch<'_> {
    /// The patch. It applies only to the observed version of the pod, whose container it names.
    #[must_use]
    pub fn to_json(self, pod: &Pod) -> Value {
        let mut metadata =
            json!({"resourceVersion": pod.resource_version(), "labels": {REVISION_LABEL: self.revision}});
        if let (Some(now), Some(metadata)) = (self.restarts_at, metadata.as_object_mut()) {
            let marks =
                json!({REPLACED_ANNOTATION: container_id(pod), PATCHED_AT_ANNOTATION: now.to_string()});
            metadata.insert("annotations".to_owned(), marks);
        }
        let list = if is_regular_container(pod) { "containers" } else { "initContainers" };
        match self.image {
            Some(image) => json!({"metadata": metadata, "spec": {list: [{"name": SIDECAR, "image": image}]}}),
            None => json!({"metadata": metadata}),
        }
    }
}

/// The state of a pod whose image was patched and whose new sidecar container has not been reported yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// The old container still runs. It may respond, but is about to stop.
    Pending,
    /// The old container has exited, and the new one is waiting, for example for its image.
    Stopped,
    /// The old container still runs after the deadline.
    Overdue,
}

impl Restart {
    /// The state of a pod; `None` if no in-place update is in progress.
    #[must_use]
    pub fn of(pod: &Pod, now: Timestamp) -> Option<Self> {
        if pod.annotations().get(REPLACED_ANNOTATION)? != container_id(pod)? {
            return None;
        }
        if sidecar_status(pod)?.state.as_ref().is_none_or(|state| state.running.is_none()) {
            return Some(Self::Stopped);
        }
        Some(if was_just_patched(pod, now) { Self::Pending } else { Self::Overdue })
    }
}

/// Whether the last exit in a container's status belongs to a sidecar that was replaced in place, and so is no failure.
#[must_use]
pub fn was_replaced(pod: &Pod, status: &ContainerStatus) -> bool {
    let Some(replaced) = pod.annotations().get(REPLACED_ANNOTATION) else { return false };
    let last = status.last_state.as_ref().and_then(|state| state.terminated.as_ref()?.container_id.as_ref());
    let has_exited = status.state.as_ref().is_some_and(|state| state.terminated.is_some());
    status.container_id.as_ref() == Some(replaced) || (last == Some(replaced) && !has_exited)
}

/// The ID of the sidecar's newest container; `None` if it has never started.
#[must_use]
pub fn container_id(pod: &Pod) -> Option<&str> {
    sidecar_status(pod)?.container_id.as_deref()
}

fn sidecar_status(pod: &Pod) -> Option<&ContainerStatus> {
    let status = pod.status.as_ref()?;
    let mut all = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    all.find(|found| found.name == SIDECAR)
}

/// Whether the sidecar's image was patched so recently that its restart may not be over.
#[must_use]
pub fn was_just_patched(pod: &Pod, now: Timestamp) -> bool {
    patched_at(pod).is_some_and(|at| now.duration_since(at).unsigned_abs() < RESTART_DEADLINE)
}

/// When the sidecar's image was last patched.
#[must_use]
pub fn patched_at(pod: &Pod) -> Option<Timestamp> {
    pod.annotations().get(PATCHED_AT_ANNOTATION)?.parse().ok()
}

/// The sidecar's image in the pod's spec.
#[must_use]
pub fn image(pod: &Pod) -> Option<&str> {
    let spec = pod.spec.as_ref()?;
    let mut all = spec.init_containers.iter().flatten().chain(&spec.containers);
    all.find(|found| found.name == SIDECAR)?.image.as_deref()
}

fn is_regular_container(pod: &Pod) -> bool {
    pod.spec.iter().flat_map(|spec| &spec.containers).any(|found| found.name == SIDECAR)
}
