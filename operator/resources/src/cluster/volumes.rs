//! Decisions about claims: how they grow, and whether they are deleted with the resource.
//!
//! A StatefulSet's claim template cannot be changed, so growth takes three steps: the claims are asked to grow, the StatefulSet is deleted
//! without its pods, and it is created again with the larger template. Pure, over Kubernetes' own types.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt as _;

use super::build::{CLUSTER_ANNOTATION, KEEP_ANNOTATION};
use super::ids::ClusterId;
use crate::crd::DeletionPolicy;
use crate::crd::quantity::bytes;

/// On a PVC whose pod a scale-down removes under `whenScaled: Delete`.
pub const SCALED_DOWN_ANNOTATION: &str = "outrigger.dev/scaled-down";

/// The next step of a growth.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Growth {
    /// Everything is as large as is wanted.
    Done,
    /// Ask these claims, by name, to grow.
    Claims(Vec<String>),
    /// Recreate the StatefulSet: all claims ask for enough, but its template asks for less.
    Set,
    /// Delete these claims, by name, and before them the StatefulSet if `set`, so that both are made with the wanted size. They never got a
    /// volume, perhaps because of their size, and an API server changes no such claim.
    Recreate {
        /// The claims.
        claims: Vec<String>,
        /// Whether the StatefulSet's template asks for another size than is wanted.
        set: bool,
    },
}

/// Decides the next step of a growth to `wanted`, for the PVCs of one claim template. `template` is its size, if there is a StatefulSet.
#[must_use]
pub fn growth(wanted: &str, template: Option<&str>, claims: &[&PersistentVolumeClaim]) -> Growth {
    let Some(wanted) = bytes(wanted) else { return Growth::Done };
    let is_less = |size: Option<&str>| size.and_then(bytes).is_some_and(|size| size < wanted);
    let is_other = |size: Option<&str>| size.and_then(bytes).is_some_and(|size| size != wanted);
    let (unbound, bound): (Vec<&PersistentVolumeClaim>, Vec<_>) = claims
        .iter()
        .filter(|claim| claim.metadata.deletion_timestamp.is_none())
        .partition(|claim| is_unbound(claim));
    let named = |claim: &&PersistentVolumeClaim| claim.metadata.name.clone();
    let small: Vec<String> =
        bound.iter().filter(|claim| is_less(requested(claim))).filter_map(named).collect();
    if !small.is_empty() {
        return Growth::Claims(small);
    }
    let others: Vec<String> =
        unbound.iter().filter(|claim| is_other(requested(claim))).filter_map(named).collect();
    if !others.is_empty() {
        return Growth::Recreate { claims: others, set: is_other(template) };
    }
    if is_less(template) {
        return Growth::Set;
    }
    Growth::Done
}

/// The names of the claims whose capacity is still below `wanted`.
#[must_use]
pub fn still_growing(wanted: &str, claims: &[&PersistentVolumeClaim]) -> Vec<String> {
    let Some(wanted) = bytes(wanted) else { return Vec::new() };
    let has_less =
        |claim: &&&PersistentVolumeClaim| capacity(claim).and_then(bytes).is_some_and(|size| size < wanted);
    claims.iter().filter(has_less).filter_map(|claim| claim.metadata.name.clone()).collect()
}

/// The size below which the spec must not go: the most that a bound claim asks for.
///
/// The spec's own size does not count, so that a size that was refused can be taken back. But it is the upper limit: if a person has grown
/// a claim, or if claims of a larger cluster were found, the CRD's rule would reject every status.
#[must_use]
pub fn provisioned<'a>(claims: &[&'a PersistentVolumeClaim], wanted: &'a str) -> Option<&'a str> {
    // A size that no volume was ever made of can be taken back.
    let bound = claims.iter().filter(|claim| !is_unbound(claim));
    let most = bound.filter_map(|claim| requested(claim)).max_by_key(|size| bytes(size))?;
    // Sizes that round up to the same byte may still differ for that rule.
    Some(if bytes(most) >= bytes(wanted) { wanted } else { most })
}

/// A StatefulSet's claim templates. The sidecar's is the first.
#[must_use]
pub fn templates(set: &StatefulSet) -> Option<&[PersistentVolumeClaim]> {
    set.spec.as_ref()?.volume_claim_templates.as_deref()
}

/// The size in the claim template of this name.
#[must_use]
pub fn template_size<'a>(set: &'a StatefulSet, name: &str) -> Option<&'a str> {
    requested(templates(set)?.iter().find(|template| template.name_any() == name)?)
}

/// The labels of the sidecar's claim template.
#[must_use]
pub fn template_labels(set: &StatefulSet) -> Option<&BTreeMap<String, String>> {
    templates(set)?.first()?.metadata.labels.as_ref()
}

