//! Why the pod of a backup or restore Job does not start.

use k8s_openapi::api::core::v1::{Event, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::observed::obstacles;

/// Provisioning a volume, or waiting for the Job's Secret, normally takes less.
const BLOCKED_AFTER_SECONDS: i64 = 10;

/// Whether a pod is running or has done its work.
pub(crate) fn has_started(pod: &Pod) -> bool {
    matches!(phase(pod), "Running" | "Succeeded")
}

/// What keeps a Job or Deployment without a running pod from getting one.
pub(crate) async fn obstacle(
    client: &Client,
    job: &impl kube::Resource,
    pods: &[Pod],
    now: Timestamp,
) -> Result<Option<String>, PassError> {
    let namespace = job.namespace().unwrap_or_default();
    let created = |pod: &Pod| pod.creation_timestamp().map(|time| time.0);
    let Some(pod) = pods.iter().find(|pod| phase(pod) != "Failed") else {
        // A missing service account, an exhausted ResourceQuota or an admission policy.
        let newest = pods.iter().filter_map(created).max();
        let refusal =
            obstacles::refusal(client, &namespace, &job.uid().unwrap_or_default(), (newest, now)).await?;
        return Ok(refusal.map(|message| format!("its pod is refused: {}", without_name(&message))));
    };
    if created(pod).is_none_or(|created| now.as_second() - created.as_second() < BLOCKED_AFTER_SECONDS) {
        return Ok(None);
    }
    let mut why = in_status(pod);
    if why.is_none() {
        // While a volume cannot be attached or mounted, the status says only ContainerCreating.
        let selector = format!("involvedObject.uid={}", pod.uid().unwrap_or_default());
        let api: Api<Event> = Api::namespaced(client.clone(), &namespace);
        let events = api.list(&ListParams::default().fields(&selector)).await;
        why = in_events(&events.doing(|| format!("listing the Events of {namespace}"))?.items);
    }
    Ok(why.map(|why| format!("the pod {} cannot start: {why}", pod.name_any())))
}

fn phase(pod: &Pod) -> &str {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or("Pending")
}

/// Removes the pod's name from a refusal, because it differs on every attempt.
fn without_name(message: &str) -> &str {
    message.split_once(" is forbidden: ").map_or(message, |(_, why)| why)
}

/// A missing PVC or Secret, no node with room, or an image that cannot be pulled.
fn in_status(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    let unscheduled = status.conditions.iter().flatten().find_map(|found| {
        let is_unscheduled = found.type_ == "PodScheduled" && found.status == "False";
        is_unscheduled.then(|| found.message.clone().unwrap_or_default())
    });
    let waiting = status.container_statuses.iter().flatten().find_map(|container| {
        let waiting = container.state.as_ref()?.waiting.as_ref()?;
        let reason = waiting.reason.as_deref().filter(|reason| *reason != "ContainerCreating")?;
        Some(format!("{reason}: {}", waiting.message.as_deref().unwrap_or_default()))
    });
    unscheduled.or(waiting)
}

/// The newest warning about a pod's volumes or sandbox, unless the kubelet has moved on to its image.
fn in_events(events: &[Event]) -> Option<String> {
    let has_reason =
        |event: &Event, reasons: &[&str]| reasons.contains(&event.reason.as_deref().unwrap_or_default());
    if events.iter().any(|event| has_reason(event, &["Pulling", "Pulled"])) {
        return None;
    }
    let blocking = ["FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox", "NetworkNotReady"];
    let warnings = events.iter().filter(|event| has_reason(event, &blocking));
    let newest = warnings.max_by_key(|event| event.last_timestamp.as_ref().map(|time| time.0))?;
    Some(format!("{}: {}", newest.reason.as_deref()?, newest.message.as_deref().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_refusal_is_the_same_at_each_try() {
        let said =
            |name: &str| format!("Error creating: pods \"{name}\" is forbidden: exceeded quota: small");
        assert_eq!(without_name(&said("a-save-7k2pq")), without_name(&said("a-save-x91mm")));
        assert_eq!(without_name("no such image"), "no such image");
    }

    #[test]
    fn the_status_of_a_pod_says_why_it_cannot_start() {
        let why =
            |status| in_status(&serde_json::from_value(json!({"metadata": {}, "status": status})).unwrap());
        let unscheduled = json!({"conditions": [
            {"type": "PodScheduled", "status": "False", "message": "persistentvolumeclaim \"flies\" not found"},
        ]});
        assert!(why(unscheduled).unwrap().ends_with("\"flies\" not found"));
        let container = |reason: &str| {
            let waiting = json!({"reason": reason, "message": "secret \"s3\" not found"});
            let container = json!({"name": "outrigger", "state": {"waiting": waiting}, "image": "", "imageID": "", "ready": false, "restartCount": 0});
            json!({"containerStatuses": [container]})
        };
        assert!(why(container("CreateContainerConfigError")).unwrap().contains("secret \"s3\""));
        assert_eq!(why(container("ContainerCreating")), None);
    }

    #[test]
    fn the_newest_volume_warning_counts_until_the_image_is_pulled() {
        let event = |second: u8, reason: &str| -> Event {
            let at = format!("2026-12-21T06:00:{second:02}Z");
            let event = json!({"metadata": {}, "involvedObject": {}, "reason": reason, "message": "why", "lastTimestamp": at});
            serde_json::from_value(event).unwrap()
        };
        let mut events = vec![event(0, "FailedScheduling"), event(1, "Scheduled")];
        assert_eq!(in_events(&events), None);
        events.extend([event(9, "FailedAttachVolume"), event(2, "FailedMount")]);
        assert_eq!(in_events(&events).as_deref(), Some("FailedAttachVolume: why"));
        events.push(event(20, "Pulling"));
        assert_eq!(in_events(&events), None);
    }
}
