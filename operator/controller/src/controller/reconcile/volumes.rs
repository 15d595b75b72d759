//! Maintains the PVCs, and recreates the StatefulSet when its claim templates must change.

mod application;
#[cfg(test)]
mod tests;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions, PropagationPolicy};
use kube::{Api, ResourceExt as _};
use outrigger_resources::cluster::build::DATA_VOLUME;
use outrigger_resources::cluster::claim_metadata;
use outrigger_resources::cluster::claim_templates::{Drift, has_other_class};
use outrigger_resources::cluster::ids::{PodId, Pool};
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::cluster::volumes::{
    Growth, growth, is_kept, is_scaled_down, is_unbound, owners, still_growing, template_size,
};
use outrigger_resources::crd::{DeletionPolicy, Metadata};
use serde_json::{Value, json};

use super::execute::Executor;
use crate::controller::objects::apply::{MANAGER, Obstacle};
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::objects::fail_point;

/// What a pass did about the claims.
#[derive(Debug, Default)]
pub(crate) struct Tended {
    pub(crate) obstacles: Vec<Obstacle>,
    /// A message that claims are growing, or that the StatefulSet must be recreated for it.
    pub(crate) growing: Option<String>,
    /// Other objects differed from what is wanted.
    pub(crate) differed: bool,
    /// What must be deleted once the status is written.
    pub(crate) due: Due,
}

/// Objects that are no longer wanted.
#[derive(Debug, Default)]
pub(crate) struct Due {
    /// Whether to delete the StatefulSet, to recreate it with other claim templates.
    set: bool,
    /// The PVCs that never got a volume and differ from the spec. The StatefulSet recreates them.
    unbound: Vec<PersistentVolumeClaim>,
    /// The PVCs of pods that a scale-down has removed.
    surplus: Vec<PersistentVolumeClaim>,
}

impl Due {
    pub(crate) fn is_empty(&self) -> bool {
        !self.set && self.unbound.is_empty() && self.surplus.is_empty()
    }

    /// Whether the StatefulSet is deleted. A step that was decided for the old one must then be decided again.
    pub(crate) fn recreates_set(&self) -> bool {
        self.set
    }

    /// Postpones the deletion of the StatefulSet, and of the claims that would be recreated from its old template.
    pub(crate) fn keep_set(&mut self) {
        if self.set {
            self.set = false;
            self.unbound.clear();
        }
    }
}

