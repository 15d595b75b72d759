//! What a user writes: `spec` of a `RaftCluster`, with its defaults and the CEL rules that an API server and the local
//! runner both enforce.
//!
//! A field is added together with the feature that reads it. Strings that appear in a rule have a `maxLength`: without one, an API server
//! assumes the longest string that a request can hold, and may reject the whole definition for its estimated cost.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use std::fmt;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::AccessSpec;
use super::application::ApplicationSpec;
use super::backup::BackupSpec;
use super::bootstrap::BootstrapSpec;
use super::clients::ClientsSpec;
use super::consensus::ConsensusSpec;
use super::env::SidecarEnvVar;
use super::jobs::JobsSpec;
use super::leader_service::LeaderServiceSpec;
use super::quantity;
use super::security::{AuditSpec, AuthSpec, TlsSpec};
use super::services::{DisruptionBudgetSpec, Metadata, ServicesSpec};
use super::singleton::SingletonSpec;
use super::status::RaftClusterStatus;
use super::volume_claims::{ClaimTemplate, MAX_TEMPLATES, RetentionPolicy, rules};

/// A replicated, quorum-backed sidecar cluster: its size, its pods and how it heals.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "outrigger.dev",
    version = "v1alpha1",
    kind = "RaftCluster",
    plural = "raftclusters",
    singular = "raftcluster",
    shortname = "rcl",
    namespaced,
    cel,
    doc = "A consensus cluster that runs as sidecars of your pods.",
    status = "RaftClusterStatus",
    derive = "PartialEq",
    selectable = ".status.phase",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Voters",
        type_ = "integer",
        json_path = ".status.voters",
        description = "Members that vote"
    ),
    printcolumn(
        name = "Ready",
        type_ = "integer",
        json_path = ".status.readyReplicas",
        description = "Members that are caught up and serve"
    ),
    printcolumn(
        name = "Leader",
        type_ = "string",
        json_path = ".status.leader.name",
        description = "The current leader"
    ),
    printcolumn(
        name = "Phase",
        type_ = "string",
        json_path = ".status.phase",
        description = "A summary for display; automation should use conditions"
    ),
    printcolumn(
        name = "Version",
        type_ = "string",
        json_path = ".status.version",
        description = "The sidecar version that the members run"
    ),
    printcolumn(
        name = "Term",
        type_ = "integer",
        json_path = ".status.leader.term",
        description = "The leader's term",
        priority = 1
    ),
    printcolumn(
        name = "Fault-tolerance",
        type_ = "integer",
        json_path = ".status.faultTolerance",
        description = "Members that may be lost before writes or the singleton stop",
        priority = 1
    ),
    printcolumn(
        name = "Apps",
        type_ = "integer",
        json_path = ".status.readyApplications",
        description = "Members whose application's state machine is up to date",
        priority = 1
    ),
    printcolumn(
        name = "Singleton",
        type_ = "string",
        json_path = ".status.singleton.pod",
        description = "The pod that runs the program of spec.singleton"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.size() <= 40 && !self.metadata.name.contains('.')")
        .message("metadata.name must be at most 40 characters and contain no dot: pod names and labels take the rest of a name's 63 characters")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("has(self.spec.serviceName) ? (has(oldSelf.spec.serviceName) ? self.spec.serviceName == oldSelf.spec.serviceName : self.spec.serviceName == self.metadata.name + '-peers') : (!has(oldSelf.spec.serviceName) || oldSelf.spec.serviceName == self.metadata.name + '-peers')")
        .message("spec.serviceName is immutable: to change it, set spec.deletionPolicy (and persistentVolumeClaimRetentionPolicy.whenDeleted, if present) to Retain, delete the RaftCluster and create it again with the new value; it adopts the retained PVCs")
        .field_path(".spec.serviceName")
        .reason(Reason::FieldValueForbidden),
    validation = Rule::new("!has(self.spec.serviceName) || !(self.spec.serviceName in [self.metadata.name + '-client', self.metadata.name + '-read', self.metadata.name + '-learners'])")
        .message("spec.serviceName must not be NAME-client, NAME-read or NAME-learners, which are generated Services: choose another name, such as NAME-headless")
        .field_path(".spec.serviceName")
        .reason(Reason::FieldValueInvalid),
    validation = rules::only_grows(),
    validation = rules::same_names(),
    validation = rules::unchanged(&["storageClassName"]),
    validation = rules::unchanged(&["accessModes", "volumeMode"]),
    validation = rules::unchanged(&["volumeAttributesClassName", "volumeName", "selector", "dataSource", "dataSourceRef"]),
    validation = Rule::new("!has(oldSelf.status) || !has(oldSelf.status.founding) || !has(oldSelf.status.founding.state) || oldSelf.status.founding.state in ['None', 'Staging'] || (has(self.spec.bootstrap) ? has(oldSelf.spec.bootstrap) && (oldSelf.status.founding.state == 'AbandoningRestore' || self.spec.bootstrap == oldSelf.spec.bootstrap) : !has(oldSelf.spec.bootstrap) || oldSelf.status.founding.state == 'Latched') || (oldSelf.status.founding.state == 'Latched' && has(self.spec.bootstrap) && has(self.spec.bootstrap.restoreFrom.from) && has(self.spec.bootstrap.restoreFrom.from.startEmptyIfNone) && self.spec.bootstrap.restoreFrom.from.startEmptyIfNone)")
        .message("spec.bootstrap is for a new cluster and this one is bootstrapped, or being bootstrapped: create another RaftCluster to restore a snapshot; only a source with startEmptyIfNone can be set on a running cluster")
        .field_path(".spec.bootstrap")
        .reason(Reason::FieldValueForbidden)
)]
#[x_kube(
    validation = Rule::new("self.replicas >= 1 && self.replicas <= 9 && (self.replicas % 2 == 1 || has(self.arbiter))")
        .message("spec.replicas must be 1, 3, 5, 7 or 9: an even number of voters tolerates no more failures than the odd number below it. For 2, 4, 6 or 8, add `arbiter: {}` to the spec")
        .field_path(".replicas")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new(volume_rule(&[]))
        .message("spec.storage.size (4Gi if not given) must be at least 1.25 × spec.consensus.quota + 2Gi, or 4 × spec.consensus.quota + 512Mi if that is less: the values, the WAL and the snapshots share the volume")
        .field_path(".storage.size")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new(format!("!has(self.application) || {}", volume_rule(&[(12.0, "self.application.limit")])))
        .message("spec.storage.size (4Gi if not given) must be at least 12 × spec.application.limit more than the quota needs (1.25 × spec.consensus.quota + 2Gi, or 4 × spec.consensus.quota + 512Mi if that is less): each snapshot has the application's state, too")
        .field_path(".storage.size")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new(format!("!has(self.sidecar.resources) || !has(self.sidecar.resources.limits) || !has(self.sidecar.resources.limits.memory) || {}", quantity::rule_at_least("self.sidecar.resources.limits.memory", &[], outrigger_settings::memory::MIN_LIMIT_BYTES)))
        .message("spec.sidecar.resources.limits.memory must be at least 128Mi: the sidecar needs that much under load")
        .field_path(".sidecar.resources.limits.memory")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!has(self.auth) || !self.auth.enabled || (has(self.tls) && self.tls.mode == 'Required') || (has(self.auth.allowPlaintext) && self.auth.allowPlaintext)")
        .message("spec.auth needs spec.tls with mode Required, so that passwords and tokens are encrypted: add `tls: {}`, or set spec.auth.allowPlaintext")
        .field_path(".auth")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!has(self.leaderService) || has(self.singleton) || (has(self.leaderService.ports) && self.leaderService.ports.size() > 0) || !has(self.access) || !has(self.access.scope) || self.access.scope != 'Pod'")
        .message("spec.leaderService.ports must list your application's ports: the default is the client port, which spec.access.scope Pod closes")
        .field_path(".leaderService.ports")
        .reason(Reason::FieldValueRequired),
    validation = Rule::new("!has(self.singleton) || !has(self.leaderService) || !(has(self.leaderService.key) || has(self.leaderService.election))")
        .message("with spec.singleton, the leader Service follows the pod that runs the program: remove key and election from spec.leaderService")
        .field_path(".leaderService")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("(has(self.singleton) && has(self.singleton.files)) == (has(oldSelf.singleton) && has(oldSelf.singleton.files)) || (self.hibernated && oldSelf.hibernated)")
        .message("spec.singleton.files can be added or removed only while no pod runs, or old and new pods would have different files: set spec.hibernated to true, wait for the phase Hibernated, and then change it")
        .field_path(".singleton")
        .reason(Reason::FieldValueForbidden),
    validation = Rule::new("!has(self.singleton) || !has(self.singleton.files) || !has(oldSelf.singleton) || !has(oldSelf.singleton.files) || (has(self.singleton.files.wholeVolume) && self.singleton.files.wholeVolume) == (has(oldSelf.singleton.files.wholeVolume) && oldSelf.singleton.files.wholeVolume)")
        .message("spec.singleton.files.wholeVolume cannot be changed, because the program would find its files at other paths: export them, and import them into a new RaftCluster")
        .field_path(".singleton")
        .reason(Reason::FieldValueForbidden),
    validation = Rule::new("has(self.auth) || !has(oldSelf.auth) || !oldSelf.auth.enabled")
        .message("spec.auth cannot be removed while it is enabled: set spec.auth.enabled to false, and wait until the condition AuthEnabled is false")
        .field_path(".auth")
        .reason(Reason::FieldValueForbidden)
)]
#[serde(rename_all = "camelCase")]
pub struct RaftClusterSpec {
    /// The number of pods of `template` whose members vote: 1, 3, 5, 7 or 9. With `arbiter`, also 2, 4, 6 or 8.
    #[serde(default = "default_replicas")]
    #[schemars(range(min = 1, max = 9))]
    pub replicas: i32,
    /// Adds a voter that runs only the sidecar, while `replicas` is even. With `arbiter: {}`, two replicas survive the loss of any one pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arbiter: Option<super::ArbiterSpec>,

