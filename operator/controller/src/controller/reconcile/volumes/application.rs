//! Maintains the application's PVCs: their labels, their sizes and their retention.
//!
//! One that has a volume is deleted only by `spec.persistentVolumeClaimRetentionPolicy`.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use outrigger_resources::cluster::build::claims;
use outrigger_resources::cluster::claim_templates::{is_generated, is_obsolete};
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::cluster::volumes::{SCALED_DOWN_ANNOTATION, is_scaled_down, is_unbound};
use outrigger_resources::crd::DeletionPolicy;
use outrigger_resources::crd::volume_claims::ClaimTemplate;
use serde_json::json;

use super::{Family, Tended};
use crate::controller::objects::errors::PassError;
use crate::controller::reconcile::execute::Executor;

impl<'a> Executor<'a> {
    /// The PVCs of one template.
    pub(super) fn application(&self, wanted: &Wanted, template: &'a ClaimTemplate) -> Family<'a> {
        let name = template.metadata.name.as_str();
        let own = self.observed.storage.application.iter().filter(|found| found.template == name);
        // An unbound PVC that a person created must not be recreated from the template, and cannot be resized.
        let own = own.filter(|found| is_generated(&found.claim) || !is_unbound(&found.claim));
        let (outdated, current) =
            own.map(|found| (found.pod, &found.claim)).partition(|(_, claim)| is_obsolete(template, claim));
        Family {
            template: name,
            size: &template.spec.resources.requests.storage,
            metadata: claims::application_metadata(template),
            when_scaled: wanted.volumes.when_scaled,
            current,
            outdated,
        }
    }

    /// Marks the PVCs of the pods that a scale-down is about to remove, and removes the mark if that or the policy is reverted.
    pub(super) async fn mark_scaled_down(
        &self,
        wanted: &Wanted,
        tended: &mut Tended,
    ) -> Result<(), PassError> {
        for found in &self.observed.storage.application {
            let is_marked = is_scaled_down(&found.claim);
            let needs_mark = wanted.volumes.when_scaled == DeletionPolicy::Delete
                && found.pod.ordinal >= wanted.replicas
                && (is_marked || self.observed.pods.contains_key(&found.pod));
            if needs_mark != is_marked {
                let patch = json!({"metadata": {"annotations": {SCALED_DOWN_ANNOTATION: needs_mark.then_some("true")}}});
                self.try_patch(&found.claim, patch, "marking", tended).await?;
            }
        }
        Ok(())
    }

    /// Labels the PVCs that existed before their pods, such as those of a StatefulSet that the cluster replaces.
    pub(super) async fn adopt(&self, wanted: &Wanted, tended: &mut Tended) -> Result<(), PassError> {
        let set = self.observed.own_set(wanted).and_then(|set| set.spec.as_ref());
        let selected = set.and_then(|set| set.selector.match_labels.clone()).unwrap_or_default();
        for found in &self.observed.storage.application {
            let claim: &PersistentVolumeClaim = &found.claim;
            let mut labels = selected.clone();
            labels.extend(claims::application_labels(&wanted.volumes, &found.template));
            if labels.iter().any(|(key, value)| claim.labels().get(key) != Some(value)) {
                tracing::info!(claim = claim.name_any(), "adopting");
                self.try_patch(claim, json!({"metadata": {"labels": labels}}), "adopting", tended).await?;
            }
        }
        Ok(())
    }
}
