//! What is watched of a RaftCluster or a RaftBackup: only that it exists, and that it has changed.
//!
//! Each pass reads its RaftCluster separately, so that one that cannot be read does not hide the others. Even the metadata is read only in
//! part: `managedFields` is nested as deeply as the user's template, and serde_json rejects values that are nested deeper than 128, unless
//! they are skipped.

use std::borrow::Cow;
use std::marker::PhantomData;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Api, Client, Resource};
use outrigger_resources::crd::RaftCluster;
use serde::{Deserialize, Deserializer};

/// A resource by name and version.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "Lean", bound = "")]
pub(crate) struct Seen<K = RaftCluster>(ObjectMeta, PhantomData<K>);

#[derive(Deserialize)]
struct Lean {
    #[serde(deserialize_with = "lean_metadata")]
    metadata: ObjectMeta,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct LeanMeta {
    name: Option<String>,
    namespace: Option<String>,
    uid: Option<String>,
    resource_version: Option<String>,
    generation: Option<i64>,
}

/// Parses the fields of the metadata that identify an object and its version, and skips the others.
pub(crate) fn lean_metadata<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ObjectMeta, D::Error> {
    let LeanMeta { name, namespace, uid, resource_version, generation } =
        LeanMeta::deserialize(deserializer)?;
    Ok(ObjectMeta { name, namespace, uid, resource_version, generation, ..ObjectMeta::default() })
}

impl<K> From<Lean> for Seen<K> {
    fn from(lean: Lean) -> Self {
        Self(lean.metadata, PhantomData)
    }
}

impl<K: Resource<DynamicType = ()>> Resource for Seen<K> {
    type DynamicType = ();
    type Scope = K::Scope;

    fn metadata_api() -> bool {
        true
    }

    fn kind(of: &()) -> Cow<'_, str> {
        K::kind(of)
    }

    fn group(of: &()) -> Cow<'_, str> {
        K::group(of)
    }

    fn version(of: &()) -> Cow<'_, str> {
        K::version(of)
    }

    fn plural(of: &()) -> Cow<'_, str> {
        K::plural(of)
    }

    fn meta(&self) -> &ObjectMeta {
        &self.0
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.0
    }
}

/// The resources of one namespace, or of all.
pub(crate) fn api<K>(client: &Client, namespace: Option<&str>) -> Api<K>
where
    K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope>,
    K::DynamicType: Default,
{
    match namespace {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    }
}

#[cfg(test)]
mod tests {
    use kube::ResourceExt as _;
    use kube::core::{ObjectList, WatchEvent};

    use super::*;

    /// An API server's answer for a template that is nested far deeper than serde_json parses.
    fn deep() -> String {
        let depth = 5_000;
        let (open, close) = (r#"{"f:a":"#.repeat(depth), "}".repeat(depth));
        format!(
            r#"{{"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": {{"name": "deep", "namespace": "shop",
            "uid": "u", "resourceVersion": "7", "generation": 2, "managedFields": [{{"manager": "m", "fieldsV1": {open}{{}}{close}}}]}}}}"#
        )
    }

    #[test]
    fn one_that_no_reader_follows_to_its_end_is_seen_all_the_same() {
        let list = format!(
            r#"{{"kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1", "metadata": {{"resourceVersion": "9"}}, "items": [{}]}}"#,
            deep()
        );
        let list: ObjectList<Seen> = serde_json::from_str(&list).unwrap();
        assert_eq!(list.items[0].name_any(), "deep");
        let event = format!(r#"{{"type": "ADDED", "object": {}}}"#, deep());
        let WatchEvent::Added(seen) = serde_json::from_str::<WatchEvent<Seen>>(&event).unwrap() else {
            panic!()
        };
        assert_eq!(
            (seen.namespace().as_deref(), seen.resource_version().as_deref()),
            (Some("shop"), Some("7"))
        );
    }
}
