//! Keeps the role labels of one cluster's pods current, in a task of its own.
//!
//! A reconcile runs every few seconds and waits for silent members, which is too slow for a failover. The task listens to a stream from
//! each voter instead. It calls the API server only when the leader or a pod has changed.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{join, try_join_all};
use futures::stream::select_all;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{ListParams, Patch, PatchParams};
use outrigger_proto::v1::WatchLeaderRequest;
use outrigger_resources::admin_client::{AdminClients, AdminError, Callee};
use outrigger_resources::cluster::build::{CLUSTER_LABEL, LEARNER_LABEL};
use outrigger_resources::cluster::ids::{ClusterName, PodId};
use outrigger_resources::cluster::leader_service::labels::{PodPatch, Roles, patches};
use outrigger_resources::cluster::leader_service::reports::{Failure, Leader, Reports};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::Code;

use crate::controller::objects::apply::MANAGER;
use crate::controller::objects::errors::{Doing as _, PassError};

/// The wait after a pod has changed between the list and the patch.
const RETRY_CONFLICT: Duration = Duration::from_millis(50);
/// The wait after any other error.
const RETRY_ERROR: Duration = Duration::from_secs(1);

/// The members to listen to.
#[derive(Clone, Debug)]
pub(crate) struct Voters {
    pub(crate) clients: Arc<AdminClients>,
    pub(crate) callees: Vec<Callee>,
}

/// The pods of one cluster.
#[derive(Clone, Debug)]
pub(crate) struct ClusterPods {
    pub(crate) api: Api<Pod>,
    pub(crate) cluster: ClusterName,
}

/// The running task. Dropping it stops the task and leaves the labels as they are.
#[derive(Debug)]
pub(crate) struct RoleLabeler {
    request: WatchLeaderRequest,
    voters: watch::Sender<Voters>,
    /// The pods' resource versions. A change makes the task check the labels.
    pod_versions: watch::Sender<Vec<String>>,
    leader: watch::Receiver<Leader>,
    label_error: watch::Receiver<Option<String>>,
    task: JoinHandle<()>,
}

impl RoleLabeler {
    pub(crate) fn start(pods: ClusterPods, request: WatchLeaderRequest, voters: Voters) -> Self {
        let (voters, voter_changes) = watch::channel(voters);
        let (pod_versions, pod_changes) = watch::channel(Vec::new());
        let (leaders, leader) = watch::channel(Leader::Pending);
        let (label_errors, label_error) = watch::channel(None);
        let both = join(
            listen(pods.cluster.clone(), request.clone(), voter_changes, leaders),
            label(pods, leader.clone(), pod_changes, label_errors),
        );
        let task = tokio::spawn(async move {
            both.await;
        });
        Self { request, voters, pod_versions, leader, label_error, task }
    }

    /// Whether the task runs for this request. Versions of different requests cannot be compared, so each needs its own task.
    pub(crate) fn follows(&self, request: &WatchLeaderRequest) -> bool {
        self.request == *request && !self.task.is_finished()
    }

    /// Passes on what a reconcile has observed.
    pub(crate) fn update(&self, voters: Voters, pod_versions: Vec<String>) {
        self.voters.send_if_modified(|known| {
            let is_same = Arc::ptr_eq(&known.clients, &voters.clients) && known.callees == voters.callees;
            *known = voters;
            !is_same
        });
        replace(&self.pod_versions, pod_versions);
    }

    pub(crate) fn leader(&self) -> Leader {
        self.leader.borrow().clone()
    }

    pub(crate) fn label_error(&self) -> Option<String> {
        self.label_error.borrow().clone()
    }
}

impl Drop for RoleLabeler {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl ClusterPods {
    /// Labels the live pods.
    pub(crate) async fn set_roles(&self, roles: Roles<'_>) -> Result<(), PassError> {
        let cluster = &self.cluster;
        let selectors = [CLUSTER_LABEL, LEARNER_LABEL]
            .map(|label| ListParams::default().labels(&format!("{label}={cluster}")));
        let lists = try_join_all(selectors.iter().map(|selector| self.api.list(selector))).await;
        let lists = lists.doing(|| format!("listing the pods of {cluster}"))?;
        let pods: Vec<Pod> = lists.into_iter().flat_map(|list| list.items).collect();
        let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        for PodPatch { pod, patch } in patches(cluster, &pods, roles) {
            let patched = self.api.patch(&pod, &params, &Patch::Merge(&patch)).await;
            patched.doing(|| format!("labeling pod {pod}"))?;
        }
        Ok(())
    }
}

/// Stores a value, and wakes the receivers only if it differs.
fn replace<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|known| {
        let differs = *known != value;
        *known = value;
        differs
    });
}

