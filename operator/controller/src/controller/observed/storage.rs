//! Observes the application's PVCs and the storage class, and what follows from them for the StatefulSet.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::cluster::build::{CLUSTER_LABEL, DATA_VOLUME};
use outrigger_resources::cluster::claim_templates::{Drift, drift, has_other_class, requests_class};
use outrigger_resources::cluster::facts::{Pod, Volumes};
use outrigger_resources::cluster::ids::{PodId, Pool};
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::cluster::volumes::{is_unbound, templates};
use outrigger_resources::crd::KIND;

use super::observe::{ApplicationClaim, Observed};
use super::pinned;
use crate::controller::objects::errors::{Doing as _, PassError};

/// Adds what a list by label does not find. It makes no request while the volumes are as the spec says.
pub(crate) async fn complete(
    client: &Client,
    wanted: &Wanted,
    observed: &mut Observed,
) -> Result<(), PassError> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &wanted.namespace);
    let mut names: Vec<&str> =
        wanted.volumes.templates.iter().map(|template| template.metadata.name.as_str()).collect();
    // The learners of a cluster db have the same pod names as a cluster db-learners, whose PVCs may be retained.
    let set = wanted.name.set(wanted.pool);
    names.extend(
        Pool::ALL
            .into_iter()
            .filter_map(Pool::suffix)
            .any(|suffix| set.ends_with(suffix))
            .then_some(DATA_VOLUME),
    );
    for template in names {
        for pod in wanted.pool.pods(wanted.replicas) {
            let mut application = observed.storage.application.iter();
            let is_listed = application.any(|found| found.pod == pod && found.template == template);
            if is_listed || (template == DATA_VOLUME && observed.claims.contains_key(&pod)) {
                continue;
            }
            let name = format!("{template}-{}", wanted.name.pod(pod));
            let named = || format!("PersistentVolumeClaim {}/{name}", wanted.namespace);
            let Some(claim) = api.get_opt(&name).await.doing(|| format!("reading {}", named()))? else {
                continue;
            };
            // The template a-b of the cluster c and the template a of the cluster b-c yield the same name.
            if claim.labels().get(CLUSTER_LABEL).is_some_and(|cluster| *cluster != wanted.volumes.cluster) {
                observed.storage.conflicts.push(named());
            } else if template != DATA_VOLUME && observed.pods.contains_key(&pod) {
                // Before that, the PVC may still belong to the StatefulSet that is being replaced.
                observed.storage.application.push(ApplicationClaim {
                    template: template.to_owned(),
                    pod,
                    claim,
                });
            }
        }
    }
    observed.storage.class_problem = class_problem(client, wanted, observed).await;
    Ok(())
}

/// Why existing volumes cannot be moved to the spec's storage class.
async fn class_problem(client: &Client, wanted: &Wanted, observed: &Observed) -> Option<String> {
    // The empty name selects volumes without a class.
    let class = wanted.volumes.sidecar_class.as_deref().filter(|class| !class.is_empty())?;
    let has_volumes = observed.claims.values().any(|claim| !is_unbound(claim));
    if !has_volumes || !observed.is_class_changing(wanted) {
        return None;
    }
    let api: Api<StorageClass> = Api::all(client.clone());
    match api.get_opt(class).await {
        Ok(Some(_)) => None,
        Ok(None) => Some(format!("the StorageClass {class:?} does not exist")),
        Err(error) => Some(format!("the StorageClass {class:?} cannot be read ({error})")),
    }
}

/// The facts about volumes. Also sets `lost_node` for pods that wait for an application's volume on a lost node.
pub(crate) async fn facts(
    client: &Client,
    wanted: &Wanted,
    observed: &Observed,
    pods: &mut BTreeMap<PodId, Pod>,
) -> Volumes {
    let is_prepared = observed.requests_class(wanted) == Some(true)
        && observed.is_set_taken_up()
        && observed.storage.class_problem.is_none();
    let stays =
        |pod: &PodId| observed.pods.get(pod).is_some_and(|pod| pod.metadata.deletion_timestamp.is_none());
    // An unbound PVC is recreated under its pending pod, which takes no step of the plan.
    let is_bound = |pod: &PodId| observed.claims.get(pod).is_some_and(|claim| !is_unbound(claim));
    Volumes {
        pinned: pinned::find(client, &wanted.namespace, observed, pods).await,
        other_class: observed
            .other_class(wanted)
            .filter(|pod| is_prepared && stays(pod) && is_bound(pod))
            .collect(),
    }
}

impl Observed {
    /// Whether there is a StatefulSet that belongs to somebody else. It may use PVCs that still have this cluster's labels.
    pub(crate) fn is_set_foreign(&self, wanted: &Wanted) -> bool {
        self.set.as_ref().is_some_and(|set| {
            !set.owner_references()
                .iter()
                .any(|owner| owner.kind == KIND && owner.name == wanted.volumes.cluster)
        })
    }

    /// The StatefulSet, unless it is being deleted or belongs to somebody else.
    pub(crate) fn own_set(&self, wanted: &Wanted) -> Option<&StatefulSet> {
        self.set.as_ref().filter(|_| !self.is_set_foreign(wanted) && !self.is_set_going())
    }

    /// How the StatefulSet's claim templates differ from the spec.
    pub(crate) fn drift(&self, wanted: &Wanted) -> Drift {
        self.own_set(wanted).map_or(Drift::None, |set| drift(wanted, set))
    }

    /// Whether the StatefulSet must not be written, because its pods would mount another cluster's PVCs or lack some of their own.
    pub(crate) fn blocks_set(&self, wanted: &Wanted) -> bool {
        !self.storage.conflicts.is_empty() || (self.pods.is_empty() && self.drift(wanted) == Drift::Names)
    }

    /// Whether the StatefulSet may be deleted, to be recreated with the spec's claim templates.
    pub(crate) fn may_recreate_set(&self, wanted: &Wanted) -> bool {
        self.own_set(wanted).is_some()
            && self.storage.conflicts.is_empty()
            && self.storage.class_problem.is_none()
            && (self.pods.is_empty() || self.drift(wanted) != Drift::Names)
    }

    /// The wanted pods whose sidecar volume has another storage class than the spec names.
    pub(crate) fn other_class<'a>(&'a self, wanted: &'a Wanted) -> impl Iterator<Item = PodId> + 'a {
        let other = self.claims.iter().filter(|(_, claim)| has_other_class(&wanted.volumes, claim));
        other.map(|(pod, _)| *pod).filter(|pod| pod.ordinal < wanted.replicas)
    }

    /// Whether the claim template or a volume has yet to get the spec's storage class.
    pub(crate) fn is_class_changing(&self, wanted: &Wanted) -> bool {
        self.requests_class(wanted) == Some(false) || self.other_class(wanted).next().is_some()
    }

    /// Whether the StatefulSet creates PVCs of the spec's storage class; `None` without a StatefulSet.
    fn requests_class(&self, wanted: &Wanted) -> Option<bool> {
        Some(requests_class(&wanted.volumes, templates(self.own_set(wanted)?)?.first()?))
    }
}
