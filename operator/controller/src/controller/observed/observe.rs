//! Gathers the facts of one cluster: its live objects, and what its members say.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod as KubePod};
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

use outrigger_resources::admin_client::{AdminClients, Callee};
use outrigger_resources::cluster::build::{self, CLUSTER_ANNOTATION, PEER_PORT};
use outrigger_resources::cluster::facts::{Answer, Pod};
use outrigger_resources::cluster::ids::{ClusterId, ClusterName, PodId, Pool};
use outrigger_resources::cluster::in_place::{REVISION_LABEL, Restart};
use outrigger_resources::cluster::rollout::Rollout;
use outrigger_resources::cluster::volumes::is_kept;
use outrigger_resources::members::ask;

#[cfg(test)]
use super::fake_member::scripted_answer;
use super::kubelet::restart_warnings;
use super::pod_status::{are_containers_ready, is_sidecar_ready, kubelet_messages, waiting, why_no_address};
use crate::controller::objects::errors::{Doing as _, PassError};

/// The live objects of all StatefulSets.
#[derive(Debug)]
pub(crate) struct Objects {
    pub(crate) main: Observed,
    /// The other pools, while they are wanted or have objects left.
    pub(crate) others: BTreeMap<Pool, Observed>,
}

impl Objects {
    pub(crate) fn pools(&self) -> impl Iterator<Item = (Pool, &Observed)> {
        std::iter::once((Pool::Main, &self.main)).chain(self.others.iter().map(|(pool, set)| (*pool, set)))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Observed> {
        self.pools().map(|(_, set)| set)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Observed> {
        std::iter::once(&mut self.main).chain(self.others.values_mut())
    }

    pub(crate) fn voter_pods(&self) -> impl Iterator<Item = (&PodId, &KubePod)> {
        self.iter().flat_map(|set| &set.pods).filter(|(pod, _)| pod.votes())
    }

    /// The PVCs of the voters' sidecars.
    pub(crate) fn voter_claims(&self) -> impl Iterator<Item = &PersistentVolumeClaim> {
        self.iter().flat_map(|set| &set.claims).filter(|(pod, _)| pod.votes()).map(|(_, claim)| claim)
    }

    /// The address of a pod's member; `None` while the pod has none.
    pub(crate) fn address(&self, pod: PodId) -> Option<String> {
        self.iter().find_map(|set| set.address(pod))
    }

    pub(crate) fn pods(&self) -> impl Iterator<Item = &KubePod> {
        self.iter().flat_map(|set| set.pods.values())
    }
}

/// The live objects of one StatefulSet.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    /// The set, if it exists.
    pub(crate) set: Option<StatefulSet>,
    pub(crate) pods: BTreeMap<PodId, KubePod>,
    /// The names of the terminating pods that the set does not control, such as those of its predecessor.
    pub(crate) foreign_pods: Vec<String>,
    /// The sidecars' PVCs.
    pub(crate) claims: BTreeMap<PodId, PersistentVolumeClaim>,
    pub(crate) storage: Storage,
    /// The kubelet's message for each pod with a container that was killed by a probe or cannot be restarted.
    pub(crate) kubelet_messages: BTreeMap<PodId, String>,
    /// A warning for each pod whose kubelet may not restart an application that has exited.
    pub(crate) restart_warnings: BTreeMap<PodId, String>,
}

/// What is known about volumes, beside the sidecars' PVCs. `storage::complete` fills in what a list by label does not find.
#[derive(Debug, Default)]
pub(crate) struct Storage {
    pub(crate) application: Vec<ApplicationClaim>,
    /// The PVCs of other clusters that have a name that this one needs.
    pub(crate) conflicts: Vec<String>,
    /// Why the sidecars' volumes cannot move to the spec's storage class.
    pub(crate) class_problem: Option<String>,
}

/// A PVC of one of `spec.volumeClaimTemplates`, or of a template that was removed.
#[derive(Debug)]
pub(crate) struct ApplicationClaim {
    pub(crate) template: String,
    pub(crate) pod: PodId,
    pub(crate) claim: PersistentVolumeClaim,
}

impl Storage {
    /// Picks the application's PVCs of the pods that `pod_id` knows.
    fn listed(pod_id: impl Fn(&str) -> Option<PodId>, claims: &[PersistentVolumeClaim]) -> Self {
        let application = claims.iter().filter_map(|claim| {
            let template = claim.labels().get(build::TEMPLATE_LABEL)?.clone();
            let pod = pod_id(claim.name_any().strip_prefix(&format!("{template}-"))?)?;
            Some(ApplicationClaim { template, pod, claim: claim.clone() })
        });
        Self { application: application.collect(), ..Self::default() }
    }
}

/// Reads a pool's StatefulSet, pods and PVCs from the API server, not from a cache.
pub(crate) async fn observe(
    client: &Client,
    namespace: &str,
    name: &ClusterName,
    pool: Pool,
) -> Result<Observed, PassError> {
    let selected = ListParams::default().labels(&build::pool_selector(name, pool));
    let pod_id = |pod: &str| name.pod_id(pod).filter(|pod| pod.pool == pool);
    let sets: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
    let pods: Api<KubePod> = Api::namespaced(client.clone(), namespace);
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let set_name = name.set(pool);
    let set =
        sets.get_opt(&set_name).await.doing(|| format!("reading StatefulSet {namespace}/{set_name}"))?;
    let pods = pods.list(&selected).await.doing(|| format!("listing the pods of {namespace}/{name}"))?;
    let claims = claims.list(&selected).await.doing(|| format!("listing the PVCs of {namespace}/{name}"))?;
    let uid = set.as_ref().and_then(|set| set.uid());
    let is_adopting = |set: &StatefulSet| {
        let seen = set.status.as_ref().and_then(|status| status.observed_generation);
        set.metadata.deletion_timestamp.is_some() || seen != set.metadata.generation
    };
    let in_between = set.as_ref().is_none_or(is_adopting);
    // The label alone does not make a pod ours. While the StatefulSet is being recreated, and until its controller has seen the new one, its
    // pods have no owner.
    let is_owned =
        |pod: &KubePod| pod.owner_references().iter().any(|owner| Some(&owner.uid) == uid.as_ref());
    let is_ours = |pod: &KubePod| match pod.owner_references() {
        [] => in_between && pod.labels().contains_key(REVISION_LABEL),
        _ => is_owned(pod),
    };
    let foreign = pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_some() && !is_owned(pod));
    let foreign_pods = foreign.map(KubePod::name_any).filter(|pod| pod_id(pod).is_some()).collect();
    let pods = by_ordinal(pods.items.into_iter().filter(is_ours), pod_id);
    Ok(Observed {
        kubelet_messages: kubelet_messages(client, namespace, &pods).await,
        restart_warnings: restart_warnings(client, &pods).await,
        pods,
        foreign_pods,
        storage: Storage::listed(pod_id, &claims.items),
        claims: by_ordinal(claims.items, |claim| pod_id(claim.strip_prefix(&build::claim_name(""))?)),
        set,
    })
}

