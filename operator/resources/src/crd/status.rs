//! What the operator writes: `status` of a `RaftCluster`.
//!
//! Members have buckets (`lag: Small`), not counters: a counter would change all the time, so that each put of a user's would cause a write
//! to the API server. Ids are 16 hexadecimal digits, because JSON numbers lose integers above 2^53.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use std::collections::BTreeMap;
use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::application::{ApplicationVersionStatus, VersionRange};
use super::backup::BackupSummary;
use super::bootstrap::{RestoredStatus, SnapshotStatus};
use super::leader_service::LeaderServiceStatus;
use super::meta_schema::{ConditionSchema, TimeSchema};
use super::recovery::RecoveryStatus;
use super::singleton::SingletonStatus;

/// Most recently observed state of the cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RaftClusterStatus {
    /// The generation of the spec that this status describes; -1 before an operator has seen the resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The cluster's ID. Only `kubectl outrigger recover` changes it.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The bootstrap state, which decides which member bootstraps the cluster. Changed only by compare-and-set.
    #[serde(default)]
    pub founding: FoundingStatus,
    /// The release of the operator that manages this cluster, as NAMESPACE/LEASE. Others ignore the cluster while it is alive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<String>,
    /// A summary for display; automation should use conditions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = super::meta_schema::keep_field_description)]
    pub phase: Option<Phase>,
    /// The voters' pods that exist, without the arbiter.
    #[serde(default)]
    pub replicas: i32,
    /// Voters that are caught up and serve, including the arbiter.
    #[serde(default)]
    pub ready_replicas: i32,
    /// Members whose application is up to date; absent without `spec.application`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_applications: Option<i32>,
    /// The version of the application's state machine; absent unless the application declares versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application_version: Option<ApplicationVersionStatus>,
    /// Members that vote.
    #[serde(default)]
    pub voters: i32,
    /// Members that do not vote.
    #[serde(default)]
    pub learners: i32,
    /// Learners of `spec.learners` that are in sync with the leader. Absent without any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_learners: Option<i32>,
    /// How many voters have to agree.
    #[serde(default)]
    pub quorum: i32,
    /// How many voters may be lost before writes stop; those that are not in sync with the leader count as lost.
    /// With a singleton, it is at most the number of standbys.
    #[serde(default)]
    pub fault_tolerance: i32,
    /// The pods' labels, for the scale subresource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// The size that the volumes have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub provisioned_storage: Option<String>,
    /// For each of `spec.volumeClaimTemplates` that has volumes, the size in bytes below which it cannot be set.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub provisioned_claim_bytes: BTreeMap<String, i64>,
    /// The sidecar version that the members run; several during a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The feature level, which determines what the raft log may contain. It rises some time after all members run a version that understands more; from then on older
    /// versions no longer start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<i32>,
    /// The current leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<LeaderStatus>,
    /// The Service of `spec.leaderService`, and the pod that it selects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_service: Option<LeaderServiceStatus>,
    /// The program of `spec.singleton`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub singleton: Option<SingletonStatus>,
    /// Every pod, as a member.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub members: Vec<MemberStatus>,
    /// While it is hibernated: how many pods ran before, all of which come back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hibernated_pods: Option<i32>,
    /// The same for the arbiter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hibernated_arbiters: Option<i32>,
    /// When the pods were started after hibernation. Removed once there is a leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub waking_since: Option<Time>,
    /// False once all pods have been ready together. Otherwise true once exactly one pod has been ready for a minute outside a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_active_standby: Option<bool>,
    /// The rolling update that has begun and is not complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutStatus>,
    /// The newest backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSummary>,
    /// The snapshot that is being restored, until the bootstrap completes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restoring: Option<SnapshotStatus>,
    /// The snapshot that the cluster was restored from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<RestoredStatus>,
    /// The current or last run of `kubectl outrigger recover`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryStatus>,
    /// The operation in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<OperationStatus>,
    /// How often the operator has begun to delete a pod, PVC or StatefulSet. Written before each deletion, so that a concurrent operator gets a conflict.
    #[serde(default)]
    pub disruptions: i64,
    /// The cluster's conditions, for `kubectl wait` and other automation.
    #[serde(default)]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    #[schemars(with = "Vec<ConditionSchema>")]
    pub conditions: Vec<Condition>,
}

impl RaftClusterStatus {
    /// The size of the volumes, if it exceeds `size`, as after a `helm rollback`. A new member needs it too, because the data may have grown.
    #[must_use]
    pub fn storage_above(&self, size: &str) -> Option<&str> {
        use super::quantity::bytes;
        self.provisioned_storage.as_deref().filter(|provisioned| bytes(provisioned) > bytes(size))
    }
}

/// The founding register. Which fields are set follows from `state`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct FoundingStatus {
    /// The stage of the bootstrap.
    #[serde(default)]
    pub state: FoundingState,
    /// The ID of the cluster that is being bootstrapped, is committed, or is being abandoned.
    #[serde(default, rename = "clusterID", skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The pod of the bootstrap member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founder: Option<String>,
    /// The member ID on the bootstrap member's volume.
    #[serde(default, rename = "founderMemberID", skip_serializing_if = "Option::is_none")]
    pub founder_member_id: Option<String>,
    /// The number of initial voters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<i32>,
    /// How many of them are arbiters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arbiters: Option<i32>,
    /// The SHA-256 of the snapshot to restore, as 64 hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staged_sha256: Option<String>,
}

