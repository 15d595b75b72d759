//! `spec.arbiter`: a voter without the application.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use kube::KubeSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{SidecarResources, quantity};

/// A voter that stores the data and runs only the sidecar.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[x_kube(validation = Rule::new(format!("!has(self.resources) || !has(self.resources.limits) || !has(self.resources.limits.memory) || {}", quantity::rule_at_least("self.resources.limits.memory", &[], outrigger_settings::memory::MIN_LIMIT_BYTES)))
    .message("spec.arbiter.resources.limits.memory must be at least 128Mi: the sidecar needs that much under load")
    .field_path(".resources.limits.memory")
    .reason(Reason::FieldValueInvalid))]
#[serde(rename_all = "camelCase")]
pub struct ArbiterSpec {
    /// A pod template without containers, for labels, annotations and placement. From `spec.template`, the arbiter inherits only
    /// `serviceAccountName`, `imagePullSecrets`, `securityContext`, `priorityClassName`, `dnsPolicy` and `dnsConfig`.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    #[schemars(schema_with = "super::meta_schema::schemaless_object")]
    pub template: Value,
    /// Requests and limits. Defaults to `spec.sidecar.resources`. The arbiter needs as much memory as the other sidecars.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<SidecarResources>,
    /// The StorageClass of its volume. Defaults to `spec.storage.storageClassName`. Naming another class replaces the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,
}