fn by_ordinal<K: kube::Resource>(
    items: impl IntoIterator<Item = K>,
    ordinal: impl Fn(&str) -> Option<PodId>,
) -> BTreeMap<PodId, K> {
    items.into_iter().filter_map(|item| Some((ordinal(item.meta().name.as_deref()?)?, item))).collect()
}

impl Observed {
    /// Whether there is no StatefulSet, pod or PVC.
    pub(crate) fn is_empty(&self) -> bool {
        self.set.is_none()
            && self.pods.is_empty()
            && self.claims.is_empty()
            && self.storage.application.is_empty()
    }

    /// How many pods the StatefulSet asks for.
    ///
    /// Without one, the highest ordinal decides, so that the next StatefulSet takes over all pods and stops none.
    pub(crate) fn pods_wanted(&self) -> u8 {
        match &self.set {
            Some(set) => {
                let replicas = set.spec.as_ref().and_then(|spec| spec.replicas);
                replicas.and_then(|replicas| u8::try_from(replicas).ok()).unwrap_or(0)
            }
            None => self.pods.keys().next_back().map_or(0, |last| last.ordinal.saturating_add(1)),
        }
    }

    /// Whether the StatefulSet is being deleted; it is recreated only once it is gone.
    pub(crate) fn is_set_going(&self) -> bool {
        self.set.as_ref().is_some_and(|set| set.metadata.deletion_timestamp.is_some())
    }

    /// Whether the StatefulSet's controller has seen its present spec; only then is it known which pods are outdated.
    pub(crate) fn is_set_taken_up(&self) -> bool {
        self.set.as_ref().is_none_or(|set| {
            set.status.as_ref().is_some_and(|status| status.observed_generation == set.metadata.generation)
        })
    }

