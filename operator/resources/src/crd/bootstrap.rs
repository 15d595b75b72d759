//! `spec.bootstrap`: what a new cluster begins with.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup::{AzureTarget, BackupTarget, ClaimTarget, GcsTarget, S3Target};
use super::meta_schema::TimeSchema;
use super::restore::RestoreUsers;

/// What a new cluster begins with. It does nothing once the cluster exists.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapSpec {
    /// The snapshot to restore.
    pub restore_from: RestoreSource,
}

impl BootstrapSpec {
    /// Whether the cluster may start without a snapshot if there is none.
    #[must_use]
    pub fn is_optional(&self) -> bool {
        self.restore_from.from.as_ref().is_some_and(|from| from.start_empty_if_none == Some(true))
    }
}

/// A snapshot: one of `backup`, `from` and `upload`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("(has(self.backup) ? 1 : 0) + (has(self.from) ? 1 : 0) + (self.upload ? 1 : 0) == 1")
        .message("must have one of backup, from and upload: true")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!has(self.users) || !self.upload")
        .message("an uploaded file has its own users: remove users, and pass --users to `outrigger backup fetch`")
        .reason(Reason::FieldValueInvalid)
)]
pub struct RestoreSource {
    /// A RaftBackup of this namespace that is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 55))]
    pub backup: Option<String>,
    /// Any snapshot file of etcd, wherever it is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<SnapshotLocation>,
    /// If true, the cluster waits for a snapshot from `kubectl outrigger upload`.
    #[serde(default)]
    pub upload: bool,
    /// How many revisions to add to the snapshot's revision. Absent: the cluster starts at the current Unix time in microseconds,
    /// which is above the revisions of earlier clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_099_511_627_776_i64))]
    pub revision_bump: Option<i64>,
    /// A Secret whose key `identity` has the private key of an encrypted backup. Defaults to spec.backup.encryption.identitySecret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub identity_secret: Option<String>,
    /// Cluster IDs whose data is given up. A restore stalls if the cluster's own backup folder has another ID with newer data from the same source.
    #[serde(default, rename = "discardClusterIDs", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 16), regex(pattern = "^[0-9a-f]{16}$")))]
    pub discard_cluster_ids: Vec<String>,
    /// Required if users or roles have changed since the restored point. `Latest` keeps those of the newest data in the store. `Restored` goes back to those of the point, with any password that was revoked since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = super::meta_schema::keep_field_description)]
    pub users: Option<RestoreUsers>,
}

/// A snapshot file, wherever it is stored.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("[has(self.s3), has(self.persistentVolumeClaim), has(self.azure), has(self.gcs)].exists_one(given, given)")
        .message("must have one of s3, azure, gcs and persistentVolumeClaim")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("has(self.key) != has(self.latest)")
        .message("must have one of key and latest")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!(has(self.toTime) || has(self.toRevision)) || (has(self.latest) && has(self.toTime) != has(self.toRevision))")
        .message("toTime and toRevision require latest, and exclude each other")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!has(self.beforeCommand) || (has(self.latest) && !has(self.toTime) && !has(self.toRevision) && !(has(self.allowPartial) && self.allowPartial))")
        .message("beforeCommand requires latest, and excludes toTime, toRevision and allowPartial")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!has(self.startEmptyIfNone) || !self.startEmptyIfNone || has(self.latest)")
        .message("startEmptyIfNone requires latest")
        .reason(Reason::FieldValueInvalid)
)]
pub struct SnapshotLocation {
    /// In a bucket of S3 or an S3-compatible server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Target>,
    /// A container of Azure Blob Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<AzureTarget>,
    /// A bucket of Google Cloud Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<GcsTarget>,
    /// On a PVC in this namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persistent_volume_claim: Option<ClaimTarget>,
    /// The file's full name there, as `kubectl get rbk -o wide` shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 700))]
    pub key: Option<String>,
    /// Instead of `key`, the prefix of a cluster's backups, such as `prod/shop/orders`: the newest state is restored, including the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 700))]
    pub latest: Option<String>,
    /// With `latest`: replay the archive up to this time, such as `2026-11-29T12:00:00Z`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub to_time: Option<String>,
    /// With `latest`: replay the archive up to and including this revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub to_revision: Option<i64>,
    /// With `latest`: replay the archive up to just before this command of the state machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub before_command: Option<i64>,
    /// With `latest`: if the archive does not reach the point, restore the last reachable one and lose the writes after it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_partial: bool,
    /// With `latest`: start empty if the store responds that there is no backup. An error never starts an empty cluster. A source with this
    /// field can be added to a running cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_empty_if_none: Option<bool>,
    /// The ServiceAccount of the restore pod, for workload identity instead of an access key. Defaults to the namespace's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub service_account_name: Option<String>,
}

impl SnapshotLocation {
    /// Where the file is stored.
    #[must_use]
    pub fn target(&self) -> BackupTarget {
        BackupTarget {
            s3: self.s3.clone(),
            azure: self.azure.clone(),
            gcs: self.gcs.clone(),
            persistent_volume_claim: self.persistent_volume_claim.clone(),
        }
    }
}

/// The snapshot that a cluster began with.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RestoredStatus {
    /// The file's SHA-256, in hexadecimal digits.
    pub sha256: String,
    /// When the cluster was bootstrapped from it.
    #[schemars(with = "TimeSchema")]
    pub at: Time,
    /// The file and its contents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<SnapshotStatus>,
}

/// A snapshot file and its contents.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotStatus {
    /// The file's name in the store, or a description of its source.
    pub file: String,
    /// When the snapshot was taken. Absent for uploads and for snapshots of etcd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub taken_at: Option<Time>,
    /// The number of keys.
    pub keys: i64,
    /// The newest revision.
    pub revision: i64,
    /// How many of its keys `spec.onRestore` excluded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub excluded_keys: Option<i64>,
    /// Which cluster ID `latest` has selected, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub choice: Option<String>,
}

impl fmt::Display for RestoredStatus {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(SnapshotStatus { file, taken_at, keys, revision, excluded_keys, choice }) = &self.snapshot
        else {
            return write!(out, "the snapshot with SHA-256 {}", self.sha256);
        };
        let taken = taken_at.as_ref().map_or_else(|| "an unknown time".to_owned(), |time| time.0.to_string());
        let excluded = excluded_keys.map(|keys| format!(" ({keys} excluded)")).unwrap_or_default();
        write!(
            out,
            "{file}, taken at {taken}: {keys} keys{excluded} at revision {revision}, SHA-256 {}",
            self.sha256
        )?;
        choice.iter().try_for_each(|choice| write!(out, "; it {choice}"))
    }
}
