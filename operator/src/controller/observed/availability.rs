//! The facts about the application's containers, such as whether a pod has been ready for `spec.minReadySeconds`.

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

use super::observe::Observed;
use super::pod_status::app_down;
use crate::cluster::in_place::REVISION_LABEL;
use crate::cluster::rollout::Rollout;
use crate::crd::RaftCluster;

impl Observed {
    /// The facts that a rolling update depends on, except `one_ready_for`.
    pub(crate) fn rollout(&self, live: &RaftCluster, now: Timestamp) -> Rollout {
        let revisions: BTreeSet<_> = self.pods.values().map(|pod| pod.labels().get(REVISION_LABEL)).collect();
        let min_ready = live.spec.min_ready_seconds.and_then(|seconds| u64::try_from(seconds).ok());
        let min_ready = Duration::from_secs(min_ready.unwrap_or(0));
        let not_available = self.pods.iter().filter(|(_, pod)| !is_available(pod, min_ready, now));
        Rollout {
            min_ready,
            not_available: not_available.map(|(ordinal, _)| *ordinal).collect(),
            active_standby: live.spec.update_strategy.active_standby,
            observed_active_standby: live.status.as_ref().and_then(|status| status.observed_active_standby),
            one_ready_for: Duration::ZERO,
            mixed_templates: revisions.len() > 1,
            template_pending: self.set.is_none() || !self.is_set_taken_up(),
            down: self
                .pods
                .iter()
                .filter_map(|(ordinal, pod)| Some((*ordinal, app_down(pod, now)?)))
                .collect(),
        }
    }
}

/// Whether the pod has been ready for `min_ready`. A standby is never ready, so its time counts from the last start of a container.
fn is_available(pod: &Pod, min_ready: Duration, now: Timestamp) -> bool {
    let has_elapsed = |since| Duration::try_from(now.duration_since(since)).is_ok_and(|age| age >= min_ready);
    min_ready.is_zero() || since(pod).is_some_and(has_elapsed)
}

fn since(pod: &Pod) -> Option<Timestamp> {
    let status = pod.status.as_ref()?;
    let ready = status.conditions.iter().flatten().find(|condition| condition.type_ == "Ready");
    let turned = ready.and_then(|ready| ready.last_transition_time.as_ref()).map(|time| time.0);
    let containers = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    let started =
        containers.filter_map(|found| Some(found.state.as_ref()?.running.as_ref()?.started_at.as_ref()?.0));
    // The kubelet may report a ready container before it updates the pod's condition.
    let is_ready = ready.is_some_and(|ready| ready.status == "True");
    let is_standby = status.container_statuses.iter().flatten().any(|found| !found.ready);
    started.chain(turned).max().filter(|_| is_ready || is_standby)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_time_counts_from_readiness_or_from_the_start_of_a_standby() {
        let at = |second: i64| Timestamp::from_second(second).unwrap();
        for (condition, turned, is_app_ready, started, expected) in [
            ("True", 70, true, 10, true),
            ("True", 71, true, 10, false),
            ("True", 10, true, 90, false),
            ("False", 0, false, 70, true),
            ("False", 0, false, 71, false),
            ("False", 0, true, 10, false),
        ] {
            let state = json!({"running": {"startedAt": at(started).to_string()}});
            let status = json!({
                "conditions": [{"type": "Ready", "status": condition, "lastTransitionTime": at(turned).to_string()}],
                "containerStatuses": [{"name": "app", "ready": is_app_ready, "state": state}],
            });
            let pod = serde_json::from_value(json!({"status": status})).unwrap();
            assert_eq!(is_available(&pod, Duration::from_secs(30), at(100)), expected, "{status}");
        }
        assert!(is_available(&Pod::default(), Duration::ZERO, at(0)));
    }
}
