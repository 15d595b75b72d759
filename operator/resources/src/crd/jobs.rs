//! `spec.jobs`: settings for the backup and restore Jobs, and the archiver.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::quantity;

/// Settings for the backup and restore Jobs, and the archiver.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct JobsSpec {
    /// Additional labels of the Jobs and their pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("!('outrigger.dev/cluster' in self) && !('outrigger.dev/job-of' in self)")
        .message("must not contain outrigger.dev/cluster or outrigger.dev/job-of: the operator selects pods by them")
        .reason(Reason::FieldValueInvalid))]
    pub labels: Option<BTreeMap<String, String>>,
    /// Annotations of the pods. If absent, they inherit those of `spec.template` that apply to a Job. Set `{}` to inherit none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub annotations: Option<BTreeMap<String, String>>,
    /// Requests and limits of the container. They replace the defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<JobResources>,
    /// Additional environment variables of the container, such as `HTTPS_PROXY`. They cannot override the operator's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub env: Vec<JobEnvVar>,
    /// The user ID of the container. Defaults to 65532.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub run_as_user: Option<i32>,
    /// The `fsGroup` of the pods. Defaults to 65532.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub fs_group: Option<i32>,
}

/// Requests and limits, as in a container.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct JobResources {
    /// Quantities by resource name, such as `cpu`, `memory` and `ephemeral-storage`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "quantity::map_schema")]
    pub requests: BTreeMap<String, Value>,
    /// Quantities by resource name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "quantity::map_schema")]
    pub limits: BTreeMap<String, Value>,
}

/// An environment variable, as in a container.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct JobEnvVar {
    /// The variable's name.
    pub name: String,
    /// Its value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The source of its value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_from: Option<JobEnvSource>,
}

/// The source of an environment variable.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct JobEnvSource {
    /// A key of a Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_key_ref: Option<KeyRef>,
    /// A key of a ConfigMap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map_key_ref: Option<KeyRef>,
}

/// A key of a Secret or ConfigMap.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct KeyRef {
    /// The object's name.
    pub name: String,
    /// The key.
    pub key: String,
    /// Whether the object or the key may be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub optional: Option<bool>,
}
