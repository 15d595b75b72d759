//! The role labels on live pods. They are never in the pod template, so a change restarts nothing.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::cluster::build::LEADER_LABEL;
use crate::cluster::ids::ClusterName;

/// `leader` or `follower`, for users' own selectors and for `kubectl get pods -L`.
pub const ROLE_LABEL: &str = "outrigger.dev/role";

/// How the pods are to be labeled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Roles<'a> {
    /// This pod is the leader, and all others are followers.
    Leader(&'a str),
    /// All pods are followers.
    NoLeader,
    /// No pod has the labels.
    Unlabeled,
}

/// A merge patch of one pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodPatch {
    /// The pod's name.
    pub pod: String,
    /// It names the pod's resource version, so that it cannot apply to a recreated pod.
    pub patch: Value,
}

/// Whether the leader Service selects this pod.
#[must_use]
pub fn is_selected(pod: &Pod, cluster: &ClusterName) -> bool {
    pod.labels().get(LEADER_LABEL) == Some(&cluster.0)
}

/// The patches that are due. Applied in order and stopped at the first error, they never leave two leaders.
#[must_use]
pub fn patches(cluster: &ClusterName, pods: &[Pod], roles: Roles<'_>) -> Vec<PodPatch> {
    let mut due = Vec::new();
    for pod in pods {
        let name = pod.name_any();
        let label = |key: &str| pod.labels().get(key).map(String::as_str);
        let is_member = cluster.pod_id(&name).is_some_and(|pod| !pod.is_arbiter());
        let (role, leader_of) = match roles {
            // The arbiter, or somebody else's pod with the cluster's label, is only taken out of the Service.
            _ if !is_member && !is_selected(pod, cluster) => continue,
            Roles::Leader(leader) if leader == name && is_member => {
                (Some("leader"), Some(cluster.0.as_str()))
            }
            Roles::Leader(_) | Roles::NoLeader => (is_member.then_some("follower"), None),
            Roles::Unlabeled => (None, None),
        };
        if (label(ROLE_LABEL), label(LEADER_LABEL)) == (role, leader_of) {
            continue;
        }
        let was_leader = label(LEADER_LABEL).is_some() || label(ROLE_LABEL) == Some("leader");
        // Former leaders, then the new leader, then the followers, for which no client waits.
        let order = if leader_of.is_some() {
            1
        } else if was_leader {
            0
        } else {
            2
        };
        let labels = json!({ROLE_LABEL: role, LEADER_LABEL: leader_of});
        let patch = json!({"metadata": {"resourceVersion": pod.resource_version(), "labels": labels}});
        due.push((order, PodPatch { pod: name, patch }));
    }
    due.sort_by_key(|(order, _)| *order);
    due.into_iter().map(|(_, patch)| patch).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(name: &str, role: Option<&str>) -> Pod {
        let labels = match role {
            Some("leader") => json!({ROLE_LABEL: "leader", LEADER_LABEL: "pg"}),
            Some(role) => json!({ROLE_LABEL: role}),
            None => json!({}),
        };
        serde_json::from_value(json!({"metadata": {"name": name, "resourceVersion": "7", "labels": labels}}))
            .unwrap()
    }

    /// Each patch as `POD=ROLE`.
    fn changes(pods: &[Pod], roles: Roles<'_>) -> Vec<String> {
        let patches = patches(&ClusterName("pg".into()), pods, roles);
        let describe = |PodPatch { pod, patch }| {
            let (metadata, labels) = (&patch["metadata"], &patch["metadata"]["labels"]);
            assert_eq!(metadata["resourceVersion"], "7");
            assert_eq!(labels[LEADER_LABEL] == "pg", labels[ROLE_LABEL] == "leader");
            format!("{pod}={}", labels[ROLE_LABEL].as_str().unwrap_or_default())
        };
        patches.into_iter().map(describe).collect()
    }

    #[test]
    fn the_former_leader_loses_its_label_first() {
        let pods = [pod("pg-0", None), pod("pg-learners-0", Some("follower")), pod("pg-2", Some("leader"))];
        assert_eq!(
            changes(&pods, Roles::Leader("pg-learners-0")),
            ["pg-2=follower", "pg-learners-0=leader", "pg-0=follower"]
        );
        assert_eq!(changes(&pods, Roles::Leader("pg-2")), ["pg-0=follower"]);
        assert_eq!(changes(&pods, Roles::Leader("pg-4")), ["pg-2=follower", "pg-0=follower"]);
        assert_eq!(changes(&pods, Roles::NoLeader), ["pg-2=follower", "pg-0=follower"]);
        assert_eq!(changes(&pods, Roles::Unlabeled), ["pg-2=", "pg-learners-0="]);
    }

    #[test]
    fn a_foreign_pod_is_only_taken_out_of_the_service() {
        let pods = [pod("pg-0", Some("leader")), pod("copy", Some("leader")), pod("debug", None)];
        assert_eq!(changes(&pods, Roles::Leader("pg-0")), ["copy="]);
    }

    #[test]
    fn the_arbiter_gets_no_role_even_while_it_leads() {
        let pods = [serde_json::from_value(json!({"metadata": {"name": "orders-arbiter-0"}})).unwrap()];
        for roles in [Roles::Leader("orders-arbiter-0"), Roles::NoLeader] {
            assert_eq!(patches(&ClusterName("orders".to_owned()), &pods, roles), []);
        }
    }
}