/// Whether a claim has never had a volume, and no data waits for it: one that is restored from a snapshot is pending, too.
#[must_use]
pub fn is_unbound(claim: &PersistentVolumeClaim) -> bool {
    let is_pending = claim.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Pending");
    let comes_with_data = claim.spec.as_ref().is_some_and(|spec| {
        spec.volume_name.is_some() || spec.data_source.is_some() || spec.data_source_ref.is_some()
    });
    is_pending && !comes_with_data && !is_kept(claim) && !claim.annotations().contains_key(CLUSTER_ANNOTATION)
}

fn requested(claim: &PersistentVolumeClaim) -> Option<&str> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    requests.get("storage").map(|quantity| quantity.0.as_str())
}

fn capacity(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.status.as_ref()?.capacity.as_ref()?.get("storage").map(|quantity| quantity.0.as_str())
}

/// Whether a claim is marked as the possible only copy of data, which only a person deletes.
#[must_use]
pub fn is_kept(claim: &PersistentVolumeClaim) -> bool {
    claim.annotations().contains_key(KEEP_ANNOTATION)
}

/// Whether the policy was `Delete` when the PVC's pod was removed. Setting it later must not delete what was retained.
#[must_use]
pub fn is_scaled_down(claim: &PersistentVolumeClaim) -> bool {
    claim.annotations().contains_key(SCALED_DOWN_ANNOTATION)
}

/// A replaced cluster whose data a kept PVC still has under its original name. It is never the `current` one.
pub fn kept_cluster<'a>(
    claims: impl Iterator<Item = &'a PersistentVolumeClaim>,
    current: Option<ClusterId>,
) -> Option<ClusterId> {
    let marks = claims.filter_map(|claim| claim.annotations().get(KEEP_ANNOTATION)?.strip_prefix("RETIRED/"));
    marks.filter_map(|id| id.parse().ok()).find(|id| Some(*id) != current)
}

