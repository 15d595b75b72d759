//! Which release of the operator looks after a RaftCluster.
//!
//! A Lease decides among the operators of one release. Two releases have two Leases, and would undo each other's writes for ever. So a
//! release writes its name into the status of each cluster before it does anything else. It leaves a cluster with another release's name
//! alone while that release is alive and looks after the namespace, both of which that release's Lease shows.

use std::collections::HashMap;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::conditions::{self, Reason, Verdict};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::election::Sighting;
use super::leadership::{Election, WATCHES_ANNOTATION};
use crate::controller::objects::errors::PassError;
use crate::controller::objects::status;

/// A release whose Lease has not changed for this long is gone; an upgrade passes the Lease on much sooner.
const GONE_AFTER: Duration = Duration::from_secs(120);
/// The same for a release that has no Lease: a running operator creates it again within seconds.
const GONE_WITHOUT_LEASE_AFTER: Duration = Duration::from_secs(10);
/// How often another release's Lease is read, however many clusters that release has.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// The condition `OperatorConflict` is removed after this long; a release that still watches the cluster sets it again at once.
const WORD_COUNTS_FOR: Duration = Duration::from_secs(600);

/// Decides which clusters this release looks after.
pub(crate) struct Owners {
    client: Client,
    /// This release, as `NAMESPACE/LEASE`; `None` if it runs without a Lease, which is allowed only for a single operator.
    release: Option<String>,
    others: Mutex<HashMap<String, Look>>,
}

/// Another release's Lease.
struct Look {
    seen: Sighting,
    at: Instant,
}

/// What is remembered of one cluster about other releases.
#[derive(Debug, Default)]
pub(crate) struct Rivals {
    /// The release that it was left to, so that this is logged only once.
    left_to: Option<String>,
    /// Since when the condition `OperatorConflict` has been seen.
    claimed: Option<Instant>,
}

impl Owners {
    pub(crate) fn new(client: Client, election: Option<&Election>) -> Self {
        let release = election.map(|election| format!("{}/{}", election.namespace, election.lease));
        Self { client, release, others: Mutex::default() }
    }

    /// Whether a cluster whose status names this release, or none, is this release's.
    pub(crate) fn is_ours(&self, named: Option<&str>) -> bool {
        self.release.as_deref().is_none_or(|release| named == Some(release))
    }

    /// Returns the cluster, with this release's name in its status, if this release looks after it; `None` if another one does.
    pub(crate) async fn admit(
        &self,
        live: RaftCluster,
        rivals: &mut Rivals,
    ) -> Result<Option<RaftCluster>, PassError> {
        let Some(release) = &self.release else { return Ok(Some(live)) };
        let owner = live.status.as_ref().and_then(|status| status.operator.clone());
        if owner.as_ref() == Some(release) {
            rivals.left_to = None;
            return self.without_old_word(live, rivals).await.map(Some);
        }
        let (namespace, name) = (live.namespace().unwrap_or_default(), live.name_any());
        if let Some(owner) = owner {
            if !self.is_gone(&owner, &namespace).await {
                if rivals.left_to.as_ref() != Some(&owner) {
                    tracing::error!(
                        namespace,
                        name,
                        owner,
                        "another release of the operator manages this RaftCluster: skipping it"
                    );
                    rivals.left_to = Some(owner.clone());
                }
                self.refuse(live, release, &owner).await?;
                return Ok(None);
            }
            tracing::warn!(
                namespace,
                name,
                owner,
                "the release that managed this RaftCluster is gone: taking over"
            );
        }
        rivals.left_to = None;
        let mut status = live.status.clone().unwrap_or_default();
        status.operator = Some(release.clone());
        conditions::remove(&mut status.conditions, conditions::OPERATOR_CONFLICT);
        status::write(&self.client, live, status).await.map(Some)
    }

    /// Says in the status that two releases watch the cluster, unless it says so already.
    async fn refuse(&self, live: RaftCluster, release: &str, owner: &str) -> Result<(), PassError> {
        let mut status = live.status.clone().unwrap_or_default();
        if status.conditions.iter().any(|found| found.type_ == conditions::OPERATOR_CONFLICT) {
            return Ok(());
        }
        let said = format!(
            "the operator {release} watches this RaftCluster, too, and does nothing: {owner} manages it; uninstall one of the two, \
             or give them watchNamespaces that do not overlap"
        );
        let (said, now) = (Verdict::yes(Reason::TwoOperators, said), Time(Timestamp::now()));
        let generation = live.metadata.generation;
        conditions::upsert(&mut status.conditions, conditions::OPERATOR_CONFLICT, said, generation, &now);
        status::write(&self.client, live, status).await.map(drop)
    }

    /// Removes an old condition `OperatorConflict`: nothing reports that the other release is gone, and if it is not, it sets the condition
    /// again.
    async fn without_old_word(
        &self,
        live: RaftCluster,
        rivals: &mut Rivals,
    ) -> Result<RaftCluster, PassError> {
        let mut status = live.status.clone().unwrap_or_default();
        if !status.conditions.iter().any(|found| found.type_ == conditions::OPERATOR_CONFLICT) {
            rivals.claimed = None;
            return Ok(live);
        }
        if rivals.claimed.get_or_insert_with(Instant::now).elapsed() < WORD_COUNTS_FOR {
            return Ok(live);
        }
        rivals.claimed = None;
        conditions::remove(&mut status.conditions, conditions::OPERATOR_CONFLICT);
        status::write(&self.client, live, status).await
    }

    /// Whether another release has ended, or looks after other namespaces; if its Lease cannot be read, it counts as alive.
    async fn is_gone(&self, owner: &str, namespace: &str) -> bool {
        // Not a name that any operator writes.
        let Some((place, lease)) = owner.split_once('/') else { return true };
        let now = Instant::now();
        let mut others = self.others.lock().await;
        if others.get(owner).is_none_or(|look| now.duration_since(look.at) >= LOOK_EVERY) {
            let api: Api<Lease> = Api::namespaced(self.client.clone(), place);
            match api.get_opt(lease).await {
                Ok(found) => {
                    let look = others
                        .entry(owner.to_owned())
                        .or_insert_with(|| Look { seen: Sighting::new(found.clone(), now), at: now });
                    look.seen.note(found, now);
                    look.at = now;
                }
                Err(error) => {
                    tracing::warn!(owner, %error, "cannot check whether this release of the operator is alive");
                    // Start anew: the Lease may have changed while it could not be read.
                    others.remove(owner);
                    return false;
                }
            }
        }
        others.get(owner).is_some_and(|look| is_gone(&look.seen, namespace, now))
    }
}

fn is_gone(seen: &Sighting, namespace: &str, now: Instant) -> bool {
    let Some(lease) = seen.lease() else { return seen.unchanged_for(now) >= GONE_WITHOUT_LEASE_AFTER };
    let elsewhere = lease
        .annotations()
        .get(WATCHES_ANNOTATION)
        .is_some_and(|watched| watched.split(',').all(|watched| watched != namespace));
    elsewhere || seen.unchanged_for(now) >= GONE_AFTER
}

#[cfg(test)]
mod tests;
