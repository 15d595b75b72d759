//! What the status of a live pod says of its containers and its address.

use std::collections::BTreeMap;

use futures::future::join_all;
use k8s_openapi::api::core::v1::{
    ContainerStateTerminated, ContainerStatus, Event, PersistentVolumeClaim, Pod as KubePod,
};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::cluster::build::{GATES_READINESS_ANNOTATION, SIDECAR, SIDECAR_READY_LABEL};
use outrigger_resources::cluster::ids::PodId;
use outrigger_resources::cluster::in_place::{self, Restart};
use outrigger_resources::cluster::rollout::{Down, STARTS_WITHIN};

/// How long the end of a container is reported after the container runs again.
const RECENT: SignedDuration = SignedDuration::from_mins(10);
/// How long a container in a crash loop has to run before it counts as recovered.
const RECOVERED_AFTER: SignedDuration = SignedDuration::from_secs(30);
/// The exit codes of processes that were ended by SIGTERM and SIGKILL.
const BY_SIGNAL: [i32; 2] = [143, 137];

/// Whether the sidecar is ready, whatever the application's state.
pub(crate) fn is_sidecar_ready(pod: &KubePod) -> bool {
    let is_labeled = || pod.labels().get(SIDECAR_READY_LABEL).is_some_and(|value| value == "true");
    is_sidecar_container_ready(pod) && (!is_ungated(pod) || is_labeled())
}

/// Whether the pod's sidecar has no readiness probe, so that the kubelet reports it as ready once it has started.
pub(crate) fn is_ungated(pod: &KubePod) -> bool {
    pod.annotations().get(GATES_READINESS_ANNOTATION).is_some_and(|value| value == "false")
}

/// Whether the kubelet reports the sidecar's container as ready.
pub(crate) fn is_sidecar_container_ready(pod: &KubePod) -> bool {
    let Some(status) = &pod.status else { return false };
    let mut containers = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    containers.any(|found| found.name == SIDECAR && found.ready)
}

/// Whether the kubelet has yet to start a container, or to find the sidecar ready.
///
/// The application's own readiness does not count: it may be ready in one pod only.
pub(crate) fn is_starting(pod: &KubePod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    phase != Some("Running") || !is_sidecar_ready(pod)
}

/// Whether all containers run and are ready; the sidecar counts if it has no other beside it.
pub(crate) fn are_containers_ready(pod: &KubePod) -> bool {
    let statuses = pod.status.as_ref().and_then(|status| status.container_statuses.as_ref());
    statuses.is_some_and(|all| all.iter().all(|container| container.ready))
}

/// Why the application's containers are not running, if they are not.
pub(crate) fn app_down(pod: &KubePod, now: Timestamp) -> Option<Down> {
    let statuses = pod.status.as_ref().and_then(|status| status.container_statuses.as_ref());
    let Some(statuses) = statuses.filter(|_| pod.metadata.deletion_timestamp.is_none()) else {
        return Some(Down::Starting);
    };
    statuses
        .iter()
        .filter(|status| status.name != SIDECAR)
        .filter_map(|status| container_down(status, now))
        .max()
}

fn container_down(status: &ContainerStatus, now: Timestamp) -> Option<Down> {
    let state = status.state.as_ref();
    let last_run = status.last_state.as_ref().and_then(|state| state.terminated.as_ref());
    let Some(running) = state.and_then(|state| state.running.as_ref()) else {
        let has_exited = last_run.is_some() || state.is_some_and(|state| state.terminated.is_some());
        return Some(if has_exited { Down::Crashing } else { Down::Starting });
    };
    // Between two crashes a container is running, and without a readiness probe it is also ready.
    let (started, last_run) = (running.started_at.as_ref()?.0, last_run?);
    let was_short = last_run.finished_at.as_ref()?.0.duration_since(last_run.started_at.as_ref()?.0) < RECENT;
    // One crash is no loop yet, but a rolling update must not take the container for a working standby.
    let down = if status.restart_count > 1 { Down::Crashing } else { Down::Starting };
    (was_short && now.duration_since(started) < RECOVERED_AFTER).then_some(down)
}

/// Whether the pod or one of its containers has just started, and no container has failed.
pub(crate) fn is_within_start(pod: &KubePod, now: Timestamp) -> bool {
    let has_failed = waiting(pod).is_some()
        || app_down(pod, now) == Some(Down::Crashing)
        || statuses(pod).filter_map(|status| ended(status, now)).any(|end| end.exit_code != 0);
    let starts =
        statuses(pod).filter_map(|status| status.state.as_ref()?.running.as_ref()?.started_at.as_ref());
    let latest = starts.chain(&pod.metadata.creation_timestamp).map(|time| time.0).max();
    !has_failed && latest.is_some_and(|time| now.duration_since(time).unsigned_abs() < STARTS_WITHIN)
}

