//! The facts about the application's containers, such as whether a pod has been ready for `spec.minReadySeconds`, and which
//! one leads.

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Pod, PodSpec};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use outrigger_resources::cluster::build::SIDECAR;
use outrigger_resources::cluster::facts::{Facts, PoolFacts};
use outrigger_resources::cluster::ids::{ClusterName, PodId, Pool};
use outrigger_resources::cluster::in_place::REVISION_LABEL;
use outrigger_resources::cluster::leader_service::labels::is_selected;
use outrigger_resources::cluster::leader_service::reports::Leader as Reported;
use outrigger_resources::cluster::rollout::{
    ALLOW_DISRUPTION_ANNOTATION, Leader, REPLICA_CONNECTS_WITHIN, Rollout, STANDBY_READY_FOR,
};
use outrigger_resources::cluster::volumes::{is_kept, is_scaled_down};
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::conditions::LEADER_SERVICE_READY;

use super::observe::Observed;
use super::pod_status::{app_down, is_within_start};

/// What the RaftCluster says about a rolling update.
pub(crate) fn rollout(live: &RaftCluster) -> Rollout {
    let min_ready = live.spec.min_ready_seconds.and_then(|seconds| u64::try_from(seconds).ok());
    Rollout {
        min_ready: Duration::from_secs(min_ready.unwrap_or(0)),
        active_standby: live.spec.update_strategy.active_standby,
        observed_active_standby: live.status.as_ref().and_then(|status| status.observed_active_standby),
        generation: live.metadata.generation.unwrap_or_default(),
        spec_pending: live.status.as_ref().and_then(|status| status.observed_generation)
            != live.metadata.generation,
        ..Rollout::default()
    }
}

impl Observed {
    /// Adds what the StatefulSet, its pods and its PVCs say. The members are asked separately.
    pub(crate) fn add_facts(&self, pool: Pool, facts: &mut Facts, now: Timestamp) {
        let revisions: BTreeSet<_> = self.pods.values().map(|pod| pod.labels().get(REVISION_LABEL)).collect();
        facts.pools[pool] = PoolFacts {
            pods_wanted: self.pods_wanted(),
            mixed_templates: revisions.len() > 1,
            template_pending: self.set.is_none() || !self.is_set_taken_up(),
            has_application: pool != Pool::Arbiter && self.has_application(),
            ..facts.pools[pool]
        };
        facts.volume_clusters.extend(self.volume_clusters());
        facts.kept.extend(self.kept());
        facts.terminating.extend(self.terminating());
        let not_ready_for =
            |time| self.pods.iter().filter(move |(_, pod)| !is_available(pod, time, now)).map(|(id, _)| *id);
        let claims = self.storage.application.iter().filter(|found| {
            is_scaled_down(&found.claim)
                && !is_kept(&found.claim)
                && found.claim.metadata.deletion_timestamp.is_none()
        });
        let rollout = &mut facts.rollout;
        rollout.not_available.extend(not_ready_for(rollout.min_ready));
        rollout.just_ready.extend(not_ready_for(STANDBY_READY_FOR));
        rollout.may_connect.extend(not_ready_for(REPLICA_CONNECTS_WITHIN));
        rollout.down.extend(self.pods.iter().filter_map(|(id, pod)| Some((*id, app_down(pod, now)?))));
        rollout
            .starting
            .extend(self.pods.iter().filter(|(_, pod)| is_within_start(pod, now)).map(|(id, _)| *id));
        rollout.scaled_down_claims.extend(claims.map(|found| found.pod));
    }

    /// The template is asked first, because a container that a webhook injects is no application.
    fn has_application(&self) -> bool {
        let has_other = |spec: &PodSpec| spec.containers.iter().any(|container| container.name != SIDECAR);
        match self.set.as_ref().and_then(|set| set.spec.as_ref()?.template.spec.as_ref()) {
            Some(template) => has_other(template),
            None => self.pods.values().filter_map(|pod| pod.spec.as_ref()).any(has_other),
        }
    }
}

