//! Obstacles to pods that no member can report: the API server's refusals, and the user's own containers.

use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Event;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::crd::conditions::{Reason, Verdict};

use super::observe::{Objects, Observed};
use super::pod_status::{is_starting, unready_app};
use crate::controller::objects::apply::Obstacle;
use crate::controller::objects::errors::{Doing as _, PassError};

/// Older Events do not count: a refusal that lasts is reported again at least every 17 minutes, the longest back-off of the StatefulSet's
/// controller.
const FRESH: SignedDuration = SignedDuration::from_mins(20);
/// A pod that nothing refuses is created within this time.
const CREATED_WITHIN: Duration = Duration::from_secs(10);

/// Why the set's controller cannot make pods, in the API server's words; asked for only while pods are missing.
pub(crate) async fn refused_pods(
    client: &Client,
    namespace: &str,
    observed: &Observed,
    now: Timestamp,
    incomplete_since: &mut Option<Instant>,
) -> Result<Option<Obstacle>, PassError> {
    let is_missing = observed.pods.len() < usize::from(observed.pods_wanted());
    // While a claim is being deleted, its pod waits for it, which is no refusal.
    let mut claims =
        observed.claims.values().chain(observed.storage.application.iter().map(|found| &found.claim));
    let claim_goes = claims.any(|claim| claim.metadata.deletion_timestamp.is_some());
    let Some(set) = observed.set.as_ref().filter(|_| is_missing && !claim_goes) else {
        *incomplete_since = None;
        return Ok(None);
    };
    // A refusal that is older than the newest pod is over, unless a pod stays missing: after a burst, Kubernetes drops Events for minutes.
    let is_overdue = incomplete_since.get_or_insert_with(Instant::now).elapsed() >= CREATED_WITHIN;
    let made = observed
        .pods
        .values()
        .filter_map(|pod| pod.creation_timestamp())
        .map(|time| time.0)
        .max()
        .filter(|_| !is_overdue);
    let said = refusal(client, namespace, &set.uid().unwrap_or_default(), (made, now)).await?;
    Ok(said.map(|said| Obstacle::Refused(format!("StatefulSet {namespace}/{}: {said}", set.name_any()))))
}

/// Why the API server refuses the pods of the object with this uid, if it has refused one since `made`, the time of its newest pod.
pub(crate) async fn refusal(
    client: &Client,
    namespace: &str,
    uid: &str,
    (made, now): (Option<Timestamp>, Timestamp),
) -> Result<Option<String>, PassError> {
    let failed = ListParams::default().fields(&format!("involvedObject.uid={uid},reason=FailedCreate"));
    let events: Api<Event> = Api::namespaced(client.clone(), namespace);
    let events = events.list(&failed).await.doing(|| format!("listing the Events of {namespace}"))?;
    Ok(newest(&events.items, made, now))
}

/// The message of the newest Event that still counts.
fn newest(events: &[Event], made: Option<Timestamp>, now: Timestamp) -> Option<String> {
    let at = |event: &Event| event.last_timestamp.as_ref().map(|time| time.0);
    let counts =
        |time: &Timestamp| now.duration_since(*time) < FRESH && made.is_none_or(|made| *time >= made);
    let fresh = events.iter().filter(|event| at(event).as_ref().is_some_and(counts));
    // The StatefulSet controller reports this while a volume is being replaced, and the Event outlasts the PVC.
    let fresh =
        fresh.filter(|event| !event.message.as_ref().is_some_and(|text| text.ends_with("is being deleted")));
    fresh.max_by_key(|event| at(event)).and_then(|event| event.message.clone())
}

/// The condition `AppNotReady`, for pods whose own containers are not ready beside a ready sidecar. Such a pod blocks drains.
pub(crate) fn unready_apps(objects: &Objects) -> Option<Verdict> {
    let unready = objects.pods().filter_map(|pod| Some(format!("{}/{}", pod.name_any(), unready_app(pod)?)));
    let unready = Some(Vec::from_iter(unready).join(", ")).filter(|names| !names.is_empty())?;
    let message = format!(
        "the sidecar is ready and the container beside it is not: {unready}; see its logs and its readiness probe"
    );
    Some(Verdict::yes(Reason::ContainersNotReady, message))
}

/// Members are in sync seconds before the client Service has them and the application runs.
pub(crate) fn starting_pods(objects: &Objects) -> Option<Verdict> {
    let starting = objects.pods().filter(|pod| pod.metadata.deletion_timestamp.is_none() && is_starting(pod));
    let pods = Some(Vec::from_iter(starting.map(|pod| pod.name_any())).join(", "))
        .filter(|names| !names.is_empty())?;
    let message = format!(
        "all members are in sync; waiting for containers to start, or for the sidecar's readiness probe, in {pods}"
    );
    Some(Verdict::yes(Reason::PodsStarting, message))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_refusal_counts_until_it_is_old_or_a_pod_was_made_after_it() {
        let at = |second: i64| Timestamp::from_second(second).unwrap();
        let event = |second: i64, message: &str| -> Event {
            serde_json::from_value(json!({
                "metadata": {}, "involvedObject": {}, "message": message, "lastTimestamp": at(second).to_string(),
            }))
            .unwrap()
        };
        let events = [event(100, "quota"), event(200, "security")];
        assert_eq!(newest(&events, None, at(250)).as_deref(), Some("security"));
        assert_eq!(newest(&events, Some(at(150)), at(250)).as_deref(), Some("security"));
        assert_eq!(newest(&events, Some(at(201)), at(250)), None, "a pod could be made since");
        assert_eq!(newest(&events, None, at(1_400)), None, "nobody has refused anything for twenty minutes");
        assert_eq!(newest(&[], None, at(0)), None);
        let replaced =
            [event(100, "create Pod db-1 in StatefulSet db failed error: pvc data-db-1 is being deleted")];
        assert_eq!(newest(&replaced, None, at(101)), None);
    }
}