/// The first container that is not ready beside a ready sidecar.
pub(crate) fn unready_app(pod: &KubePod) -> Option<&str> {
    let status = pod.status.as_ref().filter(|_| is_sidecar_ready(pod))?;
    let unready = status.container_statuses.as_deref()?.iter().find(|container| !container.ready);
    unready.filter(|_| pod.metadata.deletion_timestamp.is_none()).map(|container| container.name.as_str())
}

/// The kubelet's reason why a container cannot be started: its image or its configuration.
pub(crate) fn waiting(pod: &KubePod) -> Option<String> {
    let mut waiting =
        statuses(pod).filter_map(|found| Some((&found.name, found.state.as_ref()?.waiting.as_ref()?)));
    // A container that only waits for its turn has no message.
    let told = waiting.find(|(_, waiting)| waiting.message.is_some());
    told.map(|(name, waiting)| {
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        format!("container {name} waits: {}: {}", text(&waiting.reason), text(&waiting.message))
    })
}

/// Why a pod has no address: its first condition that failed, and its claim if that is not bound.
pub(crate) fn why_no_address(pod: &KubePod, claim: Option<&PersistentVolumeClaim>) -> String {
    let status = pod.status.as_ref();
    let conditions = status.and_then(|status| status.conditions.as_deref()).unwrap_or_default();
    let waiting =
        conditions.iter().find(|condition| condition.status == "False" && condition.message.is_some());
    let why = waiting.map_or(String::new(), |condition| {
        format!(": {}: {}", condition.type_, condition.message.as_deref().unwrap_or_default())
    });
    let unbound = claim
        .filter(|claim| claim.status.as_ref().and_then(|status| status.phase.as_deref()) != Some("Bound"));
    let unbound = unbound.map_or(String::new(), |claim| {
        let class = claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref()).unwrap_or("none");
        format!("; its PVC {} is not bound (storage class {class})", claim.name_any())
    });
    format!("the pod has no address yet{why}{unbound}")
}

pub(crate) fn statuses(pod: &KubePod) -> impl Iterator<Item = &ContainerStatus> {
    let status = pod.status.as_ref();
    let all = status.map(|status| status.init_container_statuses.iter().chain(&status.container_statuses));
    all.into_iter().flatten().flatten()
}

/// The kubelet's message for each pod with a container that was killed by a probe, or whose patched sidecar image cannot be pulled.
///
/// The pod's status shows neither cause, so Events are read, but only for pods whose status allows one.
pub(crate) async fn kubelet_messages(
    client: &Client,
    namespace: &str,
    pods: &BTreeMap<PodId, KubePod>,
) -> BTreeMap<PodId, String> {
    let now = Timestamp::now();
    let by_signal = |pod: &KubePod| {
        let mut ends = statuses(pod).filter_map(|status| ended(status, now));
        ends.any(|end| BY_SIGNAL.contains(&end.exit_code) && end.reason.as_deref() != Some("OOMKilled"))
    };
    let is_stopped = |pod: &KubePod| Restart::of(pod, now) == Some(Restart::Stopped);
    let events: Api<Event> = Api::namespaced(client.clone(), namespace);
    let asked = pods.iter().filter(|(_, pod)| is_stopped(pod) || by_signal(pod)).map(|(ordinal, pod)| {
        let events = events.clone();
        async move {
            let uid = pod.uid().unwrap_or_default();
            let (selector, needle) = match in_place::image(pod).filter(|_| is_stopped(pod)) {
                Some(image) => ("type=Warning", format!("\"{image}\"")),
                None => ("reason=Killing", "probe".to_owned()),
            };
            let selected = ListParams::default().fields(&format!("involvedObject.uid={uid},{selector}"));
            match events.list(&selected).await {
                Ok(found) => Some((*ordinal, newest_with(found.items, &needle)?)),
                Err(error) => {
                    tracing::warn!(pod = pod.name_any(), %error, "the Events that tell why a container is down cannot be read");
                    None
                }
            }
        }
    });
    join_all(asked).await.into_iter().flatten().collect()
}

fn newest_with(events: Vec<Event>, needle: &str) -> Option<String> {
    let matching = events.into_iter().filter(|event| event.message.iter().any(|text| text.contains(needle)));
    matching.max_by_key(|event| event.last_timestamp.as_ref().map(|time| time.0))?.message
}

