//! The task of one cluster. It joins three loops: the credentials, the listener and the labeler.

use std::sync::Arc;

use futures::future::join3;
use outrigger_resources::admin_client::Callee;
use outrigger_resources::cluster::leader_service::reports::Leader;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use super::labeler::Labeler;
use super::listener::{Listener, Reported};
use super::target::Target;
use super::{Shared, credentials};

/// What a reconcile learns from the router.
#[derive(Clone, Debug, Default)]
pub(crate) struct RouteStatus {
    pub(crate) leader: Leader,
    /// Why the last change of labels failed.
    pub(crate) label_error: Option<String>,
}

/// The running task. Dropping it stops the task and leaves the labels as they are.
pub(super) struct Route {
    target: Target,
    voters: watch::Sender<Vec<Callee>>,
    /// The pods' resource versions. A change makes the task check the labels.
    pod_versions: watch::Sender<Vec<String>>,
    reported: watch::Receiver<Reported>,
    label_error: watch::Receiver<Option<String>>,
    task: JoinHandle<()>,
}

impl Route {
    pub(super) fn start(shared: Arc<Shared>, target: Target, voters: Vec<Callee>) -> Self {
        let (voters, voter_changes) = watch::channel(voters);
        let (pod_versions, pod_changes) = watch::channel(Vec::new());
        let (reports, reported) = watch::channel(Reported::default());
        let (errors, label_error) = watch::channel(None);
        let (own_target, own_reported) = (target.clone(), reported.clone());
        let task = tokio::spawn(async move {
            let (shared, target, stream_failed) = (&*shared, &own_target, &Notify::new());
            let (clients, client_changes) = watch::channel(None);
            let listener =
                Listener { target, voters: voter_changes, clients: client_changes, stream_failed, reports };
            let labeler = Labeler { shared, target, reported: own_reported, pod_changes, errors };
            join3(credentials::keep(shared, target, stream_failed, clients), listener.run(), labeler.run())
                .await;
        });
        Self { target, voters, pod_versions, reported, label_error, task }
    }

    pub(super) fn follows(&self, target: &Target) -> bool {
        self.target == *target && !self.task.is_finished()
    }

    pub(super) fn update(&self, voters: Vec<Callee>, pod_versions: Vec<String>) {
        replace(&self.voters, voters);
        replace(&self.pod_versions, pod_versions);
    }

    pub(super) fn status(&self) -> RouteStatus {
        RouteStatus {
            leader: self.reported.borrow().leader.clone(),
            label_error: self.label_error.borrow().clone(),
        }
    }
}

impl Drop for Route {
    fn drop(&mut self) {
        self.task.abort();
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
