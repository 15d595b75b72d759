//! Watches RaftUsers, so that a cluster's reconcile notices their changes without a request.
//!
//! It also reports RaftUsers whose cluster does not exist, because no reconcile runs for those. Without the CRD the watch keeps retrying,
//! and everything else works.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt as _;
use kube::runtime::reflector::{self, Store};
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::crd::conditions::{Reason, Verdict};
use outrigger_resources::crd::user::RaftUser;
use outrigger_text::error_chain;
use tokio::sync::Notify;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::status;
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::objects::watched::{Seen, api};

/// How long a deleted RaftCluster goes unnoticed in the status of its users.
const RECHECK: Duration = Duration::from_secs(60);
/// The longest wait after the watch has failed.
const LONGEST_BACKOFF: Duration = Duration::from_secs(15);
/// Collects a burst of changes.
const DEBOUNCE: Duration = Duration::from_millis(200);

/// A RaftCluster's namespace and name.
type Key = (String, String);

/// The resource versions of each cluster's RaftUsers.
#[derive(Debug, Default)]
pub(crate) struct UserIndex(Mutex<BTreeMap<Key, Vec<String>>>);

impl UserIndex {
    pub(super) fn versions(&self, namespace: &str, cluster: &str) -> Vec<String> {
        self.lock().get(&(namespace.to_owned(), cluster.to_owned())).cloned().unwrap_or_default()
    }

    /// Replaces the entries of a namespace, or of all. Returns the clusters with users whose entries have changed.
    pub(super) fn replace(
        &self,
        scope: Option<&str>,
        clusters: &BTreeMap<Key, Vec<Arc<RaftUser>>>,
    ) -> Vec<Key> {
        let mut index = self.lock();
        index
            .retain(|key, _| clusters.contains_key(key) || scope.is_some_and(|namespace| namespace != key.0));
        let mut changed = Vec::new();
        for (key, users) in clusters {
            let mut versions: Vec<String> = users.iter().filter_map(|user| user.resource_version()).collect();
            versions.sort_unstable();
            if index.get(key) != Some(&versions) {
                index.insert(key.clone(), versions);
                changed.push(key.clone());
            }
        }
        changed
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Key, Vec<String>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Keeps the index current for one namespace, or for all, until `stop`.
pub(crate) async fn watch_users(
    client: &Client,
    index: &UserIndex,
    namespace: Option<&str>,
    stop: impl Future<Output = ()>,
) {
    let (store, writer) = reflector::store();
    let changed = Notify::new();
    let watch = async {
        let events = watcher(api::<RaftUser>(client, namespace), watcher::Config::default());
        let mut events = pin!(events.modify(|user| user.managed_fields_mut().clear()).reflect(writer));
        // kube's own backoff is reset by the `Init` event that precedes every failed list.
        let mut failures = 0_u32;
        while let Some(event) = events.next().await {
            match event {
                Ok(watcher::Event::Init) => {}
                Ok(_) => {
                    failures = 0;
                    changed.notify_one();
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    if failures == 2 {
                        let error = error_chain(&error);
                        tracing::warn!(
                            namespace,
                            error,
                            "cannot watch RaftUsers: check that their CRD and RBAC rules are installed"
                        );
                    }
                    sleep(Duration::from_secs(failures.into()).min(LONGEST_BACKOFF)).await;
                }
            }
        }
    };
    tokio::select! {
        () = watch => {}
        () = follow(client, index, namespace, &store, &changed) => {}
        () = stop => {}
    }
}

async fn follow(
    client: &Client,
    index: &UserIndex,
    scope: Option<&str>,
    store: &Store<RaftUser>,
    changed: &Notify,
) {
    let mut recheck = interval(RECHECK);
    recheck.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let checks_all = tokio::select! {
            _ = recheck.tick() => true,
            () = changed.notified() => false,
        };
        sleep(DEBOUNCE).await;
        let mut clusters: BTreeMap<Key, Vec<Arc<RaftUser>>> = BTreeMap::new();
        for user in store.state() {
            let key = (user.namespace().unwrap_or_default(), user.spec.cluster.clone());
            clusters.entry(key).or_default().push(user);
        }
        let changed = index.replace(scope, &clusters);
        for (key, users) in clusters.iter().filter(|(key, _)| checks_all || changed.contains(key)) {
            if let Err(error) = report_missing(client, key, users).await {
                let error = error_chain(&error);
                tracing::warn!(
                    namespace = key.0,
                    name = key.1,
                    error,
                    "cannot check the cluster of RaftUsers"
                );
            }
        }
    }
}

/// Sets the status of `users` if their cluster does not exist.
pub(super) async fn report_missing(
    client: &Client,
    key: &Key,
    users: &[Arc<RaftUser>],
) -> Result<(), PassError> {
    let (namespace, name) = key;
    let clusters: Api<Seen> = Api::namespaced(client.clone(), namespace);
    if clusters.get_opt(name).await.doing(|| format!("reading RaftCluster {namespace}/{name}"))?.is_some() {
        return Ok(());
    }
    let message = format!(
        "there is no RaftCluster {name} in namespace {namespace}: create it, or recreate this RaftUser with another spec.cluster"
    );
    for user in users {
        status::write(client, user, Verdict::no(Reason::ClusterNotFound, message.clone())).await?;
    }
    Ok(())
}