/// How a container ended last, if it is still down or was restarted only a short time ago.
pub(crate) fn ended(status: &ContainerStatus, now: Timestamp) -> Option<&ContainerStateTerminated> {
    let state = status.state.as_ref();
    // An init container that ended with code 0 has done its work.
    if let Some(end) = state.and_then(|state| state.terminated.as_ref()) {
        return (end.exit_code != 0).then_some(end);
    }
    let end = status.last_state.as_ref()?.terminated.as_ref()?;
    let runs = state.is_some_and(|state| state.running.is_some());
    let is_recent = end.finished_at.as_ref().is_some_and(|at| now.duration_since(at.0) < RECENT);
    (!runs || is_recent).then_some(end)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(phase: &str, is_sidecar_ready: bool, is_app_ready: bool) -> KubePod {
        let status = |name: &str, ready: bool| json!({"name": name, "ready": ready, "image": "", "imageID": "", "restartCount": 0});
        serde_json::from_value(json!({"metadata": {"name": "orders-0"}, "status": {
            "phase": phase,
            "initContainerStatuses": [status(SIDECAR, is_sidecar_ready)],
            "containerStatuses": [status("app", is_app_ready)],
        }}))
        .unwrap()
    }

    #[test]
    fn only_an_app_beside_a_ready_sidecar_is_to_blame() {
        for (sidecar, app, wanted) in [(true, false, Some("app")), (true, true, None), (false, false, None)] {
            assert_eq!(unready_app(&pod("Running", sidecar, app)), wanted, "{sidecar} {app}");
        }
    }

    #[test]
    fn a_sidecar_without_a_probe_is_ready_only_while_it_runs_and_has_the_label() {
        for (runs, label, expected) in [
            (true, Some("true"), true),
            (true, Some("false"), false),
            (true, None, false),
            (false, Some("true"), false),
        ] {
            let mut pod = pod("Running", runs, true);
            pod.annotations_mut().insert(GATES_READINESS_ANNOTATION.to_owned(), "false".to_owned());
            pod.labels_mut().extend(label.map(|value| (SIDECAR_READY_LABEL.to_owned(), value.to_owned())));
            assert_eq!(is_sidecar_ready(&pod), expected, "{runs} {label:?}");
        }
    }

    #[test]
    fn a_crash_loop_is_told_from_a_start_and_from_a_single_restart() {
        let at = |second: i64| Timestamp::from_second(second).unwrap();
        let running = |since: i64| json!({"running": {"startedAt": at(since).to_string()}});
        let ran = |since: i64| json!({"terminated": {"exitCode": 1, "startedAt": at(since).to_string(), "finishedAt": at(900).to_string()}});
        for (state, last, restarts, expected) in [
            (json!({"waiting": {"reason": "ErrImagePull"}}), json!({}), 0, Some(Down::Starting)),
            (json!({"waiting": {"reason": "CrashLoopBackOff"}}), ran(899), 1, Some(Down::Crashing)),
            (ran(899), json!({}), 0, Some(Down::Crashing)),
            (running(999), json!({}), 0, None),
            (running(999), ran(899), 1, Some(Down::Starting)),
            (running(999), ran(899), 2, Some(Down::Crashing)),
            (running(999), ran(0), 2, None),
            (running(970), ran(899), 2, None),
        ] {
            let app = json!({"name": "app", "ready": true, "image": "", "imageID": "", "restartCount": restarts, "state": state, "lastState": last});
            let pod = serde_json::from_value(json!({"metadata": {}, "status": {"containerStatuses": [app]}}));
            assert_eq!(app_down(&pod.unwrap(), at(1_000)), expected, "{app}");
        }
    }

    #[test]
    fn a_start_ends_with_a_failed_container_or_after_five_minutes() {
        let at = |second: i64| Timestamp::from_second(second).unwrap().to_string();
        let running = |since: i64| json!({"running": {"startedAt": at(since)}});
        let ended =
            |code: i32| json!({"terminated": {"exitCode": code, "startedAt": at(0), "finishedAt": at(900)}});
        for (created, state, last, expected) in [
            (990, json!({"waiting": {"reason": "PodInitializing"}}), json!({}), true),
            (700, json!({"waiting": {"reason": "PodInitializing"}}), json!({}), false),
            (990, json!({"waiting": {"reason": "ErrImagePull", "message": "not found"}}), json!({}), false),
            (0, running(701), json!({}), true),
            (0, running(700), json!({}), false),
            (0, running(901), ended(0), true),
            (0, running(901), ended(1), false),
        ] {
            let app = json!({"name": "app", "ready": false, "image": "", "imageID": "", "restartCount": 0, "state": state, "lastState": last});
            let pod = json!({"metadata": {"creationTimestamp": at(created)}, "status": {"containerStatuses": [app]}});
            let now = Timestamp::from_second(1_000).unwrap();
            assert_eq!(
                is_within_start(&serde_json::from_value(pod).unwrap(), now),
                expected,
                "{created} {app}"
            );
        }
    }

    #[test]
    fn a_pod_is_starting_until_all_containers_were_started_and_the_sidecar_is_ready() {
        assert!(is_starting(&KubePod::default()));
        assert!(is_starting(&pod("Pending", true, false)), "the application was not started");
        assert!(is_starting(&pod("Running", false, true)), "the Service does not have it");
        assert!(!is_starting(&pod("Running", true, false)), "an application on standby is never ready");
        assert!(!is_starting(&pod("Running", true, true)));
    }
}