    /// The number of additional pods whose members do not vote: 0 to 20. They have the same template, and no write waits for them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self >= 0 && self <= 20")
        .message("spec.learners must be 0 to 20, because the leader sends every write to each learner: run further pods as clients of the Service")
        .reason(Reason::FieldValueInvalid))]
    pub learners: Option<i32>,

    /// Stops changes to members, pods and volumes. Status updates, backups, certificate renewal and the revocation of deleted RaftUsers continue.
    #[serde(default)]
    pub paused: bool,

    /// While true no pods run. The volumes stay, and the same members come back with them.
    #[serde(default)]
    pub hibernated: bool,

    /// Whether the PVCs and the client CA are retained or deleted when the RaftCluster is deleted.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,

    /// The pod that the sidecar runs beside: a pod template as in a Deployment. Names that begin with `outrigger-` and the
    /// ports 2379 to 2382 are the sidecar's.
    #[serde(default = "empty_object")]
    #[schemars(schema_with = "super::meta_schema::schemaless_object")]
    pub template: serde_json::Value,

    /// The headless Service that gives the pods their DNS names. Defaults to `NAME-peers`. If you own a Service of this name it is used
    /// unchanged, and otherwise it is created. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("must be a Service name: lowercase letters, digits and hyphens, beginning with a letter, such as nats-headless")
        .reason(Reason::FieldValueInvalid))]
    pub service_name: Option<String>,

    /// How long an updated pod must be ready before the rolling update continues. Defaults to 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub min_ready_seconds: Option<i32>,

    /// Settings for the generated Services.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub services: Option<ServicesSpec>,

    /// Settings for the generated PodDisruptionBudget.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_disruption_budget: Option<DisruptionBudgetSpec>,

    /// The application's volumes, as in a StatefulSet; at most 10. Backups do not contain them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_TEMPLATES))]
    #[x_kube(validation = Rule::new("self.all(t, self.filter(o, o.metadata.name == t.metadata.name).size() == 1)")
        .message("two templates have the same metadata.name: rename one")
        .reason(Reason::FieldValueInvalid))]
    pub volume_claim_templates: Vec<ClaimTemplate>,

    /// When the PVCs of `volumeClaimTemplates` are deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persistent_volume_claim_retention_policy: Option<RetentionPolicy>,

    /// Settings of the sidecar container.
    #[serde(default)]
    pub sidecar: SidecarSpec,

    /// Timing and limits of the consensus group.
    #[serde(default)]
    pub consensus: ConsensusSpec,

    /// Who can connect to the client port. If absent, only the pod's own containers can. A cluster without containers in `template` must
    /// set this or `auth`, with which the scope defaults to Namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<AccessSpec>,

    /// TLS on the client port. If absent, the port is plaintext.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsSpec>,

    /// Authentication on the client port. Users are declared as RaftUsers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<AuthSpec>,

    /// Enables the audit log on the sidecars' standard output. A change restarts the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audit: Option<AuditSpec>,

    /// Limits and timing of the client port. A change restarts the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients: Option<ClientsSpec>,

    /// A Service that routes to the leader only. It does not fence a former leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_service: Option<LeaderServiceSpec>,

    /// Runs one container's command in only one pod at a time, with a leader Service for that pod. A change restarts the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub singleton: Option<SingletonSpec>,

    /// Enables the application's replicated state machine, which the sidecar serves on 127.0.0.1:2382. If absent, that port is closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application: Option<ApplicationSpec>,

    /// Each sidecar's volume.
    #[serde(default)]
    pub storage: StorageSpec,

    /// How pods are updated when their template changes.
    #[serde(default)]
    pub update_strategy: UpdateStrategy,

    /// Repair of members that stay unhealthy.
    #[serde(default)]
    pub repair: RepairSpec,

    /// The destination and schedule of backups. If absent, there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSpec>,

    /// The initial data of a new cluster. If absent, it starts empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapSpec>,

    /// Which keys every restore and every `kubectl outrigger recover` excludes, such as the application's locks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_restore: Option<super::restore::OnRestore>,

    /// Settings for the backup and restore Jobs, and the archiver.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jobs: Option<JobsSpec>,
}

