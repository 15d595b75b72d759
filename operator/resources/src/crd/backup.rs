//! Backups: where a cluster's go and when (`spec.backup`), and the `RaftBackup` resource, one backup each.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::archive::{ArchiveSummary, ContinuousSpec, EncryptionSpec, VerificationSummary};
use super::meta_schema::{ConditionSchema, TimeSchema};
pub use super::store::{AzureTarget, BackupTarget, ClaimTarget, GcsTarget, S3Target};

/// The annotation by which a person confirms that a cluster replaces the others that back up under its name.
///
/// Its value is the cluster's ID, so a copy of the manifest in a drill has no effect.
pub const TAKE_OVER_ANNOTATION: &str = "outrigger.dev/take-over-backups";

/// Where a cluster's backups go, when they are made, and how many are kept.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BackupSpec {
    /// The backup destination.
    pub to: BackupTarget,
    /// When backups run, in the syntax of a CronJob, such as `0 */6 * * *` or `@daily`. If absent, only a RaftBackup starts one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new(r"self.matches('^\\s*(\\S+(\\s+\\S+){4}|@(yearly|annually|monthly|weekly|daily|midnight|hourly|every +\\S+))\\s*$')")
        .message("must have five fields (minute, hour, day of the month, month, day of the week), such as \"0 */6 * * *\", or be a macro such as @daily; a time zone goes in timeZone")
        .reason(Reason::FieldValueInvalid))]
    pub schedule: Option<String>,
    /// The time zone of the schedule, such as `Europe/Berlin`. Defaults to UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub time_zone: Option<String>,
    /// While true, no scheduled backup or verification starts. Continuous backup continues.
    #[serde(default)]
    pub suspend: bool,
    /// Retention of scheduled backups.
    #[serde(default)]
    pub keep: KeepSpec,
    /// Archives every commit, for point-in-time restores. `{}` turns it on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continuous: Option<ContinuousSpec>,
    /// Encrypts new backups and the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<EncryptionSpec>,
    /// When a Job test-restores the newest backup and the archive, in the syntax and time zone of `schedule`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub verify_schedule: Option<String>,
    /// The ServiceAccount of the backup pods, for workload identity instead of an access key. Defaults to the namespace's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub service_account_name: Option<String>,
}

/// Which of the schedule's files are kept: those that either field names. The newest always stays, and so does every backup that was asked for.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct KeepSpec {
    /// Keep this many of the newest backups.
    #[serde(default = "default_last")]
    #[schemars(range(min = 1, max = 10_000))]
    pub last: i32,
    /// Keep all backups that are at most this many days old.
    #[serde(default)]
    #[schemars(range(min = 0, max = 36_500))]
    pub days: i32,
    /// Also delete the scheduled backups of a cluster ID that a restore or a recovery has replaced, once it has stored nothing for `days`, or
    /// else for a week. By default they stay.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prune_replaced_clusters: bool,
}

impl Default for KeepSpec {
    fn default() -> Self {
        Self { last: default_last(), days: 0, prune_replaced_clusters: false }
    }
}

/// One backup of a cluster: created manually or by the schedule.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[kube(
    group = "outrigger.dev",
    version = "v1alpha1",
    kind = "RaftBackup",
    plural = "raftbackups",
    singular = "raftbackup",
    shortname = "rbk",
    namespaced,
    cel,
    doc = "One backup of a RaftCluster: all keys as a snapshot file of etcd, stored where the cluster's spec.backup.to says.",
    status = "RaftBackupStatus",
    derive = "PartialEq",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster", description = "The RaftCluster"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase", description = "The phase of the backup"),
    printcolumn(name = "Completed", type_ = "date", json_path = ".status.completedAt", description = "When it completed or failed"),
    printcolumn(name = "Keys", type_ = "integer", json_path = ".status.keys", description = "Keys in the file"),
    printcolumn(name = "Bytes", type_ = "integer", json_path = ".status.bytes", description = "The file's length"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message", description = "What it waits for, or why it failed", priority = 1),
    printcolumn(name = "Key", type_ = "string", json_path = ".status.key", description = "The file's name in the backup storage", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.size() <= 55 && !self.metadata.name.contains('.')")
        .message("metadata.name must be at most 55 characters and contain no dot: the Job's name is derived from it")
        .reason(Reason::FieldValueInvalid)
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self == oldSelf")
        .message("a backup is made once: create another RaftBackup")
        .reason(Reason::FieldValueForbidden)
)]
pub struct RaftBackupSpec {
    /// The RaftCluster, in the same namespace. Its spec.backup.to says where the file goes.
    #[schemars(length(max = 40))]
    pub cluster: String,
    /// Whether a quorum must confirm that the backup has the latest writes.
    #[serde(default)]
    pub quorum: BackupQuorum,
}

/// Whether a quorum must confirm that the backup has the latest writes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BackupQuorum {
    /// The file has everything that was acknowledged before. Without a quorum the backup fails.
    #[default]
    Required,
    /// The file has what one member has, which may lack the newest writes.
    NotRequired,
}

/// Most recently observed state of the backup.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RaftBackupStatus {
    /// The phase of the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = super::meta_schema::keep_field_description)]
    pub phase: Option<BackupPhase>,
    /// What it waits for, or why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Why a restore of `latest` would not have returned this backup when it was taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_problem: Option<String>,
    /// The ID of the cluster that was backed up.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Where the file is: spec.backup.to of the cluster, as it was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<BackupTarget>,
    /// The ServiceAccount used to access the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_account_name: Option<String>,
    /// The file's name there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The revision up to which the file has all keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Keys in the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<i64>,
    /// The file's size in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,
    /// The file's SHA-256, in hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sha256: Option<String>,
    /// The member that the keys were read from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// When its Job was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub started_at: Option<Time>,
    /// When it completed or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub completed_at: Option<Time>,
    /// `Complete` and `Failed`, for `kubectl wait`.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[schemars(with = "Vec<ConditionSchema>")]
    pub conditions: Vec<Condition>,
}

/// The phase of a backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupPhase {
    /// No pod is running for it. The message says why if it is blocked.
    Pending,
    /// The pod of its Job is running.
    Running,
    /// The file is stored, was read back and can be restored.
    Complete,
    /// There is no file: the message says why. It is not tried again.
    Failed,
}

impl BackupPhase {
    /// Whether nothing changes any more.
    #[must_use]
    pub fn is_final(self) -> bool {
        matches!(self, Self::Complete | Self::Failed)
    }
}

/// What a RaftCluster's status says of its backups.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BackupSummary {
    /// The last scheduled time that was handled; initially, when the schedule was first observed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub last_scheduled: Option<Time>,
    /// The UID of the RaftBackup that was created for that time. A recreated one has another UID and does not run.
    #[serde(default, rename = "lastScheduledUID", skip_serializing_if = "Option::is_none")]
    pub last_scheduled_uid: Option<String>,
    /// The newest RaftBackup that is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// When the last successful backup completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub last_success: Option<Time>,
    /// Its file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The revision up to which the file has all keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// The file's size in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,
    /// Its warnings, for example about files of another cluster with this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// Why a restore of `latest` would not have returned this backup when it was taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_problem: Option<String>,
    /// When a backup last failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub last_failure: Option<Time>,
    /// Why that backup failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The state of `spec.backup.continuous`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveSummary>,
    /// The last run of `spec.backup.verifySchedule`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<VerificationSummary>,
    /// The current `kubectl outrigger recover --dry-run`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<super::recovery::DryRunStatus>,
}

fn default_last() -> i32 {
    14
}
