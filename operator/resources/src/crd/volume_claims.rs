//! `spec.volumeClaimTemplates` and `spec.persistentVolumeClaimRetentionPolicy`: the application's volumes, as in a StatefulSet.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

pub(super) mod rules;

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::Selector;
use super::quantity;

/// The most templates of one cluster. The API server's limit on the estimated cost of CEL rules allows little more.
pub const MAX_TEMPLATES: u32 = 10;

/// A PVC that each pod gets for the application, named TEMPLATE-POD.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ClaimTemplate {
    /// Ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_version: Option<String>,
    /// Ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// The volume's name, and the PVCs' labels and annotations.
    pub metadata: ClaimMetadata,
    /// The PVCs' spec.
    pub spec: ClaimSpec,
    /// Ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<ClaimStatus>,
}

/// The volume's name, and the PVCs' labels and annotations.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ClaimMetadata {
    /// The name that `volumeMounts` refer to.
    #[schemars(length(max = 63))]
    #[x_kube(
        validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')")
            .message("must be lower-case letters, digits and '-', such as data")
            .reason(Reason::FieldValueInvalid),
        validation = Rule::new("self != 'outrigger' && !self.startsWith('outrigger-')")
            .message("must not be outrigger or begin with outrigger-, which is reserved for the sidecar's volumes: choose another name")
            .reason(Reason::FieldValueInvalid)
    )]
    pub name: String,
    /// Labels of the PVCs, also of existing ones. Keys that begin with `outrigger.dev/` are ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels: Option<BTreeMap<String, String>>,
    /// Annotations of the PVCs, also of existing ones. Keys that begin with `outrigger.dev/` are ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub annotations: Option<BTreeMap<String, String>>,
    /// Ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creation_timestamp: Option<String>,
}

/// The spec of a PVC.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ClaimSpec {
    /// How the volume can be mounted, such as `ReadWriteOnce`.
    #[schemars(length(min = 1, max = 4))]
    pub access_modes: Vec<AccessMode>,
    /// The volume's size. It can grow, but not shrink.
    pub resources: ClaimResources,
    /// The StorageClass; the default class when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,
    /// Whether the volume has a file system or is a block device.
    #[serde(default)]
    pub volume_mode: VolumeMode,
    /// The VolumeAttributesClass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub volume_attributes_class_name: Option<String>,
    /// The PersistentVolume to bind, which only one pod can get.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub volume_name: Option<String>,
    /// Selects the PersistentVolumes that can be bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<Selector>,
    /// The VolumeSnapshot or PVC that a new volume is filled from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_source: Option<DataSource>,
    /// The object that a volume populator fills a new volume from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_source_ref: Option<DataSource>,
}

/// How a volume can be mounted.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessMode {
    /// Writable on one node.
    ReadWriteOnce,
    /// Writable in one pod.
    ReadWriteOncePod,
    /// Writable on many nodes.
    ReadWriteMany,
    /// Readable on many nodes.
    ReadOnlyMany,
}

/// How a container sees a volume.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VolumeMode {
    /// As a directory.
    #[default]
    Filesystem,
    /// As a block device.
    Block,
}

/// The size of a volume.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct ClaimResources {
    /// The smallest acceptable size.
    pub requests: StorageAmount,
    /// The largest acceptable size of a new volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<StorageAmount>,
}

/// An amount of storage.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct StorageAmount {
    /// A quantity, such as `10Gi`.
    #[serde(deserialize_with = "quantity::text")]
    #[schemars(schema_with = "quantity::schema")]
    #[x_kube(validation = Rule::new(quantity::is_valid("self"))
        .message("must be a quantity, such as 10Gi")
        .reason(Reason::FieldValueInvalid))]
    pub storage: String,
}

/// The object that a new volume is filled from.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DataSource {
    /// Its API group; the core group when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_group: Option<String>,
    /// Its kind.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// Its namespace, in `dataSourceRef` only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
}

/// The status that `kubectl get statefulset` prints in each template.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct ClaimStatus {
    /// Ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
}

/// When the application's PVCs are deleted.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RetentionPolicy {
    /// When the RaftCluster is deleted. Defaults to `spec.deletionPolicy`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = super::meta_schema::keep_field_description)]
    pub when_deleted: Option<Retention>,
    /// When a scale-down removes their pod. Hibernation is not a scale-down.
    #[serde(default)]
    pub when_scaled: Retention,
}

/// Whether PVCs are kept.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Retention {
    /// They are kept.
    #[default]
    Retain,
    /// They are deleted.
    Delete,
}