impl RaftClusterSpec {
    /// The number of voters: `replicas`, and the arbiter if it runs.
    #[must_use]
    pub fn voters(&self) -> i32 {
        self.replicas + i32::from(self.replicas % 2 == 0 && self.arbiter.is_some())
    }

    /// `spec.leaderService`, with what `spec.singleton` implies.
    #[must_use]
    pub fn effective_leader_service(&self) -> Option<LeaderServiceSpec> {
        let service = self.leader_service.clone();
        let Some(singleton) = &self.singleton else { return service };
        Some(singleton.complete(service.unwrap_or_default(), &self.template))
    }
}

/// Whether the PVCs are retained or deleted when the RaftCluster is deleted.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeletionPolicy {
    /// The volumes stay.
    #[default]
    Retain,
    /// The volumes go with the resource.
    Delete,
}

/// The sidecar: its image, what it may use and how much it logs.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SidecarSpec {
    /// The sidecar image. Defaults to the operator's default sidecar image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Requests and limits. If absent, the sidecar requests 50m of CPU and 128Mi of memory. Set `{}` to request nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<SidecarResources>,
    /// The log level.
    #[serde(default)]
    pub log_level: LogLevel,
    /// Additional environment variables. Settings that the operator manages are rejected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub env: Vec<SidecarEnvVar>,
    /// Whether a pod is unready while its sidecar is. If false, the application stays in its own Services, for example during a quorum
    /// loss. Defaults to true. A change restarts the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gates_readiness: Option<bool>,
}

