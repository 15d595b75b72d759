//! `status.recovery`, and the annotation that requests a recovery.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::FoundingStatus;
use super::meta_schema::TimeSchema;
use super::restore::{OnRestore, RestoreUsers};

/// The annotation on a RaftCluster that holds a [`RecoveryRequest`] as JSON.
pub const RECOVER_ANNOTATION: &str = "outrigger.dev/recover";

/// The annotation that requests a dry run: any unique word, a space, and a value of [`RecoveryStatus::backup`].
///
/// The word may end with a comma and a [choice of users](RestoreUsers::word).
pub const DRY_RUN_ANNOTATION: &str = "outrigger.dev/recover-dry-run";

/// The result of `kubectl outrigger recover --dry-run`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DryRunStatus {
    /// The value of the annotation `outrigger.dev/recover-dry-run` that this responds to.
    pub request: String,
    /// Whether the source can be restored. Absent while the Job runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passed: Option<bool>,
    /// What a recovery would restore, or why it would be refused.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// What a person has confirmed in `kubectl outrigger recover`.
///
/// It names the object, the cluster and the attempt, so a copy in Git or in a backup of the namespace has no effect.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RecoveryRequest {
    /// The UID of the RaftCluster.
    pub uid: String,
    /// The cluster to replace.
    #[serde(rename = "clusterID")]
    pub cluster_id: String,
    /// `status.recovery.attempt` plus one.
    pub attempt: i32,
    /// The RaftBackup to start from, or a [`super::archive::RestorePoint`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// Instead of `backup`, the key of a file in `spec.backup.to`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The keys to exclude. Absent: as in the recovery in progress, or else as in `spec.onRestore`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_restore: Option<OnRestore>,
    /// Which users and roles a recovery from a backup has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<RestoreUsers>,
    /// Pods whose data may be lost, and that may be force-deleted.
    #[serde(default)]
    pub lost: Vec<String>,
    /// Cancel the recovery in progress instead.
    #[serde(default)]
    pub cancel: bool,
}

impl RecoveryRequest {
    /// What to start from, in the form of [`RecoveryStatus::backup`].
    #[must_use]
    pub fn source(&self) -> Option<String> {
        let with_slash = |key: &String| if key.contains('/') { key.clone() } else { format!("/{key}") };
        self.file.as_ref().map(with_slash).or_else(|| self.backup.clone())
    }
}

/// The file's key, if a value of [`RecoveryStatus::backup`] names a file. No RaftBackup has a slash in its name.
#[must_use]
pub fn file_key(source: &str) -> Option<&str> {
    source.contains('/').then(|| source.strip_prefix('/').unwrap_or(source))
}

/// The current or last run of `kubectl outrigger recover`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryStatus {
    /// How many requests have been processed.
    pub attempt: i32,
    /// How far the recovery is.
    pub stage: RecoveryStage,
    /// When it last advanced.
    #[schemars(with = "TimeSchema")]
    pub last_transition_time: Time,
    /// What the new cluster starts from, or why there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The cluster that is replaced.
    #[serde(rename = "clusterID")]
    pub cluster_id: String,
    /// The RaftBackup that the new cluster starts from, or with a slash, the key of a file in `spec.backup.to`, or `archive:` and a point of the archive. Absent if it starts from the most up-to-date member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// Pods whose data was given up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<String>,
    /// The keys that the new cluster does not get. Absent if nobody has chosen, which keeps all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_restore: Option<OnRestore>,
    /// Whether the new cluster has the `Latest` users and roles, or the `Restored` ones. Absent if nobody has chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = super::meta_schema::keep_field_description)]
    pub users: Option<RestoreUsers>,
    /// How many pods have their volumes checked.
    pub pods: i32,
    /// How many arbiters have their volumes checked, in addition to `pods`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arbiters: Option<i32>,
    /// The permit to bootstrap the new cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founding: Option<FoundingStatus>,
    /// The highest first revision that any recovery has chosen.
    #[serde(default)]
    pub revision: i64,
    /// Clusters that no new pod runs or joins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retired_clusters: Vec<String>,
    /// The cluster whose data new pods put back, after a canceled recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resumed_cluster: Option<String>,
}

/// How far a recovery is.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryStage {
    /// All pods are being stopped.
    Stopping,
    /// New pods read their volumes without running the old cluster.
    Checking,
    /// One pod bootstraps the new cluster.
    Founding,
    /// The new cluster has replaced the old one.
    Complete,
    /// All pods are being stopped, to start the old cluster again.
    Canceling,
    /// The old cluster was kept.
    Canceled,
    /// The request was refused, and no pod was stopped.
    Refused,
}