/// Publishes the leader that the voters report.
async fn listen(
    cluster: ClusterName,
    request: WatchLeaderRequest,
    mut voters: watch::Receiver<Voters>,
    leader: watch::Sender<Leader>,
) {
    let mut reports = Reports::default();
    loop {
        let Voters { clients, callees } = voters.borrow_and_update().clone();
        reports.expect(callees.iter().map(|at| at.pod.clone()));
        let mut streams = Vec::new();
        for at in callees {
            let pod = at.pod.clone();
            let responses = Arc::clone(&clients).watch_leader(at, request.clone());
            streams.push(responses.map(move |response| (pod.clone(), response)).boxed());
        }
        let mut responses = select_all(streams);
        loop {
            let reported = reports.leader();
            let is_arbiter =
                matches!(&reported, Leader::Pod(pod) if cluster.pod_id(pod).is_some_and(PodId::is_arbiter));
            replace(&leader, if is_arbiter { Leader::Arbiter } else { reported });
            tokio::select! {
                changed = voters.changed() => match changed {
                    Ok(()) => break,
                    Err(_) => return,
                },
                Some((pod, response)) = responses.next() => {
                    reports.record(pod, response.map_err(|error| failure(&error)));
                }
            }
        }
    }
}

fn failure(error: &AdminError) -> Failure {
    tracing::debug!(%error, "a leader stream has ended");
    if matches!(error, AdminError::Failed { code: Code::Unimplemented, .. }) {
        Failure::Unsupported
    } else {
        Failure::Unavailable
    }
}

/// Labels the pods after each change of the leader or of a pod.
async fn label(
    pods: ClusterPods,
    mut leaders: watch::Receiver<Leader>,
    mut pod_changes: watch::Receiver<Vec<String>>,
    errors: watch::Sender<Option<String>>,
) {
    loop {
        let leader = leaders.borrow_and_update().clone();
        pod_changes.mark_unchanged();
        let outcome = match &leader {
            Leader::Pod(pod) => pods.set_roles(Roles::Leader(pod)).await,
            Leader::Nobody | Leader::Unknown | Leader::Arbiter => pods.set_roles(Roles::NoLeader).await,
            // Without a quorum no other leader can be elected, so the last one is the best guess.
            Leader::Pending | Leader::Unconfirmed | Leader::Unsupported => Ok(()),
        };
        let retry = match outcome {
            Ok(()) => {
                errors.send_replace(None);
                None
            }
            Err(error) if error.is_conflict() => Some(RETRY_CONFLICT),
            Err(error) => {
                let error = error.refusal().unwrap_or_else(|error| outrigger_text::error_chain(&error));
                if errors.send_replace(Some(error.clone())).is_none() {
                    tracing::warn!(name = %pods.cluster, error, "cannot update the role labels");
                }
                Some(RETRY_ERROR)
            }
        };
        let changed = tokio::select! {
            changed = leaders.changed() => changed,
            changed = pod_changes.changed() => changed,
            () = tokio::time::sleep(retry.unwrap_or_default()), if retry.is_some() => Ok(()),
        };
        if changed.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use outrigger_kube::FakeApi;
    use outrigger_resources::cluster::build::LEADER_LABEL;
    use serde_json::json;

    use super::*;

    const PODS: &str = "/api/v1/namespaces/shop/pods";

    #[tokio::test]
    async fn the_new_leader_is_not_labeled_while_the_former_one_keeps_its_label() {
        let api = FakeApi::default();
        let pods = [
            json!({"metadata": {"name": "pg-0"}}),
            json!({"metadata": {"name": "pg-1", "labels": {LEADER_LABEL: "pg"}}}),
        ];
        api.put(PODS, json!({"metadata": {}, "items": pods}));
        api.put(&format!("{PODS}/pg-0"), pods[0].clone());
        api.refuse(&format!("{PODS}/pg-1"), 403);
        let pods =
            ClusterPods { api: Api::namespaced(api.client(), "shop"), cluster: ClusterName("pg".into()) };
        let error = pods.set_roles(Roles::Leader("pg-0")).await.unwrap_err();
        assert_eq!((error.to_string().as_str(), api.writes()), ("labeling pod pg-1", 0));
    }
}