/// Requests and limits, as in a container.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SidecarResources {
    /// CPU and memory requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests: Option<ResourceLimits>,
    /// CPU and memory limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<ResourceLimits>,
}

/// Processor and memory.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ResourceLimits {
    /// A quantity, such as `500m`, `0.5` or `2`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "quantity::cpu_schema")]
    pub cpu: Option<serde_json::Value>,
    /// A quantity, such as `1Gi`.
    #[serde(default, deserialize_with = "quantity::optional_text", skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "quantity::optional_schema")]
    #[x_kube(validation = Rule::new(quantity::rule_within(0, None))
        .message("must be a quantity, such as 512Mi or 1.5Gi")
        .reason(Reason::FieldValueInvalid))]
    pub memory: Option<String>,
}

/// How much the sidecar logs.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// Data at risk, or a person is needed.
    Error,
    /// The unexpected, even if recovered from.
    Warn,
    /// Role, membership, start and stop.
    #[default]
    Info,
    /// What a developer wants to see.
    Debug,
    /// Everything.
    Trace,
}

impl fmt::Display for LogLevel {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Error => "error",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Debug => "debug",
            Self::Trace => "trace",
        })
    }
}

/// Each sidecar's volume.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct StorageSpec {
    /// The volume's minimum size. If it is lowered, existing and new volumes keep the size in `status.provisionedStorage`.
    #[serde(default = "default_storage_size", deserialize_with = "quantity::text")]
    #[schemars(schema_with = "quantity::schema")]
    #[x_kube(validation = Rule::new(quantity::rule_within(1, Some(64 << 40)))
        .message("must be a quantity of at most 64Ti, such as 4Gi")
        .reason(Reason::FieldValueInvalid))]
    pub size: String,
    /// The StorageClass; the default class when absent. Naming another class replaces the volumes, one member at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,
    /// Additional labels and annotations of the sidecars' PVCs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Metadata>,
}

