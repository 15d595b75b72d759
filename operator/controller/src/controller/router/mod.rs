//! Moves the label of each leader Service. Every replica of the operator does this, whoever holds the Lease.
//!
//! The node that a leader fails with may also run the Lease's holder, and clients must not wait for the Lease to expire. So the router has
//! its own watches and its own streams from the members. It writes only pod labels and stamps; [`labeler`] orders those writes.

mod client;
mod credentials;
mod index;
mod labeler;
mod listener;
mod pods;
mod route;
mod target;
#[cfg(test)]
mod tests;
mod watches;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::{join_all, join3};
use kube::Client;
use outrigger_resources::certificates::Lifetimes;
use outrigger_resources::cluster::build::{CLUSTER_LABEL, LEARNER_LABEL};
use tokio::sync::watch;

pub(crate) use self::client::LabelClient;
use self::index::Index;
pub(crate) use self::route::RouteStatus;
pub(crate) use self::target::Target;
use self::watches::watch_objects;
use super::leader::owners::Owners;
use super::objects::watched::api;

/// The router of this replica.
pub(crate) struct Router {
    shared: Arc<Shared>,
    index: Mutex<Index>,
    is_ready: AtomicBool,
}

/// What the tasks of all clusters share.
struct Shared {
    /// For watches and Secrets.
    client: Client,
    label_client: LabelClient,
    owners: Owners,
    lifetimes: Lifetimes,
    holds_lease: AtomicBool,
}

impl Router {
    pub(crate) fn new(
        client: Client,
        label_client: LabelClient,
        owners: Owners,
        lifetimes: Lifetimes,
    ) -> Self {
        let holds_lease = AtomicBool::new(false);
        let shared = Arc::new(Shared { client, label_client, owners, lifetimes, holds_lease });
        Self { index: Mutex::new(Index::new(Arc::clone(&shared))), shared, is_ready: AtomicBool::new(false) }
    }

    /// A router that sends all requests through one client, for a single release.
    #[cfg(test)]
    pub(crate) fn of_client(client: &Client) -> Arc<Self> {
        let same = client.clone();
        let label_client = LabelClient::new(move || Ok(same.clone())).unwrap();
        let owners = Owners::new(client.clone(), None);
        Arc::new(Self::new(client.clone(), label_client, owners, Lifetimes::default()))
    }

    /// Routes the clusters in these namespaces; `None` stands for all. It never returns.
    pub(crate) async fn run(&self, scopes: &[Option<&str>]) {
        let (listed, mut count) = watch::channel(0);
        let watches = join_all(scopes.iter().map(|scope| self.watch_scope(*scope, &listed)));
        let ready = async {
            count.wait_for(|count| *count == scopes.len()).await.ok();
            self.is_ready.store(true, Ordering::Relaxed);
        };
        futures::future::join(watches, ready).await;
    }

    /// Whether the clusters have been listed.
    pub(crate) fn is_ready(&self) -> bool {
        self.is_ready.load(Ordering::Relaxed)
    }

    /// The Lease's holder writes at once, and the other replicas give it a head start.
    pub(crate) fn set_holds_lease(&self, holds_lease: bool) {
        self.shared.holds_lease.store(holds_lease, Ordering::Relaxed);
    }

    /// What is known about a target's leader. It is pending until the router has seen the same target.
    pub(crate) fn status(&self, target: &Target) -> RouteStatus {
        self.index().status(target).unwrap_or_default()
    }

    async fn watch_scope(&self, scope: Option<&str>, listed_scopes: &watch::Sender<usize>) {
        let client = &self.shared.client;
        let (listed_pods, mut count) = watch::channel(0);
        let pods = |label: &'static str| {
            let on_change = move |change| self.index().change_pods(scope, label, change);
            watch_objects(api(client, scope), Some(label), &listed_pods, on_change)
        };
        let clusters = async {
            // Without its pods, a cluster would be reported as having no quorum.
            count.wait_for(|count| *count == 2).await.ok();
            let on_change = |change| self.index().change_clusters(scope, change);
            watch_objects(api(client, scope), None, listed_scopes, on_change).await;
        };
        join3(pods(CLUSTER_LABEL), pods(LEARNER_LABEL), clusters).await;
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