/// The stage of the bootstrap.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FoundingState {
    /// Nothing was permitted yet.
    #[default]
    None,
    /// The cluster begins with a snapshot, which is brought to the founder; nothing was permitted yet.
    Staging,
    /// One named disk may found one named cluster.
    Permitted,
    /// One named disk may found one named cluster, with the snapshot that it was given.
    Restoring,
    /// The founder's disk was lost before the cluster was formed; every disk forgets it.
    Abandoning,
    /// Likewise, and the next cluster begins with the snapshot, too.
    AbandoningRestore,
    /// The cluster exists; only a recovery replaces it.
    Latched,
}

/// A summary for display; automation should use conditions.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// No cluster yet.
    Founding,
    /// All members serve, and the application is ready in at least one pod.
    Healthy,
    /// Something is being changed.
    Reconciling,
    /// Something is wrong that only a person, or an edit, can mend: the condition `Stalled` says what. What is there goes on.
    Stalled,
    /// It refuses writes that grow the state: space is short, or an alarm stands. The condition `Available` says what to do.
    ReadOnly,
    /// It serves, but tolerates fewer failures than it should, or the application is not ready in any pod.
    Degraded,
    /// A quorum answers, and nobody leads yet.
    Electing,
    /// Too few voters answer.
    QuorumLost,
    /// `kubectl outrigger recover` is replacing the cluster.
    Recovering,
    /// `spec.paused` is set.
    Paused,
    /// `spec.hibernated` is set: no pods run, and the volumes stay.
    Hibernated,
}

/// The current leader.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct LeaderStatus {
    /// The pod.
    pub name: String,
    /// The member.
    pub id: String,
    /// Its term.
    pub term: i64,
    /// When this member became the leader in this term.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub since: Option<Time>,
}

/// One pod, as a member.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// The pod.
    pub name: String,
    /// The member ID; absent until the sidecar has responded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The member's raft role.
    pub role: MemberRole,
    /// The member's health.
    pub health: Health,
    /// How far it is behind the leader, as a category.
    pub lag: Lag,
    /// The status of the application's state machine; absent without `spec.application`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = super::meta_schema::keep_field_description)]
    pub application: Option<ApplicationState>,
    /// The application versions that the connected or refused replica supports; absent unless the application declares versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub supported_versions: Option<VersionRange>,
    /// The sidecar's version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// What the member is waiting for, or its error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The status of the application's state machine.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplicationState {
    /// It has applied what it should have.
    Live,
    /// It gets commands that others have had for long, or the saved state.
    CatchingUp,
    /// Nobody saves the state, and commands will be refused.
    NotSaved,
    /// None is connected.
    Absent,
    /// It does not answer.
    Hung,
    /// It ends over the same command, again and again.
    Crashing,
    /// It is refused, because it does not support the application version that it would need.
    UnsupportedVersion,
}

impl fmt::Display for ApplicationState {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, out)
    }
}

/// What a member is to the cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberRole {
    /// It leads.
    Leader,
    /// It votes and follows.
    Follower,
    /// It asks for votes.
    Candidate,
    /// It does not vote.
    Learner,
    /// It is no member (yet, or any more).
    None,
    /// It did not answer.
    Unknown,
}

/// Whether a member is well.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// Caught up and serving.
    Ready,
    /// Caught up and serving, and told never to lead again in this run.
    Draining,
    /// Up, and waiting to be let in.
    Waiting,
    /// A member that is still catching up, or not formed yet.
    CatchingUp,
    /// A member that answers, but that the leader does not hear from, or whose log it cannot match or bring forward.
    OutOfStep,
    /// It did not answer.
    Silent,
    /// It halted on a fault that needs its volume replaced.
    Faulted,
    /// Removed from the cluster, parked.
    Removed,
}

/// How far a member is behind the leader's commit, in steps.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lag {
    /// At most 1,024 entries.
    None,
    /// At most 4,096 entries.
    Small,
    /// More.
    Large,
    /// Nobody can tell.
    Unknown,
}

/// The operation in progress.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct OperationStatus {
    /// Its kind.
    #[serde(rename = "type")]
    pub kind: OperationType,
    /// The affected member, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// The step, or what is waited for.
    pub step: String,
    /// When it began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub started_at: Option<Time>,
}

/// The progress of a rolling update.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RolloutStatus {
    /// Pods that still run an older template.
    pub outdated_pods: i32,
    /// When that number last changed. Absent while the update is paused, queued or manual.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub last_progress_time: Option<Time>,
}

/// Kinds of operations.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationType {
    /// A cluster comes into being.
    Found,
    /// A cluster that was never formed is forgotten.
    Abandon,
    /// Voters are added.
    ScaleUp,
    /// Voters are removed.
    ScaleDown,
    /// A member's volume is replaced.
    Repair,
    /// The cluster is replaced by a new one under the same name.
    Recover,
    /// Members are restarted with another configuration.
    Update,
}
