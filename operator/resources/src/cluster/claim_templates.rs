//! Compares a StatefulSet's claim templates, and the PVCs that were created from them, with the spec. Sizes are left to `volumes`.
//!
//! Defaults and webhooks change a stored spec, which would then differ forever. So the comparison uses a label that records what the
//! operator asked for.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;

use super::build::{CLAIM_SPEC_LABEL, CLUSTER_ANNOTATION, claims};
use super::claim_metadata;
use super::validate::{Wanted, WantedVolumes};
use super::volumes::{is_unbound, templates};
use crate::crd::volume_claims::ClaimTemplate;

/// How a StatefulSet's claim templates differ from the spec.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drift {
    /// They do not.
    None,
    /// New PVCs would get other settings. The StatefulSet can be recreated under its running pods.
    Settings,
    /// Templates were added or removed. Pods cannot gain volumes, so the StatefulSet can be recreated only while it has no pods.
    Names,
}

/// Compares a StatefulSet with the spec.
#[must_use]
pub fn drift(wanted: &Wanted, set: &StatefulSet) -> Drift {
    let Some((sidecar, application)) = templates(set).and_then(<[_]>::split_first) else {
        return Drift::None;
    };
    let pairs: Vec<_> = application
        .iter()
        .filter_map(|live| Some((wanted.volumes.template(&live.name_any())?, live)))
        .collect();
    if pairs.len() != application.len() || pairs.len() != wanted.volumes.templates.len() {
        return Drift::Names;
    }
    let differs = |(template, live): &(&ClaimTemplate, &PersistentVolumeClaim)| {
        requested_spec(live) != Some(&claims::application_spec(template))
            || claim_metadata::patch(&claims::application_metadata(template), &live.metadata).is_some()
    };
    if !requests_class(&wanted.volumes, sidecar)
        || claim_metadata::patch(&wanted.storage_metadata, &sidecar.metadata).is_some()
        || pairs.iter().any(differs)
    {
        return Drift::Settings;
    }
    Drift::None
}

/// Whether the sidecar's claim template asks for the spec's storage class.
#[must_use]
pub fn requests_class(wanted: &WantedVolumes, template: &PersistentVolumeClaim) -> bool {
    requested_spec(template) == Some(&claims::sidecar_spec(wanted))
}

/// Whether a sidecar's PVC must be replaced to get the spec's storage class.
///
/// Without a class in the spec, a volume with data stays where it is: a new default class must not move every cluster.
#[must_use]
pub fn has_other_class(wanted: &WantedVolumes, claim: &PersistentVolumeClaim) -> bool {
    let is_requested = requested_spec(claim).map(|spec| *spec == claims::sidecar_spec(wanted));
    match &wanted.sidecar_class {
        Some(wanted) => class(claim) != Some(wanted) && is_requested != Some(true),
        None => is_requested == Some(false) && !claim.annotations().contains_key(CLUSTER_ANNOTATION),
    }
}

/// Whether an application's PVC never got a volume, and was created from an earlier version of its template.
#[must_use]
pub fn is_obsolete(template: &ClaimTemplate, claim: &PersistentVolumeClaim) -> bool {
    is_unbound(claim) && requested_spec(claim).is_some_and(|spec| *spec != claims::application_spec(template))
}

/// Whether the operator's StatefulSet created a PVC. Others were created by a person or by an earlier StatefulSet.
#[must_use]
pub fn is_generated(claim: &PersistentVolumeClaim) -> bool {
    requested_spec(claim).is_some()
}

fn requested_spec(claim: &PersistentVolumeClaim) -> Option<&String> {
    claim.labels().get(CLAIM_SPEC_LABEL)
}

fn class(claim: &PersistentVolumeClaim) -> Option<&String> {
    claim.spec.as_ref()?.storage_class_name.as_ref()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::cluster::validate::validate;
    use crate::crd::RaftCluster;

    fn wanted(class: Option<&str>) -> Wanted {
        let spec = json!({"storage": {"storageClassName": class}});
        validate(&RaftCluster::new("db", serde_json::from_value(spec).unwrap())).unwrap()
    }

    fn claim(class: Option<&str>, metadata: &Value) -> Value {
        json!({"metadata": metadata, "spec": {"storageClassName": class}})
    }

    #[test]
    fn a_volume_is_replaced_only_for_a_class_that_the_spec_names() {
        let fast = claims::sidecar_spec(&wanted(Some("fast")).volumes);
        let (requested, none) = (json!({"labels": {CLAIM_SPEC_LABEL: fast}}), json!({}));
        let with_data = json!({"labels": {CLAIM_SPEC_LABEL: fast}, "annotations": {CLUSTER_ANNOTATION: "000000000000000a"}});
        for (what, class, live, metadata, expected) in [
            ("another class", Some("fast"), "slow", &none, true),
            ("the default class is named", Some("slow"), "slow", &none, false),
            ("a webhook rewrote the class", Some("fast"), "fast-eu", &requested, false),
            ("a revert to the old class", Some("slow"), "fast", &with_data, true),
            ("a revert to no class, before any data", None, "fast", &requested, true),
            ("no class, with data", None, "fast", &with_data, false),
            ("the default class", None, "slow", &none, false),
        ] {
            let claim = serde_json::from_value(claim(Some(live), metadata)).unwrap();
            assert_eq!(has_other_class(&wanted(class).volumes, &claim), expected, "{what}");
        }
    }
}
