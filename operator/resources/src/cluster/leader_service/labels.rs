//! The role labels and the stamp on live pods. They are never in the pod template, so a change restarts nothing.

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt as _;
pub use outrigger_plan::routing::{
    Action, Answer, ListedPod, Patch, Role, SourceId, decide, is_source_confirmed, overlap,
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::cluster::build::LEADER_LABEL;
use crate::cluster::ids::ClusterName;

/// `leader` or `follower`, for users' own selectors and for `kubectl get pods -L`.
pub const ROLE_LABEL: &str = "outrigger.dev/role";
/// The answer for which the leader's label was last moved, as JSON. It orders the writes of the operator's replicas.
pub const STAMP_ANNOTATION: &str = "outrigger.dev/leader-stamp";

/// The fields of [`STAMP_ANNOTATION`] that are read.
#[derive(Deserialize)]
struct Stamp {
    source: u64,
    version: u64,
    leader: Option<String>,
    uid: Option<String>,
}

/// Whether the leader Service selects this pod.
#[must_use]
pub fn is_selected(pod: &Pod, cluster: &ClusterName) -> bool {
    pod.labels().get(LEADER_LABEL) == Some(&cluster.0)
}

/// Reads a pod's labels and stamp.
#[must_use]
pub fn read(cluster: &ClusterName, pod: &ObjectMeta) -> ListedPod {
    let label = |key: &str| pod.labels.as_ref()?.get(key).map(String::as_str);
    let stamp = pod.annotations.as_ref().and_then(|annotations| annotations.get(STAMP_ANNOTATION));
    let stamp = stamp.and_then(|text| serde_json::from_str::<Stamp>(text).ok());
    // A pod that was restored from a backup can carry a version that the restored members will not reach for a long time.
    let stamp = stamp.filter(|stamp| stamp.uid == pod.uid);
    ListedPod {
        id: pod.name.as_deref().and_then(|name| cluster.pod_id(name)).filter(|id| !id.is_arbiter()),
        role: [Role::Leader, Role::Follower].into_iter().find(|role| label(ROLE_LABEL) == Some(text(*role))),
        is_selected: label(LEADER_LABEL) == Some(cluster.0.as_str()),
        stamp: stamp.map(|stamp| Answer {
            source: SourceId(stamp.source),
            version: stamp.version,
            leader: stamp.leader.and_then(|name| cluster.pod_id(&name)),
        }),
    }
}

/// The merge patch for a listed pod. The API server rejects it if the pod has changed or was recreated.
#[must_use]
pub fn merge_patch(cluster: &ClusterName, pod: &ObjectMeta, patch: Patch) -> Value {
    let leader_of = (patch.role == Some(Role::Leader)).then_some(&cluster.0);
    let stamp = patch.stamp.map(|Answer { source, version, leader }| {
        let leader = leader.map(|leader| cluster.pod(leader));
        // A patch that changes nothing keeps the resource version, and so would not make a competing patch conflict. `after` is always new.
        json!({"source": source.0, "version": version, "leader": leader, "uid": pod.uid, "after": pod.resource_version})
    });
    json!({"metadata": {
        "resourceVersion": pod.resource_version,
        "labels": {ROLE_LABEL: patch.role.map(text), LEADER_LABEL: leader_of},
        "annotations": stamp.map_or_else(|| json!({}), |stamp| json!({STAMP_ANNOTATION: stamp.to_string()})),
    }})
}

/// The merge patch that removes the labels and the stamp, or `None` if the pod has none of them.
#[must_use]
pub fn removal(pod: &Pod) -> Option<Value> {
    let is_labeled = [ROLE_LABEL, LEADER_LABEL].iter().any(|label| pod.labels().contains_key(*label));
    (is_labeled || pod.annotations().contains_key(STAMP_ANNOTATION)).then(|| {
        json!({"metadata": {"labels": {ROLE_LABEL: null, LEADER_LABEL: null}, "annotations": {STAMP_ANNOTATION: null}}})
    })
}

fn text(role: Role) -> &'static str {
    match role {
        Role::Leader => "leader",
        Role::Follower => "follower",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::ids::PodId;

    const ANSWER: Answer = Answer { source: SourceId(u64::MAX), version: 9, leader: Some(PodId::main(1)) };

    fn cluster() -> ClusterName {
        ClusterName("pg".into())
    }

    /// The pod `pg-1` after a patch that makes it the leader.
    fn labeled(resource_version: &str) -> ObjectMeta {
        let (name, uid) = (Some("pg-1".to_owned()), Some("u".to_owned()));
        let pod =
            ObjectMeta { name, uid, resource_version: Some(resource_version.into()), ..Default::default() };
        let patch = Patch { position: 0, role: Some(Role::Leader), stamp: Some(ANSWER) };
        let patched: ObjectMeta =
            serde_json::from_value(merge_patch(&cluster(), &pod, patch)["metadata"].take()).unwrap();
        assert_eq!(patched.resource_version, pod.resource_version);
        ObjectMeta { labels: patched.labels, annotations: patched.annotations, ..pod }
    }

    #[test]
    fn a_stamp_counts_only_on_the_pod_that_it_was_written_to() {
        let leader =
            ListedPod { id: ANSWER.leader, role: Some(Role::Leader), is_selected: true, stamp: Some(ANSWER) };
        assert_eq!(read(&cluster(), &labeled("7")), leader);
        let restored = ObjectMeta { uid: Some("other".into()), ..labeled("7") };
        assert_eq!(read(&cluster(), &restored), ListedPod { stamp: None, ..leader });
    }

    #[test]
    fn stamping_the_same_answer_again_changes_the_pod() {
        assert_ne!(labeled("7").annotations, labeled("8").annotations);
    }

    #[test]
    fn the_arbiter_and_foreign_pods_get_no_role() {
        for (name, has_role) in [("pg-learners-0", true), ("pg-arbiter-0", false), ("copy", false)] {
            let pod = ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() };
            assert_eq!(read(&cluster(), &pod).id.is_some(), has_role, "{name}");
        }
    }
}