impl Default for StorageSpec {
    fn default() -> Self {
        Self { size: default_storage_size(), storage_class_name: None, metadata: None }
    }
}

/// How pods are updated when their template changes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UpdateStrategy {
    /// The type of update: a rolling update with the leader last, or only when you delete a pod.
    #[serde(default, rename = "type")]
    pub kind: UpdateStrategyType,
    /// Whether the application is ready in only one pod at a time. If true, an update continues past pods that are running but not ready.
    /// Defaults to `status.observedActiveStandby`.
    #[serde(default, rename = "activeStandby", skip_serializing_if = "Option::is_none")]
    pub active_standby: Option<bool>,
}

/// The order in which changed members are restarted.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UpdateStrategyType {
    /// One at a time: dead ones first, the leader last, after it handed over its leadership.
    #[default]
    LeaderLast,
    /// Only when a person deletes the pod.
    OnDelete,
}

/// Repair of members that stay unhealthy.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RepairSpec {
    /// Whether a lost member's volume is replaced automatically.
    #[serde(default)]
    pub policy: RepairMode,
    /// How long a member may stay unhealthy before its volume is replaced.
    #[serde(default = "default_unhealthy_after")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = Rule::new("self.matches('^([0-9]+(ms|s|m|h))+$') && duration(self) >= duration('1s') && duration(self) <= duration('24h')")
        .message("must be a duration from 1s to 24h, such as 5m")
        .reason(Reason::FieldValueInvalid))]
    pub unhealthy_after: String,
}

impl Default for RepairSpec {
    fn default() -> Self {
        Self { policy: RepairMode::default(), unhealthy_after: default_unhealthy_after() }
    }
}

/// Whether a lost member's volume is replaced automatically.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RepairMode {
    /// After `unhealthyAfter`, and only while the rest has a quorum.
    #[default]
    Automatic,
    /// Never; the status says what stands.
    Manual,
}

fn default_replicas() -> i32 {
    3
}
fn default_storage_size() -> String {
    "4Gi".to_owned()
}
fn default_unhealthy_after() -> String {
    "5m".to_owned()
}
fn empty_object() -> serde_json::Value {
    serde_json::Value::Object(serde_json::Map::new())
}

/// How much of a volume a quota of mostly values takes, in percent of that quota.
const VOLUME_PERCENT: u8 = 125;
/// What such a volume needs in addition.
const VOLUME_RESERVE_BYTES: u64 = 2 << 30;

/// The `spec.storage.size` for a quota that is mostly values, such as a singleton's files.
#[must_use]
pub fn volume_bytes(quota_bytes: u64) -> u64 {
    quota_bytes.saturating_mul(VOLUME_PERCENT.into()).div_ceil(100) + VOLUME_RESERVE_BYTES
}

/// A CEL rule: the volume holds the quota and `others`. A large quota is mostly values, which are on the volume once, and keys are in every snapshot.
fn volume_rule(others: &[(f64, &str)]) -> String {
    let holds = |factor, fixed| {
        quantity::rule_at_least(
            "self.storage.size",
            &[&[(factor, "self.consensus.quota")], others].concat(),
            fixed,
        )
    };
    format!("{} || {}", holds(f64::from(VOLUME_PERCENT) / 100.0, VOLUME_RESERVE_BYTES), holds(4.0, 512 << 20))
}