    /// The address of a pod's member; `None` while the pod has none.
    pub(crate) fn address(&self, pod: PodId) -> Option<String> {
        let ip = self.pods.get(&pod)?.status.as_ref()?.pod_ip.as_deref()?;
        // An IPv6 address is bracketed.
        Some(if ip.contains(':') { format!("[{ip}]:{PEER_PORT}") } else { format!("{ip}:{PEER_PORT}") })
    }

    /// The cluster ids on the claims.
    pub(crate) fn volume_clusters(&self) -> BTreeMap<PodId, ClusterId> {
        let marked = self.claims.iter().filter_map(|(ordinal, claim)| {
            Some((*ordinal, claim.annotations().get(CLUSTER_ANNOTATION)?.parse().ok()?))
        });
        marked.collect()
    }

    /// The pods whose claims are marked as the possible only copy of data.
    pub(crate) fn kept(&self) -> BTreeSet<PodId> {
        let kept = self.claims.iter().filter(|(_, claim)| is_kept(claim));
        kept.map(|(ordinal, _)| *ordinal).collect()
    }

    /// The running pods whose claims are being deleted.
    pub(crate) fn terminating(&self) -> BTreeSet<PodId> {
        let runs =
            |pod: &PodId| self.pods.get(pod).is_some_and(|pod| pod.metadata.deletion_timestamp.is_none());
        let going = self.claims.iter().filter(|(_, claim)| claim.metadata.deletion_timestamp.is_some());
        going.map(|(pod, _)| *pod).filter(runs).collect()
    }

    /// Whether a pod was made from another template than the present one; `false` while the StatefulSet's controller has not seen the
    /// present one.
    pub(crate) fn is_outdated(&self, pod: &KubePod) -> bool {
        let Some(set) = &self.set else { return false };
        let Some(status) = &set.status else { return false };
        let is_current = status.observed_generation == set.metadata.generation;
        match (&status.update_revision, pod.labels().get(REVISION_LABEL)) {
            (Some(wanted), Some(found)) => is_current && wanted != found,
            (None, _) | (_, None) => false,
        }
    }

    /// Asks all members at the same time, so that several silent ones cost only one deadline. The caller tracks the durations.
    pub(crate) async fn ask(
        &self,
        name: &ClusterName,
        clients: Option<&AdminClients>,
        rollout: &Rollout,
    ) -> BTreeMap<PodId, Pod> {
        let asked = self.pods.iter().map(|(ordinal, pod)| async move {
            if pod.metadata.deletion_timestamp.is_some() {
                // Its member may still answer, but the answer is soon out of date. It does not count as outdated, because it is being
                // restarted already.
                return (*ordinal, Answer::Silent("the pod is being deleted".to_owned()), false);
            }
            let restart = Restart::of(pod, Timestamp::now());
            if matches!(restart, Some(Restart::Pending | Restart::Stopped)) {
                // The old container may still respond. It is not patched again before it has stopped: the kubelet would miss a revert.
                let why =
                    waiting(pod).unwrap_or_else(|| "its sidecar is restarting with a new image".to_owned());
                return (
                    *ordinal,
                    Answer::Silent(why),
                    restart == Some(Restart::Stopped) && self.is_outdated(pod),
                );
            }
            #[cfg(test)]
            if let Some(answer) = scripted_answer(pod, ordinal.ordinal) {
                return (*ordinal, answer, self.is_outdated(pod));
            }
            let answer = match self.address(*ordinal).zip(clients) {
                Some((address, clients)) => {
                    match ask(Callee { pod: name.pod(*ordinal), address }, clients).await {
                        Answer::Silent(why) => Answer::Silent(waiting(pod).unwrap_or(why)),
                        answer @ Answer::Report(_) => answer,
                    }
                }
                None => Answer::Silent(
                    waiting(pod).unwrap_or_else(|| why_no_address(pod, self.claims.get(ordinal))),
                ),
            };
            (*ordinal, answer, self.is_outdated(pod) || restart == Some(Restart::Overdue))
        });
        let answers = join_all(asked).await.into_iter();
        answers
            .map(|(ordinal, answer, outdated)| {
                let unhealthy_for = Duration::ZERO;
                let pod = self.pods.get(&ordinal);
                let serves = pod.is_some_and(is_sidecar_ready);
                let containers_ready =
                    pod.is_some_and(are_containers_ready) && !rollout.down.contains_key(&ordinal);
                let (stuck_for, lost_node) = (Duration::ZERO, None);
                let fact =
                    Pod { answer, outdated, unhealthy_for, stuck_for, serves, containers_ready, lost_node };
                (ordinal, fact)
            })
            .collect()
    }
}
