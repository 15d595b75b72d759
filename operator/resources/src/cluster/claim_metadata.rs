//! Keeps the labels and annotations of `spec.storage.metadata` on the sidecars' PVCs.
//!
//! An annotation on each PVC lists the keys that came from the spec, so that a key is removed when the spec drops it.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Map, Value, json};

use crate::crd::Metadata;

const KEYS_ANNOTATION: &str = "outrigger.dev/metadata-keys";

/// The spec's metadata, with the annotation that lists its keys.
#[must_use]
pub fn with_keys(own: &Metadata) -> Metadata {
    let mut metadata = own.clone();
    if *own != Metadata::default() {
        let keys = json!({"annotations": Vec::from_iter(own.annotations.keys()), "labels": Vec::from_iter(own.labels.keys())});
        metadata.annotations.insert(KEYS_ANNOTATION.to_owned(), keys.to_string());
    }
    metadata
}

/// The merge patch that gives a PVC the spec's metadata; `None` if it has that already.
#[must_use]
pub fn patch(own: &Metadata, claim: &ObjectMeta) -> Option<Value> {
    let listed = claim.annotations.as_ref().and_then(|annotations| annotations.get(KEYS_ANNOTATION));
    let mut listed: BTreeMap<String, Vec<String>> =
        listed.and_then(|listed| serde_json::from_str(listed).ok()).unwrap_or_default();
    listed.entry("annotations".to_owned()).or_default().push(KEYS_ANNOTATION.to_owned());
    let wanted = with_keys(own);
    let mut metadata = Map::new();
    for (field, wanted, live) in
        [("labels", &wanted.labels, &claim.labels), ("annotations", &wanted.annotations, &claim.annotations)]
    {
        let keys = wanted.keys().chain(listed.get(field).into_iter().flatten());
        let differs = |key: &&String| wanted.get(*key) != live.as_ref().and_then(|live| live.get(*key));
        let changes: Map<String, Value> =
            keys.filter(differs).map(|key| (key.clone(), json!(wanted.get(key)))).collect();
        if !changes.is_empty() {
            metadata.insert(field.to_owned(), changes.into());
        }
    }
    (!metadata.is_empty()).then(|| json!({"metadata": metadata}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_from_the_spec_are_added_changed_and_removed_and_others_stay() {
        let own = |metadata: Value| -> Metadata { serde_json::from_value(metadata).unwrap() };
        let first = own(json!({"labels": {"team": "a", "tier": "db"}}));
        let mut claim: ObjectMeta = serde_json::from_value(json!({"labels": {"foreign": "x"}})).unwrap();
        assert_eq!(patch(&Metadata::default(), &claim), None);
        assert_eq!(patch(&first, &claim).unwrap()["metadata"]["labels"], json!(first.labels));
        with_keys(&first).apply_to(&mut claim);
        assert_eq!(patch(&first, &claim), None);
        let changed = patch(&own(json!({"labels": {"team": "b"}})), &claim).unwrap();
        assert_eq!(changed["metadata"]["labels"], json!({"team": "b", "tier": null}));
        assert_eq!(
            patch(&Metadata::default(), &claim).unwrap()["metadata"],
            json!({"labels": {"team": null, "tier": null}, "annotations": {KEYS_ANNOTATION: null}})
        );
    }
}
