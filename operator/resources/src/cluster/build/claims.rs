//! The StatefulSet's claim templates: first the sidecar's, then the application's.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use super::labels::{self, CLAIM_SPEC_LABEL, CLUSTER_LABEL, TEMPLATE_LABEL};
use super::{Blueprint, pod};
use crate::cluster::claim_metadata::with_keys;
use crate::cluster::validate::WantedVolumes;
use crate::crd::Metadata;
use crate::crd::access::{Requirement, Selector};
use crate::crd::volume_claims::{ClaimResources, ClaimSpec, ClaimTemplate, DataSource, StorageAmount};

pub(super) fn templates(blueprint: Blueprint<'_>) -> Value {
    if let Some(live) = blueprint.claim_templates {
        return json!(live);
    }
    let volumes = &blueprint.wanted.volumes;
    let application = volumes.templates.iter().map(|template| {
        let labels = application_labels(volumes, &template.metadata.name);
        let metadata = metadata(
            &template.metadata.name,
            labels,
            &application_metadata(template),
            application_spec(template),
        );
        claim(&metadata, &json!(template.spec))
    });
    std::iter::once(sidecar(blueprint)).chain(application).collect()
}

fn sidecar(blueprint: Blueprint<'_>) -> Value {
    let wanted = blueprint.wanted;
    let labels = labels::of_claims(blueprint.name(), blueprint.exposure.default_access);
    let mut spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": wanted.storage_size}}});
    if let (Some(class), Value::Object(spec)) = (&wanted.volumes.sidecar_class, &mut spec) {
        spec.insert("storageClassName".to_owned(), json!(class));
    }
    claim(&metadata(pod::DATA, labels, &wanted.storage_metadata, sidecar_spec(&wanted.volumes)), &spec)
}

fn metadata(name: &str, mut labels: BTreeMap<String, String>, own: &Metadata, spec: String) -> ObjectMeta {
    labels.insert(CLAIM_SPEC_LABEL.to_owned(), spec);
    let mut metadata =
        ObjectMeta { name: Some(name.to_owned()), labels: Some(labels), ..ObjectMeta::default() };
    with_keys(own).apply_to(&mut metadata);
    metadata
}

fn claim(metadata: &ObjectMeta, spec: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec})
}

/// The value of [`CLAIM_SPEC_LABEL`] for the sidecar's PVCs.
#[must_use]
pub fn sidecar_spec(volumes: &WantedVolumes) -> String {
    hash(&json!({"storageClassName": volumes.sidecar_class}))
}

/// The value of [`CLAIM_SPEC_LABEL`] for the PVCs of an application's template.
///
/// The fields are named, because a new field with a default would otherwise make every existing PVC differ from its template. Add a new
/// field only if it has another value than its default.
#[must_use]
pub fn application_spec(template: &ClaimTemplate) -> String {
    let ClaimSpec {
        access_modes,
        resources: ClaimResources { requests: _, limits },
        storage_class_name,
        volume_mode,
        volume_attributes_class_name,
        volume_name,
        selector,
        data_source,
        data_source_ref,
    } = &template.spec;
    let limits = limits.as_ref().map(|StorageAmount { storage }| json!({"storage": storage}));
    hash(&without_nulls(json!({
        "accessModes": access_modes,
        "dataSource": data_source.as_ref().map(data_source_fields),
        "dataSourceRef": data_source_ref.as_ref().map(data_source_fields),
        "resources": without_nulls(json!({"limits": limits})),
        "selector": selector.as_ref().map(selector_fields),
        "storageClassName": storage_class_name,
        "volumeAttributesClassName": volume_attributes_class_name,
        "volumeMode": volume_mode,
        "volumeName": volume_name,
    })))
}

fn data_source_fields(DataSource { api_group, kind, name, namespace }: &DataSource) -> Value {
    without_nulls(json!({"apiGroup": api_group, "kind": kind, "name": name, "namespace": namespace}))
}

fn selector_fields(Selector { match_labels, match_expressions }: &Selector) -> Value {
    let expressions = match_expressions.iter().map(|Requirement { key, operator, values }| {
        let values = (!values.is_empty()).then_some(values);
        without_nulls(json!({"key": key, "operator": operator, "values": values}))
    });
    let expressions = (!match_expressions.is_empty()).then(|| Vec::from_iter(expressions));
    let labels = (!match_labels.is_empty()).then_some(match_labels);
    without_nulls(json!({"matchExpressions": expressions, "matchLabels": labels}))
}

fn without_nulls(mut object: Value) -> Value {
    if let Value::Object(fields) = &mut object {
        fields.retain(|_, value| !value.is_null());
    }
    object
}

/// It is stored on PVCs, so it must be the same in every build.
fn hash(spec: &Value) -> String {
    let hash = digest(&SHA256, spec.to_string().as_bytes());
    data_encoding::HEXLOWER.encode(hash.as_ref().split_at(8).0)
}

/// The labels by which the operator finds the PVCs of an application's template.
#[must_use]
pub fn application_labels(volumes: &WantedVolumes, template: &str) -> BTreeMap<String, String> {
    let labels = [(CLUSTER_LABEL, volumes.cluster.as_str()), (TEMPLATE_LABEL, template)];
    labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

/// The user's labels and annotations in an application's template.
#[must_use]
pub fn application_metadata(template: &ClaimTemplate) -> Metadata {
    let unreserved = |given: &Option<BTreeMap<String, String>>| {
        let mut given = given.clone().unwrap_or_default();
        given.retain(|key, _| !key.starts_with("outrigger.dev/"));
        given
    };
    Metadata {
        labels: unreserved(&template.metadata.labels),
        annotations: unreserved(&template.metadata.annotations),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The releases hashed the spec's JSON with sorted keys and without the requested size. Never edit the hashes to make the test pass.
    #[test]
    fn the_hash_of_an_application_template_is_that_of_the_releases() {
        let minimal =
            json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        let complete = json!({
            "accessModes": ["ReadWriteOncePod"], "resources": {"requests": {"storage": "1Gi"}, "limits": {"storage": "2Gi"}},
            "storageClassName": "fast", "volumeMode": "Block", "volumeAttributesClassName": "gold", "volumeName": "pv",
            "selector": {
                "matchLabels": {"a": "b"},
                "matchExpressions": [{"key": "c", "operator": "Exists"}, {"key": "d", "operator": "In", "values": ["e"]}],
            },
            "dataSource": {"kind": "PersistentVolumeClaim", "name": "old"},
            "dataSourceRef": {"apiGroup": "example.test", "kind": "Seed", "name": "seed", "namespace": "shop"},
        });
        for (spec, expected) in [(minimal, "ad16d2090069ab50"), (complete, "c8abbcce035388e8")] {
            let template =
                serde_json::from_value(json!({"metadata": {"name": "data"}, "spec": spec})).unwrap();
            assert_eq!(application_spec(&template), expected);
        }
    }
}