/// The owner references that a claim should have; `None` if it has them already.
///
/// With `Delete` the resource owns the claim, so that Kubernetes deletes both. With `Retain`, or if the claim is marked to be kept, it does
/// not.
#[must_use]
pub fn owners(
    claim: &PersistentVolumeClaim,
    owner: &OwnerReference,
    policy: DeletionPolicy,
) -> Option<Vec<OwnerReference>> {
    let present = claim.metadata.owner_references.clone().unwrap_or_default();
    // Compared by kind and name, because a recreated resource has another uid.
    let is_ours = |found: &OwnerReference| found.kind == owner.kind && found.name == owner.name;
    let mut wanted: Vec<OwnerReference> = present.iter().filter(|found| !is_ours(found)).cloned().collect();
    match policy {
        DeletionPolicy::Retain => {}
        DeletionPolicy::Delete if is_kept(claim) => {}
        DeletionPolicy::Delete => {
            wanted.push(OwnerReference { controller: None, block_owner_deletion: None, ..owner.clone() })
        }
    }
    (wanted != present).then_some(wanted)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn claim(name: &str, requested: &str, capacity: &str) -> PersistentVolumeClaim {
        serde_json::from_value(json!({
            "metadata": {"name": name},
            "spec": {"resources": {"requests": {"storage": requested}}},
            "status": {"capacity": {"storage": capacity}},
        }))
        .unwrap()
    }

    /// Adds the fields of `more` to `of`.
    fn json_patch(of: &mut serde_json::Value, more: &serde_json::Value) {
        match (of, more) {
            (serde_json::Value::Object(of), serde_json::Value::Object(more)) => {
                more.iter().for_each(|(key, more)| {
                    json_patch(of.entry(key.clone()).or_insert_with(|| json!({})), more)
                });
            }
            (of, more) => *of = more.clone(),
        }
    }

    #[test]
    fn a_kept_pvc_remembers_its_retired_cluster() {
        let claim = |mark: String| -> PersistentVolumeClaim {
            serde_json::from_value(json!({"metadata": {"annotations": {KEEP_ANNOTATION: mark}}})).unwrap()
        };
        let claims =
            [claim("DIVERGED/0000000000000007".to_owned()), claim("RETIRED/00000000000000ab".to_owned())];
        let old = "00000000000000ab".parse().ok();
        assert!(old.is_some() && kept_cluster(claims.iter(), None) == old);
        assert_eq!(kept_cluster(claims.iter(), old), None);
    }

    #[test]
    fn claims_grow_before_the_set_is_made_again() {
        let (small, grown) = (claim("a", "4Gi", "4Gi"), claim("b", "8Gi", "4Gi"));
        let (old, new) = ("4Gi", "8192Mi");
        let rows: [(&[&PersistentVolumeClaim], &str, Growth); 5] = [
            (&[&small, &grown], old, Growth::Claims(vec!["a".to_owned()])),
            (&[&small, &grown], new, Growth::Claims(vec!["a".to_owned()])),
            (&[&grown, &grown], old, Growth::Set),
            (&[&grown, &grown], new, Growth::Done),
            (&[], new, Growth::Done),
        ];
        for (claims, set, wanted) in rows {
            assert_eq!(growth("8Gi", Some(set), claims), wanted);
        }
        assert_eq!(growth("4Gi", Some(new), &[&small]), Growth::Done, "nothing shrinks");
        assert_eq!(provisioned(&[&small, &grown], "8Gi"), Some("8Gi"));
        assert_eq!(provisioned(&[&small], "8Gi"), Some("4Gi"), "a size that was refused can be taken back");
        assert_eq!(provisioned(&[&small, &grown], "4Gi"), Some("4Gi"), "a claim was grown by hand");
        assert_eq!(provisioned(&[], "4Gi"), None);
        assert_eq!(still_growing("8Gi", &[&grown, &claim("c", "8Gi", "8Gi")]), ["b"]);
    }

    #[test]
    fn a_claim_that_never_got_a_volume_is_made_anew_with_the_wanted_size() {
        let mut unbound = claim("a", "4Gi", "");
        unbound.status = serde_json::from_value(json!({"phase": "Pending"})).unwrap();
        let recreated = |set| Growth::Recreate { claims: vec!["a".to_owned()], set };
        for (wanted, template, expected) in [
            ("8Gi", "4Gi", recreated(true)),
            ("8Gi", "8Gi", recreated(false)),
            ("2Gi", "4Gi", recreated(true)),
            ("4Gi", "4Gi", Growth::Done),
        ] {
            assert_eq!(growth(wanted, Some(template), &[&unbound]), expected, "{wanted} {template}");
        }
        assert_eq!(provisioned(&[&unbound], "2Gi"), None, "it can be taken back");
        for with_data in [
            json!({"metadata": {"annotations": {CLUSTER_ANNOTATION: "fac1d2e3a4b5c6d7"}}}),
            json!({"spec": {"volumeName": "pv-7"}}),
            json!({"spec": {"dataSource": {"kind": "VolumeSnapshot", "name": "yesterday"}}}),
        ] {
            let mut restored = json!(unbound);
            json_patch(&mut restored, &with_data);
            let restored = serde_json::from_value(restored).unwrap();
            let found = growth("8Gi", Some("4Gi"), &[&restored]);
            assert_eq!(found, Growth::Claims(vec!["a".to_owned()]), "{with_data}");
        }
        let grown = claim("b", "4Gi", "4Gi");
        assert_eq!(growth("8Gi", Some("4Gi"), &[&unbound, &grown]), Growth::Claims(vec!["b".to_owned()]));
    }

    #[test]
    fn what_is_going_away_does_not_grow() {
        let mut going = claim("a", "4Gi", "4Gi");
        let now = k8s_openapi::jiff::Timestamp::from_second(1).unwrap();
        going.metadata.deletion_timestamp = Some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(now));
        assert_eq!(growth("8Gi", None, &[&going]), Growth::Done);
    }

    #[test]
    fn claims_belong_to_the_resource_only_while_they_shall_go_with_it() {
        let owner = |name: &str, uid: &str| OwnerReference {
            api_version: "outrigger.dev/v1alpha1".to_owned(),
            kind: "RaftCluster".to_owned(),
            name: name.to_owned(),
            uid: uid.to_owned(),
            controller: Some(true),
            block_owner_deletion: Some(true),
        };
        let ours = owner("orders", "1");
        let mut claim = claim("a", "4Gi", "4Gi");
        assert_eq!(owners(&claim, &ours, DeletionPolicy::Retain), None);
        let owned = owners(&claim, &ours, DeletionPolicy::Delete).unwrap();
        assert_eq!(owned.len(), 1);
        assert_eq!((owned[0].uid.as_str(), owned[0].controller), ("1", None));
        claim.metadata.owner_references = Some([vec![owner("others", "7")], owned].concat());
        assert_eq!(owners(&claim, &ours, DeletionPolicy::Delete), None, "it says so already");
        assert_eq!(owners(&claim, &ours, DeletionPolicy::Retain), Some(vec![owner("others", "7")]));
        let mut kept = claim.clone();
        kept.metadata.annotations = Some([(KEEP_ANNOTATION.to_owned(), "DIVERGED/7".to_owned())].into());
        assert_eq!(
            owners(&kept, &ours, DeletionPolicy::Delete),
            Some(vec![owner("others", "7")]),
            "garbage collection would take the only copy"
        );
        let again = owners(&claim, &owner("orders", "2"), DeletionPolicy::Delete).unwrap();
        assert_eq!(again.last().map(|owner| owner.uid.as_str()), Some("2"), "made anew");
    }
}