/// Adds the application's leader and the user's override to the facts. `pods` are those of voters and learners.
///
/// The leader comes from the members' reports, because the labels lag behind them and are stale after the operator was down.
pub(crate) fn note_leader(
    facts: &mut Facts,
    live: &RaftCluster,
    pods: &[&Pod],
    reported: &Reported,
    now: Timestamp,
) {
    facts.rollout.disruption_allowed = disruption_allowed(live, &facts.name);

    let Some(status) = &live.status else { return };
    let Some(service) = &status.leader_service else { return };
    let selected = pods.iter().copied().find(|pod| is_selected(pod, &facts.name));
    let named = |name: String| Leader::Pod {
        is_ready: pods.iter().any(|pod| pod.name_any() == name && is_endpoint(pod)),
        name,
    };
    let leader = match reported {
        // The operator moves the raft leader itself.
        _ if service.key.is_none() && service.election.is_none() => Leader::Untracked,
        Reported::Pending => Leader::Pending,
        Reported::Nobody | Reported::Unknown | Reported::Arbiter => Leader::Nobody,
        Reported::Pod(name) => named(name.clone()),
        Reported::Unconfirmed => selected.map_or(Leader::Nobody, |pod| named(pod.name_any())),
    };
    let has_endpoint = selected.is_some_and(is_endpoint) && !reported.makes_clients_wait(service);
    let since = service.no_endpoint_since.as_ref().filter(|_| !has_endpoint);
    let age = since.map(|since| Duration::try_from(now.duration_since(since.0)).unwrap_or_default());
    // The status is one reconcile behind a failover that has just begun.
    let was_ready =
        status.conditions.iter().any(|found| found.type_ == LEADER_SERVICE_READY && found.status == "True");
    let is_lost = !has_endpoint || matches!(leader, Leader::Nobody | Leader::Pod { is_ready: false, .. });
    facts.rollout.no_endpoint_for = age.or((was_ready && is_lost).then_some(Duration::ZERO));
    facts.rollout.leader = leader;
}

/// Whether a Service sends traffic to the pod.
pub(crate) fn is_endpoint(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && conditions.any(|found| found.type_ == "Ready" && found.status == "True")
}

/// The pods that the annotation names for the current generation.
fn disruption_allowed(live: &RaftCluster, name: &ClusterName) -> BTreeSet<PodId> {
    let entries =
        live.annotations().get(ALLOW_DISRUPTION_ANNOTATION).into_iter().flat_map(|value| value.split(','));
    let pod = |entry: &str| {
        let (pod, generation) = entry.trim().split_once('@')?;
        name.pod_id(pod).filter(|_| generation.parse().ok() == live.metadata.generation)
    };
    entries.filter_map(pod).collect()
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
    use outrigger_plan::decide::fixture::{healthy, with_learners};
    use outrigger_resources::cluster::build::LEADER_LABEL;
    use serde_json::{Value, json};

    use super::*;

    /// The facts at second 100, while the ready pod orders-0 has the label and orders-1 is not ready.
    fn noted(metadata: &Value, service: &Value, reported: &Reported) -> Facts {
        let condition = json!({
            "type": LEADER_SERVICE_READY, "status": "True", "reason": "", "message": "",
            "lastTransitionTime": "1970-01-01T00:00:00Z",
        });
        let mut live = RaftCluster::new("orders", serde_json::from_value(json!({})).unwrap());
        live.metadata = serde_json::from_value(metadata.clone()).unwrap();
        let status = live.status.get_or_insert_default();
        status.leader_service = serde_json::from_value(service.clone()).unwrap();
        status.conditions = vec![serde_json::from_value(condition).unwrap()];
        let pods: [Pod; 2] = serde_json::from_value(json!([
            {
                "metadata": {"name": "orders-0", "labels": {LEADER_LABEL: "orders"}},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]},
            },
            {"metadata": {"name": "orders-1"}},
        ]))
        .unwrap();
        let mut facts = with_learners(healthy(3), 1);
        note_leader(&mut facts, &live, &pods.each_ref(), reported, Timestamp::from_second(100).unwrap());
        facts
    }

    #[test]
    fn the_members_report_counts_before_the_label() {
        let pod = |name: &str, is_ready| Leader::Pod { name: name.to_owned(), is_ready };
        let keyed = json!({"name": "primary", "key": "leader"});
        for (service, reported, leader, seconds) in [
            (&keyed, Reported::Pod("orders-0".into()), pod("orders-0", true), None),
            (&keyed, Reported::Pod("orders-1".into()), pod("orders-1", false), Some(0)),
            (&keyed, Reported::Nobody, Leader::Nobody, Some(0)),
            (&keyed, Reported::Pending, Leader::Pending, None),
            (&keyed, Reported::Unconfirmed, pod("orders-0", true), None),
            (&json!({"name": "raft"}), Reported::Pod("orders-0".into()), Leader::Untracked, None),
            (&Value::Null, Reported::Pending, Leader::Untracked, None),
        ] {
            let rollout = noted(&json!({}), service, &reported).rollout;
            assert_eq!((rollout.leader, rollout.no_endpoint_for), (leader, seconds.map(Duration::from_secs)));
        }
    }

    #[test]
    fn the_override_ends_with_the_generation_that_it_names() {
        let value = "orders-2@7, orders-learners-0@7,orders-1@6,orders-0,true";
        let metadata = json!({"generation": 7, "annotations": {ALLOW_DISRUPTION_ANNOTATION: value}});
        let facts = noted(&metadata, &Value::Null, &Reported::Pending);
        assert_eq!(facts.rollout.disruption_allowed, [PodId::main(2), Pool::Learners.pod(0)].into());
    }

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
