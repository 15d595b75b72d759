//! `spec.services` and `spec.podDisruptionBudget`, and the labels and annotations that users add to generated objects.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// Settings for the generated Services.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServicesSpec {
    /// The headless Service, if the operator creates it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headless: Option<HeadlessServiceSpec>,
    /// The Service `NAME-client`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<ClientServiceSpec>,
}

/// Settings for the headless Service.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct HeadlessServiceSpec {
    /// Additional labels and annotations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Metadata>,
}

/// Settings for the client Service.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientServiceSpec {
    /// Additional labels and annotations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Metadata>,
    /// The Service type. Clients outside Kubernetes must also be admitted by `spec.access`.
    #[serde(default, rename = "type")]
    pub kind: ServiceType,
}

/// How a Service is exposed.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServiceType {
    /// On an address inside the Kubernetes cluster.
    #[default]
    ClusterIP,
    /// Also on a port of every node.
    NodePort,
    /// Also through a load balancer.
    LoadBalancer,
}

impl ServiceType {
    /// The value of a Service's `spec.type`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::ClusterIP => "ClusterIP",
            Self::NodePort => "NodePort",
            Self::LoadBalancer => "LoadBalancer",
        }
    }
}

/// Additional labels and annotations of a generated object.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// Labels. They replace the operator's `app.kubernetes.io` labels of the same key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "string_map")]
    #[x_kube(validation = Rule::new("self.all(key, !key.startsWith('outrigger.dev/'))")
        .message("keys that begin with outrigger.dev/ are reserved for the operator: choose another prefix")
        .reason(Reason::FieldValueInvalid))]
    pub labels: BTreeMap<String, String>,
    /// Annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "string_map")]
    #[x_kube(validation = Rule::new("self.all(key, !key.startsWith('outrigger.dev/'))")
        .message("keys that begin with outrigger.dev/ are reserved for the operator: choose another prefix")
        .reason(Reason::FieldValueInvalid))]
    pub annotations: BTreeMap<String, String>,
}

impl Metadata {
    /// Adds the labels and annotations to an object's metadata.
    pub fn apply_to(&self, metadata: &mut ObjectMeta) {
        for (own, into) in
            [(&self.labels, &mut metadata.labels), (&self.annotations, &mut metadata.annotations)]
        {
            if !own.is_empty() {
                into.get_or_insert_default().extend(own.clone());
            }
        }
    }
}

/// Settings for the generated PodDisruptionBudget.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct DisruptionBudgetSpec {
    /// Whether the operator creates it. Set it to false if you have your own: a pod with two budgets cannot be evicted.
    #[serde(default = "enabled")]
    pub enabled: bool,
}

fn enabled() -> bool {
    true
}

/// The limit keeps the estimated cost of the CEL rules low.
fn string_map(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "object", "additionalProperties": {"type": "string"}, "maxProperties": 256})
}
