//! `status.singleton.inputs`: the Secrets, ConfigMaps and images with which a singleton's pods have started.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::meta_schema::TimeSchema;

/// What the pods get from outside `spec.template`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct InputsStatus {
    /// The pods that have started before one of these changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outdated_pods: Vec<OutdatedPod>,
    /// The last known `resourceVersion` of each Secret and ConfigMap that the pods use. It is empty for one that was deleted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub resource_versions: BTreeMap<String, String>,
    /// The digests that the nodes have reported for each tag since they last agreed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub image_digests: BTreeMap<String, Vec<String>>,
    /// A tag for which pods that are not outdated have different images, and those pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_conflict: Option<String>,
}

/// A pod that has started with an older Secret, ConfigMap or image than a new pod would get.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct OutdatedPod {
    /// Its name.
    pub name: String,
    /// Its UID.
    pub uid: String,
    /// What has changed, such as `Secret/wiki`, or an image's tag.
    pub changed: Vec<String>,
    /// When the operator noticed the first change.
    #[schemars(with = "TimeSchema")]
    pub since: Time,
    /// The token of the run that it may finish.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<i64>,
    /// The program has run in a newer pod since then, so this one never takes over again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub superseded: bool,
    /// What happens to it.
    pub message: String,
}