/// The PVCs of one claim template, and what the spec asks of them.
struct Family<'a> {
    template: &'a str,
    size: &'a str,
    metadata: Metadata,
    when_scaled: DeletionPolicy,
    current: Vec<(PodId, &'a PersistentVolumeClaim)>,
    /// Those that are going to be replaced. They are not resized, which their storage class may not allow.
    outdated: Vec<(PodId, &'a PersistentVolumeClaim)>,
}

impl<'a> Executor<'a> {
    /// Gives the claims the owners that the deletion policy asks for.
    ///
    /// While nothing may be changed (`acts` is false) none is added. But one that is not wanted any more is taken away even then: otherwise
    /// the volumes would be deleted with the resource, although its policy says `Retain`.
    pub(crate) async fn own_claims(
        &self,
        wanted: &Wanted,
        owner: &OwnerReference,
        acts: bool,
    ) -> Result<(), PassError> {
        let acts = acts && !self.observed.is_set_foreign(wanted);
        let sidecars = self.observed.claims.values().map(|claim| (claim, wanted.deletion_policy));
        let application = self.observed.storage.application.iter().map(|found| {
            // The PVCs of a removed template are no longer the cluster's to delete.
            let is_wanted = wanted.volumes.template(&found.template).is_some();
            (&found.claim, if is_wanted { wanted.volumes.when_deleted } else { DeletionPolicy::Retain })
        });
        let claims: Vec<(&PersistentVolumeClaim, DeletionPolicy)> = sidecars.chain(application).collect();
        for (claim, policy) in claims {
            let Some(owners) = owners(claim, owner, policy) else { continue };
            if acts || owners.len() < claim.owner_references().len() {
                // The version keeps owners from being lost that another writer has added.
                let patch = json!({"metadata": {
                    "ownerReferences": owners,
                    "resourceVersion": claim.resource_version(),
                }});
                self.patch_claim(&claim.name_any(), patch, "setting the owner references of").await?;
            }
        }
        Ok(())
    }

    /// Labels and resizes the claims, and finds what must be deleted.
    ///
    /// `settled`: nothing else is under way. The plan is not settled while the application may need the PVCs of a removed pod.
    pub(crate) async fn tend_claims(&self, wanted: &'a Wanted, settled: bool) -> Result<Tended, PassError> {
        if self.observed.is_set_foreign(wanted) {
            return Ok(Tended::default());
        }
        let mut tended = Tended::default();
        self.adopt(wanted, &mut tended).await?;
        self.mark_scaled_down(wanted, &mut tended).await?;
        let mut families = vec![self.sidecars(wanted)];
        families.extend(wanted.volumes.templates.iter().map(|template| self.application(wanted, template)));
        for family in &families {
            self.resize(wanted, family, settled, &mut tended).await?;
            for (pod, claim) in family.current.iter().chain(&family.outdated) {
                if let Some(patch) = claim_metadata::patch(&family.metadata, &claim.metadata) {
                    self.try_patch(claim, patch, "setting the labels and annotations of", &mut tended)
                        .await?;
                }
                if settled
                    && family.when_scaled == DeletionPolicy::Delete
                    && self.is_surplus(wanted, *pod, claim)
                    && (family.template == DATA_VOLUME || is_scaled_down(claim))
                {
                    tended.due.surplus.push((*claim).clone());
                }
            }
            let unbound = family.outdated.iter().filter(|(_, claim)| is_unbound(claim) && !is_going(claim));
            tended.due.unbound.extend(unbound.map(|(_, claim)| (*claim).clone()));
        }
        // This does not wait for `settled`: a member may be down because of the old template.
        let drift = self.observed.drift(wanted);
        tended.due.set |= drift != Drift::None;
        if !self.observed.may_recreate_set(wanted) {
            tended.due.keep_set();
        }
        if drift == Drift::Names && !self.observed.pods.is_empty() {
            let error = "spec.volumeClaimTemplates: templates cannot be added or removed while there are pods; revert the change, or \
                         set spec.hibernated to true until the pods are gone";
            tended.obstacles.push(Obstacle::Refused(error.to_owned()));
        }
        tended.obstacles.extend(self.observed.storage.conflicts.iter().cloned().map(Obstacle::NameConflict));
        Ok(tended)
    }

    fn sidecars(&self, wanted: &'a Wanted) -> Family<'a> {
        let claims = self.observed.claims.iter().map(|(pod, claim)| (*pod, claim));
        let (outdated, current) = claims.partition(|(_, claim)| has_other_class(&wanted.volumes, claim));
        Family {
            template: DATA_VOLUME,
            size: &wanted.storage_size,
            metadata: wanted.storage_metadata.clone(),
            when_scaled: wanted.deletion_policy,
            current,
            outdated,
        }
    }

    async fn resize(
        &self,
        wanted: &Wanted,
        family: &Family<'_>,
        settled: bool,
        tended: &mut Tended,
    ) -> Result<(), PassError> {
        if wanted.pool == Pool::Arbiter && wanted.replicas == 0 && self.observed.pods.is_empty() {
            // A removed arbiter's storage class may not allow expansion. Its PVC grows when it is used again.
            return Ok(());
        }
        let size = family.size;
        let claims: Vec<&PersistentVolumeClaim> = family.current.iter().map(|(_, claim)| *claim).collect();
        let named = |names: &[String]| -> Vec<&PersistentVolumeClaim> {
            claims.iter().copied().filter(|claim| names.contains(&claim.name_any())).collect()
        };
        let template = self.observed.own_set(wanted).and_then(|set| template_size(set, family.template));
        match growth(size, template, &claims) {
            Growth::Done => {}
            Growth::Claims(names) => {
                for claim in named(&names) {
                    tracing::info!(claim = claim.name_any(), size, "resizing");
                    let patch = json!({"spec": {"resources": {"requests": {"storage": size}}}});
                    self.try_patch(claim, patch, "growing", tended).await?;
                }
                tended.growing = Some(format!("resizing {} to {size}", names.join(", ")));
            }
            Growth::Recreate { claims: names, set } => {
                tended.due.set |= set;
                tended.due.unbound.extend(named(&names).into_iter().cloned());
                tended.growing = Some(format!("recreating {} with {size}", names.join(", ")));
            }
            Growth::Set => {
                // A hibernated cluster has no pods that anything could happen to.
                tended.due.set |= settled || (wanted.hibernated && self.observed.pods.is_empty());
                tended.growing = Some(
                    "the StatefulSet is recreated with the new size once no other operation is in progress"
                        .to_owned(),
                );
            }
        }
        // The file system of most volumes grows only while a pod uses it.
        let used = family.current.iter().filter(|(pod, _)| self.observed.pods.contains_key(pod));
        let used: Vec<&PersistentVolumeClaim> = used.map(|(_, claim)| *claim).collect();
        let growing = still_growing(size, &used);
        if !growing.is_empty() {
            tended.growing = Some(format!("resizing {} to {size}", growing.join(", ")));
        }
        Ok(())
    }

    /// Deletes what is due, only after the status was written: an operator that has lost the Lease is rejected at that write.
    pub(crate) async fn delete_due(&self, due: &Due) -> Result<(), PassError> {
        if due.set {
            self.remake_set().await?;
        }
        let api: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), self.namespace);
        for claim in due.unbound.iter().chain(&due.surplus) {
            // Only as it was seen: it may have got a volume, or a mark, since.
            let preconditions =
                Some(Preconditions { uid: claim.uid(), resource_version: claim.resource_version() });
            self.delete(&api, claim, DeleteParams { preconditions, ..DeleteParams::default() }).await?;
        }
        Ok(())
    }

    /// Deletes the StatefulSet and keeps its pods: the next pass creates it from the present template, and it takes them over.
    async fn remake_set(&self) -> Result<(), PassError> {
        let Some(set) = &self.observed.set else { return Ok(()) };
        let api: Api<StatefulSet> = Api::namespaced(self.client.clone(), self.namespace);
        let how = DeleteParams {
            propagation_policy: Some(PropagationPolicy::Orphan),
            preconditions: Some(Preconditions { uid: set.uid(), resource_version: None }),
            ..DeleteParams::default()
        };
        let name = set.name_any();
        tracing::info!(set = name, "recreating it with new claim templates; its pods stay");
        let deleted = api.delete(&name, &how).await.map(drop);
        fail_point::reached("set-orphaned");
        deleted.doing(|| format!("recreating StatefulSet {}/{name}", self.namespace))
    }

    /// Whether a scale-down has removed a PVC's pod, and nothing protects the PVC.
    fn is_surplus(&self, wanted: &Wanted, pod: PodId, claim: &PersistentVolumeClaim) -> bool {
        pod.ordinal >= wanted.replicas
            && !self.observed.pods.contains_key(&pod)
            && !is_going(claim)
            && !is_kept(claim)
    }

    /// Patches a PVC. A refusal is reported in the status, and does not stop the other PVCs.
    async fn try_patch(
        &self,
        claim: &PersistentVolumeClaim,
        patch: Value,
        doing: &str,
        tended: &mut Tended,
    ) -> Result<(), PassError> {
        if let Err(error) = self.patch_claim(&claim.name_any(), patch, doing).await {
            tended.obstacles.push(Obstacle::Refused(error.refusal()?));
        }
        Ok(())
    }

    async fn patch_claim(&self, claim: &str, patch: Value, doing: &str) -> Result<(), PassError> {
        let api: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), self.namespace);
        let how = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        let patched = api.patch(claim, &how, &Patch::Merge(&patch)).await;
        patched.map(drop).doing(|| format!("{doing} the PVC {}/{claim}", self.namespace))
    }
}

fn is_going(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.deletion_timestamp.is_some()
}
