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
use crate::crd::volume_claims::ClaimTemplate;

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
    let mut labels = labels::of_claims(blueprint.name(), blueprint.exposure.default_access);
    labels.extend(blueprint.defaults.labels());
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
#[must_use]
pub fn application_spec(template: &ClaimTemplate) -> String {
    let mut spec = json!(template.spec);
    if let Some(Value::Object(resources)) = spec.get_mut("resources") {
        resources.remove("requests");
    }
    hash(&spec)
}

/// It is stored on PVCs, so it must be the same in every build.
fn hash(spec: &Value) -> String {
    let hash = digest(&SHA256, spec.to_string().as_bytes());
    hash.as_ref().iter().take(8).map(|byte| format!("{byte:02x}")).collect()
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
